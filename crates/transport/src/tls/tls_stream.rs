//! A TLS session over a TCP connection. One task may read while another one writes.

use super::partial_frame::PartialFrame;
use super::unverified::HEALTH_CHECK;
use bytes::{Bytes, BytesMut};
use common::seam::net::{self, TcpStream};
use rustls::Connection;
use rustls::pki_types::CertificateDer;
use std::cell::Cell;
use std::fmt;
use std::future::poll_fn;
use std::io::{self, BufRead, IoSlice, Write};
use std::task::{Context, Poll, ready};
use storage::sync::Mutex;
use tokio::io::ReadBuf;

/// The largest TLS record, in bytes.
const MAX_RECORD: usize = 18 << 10;
/// The most plaintext bytes for which one read from the socket asks; about the size of its receive buffer.
const MAX_RECEIVE: usize = 128 << 10;
/// The type of a TLS record with an alert.
const ALERT: u8 = 21;

thread_local! {
    /// The memory of the last read on this thread, which is still in the processor's cache.
    static RECENT: Cell<BytesMut> = Cell::new(BytesMut::new());
}

pub struct TlsStream {
    socket: TcpStream,
    session: Mutex<Session>,
}

struct Session {
    tls: Connection,
    /// Received bytes that the TLS session has not taken yet. An idle session has no buffer.
    received: Bytes,
    frame: PartialFrame,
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

impl HandshakeError {
    /// Whether the peer has sent no certificate, or one that is not accepted.
    pub fn is_refused_client(&self) -> bool {
        use rustls::Error::{InvalidCertificate, NoCertificatesPresented};
        matches!(self, HandshakeError::Tls(InvalidCertificate(_) | NoCertificatesPresented))
    }
}

/// The outcome of a read from the session.
enum Progress {
    /// The reader's buffer is full, or the session has ended.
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
        let session = Mutex::new(Session { tls, received: Bytes::new(), frame: PartialFrame::default() });
        let stream = TlsStream { socket, session };
        poll_fn(|cx| stream.poll_handshake(cx)).await?;
        Ok(stream)
    }

    /// The peer's certificate, if it has sent one.
    pub(crate) fn peer_certificate(&self) -> Option<CertificateDer<'static>> {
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
                let mut received = BytesMut::new();
                match net::receive_arrived(&self.socket, &mut received, MAX_RECORD) {
                    Ok(0) => return Poll::Ready(Err(HandshakeError::Closed)),
                    Ok(_) => session.received = received.freeze(),
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                        drop(session);
                        ready!(self.socket.poll_read_ready(cx))?;
                        continue;
                    }
                    Err(error) => return Poll::Ready(Err(error.into())),
                }
            }
            let is_health_check = session.received == HEALTH_CHECK;
            if let Err(error) = session.process_kept() {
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
                    rustls::Error::AlertReceived(rustls::AlertDescription::CloseNotify) => {
                        HandshakeError::Closed
                    }
                    error => HandshakeError::Tls(error),
                }));
            }
        }
    }

    /// Promises that the peer sends at least so many further bytes without waiting for a response.
    pub fn expect(&self, bytes: usize) {
        self.session.lock().frame.expect(bytes);
    }

    /// Ready once [`TlsStream::poll_read`] may return data.
    pub fn poll_readable(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut session = self.session.lock();
        if session.has_buffered() { Poll::Ready(Ok(())) } else { session.poll_socket(cx, &self.socket) }
    }

    pub fn poll_read(&self, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let mut session = self.session.lock();
        let read = session.poll_read(cx, &self.socket, buf);
        if session.tls.wants_write() {
            // An alert or a new key. The next write or flush sends the rest.
            let _ = session.flush(&self.socket);
        }
        read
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
    pub(crate) fn poll_close(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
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

    fn poll_socket(&mut self, cx: &mut Context<'_>, socket: &TcpStream) -> Poll<io::Result<()>> {
        if socket.poll_read_ready(cx)?.is_pending() {
            self.frame.begin_wait(net::whole(socket));
            return Poll::Pending;
        }
        Poll::Ready(self.frame.end_wait(net::whole(socket)))
    }

    /// Fills `buf` with what has arrived, and waits only if that is nothing.
    fn poll_read(
        &mut self,
        cx: &mut Context<'_>,
        socket: &TcpStream,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let room = buf.remaining();
        let mut progress = self.decrypt_kept(buf)?;
        while let Progress::Starved = progress {
            if buf.remaining() == room {
                ready!(self.poll_socket(cx, socket))?;
            }
            let mut received = RECENT.take();
            let max_len = buf.remaining().clamp(MAX_RECORD, MAX_RECEIVE) + MAX_RECORD;
            let read = net::receive_arrived(socket, &mut received, max_len);
            let mut rest = &received[..];
            progress = self.decrypt(&mut rest, buf)?;
            self.received = Bytes::copy_from_slice(rest);
            received.clear();
            RECENT.set(received);
            match read {
                // Clients may close without an alert: frames have a length, so that nothing is cut off unnoticed.
                Ok(0) => break,
                Ok(_) => {}
                // The bytes so far may be complete requests. The next read finds the connection closed.
                Err(_) if buf.remaining() < room => break,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Poll::Ready(Err(error)),
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Decrypts the bytes for which earlier reads had no room.
    fn decrypt_kept(&mut self, buf: &mut ReadBuf<'_>) -> io::Result<Progress> {
        let kept = std::mem::take(&mut self.received);
        let mut rest = &kept[..];
        let progress = self.decrypt(&mut rest, buf);
        self.received = kept.slice_ref(rest);
        progress
    }

    /// Copies decrypted data to `buf`, as long as there is room and `ciphertext` lasts.
    fn decrypt(&mut self, ciphertext: &mut &[u8], buf: &mut ReadBuf<'_>) -> io::Result<Progress> {
        while buf.remaining() > 0 {
            let mut reader = self.tls.reader();
            match reader.fill_buf() {
                Ok([]) => break,
                Ok(data) => {
                    let len = data.len().min(buf.remaining());
                    buf.put_slice(&data[..len]);
                    reader.consume(len);
                    self.frame.note_plaintext(len);
                }
                Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(error),
                Err(_) if ciphertext.is_empty() => return Ok(Progress::Starved),
                Err(_) => self
                    .process(ciphertext)
                    .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?,
            }
        }
        Ok(Progress::Done)
    }

    /// Passes the front of `ciphertext` to the TLS session, and removes it.
    fn process(&mut self, ciphertext: &mut &[u8]) -> Result<(), rustls::Error> {
        let all = *ciphertext;
        match self.tls.read_tls(ciphertext).map_err(|error| rustls::Error::General(error.to_string()))? {
            // Bytes after the end of the session.
            0 => *ciphertext = &[],
            taken => self.frame.note_ciphertext(&all[..taken]),
        }
        self.tls.process_new_packets().map(drop)
    }

    /// Passes the front of the kept bytes to the handshake.
    fn process_kept(&mut self) -> Result<(), rustls::Error> {
        let kept = std::mem::take(&mut self.received);
        let mut rest = &kept[..];
        let processed = self.process(&mut rest);
        self.received = kept.slice_ref(rest);
        processed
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
