//! Receives the frames of another node. The buffer is kept, because such connections are few and busy.

use std::io;
use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use common::seam::net;
use tokio::io::AsyncReadExt;

use crate::tls::OwnedInput;

/// Bytes of buffer for the first read. Small frames arrive whole.
pub const MIN_BUFFER: usize = 4 * 1024;
/// Bytes of buffer that are kept for the next frame.
pub const MAX_KEPT_BUFFER: usize = 1 << 20;
/// The memory of a longer frame is allocated in steps, as its bytes arrive.
const MAX_RESERVED: usize = 256 << 20;

/// The receiving side of a connection.
#[derive(Debug)]
pub struct FrameInput {
    input: OwnedInput,
    /// Reused once no part of the previous frame is referenced.
    buffer: BytesMut,
    /// Expected size of the next frame, in bytes.
    expected: usize,
    /// The lengths that a frame may have.
    valid_lens: RangeInclusive<usize>,
}

impl FrameInput {
    /// `received` are the bytes that were read from `input` already.
    pub fn new(input: OwnedInput, received: &[u8], valid_lens: RangeInclusive<usize>) -> FrameInput {
        FrameInput { input, buffer: received.into(), expected: MIN_BUFFER, valid_lens }
    }

    /// Lets [`FrameInput::receive_blocking`] wait for about `limit`. Returns false if the connection uses TLS, or the
    /// present task shares its thread.
    pub fn allow_blocking(&self, limit: Duration) -> bool {
        matches!(&self.input, OwnedInput::Plain(input) if net::allow_blocking(input, limit))
    }

    /// Whether all of the next frame has arrived.
    pub fn has_frame(&self) -> bool {
        self.next_size().is_ok_and(|size| size.is_some_and(|size| self.buffer.len() >= size))
    }

    /// The next frame, without its length, if all of it has arrived.
    pub fn buffered(&mut self) -> io::Result<Option<Bytes>> {
        let Some(size) = self.next_size()?.filter(|size| self.buffer.len() >= *size) else { return Ok(None) };
        self.buffer.advance(4);
        let frame = self.buffer.split_to(size - 4).freeze();
        self.adapt_buffer(size);
        Ok(Some(frame))
    }

    /// Waits for more bytes, after [`FrameInput::buffered`] has returned `None`. Nothing is lost if this is cancelled.
    pub async fn receive(&mut self) -> io::Result<()> {
        self.reserve()?;
        let received = self.input.read_buf(&mut self.buffer).await;
        has_received(received).map(drop)
    }

    /// Like [`FrameInput::receive`], but waits in the system call. Returns false if no bytes have arrived in time.
    pub fn receive_blocking(&mut self) -> io::Result<bool> {
        self.reserve()?;
        let OwnedInput::Plain(input) = &self.input else { return Ok(false) };
        has_received(net::receive_blocking(input, &mut self.buffer))
    }

    /// Keeps the next [`FrameInput::receive`] from waiting in the system call.
    pub fn avoid_blocking(&self) {
        if let OwnedInput::Plain(input) = &self.input {
            net::forget_outdated_readiness(input);
        }
    }

    /// Makes room for the rest of the next frame.
    fn reserve(&mut self) -> io::Result<()> {
        if self.buffer.is_empty() {
            // Returns to the start of the memory, which is likely to be in the processor's cache.
            let _ = self.buffer.try_reclaim(self.buffer.capacity() + 1);
        }
        let missing = self.next_size()?.map_or(self.expected, |size| size.saturating_sub(self.buffer.len()));
        self.buffer.reserve(missing.min(MAX_RESERVED - self.buffer.len() % MAX_RESERVED));
        Ok(())
    }

    /// The size of the next frame with its length, once that has arrived.
    fn next_size(&self) -> io::Result<Option<usize>> {
        let Some(len) = self.buffer.first_chunk().map(|len| i32::from_be_bytes(*len)) else {
            return Ok(None);
        };
        match usize::try_from(len) {
            Ok(len) if self.valid_lens.contains(&len) => Ok(Some(4 + len)),
            _ => Err(io::Error::new(io::ErrorKind::InvalidData, format!("invalid frame length {len}"))),
        }
    }

