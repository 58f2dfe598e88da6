//! Regression tests for countable costs of a request: allocations, thread wake-ups and system calls. Times
//! depend on the machine and are measured in `benches/`.

mod support;

use bytes::{Bytes, BytesMut};
use config::{Args, load};
use drave::broker::Broker as Node;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Encodable, Request};
use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::io::Write;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;
use support::broker::Broker;
use support::cluster::Cluster;
use support::port::Port;
use support::process::{Running, wait_until};
use support::wire::{Wire, batch_of, text};

const TOPIC: &str = "counted";
/// Counted requests. The broker's background work disappears among them.
const COUNTED: usize = 2_000;
const RUNS: usize = 3;
/// Allocations are counted in many short runs, so that one of them is free of background work and cache misses.
const SHORT_RUN: usize = 300;
const SHORT_RUNS: usize = 20;
/// Requests before those, so that one-time initialisation is not counted.
const WARM_UP: usize = 300;
/// Maximum system calls of the broker's background work per second, for each name. The slower a machine, the more of
/// them are counted.
const BACKGROUND: f64 = 100.0;
/// Leaves out the committer, whose rounds depend on the speed of the disk.
const WRITE_CACHING: (&str, &str) = ("drave.write.caching", "true");

/// A kind of request and the maximum cost of one.
struct RequestKind {
    name: &'static str,
    frame: fn() -> Bytes,
    /// Requests in flight.
    ahead: usize,
    /// Whether those are sent in one packet, and the next ones after all responses.
    is_burst: bool,
    allocations: f64,
    /// Wake-ups of the broker's threads.
    wakes: f64,
    /// System calls by name. All others must not occur.
    calls: &'static [(&'static str, f64)],
}

const KINDS: &[RequestKind] = &[
    RequestKind {
        name: "metadata of a topic",
        frame: metadata,
        ahead: 1,
        is_burst: false,
        allocations: 17.0,
        wakes: 1.0,
        calls: &[("recvfrom", 1.0), ("send", 1.0), ("epoll_wait", 1.0)],
    },
    RequestKind {
        name: "a record of 1 KiB",
        frame: one_record,
        ahead: 1,
        is_burst: false,
        allocations: 12.0,
        wakes: 1.0,
        calls: &[("recvfrom", 1.0), ("send", 1.0), ("epoll_wait", 1.0), ("pwritev", 1.0)],
    },
    RequestKind {
        name: "a batch of 16 KiB, five ahead",
        frame: many_records,
        ahead: 5,
        is_burst: false,
        // Requests that arrive together form a group, as in the next row.
        allocations: 14.0,
        wakes: 1.0,
        calls: &[("recvfrom", 0.5), ("send", 0.5), ("epoll_wait", 0.5), ("pwritev", 0.5)],
    },
    RequestKind {
        name: "a batch of 16 KiB, three in one packet",
        frame: many_records,
        ahead: 3,
        is_burst: true,
        allocations: 14.0,
        wakes: 0.4,
        calls: &[("recvfrom", 0.4), ("send", 0.4), ("epoll_wait", 0.4), ("pwritev", 0.34)],
    },
    RequestKind {
        name: "a fetch of one batch",
        frame: fetch,
        ahead: 1,
        is_burst: false,
        allocations: 19.0,
        wakes: 1.0,
        // A single packet, because each one wakes up the consumer.
        calls: &[("recvfrom", 1.0), ("send", 1.0), ("epoll_wait", 1.0), ("preadv2", 2.0), ("mincore", 2.0)],
    },
    RequestKind {
        name: "a fetch of many batches",
        frame: fetch_many,
        ahead: 1,
        is_burst: false,
        // It ends in a block of the offset index that is only in the file, which takes four allocations and a read.
        allocations: 23.0,
        wakes: 1.0,
        calls: &[
            ("recvfrom", 1.0),
            ("send", 2.0),
            ("epoll_wait", 1.0),
            ("sendfile", 1.0),
            ("setsockopt", 2.0),
            ("preadv2", 4.0),
            ("mincore", 2.0),
        ],
    },
];

