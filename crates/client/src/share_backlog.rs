//! The state of a source's share groups beyond their start offsets, which a mirror does not carry.

use super::cluster::ClusterClient;
use super::groups::{id, subject};
use super::{ClientError, OffsetAt, SourceTopic};
use bytes::Bytes;
use common::types::{ErrorCode, NamedPartition, Offset};
use std::collections::BTreeMap;
use std::ops::Range;
use transport::messages::DescribeShareGroupOffsetsRequest;
use transport::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use transport::wire::tagged::{SHARE_COUNTS, decode_numbers};

/// Numbers of records in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareBacklog {
    /// Waiting records below the log start offset. Without `history`, it is the least number that explains the lag.
    pub redriven: i64,
    /// An upper limit of the finished records in the log from the start offset on. 0 if all are finished.
    pub finished: i64,
    /// Kafka and releases up to 0.4.0 do not report it.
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
        // The starts precede the lag and the ends follow it, so that a busy queue seems to have no redriven records.
        let starts = self.source_offsets(topics, OffsetAt::Start).await?;
        let asked = DescribeShareGroupOffsetsRequestGroup::default()
            .with_group_id(id(group))
            .with_topics(None)
            .with_unknown_tagged_field(SHARE_COUNTS, Bytes::new());
        let request = DescribeShareGroupOffsetsRequest::default().with_groups(vec![asked]);
        let coordinator = self.coordinator(group).await?;
        let response = self.call(coordinator, i16::MAX, &request).await?;
        let (ends, mut found) = (self.source_offsets(topics, OffsetAt::End).await?, BTreeMap::new());
        for answer in &response.groups {
            ClientError::check(&subject(group), answer.error_code, None)?;
            for topic in answer.topics.iter().filter(|it| topics.contains_key(it.topic_name.as_str())) {
                for it in &topic.partitions {
                    ClientError::check(&subject(group), it.error_code, None)?;
                    if it.start_offset < 0 {
                        continue;
                    }
                    let place = (topic.topic_name.to_string(), it.partition_index);
                    let (start, end) =
                        starts.get(&place).zip(ends.get(&place)).ok_or_else(|| offline(&place))?;
                    let field = it.unknown_tagged_fields.get(&SHARE_COUNTS);
                    let counts = Vec::from_iter(field.into_iter().flat_map(|bytes| decode_numbers(bytes)));
                    found.insert(place, ShareBacklog::of(it.start_offset, it.lag, *start..*end, &counts));
                }
            }
        }
        Ok(found)
    }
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
