//! The state of a source's share groups beyond their start offsets.

use super::cluster::ClusterClient;
use super::coordinators::{GroupOutcomes, check};
use super::groups::{id, subject};
use super::{ClientError, OffsetAt, SourceTopic};
use bytes::Bytes;
use common::types::{ErrorCode, NamedPartition, Offset, PortableProgress};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use transport::messages::DescribeShareGroupOffsetsRequest;
use transport::messages::GroupId;
use transport::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use transport::messages::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponseGroup as DescribedGroup;
use transport::messages::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponsePartition as DescribedPartition;
use transport::wire::tagged::{SHARE_COUNTS, SHARE_GIVEN_UP, SHARE_PROGRESS, SHARE_RETAINED, decode_numbers};

/// Numbers of records in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareBacklog {
    /// Waiting records below the log start offset. Without `history`, it is the least number that explains the lag.
    pub redriven: i64,
    /// An upper limit of the finished records in the log from the start offset on. 0 if all are finished.
    pub finished: i64,
    /// Kafka does not report it.
    pub history: Option<ShareHistoryCounts>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareHistoryCounts {
    /// Waiting records with a failed delivery.
    pub attempted: i64,
    /// Dead-lettered records that a redrive would return.
    pub given_up: i64,
}

impl ShareBacklog {
    /// `counts` is the value of `SHARE_COUNTS`. A negative `lag` is unknown.
    fn of(start: Offset, lag: i64, log: Range<Offset>, counts: &[i64]) -> ShareBacklog {
        let in_log = (log.end - start.max(log.start)).max(0);
        let deleted = if start < log.start { (lag - in_log).max(0) } else { 0 };
        let (redriven, history) = match *counts {
            [redriven, attempted, given_up, ..] => {
                (redriven, Some(ShareHistoryCounts { attempted, given_up }))
            }
            _ => (deleted, None),
        };
        let finished = if lag > 0 { (in_log - (lag - redriven).max(0)).max(0) } else { 0 };
        ShareBacklog { redriven, finished, history }
    }
}

impl ClusterClient {
    /// Omits the partitions that the group has not begun. Fails if one of the others is unavailable.
    pub async fn share_backlogs(
        &mut self,
        group: &str,
        topics: &BTreeMap<String, SourceTopic>,
    ) -> Result<BTreeMap<NamedPartition, ShareBacklog>, ClientError> {
        // The starts precede the lag and the ends follow it, so that a busy queue seems to have no redriven
        // records.
        let starts = self.source_offsets(topics, OffsetAt::Start).await?;
        let partitions =
            self.shared_partitions(group, &[SHARE_COUNTS], |topic| topics.contains_key(topic)).await?;
        let (ends, mut found) = (self.source_offsets(topics, OffsetAt::End).await?, BTreeMap::new());
        for (place, it) in partitions {
            let (start, end) = starts.get(&place).zip(ends.get(&place)).ok_or_else(|| offline(&place))?;
            found.insert(place, ShareBacklog::of(it.start_offset, it.lag, *start..*end, &counts(&it)));
        }
        Ok(found)
    }

    /// The dead-lettered records of each share group that a redrive would return. Kafka reports none.
    pub async fn given_up_counts(&mut self, groups: &[String]) -> GroupOutcomes<i64> {
        let request = |names: Vec<GroupId>| {
            let asked = DescribeShareGroupOffsetsRequestGroup::default().with_topics(None);
            let asked = asked.with_unknown_tagged_field(SHARE_COUNTS, Bytes::new());
            let groups = names.into_iter().map(|name| asked.clone().with_group_id(name));
            DescribeShareGroupOffsetsRequest::default().with_groups(groups.collect())
        };
        self.at_coordinators(groups, async |client, groups| {
            let counted = client.ask_coordinators(groups, i16::MAX, request, |response, _| {
                let count = |group: &DescribedGroup| {
                    check(&group.group_id, group.error_code, &group.error_message)?;
                    let partitions = group.topics.iter().flat_map(|topic| &topic.partitions);
                    Ok(partitions.filter_map(|it| counts(it).get(2).copied()).sum())
                };
                response.groups.iter().map(|group| (group.group_id.clone(), count(group))).collect()
            });
            counted.await
        })
        .await
    }

