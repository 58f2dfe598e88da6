//! Reads that bypass the page cache (O_DIRECT). A consumer or follower that catches up reads each byte of a long log
//! once. In the page cache this data would evict hot data, and managing its pages costs time.

use std::fs;
use std::num::NonZeroU64;
use std::os::fd::{AsRawFd, OwnedFd};

use bytes::Bytes;
use parking_lot::Mutex;
use rustix::fs::{Advice, Mode, OFlags, fadvise, open};
use rustix::io::{Errno, pread, retry_on_intr};

use super::optional::Optional;
use super::read_buffer::ReadBuffer;

/// Direct reads require positions, lengths and buffers that are multiples of the device's block size, which is at most
/// this.
const BLOCK: usize = 4096;
/// Limit of one read in bytes, besides the partial blocks at both ends.
pub const MAX_READ_BYTES: usize = 1 << 20;
/// Limit of buffers in use by all readers, because slow clients may hold them for long.
const MAX_BUFFERS: usize = 16;
/// Number of free buffers kept for later reads.
const MAX_FREE_BUFFERS: usize = 4;

static BUFFERS: BufferPool = BufferPool(Mutex::new(PoolState { in_use: 0, free: Vec::new() }));

struct BufferPool(Mutex<PoolState>);

struct PoolState {
    in_use: usize,
    free: Vec<ReadBuffer>,
}

/// A buffer that returns to the pool when it is dropped.
struct PooledBuffer {
    memory: Option<ReadBuffer>,
    pool: &'static BufferPool,
}

/// The requested bytes within a buffer of whole blocks.
struct BlockRange {
    buffer: PooledBuffer,
    from: usize,
    len: usize,
}

/// Reads `len` bytes from `at`, at most [`MAX_READ_BYTES`]. Returns `None` if direct reads are unsupported or fail, or
/// too many buffers are in use. The caller must then use a normal read, which reports any error.
pub(super) fn read(file: &fs::File, at: u64, len: usize, direct: &Optional) -> Option<Bytes> {
    if direct.is_unsupported() {
        return None;
    }
    read_blocks(at, len, |blocks, at, needed| {
        direct.call(|| fill(&reopen(file, OFlags::DIRECT)?, blocks, at, needed))?.ok()
    })
}

/// Like [`read`], for a file that receives appends. A direct read holds the inode's lock until the device responds, so
/// producers would wait for the disk. This one passes through the page cache, without readahead, and drops the pages.
pub(super) fn read_beside_appends(file: &fs::File, at: u64, len: usize) -> Option<Bytes> {
    read_blocks(at, len, |blocks, at, needed| {
        let file = reopen(file, OFlags::empty()).ok()?;
        fadvise(&file, 0, None, Advice::Random).ok()?;
        let filled = fill(&file, blocks, at, needed);
        filled.and(fadvise(&file, at, NonZeroU64::new(blocks.len().max(1) as u64), Advice::DontNeed)).ok()
    })
}

fn read_blocks(at: u64, len: usize, fill: impl FnOnce(&mut [u8], u64, usize) -> Option<()>) -> Option<Bytes> {
    let from = (at % BLOCK as u64) as usize;
    let blocks = (from + len).next_multiple_of(BLOCK);
    let mut buffer = (len <= MAX_READ_BYTES).then(|| BUFFERS.acquire())??;
    let memory = buffer.memory.as_mut()?;
    let range = memory.range_for(blocks);
    fill(&mut memory.0[range.clone()], at - from as u64, from + len)?;
    Some(Bytes::from_owner(BlockRange { buffer, from: range.start + from, len }))
}

/// Opens the file again, because flags and advice apply to the open file, not to a single call.
fn reopen(file: &fs::File, flags: OFlags) -> Result<OwnedFd, Errno> {
    let path = format!("/proc/self/fd/{}", file.as_raw_fd());
    open(path, OFlags::RDONLY | OFlags::CLOEXEC | flags, Mode::empty())
}

/// Reads whole blocks until `needed` bytes are available.
fn fill(file: &OwnedFd, blocks: &mut [u8], at: u64, needed: usize) -> Result<(), Errno> {
    let mut done = 0;
    while done < needed {
        let read = retry_on_intr(|| pread(file, &mut blocks[done..], at + done as u64))?;
        done += read;
        if read == 0 || done < needed && !done.is_multiple_of(BLOCK) {
            // The file is too short.
            return Err(Errno::NODATA);
        }
    }
    Ok(())
}

impl BufferPool {
    fn acquire(&'static self) -> Option<PooledBuffer> {
        let mut state = self.0.lock();
        if state.in_use == MAX_BUFFERS {
            return None;
        }
        let memory = match state.free.pop() {
            Some(memory) => memory,
            None => ReadBuffer::new()?,
        };
        state.in_use += 1;
        Some(PooledBuffer { memory: Some(memory), pool: self })
    }
}

impl Drop for PooledBuffer {
    fn drop(&mut self) {
        let mut state = self.pool.0.lock();
        state.in_use -= 1;
        if state.free.len() < MAX_FREE_BUFFERS {
            state.free.extend(self.memory.take());
        }
    }
}

impl AsRef<[u8]> for BlockRange {
    fn as_ref(&self) -> &[u8] {
        let memory = self.buffer.memory.as_ref().map(|memory| &memory.0[..]).unwrap_or_default();
        memory.get(self.from..self.from + self.len).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::skipped;
    use std::io::Write;

    /// A file whose bytes depend on their position.
    fn file(len: usize) -> (fs::File, Vec<u8>) {
        let content: Vec<u8> = (0..len).map(|at| (at / 7) as u8).collect();
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(&content).unwrap();
        (file, content)
    }

    /// A single test, because the buffers are counted for the whole process.
    #[test]
    fn direct_reads_return_any_range_and_limit_the_buffers() {
        let (file, content) = file(3 * MAX_READ_BYTES + 100);
        let direct = Optional::default();
        let read = |file, at, len| super::read(file, at, len, &direct);
        if reopen(&file, OFlags::DIRECT).is_err() {
            return skipped("this file system does not support O_DIRECT");
        }
        let end = content.len() as u64;
        for (at, len) in [
            (0, 1),
            (1, BLOCK),
            (4095, 2),
            (777, MAX_READ_BYTES),
            (4096, MAX_READ_BYTES),
            (end - 100, 100),
            (end - 1, 1),
        ] {
            let read = read(&file, at, len).expect("a part of the file");
            assert!(read == content[at as usize..at as usize + len], "{len} bytes from {at}");
            assert!(read_beside_appends(&file, at, len) == Some(read), "{len} bytes from {at}");
        }
        assert_eq!(read(&file, end - 10, 11), None, "beyond the end of the file");
        assert_eq!(read(&file, end + 10_000, 1), None);
        assert_eq!(read(&file, 0, MAX_READ_BYTES + 1), None, "above the limit of one read");
        let mut held: Vec<Bytes> = (0..MAX_BUFFERS).map_while(|_| read(&file, 5, 10)).collect();
        assert_eq!(held.len(), MAX_BUFFERS);
        assert_eq!(read(&file, 5, 10), None);
        held.pop();
        let again = read(&file, 6, 10).expect("a buffer was released");
        assert!(again == content[6..16] && held.iter().all(|held| *held == content[5..15]));
        drop((held, again));
        assert_eq!(BUFFERS.0.lock().free.len(), MAX_FREE_BUFFERS);
    }
}
