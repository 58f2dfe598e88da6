//! The requests of members.

use super::story::{Step, outcome, place};
use crate::support::process::{coordinated, poll};
use crate::support::wire::text;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use transport::messages::*;
use uuid::Uuid;

const ACKNOWLEDGEMENTS: [&str; 5] = ["gap", "accept", "release", "reject", "renew"];

/// Both requests have types of their own for the same fields.
macro_rules! acknowledging {
    ($partition:ident, $batch:ident) => {
        |batches: Vec<Acknowledged>, index| {
            let batch = |(first, last, types)| {
                $batch::default()
                    .with_first_offset(first)
                    .with_last_offset(last)
                    .with_acknowledge_types(types)
            };
            let batches = batches.into_iter().map(batch).collect();
            $partition::default().with_partition_index(index).with_acknowledgement_batches(batches)
        }
    };
}

impl Step<'_> {
    fn beat(&mut self, epoch: i32) -> ShareGroupHeartbeatResponse {
        let topics = self.words.text("topics").map(|names| {
            let names = names.split(',').filter(|name| !name.is_empty());
            names.map(|name| TopicName(text(name))).collect()
        });
        let request = ShareGroupHeartbeatRequest::default()
            .with_group_id(self.group())
            .with_member_id(text(self.member()))
            .with_member_epoch(epoch)
            .with_rack_id(self.words.text("rack").map(|rack| text(&rack)))
            .with_subscribed_topic_names(topics.filter(|_| epoch == 0 || self.words.has("again")));
        coordinated(|| self.wire.call(1, &request), |response| response.error_code)
    }

    pub fn heartbeat(&mut self) -> Vec<String> {
        let response = self.beat(self.words.number("epoch").unwrap_or_default());
        if response.error_code != 0 {
            return vec![outcome(response.error_code)];
        }
        let assigned = response.assignment.map(|assigned| self.assigned(assigned.topic_partitions));
        vec![format!(
            "epoch {}{}",
            response.member_epoch,
            assigned.map_or(String::new(), |all| format!(": {all}"))
        )]
    }

    /// Joins, and sends heartbeats until the member has partitions.
    pub fn join(&mut self) -> Vec<String> {
        let mut epoch = 0;
        let assigned = poll(|| {
            let response = self.beat(epoch);
            assert_eq!(response.error_code, 0, "{response:?}");
            epoch = response.member_epoch;
            response.assignment.map(|assigned| assigned.topic_partitions).filter(|topics| !topics.is_empty())
        });
        vec![self.assigned(assigned.expect("an assignment"))]
    }

    fn assigned(&self, topics: Vec<share_group_heartbeat_response::TopicPartitions>) -> String {
        let places = topics.into_iter().flat_map(|topic| {
            let name = self.name(topic.topic_id);
            topic.partitions.into_iter().map(move |partition| format!("{name}-{partition}"))
        });
        let mut places: Vec<String> = places.collect();
        places.sort();
        places.join(" ")
    }

    /// `records`, `bytes`, `min`, `wait` and `mode` are the limits. With `timed`, the result says whether it waited.
    /// `forget` removes a partition from the session. `ack:0-3=accept` acknowledges records of the first partition.
    pub fn fetch(&mut self) -> Vec<String> {
        use share_fetch_request::*;
        let partition = acknowledging!(FetchPartition, AcknowledgementBatch);
        let topic =
            |(topic, partitions)| FetchTopic::default().with_topic_id(topic).with_partitions(partitions);
        let forgotten = self.words.value("forget").map(|forgotten| {
            let (topic, partition) = place(forgotten);
            ForgottenTopic::default().with_topic_id(self.id(topic)).with_partitions(vec![partition])
        });
        let wait = self.words.number("wait").unwrap_or(5000);
        let request = ShareFetchRequest::default()
            .with_group_id(Some(self.group()))
            .with_member_id(Some(text(self.member())))
            .with_share_session_epoch(self.words.number("epoch").unwrap_or_default())
            .with_max_wait_ms(wait)
            .with_min_bytes(self.words.number("min").unwrap_or(1))
            .with_max_bytes(self.words.number("bytes").unwrap_or(1 << 20))
            .with_max_records(self.words.number("records").unwrap_or(500))
            .with_batch_size(self.words.number("batch").unwrap_or(500))
            .with_share_acquire_mode(self.words.number("mode").unwrap_or_default())
            .with_is_renew_ack(self.words.has("renewal"))
            .with_topics(self.by_topic(partition).into_iter().map(topic).collect())
            .with_forgotten_topics_data(forgotten.into_iter().collect());
        let has_acknowledgements = self.words.keys("ack").next().is_some();
        let sent = Instant::now();
        let response = self.wire.call(self.version(2), &request);
        let waited = self.words.has("timed") && sent.elapsed() >= Duration::from_millis(wait as u64);
        let mut lines = vec![outcome(response.error_code) + if waited { " after MaxWaitMs" } else { "" }];
        for topic in response.responses {
            let name = self.name(topic.topic_id);
            // Kafka lists partitions without records in some of its responses.
            let partitions = topic.partitions.iter().map(|found| (found.partition_index, fetched(found)));
            let partitions = partitions.filter(|(_, found)| has_acknowledgements || found != "nothing");
            lines.extend(partitions.map(|(partition, found)| format!("{name}-{partition}: {found}")));
        }
        lines[1..].sort();
        lines
    }

    pub fn acknowledge(&mut self) -> Vec<String> {
        use share_acknowledge_request::*;
        let partition = acknowledging!(AcknowledgePartition, AcknowledgementBatch);
        let topic =
            |(id, partitions)| AcknowledgeTopic::default().with_topic_id(id).with_partitions(partitions);
        let request = ShareAcknowledgeRequest::default()
            .with_group_id(Some(self.group()))
            .with_member_id(Some(text(self.member())))
            .with_share_session_epoch(self.words.number("epoch").unwrap_or_default())
            .with_is_renew_ack(self.words.has("renewal"))
            .with_topics(self.by_topic(partition).into_iter().map(topic).collect());
        let response = self.wire.call(self.version(2), &request);
        let mut lines = vec![outcome(response.error_code)];
        for topic in response.responses {
            let name = self.name(topic.topic_id);
            let partitions = topic.partitions.iter();
            lines.extend(
                partitions
                    .map(|found| format!("{name}-{}: {}", found.partition_index, outcome(found.error_code))),
            );
        }
        lines
    }

    /// The partitions of the line. The first one has the acknowledgements.
    fn by_topic<P>(&self, partition: impl Fn(Vec<Acknowledged>, i32) -> P) -> BTreeMap<Uuid, Vec<P>> {
        let mut acknowledged: Vec<Acknowledged> = self.words.keys("ack").map(acknowledgement).collect();
        let mut topics = BTreeMap::<_, Vec<P>>::new();
        for (topic, number) in self.names().iter().filter(|name| name.contains('-')).map(|name| place(name)) {
            let batches = std::mem::take(&mut acknowledged);
            topics.entry(self.id(topic)).or_default().push(partition(batches, number));
        }
        topics
    }
}