    /// The records that a share group has given up, as values of `SHARE_GIVEN_UP`. Omits the partitions for which the
    /// source reports none. Fails if a partition of these topics is unavailable.
    pub async fn share_failures(
        &mut self,
        group: &str,
        topics: &BTreeSet<&str>,
    ) -> Result<BTreeMap<NamedPartition, Bytes>, ClientError> {
        let mut found = BTreeMap::new();
        let tags = [SHARE_GIVEN_UP];
        for (place, it) in self.shared_partitions(group, &tags, |topic| topics.contains(topic)).await? {
            if let Some(failures) = it.unknown_tagged_fields.get(&SHARE_GIVEN_UP) {
                found.insert(place, failures.clone());
            }
        }
        Ok(found)
    }

    /// The whole progress in each partition, with the runs of failed records that their dead letters do not contain.
    /// Kafka reports none.
    pub async fn share_progress(
        &mut self,
        group: &str,
        topics: &BTreeSet<&str>,
    ) -> Result<BTreeMap<NamedPartition, (PortableProgress, Vec<(Offset, Offset)>)>, ClientError> {
        let mut found = BTreeMap::new();
        for (place, it) in self.shared_partitions(group, &[SHARE_PROGRESS], |it| topics.contains(it)).await? {
            let Some(field) = it.unknown_tagged_fields.get(&SHARE_PROGRESS) else { continue };
            let progress = PortableProgress::decode(field).ok_or_else(|| {
                let (code, why) = (ErrorCode::CorruptMessage, "its progress is unreadable".into());
                ClientError::Refused { subject: subject(group), code, why }
            })?;
            let retained = it.unknown_tagged_fields.get(&SHARE_RETAINED).into_iter();
            let retained = Vec::from_iter(retained.flat_map(|bytes| decode_numbers(bytes)));
            let runs = retained.as_chunks().0.iter().map(|[first, last]| (*first, *last));
            found.insert(place, (progress, runs.collect()));
        }
        Ok(found)
    }

    /// The partitions that the group has begun, with these tagged fields.
    async fn shared_partitions(
        &mut self,
        group: &str,
        tags: &[i32],
        is_wanted: impl Fn(&str) -> bool,
    ) -> Result<Vec<(NamedPartition, DescribedPartition)>, ClientError> {
        let mut asked =
            DescribeShareGroupOffsetsRequestGroup::default().with_group_id(id(group)).with_topics(None);
        asked.unknown_tagged_fields.extend(tags.iter().map(|tag| (*tag, Bytes::new())));
        let request = DescribeShareGroupOffsetsRequest::default().with_groups(vec![asked]);
        let (coordinator, mut found) = (self.coordinator(group).await?, vec![]);
        for answer in self.call(coordinator, i16::MAX, &request).await?.groups {
            ClientError::check(&subject(group), answer.error_code, None)?;
            for topic in answer.topics.into_iter().filter(|it| is_wanted(&it.topic_name)) {
                for it in topic.partitions {
                    ClientError::check(&subject(group), it.error_code, None)?;
                    if it.start_offset >= 0 {
                        found.push(((topic.topic_name.to_string(), it.partition_index), it));
                    }
                }
            }
        }
        Ok(found)
    }
}

fn counts(partition: &DescribedPartition) -> Vec<i64> {
    let field = partition.unknown_tagged_fields.get(&SHARE_COUNTS);
    field.into_iter().flat_map(|bytes| decode_numbers(bytes)).collect()
}

fn offline((topic, index): &NamedPartition) -> ClientError {
    let code = ErrorCode::LeaderNotAvailable;
    ClientError::Refused { subject: format!("partition {topic}-{index}"), code, why: code.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lag_that_exceeds_the_log_reveals_redriven_records() {
        for (story, start, lag, counts, redriven, finished) in [
            ("the stored start offset trails the queue", 7, 10, &[][..], 0, 0),
            ("drained", 7, 0, &[], 0, 0),
            ("finished out of order", 12, 5, &[], 0, 3),
            ("redriven", 0, 15, &[], 5, 0),
            ("no lag is reported", 0, -1, &[], 0, 0),
            ("hidden by finished records, but counted", 0, 9, &[5, 0, 0], 5, 6),
        ] {
            let backlog = ShareBacklog::of(start, lag, 10..20, counts);
            assert_eq!((backlog.redriven, backlog.finished), (redriven, finished), "{story}");
        }
    }
}
