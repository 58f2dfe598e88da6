//! Files in a partition directory that hold one offset. Kafka and earlier releases ignore them.

use std::io;

use super::Offset;
use crate::dirs::read_text;
use crate::disk::{is_damaged, replace_file};
use crate::segment::directory::{Directory, if_exists};

/// The name of the file. It contains the offset twice, which reveals damage.
#[derive(Clone, Copy, Debug)]
pub(super) struct OffsetMark(pub &'static str);

impl OffsetMark {
    /// See `purged`.
    pub(crate) const PURGED_END: OffsetMark = OffsetMark("drave-purged-end");
    pub(crate) const CLEANER_END: OffsetMark = OffsetMark("drave-cleaner-end");
    pub(crate) const OF_COMPACTION: [OffsetMark; 2] = [OffsetMark::PURGED_END, OffsetMark::CLEANER_END];
    /// The offset at which recovery last truncated the log although intact batches followed.
    pub(crate) const INTACT_CUT: OffsetMark = OffsetMark("drave-intact-cut");

    /// `None` without the file, and `Offset::MAX` if it is damaged.
    pub fn read(self, dir: &Directory) -> io::Result<Option<Offset>> {
        match dir.files().with_free_descriptors(|| read_text(dir.disk(), &dir.join(self.0))) {
            Err(error) if is_damaged(&error) => Ok(Some(Offset::MAX)),
            text => Ok(text?.map(|text| parse(&text).unwrap_or(Offset::MAX))),
        }
    }

    /// Replaces the file durably.
    pub fn write(self, dir: &Directory, offset: Offset) -> io::Result<()> {
        let text = format!("{offset} {offset}\n");
        dir.files().with_free_descriptors(|| replace_file(dir.disk(), &dir.join(self.0), text.as_bytes()))
    }

    /// Removes the file durably, if it exists.
    pub fn remove(self, dir: &Directory) -> io::Result<()> {
        if_exists(dir.remove_file(self.0))?.map_or(Ok(()), |()| dir.sync())
    }
}

fn parse(text: &str) -> Option<Offset> {
    text.trim_end().split_once(' ').filter(|(first, second)| first == second)?.0.parse().ok()
}
