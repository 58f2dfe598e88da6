//! The answer to a word that is neither a command nor the file of a server, such as `drave topics`.

use super::Program;
use crate::terminal::error::CommandError;
use crate::terminal::suggestion::most_similar;
use clap::CommandFactory;
use std::path::Path;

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
