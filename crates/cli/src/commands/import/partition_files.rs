//! The records in a partition directory of a stopped node, of Kafka or of Drave. The files are only read.

use common::types::LeaderEpoch;
use std::collections::{BTreeMap, VecDeque};
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use storage::batch::{
    BatchBuilder, BatchError, BatchHeader, EndTxn, HEADER_LEN, Header, Outcome, Prepared, RawBatch,
    TimestampType, records,
};
use storage::compress::{Codec, Compression};
use storage::disk::{Disk, File, Open, os_code};
use storage::log::stored_segments;
use thiserror::Error;

const READ_BYTES: usize = 1 << 20;
/// Bytes of one batch, also when it is decompressed.
const MAX_BATCH_BYTES: usize = storage::batch::MAX_DECOMPRESSED_BYTES;

/// The segments of a partition, and its transactions.
#[derive(Debug)]
pub(crate) struct PartitionFiles {
    disk: Arc<dyn Disk>,
    /// In the order of their offsets.
    segments: Vec<PathBuf>,
    pub bytes: u64,
    /// The log start offset. Records below it were deleted.
    pub start: i64,
    /// The end markers by producer.
    markers: BTreeMap<i64, Vec<EndMarker>>,
    pub contents: BatchTotals,
    /// The first marker that could not be read.
    pub damage: Option<String>,
}

#[derive(Clone, Copy, Debug)]
struct EndMarker {
    offset: i64,
    /// `None` if the marker is damaged: the records of its transaction are undecided.
    outcome: Option<Outcome>,
}

/// A control batch, with the number of records of the transaction that it may end.
struct ControlBatch {
    producer: i64,
    offset: i64,
    records: i64,
}

/// The headers of all batches, summed up.
#[derive(Debug, Default)]
pub(crate) struct BatchTotals {
    /// The number of records in transactions without an end, by producer.
    open: BTreeMap<i64, i64>,
    /// The number of records in transactions whose end is damaged.
    damaged: i64,
    /// The earliest and the latest max timestamp of a batch, in milliseconds since the epoch. `None` without batches.
    pub times: Option<(i64, i64)>,
    pub largest_batch: usize,
}

impl BatchTotals {
    fn add(&mut self, header: &BatchHeader) {
        if header.attributes.is_transactional() {
            *self.open.entry(header.producer_id).or_default() += i64::from(header.count);
        }
        let (earliest, latest) = self.times.unwrap_or((i64::MAX, i64::MIN));
        self.times = Some((earliest.min(header.max_timestamp), latest.max(header.max_timestamp)));
        self.largest_batch = self.largest_batch.max(header.size());
    }

    /// The number of records in transactions that were neither committed nor aborted.
    pub fn undecided(&self) -> i64 {
        self.open.values().sum::<i64>() + self.damaged
    }
}

impl PartitionFiles {
    /// Finds the segments, and reads the headers of their batches. All errors of this module are messages.
    pub fn open(disk: Arc<dyn Disk>, dir: &Path, start: i64) -> Result<PartitionFiles, String> {
        let segments = stored_segments(&*disk, dir).map_err(|error| format!("{}: {error}", dir.display()))?;
        let mut bytes = 0;
        for path in &segments {
            bytes +=
                disk.open(path, Open::Read).and_then(|file| file.len()).map_err(|error| error.to_string())?;
        }
        let mut files = PartitionFiles {
            disk,
            segments,
            bytes,
            start,
            markers: BTreeMap::new(),
            contents: BatchTotals::default(),
            damage: None,
        };
        files.read_headers()?;
        Ok(files)
    }

    fn read_headers(&mut self) -> Result<(), String> {
        for segment in self.segments.clone() {
            self.read_segment(segment)?;
        }
        Ok(())
    }

