//! The definition of one key, and the functions that build the table.

use crate::MirrorRule;

/// The kind of resource that a key belongs to. A name may exist in several scopes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Scope {
    Broker,
    Topic,
    Group,
    ClientMetrics,
}

/// The type of a key's value, with its number in DescribeConfigs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueType {
    Bool = 1,
    Text = 2,
    Int = 3,
    Short = 4,
    Long = 5,
    Double = 6,
    List = 7,
    Class = 8,
    Password = 9,
}

/// Whether a broker key can change while the broker runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpdateMode {
    /// Only with a restart.
    ReadOnly,
    /// For one broker.
    PerBroker,
    /// For one broker, or as the default of all.
    ClusterWide,
}

/// The constraint on a value besides its type.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Validator {
    Any,
    AtLeast(i64),
    Between(i64, i64),
    /// From 0 to this number.
    Ratio(f64),
    /// -1 or 1 to 9.
    GzipLevel,
    /// One of these words. For a list, any of them.
    OneOf(&'static [&'static str]),
    AnyCase(&'static [&'static str]),
    /// `*`, or a list of partition:broker.
    ThrottledReplicas,
    /// earliest, latest or by_duration: and an ISO-8601 duration.
    OffsetReset,
    /// A list of topic:weight.
    TopicPriorities,
    /// Conditions on the key and the headers of a record.
    ShareFilter,
}

/// The unit of a number that people write with a suffix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SettingUnit {
    Milliseconds,
    Bytes,
    BytesPerSecond,
}

impl SettingUnit {
    pub fn name(self) -> &'static str {
        match self {
            SettingUnit::Milliseconds => "ms",
            SettingUnit::Bytes => "bytes",
            SettingUnit::BytesPerSecond => "bytes.per.second",
        }
    }
}

/// One row of the table.
#[derive(Clone, Copy, Debug)]
pub struct Key {
    pub name: &'static str,
    pub kind: ValueType,
    /// As text. `None` if the key is unset by default.
    pub default: Option<&'static str>,
    pub rule: Validator,
    pub mode: UpdateMode,
    /// The broker key with the default for topics or groups that do not set this one.
    pub broker: Option<&'static str>,
    /// Broker keys for the same setting in several units, including this one, strongest first. Empty if there is only
    /// one unit.
    pub family: &'static [&'static str],
    /// DescribeConfigs returns it only if it is set.
    pub internal: bool,
    /// The description. Empty for a key without effect.
    pub doc: &'static str,
    /// Set only if the name does not end with the unit. See `keys::unit`.
    pub(super) unit: Option<SettingUnit>,
    /// For topics and groups: the first level of `drave.version` at which every node knows the key. 1 if
    /// every cluster that serves has that level.
    pub(super) since: i16,
    /// Only keys of topics have one.
    pub(super) mirror: Option<MirrorRule>,
}

impl Key {
    const fn new(name: &'static str, kind: ValueType) -> Key {
        let rule = Validator::Any;
        let mode = UpdateMode::ReadOnly;
        Key {
            name,
            kind,
            default: None,
            rule,
            mode,
            broker: None,
            family: &[],
            internal: false,
            doc: "",
            unit: None,
            since: 1,
            mirror: None,
        }
    }

    /// Whether setting it has an effect.
    pub fn has_effect(&self) -> bool {
        !self.doc.is_empty()
    }

    pub(super) const fn default(self, default: &'static str) -> Key {
        Key { default: Some(default), ..self }
    }
    pub(super) const fn at_least(self, least: i64) -> Key {
        Key { rule: Validator::AtLeast(least), ..self }
    }
    pub(super) const fn between(self, least: i64, most: i64) -> Key {
        Key { rule: Validator::Between(least, most), ..self }
    }
    pub(super) const fn ratio(self, most: f64) -> Key {
        Key { rule: Validator::Ratio(most), ..self }
    }
    pub(super) const fn gzip_level(self) -> Key {
        Key { rule: Validator::GzipLevel, ..self }
    }
    pub(super) const fn one_of(self, words: &'static [&'static str]) -> Key {
        Key { rule: Validator::OneOf(words), ..self }
    }
    pub(super) const fn any_case(self, words: &'static [&'static str]) -> Key {
        Key { rule: Validator::AnyCase(words), ..self }
    }
    pub(super) const fn throttled_replicas(self) -> Key {
        Key { rule: Validator::ThrottledReplicas, ..self }
    }
    pub(super) const fn offset_reset(self) -> Key {
        Key { rule: Validator::OffsetReset, ..self }
    }
    pub(super) const fn topic_priorities(self) -> Key {
        Key { rule: Validator::TopicPriorities, ..self }
    }
    pub(super) const fn share_filter(self) -> Key {
        Key { rule: Validator::ShareFilter, ..self }
    }
    pub(super) const fn bytes(self) -> Key {
        Key { unit: Some(SettingUnit::Bytes), ..self }
    }
    pub(super) const fn bytes_per_second(self) -> Key {
        Key { unit: Some(SettingUnit::BytesPerSecond), ..self }
    }
    pub(super) const fn per_broker(self) -> Key {
        Key { mode: UpdateMode::PerBroker, ..self }
    }
    pub(super) const fn cluster_wide(self) -> Key {
        Key { mode: UpdateMode::ClusterWide, ..self }
    }
    pub(super) const fn broker(self, name: &'static str) -> Key {
        Key { broker: Some(name), ..self }
    }
    pub(super) const fn family(self, names: &'static [&'static str]) -> Key {
        Key { family: names, ..self }
    }
    pub(super) const fn internal(self) -> Key {
        Key { internal: true, ..self }
    }
    pub(super) const fn doc(self, doc: &'static str) -> Key {
        Key { doc, ..self }
    }
    pub(super) const fn since(self, since: i16) -> Key {
        Key { since, ..self }
    }
    pub(super) const fn mirrored(self, rule: MirrorRule) -> Key {
        Key { mirror: Some(rule), ..self }
    }
    /// The description from a doc comment, which begins with a blank.
    pub(super) const fn described(self, doc: &'static str) -> Key {
        Key { doc: doc.trim_ascii_start(), ..self }
    }
}

/// The unit at the end of a key in milliseconds.
pub(super) fn unit_ms(name: &str) -> i64 {
    match name.rsplit('.').next() {
        Some("hours") => 3_600_000,
        Some("minutes") => 60_000,
        Some("seconds") => 1_000,
        _ => 1,
    }
}

pub(super) const fn flag(name: &'static str) -> Key {
    Key::new(name, ValueType::Bool)
}
pub(super) const fn text(name: &'static str) -> Key {
    Key::new(name, ValueType::Text)
}
pub(super) const fn int(name: &'static str) -> Key {
    Key::new(name, ValueType::Int)
}
pub(super) const fn short(name: &'static str) -> Key {
    Key::new(name, ValueType::Short)
}
pub(super) const fn long(name: &'static str) -> Key {
    Key::new(name, ValueType::Long)
}
pub(super) const fn double(name: &'static str) -> Key {
    Key::new(name, ValueType::Double)
}
pub(super) const fn list(name: &'static str) -> Key {
    Key::new(name, ValueType::List)
}
pub(super) const fn class(name: &'static str) -> Key {
    Key::new(name, ValueType::Class)
}
pub(super) const fn password(name: &'static str) -> Key {
    Key::new(name, ValueType::Password)
}
