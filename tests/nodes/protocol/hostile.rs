//! Malformed and abusive clients against a real process: each gets an error or a closed connection, and other
//! clients are not affected.

use crate::support::broker::Broker;
use crate::support::process::{hang_limit, poll};
use crate::support::wire::{Wire, batch, batch_of, bytes_of, text, timestamp};
use bytes::{Bytes, BytesMut};
use drave::api::ROUTES;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::Encodable;
use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;
use storage::batch::BatchBuilder;
use storage::compress::{Codec, Compression};
use transport::messages::apis::request_header_version;

const TOPIC: &str = "bystander";
const MIB: usize = 1 << 20;
/// `queued.max.request.bytes` and `socket.request.max.bytes`, which must not exceed it.
const BUDGET: usize = 32 * MIB;
/// Maximum resident memory: the budget, its reserve, one frame over each, and a new process.
const MAX_MEMORY: usize = 160 * MIB;
/// The CPU time that the broker may spend on others while the well-behaved client waits.
const MAX_DELAY: Duration = Duration::from_secs(30);

/// A broker, and a well-behaved client that must always be served.
struct Setup {
    broker: Broker,
    bystander: Wire,
    produced: i64,
}

impl Setup {
    fn start(overrides: &[(&str, &str)]) -> Setup {
        let budget = BUDGET.to_string();
        let bounds =
            [("queued.max.request.bytes", budget.as_str()), ("socket.request.max.bytes", budget.as_str())];
        let broker = Broker::start(&[&bounds, overrides].concat());
        let mut bystander = Wire::connect(&broker.address());
        bystander.create_topic(TOPIC, 1);
        Setup { broker, bystander, produced: 0 }
    }

    fn attacker(&self) -> Wire {
        Wire::connect(&self.broker.address())
    }

    /// Checks that the well-behaved client is served, at the expected offset.
    #[track_caller]
    fn check_served(&mut self, after: &str) {
        let before = self.broker.cpu_time();
        let offset = self.bystander.produce(TOPIC, 0, batch()).unwrap_or_else(|e| panic!("{after}: {e}"));
        assert_eq!(offset, self.produced, "{after}");
        self.produced += 1;
        let delay = self.broker.cpu_time() - before;
        assert!(delay < MAX_DELAY, "{after}: the response took {delay:?} of CPU time");
    }

    #[track_caller]
    fn check_memory(&self) {
        let peak = self.broker.peak_memory();
        println!("peak of resident memory: {} MiB", peak / MIB);
        assert!(peak < MAX_MEMORY, "{} MiB resident", peak / MIB);
    }
}

/// Whether the broker closes the connection, after any response.
fn closed(socket: &mut TcpStream) -> bool {
    socket.set_read_timeout(Some(hang_limit())).unwrap();
    match std::io::copy(socket, &mut std::io::sink()) {
        Ok(_) => true,
        Err(error) => error.kind() == ErrorKind::ConnectionReset,
    }
}

fn frame(len: i32, bytes: &[u8]) -> Vec<u8> {
    [&len.to_be_bytes(), bytes].concat()
}

