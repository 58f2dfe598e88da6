//! Has the leaders convert the offsets that a probe has found, and records the results in a draft.

use crate::broker::{
    BrokerStep, ConvertRequest, Converted, LedSpan, Schemas, SpanStop, TableServices, TopicProbe,
};
use crate::columns::{TableColumns, ValueKind};
use crate::error::{TableError, TableResult};
use crate::iceberg::{FileMerge, Span, Version, VersionDraft, WrittenFile};
use common::types::BrokerId;
use futures_util::future::join_all;
use metadata::change::TableDefinition;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use storage::schema_id::SchemaId;
use transport::wire::tables::GapCause;

/// A conversion can wait for those of all other tables. A broker that is fenced ends the wait at once.
const CONVERSION_TIMEOUT: Duration = Duration::from_secs(300);
/// The size of a record that is assumed before the first round.
const USUAL_OFFSET_BYTES: u64 = 1 << 10;

pub(super) struct TableRound<'a> {
    pub tables: &'a Arc<TableServices>,
    pub table: &'a TableDefinition,
    pub kind: ValueKind,
    pub probe: &'a TopicProbe,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RoundEnd {
    Complete,
    /// A file has reached its limit, or the table has got new columns.
    HasMore,
}

impl TableRound<'_> {
    /// Applies a new kind of values, and the changes of the logs that are no new records.
    pub fn prepare(&self, draft: &mut VersionDraft) {
        if draft.progress.kind.replace(self.kind) != Some(self.kind) {
            Arc::make_mut(&mut draft.columns).add_kind(self.kind);
            draft.contents.finish_with(|_| true);
        }
        for (partition, log) in self.probe.logs() {
            let end = draft.progress.position(partition).0;
            if log.common_end < end {
                draft.progress.add_gap(partition, log.common_end..end, GapCause::Diverged, draft.now);
                draft.contents.finish_with(|span| span.partition == partition);
            }
            if let Some(cause) = log.gap {
                draft.progress.add_gap(partition, log.common_end..log.next.0, cause, draft.now);
            }
            if log.next.0 != end {
                draft.progress.set_position(partition, log.next);
            }
        }
        if draft.contents.next_merge().is_some() {
            draft.contents.finish_with(|span| {
                self.probe.log(span.partition).is_some_and(|log| span.offsets.start < log.intact_from)
            });
        }
    }

    fn new_spans(&self) -> Vec<Span> {
        let behind = self.probe.logs().filter(|(_, log)| log.lag() > 0);
        behind.map(|(partition, log)| Span { partition, offsets: log.next.0..log.stable_end }).collect()
    }

    /// The most bytes that one broker has to convert.
    pub fn largest_share(&self, draft: &VersionDraft) -> u64 {
        let most = self.by_leader(self.new_spans()).values().map(|spans| offset_count(spans)).max();
        most.unwrap_or(0) * draft.progress.offset_bytes.unwrap_or(USUAL_OFFSET_BYTES)
    }

    /// Leaves out the unavailable partitions.
    fn by_leader(&self, spans: Vec<Span>) -> BTreeMap<BrokerId, Vec<LedSpan>> {
        let mut by_leader = BTreeMap::<_, Vec<_>>::new();
        for span in spans {
            if let Some(log) = self.probe.log(span.partition) {
                by_leader.entry(log.leader).or_default().push(LedSpan(span, log.epoch));
            }
        }
        by_leader
    }

    /// One request for each leader.
    fn request_files(
        &self,
        spans: Vec<Span>,
        (version, columns): (u64, &Arc<TableColumns>),
        offset_bytes: u64,
        is_merge: bool,
    ) -> impl Future<Output = Vec<TableResult<Converted>>> + use<> {
        let request = |(leader, spans): (BrokerId, Vec<LedSpan>)| {
            let (table, kind, columns) = (self.table.id, self.kind, columns.clone());
            let expected_bytes = offset_count(&spans) * offset_bytes;
            let step = BrokerStep::Convert(ConvertRequest {
                table,
                version,
                kind,
                columns,
                spans,
                expected_bytes,
                is_merge,
            });
            let tables = self.tables.clone();
            async move { tables.ask::<TableResult<Converted>>(leader, step, CONVERSION_TIMEOUT).await.flatten() }
        };
        join_all(Vec::from_iter(self.by_leader(spans).into_iter().map(request)))
    }

    /// After an error, `draft` has the work of the other brokers and partitions.
    pub async fn convert(&self, draft: &mut VersionDraft, mut schemas: Schemas) -> TableResult<RoundEnd> {
        let offset_bytes = draft.progress.offset_bytes.unwrap_or(USUAL_OFFSET_BYTES);
        let results =
            self.request_files(self.new_spans(), (draft.number, &draft.columns), offset_bytes, false).await;
        let mut outcome = RoundOutcome::default();
        for result in results {
            match result {
                Ok(converted) => self.record(converted, draft, &mut outcome),
                Err(error) => outcome.failure = Some(error),
            }
        }
        if outcome.input_bytes > 0 {
            draft.progress.offset_bytes = Some(outcome.input_bytes.div_ceil(outcome.offsets.max(1)));
        }
        if !outcome.new_schemas.is_empty() {
            schemas.catch_up(self.tables).await?;
        }
        let columns_before = draft.columns.clone();
        // If a schema has been deleted meanwhile, the next round keeps the bytes of its records.
        for schema in outcome.new_schemas.into_iter().filter_map(|id| schemas.parse(id).ok()) {
            Arc::make_mut(&mut draft.columns).add_schema(&schema);
        }
        outcome.failure.map_or(Ok(()), Err)?;
        if outcome.has_more && outcome.offsets == 0 && draft.columns == columns_before {
            return Err(TableError::Registry("the brokers disagree about a schema".into()));
        }
        if outcome.has_more {
            return Ok(RoundEnd::HasMore);
        }
        if self.probe.check_complete().is_ok() {
            draft.progress.complete_at = Some(draft.now);
        }
        Ok(RoundEnd::Complete)
    }

    fn record(
        &self,
        Converted { file, spans }: Converted,
        draft: &mut VersionDraft,
        outcome: &mut RoundOutcome,
    ) {
        for span in spans {
            let (partition, start, end) = (span.wanted.partition, span.wanted.offsets.start, span.end.0);
            if end > start {
                draft.progress.set_position(partition, span.end);
                outcome.offsets += (end - start) as u64;
            }
            // The table was not meant to have the records that compaction removed before its creation.
            let created_at = self.table.first_offsets.get(partition as usize).map_or(0, |first| first.end);
            let compacted = start.max(created_at)..end.min(span.compacted_below);
            draft.progress.add_gap(partition, compacted, GapCause::Compacted, draft.now);
            for offsets in span.unreadable {
                draft.progress.add_gap(partition, offsets, GapCause::Unreadable, draft.now);
            }
            outcome.has_more |= end < span.wanted.offsets.end;
            match span.stop {
                Some(SpanStop::NewSchema(id)) => _ = outcome.new_schemas.insert(id),
                Some(SpanStop::Failed(error)) => outcome.failure = Some(error),
                None => {}
            }
        }
        if let Some(file) = file {
            outcome.input_bytes += file.input_bytes;
            draft.append(file);
        }
    }

    /// Whether the leaders of all partitions of `merge` have answered the probe.
    pub fn reaches(&self, merge: &FileMerge) -> bool {
        merge.spans().iter().all(|span| self.probe.log(span.partition).is_some())
    }

    /// Converts the offsets of `merge` again. The probe must reach it, and `current` must have had the probe applied.
    pub fn merge(
        &self,
        merge: FileMerge,
        current: &Version,
    ) -> impl Future<Output = TableResult<(FileMerge, Vec<WrittenFile>)>> + use<> {
        let spans = merge.spans();
        let offsets: u64 = spans.iter().map(|span| (span.offsets.end - span.offsets.start) as u64).sum();
        let offset_bytes = merge.input_bytes().div_ceil(offsets.max(1));
        let results = self.request_files(spans, (current.number + 1, &current.columns), offset_bytes, true);
        async move {
            let mut files = vec![];
            for result in results.await {
                let Converted { file, spans } = result?;
                // After any other stop, the files have too few rows, and are not used.
                if let Some(SpanStop::Failed(error)) = spans.into_iter().find_map(|span| span.stop) {
                    return Err(error);
                }
                files.extend(file);
            }
            Ok((merge, files))
        }
    }
}

#[derive(Default)]
struct RoundOutcome {
    offsets: u64,
    input_bytes: u64,
    has_more: bool,
    new_schemas: BTreeSet<SchemaId>,
    failure: Option<TableError>,
}

fn offset_count(spans: &[LedSpan]) -> u64 {
    spans.iter().map(|LedSpan(span, _)| (span.offsets.end - span.offsets.start) as u64).sum()
}
