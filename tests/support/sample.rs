//! The samples of the manual: commands in `console` blocks, and the output that follows them.

/// Erases a line of progress at a terminal.
const ERASE: &str = "\x1b[K";

pub struct Sample {
    pub command: String,
    /// `…` stands for any text.
    pub output: String,
}

impl Sample {
    /// The samples of a page or a section.
    pub fn all(page: &str) -> Vec<Sample> {
        let mut samples: Vec<Sample> = vec![];
        for line in blocks(page, "console").into_iter().flat_map(str::lines) {
            if let Some(command) = line.strip_prefix("$ ") {
                samples.push(Sample { command: command.to_owned(), output: String::new() });
            } else {
                let output = &mut samples.last_mut().expect("a block begins with a command").output;
                output.push_str(line);
                output.push('\n');
            }
        }
        samples
    }

    /// Lets any text stand for these parts of the output, which differ between runs.
    pub fn ignoring(self, parts: &[&str]) -> Sample {
        Sample { output: parts.iter().fold(self.output, |output, part| output.replace(part, "…")), ..self }
    }

    /// Whether a terminal shows this sample's output, at any width.
    pub fn is_shown(&self, shown: &str) -> bool {
        let lines = shown.lines().map(|line| line.rsplit(ERASE).next().unwrap_or_default());
        let shown = Vec::from_iter(lines.flat_map(str::split_whitespace)).join(" ");
        let expected = Vec::from_iter(self.output.split_whitespace()).join(" ");
        fits(&shown, expected.split('…').map(str::trim))
    }

    #[track_caller]
    pub fn check(&self, shown: &str) {
        assert!(self.is_shown(shown), "$ {}\n--- page\n{}--- shown\n{shown}", self.command, self.output);
    }
}

/// Whether a text consists of these parts, with any text between them.
pub fn fits<'a>(text: &str, parts: impl Iterator<Item = &'a str>) -> bool {
    let parts = Vec::from_iter(parts);
    let [first, middle @ .., last] = &parts[..] else { return parts == [text] };
    let inner = text.strip_prefix(first).and_then(|rest| rest.strip_suffix(last));
    inner
        .and_then(|inner| middle.iter().try_fold(inner, |rest, part| Some(rest.split_once(part)?.1)))
        .is_some()
}

/// The text from a heading to the next one of the second level.
pub fn section<'a>(page: &'a str, heading: &str) -> &'a str {
    let (_, text) = page.split_once(&format!("# {heading}\n")).expect("the page has the section");
    text.split("\n## ").next().unwrap_or_default()
}

/// The code blocks in a language.
pub fn blocks<'a>(page: &'a str, language: &str) -> Vec<&'a str> {
    let fence = format!("```{language}\n");
    page.split(fence.as_str()).skip(1).map(|text| text.split("```").next().unwrap_or_default()).collect()
}
