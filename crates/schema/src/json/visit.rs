//! JSON values as typed parts.

use super::plan::{ARRAY, BOOLEAN, JsonMapPlan, JsonPlan, JsonStep, NUMBER, OBJECT, STRING};
use crate::decimal::Decimal;
use crate::json_outline::{JsonOutline, OutlinedValue};
use crate::typed::{Scalar, SinkError, ValueSink};
use crate::{SchemaResult, invalid};
use indexmap::IndexMap;
use std::borrow::Cow;

/// A double keeps every number with this many digits, unless its exponent is extreme.
const SAFE_DIGITS: usize = 15;
/// The exact expansion of any double is shorter.
const MAX_DIGITS: usize = 800;

impl JsonPlan {
    pub fn visit(&self, content: &[u8], sink: &mut impl ValueSink) -> SchemaResult<()> {
        let text = str::from_utf8(content).map_err(|_| invalid("invalid UTF-8"))?;
        value(self, JsonOutline::parse(text)?.root(), sink)
    }
}

fn value(plan: &JsonPlan, json: OutlinedValue<'_>, sink: &mut impl ValueSink) -> SchemaResult<()> {
    let (node, text) = (plan.node, json.text);
    let (found, name) = match text.as_bytes().first() {
        Some(b'n') => return Ok(()),
        Some(b't' | b'f') => (BOOLEAN, "a boolean"),
        Some(b'"') => (STRING, "a string"),
        Some(b'[') => (ARRAY, "an array"),
        Some(b'{') => (OBJECT, "an object"),
        _ => (NUMBER, "a number"),
    };
    let mismatch = || invalid(format!("the schema does not allow {name}"));
    let scalar = match (&plan.step, found) {
        (JsonStep::Json, _) => Scalar::Bytes(text.as_bytes()),
        (JsonStep::Boolean, BOOLEAN) => Scalar::Boolean(text == "true"),
        (JsonStep::Integer, NUMBER) => {
            Scalar::Integer(integer(text).ok_or_else(|| invalid("the number is no 64-bit integer"))?)
        }
        (JsonStep::Number, NUMBER) => {
            Scalar::Float(double(text).ok_or_else(|| invalid("a double would round the number"))?)
        }
        (JsonStep::Text, STRING) => return Ok(sink.put(node, Scalar::Bytes(string(json)?.as_bytes()))?),
        (JsonStep::Array(item), ARRAY) => {
            sink.open(node)?;
            return json.children().try_for_each(|it| {
                sink.entry(node)?;
                value(item, it, sink)
            });
        }
        (JsonStep::Map(map), OBJECT) => return object(None, Some(map), json, sink),
        (JsonStep::Object { properties, rest }, OBJECT) => {
            if properties.is_empty() { sink.put(node, Scalar::Boolean(true)) } else { sink.open(node) }?;
            return object(Some(properties), rest.as_ref(), json, sink);
        }
        (JsonStep::Union(branches), _) => {
            let (_, branch) = branches.iter().find(|(types, _)| *types == found).ok_or_else(mismatch)?;
            sink.open(node)?;
            return value(branch, json, sink);
        }
        _ => return Err(mismatch()),
    };
    Ok(sink.put(node, scalar)?)
}

fn object(
    properties: Option<&IndexMap<String, JsonPlan>>,
    rest: Option<&JsonMapPlan>,
    json: OutlinedValue<'_>,
    sink: &mut impl ValueSink,
) -> SchemaResult<()> {
    rest.map_or(Ok(()), |rest| sink.open(rest.node))?;
    // The sink sees no null, so it cannot tell that such a property occurs twice.
    let (mut children, mut next, mut nulls) = (json.children(), 0, vec![]);
    while let Some((name, member)) = children.next().zip(children.next()) {
        let name = string(name)?;
        // Most producers write the properties in the order of the schema.
        let declared = properties.and_then(|all| match all.get_index(next) {
            Some((known, plan)) if *known == name => Some((next, known, plan)),
            _ => all.get_full(&*name),
        });
        let outcome = match (declared, rest) {
            (Some((position, known, plan)), _) => {
                next = position + 1;
                nulls.extend((member.text == "null").then_some((plan.node, known)));
                value(plan, member, sink)
            }
            (None, Some(rest)) => {
                sink.entry(rest.node)?;
                sink.put(rest.key, Scalar::Bytes(name.as_bytes()))?;
                value(&rest.value, member, sink)
            }
            (None, None) => Err(invalid("the schema does not declare it")),
        };
        outcome.map_err(|why| why.in_field(&name))?;
    }
    nulls.sort_unstable_by_key(|(node, _)| *node);
    let twice = nulls.array_windows().find(|[one, other]| one.0 == other.0).map(|[one, _]| one);
    if let Some((_, name)) = twice.or_else(|| nulls.iter().find(|(node, _)| sink.has(*node))) {
        return Err(invalid(SinkError::Twice).in_field(name));
    }
    Ok(rest.map_or(Ok(()), |rest| sink.close_map(rest.node))?)
}

#[inline]
fn string(json: OutlinedValue<'_>) -> SchemaResult<Cow<'_, str>> {
    json.string().ok_or_else(|| invalid("a string has half of a surrogate pair"))
}

/// JSON Schema counts `1.0` and `1e3` as integers.
fn integer(text: &str) -> Option<i64> {
    text.parse().ok().or_else(|| {
        let Decimal { is_negative, digits, exponent } = Decimal::parse(text)?;
        let digits: i128 = if digits.is_empty() { 0 } else { digits.parse().ok()? };
        let magnitude = digits.checked_mul(10_i128.checked_pow(exponent.try_into().ok()?)?)?;
        (if is_negative { -magnitude } else { magnitude }).try_into().ok()
    })
}

/// The nearest double, if printing it gives the number again: in its shortest form, or with as many digits.
fn double(text: &str) -> Option<f64> {
    let number = text.parse::<f64>().ok().filter(|it| it.is_finite())?;
    if text.len() <= SAFE_DIGITS && (number.is_normal() || !text.contains(['e', 'E'])) {
        return Some(number);
    }
    let mut shortest = std::io::Cursor::new([0; 32]);
    serde_json::to_writer(&mut shortest, &number).ok()?;
    let shortest = str::from_utf8(&shortest.get_ref()[..shortest.position() as usize]).ok()?;
    if shortest == text {
        return Some(number);
    }
    let given = Decimal::parse(text).filter(|it| it.digits.len() <= MAX_DIGITS)?;
    let is_given = |text: &str| Decimal::parse(text).as_ref() == Some(&given);
    (is_given(shortest) || is_given(&format!("{number:.*e}", given.digits.len().saturating_sub(1))))
        .then_some(number)
}
