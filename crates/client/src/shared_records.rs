//! Records that are locked for a member of a share group, and their acknowledgement.

use super::error::ClientError;
use super::records::{ConsumedRecord, read_batch, whole_batches};
use common::types::NamedPartition;
use common::types::TopicPartition;
use std::collections::BTreeMap;
use transport::messages::share_acknowledge_request::AcknowledgementBatch;
use transport::messages::share_fetch_response::PartitionData;

/// The end of a record's lock, with the numbers of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcknowledgeType {
    /// The offset has no record, for example because of compaction.
    Gap = 0,
    Accept = 1,
    /// The record is delivered again.
    Release = 2,
    Reject = 3,
    /// The lock begins again (KIP-1222).
    Renew = 4,
}

/// Records of one leader.
#[derive(Clone, Debug, Default)]
pub struct SharedRecords {
    pub leader: i32,
    /// In the order of their offsets within a partition.
    pub ranges: Vec<ReceivedRange>,
    /// For how long they are locked.
    pub lock: std::time::Duration,
}

/// Offsets of a partition with the same delivery count.
#[derive(Clone, Debug)]
pub struct ReceivedRange {
    partition: TopicPartition,
    place: NamedPartition,
    first: i64,
    last: i64,
    records: Vec<SharedRecord>,
}

#[derive(Clone, Debug)]
pub struct SharedRecord {
    pub record: ConsumedRecord,
    /// [`AcknowledgeType::Release`] until the member has decided.
    pub acknowledgement: AcknowledgeType,
}

impl SharedRecords {
    pub fn of(leader: i32) -> SharedRecords {
        SharedRecords { leader, ..SharedRecords::default() }
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut SharedRecord> {
        self.ranges.iter_mut().flat_map(|range| &mut range.records)
    }

    /// Adds the records that a response has for a partition. It can also have others, which are not locked.
    pub(super) fn add(
        &mut self,
        partition: TopicPartition,
        place: &NamedPartition,
        data: &PartitionData,
    ) -> Result<(), ClientError> {
        let malformed = |why: String| ClientError::Malformed {
            address: format!("partition {}-{}", place.0, place.1),
            api: "ShareFetch".into(),
            why,
        };
        let bytes = data.records.read().map_err(|error| malformed(error.to_string()))?;
        let mut records = vec![];
        let mut position = 0;
        for batch in whole_batches(&bytes) {
            let batch = batch.map_err(|error| malformed(error.to_string()))?;
            read_batch(place, &batch, &mut position, &mut records).map_err(malformed)?;
        }
        for acquired in &data.acquired_records {
            let (first, last) = (acquired.first_offset, acquired.last_offset);
            let locked = records.extract_if(.., |record| (first..=last).contains(&record.offset));
            let locked = locked.map(|record| SharedRecord {
                record: ConsumedRecord { deliveries: Some(acquired.delivery_count), ..record },
                acknowledgement: AcknowledgeType::Release,
            });
            let records = locked.collect();
            self.ranges.push(ReceivedRange { partition, place: place.clone(), first, last, records });
        }
        Ok(())
    }

    /// The acknowledgements of all locked offsets, or else the renewal of their locks.
    pub(super) fn acknowledgements(
        &self,
        renews: bool,
    ) -> BTreeMap<TopicPartition, Vec<AcknowledgementBatch>> {
        let mut partitions: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for range in &self.ranges {
            let runs =
                if renews { vec![(range.first, range.last, AcknowledgeType::Renew)] } else { range.runs() };
            let batches = runs.into_iter().map(|(first, last, kind)| {
                AcknowledgementBatch::default()
                    .with_first_offset(first)
                    .with_last_offset(last)
                    .with_acknowledge_types(vec![kind as i8])
            });
            partitions.entry(range.partition).or_default().extend(batches);
        }
        partitions
    }

    /// The subject of an error about a partition.
    pub(super) fn subject(&self, partition: TopicPartition) -> String {
        let range = self.ranges.iter().find(|range| range.partition == partition);
        let place = range.map(|range| format!("{}-{}", range.place.0, range.place.1));
        format!("partition {}", place.unwrap_or_else(|| partition.partition.to_string()))
    }
}

impl ReceivedRange {
    /// First offset, last offset and acknowledgement of consecutive records. Covers the whole range.
    fn runs(&self) -> Vec<(i64, i64, AcknowledgeType)> {
        let mut runs: Vec<(i64, i64, AcknowledgeType)> = vec![];
        let mut add = |first, last, kind| match runs.last_mut() {
            Some(run) if run.2 == kind => run.1 = last,
            _ => runs.push((first, last, kind)),
        };
        let mut next = self.first;
        for SharedRecord { record, acknowledgement } in &self.records {
            if record.offset > next {
                add(next, record.offset - 1, AcknowledgeType::Gap);
            }
            add(record.offset, record.offset, *acknowledgement);
            next = record.offset + 1;
        }
        if next <= self.last {
            add(next, self.last, AcknowledgeType::Gap);
        }
        runs
    }
}

#[cfg(test)]
mod tests {
    use super::AcknowledgeType::{Accept, Gap, Release};
    use super::*;
    use storage::batch::TimestampType;

    fn record(offset: i64, acknowledgement: AcknowledgeType) -> SharedRecord {
        let record = ConsumedRecord {
            topic: "orders".into(),
            partition: 0,
            offset,
            timestamp: 0,
            timestamp_type: TimestampType::CreateTime,
            key: None,
            value: None,
            headers: vec![],
            deliveries: Some(1),
            is_transactional: false,
        };
        SharedRecord { record, acknowledgement }
    }

    #[test]
    fn every_locked_offset_is_acknowledged_once() {
        let runs = |first, last, records: &[(i64, AcknowledgeType)]| {
            let records = records.iter().map(|(offset, kind)| record(*offset, *kind)).collect();
            let partition = TopicPartition { topic: common::types::Uuid::nil(), partition: 0 };
            ReceivedRange { partition, place: ("orders".into(), 0), first, last, records }.runs()
        };
        assert_eq!(runs(3, 5, &[(3, Accept), (4, Accept), (5, Accept)]), [(3, 5, Accept)]);
        assert_eq!(runs(3, 5, &[(3, Accept), (4, Release), (5, Release)]), [(3, 3, Accept), (4, 5, Release)]);
        let with_gaps = [(0, 1, Gap), (2, 2, Accept), (3, 8, Gap), (9, 9, Accept), (10, 10, Gap)];
        assert_eq!(runs(0, 10, &[(2, Accept), (9, Accept)]), with_gaps);
        assert_eq!(runs(0, i64::MAX, &[]), [(0, i64::MAX, Gap)]);
    }
}
