//! Frames that arrive in many TLS records and packets.

use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use common::quota::ClientPace;
use common::seam::net::of_kernel;
use config::security::{ClientAuth, PrincipalRules, StoreSettings, StoreSource, TlsSettings, TlsVersion};
use futures_util::FutureExt;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::sockopt::{set_socket_recv_buffer_size, set_tcp_quickack, tcp_quickack};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::yield_now;
use transport::tls::{ClientTls, ServerTls, Stream};

use super::service::in_time;
use crate::budget::MemoryBudgets;
use crate::reader::{FrameReader, ReceiveError};

struct Receiver {
    stream: Stream,
    reader: FrameReader,
    /// The socket of `stream`, for its state in the kernel.
    socket: std::net::TcpStream,
}

impl Receiver {
    async fn next(&mut self) -> Result<Bytes, ReceiveError> {
        let (budgets, pace) = (MemoryBudgets::new(1 << 20), ClientPace::default());
        self.reader.next(&mut self.stream.split().0, &budgets, &pace).await.map(|(frame, _)| frame)
    }

    /// Takes all bytes from the socket, which do not complete a frame.
    async fn receive_part(&mut self) {
        while !self.is_readable() {
            yield_now().await;
        }
        while self.is_readable() {
            yield_now().await;
            assert!(self.next().now_or_never().is_none());
        }
    }

    fn is_readable(&self) -> bool {
        poll(&mut [PollFd::new(&self.socket, PollFlags::IN)], Some(&Timespec::default())).unwrap() > 0
    }
}

/// The accepted end first.
async fn sockets(receive_buffer: Option<usize>) -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    receive_buffer.into_iter().for_each(|bytes| set_socket_recv_buffer_size(&listener, bytes).unwrap());
    let connected = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    connected.set_nodelay(true).unwrap();
    (listener.accept().await.unwrap().0, connected)
}

async fn handshake(accepted: TcpStream, connected: TcpStream, version: TlsVersion) -> (Receiver, Stream) {
    let store = |name| {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/data/certificates").join(name);
        Some(StoreSettings { source: StoreSource::File(path), password: None, key_password: None })
    };
    let settings = TlsSettings {
        key_store: store("plain.pem"),
        trust_store: store("authority.pem"),
        client_auth: ClientAuth::None,
        versions: vec![version],
        cipher_suites: vec![],
        checks_host_names: false,
        principal_rules: PrincipalRules::parse("").unwrap(),
    };
    let (server, client) = (ServerTls::new(&settings).unwrap(), ClientTls::new(&settings).unwrap());
    let socket = accepted.into_std().unwrap();
    let accepted = of_kernel(TcpStream::from_std(socket.try_clone().unwrap()).unwrap());
    let (accepted, client) =
        tokio::join!(server.accept(accepted), client.connect("node", of_kernel(connected)));
    (
        Receiver { stream: accepted.unwrap().0, reader: FrameReader::new(1 << 20, false), socket },
        client.unwrap(),
    )
}

fn frame(len: usize) -> Vec<u8> {
    (len as u32).to_be_bytes().into_iter().chain((0..len).map(|at| (at / 7) as u8)).collect()
}

/// A connection that is no longer new.
async fn established() -> (Receiver, Stream) {
    let (accepted, connected) = sockets(None).await;
    let (mut receiver, mut client) = handshake(accepted, connected, TlsVersion::Tls13).await;
    let frame = frame(110);
    for byte in &frame[..frame.len() - 1] {
        client.write_all(&[*byte]).await.unwrap();
        receiver.receive_part().await;
    }
    client.write_all(&frame[frame.len() - 1..]).await.unwrap();
    receiver.next().await.unwrap();
    (receiver, client)
}

