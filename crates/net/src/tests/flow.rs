//! Order of responses, pipelining, fragmented frames, and file ranges.

use bytes::Bytes;
use common::testing::hang_limit;
use std::io::{self, IoSlice, Read, Write};
use std::os::fd::BorrowedFd;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Barrier};

use storage::disk::RealDisk;
use storage::disk::fault::FaultDisk;
use storage::disk::{Disk, File, FileSlice, Open, WritePace};
use storage::time::Mono;
use tokio::runtime::Builder;

use super::service::{Client, TestService, fetch_request, in_time, request, serve, serve_clients, settings};
use common::testing::until;

#[tokio::test]
async fn responses_are_sent_in_the_order_of_their_requests() {
    let service = TestService::default();
    let (_server, address) = serve(settings(), &service);
    let mut client = Client::connect(address).await;
    for (id, body) in [(0, b"l"), (1, b"n"), (2, b"l"), (3, b"x"), (4, b"n"), (5, b"b")] {
        client.send(&request(id, body)).await;
    }
    until(|| service.started.load(Ordering::SeqCst) == 6).await;
    service.open(2);
    service.open(0);
    for expected in [0, 1, 2, 4, 5] {
        assert_eq!(in_time(client.reply()).await.unwrap().0, expected);
    }
}

#[tokio::test]
async fn a_heavy_producer_waits_for_a_saturated_disk_and_loses_no_request_by_closing() {
    let service = TestService::default();
    service.disk.ration();
    let (_server, address) = serve(settings(), &service);
    let (mut heavy, mut small) = (Client::connect(address).await, Client::connect(address).await);
    in_time(heavy.call(0, &vec![b'n'; 512 << 10])).await.unwrap();
    heavy.send(&request(1, b"x")).await;
    drop(heavy);
    for id in 0..10 {
        in_time(small.call(id, b"n")).await.unwrap();
    }
    assert_eq!(service.started.load(Ordering::SeqCst), 11);
    service.disk.admit(&mut WritePace::new(1 << 30), Mono::FIRST);
    until(|| service.started.load(Ordering::SeqCst) == 12).await;
}

#[tokio::test]
async fn a_waiting_handler_delays_later_requests_but_not_earlier_responses() {
    let service = TestService::default();
    let (_server, address) = serve(settings(), &service);
    let mut client = Client::connect(address).await;
    for (id, body) in [(0, b"l"), (1, b"w"), (2, b"n")] {
        client.send(&request(id, body)).await;
    }
    until(|| service.started.load(Ordering::SeqCst) == 2).await;
    service.open(0);
    assert_eq!(in_time(client.reply()).await.unwrap().0, 0);
    assert_eq!(service.started.load(Ordering::SeqCst), 2, "the third waits for the second");
    service.open(1);
    assert_eq!(in_time(client.reply()).await.unwrap().0, 1);
    assert_eq!(in_time(client.reply()).await.unwrap().0, 2);
}

#[tokio::test]
async fn a_request_behind_a_waiting_read_starts_once_that_is_answered() {
    let service = TestService::default();
    let (_server, address) = serve(settings(), &service);
    let mut client = Client::connect(address).await;
    client.send(&[request(0, b"l"), fetch_request(1, b"l"), request(2, b"n")].concat()).await;
    until(|| service.parked.load(Ordering::SeqCst) == 2).await;
    service.open(0);
    assert_eq!(in_time(client.reply()).await.unwrap().0, 0);
    assert_eq!(service.started.load(Ordering::SeqCst), 2, "the third waits for the second");
    service.open(1);
    assert_eq!(in_time(client.reply()).await.unwrap().0, 1);
    assert_eq!(in_time(client.reply()).await.unwrap().0, 2);
}

#[tokio::test]
async fn a_producer_waits_while_its_window_is_full() {
    let service = TestService::default();
    let (_server, address) = serve(settings(), &service);
    let mut client = Client::connect(address).await;
    let large = vec![b'l'; 200 << 10];
    client.send(&[request(0, &large), request(1, &large), request(2, b"n")].concat()).await;
    until(|| service.parked.load(Ordering::SeqCst) == 2).await;
    in_time(Client::connect(address).await.call(9, b"n")).await.unwrap();
    assert_eq!(service.started.load(Ordering::SeqCst), 3, "only the other connection is served");
    service.open(0);
    assert_eq!(in_time(client.reply()).await.unwrap().0, 0);
    until(|| service.started.load(Ordering::SeqCst) == 4).await;
}

