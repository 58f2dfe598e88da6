//! Returns or discards records that a share group has given up. Only brokers of Drave can do this.

use super::acls::{AclOperation, AclTarget};
use super::cluster::{ClusterClient, Destination};
use super::cluster_topics::{ClusterTopic, no_leader};
use super::error::ClientError;
use super::groups::{id, subject};
use super::outcomes::PartitionOutcomes;
use super::retries::{FAILOVER_TIME, RetryBudget};
use bytes::Bytes;
use common::types::NamedPartition;
use common::types::{
    DISCARD, ErrorCode, GivenUpIndex, GivenUpRange, LIST_GIVEN_UP, REOPEN, RedriveSource, Uuid,
};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use storage::kafka_uuid;
use transport::messages::share_acknowledge_request::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
};
use transport::messages::{ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchRequest};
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

/// Partitions, each with the id of its topic.
pub type IdentifiedPartitions = BTreeMap<NamedPartition, Uuid>;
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
    /// ascending order.
    pub async fn reopen_runs(
        &mut self,
        group: &str,
        topic: Uuid,
        place: &NamedPartition,
        runs: &[RangeInclusive<i64>],
    ) -> Result<RedriveOutcome, ClientError> {
        let batches = Vec::from_iter(runs.iter().map(|run| batch(*run.start(), *run.end(), REOPEN)));
        let mut replies = self.acknowledge_each(group, &[(place.clone(), topic)].into(), &batches).await;
        let fields = replies.remove(place).transpose().map_err(|error| explained(group, error))?;
        let numbers = numbers(&fields.unwrap_or_default(), tagged::REDRIVEN);
        let [changed, deleted, skipped] = numbers.first_chunk().copied().unwrap_or_default();
        Ok(RedriveOutcome { changed, deleted, skipped })
    }

    /// Omits the partitions whose leader cannot list the records, as in Apache Kafka.
    pub async fn list_given_up(
        &mut self,
        group: &str,
        partitions: &IdentifiedPartitions,
    ) -> Result<PartitionOutcomes<GivenUpList>, ClientError> {
        if partitions.is_empty() {
            return Ok(PartitionOutcomes::new());
        }
        self.require(AclOperation::Read, AclTarget::Group, &[group.to_owned()]).await?;
        let forbidden = self
            .forbidden(Destination::Any, (AclOperation::Read, AclTarget::Topic), &topics_of(partitions))
            .await?;
        let (mut asked, mut lists) = (partitions.clone(), PartitionOutcomes::new());
        for (place, _) in asked.extract_if(.., |(topic, _), _| forbidden.contains(topic)) {
            lists.insert(place.clone(), Err(AclTarget::Topic.denial(&place.0)));
        }
        let unsupported =
            [ErrorCode::InvalidRequest, ErrorCode::InvalidRecordState, ErrorCode::UnsupportedVersion];
        for (place, reply) in
            self.acknowledge_each(group, &asked, &[batch(0, i64::MAX - 1, LIST_GIVEN_UP)]).await
        {
            match reply {
                Err(error) if error.code().is_some_and(|code| unsupported.contains(&code)) => {}
                reply => {
                    lists.extend(reply.map(|it| GivenUpList::of(&it)).transpose().map(|list| (place, list)))
                }
            }
        }
        Ok(lists)
    }

    /// Discards one dead-lettered record of a share group in each partition, or all of them. Returns their numbers.
    pub async fn discard(
        &mut self,
        group: &str,
        partitions: &IdentifiedPartitions,
        offset: Option<i64>,
    ) -> PartitionOutcomes<i64> {
        let all = [batch(offset.unwrap_or(0), offset.unwrap_or(i64::MAX - 1), DISCARD)];
        let count =
            |fields: ReplyFields| numbers(&fields, tagged::REDRIVEN).first().copied().unwrap_or_default();
        let replies = self.acknowledge_each(group, partitions, &all).await.into_iter();
        replies
            .map(|(place, reply)| (place, reply.map(count).map_err(|error| explained(group, error))))
            .collect()
    }

    /// Sends the same batches for each partition, and repeats them for those whose leader is moving.
    async fn acknowledge_each(
        &mut self,
        group: &str,
        partitions: &IdentifiedPartitions,
        batches: &[AcknowledgementBatch],
    ) -> PartitionOutcomes<ReplyFields> {
        let (mut replies, mut open) = (PartitionOutcomes::new(), partitions.clone());
        let mut budget = RetryBudget::new(FAILOVER_TIME);
        while !open.is_empty() {
            let names = topics_of(&open);
            let found = self.each_topic(&names).await.unwrap_or_else(|error| vec![Err(error); names.len()]);
            let leaders = BTreeMap::from_iter(found.iter().flatten().flat_map(ClusterTopic::known_leaders));
            let topics = BTreeMap::from_iter(names.iter().zip(&found));
            let mut by_leader = BTreeMap::<i32, IdentifiedPartitions>::new();
            for (place, topic) in &open {
                if let Some(leader) = leaders.get(place) {
                    by_leader.entry(*leader).or_default().insert(place.clone(), *topic);
                } else {
                    let error = topics[&place.0].as_ref().err().cloned();
                    replies.insert(place.clone(), Err(error.unwrap_or_else(|| no_leader(place))));
                }
            }
            for (leader, own) in &by_leader {
                match self.acknowledge_at(*leader, group, own, batches).await {
                    Ok(response) => replies.extend(replies_in(response, own)),
                    Err(error) => replies.extend(own.keys().map(|place| (place.clone(), Err(error.clone())))),
                }
            }
            open.retain(|place, _| {
                budget.allows_retry() && replies[place].as_ref().is_err_and(ClientError::is_transient)
            });
            if !open.is_empty() {
                budget.wait().await;
            }
        }
        replies
    }

    async fn acknowledge_at(
        &mut self,
        leader: i32,
        group: &str,
        partitions: &IdentifiedPartitions,
        batches: &[AcknowledgementBatch],
    ) -> Result<ShareAcknowledgeResponse, ClientError> {
        let leader = Destination::Broker(leader);
        // Acknowledgements need a session, which ends with them.
        let member = text(kafka_uuid::encode(kafka_uuid::fresh()));
        let open =
            ShareFetchRequest::default().with_group_id(Some(id(group))).with_member_id(Some(member.clone()));
        let opened = self.call(leader, i16::MAX, &open).await?;
        ClientError::check(&subject(group), opened.error_code, opened.error_message.as_deref())?;
        let mut topics = BTreeMap::<Uuid, Vec<AcknowledgePartition>>::new();
        for ((_, index), topic) in partitions {
            let partition = AcknowledgePartition::default().with_partition_index(*index);
            topics.entry(*topic).or_default().push(partition.with_acknowledgement_batches(batches.to_vec()));
        }
        let topic =
            |(id, partitions)| AcknowledgeTopic::default().with_topic_id(id).with_partitions(partitions);
        let request = ShareAcknowledgeRequest::default()
            .with_group_id(Some(id(group)))
            .with_member_id(Some(member))
            .with_share_session_epoch(FINAL_EPOCH)
            .with_topics(topics.into_iter().map(topic).collect());
        let response = self.call(leader, i16::MAX, &request).await?;
        ClientError::check(&subject(group), response.error_code, response.error_message.as_deref())?;
        Ok(response)
    }
}

fn topics_of(partitions: &IdentifiedPartitions) -> Vec<String> {
    BTreeSet::from_iter(partitions.keys().map(|(topic, _)| topic)).into_iter().cloned().collect()
}

fn replies_in(
    response: ShareAcknowledgeResponse,
    asked: &IdentifiedPartitions,
) -> PartitionOutcomes<ReplyFields> {
    let mut found = BTreeMap::new();
    for topic in response.responses {
        found.extend(topic.partitions.into_iter().map(|it| ((topic.topic_id, it.partition_index), it)));
    }
    let reply = |(place, topic): (&NamedPartition, &Uuid)| {
        let partition = found.remove(&(*topic, place.1)).unwrap_or_default();
        let subject = format!("partition {}-{}", place.0, place.1);
        let checked = ClientError::check(&subject, partition.error_code, partition.error_message.as_deref());
        (place.clone(), checked.map(|()| partition.unknown_tagged_fields))
    };
    asked.iter().map(reply).collect()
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
