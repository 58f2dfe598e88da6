//! Metadata that Apache Kafka's `kafka-storage format` writes into a log directory.
//!
//! ```text
//!   bootstrap.checkpoint                       feature levels; the users of --add-scram
//!   __cluster_metadata-0/000…-000….checkpoint  the first voters: --standalone, --initial-controllers
//! ```
//!
//! A directory without other metadata is accepted: its feature levels and voters follow from this node's own settings,
//! and a new cluster gets the users. [`write_bootstrap`] writes the first file in the same way, so that Kafka can read
//! it.

use std::io;
use std::path::Path;

use bytes::Bytes;

use super::DirsError;
use crate::batch::{BatchBuilder, batches, records};
use crate::compress::Compression;
use crate::disk::{Disk, Open, replace_file};
use crate::kafka_releases::{self, INITIAL, NEWEST};
use crate::varint::{bytes_of, put_unsigned, unsigned};

/// The metadata log of an Apache Kafka node.
pub(super) const METADATA_LOG: &str = "__cluster_metadata-0";
const FIRST_SNAPSHOT: &str = "00000000000000000000-0000000000.checkpoint";
const BOOTSTRAP: &str = "bootstrap.checkpoint";
/// The files of a formatted directory before its first start. A refused start leaves `.lock`.
const FORMATTED: [&str; 5] = ["meta.properties", BOOTSTRAP, METADATA_LOG, super::LOCK, "lost+found"];

/// The directory to which [`replace_metadata_log`] moves the metadata log.
const MOVED_METADATA: &str = "kafka-metadata";
/// The content of the file that replaces the metadata log. Kafka stops at this file before it changes anything.
const METADATA_LOG_NOTE: &str =
    "This log directory belongs to a Drave node. This file keeps Apache Kafka from starting on it:
Kafka would know none of the topics stored here. The metadata that kafka-storage wrote is in kafka-metadata/.
";

/// Size limit for reading a checkpoint, in bytes: thousands of users.
const CHECKPOINT_MAX_BYTES: u64 = 1 << 20;

const USER_SCRAM_CREDENTIAL: usize = 11;
const FEATURE_LEVEL: usize = 12;

/// The levels in `bootstrap.checkpoint` of a release, in Kafka's order. `kraft.version` has a control record instead.
fn feature_levels(release: i16) -> Vec<(&'static str, i16)> {
    let mut levels =
        Vec::from_iter(kafka_releases::levels(release).filter(|(name, _)| *name != "kraft.version"));
    levels[1..].sort_unstable();
    levels
}

/// A user of `--add-scram`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FormattedUser {
    pub name: String,
    /// The number of the SCRAM mechanism.
    pub mechanism: i8,
    pub salt: Vec<u8>,
    pub stored_key: Vec<u8>,
    pub server_key: Vec<u8>,
    pub iterations: i32,
}

/// A record in a checkpoint.
enum FormattedRecord {
    User(FormattedUser),
    /// A level of a known release. Later levels may stand for unsupported metadata or guarantees.
    Level(String, i16),
    /// Describes metadata that cannot be migrated.
    Unsupported(String),
}

/// The users with which `kafka-storage format` has prepared a directory.
pub fn formatted_users(disk: &dyn Disk, dir: &Path) -> Result<Vec<FormattedUser>, DirsError> {
    let path = dir.join(BOOTSTRAP);
    if !disk.list(dir).unwrap_or_default().iter().any(|entry| entry.name == BOOTSTRAP) {
        return Ok(vec![]);
    }
    let user = |record| if let FormattedRecord::User(user) = record { Some(user) } else { None };
    Ok(read(disk, &path)?.into_iter().filter_map(user).collect())
}

