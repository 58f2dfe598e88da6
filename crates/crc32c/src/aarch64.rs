//! The CRC instructions of ARM, which are optional in ARMv8.0.

use std::arch::aarch64::{__crc32cb, __crc32cd};
use std::arch::is_aarch64_feature_detected;
use std::array;
use std::sync::OnceLock;

/// An instruction takes up to three cycles, but one can start in each, so three adjacent lanes are summed at a time.
const LANE_WORDS: usize = 32;

/// For each byte of a state and each of its values: what it contributes to the state after a lane of zeros.
type SkipTable = [[u32; 256]; 4];

#[inline]
pub fn crc32c(bytes: &[u8]) -> u32 {
    crc32c_append(0, bytes)
}

/// Continues `crc`, the checksum of the preceding bytes.
pub fn crc32c_append(crc: u32, bytes: &[u8]) -> u32 {
    if is_aarch64_feature_detected!("crc") {
        // SAFETY: the CPU has the instructions.
        !unsafe { advance(!crc, bytes) }
    } else {
        crc32c::crc32c_append(crc, bytes)
    }
}

/// The loops are not folds: a closure has the target feature, so it cannot be inlined into a fold, which does not.
#[target_feature(enable = "crc")]
fn advance(mut state: u32, bytes: &[u8]) -> u32 {
    static TABLE: OnceLock<SkipTable> = OnceLock::new();
    let (words, last_bytes) = bytes.as_chunks();
    let (blocks, last_words) = words.as_chunks::<{ 3 * LANE_WORDS }>();
    for block in blocks {
        let (mut second, mut third) = (0, 0);
        for at in 0..LANE_WORDS {
            state = __crc32cd(state, u64::from_le_bytes(block[at]));
            second = __crc32cd(second, u64::from_le_bytes(block[at + LANE_WORDS]));
            third = __crc32cd(third, u64::from_le_bytes(block[at + 2 * LANE_WORDS]));
        }
        // A CRC is linear: the state after two lanes is that of the first, followed by zeros, plus that of the second.
        let table = TABLE.get_or_init(|| skip_table());
        state = skip_lane(table, skip_lane(table, state) ^ second) ^ third;
    }
    for word in last_words {
        state = __crc32cd(state, u64::from_le_bytes(*word));
    }
    for byte in last_bytes {
        state = __crc32cb(state, *byte);
    }
    state
}

#[target_feature(enable = "crc")]
fn skip_table() -> SkipTable {
    let after_zeros = |state| (0..LANE_WORDS).fold(state, |state, _| __crc32cd(state, 0));
    array::from_fn(|byte| array::from_fn(|value| after_zeros((value as u32) << (8 * byte))))
}

#[inline]
fn skip_lane(table: &SkipTable, state: u32) -> u32 {
    let part = |byte: usize| table[byte][usize::from(state.to_le_bytes()[byte])];
    part(0) ^ part(1) ^ part(2) ^ part(3)
}
