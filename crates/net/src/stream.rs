//! The two directions of a connection that a [`StreamHandler`] has taken over.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use tokio::time::Instant;

use super::close::{CloseReason, refusal_of};
use super::idle::IdleTimer;
use super::reader::ReceiveError;
use super::replies::Replies;
use transport::tls::OwnedOutput;
use transport::wire::frame_input::FrameInput;
use transport::wire::response_stream::{BorrowedFrame, FrameOutput, StreamHandler};
use transport::wire::{ClientInfo, RequestFrame};

/// Sends the frames of a handler.
pub(super) struct SocketOutput {
    pub socket: OwnedOutput,
    /// The responses to requests before the stream, and then the rest of the last frame.
    pub replies: Replies,
    pub peer: Arc<ClientInfo>,
}

impl FrameOutput for SocketOutput {
    fn send(&mut self, mut frame: BorrowedFrame<'_>) -> io::Result<()> {
        if frame.files.is_empty() {
            let sent = match self.socket.output().send_memory(&[IoSlice::new(frame.memory)], false) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => 0,
                sent => sent?,
            };
            self.peer.traffic.sent(sent);
            if sent == frame.memory.len() {
                return Ok(());
            }
            frame.memory = &frame.memory[sent..];
        }
        self.replies.push(frame.into());
        Ok(())
    }

    fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = self.replies.poll(cx, self.socket.output());
        self.peer.traffic.sent(self.replies.take_sent());
        flushed
    }
}

/// Passes requests to `handler` until the connection has to close.
pub(super) async fn receive_requests(
    mut input: FrameInput,
    handler: &dyn StreamHandler,
    peer: &ClientInfo,
    idle: &mut IdleTimer,
) -> Result<(), CloseReason> {
    loop {
        while let Some(bytes) = input.buffered().map_err(|_| CloseReason::StreamFrameLength)? {
            idle.last_active = Instant::now();
            peer.traffic.received(1, bytes.len(), None);
            let frame = RequestFrame::read(bytes, idle.last_active)?;
            handler.receive(&frame).map_err(refusal_of(&frame.header))?;
        }
        let mut receive = pin!(input.receive());
        poll_fn(|cx| match receive.as_mut().poll(cx) {
            Poll::Ready(received) => Poll::Ready(received.map_err(|error| ReceiveError::Io(error).into())),
            Poll::Pending => idle.poll(cx).map(|()| Err(CloseReason::Idle)),
        })
        .await?;
    }
}
