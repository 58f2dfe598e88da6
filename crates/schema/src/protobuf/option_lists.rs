//! Confluent's registry accepts and stores `option (tags) = ["a", "b"]`, whereas `protoc` permits lists only within
//! braces. Such a list passes through the parser as a message with one field. So does `-inf`, which only the
//! parser refuses. It also needs a range in `extensions 5 [a = 1]`.

use regex::Regex;
use std::sync::LazyLock;

const FIELD: &str = "__list : ";

/// Strings, comments, words, and any other visible character.
static TOKEN: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(
        r#"(?s)"(?:[^"\\]|\\.)*"?|'(?:[^'\\]|\\.)*'?|//[^\n]*|/\*.*?(?:\*/|$)|[[:word:]]+|[[:punct:]]"#,
    )
    .expect("a valid pattern")
});

/// Keeps the line numbers.
pub(super) fn wrap(text: &str) -> String {
    let (mut wrapped, mut copied, mut depth, mut previous) = (String::new(), 0, 0, [""; 3]);
    for token in TOKEN.find_iter(text).filter(|token| !token.as_str().starts_with('/')) {
        match (token.as_str(), depth) {
            ("[", 0) if previous[2] == "=" => {
                wrapped.extend([&text[copied..token.start()], "{", FIELD]);
                (copied, depth) = (token.start(), 1);
            }
            ("]", 1) => {
                wrapped.extend([&text[copied..token.end()], "}"]);
                (copied, depth) = (token.end(), 0);
            }
            (name @ ("inf" | "nan"), 0) if matches!(previous, [option, "=", "-"] if option != "default") => {
                let sign = text[..token.start()].rfind('-').unwrap_or(copied).max(copied);
                wrapped.extend([&text[copied..sign], "{", FIELD, &text[sign..token.start()], name, "}"]);
                copied = token.end();
            }
            ("[", 0) if matches!(previous[1], "extensions" | ",") && previous[2].parse::<u32>().is_ok() => {
                wrapped.extend([&text[copied..token.start()], " to ", previous[2]]);
                copied = token.start();
            }
            ("[", 1..) => depth += 1,
            ("]", 2..) => depth -= 1,
            _ => {}
        }
        previous = [previous[1], previous[2], token.as_str()];
    }
    wrapped + &text[copied..]
}

/// The list, if these members of a message are the result of [`wrap`].
pub(super) fn unwrap(members: &str) -> Option<&str> {
    members.strip_prefix(FIELD).filter(|list| wrap(&format!("={list}")) == format!("={{{members}}}"))
}
