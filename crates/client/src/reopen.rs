//! Returns or discards records that a share group has given up. Only brokers of Drave can do this.

use super::acls::{AclOperation, AclTarget};
use super::cluster::{ClusterClient, Destination};
use super::error::ClientError;
use super::groups::{id, subject};
use bytes::Bytes;
use common::types::NamedPartition;
use common::types::{
    DISCARD, ErrorCode, GivenUpIndex, GivenUpRange, LIST_GIVEN_UP, REOPEN, RedriveSource, Uuid,
};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use storage::kafka_uuid;
use transport::messages::share_acknowledge_request::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
};
use transport::messages::{ShareAcknowledgeRequest, ShareFetchRequest};
use transport::wire::{tagged, text};

/// The epoch of a request that ends its session.
const FINAL_EPOCH: i32 = -1;

/// The numbers of records by the outcome of a request.
#[derive(Clone, Copy, Debug, Default)]
pub struct RedriveOutcome {
    /// Returned or discarded.
    pub changed: i64,
    pub deleted: i64,
    /// The last outcome of these records is no failure.
    pub skipped: i64,
}

/// The dead-lettered records of a share partition that can return.
#[derive(Clone, Debug, Default)]
pub struct GivenUpList {
    /// The first unfinished offset.
    pub start: i64,
    /// The records that the leader lists one by one.
    pub index: GivenUpIndex,
    /// The offsets with the others, in ascending order, and their numbers.
    pub spans: Vec<(RangeInclusive<i64>, i64)>,
}

/// The tagged fields of a partition in a response.
type ReplyFields = BTreeMap<i32, Bytes>;

impl GivenUpList {
    fn of(fields: &ReplyFields) -> Option<GivenUpList> {
        let (listed, spans) = (numbers(fields, tagged::GIVEN_UP), numbers(fields, tagged::GIVEN_UP_SPANS));
        let (&start, runs) = listed.split_first()?;
        let mut index = GivenUpIndex::default();
        for &[first, last] in runs.as_chunks().0.iter().filter(|[first, last]| (0..=*last).contains(first)) {
            index.apply(GivenUpRange { first, last, source: Some(RedriveSource::Log) });
        }
        let spans =
            spans.as_chunks().0.iter().map(|&[first, last, records]| (first..=last, records)).collect();
        Some(GivenUpList { start, index, spans })
    }

    pub fn record_count(&self) -> i64 {
        let listed = self.index.within(0, i64::MAX).map(|range| range.max_records());
        listed.chain(self.spans.iter().map(|(_, records)| *records)).sum()
    }

    /// Whether a record can return. `None` in a span, where only a redrive can tell.
    pub fn contains(&self, offset: i64) -> Option<bool> {
        self.span_with(offset).is_none().then(|| self.index.range_at(offset).is_some())
    }

    /// Notes that the record of a dead letter has returned.
    pub fn remove(&mut self, offset: i64) {
        match self.span_with(offset) {
            Some(nth) => self.spans[nth].1 = (self.spans[nth].1 - 1).max(0),
            None => self.index.apply(GivenUpRange { first: offset, last: offset, source: None }),
        }
    }

    fn span_with(&self, offset: i64) -> Option<usize> {
        let nth = self.spans.partition_point(|(offsets, _)| *offsets.end() < offset);
        self.spans.get(nth)?.0.contains(&offset).then_some(nth)
    }
}

impl RedriveOutcome {
    pub fn add(&mut self, other: RedriveOutcome) {
        self.changed += other.changed;
        self.deleted += other.deleted;
        self.skipped += other.skipped;
    }
}

impl ClusterClient {
    /// Has a share group deliver the failed records among runs of offsets again, as if they were new. The runs are in
    /// ascending order. `None` if the leader reports no numbers.
    pub async fn reopen_runs(
        &mut self,
        group: &str,
        topic: Uuid,
        place: &NamedPartition,
        runs: &[RangeInclusive<i64>],
    ) -> Result<RedriveOutcome, ClientError> {
        let batches = || runs.iter().map(|run| batch(*run.start(), *run.end(), REOPEN)).collect();
        let outcome =
            self.retry(async |client| client.acknowledge_once(group, topic, place, batches()).await).await;
        let numbers = outcome.map_err(|error| explained(group, error))?;
        let [changed, deleted, skipped] = numbers.first_chunk().copied().unwrap_or_default();
        Ok(RedriveOutcome { changed, deleted, skipped })
    }

    /// `None` if the leader cannot list the records, as in Apache Kafka.
    pub async fn list_given_up(
        &mut self,
        group: &str,
        topic: Uuid,
        place: &NamedPartition,
    ) -> Result<Option<GivenUpList>, ClientError> {
        self.require(AclOperation::Read, AclTarget::Group, &[group.to_owned()]).await?;
        self.require(AclOperation::Read, AclTarget::Topic, std::slice::from_ref(&place.0)).await?;
        self.retry(async |client| {
            let leader = client.leader(place).await?;
            client.list_at(leader, group, topic, place).await
        })
        .await
    }

    async fn list_at(
        &mut self,
        leader: i32,
        group: &str,
        topic: Uuid,
        place: &NamedPartition,
    ) -> Result<Option<GivenUpList>, ClientError> {
        let all = vec![batch(0, i64::MAX - 1, LIST_GIVEN_UP)];
        let unsupported =
            [ErrorCode::InvalidRequest, ErrorCode::InvalidRecordState, ErrorCode::UnsupportedVersion];
        match self.acknowledge_at(leader, group, topic, place, all).await {
            Err(error) if error.code().is_some_and(|code| unsupported.contains(&code)) => Ok(None),
            fields => Ok(GivenUpList::of(&fields?)),
        }
    }

