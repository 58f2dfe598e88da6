//! The tagged field of snapshots and updates that stores the records which a group has given up.
//!
//! Numbers are differences from the previous range, as varints: a range takes about six bytes, so that a snapshot with
//! tens of thousands fits into one batch.

use bytes::Bytes;
use common::types::{GivenUpRange, LeaderEpoch, RedriveSource, TopicPartition};

/// The sources without a partition. Higher codes refer to the list of partitions.
const SOURCES: [Option<RedriveSource>; 4] =
    [None, Some(RedriveSource::Log), Some(RedriveSource::Retained), Some(RedriveSource::Merged)];

/// Seek epoch, partitions of dead-letter topics with a leader epoch, and for each range: distance, length, code of the
/// source, shift.
type Packed = (Option<LeaderEpoch>, Vec<(TopicPartition, LeaderEpoch)>, Vec<(i64, i64, usize, i64)>);

pub fn encode(seek_epoch: Option<LeaderEpoch>, ranges: impl Iterator<Item = GivenUpRange>) -> Bytes {
    let (mut partitions, mut packed) = (vec![], vec![]);
    let (mut previous, mut previous_shift) = (0, 0);
    for GivenUpRange { first, last, source } in ranges {
        let (code, shift) = match source {
            Some(RedriveSource::Copy { at, shift, epoch }) => {
                let nth = partitions.iter().rposition(|known| *known == (at, epoch)).unwrap_or_else(|| {
                    partitions.push((at, epoch));
                    partitions.len() - 1
                });
                (SOURCES.len() + nth, shift)
            }
            _ => (SOURCES.iter().take_while(|known| **known != source).count(), previous_shift),
        };
        packed.push((first - previous, last - first, code, shift.wrapping_sub(previous_shift)));
        (previous, previous_shift) = (first, shift);
    }
    let packed: Packed = (seek_epoch, partitions, packed);
    postcard::to_stdvec(&packed).expect("a vector can grow").into()
}

/// `None` if the bytes are malformed.
pub fn decode(bytes: &[u8]) -> Option<(Option<LeaderEpoch>, Vec<GivenUpRange>)> {
    let (seek_epoch, partitions, packed): Packed = postcard::from_bytes(bytes).ok()?;
    let (mut first, mut shift) = (0i64, 0i64);
    let ranges = packed.into_iter().map(|(distance, length, code, moved)| {
        (first, shift) = (first.checked_add(distance)?, shift.wrapping_add(moved));
        let source = match code.checked_sub(SOURCES.len()) {
            Some(nth) => {
                let (at, epoch) = *partitions.get(nth)?;
                Some(RedriveSource::Copy { at, shift, epoch })
            }
            None => SOURCES[code],
        };
        Some(GivenUpRange { first, last: first.checked_add(length)?, source }).filter(is_valid)
    });
    Some((seek_epoch, ranges.collect::<Option<_>>()?))
}

pub fn is_valid(range: &GivenUpRange) -> bool {
    0 <= range.first && range.first <= range.last
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::types::Uuid;

    #[test]
    fn the_bytes_are_final_and_damaged_ones_cause_no_panic() {
        let at = TopicPartition { topic: Uuid::from_bytes([9; 16]), partition: 1 };
        let ranges = [
            GivenUpRange { first: 20, last: 29, source: None },
            GivenUpRange {
                first: 21,
                last: 21,
                source: Some(RedriveSource::Copy { at, shift: -21, epoch: LeaderEpoch(7) }),
            },
            GivenUpRange { first: 5, last: 6, source: Some(RedriveSource::Retained) },
        ];
        let bytes = encode(Some(LeaderEpoch(3)), ranges.into_iter());
        let expected = [&[1, 6, 1, 16][..], &[9; 16], &[2, 14, 3, 40, 18, 0, 0, 2, 0, 4, 41, 31, 2, 2, 0]];
        assert_eq!(bytes, expected.concat());
        assert_eq!(decode(&bytes), Some((Some(LeaderEpoch(3)), ranges.to_vec())));
        for (nth, byte) in (0..bytes.len()).flat_map(|nth| (0..=255).map(move |byte| (nth, byte))) {
            let mut damaged = bytes.to_vec();
            damaged[nth] = byte;
            assert!(decode(&damaged).is_none_or(|(_, ranges)| ranges.iter().all(is_valid)));
        }
    }
}
