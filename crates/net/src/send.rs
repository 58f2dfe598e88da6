//! Writes response chunks to a socket: memory with vectored writes, segment files with sendfile, or with reads and
//! writes if they are short or sendfile does not work. Each packet wakes up the client, so that a short response should
//! be one.

use std::collections::VecDeque;
use std::io::{self, IoSlice};

use bytes::{Buf, Bytes};
use rustix::io::Errno;
use storage::disk::{FileSlice, MOST_LOADED, is_unsupported, without_blocking};

use transport::tls::Output;
use transport::wire::ResponseChunk;

/// The most chunks of memory in one system call.
const MAX_IO_SLICES: usize = 64;
/// The most bytes of a file in one system call, so that a fast client does not block the thread for others.
const MAX_SENDFILE: usize = MOST_LOADED;
/// Shorter file ranges are sent without a check whether they are in the page cache.
const MIN_CACHE_CHECK: usize = 64 << 10;
/// Up to this length, copying a file range costs less than a call of sendfile and corking the socket.
const MAX_COPIED: usize = 8 << 10;
/// Longer file ranges are sent without corking the socket. They take many packets anyway, and BBR congestion control
/// delays those of a corked socket by timers, which take a tenth of the time of a response of 1 MiB.
const MAX_CORKED: usize = 64 << 10;
/// A socket buffer of the kernel has up to 17 fragments: bytes from memory take one, and each page of a file another.
const PAGES_AFTER_MEMORY: usize = 16;
/// The smallest size of a page, in bytes.
const PAGE: usize = 4096;
/// The bytes read at a time if sendfile does not work.
const COPY_BYTES: usize = 64 * 1024;

/// Corks a socket from the first call of [`Cork::set`] until it is dropped, and tracks the bytes that it holds back.
pub(super) struct Cork<'a> {
    socket: Output<'a>,
    is_set: bool,
    /// The last call has sent memory, which waits for the file after it.
    holds_memory: bool,
}

impl Cork<'_> {
    pub fn new(socket: Output<'_>) -> Cork<'_> {
        Cork { socket, is_set: false, holds_memory: false }
    }

    fn set(&mut self) {
        if !self.is_set {
            // Otherwise the response takes more packets.
            self.is_set = self.socket.set_corked(true).is_ok();
        }
    }
}

impl Drop for Cork<'_> {
    fn drop(&mut self) {
        if self.is_set {
            // Fails only if the connection is broken.
            let _ = self.socket.set_corked(false);
        }
    }
}

/// Replaces the front of `chunks` with the same bytes in memory.
pub(super) fn replace_front(chunks: &mut VecDeque<ResponseChunk>, loaded: Bytes) {
    consume(chunks, loaded.len());
    chunks.push_front(ResponseChunk::Bytes(loaded));
}

/// The range that must be read from disk before the next system call, so that other connections of the thread do not
/// wait for it. Ranges of up to `cached_len` bytes are known to be in the page cache.
pub(super) fn uncached(
    socket: Output<'_>,
    chunks: &VecDeque<ResponseChunk>,
    cached_len: usize,
) -> Option<FileSlice> {
    let Some(ResponseChunk::File(slice)) = chunks.front() else { return None };
    let len = slice.len.min(MAX_SENDFILE);
    // The check takes time for each page, and is repeated before each part that is copied. It includes a last
    // part that is too short for a check of its own.
    let next_len = if socket.supports_sendfile() { len } else { len.min(COPY_BYTES + MIN_CACHE_CHECK) };
    let is_uncached = len >= MIN_CACHE_CHECK && len > cached_len && !slice.file.is_cached(slice.at, next_len);
    is_uncached.then(|| FileSlice { len, ..slice.clone() })
}