    /// A frame is usually as large as the last one, or a little smaller.
    fn adapt_buffer(&mut self, size: usize) {
        self.expected = size.max(self.expected - self.expected / 8).clamp(MIN_BUFFER, MAX_KEPT_BUFFER);
        if size > 2 * self.expected {
            self.buffer = BytesMut::from(&*self.buffer);
        }
    }
}

/// Whether a read has returned bytes. Any signal interrupts a read that blocks, also the one that resumes the process.
fn has_received(read: io::Result<usize>) -> io::Result<bool> {
    match read {
        Ok(0) => Err(io::ErrorKind::UnexpectedEof.into()),
        Ok(_) => Ok(true),
        Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) => {
            Ok(false)
        }
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tls::Stream;
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;
    use tokio::io::AsyncWriteExt;
    use tokio::net::{TcpListener, TcpStream};

    const VALID_LENS: RangeInclusive<usize> = 1..=4 * MIN_BUFFER;

    /// The frames of a connection, and the error that ends it.
    type Received = (Vec<Bytes>, io::ErrorKind);

    /// Usually a frame. Sometimes its length is invalid, or bytes are missing.
    fn frame() -> impl Strategy<Value = Vec<u8>> {
        let max = *VALID_LENS.end() as i32;
        let len =
            prop_oneof![10 => 1..20_i32, 10 => 1..=max, 2 => max..=max + 1, 1 => -1..=0, 1 => any::<i32>()];
        let missing = prop_oneof![20 => Just(0_usize), 1 => 1..4_usize];
        (len, missing, any::<u8>()).prop_map(move |(len, missing, first)| {
            let body = (0..i32::min(len, max + 1)).map(|at| first.wrapping_add(at as u8));
            let mut frame: Vec<u8> = len.to_be_bytes().into_iter().chain(body).collect();
            frame.truncate(frame.len() - missing);
            frame
        })
    }

    fn split_at_once(mut bytes: Bytes) -> Received {
        let mut frames = vec![];
        while let Ok(len) = bytes.try_get_u32().map(|len| len as usize) {
            if !VALID_LENS.contains(&len) {
                return (frames, io::ErrorKind::InvalidData);
            }
            if bytes.len() < len {
                break;
            }
            frames.push(bytes.split_to(len));
        }
        (frames, io::ErrorKind::UnexpectedEof)
    }

    /// The first packet has been read before the input begins.
    async fn receive_in_packets(bytes: &[u8], packet_len: usize) -> Received {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let sender = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (input, _output) = Stream::Plain(net::of_kernel(listener.accept().await.unwrap().0)).into_split();
        let (first, rest) = bytes.split_at(packet_len.min(bytes.len()));
        tokio::spawn(send_packets(sender, rest.to_vec(), packet_len));
        let mut input = FrameInput::new(input, first, VALID_LENS);
        let mut frames = vec![];
        loop {
            match next_frame(&mut input).await {
                Ok(frame) => frames.push(frame),
                Err(error) => return (frames, error.kind()),
            }
        }
    }

    /// Lets the receiver run between two packets.
    async fn send_packets(mut sender: TcpStream, bytes: Vec<u8>, packet_len: usize) -> io::Result<()> {
        sender.set_nodelay(true)?;
        for packet in bytes.chunks(packet_len) {
            sender.write_all(packet).await?;
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    async fn next_frame(input: &mut FrameInput) -> io::Result<Bytes> {
        loop {
            let has_frame = input.has_frame();
            let frame = input.buffered()?;
            assert_eq!(has_frame, frame.is_some());
            match frame {
                Some(frame) => return Ok(frame),
                None => input.receive().await?,
            }
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: 100,
            rng_seed: RngSeed::Fixed(4),
            failure_persistence: None,
            ..ProptestConfig::default()
        })]

        #[test]
        fn the_frames_do_not_depend_on_the_packets(
            frames in vec(frame(), 0..8),
            packet_len in prop_oneof![7..30_usize, 30..8 * MIN_BUFFER],
        ) {
            let bytes = frames.concat();
            let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build().unwrap();
            let received = runtime.block_on(receive_in_packets(&bytes, packet_len));
            prop_assert_eq!(received, split_at_once(bytes.into()));
        }
    }
}
