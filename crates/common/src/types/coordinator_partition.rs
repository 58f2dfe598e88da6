//! The mapping from a group, transactional id or share partition to the partition with its state.

/// The absolute value of Java's `String.hashCode` (over UTF-16), modulo the number of partitions of the internal topic.
/// `i32::MIN` has no absolute value and counts as 0.
pub fn coordinator_partition(key: &str, partitions: i32) -> i32 {
    let hash =
        key.encode_utf16().fold(0i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)));
    hash.checked_abs().unwrap_or(0) % partitions.max(1)
}