/// The first offset, the last one, and the types.
type Acknowledged = (i64, i64, Vec<i8>);

/// Such as `0-3=accept`, or `0-1=accept,release`.
fn acknowledgement((offsets, types): (String, Option<String>)) -> Acknowledged {
    // The first offset may be negative.
    let (first, last) = match offsets[1..].find('-') {
        Some(end) => (&offsets[..=end], &offsets[end + 2..]),
        None => (&*offsets, &*offsets),
    };
    let number = |name: &str| {
        let known = ACKNOWLEDGEMENTS.iter().position(|kind| *kind == name);
        known.map_or_else(|| name.parse().expect("a type"), |code| code as i8)
    };
    let types = types.unwrap_or_default();
    let types = types.split(',').filter(|name| !name.is_empty()).map(number).collect();
    (first.parse().unwrap(), last.parse().unwrap(), types)
}

fn fetched(partition: &share_fetch_response::PartitionData) -> String {
    let mut parts = vec![];
    if partition.error_code != 0 {
        parts.push(outcome(partition.error_code));
    }
    if partition.acknowledge_error_code != 0 {
        parts.push(format!("acknowledgements {}", outcome(partition.acknowledge_error_code)));
    }
    for range in &partition.acquired_records {
        parts.push(format!("{}-{} #{}", range.first_offset, range.last_offset, range.delivery_count));
    }
    let records = partition.records.read().unwrap();
    let mut rest = &records[..];
    let mut batches = vec![];
    while rest.len() > 27 {
        let base = i64::from_be_bytes(rest[..8].try_into().unwrap());
        let size = u32::from_be_bytes(rest[8..12].try_into().unwrap()) as usize;
        let last = base + i64::from(i32::from_be_bytes(rest[23..27].try_into().unwrap()));
        batches.push(format!("{base}-{last}"));
        rest = &rest[(12 + size).min(rest.len())..];
    }
    if !batches.is_empty() {
        parts.push(format!("in {}", batches.join(" ")));
    }
    if parts.is_empty() { "nothing".to_owned() } else { parts.join(", ") }
}
