//! Share filters that parse, but hardly mean what their author intended.
//!
//! Everything after the first `=` of a condition is literal text. The syntax of other languages would thus become part
//! of a value that never matches, and the group would skip every record. Only new filters are rejected for this:
//! stored ones keep their literal meaning.

use super::check::split_list;
use crate::GroupSetting;

/// The group key with the filter.
pub const SHARE_FILTER: &str = GroupSetting::SHARE_FILTER.name;

const COMPARISONS: [char; 5] = ['=', '!', '<', '>', '~'];
const QUOTES: [char; 7] = ['"', '\'', '`', '“', '”', '‘', '’'];

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FilterMistake {
    #[error("the only operators are = and !=")]
    Operator,
    #[error("conditions are separated by a comma, and the values of one condition by a single |")]
    Separator,
    #[error("names and values are written without quotes or brackets")]
    Quotes,
    #[error("the only wildcard is a * at the end of a value")]
    Wildcard,
    #[error("a word that is only #, %, >, + or ? is a wildcard of other brokers, but literal text here")]
    ForeignWildcard,
    #[error("no key can match all conditions; write alternatives as key=a|b")]
    Contradiction,
}

impl FilterMistake {
    /// The first mistake in a filter that parses.
    pub fn find(filter: &str) -> Option<FilterMistake> {
        let items = split_list(filter);
        let conditions = items.iter().filter_map(|item| item.split_once('='));
        let mistake = conditions
            .clone()
            .find_map(|(subject, values)| in_subject(subject).or_else(|| in_values(values.trim())));
        let mut keys = conditions.filter(|(subject, _)| subject.trim() == "key").map(|(_, values)| values);
        mistake.or_else(|| {
            let first = keys.next()?;
            keys.any(|other| are_disjoint(first, other)).then_some(FilterMistake::Contradiction)
        })
    }

    /// The form to write instead of a filter with this mistake.
    pub fn advice(self, filter: &str) -> String {
        let items = split_list(filter);
        let values = items.iter().filter_map(|item| item.split_once('=')).flat_map(|(_, all)| all.split('|'));
        let mut patterns = values.map(str::trim).filter_map(|value| Some((value, before_wildcard(value)?)));
        match patterns.next().filter(|_| self == FilterMistake::ForeignWildcard) {
            Some((value, "")) => {
                format!("Write * for any value, or {}* to match this very text.", value.trim_end_matches('*'))
            }
            Some((value, start)) => format!(
                "Write {start}* for all values that begin with '{start}', or {}* to match this very text.",
                value.trim_end_matches('*')
            ),
            None => "Example: header.type=mail|sms,key!=test*".into(),
        }
    }
}

fn in_subject(subject: &str) -> Option<FilterMistake> {
    let name = subject.strip_suffix('!').unwrap_or(subject).trim().strip_prefix("header.")?;
    if name.contains(COMPARISONS)
        || name.ends_with([':', '^', '$', '+', '?'])
        || has_word(name, &["not", "is", "like"])
    {
        Some(FilterMistake::Operator)
    } else if name.contains(['|', '&', ';'])
        || name.starts_with(char::is_whitespace)
        || has_word(name, &["and", "or"])
    {
        Some(FilterMistake::Separator)
    } else if name.contains(QUOTES) || name.starts_with(['(', '[']) {
        Some(FilterMistake::Quotes)
    } else {
        name.contains('*').then_some(FilterMistake::Wildcard)
    }
}

fn in_values(values: &str) -> Option<FilterMistake> {
    let is_enclosed = |open, close| values.starts_with(open) && values.ends_with(close);
    // A single value in braces can be a GUID, and one between slashes a path.
    let is_set = values.split_once('|').is_some_and(|(first, _)| !first.trim_end().ends_with(['}', '/']))
        && (is_enclosed('{', '}') || is_enclosed('/', '/'));
    if is_quoted(values) || is_enclosed('(', ')') || is_enclosed('[', ']') || is_set {
        Some(FilterMistake::Quotes)
    } else if values.contains("||") || values.contains("&&") || values.ends_with(';') || has_condition(values)
    {
        Some(FilterMistake::Separator)
    } else {
        values.split('|').map(str::trim).find_map(in_value)
    }
}

fn in_value(value: &str) -> Option<FilterMistake> {
    let text = value.strip_suffix('*').unwrap_or(value);
    // Such as the id of an email.
    let is_in_angles = value.starts_with('<') && !value.starts_with("<>") && value.ends_with(['>', '*']);
    let is_foreign_pattern = text.starts_with('^')
        || value.strip_suffix(['%', '$']).is_some_and(|start| start.ends_with(char::is_alphabetic));
    if before_wildcard(value).is_some() {
        Some(FilterMistake::ForeignWildcard)
    } else if value.starts_with(COMPARISONS) && !is_in_angles && value != ">*" || value.starts_with("NOT ") {
        Some(FilterMistake::Operator)
    } else if has_connective(value) {
        Some(FilterMistake::Separator)
    } else if is_quoted(value) {
        Some(FilterMistake::Quotes)
    } else {
        (text.contains('*') || is_foreign_pattern).then_some(FilterMistake::Wildcard)
    }
}

