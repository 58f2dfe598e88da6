//! The rows of topic and group settings. A row is the only definition of its setting:
//!
//! ```text
//!     /// How long records are retained.
//!     retention_ms as RETENTION_MS: i64 = long("retention.ms").default("604800000"), Essential;
//! ```
//! It has the description, the field of a topic's configuration, the constant for other code, the type, the key with
//! its default, and a topic's [`MirrorRule`]. A key without a description has no effect. A key that the previous
//! release does not know names its level of `drave.version`, as in `.since(11)`.

use crate::check::InvalidSetting;
use crate::key::Scope;
use crate::layers::{Layers, Overrides};
use crate::read::ConfigReader;

/// The treatment of a topic setting by mirrors, restores and copies of the topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MirrorRule {
    /// Copied even if it is a default of the source: it decides which records a topic keeps.
    Essential,
    /// Copied if the source topic overrides it.
    Copied,
    /// It depends on the cluster.
    Local,
}

/// The key of a topic or group setting, with the type of its values.
pub struct TypedKey<T> {
    pub name: &'static str,
    pub(super) scope: Scope,
    pub(super) read: fn(&ConfigReader<'_>, &'static str) -> Result<T, InvalidSetting>,
}

impl<T> TypedKey<T> {
    /// The value that a topic or group with these values of its own has set.
    pub fn own<'a>(&self, values: impl Into<Option<&'a Overrides>>) -> Option<T> {
        values.into().filter(|values| values.contains_key(self.name)).map(|values| self.read_from(values))
    }

    /// The same, or else the default. The brokers' settings do not count.
    pub fn of<'a>(&self, values: impl Into<Option<&'a Overrides>>) -> T {
        self.read_from(values.into().unwrap_or(&Overrides::new()))
    }

    fn read_from(&self, values: &Overrides) -> T {
        let read = ConfigReader { layers: &Layers::default(), own: Some((self.scope, values)) };
        (self.read)(&read, self.name).unwrap_or_else(|why| unreachable!("invalid values are skipped: {why}"))
    }
}

impl TypedKey<bool> {
    /// Whether these values of a topic or group enable the setting.
    pub fn is_on<'a>(&self, values: impl Into<Option<&'a Overrides>>) -> bool {
        self.own(values) == Some(true)
    }
}

/// Defines a constant for each row, and one with all their keys.
macro_rules! rows {
    (
        $owner:ident::$keys:ident, Topic:
        $($(#[doc = $doc:literal])* $name:ident: $type:ty = $key:expr, $rule:ident;)*
    ) => {
        rows! {
            @define $owner::$keys, Topic,
            $([$($doc)*] $name: $type = $key.mirrored($crate::MirrorRule::$rule);)*
        }
    };
    (
        $owner:ident::$keys:ident, Group:
        $($(#[doc = $doc:literal])* $name:ident: $type:ty = $key:expr;)*
    ) => {
        rows! { @define $owner::$keys, Group, $([$($doc)*] $name: $type = $key;)* }
    };
    (
        @define $owner:ident::$keys:ident, $scope:ident,
        $([$($doc:literal)*] $name:ident: $type:ty = $key:expr;)*
    ) => {
        impl $owner {
            pub(crate) const $keys: &[Key] = &[$($key.described(concat!($($doc),*)),)*];
            $(
                $(#[doc = $doc])*
                pub const $name: $crate::TypedKey<$type> = $crate::TypedKey {
                    name: $key.name,
                    scope: $crate::Scope::$scope,
                    read: <$type as $crate::settings::SettingType>::read,
                };
            )*
        }
    };
}
pub(super) use rows;

/// Like `settings!`, for rows of `TopicSetting`.
macro_rules! topic_settings {
    (
        $(#[doc = $about:literal])+
        pub struct $name:ident in $keys:ident {
            $(
                $(#[doc = $doc:literal])+
                $field:ident as $constant:ident: $type:ty = $key:expr, $rule:ident;
            )*
        }
        $(with { $($part:ident: $part_type:ty,)* })?
    ) => {
        $(#[doc = $about])+
        #[derive(Clone, Debug, PartialEq)]
        pub struct $name {
            $($(#[doc = $doc])+ pub $field: $type,)*
            $($(pub $part: $part_type,)*)?
        }

        impl $name {
            pub(crate) fn read(read: &$crate::read::ConfigReader<'_>) -> Result<$name, $crate::InvalidSetting> {
                Ok($name {
                    $($field: $crate::settings::SettingType::read(read, TopicSetting::$constant.name)?,)*
                    $($($part: <$part_type>::read(read)?,)*)?
                })
            }
        }

        rows! { TopicSetting::$keys, Topic: $($(#[doc = $doc])+ $constant: $type = $key, $rule;)* }
    };
}
pub(super) use topic_settings;