#[tokio::test]
async fn thousands_of_requests_can_be_pipelined() {
    const MANY: i32 = 5_000;
    let (_server, address) = serve(settings(), &TestService::default());
    let client = Client::connect(address).await;
    let all: Vec<u8> = (0..MANY).flat_map(|id| request(id, b"n some words")).collect();
    let (mut input, mut output) = client.0.into_split();
    let sender = tokio::spawn(async move {
        tokio::io::AsyncWriteExt::write_all(&mut output, &all).await.unwrap();
        output
    });
    for id in 0..MANY {
        let mut reply = [0; 4 + 4 + 12];
        in_time(tokio::io::AsyncReadExt::read_exact(&mut input, &mut reply)).await.unwrap();
        assert_eq!(reply[4..8], id.to_be_bytes());
        assert_eq!(&reply[8..], b"n some words");
    }
    sender.await.unwrap();
}

#[tokio::test]
async fn a_connection_with_a_backlog_yields_after_its_time_slice() {
    let service = TestService::default();
    let (_server, address) = serve_clients(settings(), &service);
    let mut client = Client::connect(address).await;
    client.send(&request(1, b"t").repeat(50)).await;
    tokio::time::pause();
    let mut seen = 0;
    while seen < 50 {
        tokio::task::yield_now().await;
        let before = std::mem::replace(&mut seen, service.started.load(Ordering::SeqCst));
        // The runtime may resume the connection twice before this task.
        assert!(seen - before <= 4, "{} requests in a row", seen - before);
    }
}

/// The connection's task uses up its tokio budget again and again, also between a request and the next read.
#[test]
fn a_client_that_sends_without_pause_gets_responses() {
    const FRAMES: usize = 20_000;
    // Leaked, because dropping it would hang if the task spins.
    let runtime =
        Box::leak(Box::new(Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap()));
    let (_server, address) = runtime.block_on(async { serve_clients(settings(), &TestService::default()) });
    let mut client = std::net::TcpStream::connect(address).unwrap();
    client.set_write_timeout(Some(hang_limit())).unwrap();
    client.set_read_timeout(Some(hang_limit())).unwrap();
    let silent = request(1, &[b'x'; 4_000]).repeat(100);
    for _ in 0..FRAMES / 100 {
        client.write_all(&silent).expect("the server continues to read");
    }
    client.write_all(&request(2, b"n")).unwrap();
    client.read_exact(&mut [0; 4 + 4 + 1]).expect("the server responds");
}

/// The frames have sizes near those of the buffers, so that reads end at all positions of a frame.
#[tokio::test]
async fn read_ahead_keeps_the_bytes_and_order_of_frames() {
    let (_server, address) = serve_clients(settings(), &TestService::default());
    let sizes = [16_700, 9, 4_082, 130_000, 16_370, 70_000, 131_058, 140_000, 33_000, 2];
    let bodies: Vec<Vec<u8>> = (0..300_usize)
        .map(|nth| {
            (0..sizes[nth % sizes.len()]).map(|at| if at == 0 { b'n' } else { (nth + at) as u8 }).collect()
        })
        .collect();
    let all: Vec<u8> = bodies.iter().enumerate().flat_map(|(id, body)| request(id as i32, body)).collect();
    let (mut input, mut output) = Client::connect(address).await.0.into_split();
    let sender = tokio::spawn(async move {
        tokio::io::AsyncWriteExt::write_all(&mut output, &all).await.unwrap();
        output
    });
    for (id, body) in bodies.iter().enumerate() {
        let mut reply = vec![0; 4 + 4 + body.len()];
        in_time(tokio::io::AsyncReadExt::read_exact(&mut input, &mut reply)).await.unwrap();
        assert_eq!(reply[4..8], (id as i32).to_be_bytes());
        assert!(reply[8..] == *body, "the bytes of request {id}");
    }
    sender.await.unwrap();
}

#[tokio::test]
async fn frames_can_arrive_in_fragments() {
    for serve in [serve, serve_clients] {
        let (_server, address) = serve(settings(), &TestService::default());
        send_fragments(address).await;
    }
}

async fn send_fragments(address: std::net::SocketAddr) {
    let mut client = Client::connect(address).await;
    let big: Vec<u8> = (0..300_000_u32).map(|i| if i == 0 { b'n' } else { i as u8 }).collect();
    for (step, body) in [(1, b"n!".to_vec()), (3, vec![b'n'; 17_000]), (7_001, big.clone()), (400_000, big)] {
        for piece in request(9, &body).chunks(step) {
            client.send(piece).await;
            tokio::task::yield_now().await;
        }
        assert_eq!(in_time(client.reply()).await.unwrap(), (9, body.into()));
    }
}

/// A file of 300,000 different bytes.
fn a_file(disk: &dyn Disk, dir: &Path) -> (Arc<dyn File>, Vec<u8>) {
    let content: Vec<u8> = (0..300_000_u32).map(|i| (i / 7) as u8).collect();
    disk.create_dir(dir).unwrap();
    let file = disk.open(&dir.join("0.log"), Open::Create).unwrap();
    file.write_at(&[IoSlice::new(&content)], 0).unwrap();
    (file, content)
}