/// The text before a word that is a wildcard in RabbitMQ, MQTT, NATS, ActiveMQ or SQL. A `*` right behind a word shows
/// that its author knows this syntax.
fn before_wildcard(value: &str) -> Option<&str> {
    const SEPARATORS: [char; 3] = ['.', '/', ':'];
    if value.strip_suffix('*').is_some_and(|start| !start.ends_with(SEPARATORS)) {
        return None;
    }
    let mut start = 0;
    for word in value.split(SEPARATORS) {
        if ["#", "%", ">", "+", "?"].contains(&word) {
            return Some(&value[..start]);
        }
        start += word.len() + 1;
    }
    None
}

fn is_quoted(text: &str) -> bool {
    text.starts_with(QUOTES) && text.ends_with(QUOTES)
}

/// Whether the text has several words, and one of these among them. On its own, `OR` is a state.
fn has_word(text: &str, words: &[&str]) -> bool {
    let is_listed = |found: &str| words.iter().any(|word| word.eq_ignore_ascii_case(found));
    text.contains(char::is_whitespace) && text.split_whitespace().any(is_listed)
}

/// In ordinary text, such as "salt and pepper", an "and" is no mistake.
fn has_connective(value: &str) -> bool {
    let is_expression = value.contains(COMPARISONS)
        || value.contains("AND")
        || value.contains("header.")
        || value.ends_with(" and");
    has_word(value, &["or", "xor"]) || has_word(value, &["and", "&"]) && is_expression
}

/// Whether another condition follows in the values, whatever separates it from them.
fn has_condition(values: &str) -> bool {
    let mut before_operators = values.rsplit(COMPARISONS).skip(1);
    before_operators.any(|text| {
        let mut words = text.trim_end().rsplit(|c: char| c.is_whitespace() || "|&;+(".contains(c));
        words.next().is_some_and(|subject| subject == "key" || subject.starts_with("header."))
    })
}

/// Whether no text matches a value of each list.
fn are_disjoint(first: &str, second: &str) -> bool {
    /// Bounds the work, which is quadratic.
    const MAX_BYTES: usize = 256;
    let covers =
        |one: &str, other: &str| one.strip_suffix('*').map_or(one == other, |start| other.starts_with(start));
    let overlaps =
        |one| second.split('|').map(str::trim).any(|other| covers(one, other) || covers(other, one));
    first.len() <= MAX_BYTES && !first.split('|').map(str::trim).any(overlaps)
}

#[cfg(test)]
mod tests {
    use super::FilterMistake::{self, *};
    use crate::ShareFilter;

    fn assert_all(expected: Option<FilterMistake>, filters: &[&str]) {
        for filter in filters {
            assert!(ShareFilter::parse(filter).is_some(), "a stored {filter} keeps its meaning");
            assert_eq!(FilterMistake::find(filter), expected, "{filter}");
        }
    }

    #[test]
    fn the_syntax_of_other_languages_is_a_mistake() {
        assert_all(Some(Operator), &["key==a", "key == a", "key!==a", "key= =a", "key=~a", "key=!a"]);
        assert_all(Some(Operator), &["header.n>=5", "header.n=<5", "header.n ! =5", "header.n:=5"]);
        assert_all(Some(Operator), &["key=NOT a", "key=a,header.n==5", "key=a|!b"]);
        assert_all(Some(Separator), &["key=a AND header.n=5", "key=a and n>5", "key=a AND b"]);
        assert_all(Some(Separator), &["key=a or b", "key=a||b", "key=a&&n=5", "key=a;", "key=a|key=b"]);
        assert_all(Some(Separator), &["key=a;header.n=5", "header.n=5 key != a", "key=a\nheader.n=5"]);
        assert_all(Some(Separator), &["header.n and key=a", "key=a&header.n=5", "header. n=5"]);
        assert_all(Some(Quotes), &["key='a'", "key=\"a|b\"", "key=a|'b'", "key=(a|b)", "header.'n'=5"]);
        assert_all(Some(Wildcard), &["key=*a", "key=a*b", "key=*a*", "key=^a", "key=a%", "header.*=a"]);
        assert_all(Some(Contradiction), &["key=a,key=b", "key=a*|b,header.n=5,key=c*"]);
    }

    #[test]
    fn the_wildcard_of_another_broker_is_refused_with_the_form_that_works() {
        assert_all(Some(ForeignWildcard), &["key=#", "key=a|order.#", "key=order.%", "key=order.>", "key=>"]);
        assert_all(Some(ForeignWildcard), &["key=a/+/b", "key=a/#", "key=#.eu", "key=a.#.*", "key!=a:?"]);
        let advice =
            "Write order.* for all values that begin with 'order.', or order.#* to match this very text.";
        assert_eq!(ForeignWildcard.advice("header.type=a, key=b|order.#"), advice);
        assert_all(
            None,
            &["key=order.#*", "key=#*", "key=>*", "key=C#", "key=#42", "key=+4930", "key=a.b+c", "key=a%*"],
        );
    }

    #[test]
    fn ordinary_values_are_no_mistake() {
        assert_all(None, &["", "key=*", "header.n=", "header.type != mail | sms, key=orders.*"]);
        assert_all(None, &["key=YQ==", "key=tenant=7", "key=OR|WA", "key=salt and pepper", "key=R&D"]);
        assert_all(None, &["header.Content Type=text/plain; charset=utf-8", "key=<1@example.org>"]);
        assert_all(None, &["key=100%", "key=O'Brien", "key=\"json\"*", "key=/a/|/b/", "key=not found"]);
        assert_all(None, &["key=a*,key=ab", "key=a*,key!=ab", "header.tag=a,header.tag=b", "key=é|"]);
    }
}
