//! Regular expressions as clients of Kafka write them: in the syntax of Java or of RE2/J.

use regex::{Regex, RegexBuilder};
use std::borrow::Cow;

/// Limit for the memory of a client's regular expression, in bytes.
const MEMORY_MAX: usize = 1 << 20;

/// Compiles a client's regular expression, which must match a whole text. It is valid only without the additions too.
pub fn whole_match(pattern: &str) -> Result<Regex, regex::Error> {
    let pattern = without_quotes(pattern);
    let compile = |pattern: &str| RegexBuilder::new(pattern).size_limit(MEMORY_MAX).build();
    compile(&pattern)?;
    compile(&format!("^(?:{pattern})$"))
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
