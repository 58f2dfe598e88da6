//! Protobuf values as typed parts. Where parsers let a later field replace an earlier one, this fails instead.

use super::plan::{FieldPlan, FieldPresence, MessagePlan, ProtobufPlan, WirePlan, WireStep};
use super::values::part_as_json;
use crate::typed::{Scalar, ValueSink, in_range, out_of_range, put_time, text_of};
use crate::{SchemaError, SchemaResult, invalid};
use prost_reflect::prost::encoding::{DecodeContext, WireType, key_len, skip_field};
use storage::varint::{bytes_of, unsigned, zigzag};

const VARINT: u64 = 0;
const FIXED_64: u64 = 1;
const DELIMITED: u64 = 2;
const GROUP: u64 = 3;
const FIXED_32: u64 = 5;
const NANOS_PER_SECOND: u64 = 1_000_000_000;

/// A number or bytes, by the wire type. The default is that of every Protobuf type.
#[derive(Clone, Copy, Default)]
struct Payload<'a> {
    number: u64,
    bytes: &'a [u8],
}

impl ProtobufPlan {
    pub fn visit<'a>(
        &self,
        mut suffix: &'a [u8],
        mut content: &'a [u8],
        sink: &mut impl ValueSink,
    ) -> SchemaResult<()> {
        let index = message_index(if suffix.is_empty() { &mut content } else { &mut suffix });
        let found = index.filter(|_| suffix.is_empty()).and_then(|index| self.messages.get(index));
        let (group, plan) =
            found.ok_or_else(|| invalid("the message index names no message with columns"))?;
        if let Some(group) = group {
            sink.open(*group)?;
        }
        value(plan, Payload { number: 0, bytes: content }, sink)
    }
}

/// Removes the index from `input`, and returns it as serializers write it.
fn message_index<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let all = *input;
    for _ in 0..zigzag(i32::BITS, bytes_of(input)).ok()? {
        zigzag(i32::BITS, bytes_of(input)).ok()?;
    }
    match &all[..all.len() - input.len()] {
        [2, 0] => Some(&[0]),
        index => Some(index),
    }
}

fn message(plan: &MessagePlan, mut input: &[u8], sink: &mut impl ValueSink) -> SchemaResult<()> {
    let mut next = 0;
    while !input.is_empty() {
        let tag = varint(&mut input)?;
        // Serializers write the fields in order.
        if plan.fields.get(next).is_none_or(|it| u64::from(it.number) != tag >> 3) {
            next = plan
                .fields
                .binary_search_by_key(&(tag >> 3), |it| it.number.into())
                .map_err(|_| unknown(tag))?;
        }
        let found = &plan.fields[next];
        field(found, tag & 7, &mut input, sink).map_err(|why| why.in_field(&found.name))?;
        next += 1;
    }
    for field in &plan.fields {
        match (field.presence, sink.has(field.node)) {
            (FieldPresence::Implicit, false) => value(&field.value, Payload::default(), sink)?,
            (FieldPresence::List | FieldPresence::Map, false) => sink.open(field.node)?,
            (FieldPresence::Map, true) => {
                sink.close_map(field.node).map_err(|why| invalid(why).in_field(&field.name))?;
            }
            _ => {}
        }
    }
    if plan.oneofs.iter().any(|nodes| nodes.iter().filter(|node| sink.has(**node)).count() > 1) {
        return Err(invalid("several fields of a oneof are set"));
    }
    Ok(())
}

#[inline]
fn field(plan: &FieldPlan, wire: u64, input: &mut &[u8], sink: &mut impl ValueSink) -> SchemaResult<()> {
    let expected = if plan.is_group { GROUP } else { wire_type(&plan.value.step) };
    let is_packed =
        plan.presence == FieldPresence::List && wire == DELIMITED && !matches!(expected, DELIMITED | GROUP);
    if wire != expected && !is_packed {
        return Err(invalid(format!("its wire type is {wire}, not {expected}")));
    }
    let found = if plan.is_group { group(plan.number, input)? } else { payload(wire, input)? };
    if matches!(plan.presence, FieldPresence::Explicit | FieldPresence::Implicit) {
        return value(&plan.value, found, sink);
    }
    if !sink.has(plan.node) {
        sink.open(plan.node)?;
    }
    if !is_packed {
        sink.entry(plan.node)?;
        return value(&plan.value, found, sink);
    }
    let mut items = found.bytes;
    while !items.is_empty() {
        sink.entry(plan.node)?;
        value(&plan.value, payload(expected, &mut items)?, sink)?;
    }
    Ok(())
}

