//! TCP sockets of the kernel.

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{BufMut, BytesMut};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::sendfile;
use rustix::io::{ioctl_fionread, retry_on_intr};
use rustix::net::{RecvFlags, SendAncillaryBuffer, SendFlags, recv, send, sendmsg, sockopt};
use socket2::{Domain, Protocol, SockRef, Socket, TcpKeepalive, Type};
use tokio::io::Interest;

use crate::seam::dedicated::has_own_thread;

pub use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf, ReadHalf, WriteHalf};
pub use tokio::net::{TcpListener, TcpStream};

/// The sending side of a connection.
pub type Output<'a> = &'a TcpStream;

/// Idle time before the first keepalive probe, which detects a peer that vanished without closing the connection.
const KEEPALIVE_TIME: Duration = Duration::from_secs(60);
/// The kernel gives up after nine probes. With its default of 75 s, a failed worker would keep its jobs for 12 minutes.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);

pub fn output<'a>(half: &'a WriteHalf<'_>) -> Output<'a> {
    half.as_ref()
}

pub fn poll_readable(half: &ReadHalf<'_>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
    let stream: &TcpStream = half.as_ref();
    stream.poll_read_ready(cx)
}

pub fn owned_output(half: &OwnedWriteHalf) -> Output<'_> {
    half.as_ref()
}

/// The sending side of a connection that is not split.
pub fn whole(stream: &TcpStream) -> Output<'_> {
    stream
}

/// The stream of a listener that is not replaced in simulations.
pub fn of_kernel(stream: TcpStream) -> TcpStream {
    stream
}

pub async fn connect(to: SocketAddr) -> io::Result<TcpStream> {
    TcpStream::connect(to).await
}

/// Opens a listening socket on `address`.
pub fn listen(address: SocketAddr, backlog: i32) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    if address.is_ipv6() && address.ip().is_unspecified() {
        socket.set_only_v6(false)?;
    }
    // A restart must not wait for old connections in TIME_WAIT. Linux still refuses a second listener on the same port.
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(backlog)?;
    TcpListener::from_std(socket.into())
}

/// Lets writes wait while the kernel has so many bytes that it has not sent yet.
pub fn limit_unsent(stream: &TcpStream, bytes: u32) {
    #[cfg(target_os = "linux")]
    let _ = SockRef::from(stream).set_tcp_notsent_lowat(bytes);
    #[cfg(not(target_os = "linux"))]
    let _ = (stream, bytes);
}

/// Sets the options of an accepted connection. The kernel chooses buffer sizes that are `None`.
pub fn tune(stream: &TcpStream, send_buffer: Option<usize>, receive_buffer: Option<usize>) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let socket = SockRef::from(stream);
    send_buffer.map_or(Ok(()), |bytes| socket.set_send_buffer_size(bytes))?;
    receive_buffer.map_or(Ok(()), |bytes| socket.set_recv_buffer_size(bytes))?;
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE_TIME).with_interval(KEEPALIVE_INTERVAL))
}

/// Lets each call on the socket wait for about `limit` before it fails with `WouldBlock`, if the present task has a
/// thread of its own. Returns whether they do.
pub fn allow_blocking(input: &OwnedReadHalf, limit: Duration) -> bool {
    let socket = SockRef::from(input.as_ref());
    has_own_thread()
        && socket.set_read_timeout(Some(limit)).is_ok()
        && socket.set_write_timeout(Some(limit)).is_ok()
        && socket.set_nonblocking(false).is_ok()
}

/// After [`allow_blocking`], a read would wait if the event loop takes an empty socket for readable.
pub fn forget_outdated_readiness(input: &OwnedReadHalf) {
    let socket = input.as_ref();
    let is_empty = || ioctl_fionread(socket) == Ok(0);
    let _ = socket.try_io(Interest::READABLE, || {
        if is_empty() { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(()) }
    });
}

/// Receives into the spare capacity of `buffer`, without asking the event loop first. See [`allow_blocking`].
pub fn receive_blocking(input: &OwnedReadHalf, buffer: &mut BytesMut) -> io::Result<usize> {
    let ((received, _), _) = recv(input.as_ref(), buffer.spare_capacity_mut(), RecvFlags::empty())?;
    let len = received.len();
    // SAFETY: the kernel has written these bytes.
    unsafe { buffer.advance_mut(len) };
    Ok(len)
}

