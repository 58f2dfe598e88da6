//! File names in a partition directory: an offset of 20 digits, and the file type.

use crate::log::Offset;

pub(crate) const LOG: &str = "log";
pub(crate) const OFFSET_INDEX: &str = "index";
pub(crate) const TIME_INDEX: &str = "timeindex";
pub(crate) const TXN_INDEX: &str = "txnindex";
/// Producer state up to the offset in the name.
pub(crate) const SNAPSHOT: &str = "snapshot";
/// An empty file that holds the local log start offset of a tiered log while it has no segment.
pub(crate) const LOCAL_START: &str = "local-start";
/// Suffix of removed files, which are unlinked after `file.delete.delay.ms`.
pub(crate) const DELETED: &str = ".deleted";
/// Suffix of files that compaction is writing.
pub(crate) const CLEANED: &str = ".cleaned";
/// Suffix of complete files that compaction is moving into place.
pub(crate) const SWAP: &str = ".swap";
/// Suffix of files that a repair is writing. Every release, and Kafka, deletes them at startup.
pub(crate) const REPAIRED: &str = ".repaired.deleted";
/// Like [`REPAIRED`], for an erasure, which may run beside a repair.
pub(crate) const ERASED: &str = ".erased.deleted";

pub(crate) fn file_name(offset: Offset, kind: &str) -> String {
    format!("{offset:020}.{kind}")
}

/// The offset and type of a file. `None` for other names.
pub(crate) fn parse_name(name: &str) -> Option<(Offset, &str)> {
    let (digits, kind) = name.split_once('.')?;
    if digits.len() != 20 || !digits.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    Some((digits.parse().ok()?, kind))
}
