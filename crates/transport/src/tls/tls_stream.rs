//! A TLS session over a TCP connection. One task may read while another one writes.

use super::unverified::HEALTH_CHECK;
use bytes::{Buf, BytesMut};
use common::seam::net::{self, TcpStream};
use rustls::Connection;
use rustls::pki_types::CertificateDer;
use std::fmt;
use std::future::poll_fn;
use std::io::{self, BufRead, IoSlice, Write};
use std::task::{Context, Poll, ready};
use storage::sync::Mutex;
use tokio::io::ReadBuf;

/// The most bytes of one read from the socket: two TLS records of the largest size.
const MAX_RECEIVE: usize = 36 << 10;
/// The type of a TLS record with an alert.
const ALERT: u8 = 21;

pub struct TlsStream {
    socket: TcpStream,
    session: Mutex<Session>,
}

struct Session {
    tls: Connection,
    /// Received bytes that the TLS session has not taken yet.
    received: BytesMut,
}

/// The connection is closed.
#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    #[error("the peer closed the connection during the TLS handshake")]
    Closed,
    #[error("the client does not use TLS")]
    NotTls,
    /// The health check begins without TLS.
    #[error("the connection was a plaintext health check")]
    HealthCheck,
    #[error("TLS handshake failed: {0}")]
    Tls(rustls::Error),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// The outcome of a read from the session.
enum Progress {
    /// Data was copied, or the session has ended.
    Done,
    /// More bytes from the socket are needed.
    Starved,
}

/// Whether the first bytes of a response are an alert: a server with TLS answers so to a client without.
pub fn is_alert(begin: [u8; 4]) -> bool {
    matches!(begin, [ALERT, 3, ..])
}

impl fmt::Debug for TlsStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsStream").field("socket", &self.socket).finish_non_exhaustive()
    }
}

impl TlsStream {
    /// Completes the handshake of `tls`.
    pub async fn handshake(socket: TcpStream, tls: Connection) -> Result<TlsStream, HandshakeError> {
        let session = Mutex::new(Session { tls, received: BytesMut::new() });
        let stream = TlsStream { socket, session };
        poll_fn(|cx| stream.poll_handshake(cx)).await?;
        Ok(stream)
    }

    /// The peer's certificate, if it has sent one.
    pub fn peer_certificate(&self) -> Option<CertificateDer<'static>> {
        let session = self.session.lock();
        session.tls.peer_certificates()?.first().map(|certificate| certificate.clone().into_owned())
    }

    fn poll_handshake(&self, cx: &mut Context<'_>) -> Poll<Result<(), HandshakeError>> {
        loop {
            ready!(self.poll_flush(cx))?;
            let mut session = self.session.lock();
            if !session.tls.is_handshaking() {
                return Poll::Ready(Ok(()));
            }
            if session.received.is_empty() {
                match session.receive(&self.socket) {
                    Ok(0) => return Poll::Ready(Err(HandshakeError::Closed)),
                    Ok(_) => {}
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                        drop(session);
                        ready!(self.socket.poll_read_ready(cx))?;
                        continue;
                    }
                    Err(error) => return Poll::Ready(Err(error.into())),
                }
            }
            let is_health_check = session.received == HEALTH_CHECK;
            if let Err(error) = session.process() {
                // The alert tells the peer the reason, if the socket has room for it.
                let _ = session.flush(&self.socket);
                return Poll::Ready(Err(match error {
                    rustls::Error::InvalidMessage(rustls::InvalidMessage::InvalidContentType) => {
                        if is_health_check {
                            HandshakeError::HealthCheck
                        } else {
                            HandshakeError::NotTls
                        }
                    }
                    error => HandshakeError::Tls(error),
                }));
            }
        }
    }

    /// Ready once [`TlsStream::poll_read`] may return data.
    pub fn poll_readable(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.session.lock().has_buffered() {
            return Poll::Ready(Ok(()));
        }
        self.socket.poll_read_ready(cx)
    }

    pub fn poll_read(&self, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        loop {
            let mut session = self.session.lock();
            let progress = session.read(buf);
            if session.tls.wants_write() {
                // An alert or a new key. The next write or flush sends the rest.
                let _ = session.flush(&self.socket);
            }
            if let Progress::Done = progress? {
                return Poll::Ready(Ok(()));
            }
            match session.receive(&self.socket) {
                // Clients may close without an alert: frames have a length, so that nothing is cut off unnoticed.
                Ok(0) => return Poll::Ready(Ok(())),
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    drop(session);
                    ready!(self.socket.poll_read_ready(cx))?;
                }
                Err(error) => return Poll::Ready(Err(error)),
            }
        }
    }

    /// Encrypts and sends some of the data. Returns the number of bytes taken, or `WouldBlock` while earlier data
    /// waits.
    pub fn try_write(&self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        let mut session = self.session.lock();
        session.flush(&self.socket)?;
        let taken = session.tls.writer().write_vectored(pieces)?;
        match session.flush(&self.socket) {
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => Err(error),
            _ => Ok(taken),
        }
    }

    pub fn poll_write_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.socket.poll_write_ready(cx)
    }

    pub fn poll_flush(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            match self.session.lock().flush(&self.socket) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                flushed => return Poll::Ready(flushed),
            }
            ready!(self.socket.poll_write_ready(cx))?;
        }
    }

    /// Tells the peer that no more data follows.
    pub fn poll_close(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.session.lock().tls.send_close_notify();
        self.poll_flush(cx)
    }

    pub(super) fn socket(&self) -> net::Output<'_> {
        net::whole(&self.socket)
    }

    pub fn has_hung_up(&self) -> bool {
        net::has_hung_up(net::whole(&self.socket))
    }
}