fn metadata() -> Bytes {
    let topic = MetadataRequestTopic::default().with_name(Some(TopicName(text(TOPIC))));
    frame(9, &MetadataRequest::default().with_topics(Some(vec![topic])))
}

fn one_record() -> Bytes {
    produce(&[b'v'; 1_024])
}

fn many_records() -> Bytes {
    produce(&[b'v'; 16 * 1_024])
}

fn produce(value: &[u8]) -> Bytes {
    let data = PartitionProduceData::default().with_records(Some(batch_of(value)));
    let data = TopicProduceData::default().with_name(TopicName(text(TOPIC))).with_partition_data(vec![data]);
    frame(9, &ProduceRequest::default().with_acks(1).with_timeout_ms(30_000).with_topic_data(vec![data]))
}

fn fetch() -> Bytes {
    fetch_up_to(1)
}

fn fetch_many() -> Bytes {
    fetch_up_to(32 << 10)
}

/// In the last version that names topics. Its responses end with tags, as those of all later ones.
fn fetch_up_to(max_bytes: i32) -> Bytes {
    let partition = FetchPartition::default().with_partition_max_bytes(max_bytes);
    let asked = FetchTopic::default().with_topic(TopicName(text(TOPIC))).with_partitions(vec![partition]);
    let request = FetchRequest::default()
        .with_max_wait_ms(500)
        .with_min_bytes(1)
        .with_max_bytes(max_bytes)
        .with_session_epoch(-1)
        .with_topics(vec![asked]);
    frame(12, &request)
}

/// Encodes a request with its length prefix.
fn frame<R: Request>(version: i16, request: &R) -> Bytes {
    let header = RequestHeader::default().with_request_api_key(R::KEY).with_request_api_version(version);
    let mut body = BytesMut::new();
    header.encode(&mut body, R::header_version(version)).unwrap();
    request.encode(&mut body, version).unwrap();
    [&(body.len() as u32).to_be_bytes()[..], &body].concat().into()
}

/// A client and a topic with one batch.
struct Client {
    wire: Wire,
}

impl Client {
    fn of(address: &str) -> Client {
        let mut wire = Wire::connect(address);
        wire.create_topic(TOPIC, 1);
        wire.produce(TOPIC, 0, batch_of(&[b'v'; 1_024])).unwrap();
        Client { wire }
    }

    /// Sends `count` requests, with `ahead` in flight.
    fn ask(&mut self, kind: &RequestKind, count: usize) {
        let frame = (kind.frame)();
        if kind.is_burst {
            let burst = frame.repeat(kind.ahead);
            for _ in 0..count.div_ceil(kind.ahead) {
                self.wire.socket.write_all(&burst).unwrap();
                (0..kind.ahead).for_each(|_| drop(self.wire.receive().unwrap()));
            }
            return;
        }
        for sent in 0..count + kind.ahead {
            if sent >= kind.ahead {
                self.wire.receive().unwrap_or_else(|error| panic!("{}: {error}", kind.name));
            }
            if sent < count {
                self.wire.socket.write_all(&frame).unwrap();
            }
        }
    }

    /// Has the broker cache and verify the records that the fetches read. The kernel may evict them at any time, and
    /// small fetches then keep taking the more expensive path that verifies them.
    fn cache_first_records(&mut self) {
        // The first read of cold records bypasses the page cache.
        for _ in 0..2 {
            self.wire.socket.write_all(&fetch_up_to(256 << 10)).unwrap();
            self.wire.receive().unwrap();
        }
    }

    /// Allocations of one request to a broker in this process.
    fn allocations(&mut self, kind: &RequestKind) -> f64 {
        self.ask(kind, WARM_UP);
        let mut fewest = usize::MAX;
        for _ in 0..SHORT_RUNS {
            self.cache_first_records();
            let before = ALLOCATIONS.load(Ordering::Relaxed);
            self.ask(kind, SHORT_RUN);
            fewest = fewest.min(ALLOCATIONS.load(Ordering::Relaxed) - before);
        }
        fewest as f64 / SHORT_RUN as f64
    }