#[test]
fn malformed_frames_close_only_their_own_connection() {
    let mut setup = Setup::start(&[]);
    let cases: &[(&str, Vec<u8>)] = &[
        ("HTTP", b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n".to_vec()),
        ("TLS", b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03".to_vec()),
        ("no length", frame(0, b"")),
        ("a negative length", frame(-1, b"")),
        ("the largest length", frame(i32::MAX, b"\0\0\0\x09\0\0\0\x01")),
        ("a length over the limit", frame(BUDGET as i32 + 1, b"\0\0\0\x09\0\0\0\x01")),
        ("one byte", frame(1, b"\0")),
        ("half a header", frame(4, b"\0\x03\0\x09")),
        ("an unknown API", frame(10, b"\x7f\x7f\0\x01\0\0\0\x01\xff\xff")),
        ("a negative API", frame(10, b"\xff\xfe\0\x01\0\0\0\x01\xff\xff")),
        ("a missing client id", frame(10, b"\0\x03\0\x09\0\0\0\x01\x7f\xff")),
        ("a client id of length -2", frame(10, b"\0\x03\0\x09\0\0\0\x01\xff\xfe")),
        ("endless tags", frame(15, b"\0\x03\0\x09\0\0\0\x01\xff\xff\xff\xff\xff\xff\x0f")),
        ("an array of 2^31 topics", frame(14, b"\0\x03\0\x01\0\0\0\x01\xff\xff\x7f\xff\xff\xff")),
    ];
    for (name, bytes) in cases {
        let mut socket = setup.attacker().socket;
        socket.write_all(bytes).unwrap();
        assert!(closed(&mut socket), "{name} is not closed");
        setup.check_served(name);
    }
    assert!(!setup.broker.log().contains("timed out receiving a frame"), "the broker waited for more bytes");
    setup.check_memory();
}

#[test]
fn malformed_bodies_affect_no_other_client_at_any_version() {
    let mut setup = Setup::start(&[]);
    for route in ROUTES {
        for version in route.min..=route.max {
            for pattern in [[0xff_u8; 64], [0x7f; 64], [0x00; 64], [0x01; 64]] {
                let header = RequestHeader::default()
                    .with_request_api_key(route.key)
                    .with_request_api_version(version);
                let mut bytes = BytesMut::new();
                header.encode(&mut bytes, request_header_version(route.key, version).unwrap()).unwrap();
                bytes.extend_from_slice(&pattern);
                let mut wire = setup.attacker();
                wire.frame(&bytes).unwrap();
                wire.socket.shutdown(Shutdown::Write).unwrap();
                assert!(closed(&mut wire.socket), "API {} v{version} with {:#x}", route.key, pattern[0]);
            }
        }
        setup.check_served(&format!("API {}", route.key));
    }
    setup.check_memory();
}

#[test]
fn announced_large_frames_block_no_other_client() {
    let mut setup = Setup::start(&[]);
    let claim = frame(BUDGET as i32, b"\0\0\0\x0c\0\0\0\x01\xff\xff");
    let mut held = vec![];
    for _ in 0..300 {
        let mut socket = setup.attacker().socket;
        socket.write_all(&claim).unwrap();
        socket.write_all(&vec![0; 8 * 1024]).unwrap();
        held.push(socket);
    }
    setup.check_served("300 announced frames of 32 MiB");
    setup.check_memory();
}

#[test]
fn clients_that_never_read_are_throttled() {
    let mut setup = Setup::start(&[]);
    setup.attacker().create_topic("wide", 500);
    let mut held = vec![];
    for _ in 0..10 {
        let mut wire = setup.attacker();
        wire.socket.set_nonblocking(true).unwrap();
        // Requests the metadata of all topics until the broker reads no more.
        let request = frame(14, b"\0\x03\0\x01\0\0\0\x01\xff\xff\xff\xff\xff\xff").repeat(200_000);
        let blocked = poll(|| match wire.socket.write(&request) {
            Ok(_) => None,
            Err(error) => Some(error.kind()),
        });
        assert_eq!(blocked, Some(ErrorKind::WouldBlock), "the broker keeps reading");
        held.push(wire);
    }
    setup.check_served("10 clients that never read");
    setup.check_memory();
}

#[test]
fn a_slow_reader_gets_a_complete_response() {
    let mut setup = Setup::start(&[("message.max.bytes", "8388608")]);
    let value = vec![7; 4 * MIB];
    let mut wire = setup.attacker();
    wire.create_topic("large", 1);
    (0..4).for_each(|offset| assert_eq!(wire.produce("large", 0, batch_of(&value)).unwrap(), offset));
    let mut slow = setup.attacker();
    slow.send(4, &fetch("large")).unwrap();
    let mut front = [0; 100];
    slow.socket.read_exact(&mut front).unwrap();
    setup.check_served("a client that reads slowly");
    let len = u32::from_be_bytes(front[..4].try_into().unwrap()) as usize;
    let mut rest = vec![0; len + 4 - front.len()];
    slow.socket.read_exact(&mut rest).unwrap();
    assert!(len > 4 * MIB && rest[len - 1000..len - 900].iter().all(|byte| *byte == 7));
    setup.check_memory();
}

fn fetch(topic: &str) -> FetchRequest {
    let partition = fetch_request::FetchPartition::default()
        .with_partition(0)
        .with_fetch_offset(0)
        .with_partition_max_bytes(100 << 20);
    let topic = fetch_request::FetchTopic::default()
        .with_topic(TopicName(text(topic)))
        .with_partitions(vec![partition]);
    FetchRequest::default()
        .with_max_wait_ms(1000)
        .with_min_bytes(1)
        .with_max_bytes(100 << 20)
        .with_topics(vec![topic])
}

/// One client more than there are threads.
#[test]
#[ignore = "slow"]
fn many_decompression_bombs_do_not_starve_other_clients() {
    let mut setup = Setup::start(&[]);
    // Each request takes much longer than a slow disk.
    setup.attacker().create_topic("bombs", 50);
    let mut bomb = BatchBuilder::new(Compression { codec: Codec::Zstd, ..Compression::NONE });
    bomb.push(timestamp(), None, Some(&vec![0; 200 * MIB]), &[]);
    let request = produce("bombs", 50, &bytes_of(&bomb.finish().unwrap()));
    let threads = std::thread::available_parallelism().unwrap().get();
    let mut attackers: Vec<Wire> = (0..=threads).map(|_| setup.attacker()).collect();
    attackers.iter_mut().for_each(|wire| wire.send(9, &request).unwrap());
    setup.check_served("many bombs");
    for wire in &mut attackers {
        wire.socket.set_nonblocking(true).unwrap();
        let answered = wire.socket.peek(&mut [0]).map_err(|error| error.kind());
        assert_eq!(answered, Err(ErrorKind::WouldBlock), "the other client waited for the last bomb");
    }
}

fn produce(topic: &str, partitions: i32, records: &Bytes) -> ProduceRequest {
    use produce_request::{PartitionProduceData, TopicProduceData};
    let data = |index| PartitionProduceData::default().with_index(index).with_records(Some(records.clone()));
    let data = TopicProduceData::default()
        .with_name(TopicName(text(topic)))
        .with_partition_data((0..partitions).map(data).collect());
    ProduceRequest::default().with_acks(-1).with_timeout_ms(30_000).with_topic_data(vec![data])
}

#[test]
#[ignore = "slow"]
fn a_decompression_bomb_uses_bounded_memory() {
    let mut setup = Setup::start(&[]);
    let zeros = vec![0; 300 * MIB];
    let mut wire = setup.attacker();
    wire.create_topic("bombs", 1);
    // The first batch is within the limit for decompressed batches and is stored unchanged.
    for (codec, size, expected) in
        [(Codec::Gzip, 200 * MIB, Ok(0)), (Codec::Zstd, 300 * MIB, Err("error code 87".to_owned()))]
    {
        let mut bomb = BatchBuilder::new(Compression { codec, ..Compression::NONE });
        bomb.push(timestamp(), None, Some(&zeros[..size]), &[]);
        let bomb = bytes_of(&bomb.finish().unwrap());
        let outcome = wire.produce("bombs", 0, bomb).map_err(|error| error.to_string());
        assert_eq!(outcome, expected, "{codec:?}");
        setup.check_served("a bomb");
    }
    setup.check_memory();
}
