//! Validates the schema ids of produced records.
//!
//! An append cannot wait for the registry. If an id may be newer than the replica's list, the append is rejected
//! without any effect, and the caller [updates](ReplicaSchemas::accept) the list and appends again.

use super::ReplicaView;
use crate::partition::replica::{AppendRejected, ReplicaSettings};
use bytes::Bytes;
use common::metrics::TopicCount;
use common::types::{ErrorCode, Mono, Now};
use std::sync::{Arc, OnceLock};
use storage::batch::{Headers, Prepared};
use storage::schema_id::{RecordPart, SchemaId};
use storage::sync::{ArcSwap, Mutex};
use storage::validate::{SchemaIdCheck, SchemaViolation, validate_with_ids};

const UNVERIFIED: &str = "the schema id cannot be verified, because topic _schemas is unavailable";
const DEAD_LETTER_HEADER: &[u8] = b"__dlq.errors.topic";
const MAX_LISTED_RECORDS: usize = 1000;

#[derive(Debug, Default)]
pub struct AcceptedSchemas {
    /// For keys and for values. Sorted.
    pub ids: [Vec<SchemaId>; 2],
    /// The ids include all registrations until this time.
    pub as_of: Option<Mono>,
}

#[derive(Debug)]
pub(super) struct SchemaValidation {
    accepted: ArcSwap<AcceptedSchemas>,
    last_invalid_letter: Mutex<Option<Mono>>,
}

impl Default for SchemaValidation {
    fn default() -> SchemaValidation {
        SchemaValidation { accepted: ArcSwap::new(Arc::default()), last_invalid_letter: Mutex::default() }
    }
}

/// A replica of a topic that validates schema ids.
pub struct ReplicaSchemas<'a> {
    state: &'a OnceLock<Box<SchemaValidation>>,
    replica: ReplicaView<'a>,
}

impl<'a> ReplicaSchemas<'a> {
    pub(super) fn new(state: &'a OnceLock<Box<SchemaValidation>>, replica: ReplicaView<'a>) -> Self {
        ReplicaSchemas { state, replica }
    }

    pub fn accept(&self, accepted: AcceptedSchemas) {
        self.state.get_or_init(Box::default).accepted.store(Arc::new(accepted));
    }

    /// The part of a record whose subject has no schema. Unknown until a record is rejected.
    pub fn part_without_schemas(&self) -> Option<RecordPart> {
        let (accepted, validates) =
            (self.state.get()?.accepted.load(), self.replica.settings.load().validates_schemas);
        let is_lacking =
            |part: &RecordPart| validates[*part as usize] && accepted.ids[*part as usize].is_empty();
        accepted.as_of.and(RecordPart::BOTH.into_iter().find(is_lacking))
    }

    /// A dead letter is stored even if it is invalid. Its rejection would block its share group, or lose the record.
    pub fn last_invalid_dead_letter(&self) -> Option<Mono> {
        *self.state.get()?.last_invalid_letter.lock()
    }

    pub(super) fn admit(
        &self,
        records: &Bytes,
        settings: &ReplicaSettings,
        now: Now,
    ) -> Result<Prepared, AppendRejected> {
        let validation = self.state.get_or_init(Box::default);
        let (accepted, mut violations, mut has_invalid_letter, mut needs_update) =
            (validation.accepted.load(), vec![], false, false);
        let mut report = |violation: SchemaViolation, mut headers: Headers<'_>| {
            needs_update |= violation.id.is_some() || accepted.as_of.is_none();
            if settings.takes_dead_letters && headers.any(|(name, _)| name == DEAD_LETTER_HEADER) {
                has_invalid_letter = true;
            } else if violations.len() < MAX_LISTED_RECORDS {
                violations.push(violation);
            }
        };
        let ids =
            std::array::from_fn(|part| settings.validates_schemas[part].then_some(&accepted.ids[part][..]));
        let batch =
            validate_with_ids(records, &settings.rules, now.wall, Some(SchemaIdCheck::new(ids, &mut report)));
        let batch = batch.map_err(|invalid| self.replica.count_invalid(invalid))?;
        if needs_update && accepted.as_of < Some(now.mono) {
            // Producers retry after this error.
            return Err(AppendRejected {
                message: Some(UNVERIFIED.into()),
                needs_schemas: true,
                ..ErrorCode::NotEnoughReplicas.into()
            });
        }
        if has_invalid_letter {
            *validation.last_invalid_letter.lock() = Some(now.mono);
        }
        if violations.is_empty() { Ok(batch) } else { Err(self.rejection(&violations)) }
    }

    fn rejection(&self, violations: &[SchemaViolation]) -> AppendRejected {
        self.replica.counters.add(TopicCount::InvalidBatches, 1);
        let records = Vec::from_iter(violations.iter().map(|&SchemaViolation { index, part, id }| {
            let found = id.map_or("no schema id".into(), |id| format!("schema id {id}"));
            (
                index,
                format!(
                    "the {} has {found}, but the topic requires an active schema of subject {}",
                    part.name(),
                    part.subject(&self.replica.counters.topic)
                ),
            )
        }));
        AppendRejected {
            code: ErrorCode::InvalidRecord,
            message: Some(records[0].1.clone()),
            records,
            needs_schemas: false,
        }
    }
}
