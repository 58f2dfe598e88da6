//! The list of a log's segments, which reveals missing and short files without a read of the records.
//!
//! ```text
//!   CRC of the other lines
//!   BASE END BYTES FLAGS INDEX_CRC TXNINDEX_CRC LATEST_TIMESTAMP ITS_OFFSET      `-` stands for an unknown value
//! ```
//! The list follows changes of the log with the next sync. A difference is therefore only a suspicion, which an
//! inspection of the segment settles. Nothing else reveals a missing first segment, so the files of removed segments
//! are unlinked only once the list no longer names them.

use std::fmt::Display;
use std::io::{self, IoSlice};
use std::sync::atomic::Ordering;

use super::Offset;
use super::shared::Shared;
use super::view::LogView;
use crate::disk::{DiskErrorKind, FileSlice, Open, classify_error, is_damaged, replace_file};
use crate::index::TimeEntry;
use crate::segment::Segment;
use crate::segment::directory::{Directory, if_exists};
use crate::segment::health::{AbortedIndex, Traits};

/// Kafka and earlier releases delete a file with such a name at startup, so they cannot leave an outdated list.
pub const SEGMENT_LIST: &str = "09223372036854775807.segments.deleted";
/// Enough for more than half a million segments.
const MAX_LIST_BYTES: u64 = 64 << 20;
/// Scanning a smaller active segment for its latest timestamp costs less than syncing a list at shutdown.
const MIN_LISTED_ACTIVE_BYTES: u64 = 4 << 20;

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct SegmentList {
    /// By base offset.
    pub rows: Vec<Row>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Row {
    pub base: Offset,
    end: Offset,
    len: u64,
    traits: Traits,
    latest: Option<TimeEntry>,
}

impl SegmentList {
    /// Lists the active segment only if it has something to check, so that most small logs need no list.
    fn of(view: &LogView, is_closed: bool) -> SegmentList {
        let row = |nth: usize| {
            let segment = &view.segments[nth];
            let traits = Traits { is_suspect: segment.needs_repair(), ..segment.traits() };
            let (end, len) = (view.end_offset_of(nth), view.len_of(nth));
            Row { base: segment.base_offset(), end, len, traits, latest: segment.verified_latest() }
        };
        let mut rows: Vec<Row> = (0..view.segments.len()).map(row).collect();
        rows.pop_if(|active| {
            let keeps_timestamp =
                is_closed && active.latest.is_some() && active.len >= MIN_LISTED_ACTIVE_BYTES;
            !keeps_timestamp && matches!(active.traits.aborted, AbortedIndex::Unknown | AbortedIndex::EMPTY)
        });
        SegmentList { rows }
    }

    /// `None` if the file is damaged. A missing file is an empty list.
    pub fn read(dir: &Directory) -> io::Result<Option<SegmentList>> {
        let opened =
            dir.files().with_free_descriptors(|| dir.disk().open(&dir.join(SEGMENT_LIST), Open::Read));
        let Some(file) = if_exists(opened)? else { return Ok(Some(SegmentList::default())) };
        match (FileSlice { len: file.len()?.min(MAX_LIST_BYTES) as usize, file, at: 0 }).read() {
            Err(error) if is_damaged(&error) => Ok(None),
            read => Ok(SegmentList::parse(&read?)),
        }
    }

    fn parse(bytes: &[u8]) -> Option<SegmentList> {
        let (crc, rows) = str::from_utf8(bytes).ok()?.split_once('\n')?;
        let rows = Some(rows).filter(|rows| crc.parse() == Ok(crc32c::crc32c(rows.as_bytes())))?;
        Some(SegmentList { rows: rows.lines().map(Row::parse).collect::<Option<_>>()? })
    }

    fn lines(&self) -> String {
        self.rows.iter().map(Row::line).collect()
    }

    fn text(&self) -> String {
        format!("{}\n{}", self.crc(), self.lines())
    }

    /// 0 for an empty list.
    pub fn crc(&self) -> u64 {
        crc32c::crc32c(self.lines().as_bytes()).into()
    }

    /// Returns the CRC of the stored list. A full disk is left without one, so that retention can go on.
    pub fn write(&self, dir: &Directory) -> io::Result<u64> {
        if !self.rows.is_empty() {
            let (path, text) = (dir.join(SEGMENT_LIST), self.text());
            match dir.files().with_free_descriptors(|| replace_file(dir.disk(), &path, text.as_bytes())) {
                Err(error) if classify_error(&error) == DiskErrorKind::Full => {}
                written => return written.map(|()| self.crc()),
            }
        }
        if_exists(dir.remove_file(SEGMENT_LIST))?;
        Ok(0)
    }

    /// The listed base offset of the segment after the one at `base`.
    pub fn end_of(&self, base: Offset) -> Option<Offset> {
        self.rows.iter().find(|row| row.base == base).map(|row| row.end)
    }

    /// Passes the listed state to a segment that was found on disk. `next` is the base offset of the following one.
    pub fn apply(&self, segment: &Segment, next: Option<Offset>) {
        let Ok(nth) = self.rows.binary_search_by_key(&segment.base_offset(), |row| row.base) else { return };
        let row = self.rows[nth];
        if row.traits.is_being_replaced {
            segment.health.lock().traits.ends_exactly = row.traits.ends_exactly;
            return;
        }
        let has_successor = next.is_none_or(|next| next == row.end);
        let mut traits = Traits::default();
        if row.len == segment.len() {
            traits = row.traits;
            row.latest.into_iter().for_each(|latest| segment.observe_timestamp(latest));
        }
        if row.len != segment.len() || !has_successor {
            (traits.is_suspect, traits.ends_exactly) = (true, true);
            traits.may_lack_successor |= !has_successor;
        }
        segment.health.lock().traits = traits;
    }
}

impl Row {
    fn line(&self) -> String {
        let Row { base, end, len, traits, latest } = self;
        let flags = [
            ('e', traits.ends_exactly),
            ('g', traits.indexes_gaps),
            ('s', traits.is_suspect),
            ('m', traits.may_lack_successor),
            ('t', traits.aborted == AbortedIndex::Invalid),
            ('r', traits.is_being_replaced),
        ];
        let flags: String = flags.iter().map(|(flag, is_set)| if *is_set { *flag } else { '-' }).collect();
        let index = field(traits.index_crc);
        let aborted = field(if let AbortedIndex::Crc(crc) = traits.aborted { Some(crc) } else { None });
        let (timestamp, offset) = latest.map(|latest| (latest.timestamp, latest.offset)).unzip();
        format!("{base} {end} {len} {flags} {index} {aborted} {} {}\n", field(timestamp), field(offset))
    }

    /// Later releases may add flags and fields.
    fn parse(line: &str) -> Option<Row> {
        let fields: Vec<&str> = line.split(' ').collect();
        let [base, end, len, flags, index, aborted, timestamp, offset] = fields.first_chunk()?;
        let aborted = aborted.parse().map_or(AbortedIndex::Unknown, AbortedIndex::Crc);
        let traits = Traits {
            ends_exactly: flags.contains('e'),
            indexes_gaps: flags.contains('g'),
            is_suspect: flags.contains('s'),
            may_lack_successor: flags.contains('m'),
            is_being_replaced: flags.contains('r'),
            index_crc: index.parse().ok(),
            aborted: if flags.contains('t') { AbortedIndex::Invalid } else { aborted },
        };
        let latest = timestamp.parse().ok().zip(offset.parse().ok());
        let latest = latest.map(|(timestamp, offset)| TimeEntry { timestamp, offset });
        Some(Row { base: base.parse().ok()?, end: end.parse().ok()?, len: len.parse().ok()?, traits, latest })
    }
}

fn field(value: Option<impl Display>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

impl Shared {
    /// Makes the list match the published view. Blocks.
    pub(crate) fn store_list(&self) -> io::Result<()> {
        let _between_syncs = self.between_syncs();
        self.store_list_in_sync()
    }

    /// Creates the first list without waiting for the disk. The next sync replaces it, and reports any error.
    pub(crate) fn start_list(&self) {
        let view = self.view();
        let claim = || self.list_crc.compare_exchange(0, u64::MAX, Ordering::SeqCst, Ordering::SeqCst);
        if view.segments.len() > 1
            && claim().is_ok()
            && let Ok(file) = self.dir.disk().open(&self.dir.join(SEGMENT_LIST), Open::CreateNew)
        {
            let _ = file.write_at(&[IoSlice::new(SegmentList::of(&view, false).text().as_bytes())], 0);
        }
    }

    /// The caller excludes other syncs.
    pub(crate) fn store_list_in_sync(&self) -> io::Result<()> {
        self.replace_list(&SegmentList::of(&self.view(), false))
    }

    /// Like [`Self::store_list`], after the last append. Also lists the latest timestamp of a large active segment.
    pub(crate) fn store_final_list(&self) -> io::Result<()> {
        let _between_syncs = self.between_syncs();
        self.replace_list(&SegmentList::of(&self.view(), true))
    }

    /// Call this before all segments are replaced by a later one. The row of a segment that was truncated earlier would
    /// pass for a missing first segment.
    pub(crate) fn remove_list(&self) -> io::Result<()> {
        let _between_syncs = self.between_syncs();
        self.replace_list(&SegmentList::default())
    }

    fn replace_list(&self, list: &SegmentList) -> io::Result<()> {
        // The files of a failed log may belong to its successor by now.
        if !self.has_failed() && list.crc() != self.list_crc.load(Ordering::SeqCst) {
            self.list_crc.store(u64::MAX, Ordering::SeqCst);
            let crc = list.write(&self.dir).inspect_err(|error| self.replacement_failed(error))?;
            self.list_crc.store(crc, Ordering::SeqCst);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_flipped_bit_and_every_truncation_of_a_list_is_detected() {
        let traits = Traits { indexes_gaps: true, aborted: AbortedIndex::Crc(7), ..Traits::default() };
        let latest = Some(TimeEntry { timestamp: -1, offset: 9 });
        let list = SegmentList { rows: vec![Row { base: 5, end: 10, len: 300, traits, latest }] };
        assert_eq!(list.lines(), "5 10 300 -g---- - 7 -1 9\n");
        let bytes = list.text().into_bytes();
        assert_eq!(SegmentList::parse(&bytes), Some(list));
        for bit in 0..8 * bytes.len() {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!((SegmentList::parse(&flipped), SegmentList::parse(&bytes[..bit / 8])), (None, None));
        }
    }
}
