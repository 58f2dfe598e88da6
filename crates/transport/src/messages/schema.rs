//! Macros that define messages from the rows of a schema.

pub use std::collections::BTreeMap;

pub use anyhow::Result;
use anyhow::ensure;
pub use bytes::Bytes;
use bytes::BytesMut;
pub use kafka_protocol::messages::{ApiKey, BrokerId, GroupId, ProducerId, TopicName, TransactionalId};
pub use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};
pub use kafka_protocol::protocol::{
    Decodable, Encodable, HeaderVersion, Message, Request, StrBytes, VersionRange,
};
pub use uuid::Uuid;

use super::value::read_varint;
pub use super::value::{FieldValue, MessageVersion};
pub use crate::wire::RecordChunks;
pub use crate::wire::sink::{ByteCount, Sink};
use crate::wire::varint::put_varint;

/// Defines structs. A row has the name of a field, its setter, its type, and its default if the type has another one.
/// The rules after these are methods of [`Presence`]. Without any, all versions have the field.
macro_rules! structs {
    ($($name:ident {$(
        $(#[$about:meta])*
        $field:ident ($with:ident): $type:ty $(= $default:expr)? $(, $rule:ident $(($value:expr))?)*;
    )*})*) => {$(
        #[derive(Clone, Debug, PartialEq)]
        pub struct $name {
            $($(#[$about])* pub $field: $type,)*
            /// Tagged fields that the schema does not have.
            pub unknown_tagged_fields: BTreeMap<i32, Bytes>,
        }

        impl $name {
            $(pub fn $with(self, $field: $type) -> $name {
                $name { $field, ..self }
            })*

            pub fn with_unknown_tagged_field(mut self, tag: i32, value: Bytes) -> $name {
                self.unknown_tagged_fields.insert(tag, value);
                self
            }
        }

        impl Default for $name {
            fn default() -> $name {
                $name {
                    $($field: default_of!($($default)?),)*
                    unknown_tagged_fields: BTreeMap::new(),
                }
            }
        }

        impl FieldValue for $name {
            fn write(&self, out: &mut impl Sink, version: MessageVersion) -> Result<()> {
                let mut fields = FieldWriter::new(out, version);
                $({
                    let presence = Presence::ALWAYS$(.$rule($($value)?))*;
                    fields.write(stringify!($field), &self.$field, || default_of!($($default)?), presence)?;
                })*
                fields.finish(&self.unknown_tagged_fields)
            }

            fn read(buf: &mut impl ByteBuf, version: MessageVersion) -> Result<$name> {
                let mut read = $name::default();
                $(if Presence::ALWAYS$(.$rule($($value)?))*.is_in_order(version) {
                    read.$field = FieldValue::read(buf, version)?;
                })*
                for _ in 0..read_tag_count(buf, version)? {
                    let (tag, len) = read_tag(buf)?;
                    $(if Presence::ALWAYS$(.$rule($($value)?))*.has_tag(tag, version)? {
                        read.$field = FieldValue::read(buf, version)?;
                        continue;
                    })*
                    read.unknown_tagged_fields.insert(tag as i32, buf.try_get_bytes(len)?);
                }
                Ok(read)
            }
        }
    )*};
}

macro_rules! default_of {
    () => {
        Default::default()
    };
    ($value:expr) => {
        $value
    };
}

/// Makes a struct a request, with the response that answers it.
macro_rules! request {
    ($name:ident => $response:ident, key $key:literal, $($versions:tt)*) => {
        codec! { $name, $($versions)* }

        impl HeaderVersion for $name {
            fn header_version(version: i16) -> i16 {
                if version >= $name::FLEXIBLE_SINCE { 2 } else { 1 }
            }
        }

        impl Request for $name {
            const KEY: i16 = $key;
            type Response = $crate::messages::$response;
        }
    };
}

/// Makes a struct a response. ApiVersions has no flexible header, because clients read it before they know the broker's
/// versions (KIP-511).
macro_rules! response {
    ($name:ident, key $key:literal, $($versions:tt)*) => {
        codec! { $name, $($versions)* }

        impl HeaderVersion for $name {
            fn header_version(version: i16) -> i16 {
                (version >= $name::FLEXIBLE_SINCE && $key != ApiKey::ApiVersions as i16).into()
            }
        }
    };
}

/// The traits that requests and responses share.
macro_rules! codec {
    ($name:ident, versions $min:literal..=$max:literal, flexible since $flexible:expr) => {
        impl Message for $name {
            const VERSIONS: VersionRange = VersionRange { min: $min, max: $max };
            const DEPRECATED_VERSIONS: Option<VersionRange> = None;
        }

        impl SchemaMessage for $name {
            const FLEXIBLE_SINCE: i16 = $flexible;
        }

        impl Encodable for $name {
            fn encode<B: ByteBufMut>(&self, buf: &mut B, version: i16) -> Result<()> {
                self.write(buf, $name::version(version)?)
            }

            fn compute_size(&self, version: i16) -> Result<usize> {
                let mut count = ByteCount::default();
                self.write(&mut count, $name::version(version)?)?;
                Ok(count.0)
            }
        }

        impl Decodable for $name {
            fn decode<B: ByteBuf>(buf: &mut B, version: i16) -> Result<$name> {
                $name::read(buf, $name::version(version)?)
            }
        }
    };
}

pub(super) use {codec, default_of, request, response, structs};

/// A message with a codec of this crate.
pub trait SchemaMessage: FieldValue + Message + HeaderVersion {
    /// The first flexible version.
    const FLEXIBLE_SINCE: i16;

    fn version(number: i16) -> Result<MessageVersion> {
        let VersionRange { min, max } = Self::VERSIONS;
        ensure!((min..=max).contains(&number), "version {number} is outside the range {min} to {max}");
        Ok(MessageVersion { number, is_flexible: number >= Self::FLEXIBLE_SINCE })
    }
}

/// The versions of a message that have a field, and its place in them. The rules at the end of a row change it.
#[derive(Clone, Copy, Debug)]
pub struct Presence {
    first: i16,
    last: i16,
    /// The number of a tagged field. Other fields have their place in the order of the schema.
    tag: Option<u32>,
    /// Whether versions without the field drop its value. Otherwise it must be the default.
    is_ignorable: bool,
}

impl Presence {
    pub(crate) const ALWAYS: Presence = Presence { first: 0, last: i16::MAX, tag: None, is_ignorable: false };

    pub const fn since(self, first: i16) -> Presence {
        Presence { first, ..self }
    }

    pub const fn until(self, last: i16) -> Presence {
        Presence { last, ..self }
    }

    pub const fn tag(self, tag: u32) -> Presence {
        Presence { tag: Some(tag), ..self }
    }

    pub(crate) const fn ignorable(self) -> Presence {
        Presence { is_ignorable: true, ..self }
    }

    fn includes(self, version: MessageVersion) -> bool {
        (self.first..=self.last).contains(&version.number)
    }

    /// Whether the version has the field, and not as a tagged one.
    pub(crate) fn is_in_order(self, version: MessageVersion) -> bool {
        self.tag.is_none() && self.includes(version)
    }

    /// Whether `tag` is that of the field. Fails if the version lacks it, as in Kafka.
    pub(crate) fn has_tag(self, tag: u32, version: MessageVersion) -> Result<bool> {
        let is_own = self.tag == Some(tag);
        ensure!(!is_own || self.includes(version), "version {} has no tag {tag}", version.number);
        Ok(is_own)
    }
}

/// Writes the fields of a struct.
pub struct FieldWriter<'a, S> {
    out: &'a mut S,
    version: MessageVersion,
    /// The encoded tagged fields. They follow all others.
    tagged: Vec<(u32, BytesMut)>,
}

impl<S: Sink> FieldWriter<'_, S> {
    pub fn new(out: &mut S, version: MessageVersion) -> FieldWriter<'_, S> {
        FieldWriter { out, version, tagged: vec![] }
    }

    /// Writes a field. Tagged fields with the default value are left out.
    pub fn write<T: FieldValue + PartialEq>(
        &mut self,
        name: &str,
        value: &T,
        default: impl FnOnce() -> T,
        presence: Presence,
    ) -> Result<()> {
        if !presence.includes(self.version) {
            let may_drop = presence.is_ignorable || *value == default();
            ensure!(may_drop, "version {} has no field {name}", self.version.number);
            return Ok(());
        }
        let Some(tag) = presence.tag else { return value.write(self.out, self.version) };
        if *value != default() {
            let mut encoded = BytesMut::new();
            value.write(&mut encoded, self.version)?;
            self.tagged.push((tag, encoded));
        }
        Ok(())
    }

    /// Writes the tagged fields. `unknown` have higher numbers than those of the schema.
    pub fn finish(self, unknown: &BTreeMap<i32, Bytes>) -> Result<()> {
        if !self.version.is_flexible {
            return Ok(());
        }
        put_varint(self.out, (self.tagged.len() + unknown.len()) as u32);
        let known = self.tagged.iter().map(|(tag, value)| (*tag, &value[..]));
        let unknown = unknown.iter().map(|(tag, value)| (*tag as u32, &value[..]));
        for (tag, value) in known.chain(unknown) {
            put_varint(self.out, tag);
            put_varint(self.out, value.len() as u32);
            self.out.add(value);
        }
        Ok(())
    }
}

/// Reads the number of tagged fields.
pub(crate) fn read_tag_count(buf: &mut impl ByteBuf, version: MessageVersion) -> Result<u32> {
    if version.is_flexible { read_varint(buf) } else { Ok(0) }
}

/// Reads the number and the length of a tagged field.
pub(crate) fn read_tag(buf: &mut impl ByteBuf) -> Result<(u32, usize)> {
    Ok((read_varint(buf)?, read_varint(buf)? as usize))
}
