//! Scenarios: texts in `tests/scenarios` that say what happens and what comes of it, made to be read.
//!
//! `REWRITE_SCENARIOS=1` writes what comes out into the files: then read the difference.

use std::fs;
use std::path::Path;

/// Has `replay` tell each text of `folder` anew, with what its steps lead to now.
pub fn come_out_as_written(folder: &str, mut replay: impl FnMut(&str) -> String) {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/scenarios").join(folder);
    let mut files: Vec<_> =
        fs::read_dir(dir).expect("the scenarios").map(|file| file.expect("a file").path()).collect();
    files.sort();
    assert!(!files.is_empty());
    for file in files {
        let written = fs::read_to_string(&file).expect("a text");
        let found = replay(&written);
        if std::env::var_os("REWRITE_SCENARIOS").is_some() {
            fs::write(&file, &found).expect("a writable tree");
        } else if let Some((line, (written, found))) =
            written.lines().zip(found.lines()).enumerate().find(|(_, (written, found))| written != found)
        {
            panic!("{}:{}: expected\n  {written}\nfound\n  {found}", file.display(), line + 1);
        } else {
            assert_eq!(written, found, "{}", file.display());
        }
    }
}

/// A text in which each line is a step, and the lines below it that begin with two blanks are what it leads to. `#`
/// begins a comment.
pub fn replay_lines(text: &str, mut run: impl FnMut(&str) -> Vec<String>) -> String {
    let mut out = String::new();
    for line in text.lines().filter(|line| !line.starts_with("  ")) {
        out.push_str(line);
        out.push('\n');
        if !line.is_empty() && !line.starts_with('#') {
            run(line).iter().for_each(|said| out.push_str(&format!("  {said}\n")));
        }
    }
    out
}

/// Words of a line: `name word=value …`.
pub struct Words<'a>(pub Vec<&'a str>);

impl<'a> Words<'a> {
    pub fn of(line: &'a str) -> Words<'a> {
        Words(line.split_whitespace().collect())
    }

    /// The `n`th word; `""` is empty, `x*250` is 250 of them.
    pub fn name(&self, n: usize) -> String {
        spelled(self.0.get(n).copied().unwrap_or_default())
    }

    pub fn has(&self, word: &str) -> bool {
        self.0.contains(&word)
    }

    pub fn value(&self, word: &str) -> Option<&'a str> {
        self.0.iter().find_map(|pair| pair.strip_prefix(word)?.strip_prefix('='))
    }

    /// The text after `word=`, spelled like a name.
    pub fn text(&self, word: &str) -> Option<String> {
        self.value(word).map(spelled)
    }

    pub fn number<T: std::str::FromStr>(&self, word: &str) -> Option<T> {
        self.value(word).map(|value| value.parse().ok().expect("a number"))
    }

    /// The words `verb:key=value` and `verb:key`.
    pub fn keys(&self, verb: &'a str) -> impl Iterator<Item = (String, Option<String>)> {
        self.0.iter().filter_map(move |word| word.strip_prefix(verb)?.strip_prefix(':')).map(
            |pair| match pair.split_once('=') {
                Some((key, value)) => (spelled(key), Some(spelled(value))),
                None => (pair.to_owned(), None),
            },
        )
    }
}

fn spelled(word: &str) -> String {
    match word.split_once('*') {
        Some((text, times)) => text.repeat(times.parse().expect("a number")),
        None => word.replace("\"\"", ""),
    }
}
