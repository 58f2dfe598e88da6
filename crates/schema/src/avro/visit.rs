//! Avro values as typed parts.

use super::decode::AvroDecoder;
use super::plan::{AvroPlan, AvroStep};
use super::{AvroSchema, AvroType, Definition};
use crate::typed::{Scalar, ValueSink, in_range, out_of_range, put_time, text_of};
use crate::{SchemaResult, invalid};
use uuid::Uuid;

const SECONDS_PER_DAY: i64 = 86_400;
/// Tighter than the limit for showing a record, because a table converts every record of a topic.
const BASE_JSON_BYTES: usize = 16 << 10;
const JSON_BYTES_PER_BYTE: usize = 256;

struct Walk<'a, S> {
    from: AvroDecoder<'a>,
    sink: &'a mut S,
    max_json_bytes: usize,
}

impl AvroPlan {
    pub fn visit(&self, schema: &AvroSchema, input: &[u8], sink: &mut impl ValueSink) -> SchemaResult<()> {
        // Confluent's serializers write no length here.
        if schema.root == AvroType::Bytes {
            return Ok(sink.put(self.node, Scalar::Bytes(input))?);
        }
        let max_json_bytes = BASE_JSON_BYTES + JSON_BYTES_PER_BYTE * input.len();
        let mut walk = Walk { from: AvroDecoder::new(schema, input), sink, max_json_bytes };
        walk.value(self)?;
        walk.from.check_end()
    }
}

impl<'a, S: ValueSink> Walk<'a, S> {
    /// Saves a call for the most common types.
    #[inline(always)]
    fn value(&mut self, plan: &AvroPlan) -> SchemaResult<()> {
        match plan.step {
            AvroStep::Text => self.text(plan.node),
            AvroStep::Long => Ok(self.sink.put(plan.node, Scalar::Integer(self.from.long()?))?),
            _ => self.any_value(plan),
        }
    }

    #[inline(always)]
    fn text(&mut self, node: usize) -> SchemaResult<()> {
        let text = text_of(self.bytes(None)?)?;
        Ok(self.sink.put(node, text)?)
    }

    fn any_value(&mut self, plan: &AvroPlan) -> SchemaResult<()> {
        let node = plan.node;
        let scalar = match &plan.step {
            AvroStep::Null => return Ok(()),
            AvroStep::Boolean => match self.from.array()? {
                [byte @ (0 | 1)] => Scalar::Boolean(byte == 1),
                _ => return Err(invalid("a boolean is neither 0 nor 1")),
            },
            AvroStep::Int => Scalar::Integer(in_range::<i32, _>(self.from.long()?)?.into()),
            AvroStep::Long => Scalar::Integer(self.from.long()?),
            AvroStep::Float => Scalar::Float(f32::from_le_bytes(self.from.array()?).into()),
            AvroStep::Double => Scalar::Float(f64::from_le_bytes(self.from.array()?)),
            AvroStep::Text => text_of(self.bytes(None)?)?,
            AvroStep::Bytes(size) => Scalar::Bytes(self.bytes(*size)?),
            AvroStep::Uuid => return self.uuid(node),
            AvroStep::Decimal { size, limit } => {
                let number = unscaled(self.bytes(*size)?).filter(|it| it.unsigned_abs() < *limit);
                Scalar::Decimal(number.ok_or_else(|| invalid("a decimal exceeds its precision"))?)
            }
            AvroStep::Time { per_second } => {
                let time =
                    Some(self.from.long()?).filter(|it| (0..SECONDS_PER_DAY * per_second).contains(it));
                return put_time(self.sink, node, time.ok_or_else(out_of_range)?.into(), *per_second);
            }
            AvroStep::Timestamp { per_second } => {
                return put_time(self.sink, node, self.from.long()?.into(), *per_second);
            }
            AvroStep::Enum(place) => Scalar::Bytes(self.symbol(*place)?.as_bytes()),
            AvroStep::Json(kind) => match self.from.part_as_json(kind, self.max_json_bytes)? {
                "null" => return Ok(()),
                json => Scalar::Bytes(json.as_bytes()),
            },
            AvroStep::Record(fields) if fields.is_empty() => Scalar::Boolean(true),
            AvroStep::Record(fields) => {
                self.sink.open(node)?;
                return fields
                    .iter()
                    .try_for_each(|(name, it)| self.value(it).map_err(|why| why.in_field(name)));
            }
            AvroStep::Union { branches, is_struct } => {
                let branch =
                    branches.get(self.from.size()?).ok_or_else(|| invalid("unknown branch of a union"))?;
                let Some(branch) = branch else { return Ok(()) };
                if *is_struct {
                    self.sink.open(node)?;
                }
                return self.value(branch);
            }
            AvroStep::Array(item) => return self.entries(node, None, item),
            AvroStep::Map { key, value } => {
                self.entries(node, Some(*key), value)?;
                return Ok(self.sink.close_map(node)?);
            }
        };
        Ok(self.sink.put(node, scalar)?)
    }

    fn entries(&mut self, node: usize, key: Option<usize>, value: &AvroPlan) -> SchemaResult<()> {
        self.sink.open(node)?;
        while let count @ 1.. = self.from.block()? {
            for _ in 0..count {
                self.sink.entry(node)?;
                if let Some(key) = key {
                    self.text(key)?;
                }
                self.value(value)?;
            }
        }
        Ok(())
    }

    #[inline(always)]
    fn bytes(&mut self, size: Option<usize>) -> SchemaResult<&'a [u8]> {
        let size = size.map_or_else(|| self.from.size(), Ok)?;
        self.from.take(size)
    }

    fn uuid(&mut self, node: usize) -> SchemaResult<()> {
        let (uuid, mut text) = (Uuid::from_bytes(self.from.array()?), Uuid::encode_buffer());
        Ok(self.sink.put(node, Scalar::Bytes(uuid.hyphenated().encode_lower(&mut text).as_bytes()))?)
    }

    fn symbol(&mut self, place: usize) -> SchemaResult<&'a String> {
        let symbol = match &self.from.schema.named[place].definition {
            Definition::Enum { symbols, .. } => symbols.get_index(self.from.size()?),
            _ => None,
        };
        symbol.ok_or_else(|| invalid("unknown enum symbol"))
    }
}

/// A big-endian number in two's complement.
fn unscaled(bytes: &[u8]) -> Option<i128> {
    let sign = if bytes.first().is_some_and(|first| *first >= 0x80) { -1 } else { 0 };
    bytes.iter().try_fold(sign, |number: i128, byte| Some(number.checked_mul(256)? | i128::from(*byte)))
}