/// Writes `bootstrap.checkpoint` for a new cluster with these users.
pub fn write_bootstrap(disk: &dyn Disk, dir: &Path, users: &[FormattedUser]) -> Result<(), DirsError> {
    let mut batch = BatchBuilder::new(Compression::NONE);
    for (name, level) in feature_levels(INITIAL) {
        let mut record = record_header(FEATURE_LEVEL);
        put_bytes(&mut record, name.as_bytes());
        record.extend(level.to_be_bytes());
        batch.push(0, None, Some(&with_no_tags(record)), &[]);
    }
    for user in users {
        let mut record = record_header(USER_SCRAM_CREDENTIAL);
        put_bytes(&mut record, user.name.as_bytes());
        record.extend(user.mechanism.to_be_bytes());
        for field in [&user.salt, &user.stored_key, &user.server_key] {
            put_bytes(&mut record, field);
        }
        record.extend(user.iterations.to_be_bytes());
        batch.push(0, None, Some(&with_no_tags(record)), &[]);
    }
    let prepared = batch.finish().map_err(io::Error::other)?;
    Ok(replace_file(disk, &dir.join(BOOTSTRAP), &prepared.to_bytes())?)
}

/// Refuses a directory with metadata that would be lost, and warns of ignored feature levels. Changes nothing.
pub(super) fn check(disk: &dyn Disk, dir: &Path) -> Result<(), DirsError> {
    let entries = disk.list(dir).unwrap_or_default();
    let log = dir.join(METADATA_LOG);
    let has_log = entries.iter().any(|entry| entry.is_dir && entry.name == METADATA_LOG);
    if has_log && !disk.list(&log)?.iter().map(|entry| &*entry.name).eq([FIRST_SNAPSHOT]) {
        return Err(DirsError::KafkaNode(dir.to_owned()));
    }
    // A directory in use has its metadata elsewhere.
    if !entries.iter().all(|entry| FORMATTED.contains(&&*entry.name)) {
        return Ok(());
    }
    let snapshot = has_log.then(|| log.join(FIRST_SNAPSHOT));
    let bootstrap = entries.iter().any(|entry| entry.name == BOOTSTRAP).then(|| dir.join(BOOTSTRAP));
    let (mut levels, mut unsupported) = (vec![], vec![]);
    for path in bootstrap.into_iter().chain(snapshot) {
        for record in read(disk, &path)? {
            match record {
                FormattedRecord::Level(name, level) => levels.push((name, level)),
                FormattedRecord::Unsupported(found) => unsupported.push(found),
                FormattedRecord::User(_) => {}
            }
        }
    }
    if !unsupported.is_empty() {
        return Err(DirsError::KafkaMetadata { path: dir.to_owned(), found: unsupported.join(", ") });
    }
    if let Some(lower) = lower_levels(&levels) {
        tracing::warn!(
            "ignoring the feature levels with which {} was formatted: {lower}; a new cluster starts with \
             higher levels, which `drave feature list` shows",
            dir.display()
        );
    }
    Ok(())
}

/// The formatted levels that are below those of a new cluster. They are not adopted, because a lower `metadata.version`
/// could disable ACLs. Kafka writes no record for level 0.
fn lower_levels(formatted: &[(String, i16)]) -> Option<String> {
    let level_of =
        |name: &str| formatted.iter().find(|(found, _)| found == name).map_or(0, |(_, level)| *level);
    let lower = feature_levels(INITIAL).into_iter().filter(|(name, initial)| level_of(name) < *initial);
    let lower = Vec::from_iter(lower.map(|(name, _)| format!("{name}={}", level_of(name))));
    (!formatted.is_empty() && !lower.is_empty()).then(|| lower.join(", "))
}

/// Replaces Kafka's metadata log by a file, so that Kafka cannot start with metadata that this node no longer follows.
pub(super) fn replace_metadata_log(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let log = dir.join(METADATA_LOG);
    let moved = dir.join(MOVED_METADATA);
    if disk.has_dir(&log) {
        disk.rename(&log, &moved)?;
        disk.sync_dir(dir)?;
    }
    // Also completes a call that a crash interrupted between the two steps.
    if disk.has_dir(&moved) && !disk.list(dir)?.iter().any(|entry| entry.name == METADATA_LOG) {
        replace_file(disk, &log, METADATA_LOG_NOTE.as_bytes())?;
    }
    Ok(())
}

