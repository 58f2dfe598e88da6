//! Retention: removes segments that are too old, above the size limit, or below the log start offset.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use crate::producers::{Expiry, Obsolete};
use crate::segment::Segment;
use crate::segment::scan::ScanError;
use crate::time::{Mono, Now, Wall};

use super::error::LogError;
use super::removed::{OldFiles, Removed};
use super::view::LogView;
use super::writer::LogWriter;
use super::{LogConfig, Offset};

/// A producer snapshot up to this size costs no more than any other file.
const SMALL_SNAPSHOT_BYTES: usize = 4096;
/// A producer of old records would have to retry after the first batches of so many others like it.
const SPARED_HISTORIC_PRODUCERS: usize = 10_000;

/// The outcome of a retention run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Retained {
    /// Number of removed segments.
    pub segments: usize,
    /// Bytes of their log files.
    pub bytes: u64,
    pub log_start_offset: Offset,
    /// More segments can be removed after a sync.
    pub awaits_sync: bool,
}

impl LogView {
    /// A lower bound for the timestamps of the local batches. A segment's latest timestamp would hide the batches of a
    /// clock that is behind.
    pub fn earliest_timestamp(&self) -> Option<i64> {
        self.segments.iter().map(|segment| segment.earliest.load(Relaxed)).min()
    }

    /// Verifies the timestamps of expired segments, so that retention need not scan them while appends wait. Leaves
    /// errors for retention to report. Blocks.
    pub fn verify_expired(&self, config: &LogConfig, now: Wall) {
        if config.retention_ms.is_none() || !config.delete {
            return;
        }
        let has_expired = |time| config.has_expired(time, now);
        for segment in self.segments.iter() {
            if !segment.verified_retention_time(has_expired).is_ok_and(|time| time.is_none_or(has_expired)) {
                return;
            }
        }
    }
}

impl LogWriter {
    /// Removes segments from the front whose records are all durable and below the high watermark, and raises the log
    /// start offset. If that covers all segments, a new one is started first. Also expires idle producers.
    #[expect(clippy::disallowed_methods, reason = "the ban applies to the callers of this method")]
    pub fn retain(&mut self, now: Now, high_watermark: Offset) -> Result<Retained, LogError> {
        self.retain_uploaded(now, high_watermark, 0)
    }

    /// Like [`Self::retain`]. A tiered log removes the local copies of records below `uploaded_end`.
    #[expect(clippy::disallowed_methods, reason = "the ban applies to the callers of this method")]
    pub fn retain_uploaded(
        &mut self,
        now: Now,
        high_watermark: Offset,
        uploaded_end: Offset,
    ) -> Result<Retained, LogError> {
        self.check_alive()?;
        let expiry = self.producers.check_expiry(now.wall, self.config.producer_id_expiration_ms as i64);
        self.note_expiry(expiry);
        self.remove_due(now, high_watermark, uploaded_end)
    }

    /// Keeps the memory of a log bounded while it copies a history, whose producers have mostly expired. The batches
    /// do not show when they were written, so the last producers stay, whatever their timestamps.
    pub fn forget_historic_producers(&mut self, now: Wall) {
        let producers = self.config.expired_producers(now, SPARED_HISTORIC_PRODUCERS);
        let expiry = self.producers.trim(Obsolete { producers, high_watermark: 0 });
        self.note_expiry(expiry);
    }

    fn note_expiry(&mut self, expiry: Option<Expiry>) {
        if let Some(expiry) = expiry {
            self.expiry_file.store(&self.shared.dir, expiry);
            self.publish();
        }
    }

    /// Whether the removal of the active segment would write more bytes for the producer snapshot than it frees.
    pub fn is_roll_wasteful(&self) -> bool {
        self.producers.snapshot_len() > SMALL_SNAPSHOT_BYTES.max(self.active.len() as usize)
    }

