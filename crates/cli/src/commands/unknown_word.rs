//! The answer to a word that is neither a command nor the file of a server, such as `drave topics`.

use crate::{CommandError, Program};
use clap::CommandFactory;
use std::path::Path;

/// The least similarity of a word that is suggested, from 0 to 1.
const SIMILAR: f64 = 0.75;

/// Returns an error if the first argument seems to be meant as a command. Files of servers have an extension or a
/// directory.
pub fn unknown_word(first: &Path) -> Option<CommandError> {
    let word = first.to_str()?;
    let is_command = Program::command().find_subcommand(word).is_some();
    if is_command || word.starts_with('-') || word.contains(['.', '/']) || first.is_file() {
        return None;
    }
    let hint = similar_command(word).map_or("see drave --help".into(), |name| format!("try drave {name}"));
    Some(CommandError::Usage(format!("{word} is neither a command nor a file: {hint}")))
}

fn similar_command(word: &str) -> Option<String> {
    let program = Program::command();
    most_similar(word, program.get_subcommands().map(|command| command.get_name())).map(str::to_owned)
}

/// The end of a message about a mistyped word. Empty if none of the names is similar.
pub(crate) fn suggestion<'a>(word: &str, names: impl Iterator<Item = &'a str>) -> String {
    most_similar(word, names).map(|name| format!(" (did you mean {name}?)")).unwrap_or_default()
}

fn most_similar<'a>(word: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let similar = names.map(|name| (strsim::jaro_winkler(word, name), name));
    let best = similar.max_by(|(a, _), (b, _)| a.total_cmp(b))?;
    (best.0 >= SIMILAR).then_some(best.1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_similar_command_is_suggested() {
        let cases = [
            ("topics", Some("try drave topic")),
            ("gruop", Some("try drave group")),
            ("consumer", Some("try drave consume")),
            ("xyz", Some("see drave --help")),
            // A directory of the sources.
            ("tests", Some("see drave --help")),
            ("topic", None),
            ("--probe", None),
            ("server.properties", None),
            ("config/server", None),
        ];
        for (word, expected) in cases {
            let error = unknown_word(Path::new(word));
            let hint = error.map(|error| error.to_string().split(": ").last().unwrap_or_default().to_owned());
            assert_eq!(hint.as_deref(), expected, "{word}");
        }
    }
}
