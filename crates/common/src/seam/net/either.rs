//! Sockets of the kernel, or of the simulation on this thread.

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::os::fd::BorrowedFd;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::kernel;
use crate::seam::simulation::{self, SimulatedListener, SimulatedStream};

type Simulated = Arc<dyn SimulatedStream>;

#[derive(Debug)]
pub enum TcpListener {
    Kernel(kernel::TcpListener),
    Simulated(Arc<dyn SimulatedListener>),
}

#[derive(Debug)]
pub enum TcpStream {
    Kernel(kernel::TcpStream),
    Simulated(Simulated),
}

pub enum ReadHalf<'a> {
    Kernel(kernel::ReadHalf<'a>),
    Simulated(&'a dyn SimulatedStream),
}

pub enum WriteHalf<'a> {
    Kernel(kernel::WriteHalf<'a>),
    Simulated(&'a dyn SimulatedStream),
}

#[derive(Debug)]
pub enum OwnedReadHalf {
    Kernel(kernel::OwnedReadHalf),
    Simulated(Simulated),
}

#[derive(Debug)]
pub enum OwnedWriteHalf {
    Kernel(kernel::OwnedWriteHalf),
    Simulated(SimulatedWriteHalf),
}

/// Shuts down the sending side when dropped.
#[derive(Debug)]
pub struct SimulatedWriteHalf(Simulated);

/// The sending side of a connection.
#[derive(Clone, Copy)]
pub enum Output<'a> {
    Kernel(kernel::Output<'a>),
    Simulated(&'a dyn SimulatedStream),
}

pub fn output<'a>(half: &'a WriteHalf<'_>) -> Output<'a> {
    match half {
        WriteHalf::Kernel(half) => Output::Kernel(kernel::output(half)),
        WriteHalf::Simulated(stream) => Output::Simulated(*stream),
    }
}

pub fn poll_readable(half: &ReadHalf<'_>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
    match half {
        ReadHalf::Kernel(half) => kernel::poll_readable(half, cx),
        ReadHalf::Simulated(stream) => stream.poll_read_ready(cx).map(Ok),
    }
}

pub fn owned_output(half: &OwnedWriteHalf) -> Output<'_> {
    match half {
        OwnedWriteHalf::Kernel(half) => Output::Kernel(kernel::owned_output(half)),
        OwnedWriteHalf::Simulated(SimulatedWriteHalf(stream)) => Output::Simulated(&**stream),
    }
}

pub fn whole(stream: &TcpStream) -> Output<'_> {
    match stream {
        TcpStream::Kernel(stream) => Output::Kernel(kernel::whole(stream)),
        TcpStream::Simulated(stream) => Output::Simulated(&**stream),
    }
}

pub fn of_kernel(stream: kernel::TcpStream) -> TcpStream {
    TcpStream::Kernel(kernel::of_kernel(stream))
}

pub async fn connect(to: SocketAddr) -> io::Result<TcpStream> {
    match simulation::host() {
        Some(host) => host.connect(to).await.map(TcpStream::Simulated),
        None => kernel::connect(to).await.map(TcpStream::Kernel),
    }
}

pub fn listen(address: SocketAddr, backlog: i32) -> io::Result<TcpListener> {
    match simulation::host() {
        Some(host) => host.listen(address).map(TcpListener::Simulated),
        None => kernel::listen(address, backlog).map(TcpListener::Kernel),
    }
}

pub fn limit_unsent(stream: &TcpStream, bytes: u32) {
    if let TcpStream::Kernel(stream) = stream {
        kernel::limit_unsent(stream, bytes);
    }
}

pub fn tune(stream: &TcpStream, send_buffer: Option<usize>, receive_buffer: Option<usize>) -> io::Result<()> {
    match stream {
        TcpStream::Kernel(stream) => kernel::tune(stream, send_buffer, receive_buffer),
        TcpStream::Simulated(_) => Ok(()),
    }
}

pub fn allow_blocking(input: &OwnedReadHalf, limit: Duration) -> bool {
    match input {
        OwnedReadHalf::Kernel(half) => kernel::allow_blocking(half, limit),
        OwnedReadHalf::Simulated(_) => false,
    }
}

pub fn forget_outdated_readiness(input: &OwnedReadHalf) {
    if let OwnedReadHalf::Kernel(half) = input {
        kernel::forget_outdated_readiness(half);
    }
}

pub fn receive_blocking(input: &OwnedReadHalf, buffer: &mut BytesMut) -> io::Result<usize> {
    match input {
        OwnedReadHalf::Kernel(half) => kernel::receive_blocking(half, buffer),
        OwnedReadHalf::Simulated(_) => Err(io::ErrorKind::WouldBlock.into()),
    }
}

pub fn receive_arrived(socket: &TcpStream, buffer: &mut BytesMut, max_len: usize) -> io::Result<usize> {
    match socket {
        TcpStream::Kernel(socket) => kernel::receive_arrived(socket, buffer, max_len),
        TcpStream::Simulated(_) => {
            buffer.reserve(max_len);
            socket.try_read_buf(buffer)
        }
    }
}

pub fn acknowledge_now(socket: Output<'_>) -> io::Result<()> {
    set_option(socket, kernel::acknowledge_now)
}

pub fn raise_low_water_mark(socket: Output<'_>, bytes: usize) -> io::Result<()> {
    set_option(socket, |socket| kernel::raise_low_water_mark(socket, bytes))
}

pub fn reset_low_water_mark(socket: Output<'_>) -> io::Result<()> {
    set_option(socket, kernel::reset_low_water_mark)
}

/// A simulated connection has no options.
fn set_option(socket: Output<'_>, set: impl FnOnce(kernel::Output<'_>) -> io::Result<()>) -> io::Result<()> {
    match socket {
        Output::Kernel(socket) => set(socket),
        Output::Simulated(_) => Ok(()),
    }
}