fn value(
    plan: &WirePlan,
    Payload { number, bytes }: Payload<'_>,
    sink: &mut impl ValueSink,
) -> SchemaResult<()> {
    let signed = || (number >> 1) as i64 ^ -((number & 1) as i64);
    let text;
    let scalar = match &plan.step {
        WireStep::Bool if number > 1 => return Err(out_of_range()),
        WireStep::Bool => Scalar::Boolean(number == 1),
        WireStep::Int32 => Scalar::Integer(in_range::<i32, _>(number as i64)?.into()),
        WireStep::Sint32 => Scalar::Integer(in_range::<i32, _>(signed())?.into()),
        WireStep::Sfixed32 => Scalar::Integer((number as i32).into()),
        WireStep::Uint32 | WireStep::Fixed32 => Scalar::Integer(in_range::<u32, _>(number)?.into()),
        WireStep::Int64 | WireStep::Sfixed64 => Scalar::Integer(number as i64),
        WireStep::Sint64 => Scalar::Integer(signed()),
        WireStep::Uint64 | WireStep::Fixed64 => Scalar::Decimal(number.into()),
        WireStep::Float => Scalar::Float(f32::from_bits(number as u32).into()),
        WireStep::Double => Scalar::Float(f64::from_bits(number)),
        WireStep::Text => text_of(bytes)?,
        WireStep::Bytes => Scalar::Bytes(bytes),
        WireStep::Enum(symbols) => match symbols.get(&in_range(number as i64)?) {
            Some(symbol) => Scalar::Bytes(symbol.as_bytes()),
            None => {
                text = (number as i64).to_string();
                Scalar::Bytes(text.as_bytes())
            }
        },
        WireStep::Timestamp => {
            return put_time(sink, plan.node, nanoseconds(bytes)?, NANOS_PER_SECOND as i64);
        }
        WireStep::Json(kind) => {
            text = part_as_json(kind, bytes)?;
            Scalar::Bytes(text.as_bytes())
        }
        WireStep::Empty if bytes.is_empty() => Scalar::Boolean(true),
        WireStep::Empty => return Err(unknown(varint(&mut &*bytes)?)),
        WireStep::Struct(fields) => {
            sink.open(plan.node)?;
            return message(fields, bytes, sink);
        }
        WireStep::Inline(fields) => return message(fields, bytes, sink),
    };
    Ok(sink.put(plan.node, scalar)?)
}

#[inline]
fn wire_type(step: &WireStep) -> u64 {
    use WireStep::*;
    match step {
        Bool | Int32 | Int64 | Uint32 | Uint64 | Sint32 | Sint64 | Enum(_) => VARINT,
        Fixed32 | Sfixed32 | Float => FIXED_32,
        Fixed64 | Sfixed64 | Double => FIXED_64,
        Text | Bytes | Timestamp | Json(_) | Empty | Struct(_) | Inline(_) => DELIMITED,
    }
}

#[inline(always)]
fn payload<'a>(wire: u64, input: &mut &'a [u8]) -> SchemaResult<Payload<'a>> {
    let len = match wire {
        VARINT => return Ok(Payload { number: varint(input)?, bytes: &[] }),
        FIXED_32 => 4,
        FIXED_64 => 8,
        _ => in_range(varint(input)?)?,
    };
    let bytes = input.split_off(..len).ok_or_else(|| invalid("the value ends too early"))?;
    let fixed = if wire == DELIMITED { &[] } else { bytes };
    Ok(Payload { number: fixed.iter().rev().fold(0, |number, byte| number << 8 | u64::from(*byte)), bytes })
}

/// The fields up to the end of a group.
fn group<'a>(number: u32, input: &mut &'a [u8]) -> SchemaResult<Payload<'a>> {
    let all = *input;
    skip_field(WireType::StartGroup, number, input, DecodeContext::default()).map_err(invalid)?;
    Ok(Payload { number: 0, bytes: &all[..all.len() - input.len() - key_len(number)] })
}

/// The content of a `Timestamp`.
fn nanoseconds(mut input: &[u8]) -> SchemaResult<i128> {
    let (mut seconds, mut nanos) = (None, None);
    while !input.is_empty() {
        match varint(&mut input)? {
            0x08 if seconds.is_none() => seconds = Some(varint(&mut input)? as i64),
            0x10 if nanos.is_none() => nanos = Some(varint(&mut input)?),
            _ => return Err(invalid("a timestamp is malformed")),
        }
    }
    let nanos = Some(nanos.unwrap_or(0)).filter(|it| *it < NANOS_PER_SECOND).ok_or_else(out_of_range)?;
    Ok(i128::from(seconds.unwrap_or(0)) * i128::from(NANOS_PER_SECOND) + i128::from(nanos))
}

#[inline(always)]
fn varint(input: &mut &[u8]) -> SchemaResult<u64> {
    unsigned(u64::BITS, bytes_of(input)).map_err(invalid)
}

#[cold]
fn unknown(tag: u64) -> SchemaError {
    invalid(format!("the schema has no field number {}", tag >> 3))
}
