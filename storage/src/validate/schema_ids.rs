//! Checks the schema ids in the records of one batch.

use crate::batch::{Headers, RecordFields};
use crate::schema_id::{RecordPart, SchemaId};

#[derive(Clone, Copy, Debug)]
pub struct SchemaViolation {
    /// Of the record in its batch.
    pub index: i32,
    pub part: RecordPart,
    pub id: Option<SchemaId>,
}

pub struct SchemaIdCheck<'a> {
    /// For keys and for values.
    parts: [Option<PartCheck<'a>>; 2],
    report: &'a mut dyn FnMut(SchemaViolation, Headers<'_>),
}

struct PartCheck<'a> {
    accepted: &'a [SchemaId],
    /// The encoding of an accepted number. The records of a batch usually share their schema.
    last_prefix: Option<[u8; 5]>,
}

impl<'a> SchemaIdCheck<'a> {
    /// Takes the sorted ids for keys and for values, or `None` for a part that is not checked.
    pub fn new(
        accepted: [Option<&'a [SchemaId]>; 2],
        report: &'a mut dyn FnMut(SchemaViolation, Headers<'_>),
    ) -> Self {
        let parts = accepted.map(|ids| Some(PartCheck { accepted: ids?, last_prefix: None }));
        SchemaIdCheck { parts, report }
    }

    #[inline]
    pub(super) fn record(&mut self, index: i32, record: &RecordFields<&[u8]>) {
        let is_known = |check: &Option<PartCheck<'_>>, bytes: Option<&[u8]>| match (check, bytes) {
            (Some(check), Some(bytes)) => {
                check.last_prefix.as_ref().is_some_and(|it| bytes.first_chunk() == Some(it))
            }
            _ => true,
        };
        let [keys, values] = &self.parts;
        if record.header_count > 0 || !is_known(keys, record.key) || !is_known(values, record.value) {
            self.look_up(index, [record.key, record.value], record.headers());
        }
    }

    #[cold]
    fn look_up(&mut self, index: i32, contents: [Option<&[u8]>; 2], headers: Headers<'_>) {
        // A tombstone passes with any key.
        let [_, Some(_)] = contents else { return };
        for part in RecordPart::BOTH {
            let (Some(check), Some(bytes)) = (&mut self.parts[part as usize], contents[part as usize]) else {
                continue;
            };
            let id = part.split(bytes, headers).map(|framed| framed.id);
            match id.filter(|id| check.accepted.binary_search(id).is_ok()) {
                Some(SchemaId::Number(_)) if headers.len() == 0 => {
                    check.last_prefix = bytes.first_chunk().copied()
                }
                Some(_) => {}
                None => return (self.report)(SchemaViolation { index, part, id }, headers),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_accepted_record_does_not_vouch_for_the_next_one() {
        let guid = |number| SchemaId::Guid(uuid::Uuid::from_u128(number));
        let (good, bad) = (SchemaId::Number(1), SchemaId::Number(2));
        // The id in front of the value, the id in a header, and whether the record passes.
        let records = [
            (good, None, true),
            (good, None, true),
            (good, Some(bad), false),
            (bad, Some(good), true),
            (bad, None, false),
            (guid(1), None, true),
            (guid(2), None, false),
        ];
        let (accepted, mut passes) = ([good, guid(1)], [true; 7]);
        let mut report =
            |violation: SchemaViolation, _: Headers<'_>| passes[violation.index as usize] = false;
        let mut check = SchemaIdCheck::new([None, Some(&accepted)], &mut report);
        for (index, (prefix, header, _)) in (0..).zip(records) {
            let value = prefix.encode();
            let headers =
                header.map_or(vec![], |id| [&b"\x22__value_schema_id\x0a"[..], &id.encode()].concat());
            let record = RecordFields {
                timestamp_delta: 0,
                offset_delta: index,
                key: None,
                value: Some(&value[..]),
                header_count: header.is_some().into(),
                headers: &headers[..],
            };
            check.record(index, &record);
        }
        assert_eq!(passes, records.map(|(.., passes)| passes));
    }
}