/// Not supported in simulations, whose files have no descriptors.
pub fn send_file(socket: Output<'_>, file: BorrowedFd<'_>, at: u64, len: usize) -> io::Result<usize> {
    match socket {
        Output::Kernel(socket) => kernel::send_file(socket, file, at, len),
        Output::Simulated(_) => Err(io::ErrorKind::Unsupported.into()),
    }
}

pub fn send_memory(socket: Output<'_>, pieces: &[IoSlice<'_>], more: bool) -> io::Result<usize> {
    match socket {
        Output::Kernel(socket) => kernel::send_memory(socket, pieces, more),
        Output::Simulated(stream) => stream.try_write(pieces),
    }
}

pub fn set_corked(socket: Output<'_>, is_corked: bool) -> io::Result<()> {
    set_option(socket, |socket| kernel::set_corked(socket, is_corked))
}

/// A simulated connection still delivers its data, as one through a proxy may.
pub fn reset_on_close(socket: Output<'_>) -> io::Result<()> {
    set_option(socket, kernel::reset_on_close)
}

pub fn has_hung_up(socket: Output<'_>) -> bool {
    match socket {
        Output::Kernel(socket) => kernel::has_hung_up(socket),
        Output::Simulated(stream) => stream.has_hung_up(),
    }
}

impl TcpListener {
    pub async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        match self {
            TcpListener::Kernel(listener) => {
                let (stream, from) = listener.accept().await?;
                Ok((TcpStream::Kernel(stream), from))
            }
            TcpListener::Simulated(listener) => {
                let (stream, from) = std::future::poll_fn(|cx| listener.poll_accept(cx)).await?;
                Ok((TcpStream::Simulated(stream), from))
            }
        }
    }

    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match self {
            TcpListener::Kernel(listener) => listener.local_addr(),
            TcpListener::Simulated(listener) => Ok(listener.local_addr()),
        }
    }
}

impl TcpStream {
    pub fn set_nodelay(&self, nodelay: bool) -> io::Result<()> {
        match self {
            TcpStream::Kernel(stream) => stream.set_nodelay(nodelay),
            TcpStream::Simulated(_) => Ok(()),
        }
    }

