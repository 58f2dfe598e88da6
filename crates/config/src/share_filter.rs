//! `drave.share.filter`: the records that a share group wants.
//!
//! ```text
//!   header.type=mail|sms, key!=test*
//!   subject     patterns  negated, and with any end
//! ```

use super::check::split_list;

/// Conditions that all must hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareFilter(Vec<Condition>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct Condition {
    subject: Subject,
    is_negated: bool,
    patterns: Vec<Pattern>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Subject {
    Key,
    Header(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Pattern {
    Whole(String),
    Start(String),
}

impl ShareFilter {
    pub(super) fn parse(text: &str) -> Option<ShareFilter> {
        split_list(text).iter().map(|item| Condition::parse(item)).collect::<Option<_>>().map(ShareFilter)
    }

    /// Whether it wants every record.
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether the group wants a record. A header can occur several times: one of them has to match.
    pub fn accepts<'a>(
        &self,
        key: Option<&'a [u8]>,
        headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> + Clone,
    ) -> bool {
        self.0.iter().all(|condition| {
            let matches = |value: &[u8]| condition.patterns.iter().any(|pattern| pattern.matches(value));
            let holds = match &condition.subject {
                Subject::Key => key.is_some_and(matches),
                Subject::Header(name) => headers
                    .clone()
                    .any(|(found, value)| found == name.as_bytes() && matches(value.unwrap_or_default())),
            };
            holds != condition.is_negated
        })
    }
}

impl Condition {
    fn parse(text: &str) -> Option<Condition> {
        let (subject, patterns) = text.split_once('=')?;
        let positive = subject.strip_suffix('!');
        let subject = match positive.unwrap_or(subject).trim() {
            "key" => Subject::Key,
            other => {
                let name = other.strip_prefix("header.").filter(|name| !name.is_empty())?;
                Subject::Header(name.to_owned())
            }
        };
        let patterns = patterns.split('|').map(Pattern::parse).collect();
        Some(Condition { subject, is_negated: positive.is_some(), patterns })
    }
}

impl Pattern {
    fn parse(text: &str) -> Pattern {
        let text = text.trim();
        match text.strip_suffix('*') {
            Some(start) => Pattern::Start(start.to_owned()),
            None => Pattern::Whole(text.to_owned()),
        }
    }

    fn matches(&self, value: &[u8]) -> bool {
        match self {
            Pattern::Whole(text) => value == text.as_bytes(),
            Pattern::Start(text) => value.starts_with(text.as_bytes()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    type Headers = &'static [(&'static [u8], Option<&'static [u8]>)];

    /// The keys of the records that a filter accepts.
    fn accepted(filter: &str) -> Vec<&'static str> {
        let records: [(&str, Headers); 4] = [
            ("a", &[(b"type", Some(b"mail"))]),
            ("b", &[(b"type", Some(b"sms")), (b"type", Some(b"mail-2"))]),
            ("test-1", &[(b"type", None)]),
            ("test", &[(b"other", Some(b"mail"))]),
        ];
        let filter = ShareFilter::parse(filter).unwrap();
        let is_accepted = |(key, headers): &(&'static str, Headers)| {
            filter.accepts(Some(key.as_bytes()), headers.iter().copied())
        };
        records.into_iter().filter(is_accepted).map(|(key, _)| key).collect()
    }

    #[test]
    fn all_conditions_must_hold() {
        assert_eq!(accepted(""), ["a", "b", "test-1", "test"]);
        assert_eq!(accepted("header.type=mail"), ["a"]);
        assert_eq!(accepted("header.type=mail*"), ["a", "b"]);
        assert_eq!(accepted("header.type != mail | sms"), ["test-1", "test"]);
        assert_eq!(accepted("header.type=*"), ["a", "b", "test-1"]);
        assert_eq!(accepted("header.type="), ["test-1"]);
        assert_eq!(accepted("key=test*, header.type!=*"), ["test"]);
        assert!(ShareFilter::parse("key!=a").unwrap().accepts(None, [].into_iter()));
        assert!(!ShareFilter::parse("key=*").unwrap().accepts(None, [].into_iter()));
    }

    #[test]
    fn malformed_conditions_are_refused() {
        for text in ["key", "=", "!=a", "type=mail", "header.=a", "key=a,", "headers.a=b", "€"] {
            assert_eq!(ShareFilter::parse(text), None, "{text}");
        }
    }
}