/// Sends the front of `chunks` with one system call and returns the number of bytes. Fails with `WouldBlock` if the
/// socket is full, and with `UnexpectedEof` if a file is shorter than its slice or the disk fails. `chunks` must not be
/// empty.
pub(super) fn send_some(cork: &mut Cork<'_>, chunks: &mut VecDeque<ResponseChunk>) -> io::Result<usize> {
    copy_short_ranges(chunks);
    let socket = cork.socket;
    let has_more = chunks.len() > 1;
    if let Some(ResponseChunk::File(slice)) = chunks.front_mut() {
        if has_more && slice.len <= MAX_CORKED {
            cork.set();
        }
        let shares_packet = std::mem::take(&mut cork.holds_memory) && !cork.is_set;
        let max_len = if shares_packet { first_packet_len(slice.at) } else { MAX_SENDFILE };
        if let Some(sent) = send_file(socket, slice, max_len)? {
            consume(chunks, sent);
            return Ok(sent);
        }
        let part = read_part(slice)?;
        chunks.push_front(ResponseChunk::Bytes(part));
    }
    let sent = send_memory(socket, chunks)?;
    consume(chunks, sent);
    cork.holds_memory = true;
    Ok(sent)
}

/// The bytes of a file from position `at` on that fit into a packet after bytes from memory. If a packet runs out of
/// fragments during a call, the kernel sends it only together with the next one. TCP pacing then delays that one by a
/// timer, which costs more than another call.
fn first_packet_len(at: u64) -> usize {
    PAGES_AFTER_MEMORY * PAGE - (at % PAGE as u64) as usize
}

/// Copies short file ranges into memory, so that they are sent in one call with the chunks around them. Ranges that are
/// not in the page cache, or cannot be read, remain.
fn copy_short_ranges(chunks: &mut VecDeque<ResponseChunk>) {
    let mut room = COPY_BYTES;
    for chunk in chunks.iter_mut().take(MAX_IO_SLICES) {
        let ResponseChunk::File(slice) = chunk else { continue };
        if slice.len > MAX_COPIED.min(room) {
            return;
        }
        room -= slice.len;
        let Some(Ok(copy)) = without_blocking(|| slice.read()) else { return };
        *chunk = ResponseChunk::Bytes(copy.into());
    }
}

/// Sends the front of `slice` with sendfile and returns the number of bytes, or `None` if that fails. An error may come
/// from the disk or from the socket; the caller reads and sends the same bytes, which shows which one failed.
fn send_file(socket: Output<'_>, slice: &FileSlice, max_len: usize) -> io::Result<Option<usize>> {
    let Some(fd) = slice.file.fd().filter(|_| socket.supports_sendfile()) else { return Ok(None) };
    match socket.send_file(fd, slice.at, slice.len.min(max_len)) {
        Ok(0) => Err(io::ErrorKind::UnexpectedEof.into()),
        Ok(sent) => Ok(Some(sent)),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Err(error),
        Err(error) => {
            if Errno::from_io_error(&error).is_some_and(is_unsupported) {
                slice.file.set_unsendable();
            }
            Ok(None)
        }
    }
}

/// Reads and removes the front of `slice`.
fn read_part(slice: &mut FileSlice) -> io::Result<Bytes> {
    let mut part = vec![0; slice.len.min(COPY_BYTES)];
    slice.file.read_exact_at(&mut part, slice.at).map_err(cut_off)?;
    slice.at += part.len() as u64;
    slice.len -= part.len();
    Ok(part.into())
}

/// The connection closes in the middle of the response. It logs errors of the kind `UnexpectedEof` as warnings.
fn cut_off(error: io::Error) -> io::Error {
    io::Error::new(
        io::ErrorKind::UnexpectedEof,
        format!("response truncated; reading its records failed: {error}"),
    )
}

fn send_memory(socket: Output<'_>, chunks: &VecDeque<ResponseChunk>) -> io::Result<usize> {
    let mut pieces = [IoSlice::new(&[]); MAX_IO_SLICES];
    let mut count = 0;
    for (piece, chunk) in pieces.iter_mut().zip(chunks) {
        let ResponseChunk::Bytes(bytes) = chunk else { break };
        *piece = IoSlice::new(bytes);
        count += 1;
    }
    // If a file follows, the kernel waits for its data: the client gets both in one segment.
    socket.send_memory(&pieces[..count], chunks.len() > count)
}