    /// Like [`Self::retain_uploaded`], for runs between the periodic ones. Expires no producer, because the time
    /// between two checks is all that a writer of old records has for its retries.
    pub fn remove_due(
        &mut self,
        now: Now,
        high_watermark: Offset,
        uploaded_end: Offset,
    ) -> Result<Retained, LogError> {
        let retained = self.remove_old(now, high_watermark, uploaded_end)?;
        // Only sealed segments are uploaded. This comes last, because it needs disk space.
        if self.config.is_tiered
            && self.active.len() > 0
            && (self.config.retention_bytes == Some(0) || self.is_expired(self.segments.len() - 1, now)?)
        {
            self.roll(now)?;
        }
        Ok(retained)
    }

    /// Makes local retention remove the segments with records below `end` as soon as they are uploaded.
    pub fn expire_copies_below(&mut self, end: Offset, now: Now) -> Result<(), LogError> {
        self.expired_copies_end = end;
        self.seal_below(end, now)
    }

    /// The offset up to which local retention would remove segments if they were uploaded and synced.
    pub fn removal_due_end(&self, now: Now) -> Result<Offset, LogError> {
        let (count, awaits_sync) = self.removable(now, Offset::MAX, Offset::MAX)?;
        Ok(self
            .segments
            .get(self.divisible_count(count + usize::from(awaits_sync)))
            .map_or(self.log_end_offset, |next| next.base_offset()))
    }

    fn remove_old(
        &mut self,
        now: Now,
        high_watermark: Offset,
        uploaded_end: Offset,
    ) -> Result<Retained, LogError> {
        self.check_alive()?;
        let (count, awaits_sync) = self.removable(now, high_watermark, uploaded_end)?;
        let count = self.divisible_count(count);
        if count == 0 {
            let log_start_offset = self.log_start_offset;
            return Ok(Retained { log_start_offset, awaits_sync, ..Retained::default() });
        }
        // Listed before any change, because an error in the middle of a removal fails the log.
        let snapshots = self.snapshots()?;
        if count == self.segments.len() {
            self.roll_before_removal(now)?;
        }
        let removed: Vec<Arc<Segment>> = self.segments[..count].to_vec();
        let start = self.segments[count].base_offset();
        self.change_files_beside_journal(|log| log.remove_front(count, start, now, &snapshots))?;
        let bytes = removed.iter().map(|s| s.len()).sum();
        Ok(Retained { segments: count, bytes, log_start_offset: self.log_start_offset, awaits_sync })
    }

    /// The retention time of the last segment with records.
    #[cfg(test)]
    fn newest_timestamp(&self) -> Result<Option<i64>, LogError> {
        let last = self.segments.iter().rev().find(|segment| !segment.is_empty());
        Ok(last.map(|segment| segment.retention_time()).transpose()?.flatten())
    }

    fn remove_front(
        &mut self,
        count: usize,
        start: Offset,
        now: Now,
        snapshots: &[Offset],
    ) -> Result<(), LogError> {
        if !self.config.is_tiered {
            self.raise_log_start(start);
        }
        let removed: Vec<Arc<Segment>> = Arc::make_mut(&mut self.segments).drain(..count).collect();
        for segment in &removed {
            self.remove_files(segment, now)?;
        }
        self.drop_snapshots(snapshots.iter().copied().filter(|at| *at < start))
    }

    /// The number of removable segments at the front, and whether the next one only waits for a sync.
    fn removable(
        &self,
        now: Now,
        high_watermark: Offset,
        uploaded_end: Offset,
    ) -> Result<(usize, bool), LogError> {
        let (limit, damaged_end) = self.removal_limits(uploaded_end);
        let mut count = 0;
        let mut excess = self.excess_bytes();
        for (nth, segment) in self.segments.iter().enumerate() {
            let next = self.segments.get(nth + 1).map_or(self.log_end_offset, |s| s.base_offset());
            let is_empty_last = nth + 1 == self.segments.len() && segment.is_empty();
            let too_much = excess.is_some_and(|excess| excess >= segment.len());
            if next > high_watermark.min(limit) || is_empty_last {
                break;
            }
            let is_outdated = self.config.is_tiered && segment.base_offset() < self.expired_copies_end;
            let is_needed = next > self.log_start_offset.max(damaged_end) && !too_much && !is_outdated;
            if is_needed && !self.is_expired(nth, now)? && !self.is_expired_copy(segment, now)? {
                break;
            }
            if !self.is_anchored(next) {
                return Ok((count, true));
            }
            excess = excess.map(|excess| excess.saturating_sub(segment.len()));
            count += 1;
        }
        Ok((count, false))
    }