/// Reads the metadata records of a checkpoint.
fn read(disk: &dyn Disk, path: &Path) -> Result<Vec<FormattedRecord>, DirsError> {
    let file = disk.open(path, Open::Read)?;
    let malformed = |why: String| DirsError::KafkaCheckpoint { path: path.to_owned(), why };
    let len = file.len()?;
    if len > CHECKPOINT_MAX_BYTES {
        return Err(malformed(format!("file of {len} bytes is too large")));
    }
    let mut bytes = vec![0; len as usize];
    file.read_exact_at(&mut bytes, 0)?;
    let mut found = Vec::new();
    for batch in batches(&Bytes::from(bytes)) {
        let batch = batch.map_err(|why| malformed(why.to_string()))?;
        batch.check_crc().map_err(|why| malformed(why.to_string()))?;
        // The header, voters and footer of a snapshot.
        if batch.header.attributes.is_control() {
            continue;
        }
        let records =
            records(&batch, CHECKPOINT_MAX_BYTES as usize).map_err(|why| malformed(why.to_string()))?;
        for record in &records {
            let record = record.map_err(|why| malformed(why.to_string()))?;
            let value = record.value.unwrap_or_default();
            found.push(metadata_record(value).ok_or_else(|| malformed("a record is truncated".into()))?);
        }
    }
    Ok(found)
}

/// `None` if the record is malformed.
fn metadata_record(mut record: &[u8]) -> Option<FormattedRecord> {
    let [_frame, kind, _version] = [varint(&mut record)?, varint(&mut record)?, varint(&mut record)?];
    Some(match kind {
        USER_SCRAM_CREDENTIAL => FormattedRecord::User(FormattedUser {
            name: string(&mut record)?,
            mechanism: *record.split_off_first()? as i8,
            salt: bytes(&mut record)?,
            stored_key: bytes(&mut record)?,
            server_key: bytes(&mut record)?,
            iterations: i32::from_be_bytes(*record.first_chunk()?),
        }),
        FEATURE_LEVEL => {
            let name = string(&mut record)?;
            let level = i16::from_be_bytes(*record.first_chunk()?);
            let known =
                feature_levels(NEWEST).iter().any(|(known, highest)| name == *known && level <= *highest);
            if known {
                FormattedRecord::Level(name, level)
            } else {
                FormattedRecord::Unsupported(format!("{name} {level}"))
            }
        }
        other => FormattedRecord::Unsupported(format!("metadata records of type {other}")),
    })
}

/// The version of the frame, the type of the record and its version.
fn record_header(kind: usize) -> Vec<u8> {
    vec![1, kind as u8, 0]
}

fn with_no_tags(mut record: Vec<u8>) -> Vec<u8> {
    record.push(0);
    record
}

/// Appends bytes after their length plus one, as an unsigned varint.
fn put_bytes(record: &mut Vec<u8>, bytes: &[u8]) {
    put_unsigned(bytes.len() as u64 + 1, |byte| record.push(byte));
    record.extend_from_slice(bytes);
}

/// Reads an unsigned varint.
fn varint(bytes: &mut &[u8]) -> Option<usize> {
    Some(unsigned(u32::BITS, bytes_of(bytes)).ok()? as usize)
}

fn string(record: &mut &[u8]) -> Option<String> {
    Some(String::from_utf8_lossy(&bytes(record)?).into_owned())
}

/// Reads bytes, whose length is encoded plus one.
fn bytes(record: &mut &[u8]) -> Option<Vec<u8>> {
    let len = varint(record)?.checked_sub(1)?;
    record.split_off(..len).map(<[u8]>::to_vec)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lower_and_absent_levels_are_named() {
        let mut formatted =
            Vec::from_iter(feature_levels(INITIAL).into_iter().map(|(name, level)| (name.to_owned(), level)));
        assert_eq!((lower_levels(&formatted), lower_levels(&[])), (None, None));
        formatted.retain(|(name, _)| name != "share.version" && name != "transaction.version");
        formatted.push(("transaction.version".into(), 1));
        assert_eq!(lower_levels(&formatted).unwrap(), "share.version=0, transaction.version=1");
    }
}