    fn read_segment(&mut self, path: PathBuf) -> Result<(), String> {
        let mut batches = self.batches_of(vec![path]);
        let mut end = 0;
        loop {
            let mut passed = vec![];
            let contents = &mut self.contents;
            let readable = batches.next(&mut |header| {
                end = header.next_offset();
                if header.attributes.is_control() {
                    let records = contents.open.remove(&header.producer_id).unwrap_or_default();
                    let producer = header.producer_id;
                    let offset = header.base_offset;
                    passed.push(ControlBatch { producer, offset, records });
                } else if header.last_offset() >= self.start {
                    contents.add(header);
                }
                header.attributes.is_control()
            })?;
            // The last one was read. Those before it are damaged.
            let last = if readable.is_some() { passed.pop() } else { None };
            for damaged in passed {
                self.contents.damaged += damaged.records;
                self.add_marker(damaged, None);
            }
            let (Some(marker), Some(last)) = (readable, last) else { break };
            let control = records(&marker, MAX_BATCH_BYTES).map_err(|error| error.to_string())?;
            let record = control.iter().next().and_then(Result::ok);
            if let Some(EndTxn { outcome, .. }) = record.and_then(|record| EndTxn::parse(&record)) {
                self.add_marker(last, Some(outcome));
            }
        }
        if batches.is_cut {
            // The rest may have had the ends of these transactions.
            for (producer, records) in std::mem::take(&mut self.contents.open) {
                self.contents.damaged += records;
                self.add_marker(ControlBatch { producer, offset: end, records }, None);
            }
        }
        self.damage = self.damage.take().or(batches.damage);
        Ok(())
    }

    fn add_marker(&mut self, batch: ControlBatch, outcome: Option<Outcome>) {
        let of_producer = self.markers.entry(batch.producer).or_default();
        of_producer.push(EndMarker { offset: batch.offset, outcome });
    }

    /// Reads the partition from its first batch on.
    pub fn batches(&self) -> StoredBatches {
        self.batches_of(self.segments.clone())
    }

    fn batches_of(&self, segments: Vec<PathBuf>) -> StoredBatches {
        StoredBatches {
            disk: self.disk.clone(),
            segments: segments.into(),
            open: None,
            damage: None,
            is_cut: false,
        }
    }

    /// The next batch with committed records at `from` or behind it.
    pub(crate) fn next_committed(
        &self,
        batches: &mut StoredBatches,
        from: i64,
    ) -> Result<Option<RawBatch>, String> {
        batches.next(&mut |header| self.is_committed(header) && header.last_offset() >= from)
    }

    fn is_committed(&self, header: &BatchHeader) -> bool {
        let markers = self.markers.get(&header.producer_id).map_or(&[][..], Vec::as_slice);
        let end = markers.get(markers.partition_point(|marker| marker.offset <= header.base_offset));
        let attributes = header.attributes;
        let is_committed = end.and_then(|marker| marker.outcome) == Some(Outcome::Commit);
        !attributes.is_control()
            && (!attributes.is_transactional() || is_committed)
            && header.last_offset() >= self.start
    }
}

/// A position in the segments of a partition.
#[derive(Debug)]
pub(crate) struct StoredBatches {
    disk: Arc<dyn Disk>,
    segments: VecDeque<PathBuf>,
    open: Option<OpenSegment>,
    /// The first place that could not be read. A crash can leave a part of a batch at the end.
    pub damage: Option<String>,
    /// Whether the rest of a segment was left out.
    is_cut: bool,
}

#[derive(Debug)]
struct OpenSegment {
    path: PathBuf,
    file: BufReader<FileCursor>,
    /// The bytes behind the position.
    left: u64,
}

#[derive(Debug)]
struct FileCursor {
    file: Arc<dyn File>,
    at: u64,
}

impl Read for FileCursor {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let len = self.file.read_at(buf, self.at)?;
        self.at += len as u64;
        Ok(len)
    }
}

impl Seek for FileCursor {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let SeekFrom::Current(bytes) = to else { return Err(io::ErrorKind::Unsupported.into()) };
        self.at = self.at.saturating_add_signed(bytes);
        Ok(self.at)
    }
}

#[derive(Debug, Error)]
enum SegmentError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Batch(#[from] BatchError),
}

