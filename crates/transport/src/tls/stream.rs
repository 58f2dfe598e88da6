//! A connection with or without TLS, and its two directions.

use super::tls_stream::TlsStream;
use common::seam::net::{self, TcpStream};
use credentials::certificate::CertificateExpiry;
use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

#[derive(Debug)]
pub enum Stream {
    Plain(TcpStream),
    Tls(Arc<TlsStream>),
}

pub enum StreamInput<'a> {
    Plain(net::ReadHalf<'a>),
    Tls(&'a TlsStream),
}

pub enum StreamOutput<'a> {
    Plain(net::WriteHalf<'a>),
    Tls(&'a TlsStream),
}

/// The sending side of a connection.
#[derive(Clone, Copy)]
pub enum Output<'a> {
    Plain(net::Output<'a>),
    Tls(&'a TlsStream),
}

#[derive(Debug)]
pub enum OwnedInput {
    Plain(net::OwnedReadHalf),
    Tls(Arc<TlsStream>),
}

/// Must be flushed after a write: with TLS, a part of the data may wait until the socket has room.
#[derive(Debug)]
pub enum OwnedOutput {
    Plain(net::OwnedWriteHalf),
    Tls(Arc<TlsStream>),
}

impl Stream {
    pub fn split(&mut self) -> (StreamInput<'_>, StreamOutput<'_>) {
        match self {
            Stream::Plain(stream) => {
                let (input, output) = stream.split();
                (StreamInput::Plain(input), StreamOutput::Plain(output))
            }
            Stream::Tls(stream) => (StreamInput::Tls(stream), StreamOutput::Tls(stream)),
        }
    }

    /// The TCP socket, for its options.
    pub fn socket(&self) -> net::Output<'_> {
        match self {
            Stream::Plain(stream) => net::whole(stream),
            Stream::Tls(stream) => stream.socket(),
        }
    }

    /// The end of the peer's certificate. `None` without TLS.
    pub fn peer_expiry(&self) -> Option<CertificateExpiry> {
        match self {
            Stream::Plain(_) => None,
            Stream::Tls(stream) => CertificateExpiry::of(&stream.peer_certificate()?),
        }
    }

    pub fn into_split(self) -> (OwnedInput, OwnedOutput) {
        match self {
            Stream::Plain(stream) => {
                let (input, output) = stream.into_split();
                (OwnedInput::Plain(input), OwnedOutput::Plain(output))
            }
            Stream::Tls(stream) => (OwnedInput::Tls(stream.clone()), OwnedOutput::Tls(stream)),
        }
    }
}

/// For the exchange of single messages. Other users split the stream.
impl AsyncRead for Stream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let (mut input, _) = self.get_mut().split();
        Pin::new(&mut input).poll_read(cx, buf)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let (_, half) = self.get_mut().split();
        let output = half.output();
        loop {
            match output.send_memory(&[IoSlice::new(bytes)], false) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    ready!(output.poll_write_ready(cx))?
                }
                written => return Poll::Ready(written),
            }
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let (_, half) = self.get_mut().split();
        half.output().poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_flush(cx)
    }
}

impl StreamOutput<'_> {
    pub fn output(&self) -> Output<'_> {
        match self {
            StreamOutput::Plain(half) => Output::Plain(net::output(half)),
            StreamOutput::Tls(stream) => Output::Tls(stream),
        }
    }
}

impl OwnedOutput {
    pub fn output(&self) -> Output<'_> {
        match self {
            OwnedOutput::Plain(half) => Output::Plain(net::owned_output(half)),
            OwnedOutput::Tls(stream) => Output::Tls(stream),
        }
    }
}

impl StreamInput<'_> {
    /// Promises that the peer sends at least so many further bytes without waiting for a response. Has no effect
    /// without TLS, where clients write a frame in one call.
    pub fn expect(&self, bytes: usize) {
        if let StreamInput::Tls(stream) = self {
            stream.expect(bytes);
        }
    }

    /// Ready once a read may return data.
    pub fn poll_readable(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            StreamInput::Plain(half) => net::poll_readable(half, cx),
            StreamInput::Tls(stream) => stream.poll_readable(cx),
        }
    }

    /// Waits until a read may return data.
    pub async fn readable(&self) -> io::Result<()> {
        match self {
            StreamInput::Plain(half) => half.readable().await,
            StreamInput::Tls(stream) => std::future::poll_fn(|cx| stream.poll_readable(cx)).await,
        }
    }
}

impl Output<'_> {
    /// Sends a range of a file without copying it. Returns the number of bytes sent, 0 at the end of the file. Fails
    /// with `Unsupported` if the connection uses TLS.
    pub fn send_file(self, file: BorrowedFd<'_>, at: u64, len: usize) -> io::Result<usize> {
        match self {
            Output::Plain(socket) => net::send_file(socket, file, at, len),
            Output::Tls(_) => Err(io::ErrorKind::Unsupported.into()),
        }
    }

    /// Whether [`Output::send_file`] works.
    pub fn supports_sendfile(self) -> bool {
        matches!(self, Output::Plain(_))
    }

    /// Sends `pieces`. With `more`, the kernel may wait for further data to fill a packet. Returns the number of bytes
    /// taken.
    pub fn send_memory(self, pieces: &[IoSlice<'_>], more: bool) -> io::Result<usize> {
        match self {
            Output::Plain(socket) => net::send_memory(socket, pieces, more),
            Output::Tls(stream) => stream.try_write(pieces),
        }
    }

    /// While the socket is corked, the kernel sends only full packets. Has no effect on a connection with TLS.
    pub fn set_corked(self, is_corked: bool) -> io::Result<()> {
        match self {
            Output::Plain(socket) => net::set_corked(socket, is_corked),
            Output::Tls(_) => Ok(()),
        }
    }

    pub fn poll_write_ready(self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Output::Plain(socket) => socket.poll_write_ready(cx),
            Output::Tls(stream) => stream.poll_write_ready(cx),
        }
    }

    /// Ready once the socket has taken all data.
    pub fn poll_flush(self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Output::Plain(_) => Poll::Ready(Ok(())),
            Output::Tls(stream) => stream.poll_flush(cx),
        }
    }

    pub fn has_hung_up(self) -> bool {
        match self {
            Output::Plain(socket) => net::has_hung_up(socket),
            Output::Tls(stream) => stream.has_hung_up(),
        }
    }
}

impl AsyncRead for StreamInput<'_> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            StreamInput::Plain(half) => Pin::new(half).poll_read(cx, buf),
            StreamInput::Tls(stream) => stream.poll_read(cx, buf),
        }
    }
}

impl AsyncRead for OwnedInput {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            OwnedInput::Plain(half) => Pin::new(half).poll_read(cx, buf),
            OwnedInput::Tls(stream) => stream.poll_read(cx, buf),
        }
    }
}

impl AsyncWrite for OwnedOutput {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let stream = match self.get_mut() {
            OwnedOutput::Plain(half) => return Pin::new(half).poll_write(cx, bytes),
            OwnedOutput::Tls(stream) => stream,
        };
        loop {
            match stream.try_write(&[IoSlice::new(bytes)]) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    ready!(stream.poll_write_ready(cx))?
                }
                written => return Poll::Ready(written),
            }
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            OwnedOutput::Plain(half) => Pin::new(half).poll_flush(cx),
            OwnedOutput::Tls(stream) => stream.poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            OwnedOutput::Plain(half) => Pin::new(half).poll_shutdown(cx),
            OwnedOutput::Tls(stream) => stream.poll_close(cx),
        }
    }
}