    /// Whether the segment that begins at `base` survives a power failure. Otherwise the log after it could lose its
    /// beginning. A sync exactly up to `base` may have happened before the segment existed; rolling the first segment
    /// syncs the directory for that case.
    fn is_anchored(&self, base: Offset) -> bool {
        // Without a segment, a tiered log would restart at its log start offset.
        let has_name = !self.config.is_tiered || base <= self.log_start_offset || self.pending.is_empty();
        base < self.synced_end_offset
            || (base == self.synced_end_offset && base == self.log_end_offset && has_name)
    }

    /// Bytes above `retention.bytes`. `None` without an excess or a limit.
    fn excess_bytes(&self) -> Option<u64> {
        let size: u64 = self.segments.iter().map(|s| s.len()).sum();
        let limit = self.config.retention_bytes.filter(|_| self.config.delete)?;
        size.checked_sub(limit)
    }

    /// Whether the nth segment is older than `retention.ms`. An empty one counts as expired. The age of damaged records
    /// is unknown, so they expire with the next intact segment.
    fn is_expired(&self, nth: usize, now: Now) -> Result<bool, ScanError> {
        if self.config.retention_ms.is_none() || !self.config.delete {
            return Ok(false);
        }
        for (later, segment) in self.segments[nth..].iter().enumerate() {
            let time = match segment.verified_retention_time(|time| self.config.has_expired(time, now.wall)) {
                Err(error) if error.is_damage() => return Ok(false),
                Ok(None) if later > 0 => Some(segment.modified()?.unix_ms()),
                time => time?,
            };
            if segment.traits().is_suspect
                || time.is_some_and(|time| !self.config.has_expired(time, now.wall))
            {
                return Ok(false);
            }
            if !segment.lacks_records() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether the local copy of an uploaded segment has outlived local retention although its timestamps are in the
    /// future. It would keep all later segments on disk. The age of its file counts instead (KAFKA-20609).
    fn is_expired_copy(&self, segment: &Segment, now: Now) -> Result<bool, ScanError> {
        if !self.config.is_tiered || self.config.retention_ms.is_none() || segment.traits().is_suspect {
            return Ok(false);
        }
        let is_ahead = match segment.retention_time() {
            Err(error) if error.is_damage() => false,
            time => time? > Some(now.wall.unix_ms()),
        };
        Ok(is_ahead && self.config.has_expired(segment.modified()?.unix_ms(), now.wall))
    }

    /// Returns the files that were removed at least `file.delete.delay.ms` ago.
    pub fn take_old_files(&mut self, now: Now) -> OldFiles {
        let removed = self.removed.extract_if(.., |removed| removed.due <= now.mono).collect();
        OldFiles { shared: self.shared.clone(), removed }
    }

    /// Returns files that could not be unlinked. They are due at once.
    pub fn return_old_files(&mut self, old: OldFiles) {
        self.removed.extend(old.removed);
    }

    /// The time of the next deletion.
    pub fn next_deletion(&self) -> Option<Mono> {
        self.removed.iter().map(|removed| removed.due).min()
    }

    /// Renames the files of `segment` for deletion. It must no longer be in the list of segments.
    pub(super) fn remove_files(&mut self, segment: &Segment, now: Now) -> io::Result<()> {
        segment.mark_removed();
        let delay = Duration::from_millis(self.config.file_delete_delay_ms);
        self.removed.push(Removed::rename_files(segment, now.mono.plus(delay))?);
        self.pending.names_changed();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::BatchBuilder;
    use crate::compress::Compression;
    use crate::disk::fault::FaultDisk;
    use crate::epochs::LeaderEpoch;
    use crate::files::FileCache;
    use crate::log::{LogCheckpoint, LogEnv};
    use crate::producers::AppendOrigin;

    const NONE: i64 = -1;

    fn at(ms: i64) -> Now {
        Now { mono: Mono::from_ms(ms as u64), wall: Wall::from_unix_ms(ms) }
    }

    /// A log with one batch for each timestamp, written at `written`.
    fn log(timestamps: &[i64], written: i64) -> LogWriter {
        let disk = FaultDisk::new(1);
        disk.set_time(Wall::from_unix_ms(written));
        let disk: Arc<dyn crate::disk::Disk> = Arc::new(disk);
        let env = LogEnv { files: Arc::new(FileCache::new(disk.clone(), 8)), disk };
        let config = LogConfig { retention_ms: Some(1000), ..LogConfig::default() };
        let mut log =
            LogWriter::open(env, "/t-0".into(), config, LogCheckpoint::default(), at(written)).unwrap();
        for timestamp in timestamps {
            let mut batch = BatchBuilder::new(Compression::NONE);
            batch.push(*timestamp, None, Some(b"value"), &[]);
            log.append(&mut batch.finish().unwrap(), AppendOrigin::Client, LeaderEpoch(0), at(written))
                .unwrap();
        }
        let synced = log.unsynced().unwrap().unwrap().sync().unwrap();
        log.synced(synced);
        log
    }

    #[test]
    #[expect(clippy::disallowed_methods, reason = "tests this method")]
    fn late_records_are_found_by_their_timestamps_and_expire_by_their_arrival() {
        let mut log = log(&[], 5000);
        let rules = crate::validate::ValidationRules { retention_ms: Some(1000), ..Default::default() };
        for timestamp in [10, 30, 20, 30] {
            let mut batch = BatchBuilder::new(Compression::NONE);
            batch.push(timestamp, None, Some(b"value"), &[]);
            let mut batch =
                crate::validate::validate(&batch.finish().unwrap().to_bytes(), &rules, at(5000).wall)
                    .unwrap();
            log.append(&mut batch, AppendOrigin::Client, LeaderEpoch(0), at(5000)).unwrap();
        }
        let synced = log.unsynced().unwrap().unwrap().sync().unwrap();
        log.synced(synced);
        let found = |timestamp| log.reader().offset_for_timestamp(timestamp, 4).unwrap().map(|it| it.offset);
        assert_eq!([10, 11, 31].map(found), [Some(0), Some(1), None]);
        let latest = log.reader().offset_of_max_timestamp(4).unwrap().unwrap();
        assert_eq!((latest.offset, latest.timestamp), (1, 30));
        assert_eq!([6000, 6001].map(|now| log.retain(at(now), 4).unwrap().log_start_offset), [0, 4]);
    }

    #[test]
    fn retention_uses_timestamps_or_else_the_file_time() {
        let cases: [(&str, &[i64], i64, i64, bool); 8] = [
            ("no timestamp", &[NONE], 5000, 6001, true),
            ("no timestamp, on the line", &[NONE], 5000, 6000, false),
            ("no timestamp, a clock that was set back", &[NONE], 5000, 100, false),
            ("an old timestamp in a new file", &[10], 5000, 5001, true),
            ("a new timestamp in an old file", &[5000], 10, 5500, false),
            ("timestamp 0 in a new file", &[0], 5000, 5001, true),
            ("one of two has an old timestamp", &[10, NONE], 5000, 5001, true),
            ("one of two has a new timestamp", &[NONE, 5000], 10, 5500, false),
        ];
        for (name, timestamps, written, now, is_removed) in cases {
            let mut log = log(timestamps, written);
            let end = log.log_end_offset();
            assert_eq!(log.retain(at(now), end).unwrap().segments, usize::from(is_removed), "{name}");
            assert_eq!(log.log_start_offset(), if is_removed { end } else { 0 }, "{name}");
        }
    }

    #[test]
    fn retention_reports_segments_that_wait_for_a_sync() {
        let mut log = log(&[10], 10);
        let mut batch = BatchBuilder::new(Compression::NONE);
        batch.push(10, None, Some(b"not synced"), &[]);
        log.append(&mut batch.finish().unwrap(), AppendOrigin::Client, LeaderEpoch(0), at(10)).unwrap();
        let retain = |log: &mut LogWriter| {
            let retained = log.retain(at(5000), log.log_end_offset()).unwrap();
            (retained.segments, retained.awaits_sync)
        };
        assert_eq!(retain(&mut log), (0, true));
        let synced = log.unsynced().unwrap().unwrap().sync().unwrap();
        log.synced(synced);
        assert_eq!(retain(&mut log), (1, false));
    }

    /// A fresh record and five late events of `bytes` each, after a clean restart with an empty time index.
    fn without_time_index(bytes: usize) -> LogWriter {
        let disk: Arc<dyn crate::disk::Disk> = Arc::new(FaultDisk::new(1));
        let open = |start| {
            let env = LogEnv { files: Arc::new(FileCache::new(disk.clone(), 8)), disk: disk.clone() };
            let config = LogConfig { retention_ms: Some(1000), ..LogConfig::default() };
            LogWriter::open(env, "/t-0".into(), config, start, at(5000)).unwrap()
        };
        let mut log = open(LogCheckpoint::default());
        for timestamp in [5000, 10, 10, 10, 10, 10] {
            let mut batch = BatchBuilder::new(Compression::NONE);
            batch.push(timestamp, None, Some(&vec![0; bytes]), &[]);
            log.append(&mut batch.finish().unwrap(), AppendOrigin::Client, LeaderEpoch(0), at(5000)).unwrap();
        }
        log.close().unwrap();
        drop(log);
        crate::disk::replace_file(&*disk, "/t-0/00000000000000000000.timeindex".as_ref(), b"").unwrap();
        open(LogCheckpoint { clean: true, recovery_point: 6, ..LogCheckpoint::default() })
    }

    #[test]
    fn an_empty_time_index_does_not_expire_fresh_records() {
        let mut log = without_time_index(5000);
        assert_eq!(log.segments[0].verified_latest(), None);
        assert_eq!(log.retain(at(5500), 6).unwrap().segments, 0);
        assert_eq!((log.newest_timestamp().unwrap(), log.view().needs_repair()), (Some(5000), true));
    }

    #[test]
    fn an_empty_time_index_hides_no_record_from_a_lookup() {
        for bytes in [5000, 800_000] {
            let found = without_time_index(bytes).reader().offset_for_timestamp(4000, 6).unwrap();
            assert_eq!(found.map(|found| found.offset), Some(0));
        }
    }

    #[test]
    fn a_large_active_segment_keeps_its_latest_timestamp_without_a_scan() {
        let mut log = without_time_index(800_000);
        assert_eq!(log.segments[0].verified_latest().map(|latest| latest.timestamp), Some(5000));
        assert_eq!([5500, 6001].map(|now| log.retain(at(now), 6).unwrap().segments), [0, 1]);
    }

    #[test]
    fn the_earliest_timestamp_covers_every_batch() {
        assert_eq!(log(&[30, 10, 20], 5000).view().earliest_timestamp(), Some(10));
    }

    #[test]
    fn newest_timestamp_falls_back_to_the_file_time() {
        assert_eq!(log(&[NONE], 5000).newest_timestamp().unwrap(), Some(5000));
        assert_eq!(log(&[10, NONE], 5000).newest_timestamp().unwrap(), Some(10));
    }

    #[test]
    fn timestamp_lookups_skip_records_without_a_timestamp() {
        let log = log(&[NONE, 7, NONE], 5000);
        let found = |timestamp| log.reader().offset_for_timestamp(timestamp, 3).unwrap().map(|at| at.offset);
        assert_eq!((found(0), found(7), found(8)), (Some(1), Some(1), None));
    }
}