    pub fn split(&mut self) -> (ReadHalf<'_>, WriteHalf<'_>) {
        match self {
            TcpStream::Kernel(stream) => {
                let (input, output) = stream.split();
                (ReadHalf::Kernel(input), WriteHalf::Kernel(output))
            }
            TcpStream::Simulated(stream) => (ReadHalf::Simulated(&**stream), WriteHalf::Simulated(&**stream)),
        }
    }

    pub fn poll_read_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            TcpStream::Kernel(stream) => stream.poll_read_ready(cx),
            TcpStream::Simulated(stream) => stream.poll_read_ready(cx).map(Ok),
        }
    }

    pub fn try_read_buf(&self, buf: &mut BytesMut) -> io::Result<usize> {
        match self {
            TcpStream::Kernel(stream) => stream.try_read_buf(buf),
            TcpStream::Simulated(stream) => {
                let mut bytes = vec![0; buf.capacity() - buf.len()];
                let read = stream.try_read(&mut bytes)?;
                buf.extend_from_slice(&bytes[..read]);
                Ok(read)
            }
        }
    }

    pub fn poll_write_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            TcpStream::Kernel(stream) => stream.poll_write_ready(cx),
            TcpStream::Simulated(stream) => stream.poll_write_ready(cx).map(Ok),
        }
    }

    pub fn try_write_vectored(&self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        match self {
            TcpStream::Kernel(stream) => stream.try_write_vectored(pieces),
            TcpStream::Simulated(stream) => stream.try_write(pieces),
        }
    }

    pub fn into_split(self) -> (OwnedReadHalf, OwnedWriteHalf) {
        match self {
            TcpStream::Kernel(stream) => {
                let (input, output) = stream.into_split();
                (OwnedReadHalf::Kernel(input), OwnedWriteHalf::Kernel(output))
            }
            TcpStream::Simulated(stream) => {
                let output = SimulatedWriteHalf(stream.clone());
                (OwnedReadHalf::Simulated(stream), OwnedWriteHalf::Simulated(output))
            }
        }
    }
}

impl ReadHalf<'_> {
    pub async fn readable(&self) -> io::Result<()> {
        match self {
            ReadHalf::Kernel(half) => half.readable().await,
            ReadHalf::Simulated(stream) => {
                std::future::poll_fn(|cx| stream.poll_read_ready(cx)).await;
                Ok(())
            }
        }
    }
}

impl Output<'_> {
    pub fn poll_write_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Output::Kernel(socket) => socket.poll_write_ready(cx),
            Output::Simulated(stream) => stream.poll_write_ready(cx).map(Ok),
        }
    }
}

impl AsyncRead for ReadHalf<'_> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            ReadHalf::Kernel(half) => Pin::new(half).poll_read(cx, buf),
            ReadHalf::Simulated(stream) => read(*stream, cx, buf),
        }
    }
}

impl AsyncRead for OwnedReadHalf {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            OwnedReadHalf::Kernel(half) => Pin::new(half).poll_read(cx, buf),
            OwnedReadHalf::Simulated(stream) => read(&**stream, cx, buf),
        }
    }
}

impl AsyncWrite for OwnedWriteHalf {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            OwnedWriteHalf::Kernel(half) => Pin::new(half).poll_write(cx, bytes),
            OwnedWriteHalf::Simulated(SimulatedWriteHalf(stream)) => {
                ready!(stream.poll_write_ready(cx));
                Poll::Ready(stream.try_write(&[IoSlice::new(bytes)]))
            }
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            OwnedWriteHalf::Kernel(half) => Pin::new(half).poll_flush(cx),
            OwnedWriteHalf::Simulated(_) => Poll::Ready(Ok(())),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            OwnedWriteHalf::Kernel(half) => Pin::new(half).poll_shutdown(cx),
            OwnedWriteHalf::Simulated(SimulatedWriteHalf(stream)) => {
                stream.shut();
                Poll::Ready(Ok(()))
            }
        }
    }
}

impl Drop for SimulatedWriteHalf {
    fn drop(&mut self) {
        self.0.shut();
    }
}

fn read(stream: &dyn SimulatedStream, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
    ready!(stream.poll_read_ready(cx));
    let read = stream.try_read(buf.initialize_unfilled())?;
    buf.advance(read);
    Poll::Ready(Ok(()))
}
