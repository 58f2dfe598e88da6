//! Returns or discards records that a share group has given up. Only brokers of Drave can do this.

use super::cluster::{ClusterClient, Destination};
use super::error::ClientError;
use super::groups::{id, subject};
use common::types::NamedPartition;
use common::types::{
    DISCARD, ErrorCode, GivenUpIndex, GivenUpRange, LIST_GIVEN_UP, REOPEN, RedriveSource, Uuid,
};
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

impl RedriveOutcome {
    pub fn add(&mut self, other: RedriveOutcome) {
        self.changed += other.changed;
        self.deleted += other.deleted;
        self.skipped += other.skipped;
    }
}

impl ClusterClient {
    /// Has a share group deliver records of a partition again, as if they were new. The offsets are in ascending order.
    /// `None` if the leader runs release 0.3.0, which reports no numbers.
    pub async fn reopen(
        &mut self,
        group: &str,
        topic: Uuid,
        place: &NamedPartition,
        offsets: &[i64],
    ) -> Result<Option<RedriveOutcome>, ClientError> {
        let outcome = self
            .retry(async |client| client.acknowledge_once(group, topic, place, batches(offsets)).await)
            .await;
        let numbers = outcome.map_err(|error| {
            explained(group, error, "redriving records requires drave.version 5 or later")
        })?;
        Ok(numbers.first_chunk().map(|&[changed, deleted, skipped]| RedriveOutcome {
            changed,
            deleted,
            skipped,
        }))
    }

    /// The first unfinished offset of a share group, and its dead-lettered records that can return. `None` if the
    /// leader cannot list them: Apache Kafka, or release 0.3.0.
    pub async fn given_up(
        &mut self,
        group: &str,
        topic: Uuid,
        place: &NamedPartition,
    ) -> Result<Option<(i64, GivenUpIndex)>, ClientError> {
        self.retry(async |client| {
            let leader = client.leader(place).await?;
            client.given_up_at(leader, group, topic, place).await
        })
        .await
    }

    /// Like [`ClusterClient::given_up`], in one attempt at the broker that leads the partition.
    pub async fn given_up_at(
        &mut self,
        leader: i32,
        group: &str,
        topic: Uuid,
        place: &NamedPartition,
    ) -> Result<Option<(i64, GivenUpIndex)>, ClientError> {
        let all = vec![batch(0, i64::MAX - 1, LIST_GIVEN_UP)];
        let unsupported =
            [ErrorCode::InvalidRequest, ErrorCode::InvalidRecordState, ErrorCode::UnsupportedVersion];
        let numbers = match self.acknowledge_at(leader, group, topic, place, all).await {
            Err(error) if error.code().is_some_and(|code| unsupported.contains(&code)) => return Ok(None),
            numbers => numbers?,
        };
        let Some((start, runs)) = numbers.split_first() else { return Ok(None) };
        let mut index = GivenUpIndex::default();
        for &[first, last] in runs.as_chunks().0.iter().filter(|[first, last]| (0..=*last).contains(first)) {
            index.apply(GivenUpRange { first, last, source: Some(RedriveSource::Log) });
        }
        Ok(Some((*start, index)))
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
        let outcome = outcome.map_err(|error| {
            explained(group, error, "discarding records requires drave.version 6 or later")
        })?;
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
        self.acknowledge_at(leader, group, topic, place, batches).await
    }

    async fn acknowledge_at(
        &mut self,
        leader: i32,
        group: &str,
        topic: Uuid,
        place: &NamedPartition,
        batches: Vec<AcknowledgementBatch>,
    ) -> Result<Vec<i64>, ClientError> {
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
        let mut numbers = vec![];
        for partition in response.responses.iter().flat_map(|topic| &topic.partitions) {
            ClientError::check(&subject, partition.error_code, partition.error_message.as_deref())?;
            let field = [tagged::REDRIVEN, tagged::GIVEN_UP]
                .iter()
                .find_map(|tag| partition.unknown_tagged_fields.get(tag));
            numbers.extend(field.into_iter().flat_map(|field| tagged::decode_numbers(field)));
        }
        Ok(numbers)
    }
}

/// Names the cause of an error that the protocol does not distinguish.
fn explained(group: &str, error: ClientError, needs: &str) -> ClientError {
    let needs = format!("{needs}: see drave feature list");
    let (code, why) = match error.code() {
        Some(code @ ErrorCode::InvalidRequest) => {
            (code, "only a Drave cluster can redrive or discard a share group's records")
        }
        Some(code @ ErrorCode::UnsupportedVersion) => (code, needs.as_str()),
        // The leader finds no state of the group for this partition.
        Some(code @ ErrorCode::UnknownServerError) => (code, "the group does not consume this partition"),
        _ => return error,
    };
    ClientError::Refused { subject: subject(group), code, why: why.to_owned() }
}

/// A batch for each run of consecutive offsets.
fn batches(offsets: &[i64]) -> Vec<AcknowledgementBatch> {
    offsets.chunk_by(|a, b| a + 1 == *b).map(|run| batch(run[0], run[run.len() - 1], REOPEN)).collect()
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
    fn consecutive_offsets_are_one_batch() {
        let found = batches(&[3, 4, 5, 7, 9, 10]);
        let found: Vec<_> = found.iter().map(|batch| (batch.first_offset, batch.last_offset)).collect();
        assert_eq!(found, [(3, 5), (7, 7), (9, 10)]);
    }
}
