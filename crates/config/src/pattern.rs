//! Regular expressions as clients of Kafka write them: in the syntax of Java or of RE2/J.

use regex::{Regex, RegexBuilder};
use std::borrow::Cow;

/// Limit for the memory of a client's regular expression, in bytes.
const MEMORY_MAX: usize = 1 << 20;

/// Compiles a client's regular expression, which must match a whole text. It is valid only without the additions too.
pub fn whole_match(pattern: &str) -> Result<Regex, regex::Error> {
    compile(&format!("^(?:{})$", translate(pattern)?))
}

/// Compiles the regular expression of a setting or an option. If the crate `regex` accepts it, it has that crate's
/// meaning, with Unicode classes: the names of principals depend on it. Others are translated as for [`whole_match`].
pub fn configured_pattern(pattern: &str) -> Result<Regex, regex::Error> {
    Regex::new(&without_quotes(pattern)).or_else(|error| Regex::new(&translate(pattern).map_err(|_| error)?))
}

fn compile(pattern: &str) -> Result<Regex, regex::Error> {
    RegexBuilder::new(pattern).size_limit(MEMORY_MAX).build()
}

fn translate(pattern: &str) -> Result<String, regex::Error> {
    let pattern = without_quotes(pattern);
    // Brackets would hide a class at the end of a range, which is an error. A property does not.
    compile(&replace_perl_classes(&pattern, |_| r"\p{ASCII}"))?;
    Ok(replace_perl_classes(&pattern, |ascii| ascii))
}

/// In RE2 and Java, Perl classes are ASCII, and a hyphen after one is a literal. In the crate `regex` they cover
/// Unicode, so that each repetition of `\w` takes 50 KB. `replacement` gets the ASCII form of each class.
fn replace_perl_classes(pattern: &str, replacement: fn(&str) -> &str) -> String {
    let mut replaced = String::with_capacity(pattern.len());
    let mut rest = pattern.chars().peekable();
    while let Some(next) = rest.next() {
        let escaped = rest.next_if(|_| next == '\\');
        if let Some(class) = escaped.and_then(ascii_class) {
            replaced += replacement(class);
            replaced.extend(rest.next_if_eq(&'-').map(|_| r"\-"));
        } else {
            replaced.push(next);
            replaced.extend(escaped);
        }
    }
    replaced
}

/// Classes can be nested, so these are also valid between brackets.
fn ascii_class(letter: char) -> Option<&'static str> {
    Some(match letter {
        'd' => "[0-9]",
        'D' => "[^0-9]",
        's' => r"[\t\n\f\r\x20]",
        'S' => r"[^\t\n\f\r\x20]",
        'w' => "[0-9A-Za-z_]",
        'W' => "[^0-9A-Za-z_]",
        _ => return None,
    })
}

/// Escapes the characters between `\\Q` and `\\E`, or the end. `Pattern.quote` of Java writes these marks, and the
/// crate `regex` does not know them.
pub fn without_quotes(pattern: &str) -> Cow<'_, str> {
    if !pattern.contains("\\Q") {
        return pattern.into();
    }
    let mut plain = String::with_capacity(2 * pattern.len());
    let mut rest = pattern;
    while let Some(at) = rest.find('\\') {
        plain += &rest[..at];
        rest = &rest[at..];
        if let Some(quoted) = rest.strip_prefix("\\Q") {
            let (quoted, after) = quoted.split_once("\\E").unwrap_or((quoted, ""));
            plain += &regex::escape(quoted);
            rest = after;
        } else {
            // The next character belongs to the backslash, even if it is another one.
            let end = rest.char_indices().nth(2).map_or(rest.len(), |(end, _)| end);
            plain += &rest[..end];
            rest = &rest[end..];
        }
    }
    (plain + rest).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn matches(pattern: &str, text: &str) -> bool {
        whole_match(pattern).unwrap().is_match(text)
    }

    /// `Pattern.quote` of Java.
    fn quote(text: &str) -> String {
        format!("\\Q{}\\E", text.replace("\\E", "\\E\\\\E\\Q"))
    }

    #[test]
    fn a_pattern_matches_whole_texts() {
        assert!(matches("a|b", "b") && !matches("a|b", "ab") && !matches("order", "orders"));
        assert!(matches("orders-.*", "orders-7") && matches("", ""));
        for invalid in ["a)|(?:b", "(?=a)", "[", "(a{1000}){1000}", "a\\E"] {
            assert!(whole_match(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn perl_classes_are_ascii() {
        for (class, ascii, other) in [('w', "_", "é"), ('d', "7", "٧"), ('s', " ", "\u{a0}")] {
            let negated = class.to_ascii_uppercase();
            for pattern in [format!(r"\{class}"), format!(r"[\{class}]"), format!(r"[^\{negated}]")] {
                assert!(matches(&pattern, ascii) && !matches(&pattern, other), "{pattern}");
            }
        }
        assert!(matches(r"\\w", r"\w") && matches(r"\Q\w-\E", r"\w-"));
    }

    #[test]
    fn a_class_can_be_repeated_for_the_longest_topic_name() {
        for class in [r"\w", r"[\w-]", r"\S", "[^.]", "."] {
            assert!(matches(&format!("{class}{{1,249}}"), &"a".repeat(249)), "{class}");
        }
    }

    #[test]
    fn a_hyphen_after_a_perl_class_is_a_literal() {
        for pattern in [r"[\w-.]+", r"[.\w-]+", r"[-\w.]+", r"[.a-z-\d]+", r"[.\d-\w]+", r"\w-\d\."] {
            assert!(matches(pattern, "a-1.") && !matches(pattern, "a/1."), "{pattern}");
        }
        assert!(whole_match(r"[.-\w]").is_err());
    }

    #[test]
    fn a_configured_pattern_is_translated_only_if_necessary() {
        let matches = |pattern, text| configured_pattern(pattern).unwrap().is_match(text);
        assert!(matches(r"^[\w-.]+$", "a-1.") && !matches(r"^[\w-.]+$", "a/"));
        assert!(matches(r"^\w+$", "José") && !matches(r"[\w--a]", "a"));
        assert!(configured_pattern(r"[.-\w]").is_err());
    }

    #[test]
    fn only_marks_quote() {
        assert!(matches(r"\Qa.b\E-\d+", "a.b-12") && !matches(r"\Qa.b\E-\d+", "aXb-12"));
        assert!(matches(r"a\Q.*", "a.*") && matches(r"\\Q", r"\Q") && matches(r"\Qab\E*", "abbb"));
    }

    proptest! {
        #[test]
        fn a_quoted_text_matches_itself_alone(
            text in r"([a-c.*+?(){}|^$\[\]\\QE -]|\PC){0,12}",
            other in r"[a-c.*\\QE]{0,12}",
        ) {
            prop_assert!(matches(&quote(&text), &text));
            prop_assert_eq!(matches(&quote(&text), &other), text == other);
            let either = [quote(&other), quote(&text)].join("|");
            prop_assert!(matches(&either, &text));
        }
    }
}
