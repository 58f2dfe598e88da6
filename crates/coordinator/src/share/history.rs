//! The tagged field of snapshots and updates that stores the records which a group has given up.
//!
//! Numbers are differences from the previous range, as varints: a range takes about six bytes, so that a snapshot with
//! tens of thousands fits into one batch.
//!
//! Spans are stored as merged ranges, and their dead letters follow at the end. A mirror of release 0.6.0 ignores that
//! part, and so retains the records of a span without taking all of them for failed.

use bytes::Bytes;
use common::types::{GivenUpRange, LeaderEpoch, LetterSpan, RedriveSource, TopicPartition};

/// The sources without a partition. Higher codes refer to the list of partitions.
const SOURCES: [Option<RedriveSource>; 4] =
    [None, Some(RedriveSource::Log), Some(RedriveSource::Retained), Some(RedriveSource::Merged)];

/// Seek epoch, partitions of dead-letter topics with a leader epoch, and for each range: distance, length, code of the
/// source, shift.
type Packed = (Option<LeaderEpoch>, Vec<(TopicPartition, LeaderEpoch)>, Vec<(i64, i64, usize, i64)>);
/// For each span: the positions of its range and of its partition in the lists above, its first and last dead letter,
/// and its numbers of records and offsets.
type PackedSpans = Vec<(usize, usize, i64, i64, u32, i64)>;

pub fn encode(seek_epoch: Option<LeaderEpoch>, ranges: impl Iterator<Item = GivenUpRange>) -> Bytes {
    let (mut partitions, mut packed, mut spans) = (vec![], vec![], PackedSpans::new());
    let mut position = |place| {
        partitions.iter().rposition(|known| *known == place).unwrap_or_else(|| {
            partitions.push(place);
            partitions.len() - 1
        })
    };
    let code = |source| SOURCES.iter().take_while(|known| **known != source).count();
    let (mut previous, mut previous_shift) = (0, 0);
    for GivenUpRange { first, last, source } in ranges {
        let (code, shift) = match source {
            Some(RedriveSource::Copy { at, shift, epoch }) => (SOURCES.len() + position((at, epoch)), shift),
            Some(RedriveSource::Span(LetterSpan { at, epoch, first, last, records, width })) => {
                spans.push((packed.len(), position((at, epoch)), first, last, records, width));
                (code(Some(RedriveSource::Merged)), previous_shift)
            }
            _ => (code(source), previous_shift),
        };
        packed.push((first - previous, last - first, code, shift.wrapping_sub(previous_shift)));
        (previous, previous_shift) = (first, shift);
    }
    let packed: Packed = (seek_epoch, partitions, packed);
    let bytes = if spans.is_empty() { postcard::to_vec(&packed) } else { postcard::to_vec(&(packed, spans)) };
    bytes.expect("a vector can grow").into()
}

/// `None` if the bytes are malformed.
pub fn decode(bytes: &[u8]) -> Option<(Option<LeaderEpoch>, Vec<GivenUpRange>)> {
    let ((seek_epoch, partitions, packed), rest): (Packed, _) = postcard::take_from_bytes(bytes).ok()?;
    let spans: PackedSpans = if rest.is_empty() { vec![] } else { postcard::from_bytes(rest).ok()? };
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
        Some(GivenUpRange { first, last: first.checked_add(length)?, source })
    });
    let mut ranges: Vec<_> = ranges.collect::<Option<_>>()?;
    for (range, partition, first, last, records, width) in spans {
        let (at, epoch) = *partitions.get(partition)?;
        let span = LetterSpan { at, epoch, first, last, records, width };
        ranges.get_mut(range)?.source = Some(RedriveSource::Span(span));
    }
    ranges.iter().all(is_valid).then_some((seek_epoch, ranges))
}

pub fn is_valid(range: &GivenUpRange) -> bool {
    let has_valid_letters = match range.source {
        Some(RedriveSource::Span(span)) => (0..=span.last).contains(&span.first),
        _ => true,
    };
    0 <= range.first && range.first <= range.last && has_valid_letters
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
        damage(&bytes);
    }

    #[test]
    fn a_span_is_a_merged_range_for_an_earlier_release() {
        let at = TopicPartition { topic: Uuid::from_bytes([9; 16]), partition: 1 };
        let span = LetterSpan { at, epoch: LeaderEpoch(7), first: 2, last: 6, records: 4, width: 10 };
        let range = GivenUpRange { first: 20, last: 29, source: Some(RedriveSource::Span(span)) };
        let bytes = encode(None, [range].into_iter());
        assert_eq!(
            bytes,
            [&[0, 1, 16][..], &[9; 16], &[2, 14, 1, 40, 18, 3, 0], &[1, 0, 0, 4, 12, 4, 20]].concat()
        );
        assert_eq!(decode(&bytes), Some((None, vec![range])));
        let (.., earlier): Packed = postcard::from_bytes(&bytes).unwrap();
        assert_eq!(SOURCES[earlier[0].2], Some(RedriveSource::Merged));
        damage(&bytes);
    }

    fn damage(bytes: &[u8]) {
        for (nth, byte) in (0..bytes.len()).flat_map(|nth| (0..=255).map(move |byte| (nth, byte))) {
            let mut damaged = bytes.to_vec();
            damaged[nth] = byte;
            assert!(decode(&damaged).is_none_or(|(_, ranges)| ranges.iter().all(is_valid)));
        }
    }
}
