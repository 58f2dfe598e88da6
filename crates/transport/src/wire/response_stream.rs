//! A connection that a request has turned into a stream. All further requests go to one handler, which sends its
//! responses from any task.

use std::io;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use storage::disk::FileSlice;

use super::{RequestFrame, ResponseChunk, ResponseFrame};

/// Serves a connection after [`Outgoing::Stream`](super::Outgoing::Stream).
pub trait StreamHandler: Send + Sync {
    /// The length of the largest request, in bytes.
    fn max_request_len(&self) -> usize;

    /// Applies a request. An error is the reason to close the connection.
    fn receive(&self, frame: &RequestFrame) -> Result<(), &'static str>;

    /// Sends responses until the connection fails. The connection polls this after each of its reads.
    fn respond(&self, output: Box<dyn FrameOutput>) -> BoxFuture<'_, io::Error>;
}

/// The sending side of a stream. It must not be used after an error: a part of a frame may have been sent.
pub trait FrameOutput: Send {
    /// Sends a frame without waiting, and keeps the part that the socket does not take. [`FrameOutput::poll_flush`]
    /// must have been ready since the previous frame.
    fn send(&mut self, frame: BorrowedFrame<'_>) -> io::Result<()>;

    /// Ready once the socket has taken everything.
    fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>>;
}

/// A whole response frame in the buffers of its encoder.
#[derive(Clone, Copy, Debug)]
pub struct BorrowedFrame<'a> {
    pub memory: &'a [u8],
    /// They follow the bytes in memory.
    pub files: &'a [FileSlice],
}

impl From<BorrowedFrame<'_>> for ResponseFrame {
    fn from(frame: BorrowedFrame<'_>) -> ResponseFrame {
        let memory = ResponseChunk::Bytes(Bytes::copy_from_slice(frame.memory));
        let files = frame.files.iter().cloned().map(ResponseChunk::from);
        ResponseFrame(std::iter::once(memory).chain(files).collect())
    }
}