/// Sends a frame in three records, with `pause` after the second. Returns whether that one would wake the receiver.
async fn is_woken_midway(receiver: &mut Receiver, client: &mut Stream, pause: Duration) -> bool {
    let frame = frame(12_000);
    client.write_all(&frame[..100]).await.unwrap();
    receiver.receive_part().await;
    client.write_all(&frame[100..6000]).await.unwrap();
    while rustix::io::ioctl_fionread(&receiver.socket).unwrap() == 0 {
        yield_now().await;
    }
    let is_woken = receiver.is_readable();
    tokio::time::advance(pause).await;
    client.write_all(&frame[6000..]).await.unwrap();
    assert_eq!(receiver.next().await.unwrap(), frame[4..]);
    is_woken
}

/// Otherwise a client with Nagle's algorithm would hold the rest back.
#[tokio::test]
async fn the_start_of_a_frame_is_acknowledged_at_once() {
    for (sent, len) in [(1, 100), (4, 100), (50, 100), (50, 10_000)] {
        let (accepted, connected) = sockets(None).await;
        let (mut receiver, mut client) = handshake(accepted, connected, TlsVersion::Tls13).await;
        set_tcp_quickack(&receiver.socket, false).unwrap();
        client.write_all(&frame(len)[..sent]).await.unwrap();
        receiver.receive_part().await;
        assert!(tcp_quickack(&receiver.socket).unwrap(), "{sent} of {len} bytes");
    }
}

#[tokio::test(start_paused = true)]
async fn a_connection_sleeps_through_a_frame_until_its_client_has_stalled() {
    let (mut receiver, mut client) = established().await;
    for (pause, expected) in [(0, false), (10, false), (40, false), (0, true), (0, true)] {
        assert_eq!(is_woken_midway(&mut receiver, &mut client, Duration::from_millis(pause)).await, expected);
    }
}

#[tokio::test]
async fn a_connection_that_closes_within_a_frame_is_noticed() {
    let (mut receiver, mut client) = established().await;
    client.write_all(&frame(12_000)[..100]).await.unwrap();
    receiver.receive_part().await;
    drop(client);
    assert!(matches!(in_time(receiver.next()).await, Err(ReceiveError::Eof | ReceiveError::Io(_))));
}

/// Forwards the client's bytes in packets that ignore the bounds of records.
async fn relay(client: TcpStream, server: TcpStream, packet_len: usize) {
    let ((mut from_client, mut to_client), (mut from_server, mut to_server)) =
        (client.into_split(), server.into_split());
    tokio::spawn(async move { tokio::io::copy(&mut from_server, &mut to_client).await });
    let mut packet = vec![0; packet_len];
    while let Ok(len @ 1..) = from_client.read(&mut packet).await
        && to_server.write_all(&packet[..len]).await.is_ok()
    {
        yield_now().await;
    }
}

/// No frame is followed by further bytes, so a connection that waited for too many would hang.
#[tokio::test]
async fn each_frame_arrives_whatever_its_records_and_packets() {
    let (tls_12, tls_13) = (TlsVersion::Tls12, TlsVersion::Tls13);
    for (version, record_len, packet_len, receive_buffer) in [
        (tls_13, 500, 522, None),
        (tls_13, 16_384, 1448, None),
        (tls_13, 16_384, 9000, None),
        (tls_12, 5000, 3001, None),
        (tls_13, 16_384, 1448, Some(8 << 10)),
    ] {
        let ((accepted, to_server), (from_client, connected)) =
            (sockets(receive_buffer).await, sockets(None).await);
        tokio::spawn(relay(from_client, to_server, packet_len));
        let (mut receiver, mut client) = handshake(accepted, connected, version).await;
        for len in [100_000, 2, 16_380, 16_381, 100, 40_000, 3000, 9000].repeat(12) {
            let frame = frame(len);
            let send = async {
                for record in frame.chunks(record_len) {
                    client.write_all(record).await.unwrap();
                }
                client.flush().await.unwrap();
            };
            let ((), received) = in_time(async { tokio::join!(send, receiver.next()) }).await;
            assert!(received.unwrap() == frame[4..], "{len} bytes in records of {record_len}");
        }
    }
}