/// Appends up to `max_len` bytes that have arrived. After a short read, the socket counts as empty, which saves the
/// call that would find it so.
pub fn receive_arrived(socket: &TcpStream, buffer: &mut BytesMut, max_len: usize) -> io::Result<usize> {
    buffer.reserve(max_len);
    let mut len = 0;
    let read = socket.try_io(Interest::READABLE, || {
        let ((received, _), _) =
            recv(socket, &mut buffer.spare_capacity_mut()[..max_len], RecvFlags::empty())?;
        len = received.len();
        if (1..max_len).contains(&len) { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(()) }
    });
    // SAFETY: the kernel has written these bytes.
    unsafe { buffer.advance_mut(len) };
    if len > 0 { Ok(len) } else { read.map(|()| 0) }
}

/// Acknowledges the received bytes without the kernel's usual delay.
pub fn acknowledge_now(socket: Output<'_>) -> io::Result<()> {
    Ok(sockopt::set_tcp_quickack(socket, true)?)
}

/// The socket becomes readable only with so many bytes, or when the connection ends. Fails unless they fit well into
/// the socket's buffer, in which small packets take a multiple of their size.
pub fn raise_low_water_mark(socket: Output<'_>, bytes: usize) -> io::Result<()> {
    if bytes > sockopt::socket_recv_buffer_size(socket)? / 4 {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    set_low_water_mark(socket, bytes as libc::c_int)
}

pub fn reset_low_water_mark(socket: Output<'_>) -> io::Result<()> {
    set_low_water_mark(socket, 1)
}

fn set_low_water_mark(socket: Output<'_>, bytes: libc::c_int) -> io::Result<()> {
    let (value, len) = ((&raw const bytes).cast(), size_of_val(&bytes) as libc::socklen_t);
    // SAFETY: the kernel reads `len` bytes at `value`.
    match unsafe { libc::setsockopt(socket.as_raw_fd(), libc::SOL_SOCKET, libc::SO_RCVLOWAT, value, len) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Sends a range of a file without copying it. Returns the number of bytes sent, 0 at the end of the file.
pub fn send_file(socket: Output<'_>, file: BorrowedFd<'_>, at: u64, len: usize) -> io::Result<usize> {
    let mut at = at;
    socket.try_io(Interest::WRITABLE, || Ok(retry_on_intr(|| sendfile(socket, file, Some(&mut at), len))?))
}

/// Sends `pieces`. With `more`, the kernel may wait for further data to fill a packet. Returns the number of bytes
/// sent.
pub fn send_memory(socket: Output<'_>, pieces: &[IoSlice<'_>], more: bool) -> io::Result<usize> {
    let more = if more { SendFlags::MORE } else { SendFlags::empty() };
    socket.try_io(Interest::WRITABLE, || {
        let flags = more | SendFlags::NOSIGNAL;
        // The kernel copies no message header for a single piece, as most responses are.
        if let [piece] = pieces {
            return Ok(retry_on_intr(|| send(socket, piece, flags))?);
        }
        let mut no_control = SendAncillaryBuffer::default();
        Ok(retry_on_intr(|| sendmsg(socket, pieces, &mut no_control, flags))?)
    })
}

/// While the socket is corked, the kernel sends only full packets.
pub fn set_corked(socket: Output<'_>, is_corked: bool) -> io::Result<()> {
    Ok(sockopt::set_tcp_cork(socket, is_corked)?)
}

/// Makes closing the socket reset the connection. Otherwise the kernel keeps retransmitting its data for minutes.
pub fn reset_on_close(socket: Output<'_>) -> io::Result<()> {
    Ok(sockopt::set_socket_linger(socket, Some(Duration::ZERO))?)
}

/// Whether the peer has closed the connection, or it is broken.
pub fn has_hung_up(socket: Output<'_>) -> bool {
    let hang_up = PollFlags::RDHUP | PollFlags::HUP | PollFlags::ERR;
    let mut fds = [PollFd::new(socket, PollFlags::RDHUP)];
    // A failed poll counts as open. The caller checks again later.
    let seen = poll(&mut fds, Some(&Timespec::default()));
    seen.is_ok() && fds[0].revents().intersects(hang_up)
}