    /// Discards one dead-lettered record of a share group, or all of them. Returns their number.
    pub async fn discard(
        &mut self,
        group: &str,
        topic: Uuid,
        place: &NamedPartition,
        offset: Option<i64>,
    ) -> Result<i64, ClientError> {
        let all = || vec![batch(offset.unwrap_or(0), offset.unwrap_or(i64::MAX - 1), DISCARD)];
        let outcome =
            self.retry(async |client| client.acknowledge_once(group, topic, place, all()).await).await;
        let outcome = outcome.map_err(|error| explained(group, error))?;
        Ok(outcome.first().copied().unwrap_or_default())
    }

    /// Returns the numbers in the response.
    async fn acknowledge_once(
        &mut self,
        group: &str,
        topic: Uuid,
        place: &NamedPartition,
        batches: Vec<AcknowledgementBatch>,
    ) -> Result<Vec<i64>, ClientError> {
        let leader = self.leader(place).await?;
        Ok(numbers(&self.acknowledge_at(leader, group, topic, place, batches).await?, tagged::REDRIVEN))
    }

    async fn acknowledge_at(
        &mut self,
        leader: i32,
        group: &str,
        topic: Uuid,
        place: &NamedPartition,
        batches: Vec<AcknowledgementBatch>,
    ) -> Result<ReplyFields, ClientError> {
        let leader = Destination::Broker(leader);
        // Acknowledgements need a session, which ends with them.
        let member = text(kafka_uuid::encode(kafka_uuid::fresh()));
        let open =
            ShareFetchRequest::default().with_group_id(Some(id(group))).with_member_id(Some(member.clone()));
        let opened = self.call(leader, i16::MAX, &open).await?;
        ClientError::check(&subject(group), opened.error_code, opened.error_message.as_deref())?;
        let partition = AcknowledgePartition::default()
            .with_partition_index(place.1)
            .with_acknowledgement_batches(batches);
        let topic = AcknowledgeTopic::default().with_topic_id(topic).with_partitions(vec![partition]);
        let reopen = ShareAcknowledgeRequest::default()
            .with_group_id(Some(id(group)))
            .with_member_id(Some(member))
            .with_share_session_epoch(FINAL_EPOCH)
            .with_topics(vec![topic]);
        let response = self.call(leader, i16::MAX, &reopen).await?;
        ClientError::check(&subject(group), response.error_code, response.error_message.as_deref())?;
        let subject = format!("partition {}-{}", place.0, place.1);
        let mut fields = ReplyFields::new();
        for partition in response.responses.iter().flat_map(|topic| &topic.partitions) {
            ClientError::check(&subject, partition.error_code, partition.error_message.as_deref())?;
            fields.extend(partition.unknown_tagged_fields.clone());
        }
        Ok(fields)
    }
}

fn numbers(fields: &ReplyFields, tag: i32) -> Vec<i64> {
    fields.get(&tag).into_iter().flat_map(|field| tagged::decode_numbers(field)).collect()
}

/// Names the cause of an error that the protocol does not distinguish.
fn explained(group: &str, error: ClientError) -> ClientError {
    let (code, why) = match error.code() {
        Some(code @ ErrorCode::InvalidRequest) => {
            (code, "only a Drave cluster can redrive or discard a share group's records")
        }
        Some(code @ ErrorCode::UnsupportedVersion) => {
            (code, "the cluster lacks a feature for this: see drave feature list")
        }
        // The leader finds no state of the group for this partition.
        Some(code @ ErrorCode::UnknownServerError) => (code, "the group does not consume this partition"),
        Some(code @ ErrorCode::OffsetNotAvailable) => {
            (code, "the partition's leader cannot read the dead letters; its log has the reason")
        }
        _ => return error,
    };
    ClientError::Refused { subject: subject(group), code, why: why.to_owned() }
}

/// The runs of consecutive offsets.
pub fn offset_runs(offsets: &[i64]) -> Vec<RangeInclusive<i64>> {
    offsets.chunk_by(|a, b| a + 1 == *b).map(|run| run[0]..=run[run.len() - 1]).collect()
}

fn batch(first: i64, last: i64, kind: i8) -> AcknowledgementBatch {
    AcknowledgementBatch::default()
        .with_first_offset(first)
        .with_last_offset(last)
        .with_acknowledge_types(vec![kind])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consecutive_offsets_are_one_run() {
        assert_eq!(offset_runs(&[3, 4, 5, 7, 9, 10]), [3..=5, 7..=7, 9..=10]);
    }

    #[test]
    fn a_list_counts_the_records_of_its_spans() {
        let fields = [(tagged::GIVEN_UP, &[90, 60, 61][..]), (tagged::GIVEN_UP_SPANS, &[10, 50, 7])];
        let fields = fields.map(|(tag, numbers)| (tag, tagged::encode_numbers(numbers.iter().copied())));
        let mut list = GivenUpList::of(&fields.into()).unwrap();
        assert_eq!([9, 10, 60].map(|offset| list.contains(offset)), [Some(false), None, Some(true)]);
        assert_eq!(list.record_count(), 9);
        [9, 10, 60].into_iter().for_each(|offset| list.remove(offset));
        assert_eq!(list.record_count(), 7);
    }
}