impl StoredBatches {
    /// The next batch that is wanted. The others are skipped by their headers, and damaged ones are noted.
    fn next(&mut self, is_wanted: &mut dyn FnMut(&BatchHeader) -> bool) -> Result<Option<RawBatch>, String> {
        loop {
            let Some(segment) = &mut self.open else {
                let Some(path) = self.segments.pop_front() else { return Ok(None) };
                self.open = Some(OpenSegment::new(&*self.disk, path).map_err(|error| error.to_string())?);
                continue;
            };
            let next = segment.next(is_wanted);
            let path = segment.path.display();
            match next {
                Ok(Some(Some(batch))) => return Ok(Some(batch)),
                Ok(Some(None)) => {}
                Ok(None) => self.open = None,
                // The errors of the disk name the file.
                Err(SegmentError::Io(error)) if os_code(&error).is_some() => return Err(error.to_string()),
                Err(SegmentError::Io(error)) => return Err(format!("{path}: {error}")),
                Err(SegmentError::Batch(BatchError::Magic(version @ 0..=1))) => {
                    return Err(format!(
                        "{path}: message format {version} is not supported: copy the topic from a running \
                         Kafka cluster"
                    ));
                }
                Err(SegmentError::Batch(why)) => {
                    let damage = format!("{path} is damaged: {why}");
                    // Behind other damage, the positions of the batches are unknown.
                    if !matches!(why, BatchError::Crc { .. }) {
                        self.open = None;
                        self.is_cut = true;
                    }
                    self.damage.get_or_insert(damage);
                }
            }
        }
    }
}

impl OpenSegment {
    fn new(disk: &dyn Disk, path: PathBuf) -> io::Result<OpenSegment> {
        let file = disk.open(&path, Open::Read)?;
        let left = file.len()?;
        Ok(OpenSegment { path, file: BufReader::with_capacity(READ_BYTES, FileCursor { file, at: 0 }), left })
    }

    /// `None` at the end; an inner `None` for a batch that is not wanted.
    fn next(
        &mut self,
        is_wanted: &mut dyn FnMut(&BatchHeader) -> bool,
    ) -> Result<Option<Option<RawBatch>>, SegmentError> {
        if self.left == 0 {
            return Ok(None);
        }
        let have = self.left.min(MAX_BATCH_BYTES as u64) as usize;
        let mut bytes = vec![0; HEADER_LEN.min(have)];
        self.file.read_exact(&mut bytes)?;
        if bytes.iter().all(|byte| *byte == 0) {
            return if self.has_only_zeros()? { Ok(None) } else { Err(BatchError::Length(0).into()) };
        }
        let header = BatchHeader::parse(&bytes)?;
        let size = header.size();
        if size > have {
            return Err(BatchError::Short { need: size, have }.into());
        }
        self.left -= size as u64;
        if !is_wanted(&header) {
            self.file.seek_relative((size - HEADER_LEN) as i64)?;
            return Ok(Some(None));
        }
        bytes.resize(size, 0);
        self.file.read_exact(&mut bytes[HEADER_LEN..])?;
        let batch = RawBatch::first(&bytes.into())?;
        batch.check_crc()?;
        Ok(Some(Some(batch)))
    }

    /// Whether the rest of the file was allocated in advance (`log.preallocate`), but never written.
    fn has_only_zeros(&mut self) -> io::Result<bool> {
        loop {
            let bytes = self.file.fill_buf()?;
            if bytes.is_empty() || bytes.iter().any(|byte| *byte != 0) {
                return Ok(bytes.is_empty());
            }
            let len = bytes.len();
            self.file.consume(len);
        }
    }
}

