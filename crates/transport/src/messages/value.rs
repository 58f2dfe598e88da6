//! The types of fields, and their encoding in fixed and flexible versions (KIP-482).

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use kafka_protocol::messages::{BrokerId, GroupId, ProducerId, TopicName, TransactionalId};
use kafka_protocol::protocol::StrBytes;
use kafka_protocol::protocol::buf::ByteBuf;
use storage::varint;
use uuid::Uuid;

use crate::wire::RecordChunks;
use crate::wire::sink::Sink;
use crate::wire::varint::put_varint;

/// The longest string, in bytes.
const MAX_STRING_LEN: usize = i16::MAX as usize;
/// Memory is reserved for this many elements of an array, whatever length it claims. A longer one grows as it is read.
const MAX_RESERVED: usize = 1024;

const NULL: &str = "null in a non-nullable field";

/// The version of a message that is read or written.
#[derive(Clone, Copy, Debug)]
pub struct MessageVersion {
    pub number: i16,
    /// Whether lengths are varints, and structs end with tagged fields.
    pub is_flexible: bool,
}

/// A type that fields can have.
pub trait FieldValue: Sized {
    fn write(&self, out: &mut impl Sink, version: MessageVersion) -> Result<()>;
    fn read(buf: &mut impl ByteBuf, version: MessageVersion) -> Result<Self>;

    /// Writes a value that may be null. By default it is a struct, with a byte before it that says whether it exists.
    fn write_nullable(value: Option<&Self>, out: &mut impl Sink, version: MessageVersion) -> Result<()> {
        let Some(value) = value else { return (-1_i8).write(out, version) };
        1_i8.write(out, version)?;
        value.write(out, version)
    }

    /// Reads the output of [`FieldValue::write_nullable`].
    fn read_nullable(buf: &mut impl ByteBuf, version: MessageVersion) -> Result<Option<Self>> {
        if i8::read(buf, version)? < 0 { Ok(None) } else { Self::read(buf, version).map(Some) }
    }
}

impl<T: FieldValue> FieldValue for Option<T> {
    fn write(&self, out: &mut impl Sink, version: MessageVersion) -> Result<()> {
        T::write_nullable(self.as_ref(), out, version)
    }

    fn read(buf: &mut impl ByteBuf, version: MessageVersion) -> Result<Option<T>> {
        T::read_nullable(buf, version)
    }
}

/// Numbers, with the method of the buffer that reads them.
macro_rules! numbers {
    ($($number:ty: $read:ident),*) => {$(
        impl FieldValue for $number {
            fn write(&self, out: &mut impl Sink, _: MessageVersion) -> Result<()> {
                out.add(&self.to_be_bytes());
                Ok(())
            }

            fn read(buf: &mut impl ByteBuf, _: MessageVersion) -> Result<$number> {
                Ok(buf.$read()? as $number)
            }
        }
    )*};
}

// An `i32` is read as `u32`, because `BoundedBody` takes each `i32` for the length of an array.
numbers! {
    i8: try_get_i8,
    i16: try_get_i16,
    u16: try_get_u16,
    i32: try_get_u32,
    u32: try_get_u32,
    i64: try_get_i64,
    f64: try_get_f64
}

impl FieldValue for bool {
    fn write(&self, out: &mut impl Sink, version: MessageVersion) -> Result<()> {
        i8::from(*self).write(out, version)
    }

    fn read(buf: &mut impl ByteBuf, version: MessageVersion) -> Result<bool> {
        Ok(i8::read(buf, version)? != 0)
    }
}

impl FieldValue for Uuid {
    fn write(&self, out: &mut impl Sink, _: MessageVersion) -> Result<()> {
        out.add(self.as_bytes());
        Ok(())
    }

    fn read(buf: &mut impl ByteBuf, _: MessageVersion) -> Result<Uuid> {
        let mut bytes = [0; 16];
        buf.try_copy_to_slice(&mut bytes)?;
        Ok(Uuid::from_bytes(bytes))
    }
}

impl FieldValue for StrBytes {
    fn write(&self, out: &mut impl Sink, version: MessageVersion) -> Result<()> {
        StrBytes::write_nullable(Some(self), out, version)
    }

    fn read(buf: &mut impl ByteBuf, version: MessageVersion) -> Result<StrBytes> {
        StrBytes::read_nullable(buf, version)?.context(NULL)
    }

    fn write_nullable(value: Option<&StrBytes>, out: &mut impl Sink, version: MessageVersion) -> Result<()> {
        let len = value.map(|text| text.len());
        ensure!(
            len.is_none_or(|len| len <= MAX_STRING_LEN),
            "a string is longer than {MAX_STRING_LEN} bytes"
        );
        if version.is_flexible {
            write_len(len, out, version)?;
        } else {
            len.map_or(-1, |len| len as i16).write(out, version)?;
        }
        out.add(value.map_or(&[][..], |text| text.as_bytes()));
        Ok(())
    }

    fn read_nullable(buf: &mut impl ByteBuf, version: MessageVersion) -> Result<Option<StrBytes>> {
        let len =
            if version.is_flexible { read_len(buf, version)? } else { len_of(buf.try_get_i16()?.into())? };
        let Some(len) = len else { return Ok(None) };
        ensure!(len <= MAX_STRING_LEN, "a string is longer than {MAX_STRING_LEN} bytes");
        Ok(Some(StrBytes::from_utf8(buf.try_get_bytes(len)?)?))
    }
}

