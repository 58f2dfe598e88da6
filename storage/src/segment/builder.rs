//! Writes a segment under temporary names, for compaction and repair.

use std::io::{self, IoSlice};
use std::sync::Arc;

use super::Segment;
use super::directory::Directory;
use crate::batch::BatchHeader;
use crate::disk::{File, Open};
use crate::log::{LogConfig, Offset};
use crate::time::Wall;

/// Bytes collected for one write.
const WRITE_BYTES: usize = 1 << 20;

#[derive(Debug)]
pub(crate) struct SegmentBuilder {
    pub segment: Segment,
    file: Arc<dyn File>,
    /// The end of the segment, not written yet.
    buffer: Vec<u8>,
    index_interval: u32,
    bytes_since_index: u64,
}

impl SegmentBuilder {
    pub fn create(
        dir: &Arc<Directory>,
        base: Offset,
        suffix: &'static str,
        config: &LogConfig,
    ) -> io::Result<SegmentBuilder> {
        let segment = Segment::with_suffix(dir.clone(), base, 0, suffix);
        let file = segment.open(Open::Create)?;
        file.set_len(0)?;
        segment.start_indexes(config.segment_index_bytes as usize);
        let (buffer, index_interval) = (Vec::with_capacity(WRITE_BYTES), config.index_interval_bytes);
        Ok(SegmentBuilder { segment, file, buffer, index_interval, bytes_since_index: 0 })
    }

    pub fn push(&mut self, header: &BatchHeader, bytes: &[u8]) -> io::Result<()> {
        let at = self.segment.len();
        self.push_bytes(bytes)?;
        self.segment.add_batch(header, at, &mut self.bytes_since_index, self.index_interval);
        Ok(())
    }

    pub(crate) fn push_bytes(&mut self, bytes: &[u8]) -> io::Result<()> {
        if self.buffer.len() + bytes.len() > WRITE_BYTES {
            self.write()?;
        }
        self.buffer.extend_from_slice(bytes);
        self.segment.set_len(self.segment.len() + bytes.len() as u64);
        Ok(())
    }

    fn write(&mut self) -> io::Result<()> {
        let at = self.segment.len() - self.buffer.len() as u64;
        self.file.write_at(&[IoSlice::new(&self.buffer)], at)?;
        self.buffer.clear();
        Ok(())
    }

    /// Makes the files durable. Returns the segment that they become with their final names. Records without a
    /// timestamp expire by the modification time, so the old one is kept.
    pub fn finish(mut self, modified: Option<Wall>) -> io::Result<Arc<Segment>> {
        self.write()?;
        modified.map(|time| self.file.set_modified(time)).transpose()?;
        self.file.sync()?;
        let built = self.segment;
        built.write_indexes(true)?.iter().try_for_each(|index| index.sync())?;
        let sealed = Segment::new(built.dir.clone(), built.base_offset, built.len());
        Ok(Arc::new(Segment { health: built.health, latest: built.latest, ..sealed }))
    }
}