impl Drop for TlsStream {
    fn drop(&mut self) {
        let mut session = self.session.lock();
        session.tls.send_close_notify();
        // The connection closes in any case.
        let _ = session.flush(&self.socket);
    }
}

impl Session {
    fn has_buffered(&mut self) -> bool {
        !self.received.is_empty()
            || !matches!(self.tls.reader().fill_buf(), Err(error) if error.kind() == io::ErrorKind::WouldBlock)
    }

    /// Copies decrypted data to `buf`, as long as there is room and no more bytes from the socket are needed.
    fn read(&mut self, buf: &mut ReadBuf<'_>) -> io::Result<Progress> {
        let before = buf.filled().len();
        while buf.remaining() > 0 {
            let mut reader = self.tls.reader();
            match reader.fill_buf() {
                Ok([]) => return Ok(Progress::Done),
                Ok(data) => {
                    let len = data.len().min(buf.remaining());
                    buf.put_slice(&data[..len]);
                    reader.consume(len);
                }
                Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(error),
                Err(_) if self.received.is_empty() => break,
                Err(_) => {
                    self.process().map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?
                }
            }
        }
        Ok(if buf.filled().len() > before { Progress::Done } else { Progress::Starved })
    }

    /// Passes received bytes to the TLS session.
    fn process(&mut self) -> Result<(), rustls::Error> {
        let mut unread = &self.received[..];
        let taken =
            self.tls.read_tls(&mut unread).map_err(|error| rustls::Error::General(error.to_string()))?;
        match taken {
            // Bytes after the end of the session.
            0 => self.received.clear(),
            taken => self.received.advance(taken),
        }
        self.tls.process_new_packets().map(drop)
    }

    /// Reads from the socket. An idle session has no buffer.
    fn receive(&mut self, socket: &TcpStream) -> io::Result<usize> {
        self.received.reserve(MAX_RECEIVE);
        let received = socket.try_read_buf(&mut self.received);
        if self.received.is_empty() {
            self.received = BytesMut::new();
        }
        received
    }

    fn flush(&mut self, socket: &TcpStream) -> io::Result<()> {
        while self.tls.wants_write() {
            self.tls.write_tls(&mut Sender(socket))?;
        }
        Ok(())
    }
}

struct Sender<'a>(&'a TcpStream);

impl Write for Sender<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.try_write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        self.0.try_write_vectored(pieces)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