impl FieldValue for Bytes {
    fn write(&self, out: &mut impl Sink, version: MessageVersion) -> Result<()> {
        Bytes::write_nullable(Some(self), out, version)
    }

    fn read(buf: &mut impl ByteBuf, version: MessageVersion) -> Result<Bytes> {
        Bytes::read_nullable(buf, version)?.context(NULL)
    }

    fn write_nullable(value: Option<&Bytes>, out: &mut impl Sink, version: MessageVersion) -> Result<()> {
        write_len(value.map(Bytes::len), out, version)?;
        out.add(value.map_or(&[][..], |bytes| &bytes[..]));
        Ok(())
    }

    fn read_nullable(buf: &mut impl ByteBuf, version: MessageVersion) -> Result<Option<Bytes>> {
        let Some(len) = read_len(buf, version)? else { return Ok(None) };
        Ok(Some(buf.try_get_bytes(len)?))
    }
}

impl FieldValue for RecordChunks {
    fn write(&self, out: &mut impl Sink, version: MessageVersion) -> Result<()> {
        RecordChunks::write_nullable(Some(self), out, version)
    }

    /// Reads null as no records: Kafka 4.1 may send it in ShareFetch, whose newer schema forbids it.
    fn read(buf: &mut impl ByteBuf, version: MessageVersion) -> Result<RecordChunks> {
        Ok(RecordChunks::read_nullable(buf, version)?.unwrap_or_default())
    }

    fn write_nullable(
        value: Option<&RecordChunks>,
        out: &mut impl Sink,
        version: MessageVersion,
    ) -> Result<()> {
        write_len(value.map(RecordChunks::len), out, version)?;
        if let Some(records) = value {
            out.add_records(records)?;
        }
        Ok(())
    }

    fn read_nullable(buf: &mut impl ByteBuf, version: MessageVersion) -> Result<Option<RecordChunks>> {
        Ok(Bytes::read_nullable(buf, version)?.map(RecordChunks::from))
    }
}

impl<T: FieldValue> FieldValue for Vec<T> {
    fn write(&self, out: &mut impl Sink, version: MessageVersion) -> Result<()> {
        Vec::write_nullable(Some(self), out, version)
    }

    fn read(buf: &mut impl ByteBuf, version: MessageVersion) -> Result<Vec<T>> {
        Vec::read_nullable(buf, version)?.context(NULL)
    }

    fn write_nullable(value: Option<&Vec<T>>, out: &mut impl Sink, version: MessageVersion) -> Result<()> {
        write_len(value.map(Vec::len), out, version)?;
        value.into_iter().flatten().try_for_each(|element| element.write(out, version))
    }

    fn read_nullable(buf: &mut impl ByteBuf, version: MessageVersion) -> Result<Option<Vec<T>>> {
        let Some(len) = read_len(buf, version)? else { return Ok(None) };
        let mut elements = Vec::with_capacity(len.min(MAX_RESERVED));
        for _ in 0..len {
            elements.push(T::read(buf, version)?);
        }
        Ok(Some(elements))
    }
}

/// The types with which `kafka_protocol` distinguishes some numbers and strings.
macro_rules! entities {
    ($($entity:ident: $value:ty),*) => {$(
        impl FieldValue for $entity {
            fn write(&self, out: &mut impl Sink, version: MessageVersion) -> Result<()> {
                self.0.write(out, version)
            }

            fn read(buf: &mut impl ByteBuf, version: MessageVersion) -> Result<$entity> {
                <$value>::read(buf, version).map($entity)
            }

            fn write_nullable(
                value: Option<&$entity>,
                out: &mut impl Sink,
                version: MessageVersion,
            ) -> Result<()> {
                <$value>::write_nullable(value.map(|entity| &entity.0), out, version)
            }

            fn read_nullable(buf: &mut impl ByteBuf, version: MessageVersion) -> Result<Option<$entity>> {
                Ok(<$value>::read_nullable(buf, version)?.map($entity))
            }
        }
    )*};
}

entities! { BrokerId: i32, GroupId: StrBytes, ProducerId: i64, TopicName: StrBytes, TransactionalId: StrBytes }

/// Writes the length of an array or of bytes; `None` is null.
fn write_len(len: Option<usize>, out: &mut impl Sink, version: MessageVersion) -> Result<()> {
    let len = len.map(i32::try_from).transpose()?;
    if version.is_flexible {
        put_varint(out, len.map_or(0, |len| len as u32 + 1));
        Ok(())
    } else {
        len.unwrap_or(-1).write(out, version)
    }
}

/// Reads the output of [`write_len`].
fn read_len(buf: &mut impl ByteBuf, version: MessageVersion) -> Result<Option<usize>> {
    if version.is_flexible {
        Ok(read_varint(buf)?.checked_sub(1).map(|len| len as usize))
    } else {
        len_of(buf.try_get_i32()?)
    }
}

/// The length that a fixed version has; `None` is null.
fn len_of(value: i32) -> Result<Option<usize>> {
    match value {
        -1 => Ok(None),
        len if len < 0 => bail!("the length {len} is negative"),
        len => Ok(Some(len as usize)),
    }
}

pub(super) fn read_varint(buf: &mut impl ByteBuf) -> Result<u32> {
    Ok(varint::unsigned(u32::BITS, || anyhow::Ok(buf.try_get_u8()?))? as u32)
}