    /// Cost of one request, from the minimum of several runs, because the broker does other work too.
    fn each(&mut self, kind: &RequestKind, mut count: impl FnMut() -> isize) -> f64 {
        self.ask(kind, WARM_UP);
        let run = |_| {
            self.cache_first_records();
            let before = count();
            self.ask(kind, COUNTED);
            count() - before
        };
        (0..RUNS).map(run).min().unwrap_or_default() as f64 / COUNTED as f64
    }
}

/// The system allocator, with a counter for the broker's threads.
struct Counting;

static ALLOCATIONS: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static IS_COUNTED: Cell<bool> = const { Cell::new(false) };
}

fn count_allocation() {
    if IS_COUNTED.try_with(Cell::get).unwrap_or(false) {
        ALLOCATIONS.fetch_add(1, Ordering::Relaxed);
    }
}

// SAFETY: every call is passed to the system allocator unchanged.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count_allocation();
        // SAFETY: guaranteed by the caller.
        unsafe { System.alloc(layout) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count_allocation();
        // SAFETY: guaranteed by the caller.
        unsafe { System.realloc(block, layout, size) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: guaranteed by the caller.
        unsafe { System.dealloc(block, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// A broker in this process, whose threads count their allocations.
fn start_in_process(port: &Port, dir: &Path) -> (tokio::runtime::Runtime, Node) {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .on_thread_start(|| IS_COUNTED.set(true))
        .enable_all()
        .build()
        .unwrap();
    let overrides = [
        ("listeners", format!("PLAINTEXT://127.0.0.1:{}", port.number())),
        ("log.dirs", dir.display().to_string()),
    ];
    let overrides = overrides.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
    let loaded = load(&Args { overrides, ..Args::default() }, []).unwrap();
    let node = runtime.block_on(Node::start(loaded)).unwrap_or_else(|error| panic!("{error}"));
    node.admit_clients();
    (runtime, node)
}

#[test]
fn a_request_allocates_at_most_its_limit() {
    let port = Port::reserve();
    let dir = tempfile::tempdir().unwrap();
    let (runtime, node) = start_in_process(&port, dir.path());
    let mut client = Client::of(&format!("127.0.0.1:{}", port.number()));
    let mut found = Measurements::default();
    for kind in KINDS {
        found.add(kind, "allocations", client.allocations(kind), kind.allocations);
    }
    runtime.block_on(node.stop());
    found.check();
}

#[test]
fn a_request_wakes_threads_at_most_its_limit() {
    let broker = Broker::start(&[WRITE_CACHING]);
    let mut client = Client::of(&broker.address());
    // The slower a machine, the more timers expire during a run. A broker without requests shows how many.
    let idle = Broker::start(&[WRITE_CACHING]);
    let _idle_client = Client::of(&idle.address());
    let mut found = Measurements::default();
    for kind in KINDS {
        let each = client.each(kind, || wakes(&broker) as isize - wakes(&idle) as isize);
        found.add(kind, "wake-ups", each, kind.wakes);
    }
    found.check();
}

/// Voluntary context switches of all threads of a broker.
fn wakes(broker: &Broker) -> usize {
    let pid = broker.pid().unwrap();
    let threads = std::fs::read_dir(format!("/proc/{pid}/task")).unwrap();
    threads.filter_map(|thread| voluntary_switches(&thread.ok()?.path())).sum()
}

/// `None` if the thread has ended.
fn voluntary_switches(thread: &Path) -> Option<usize> {
    let status = std::fs::read_to_string(thread.join("status")).ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("voluntary_ctxt_switches:"))?;
    line.trim().parse().ok()
}

#[test]
#[ignore = "slow, needs strace"]
fn a_request_makes_at_most_its_limit_of_system_calls() {
    let broker = Broker::start(&[WRITE_CACHING]);
    let mut client = Client::of(&broker.address());
    let mut found = Measurements::default();
    for kind in KINDS {
        client.ask(kind, WARM_UP);
        client.cache_first_records();
        let begun = Instant::now();
        let calls = calls_while(&broker, || client.ask(kind, COUNTED));
        let background = begun.elapsed().as_secs_f64() * BACKGROUND;
        let limit = |name: &str| kind.calls.iter().find(|(known, _)| name == *known).map(|(_, limit)| *limit);
        for (name, calls) in &calls {
            let each = (*calls as f64 - background).max(0.0) / COUNTED as f64;
            found.add(kind, name, each, limit(name).unwrap_or(0.0));
        }
    }
    found.check();
}

/// The leader sends one packet to each follower, and the response.
#[test]
#[ignore = "slow, needs strace"]
fn a_record_with_three_replicas_takes_three_packets() {
    const PACKETS: f64 = 3.0;
    let mut cluster = Cluster::start(3, &[WRITE_CACHING]);
    Wire::connect(&cluster.node(1).address()).create_topic(TOPIC, 1);
    cluster.until_whole();
    let leader = cluster.metadata(1, TOPIC).topics[0].partitions[0].leader_id.0;
    let leader = &*cluster.node(leader);
    let mut wire = Wire::connect(&leader.address());
    // The followers ask for a stream once a second. The later runs have one.
    let run = |_| {
        let begun = Instant::now();
        let produce = || {
            for _ in 0..COUNTED {
                wire.produce(TOPIC, 0, batch_of(&[b'v'; 1_024])).unwrap();
            }
        };
        let calls = calls_while(leader, produce);
        let packets = calls.get("send").copied().unwrap_or_default() as f64;
        (packets - begun.elapsed().as_secs_f64() * BACKGROUND) / COUNTED as f64
    };
    let each = (0..RUNS).map(run).fold(f64::INFINITY, f64::min);
    assert!(each < PACKETS + 0.1, "{each} packets for each record");
}

/// System calls of the broker during `work`, by name.
fn calls_while(broker: &Broker, work: impl FnOnce()) -> BTreeMap<String, usize> {
    let table = broker.scratch().join("calls");
    let said = broker.scratch().join("strace");
    let mut command = Command::new("strace");
    command.args(["-f", "-c", "-p", &broker.pid().unwrap().to_string(), "-o"]).arg(&table);
    let mut strace = Running::start(&mut command, &said);
    wait_until("strace is attached to the broker", || strace.said().contains("attached"));
    work();
    strace.terminate();
    let mut calls = BTreeMap::new();
    for (name, count) in std::fs::read_to_string(&table).unwrap().lines().filter_map(calls_of) {
        // A response of one piece needs no message header.
        let name = if ["sendto", "sendmsg"].contains(&&*name) { "send".to_owned() } else { name };
        *calls.entry(name).or_default() += count;
    }
    calls
}

/// Parses a line of strace's table: share, seconds, time per call, calls, optional errors, name.
fn calls_of(line: &str) -> Option<(String, usize)> {
    let fields: Vec<&str> = line.split_whitespace().collect();
    let calls = fields.get(3)?.parse().ok()?;
    let name = fields.last()?;
    (*name != "total").then(|| ((*name).to_owned(), calls))
}

/// All measured costs, and how many exceed their limits.
#[derive(Default)]
struct Measurements {
    all: String,
    wrong: usize,
}

impl Measurements {
    /// `TOLERANCE` allows for background work and rare system calls.
    fn add(&mut self, kind: &RequestKind, what: &str, each: f64, limit: f64) {
        const TOLERANCE: f64 = 0.05;
        let is_wrong = each > limit + TOLERANCE;
        self.wrong += usize::from(is_wrong);
        let mark = if is_wrong { "  MORE THAN" } else { "  of" };
        self.all += &format!("{}: {each:.3} {what}{mark} {limit}\n", kind.name);
    }

    #[track_caller]
    fn check(self) {
        println!("{}", self.all);
        assert!(self.wrong == 0, "{} costs exceed their limits:\n{}", self.wrong, self.all);
    }
}
