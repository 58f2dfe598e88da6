//! A leader accepts exactly the compressed records that Java consumers can read.

use crate::common::{ALLOCATOR, Rec, build};
use crate::frames::{Frame, frames};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use storage::batch::{RawBatch, records};
use storage::compress::{Codec, compress, decompress};
use storage::time::Wall;
use storage::validate::{ValidationRules, validate};

const LIMIT: usize = 1 << 20;
/// Size of the input chunks of the Java client's zstd decoder.
const ZSTD_CHUNK_BYTES: usize = 131_075;

/// Whether a leader accepts the frame, and whether its records can be read.
fn outcome(frame: &Frame) -> (bool, bool) {
    let batch = frame.batch();
    let raw = RawBatch::first(&batch).expect("a batch");
    let all_read = records(&raw, LIMIT).is_ok_and(|records| records.iter().all(|record| record.is_ok()));
    (validate(&batch, &ValidationRules::default(), Wall::from_unix_ms(1_000)).is_ok(), all_read)
}

#[test]
fn a_leader_accepts_exactly_the_frames_that_java_can_read() {
    let wrong = frames().into_iter().filter(|frame| outcome(frame) != (frame.is_readable, frame.is_readable));
    let wrong: Vec<_> = wrong.map(|frame| (frame.codec, frame.name, outcome(&frame))).collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// Java ignores a truncated frame only in the input chunk in which the previous frame ended.
#[test]
fn truncated_zstd_frames_are_accepted_only_if_java_ignores_them() {
    let whole = compress(Codec::Zstd.into(), "a frame".into()).expect("compressed");
    let skippable =
        |len: usize| [&b"\x50\x2a\x4d\x18"[..], &(len as u32).to_le_bytes(), &vec![0; len]].concat();
    for (len, is_readable) in [(ZSTD_CHUNK_BYTES - 8, false), (ZSTD_CHUNK_BYTES - 9, true)] {
        let input = [&skippable(len), &whole[..1]].concat();
        let result = decompress(Codec::Zstd, input.into(), LIMIT);
        assert_eq!(result.is_ok(), is_readable, "{len}: {result:?}");
    }
}

proptest! {
    /// Memory stays bounded, and accepted records are readable afterwards.
    #[test]
    fn corrupt_frames_are_handled_in_bounded_memory(
        frame in select(frames()),
        changes in vec((any::<Index>(), any::<u8>()), 1..4),
        cut in prop::option::of(any::<Index>()),
        more in vec(any::<u8>(), 0..20),
    ) {
        let mut bytes = [&frame.bytes[..], &more].concat();
        for (at, byte) in changes.into_iter().filter(|_| !frame.bytes.is_empty()) {
            let at = at.index(frame.bytes.len());
            bytes[at] = byte;
        }
        bytes.truncate(cut.map_or(bytes.len(), |cut| cut.index(frame.bytes.len() + 1)));
        let frame = Frame { bytes: bytes.into(), ..frame };
        let mut seen = (false, false);
        let largest = ALLOCATOR.largest_allocation(|| seen = outcome(&frame));
        prop_assert_eq!(seen.0, seen.1);
        prop_assert!(largest <= 8 * LIMIT, "one allocation of {} bytes", largest);
    }
}

#[test]
fn the_expected_time_in_the_codecs_includes_recompression() {
    let time = |from: Codec, to: Option<Codec>| {
        let rules = ValidationRules { compression: to.map(Into::into), ..ValidationRules::default() };
        rules.codec_time(&build(from, &[Rec::default()]))
    };
    assert!(time(Codec::None, None).is_zero() && time(Codec::None, Some(Codec::None)).is_zero());
    assert_eq!(time(Codec::Gzip, Some(Codec::Gzip)), time(Codec::Gzip, None));
    assert!(time(Codec::None, Some(Codec::Gzip)) > time(Codec::Gzip, None));
    assert!(time(Codec::Lz4, Some(Codec::Gzip)) > time(Codec::None, Some(Codec::Gzip)));
}