#[tokio::test]
async fn file_ranges_are_sent_from_real_and_simulated_disks() {
    let dir = tempfile::tempdir().unwrap();
    let real = a_file(&RealDisk, dir.path());
    let simulated = a_file(&FaultDisk::new(1), Path::new("/data"));
    assert!(real.0.fd().is_some() && simulated.0.fd().is_none());
    // Short ranges are copied.
    for len in [1, 5_000, 200_000] {
        for (file, content) in [&real, &simulated] {
            let slice = FileSlice { file: file.clone(), at: 1_000, len };
            let service = TestService { file: Some(slice), ..TestService::default() };
            let (_server, address) = serve(settings(), &service);
            let body = in_time(Client::connect(address).await.call(1, b"f")).await.unwrap();
            assert_eq!(body[..len], content[1_000..1_000 + len]);
            assert_eq!(&body[len..], b"end");
        }
    }
}

#[tokio::test]
async fn a_file_shorter_than_its_range_closes_the_connection() {
    let dir = tempfile::tempdir().unwrap();
    let files = [a_file(&RealDisk, dir.path()), a_file(&FaultDisk::new(1), Path::new("/data"))];
    for (file, _) in files {
        file.set_len(100_000).unwrap();
        for (at, len) in [(0, 200_000), (99_000, 5_000)] {
            let slice = FileSlice { file: file.clone(), at, len };
            let service = TestService { file: Some(slice), ..TestService::default() };
            let (_server, address) = serve(settings(), &service);
            assert_eq!(in_time(Client::connect(address).await.call(1, b"f")).await, None);
        }
    }
}

/// A file outside the page cache. Its first read from disk waits for the test.
#[derive(Debug)]
struct UncachedFile {
    file: Arc<dyn File>,
    read: Barrier,
    has_waited: AtomicBool,
    is_cached: AtomicBool,
    /// Reads bypass the page cache.
    is_direct: bool,
}

impl File for UncachedFile {
    fn read_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize> {
        self.file.read_at(buf, at)
    }
    fn write_at(&self, parts: &[IoSlice<'_>], at: u64) -> io::Result<()> {
        self.file.write_at(parts, at)
    }
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }
    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }
    fn set_modified(&self, time: storage::time::Wall) -> io::Result<()> {
        self.file.set_modified(time)
    }
    fn sync(&self) -> io::Result<()> {
        self.file.sync()
    }
    fn map(&self, len: usize) -> io::Result<Box<dyn AsRef<[u8]> + Send + Sync>> {
        self.file.map(len)
    }
    fn fd(&self) -> Option<BorrowedFd<'_>> {
        self.file.fd()
    }
    fn is_cached(&self, _at: u64, _len: usize) -> bool {
        self.is_cached.load(Ordering::SeqCst)
    }
    fn load(&self, at: u64, len: usize) -> Option<Bytes> {
        if !self.has_waited.swap(true, Ordering::SeqCst) {
            self.read.wait();
        }
        if self.is_direct {
            let mut loaded = vec![0; len];
            return self.file.read_exact_at(&mut loaded, at).ok().map(|()| loaded.into());
        }
        self.is_cached.store(true, Ordering::SeqCst);
        None
    }
}

#[tokio::test]
async fn disk_reads_do_not_block_other_connections() {
    for is_direct in [false, true] {
        check_disk_read(is_direct).await;
    }
}

async fn check_disk_read(is_direct: bool) {
    let dir = tempfile::tempdir().unwrap();
    let (file, content) = a_file(&RealDisk, dir.path());
    let uncached = UncachedFile {
        file,
        read: Barrier::new(2),
        has_waited: AtomicBool::new(false),
        is_cached: AtomicBool::new(false),
        is_direct,
    };
    let uncached = Arc::new(uncached);
    let service = TestService {
        file: Some(FileSlice { file: uncached.clone(), at: 0, len: 300_000 }),
        ..TestService::default()
    };
    let (_server, address) = serve(settings(), &service);
    let mut reader = Client::connect(address).await;
    reader.send(&request(1, b"f")).await;
    until(|| service.started.load(Ordering::SeqCst) == 1).await;
    let mut other = Client::connect(address).await;
    let answer = in_time(other.call(2, b"n")).await;
    assert_eq!(answer.as_deref(), Some(&b"n"[..]));
    tokio::task::spawn_blocking(move || uncached.read.wait()).await.unwrap();
    let (_, body) = in_time(reader.reply()).await.unwrap();
    assert_eq!(body[..300_000], content);
}