/// The records of batches from the offset `from` on, as one batch of a producer. A single batch stays compressed,
/// unless some of its records were removed or the log has set their times. `None` if there are no records.
pub fn produced(batches: &[RawBatch], from: i64) -> Result<Option<Prepared>, String> {
    let Some(first @ RawBatch { header, .. }) = batches.first() else { return Ok(None) };
    let attributes = header.attributes;
    let is_whole = header.count == header.last_offset_delta + 1 && header.base_offset >= from;
    let has_own_times =
        attributes.timestamp_type() == TimestampType::CreateTime && !attributes.has_delete_horizon();
    if batches.len() == 1 && is_whole && has_own_times {
        let header = BatchHeader {
            base_offset: 0,
            partition_leader_epoch: LeaderEpoch::NONE,
            attributes: attributes.with_transactional(false),
            ..*header
        };
        return Prepared::sealed(header, first.body()).map(Some).map_err(|error| error.to_string());
    }
    let mut builder = BatchBuilder::new(Compression::from(attributes.codec().unwrap_or(Codec::None)));
    for batch in batches {
        for record in &records(batch, MAX_BATCH_BYTES).map_err(|error| error.to_string())? {
            let record = record.map_err(|error| error.to_string())?;
            if record.offset >= from {
                let headers: Vec<Header<'_>> = record.headers.collect();
                builder.push(record.timestamp, record.key, record.value, &headers);
            }
        }
    }
    if builder.is_empty() {
        return Ok(None);
    }
    builder.finish().map(Some).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use storage::batch::ProducerFields;
    use storage::disk::RealDisk;

    fn batch(value: &str, producer: Option<i64>, offset: i64) -> Vec<u8> {
        let mut builder = BatchBuilder::new(Compression::NONE);
        if let Some(id) = producer {
            builder = builder.producer(ProducerFields { id, epoch: 0, base_sequence: 0 }).transactional();
        }
        builder.push(1, None, Some(value.as_bytes()), &[]);
        placed(builder.finish().unwrap(), offset)
    }

    fn placed(mut batch: Prepared, offset: i64) -> Vec<u8> {
        batch.assign(offset, LeaderEpoch(7));
        batch.to_bytes().to_vec()
    }

    fn end(outcome: Outcome, producer: i64, offset: i64) -> Vec<u8> {
        placed(EndTxn { outcome, coordinator_epoch: LeaderEpoch(0) }.batch(producer, 0, 1).unwrap(), offset)
    }

    /// The committed records, and the damage.
    fn values(dir: &Path, start: i64) -> Result<(Vec<String>, Option<String>), String> {
        let files = PartitionFiles::open(Arc::new(RealDisk), dir, start)?;
        let mut batches = files.batches();
        let mut values = vec![];
        while let Some(stored) = files.next_committed(&mut batches, start)? {
            let bytes = produced(&[stored], start)?.unwrap().to_bytes();
            let batch = RawBatch::first(&bytes).unwrap();
            assert_eq!((batch.header.attributes.is_transactional(), batch.header.base_offset), (false, 0));
            batch.check_crc().unwrap();
            let found = records(&batch, MAX_BATCH_BYTES).unwrap();
            values.extend(
                found.iter().map(|record| String::from_utf8(record.unwrap().value.unwrap().into()).unwrap()),
            );
        }
        Ok((values, batches.damage))
    }

    fn write(dir: &Path, name: &str, parts: &[Vec<u8>]) {
        std::fs::write(dir.join(name), parts.concat()).unwrap();
    }

    #[test]
    fn committed_records_are_read_except_where_files_are_damaged() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        let first = [
            batch("plain", None, 0),
            batch("aborted", Some(1), 1),
            batch("committed", Some(2), 2),
            end(Outcome::Abort, 1, 3),
            batch("next of the first producer", Some(1), 4),
        ];
        let second = [end(Outcome::Commit, 2, 5), end(Outcome::Commit, 1, 6), batch("open", Some(2), 7)];
        write(dir, "00000000000000000000.log", &first);
        write(dir, "00000000000000000005.log", &second);
        let expected = ["plain", "committed", "next of the first producer"];
        assert_eq!(values(dir, 0).unwrap(), (expected.map(String::from).into(), None));
        assert_eq!(values(dir, 2).unwrap().0, expected[1..], "deleted records stay deleted");
        assert_eq!(PartitionFiles::open(Arc::new(RealDisk), dir, 0).unwrap().contents.undecided(), 1);
        let allocated = vec![0; 3 << 20];
        write(dir, "00000000000000000008.log", &[batch("last", None, 8), allocated]);
        let with_last = [&expected[..], &["last"]].concat();
        assert_eq!(
            values(dir, 0).unwrap(),
            (with_last.iter().map(|value| value.to_string()).collect(), None)
        );
        let torn = batch("torn", None, 9);
        write(dir, "00000000000000000008.log", &[batch("last", None, 8), torn[..torn.len() - 1].to_vec()]);
        let (found, damage) = values(dir, 0).unwrap();
        assert_eq!(found, with_last);
        assert!(damage.unwrap().contains("00000000000000000008.log is damaged"));
        let mut changed = first.clone();
        *changed[0].last_mut().unwrap() ^= 1;
        write(dir, "00000000000000000000.log", &changed);
        assert_eq!(values(dir, 0).unwrap().0, with_last[1..], "the records behind a wrong CRC are read");
        let mut old = batch("old", None, 8);
        old[16] = 1;
        write(dir, "00000000000000000008.log", &[old]);
        assert!(values(dir, 0).unwrap_err().contains("message format 1"));
    }

    #[test]
    fn a_damaged_marker_leaves_only_its_own_transaction_undecided() {
        let dir = tempfile::tempdir().unwrap();
        let mut damaged = end(Outcome::Abort, 1, 2);
        *damaged.last_mut().unwrap() ^= 1;
        let parts = [
            batch("first", Some(1), 0),
            batch("of another producer", Some(2), 1),
            damaged,
            batch("second", Some(1), 3),
            end(Outcome::Commit, 1, 4),
            end(Outcome::Commit, 2, 5),
        ];
        write(dir.path(), "00000000000000000000.log", &parts);
        assert_eq!(values(dir.path(), 0).unwrap().0, ["of another producer", "second"]);
        let files = PartitionFiles::open(Arc::new(RealDisk), dir.path(), 0).unwrap();
        assert_eq!(files.contents.undecided(), 1);
        assert!(files.damage.unwrap().contains("is damaged"));
        // Behind a damaged length, the rest of the segment is unknown.
        let mut cut = end(Outcome::Abort, 1, 1);
        cut[8..12].fill(0);
        write(dir.path(), "00000000000000000000.log", &[batch("aborted", Some(1), 0), cut]);
        let next = [batch("second", Some(1), 2), end(Outcome::Commit, 1, 3)];
        write(dir.path(), "00000000000000000002.log", &next);
        assert_eq!(values(dir.path(), 0).unwrap().0, ["second"]);
        assert_eq!(PartitionFiles::open(Arc::new(RealDisk), dir.path(), 0).unwrap().contents.undecided(), 1);
    }

    /// The ends of file names, with the batches in the files.
    type StoredFiles<'a> = &'a [(&'a str, &'a [Vec<u8>])];

    /// The states of an interrupted compaction, by Kafka's cleaner and by that of Drave.
    #[test]
    fn an_interrupted_compaction_is_read_as_a_start_would_complete_it() {
        let old = [batch("a", None, 0), batch("b", None, 1)];
        let new = [batch("b", None, 1)];
        let states: [(StoredFiles<'_>, &[&str]); 6] = [
            (&[("0.log", &old), ("0.log.cleaned", &new)], &["a", "b"]),
            (&[("0.log", &old), ("0.log.swap", &new)], &["b"]),
            (&[("0.log.deleted", &old), ("0.log.swap", &new)], &["b"]),
            (&[("0.log.swap", &new)], &["b"]),
            // The second segment was merged into the first.
            (
                &[("0.log", &old[..1]), ("1.log", &old[1..]), ("0.log.swap", &new), ("1.log.swap", &[])],
                &["b"],
            ),
            // Some files do not have the second suffix yet.
            (
                &[("0.log", &old[..1]), ("1.log", &old[1..]), ("0.log.cleaned", &new), ("1.log.swap", &[])],
                &["a", "b"],
            ),
        ];
        for (files, expected) in states {
            let dir = tempfile::tempdir().unwrap();
            for (name, parts) in files {
                write(dir.path(), &format!("{}{name}", "0".repeat(19)), parts);
            }
            let names: Vec<&str> = files.iter().map(|(name, _)| *name).collect();
            assert_eq!(values(dir.path(), 0).unwrap().0, expected, "{names:?}");
        }
    }
}
