//! Sends large requests in steps. One write of megabytes would keep a processor from the requests of clients.

use crate::tls::Stream;
use common::seam::YIELD_BYTES;
use common::seam::bucket::TransferMeter;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use storage::sync::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The meter of the request that uses a connection.
pub(super) type MeterSlot = Arc<Mutex<Option<TransferMeter>>>;

pub(super) struct YieldingStream(pub Stream, pub MeterSlot);

impl YieldingStream {
    fn count(&self, bytes: usize) -> usize {
        self.1.lock().iter().for_each(|meter| meter.add(bytes));
        bytes
    }
}

impl AsyncRead for YieldingStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.0).poll_read(cx, buffer);
        self.count(buffer.filled().len() - before);
        read
    }
}

impl AsyncWrite for YieldingStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if bytes.len() > YIELD_BYTES {
            std::thread::yield_now();
        }
        let written = Pin::new(&mut self.0).poll_write(cx, &bytes[..bytes.len().min(YIELD_BYTES)]);
        written.map_ok(|bytes| self.count(bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let is_large = slices.iter().any(|slice| slice.len() > YIELD_BYTES);
        match slices.iter().find(|slice| !slice.is_empty()) {
            Some(first) if is_large => self.poll_write(cx, first),
            _ => Pin::new(&mut self.0).poll_write_vectored(cx, slices).map_ok(|bytes| self.count(bytes)),
        }
    }

    fn is_write_vectored(&self) -> bool {
        self.0.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
