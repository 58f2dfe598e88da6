//! Checks single values against the table of keys.

use std::fmt;

use super::key::{Key, Scope, Validator, ValueType};
use super::offset_reset::AutoOffsetReset;
use super::priorities::TopicPriorities;
use super::share_filter::ShareFilter;

/// A valid value.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    Bool(bool),
    Number(i64),
    Ratio(f64),
    Text(String),
    List(Vec<String>),
}

/// The reason why a configuration is refused. The text is for its author.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidSetting {
    #[error("unknown {scope} configuration: {name}")]
    Unknown { scope: Scope, name: String },
    /// Never a password: any text is a valid one, so none can appear in this message.
    #[error("invalid value {value:?} for {name}: expected {expected}")]
    Value { name: String, value: String, expected: String },
    /// Values that are valid on their own, but not together. `name` is one of the keys.
    #[error("{why}")]
    Conflict { name: &'static str, why: String },
    /// A security setting that cannot be honoured. Never quotes a value: it may be a password.
    #[error("{name}: {why}")]
    Security { name: String, why: String },
    /// A security setting that has no effect yet.
    #[error(
        "{name} is not supported yet and would not be enforced: remove it to run without this protection"
    )]
    Unsupported { name: String },
    #[error("{name} cannot be updated dynamically: changing it requires a restart")]
    ReadOnly { name: String },
    #[error("{name} can only be updated per broker, not as a cluster-wide default")]
    PerBroker { name: String },
    #[error("{name} can only be updated per listener, as listener.name.<listener>.{name}")]
    PerListener { name: String },
    #[error("{name} is not a list: it does not support append and subtract")]
    NotAList { name: String },
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Scope::Broker => "broker",
            Scope::Topic => "topic",
            Scope::Group => "group",
            Scope::ClientMetrics => "client metrics",
        })
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Bool(yes) => write!(f, "{yes}"),
            Value::Number(number) => write!(f, "{number}"),
            // Java writes a capital E.
            Value::Ratio(ratio) => f.write_str(&format!("{ratio:?}").replace('e', "E")),
            Value::Text(text) => f.write_str(text),
            Value::List(items) => f.write_str(&items.join(",")),
        }
    }
}

/// Parses `text` as a value of `key`, ignoring white space around it.
pub fn check(key: &Key, text: &str) -> Result<Value, InvalidSetting> {
    let value = parse(key.kind, text.trim()).map(|value| without_repeats(key, value));
    value.filter(|value| fits(key, value)).ok_or_else(|| InvalidSetting::Value {
        name: key.name.into(),
        value: text.into(),
        expected: expected(key),
    })
}

/// Splits a list at its commas.
pub(crate) fn split_list(text: &str) -> Vec<String> {
    match text.trim() {
        "" => Vec::new(),
        text => text.split(',').map(|item| item.trim().to_owned()).collect(),
    }
}

fn parse(kind: ValueType, text: &str) -> Option<Value> {
    match kind {
        ValueType::Bool if text.eq_ignore_ascii_case("true") => Some(Value::Bool(true)),
        ValueType::Bool if text.eq_ignore_ascii_case("false") => Some(Value::Bool(false)),
        ValueType::Bool => None,
        ValueType::Int | ValueType::Short | ValueType::Long => text.parse().ok().map(Value::Number),
        ValueType::Double => text.parse().ok().filter(|ratio: &f64| !ratio.is_nan()).map(Value::Ratio),
        ValueType::Text | ValueType::Class | ValueType::Password => Some(Value::Text(text.into())),
        ValueType::List => Some(Value::List(split_list(text))),
    }
}

/// Removes repeated words from lists with a fixed choice of words. Other lists may have repetitions.
fn without_repeats(key: &Key, value: Value) -> Value {
    match value {
        Value::List(mut items) if matches!(key.rule, Validator::OneOf(_)) => {
            let mut seen = std::collections::BTreeSet::new();
            items.retain(|item| seen.insert(item.clone()));
            Value::List(items)
        }
        other => other,
    }
}

fn fits(key: &Key, value: &Value) -> bool {
    match (value, key.rule) {
        (Value::Number(level), Validator::GzipLevel) => *level == -1 || (1..=9).contains(level),
        (Value::Number(number), _) => bounds(key).contains(number),
        (Value::Ratio(ratio), Validator::Ratio(most)) => (0.0..=most).contains(ratio),
        (Value::Text(text), Validator::OneOf(words)) => words.contains(&text.as_str()),
        (Value::Text(text), Validator::AnyCase(words)) => {
            words.iter().any(|word| word.eq_ignore_ascii_case(text))
        }
        (Value::Text(text), Validator::OffsetReset) => AutoOffsetReset::parse(text).is_some(),
        (Value::List(items), Validator::OneOf(words)) => {
            items.iter().all(|item| words.contains(&item.as_str()))
        }
        (Value::List(items), Validator::ThrottledReplicas) => {
            *items == ["*"] || items.iter().all(|i| is_replica(i))
        }
        (Value::List(_), Validator::TopicPriorities) => TopicPriorities::parse(&value.to_string()).is_some(),
        (Value::List(_), Validator::ShareFilter) => ShareFilter::parse(&value.to_string()).is_some(),
        _ => true,
    }
}

fn bounds(key: &Key) -> std::ops::RangeInclusive<i64> {
    let (least, most) = match key.kind {
        ValueType::Int => (i64::from(i32::MIN), i64::from(i32::MAX)),
        ValueType::Short => (i64::from(i16::MIN), i64::from(i16::MAX)),
        _ => (i64::MIN, i64::MAX),
    };
    match key.rule {
        Validator::AtLeast(least) => least..=most,
        Validator::Between(least, most) => least..=most,
        _ => least..=most,
    }
}

fn is_replica(item: &str) -> bool {
    item.split_once(':').is_some_and(|(partition, broker)| [partition, broker].iter().all(|n| is_digits(n)))
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Describes the valid values of a key, for the end of a sentence.
pub fn expected(key: &Key) -> String {
    match (key.kind, key.rule) {
        (ValueType::Bool, _) => "true or false".into(),
        (ValueType::Int | ValueType::Short | ValueType::Long, Validator::GzipLevel) => {
            "-1 or an integer from 1 to 9".into()
        }
        (ValueType::Int | ValueType::Short | ValueType::Long, _) => expected_number(key),
        (ValueType::Double, Validator::Ratio(most)) => format!("a number from 0 to {most}"),
        (ValueType::Double, _) => "a number".into(),
        (ValueType::List, Validator::OneOf(words)) => format!("a list of {}", words.join(", ")),
        (_, Validator::OneOf(words) | Validator::AnyCase(words)) => format!("one of {}", words.join(", ")),
        (_, Validator::ThrottledReplicas) => "* or a list of partition:broker".into(),
        (_, Validator::OffsetReset) => {
            "earliest, latest or by_duration:DURATION, such as by_duration:PT1H".into()
        }
        (_, Validator::TopicPriorities) => "a list of topic:weight, with weights from 1 to 100".into(),
        (_, Validator::ShareFilter) => "a list of conditions like header.type=mail or key!=a*".into(),
        (ValueType::List, _) => "a list".into(),
        _ => "text".into(),
    }
}

fn expected_number(key: &Key) -> String {
    let bounds = bounds(key);
    match (*bounds.start(), *bounds.end()) {
        (i64::MIN, i64::MAX) => "an integer".into(),
        (least, i64::MAX) => format!("an integer of at least {least}"),
        (least, most) => format!("an integer from {least} to {most}"),
    }
}