/// Removes `sent` bytes and empty chunks from the front.
fn consume(chunks: &mut VecDeque<ResponseChunk>, mut sent: usize) {
    while let Some(chunk) = chunks.front_mut() {
        let len = chunk.len();
        if sent < len {
            skip(chunk, sent);
            return;
        }
        sent -= len;
        chunks.pop_front();
    }
}

fn skip(chunk: &mut ResponseChunk, bytes: usize) {
    match chunk {
        ResponseChunk::Bytes(rest) => rest.advance(bytes),
        ResponseChunk::File(slice) => {
            slice.at += bytes as u64;
            slice.len -= bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;
    use storage::testing::skipped;

    use storage::disk::fault::{Errno, Fault, FaultDisk, Op, When};
    use storage::disk::sandbox::{Call, refuse};
    use storage::disk::{Disk, File, Open, RealDisk};
    use tokio::runtime::Builder;

    use super::*;
    use crate::tests::service::{Client, TestService, in_time, serve, settings};

    const LEN: usize = 300_000;

    fn a_file(disk: &dyn Disk, dir: &Path) -> Arc<dyn File> {
        disk.create_dir(dir).unwrap();
        let file = disk.open(&dir.join("0.log"), Open::Create).unwrap();
        file.write_at(&[IoSlice::new(&content())], 0).unwrap();
        file
    }

    fn content() -> Vec<u8> {
        (0..LEN).map(|at| (at / 7) as u8).collect()
    }

    /// The bytes of a file that a client receives; `None` if the connection closes.
    async fn received(file: Arc<dyn File>) -> Option<Bytes> {
        let service =
            TestService { file: Some(FileSlice { file, at: 0, len: LEN }), ..TestService::default() };
        let (_server, address) = serve(settings(), &service);
        in_time(Client::connect(address).await.call(1, b"f")).await
    }

    #[test]
    fn the_first_packet_of_a_range_touches_sixteen_pages() {
        for at in [0, 1, 4095, 4096, 1_000_000] {
            let end = at + first_packet_len(at as u64);
            assert_eq!((end % PAGE, end / PAGE - at / PAGE), (0, 16), "from {at}");
        }
    }

    #[test]
    fn files_are_read_and_written_if_sendfile_fails() {
        let dir = tempfile::tempdir().unwrap();
        for (errno, is_remembered) in [
            (Errno::NOSYS, true),
            (Errno::PERM, true),
            (Errno::INVAL, true),
            (Errno::OPNOTSUPP, true),
            (Errno::IO, false),
        ] {
            let in_sandbox = || {
                let refused = refuse(&[(Call::SENDFILE, errno)]);
                refused.map(|()| check_without_sendfile(dir.path(), errno, is_remembered))
            };
            if let Err(error) = std::thread::scope(|scope| scope.spawn(in_sandbox).join().unwrap()) {
                return skipped(format!("no seccomp filters here: {error}"));
            }
        }
    }

    fn check_without_sendfile(dir: &Path, errno: Errno, is_remembered: bool) {
        let file = a_file(&RealDisk, dir);
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        let received = runtime.block_on(received(file.clone())).expect("a response");
        assert!(received[..LEN] == content(), "{errno}");
        assert_eq!(file.fd().is_none(), is_remembered, "{errno}");
    }

    #[tokio::test]
    async fn a_disk_error_during_a_response_names_the_file() {
        let disk = FaultDisk::new(1);
        let file = a_file(&disk, Path::new("/data"));
        disk.inject(Fault { op: Op::Read, under: "/data".into(), when: When::From(1), errno: Errno::IO });
        let error = read_part(&mut FileSlice { file: file.clone(), at: 0, len: LEN }).unwrap_err();
        // The connection logs errors of this kind.
        assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
        assert!(error.to_string().contains("/data/0.log: Input/output error"), "{error}");
        assert_eq!(received(file).await, None);
    }
}
