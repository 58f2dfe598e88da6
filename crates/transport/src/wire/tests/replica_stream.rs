//! The messages of a replication stream: their bytes, and malformed ones.

use std::io::IoSlice;
use std::path::Path;

use bytes::Bytes;
use common::testing::private_message;
use common::types::{TopicPartition, Uuid};
use storage::disk::fault::FaultDisk;
use storage::disk::{Disk, FileSlice, Open};

use super::random::RandomBuf;
use crate::wire::replica_fetch::ReplicaFetchTarget;
use crate::wire::replica_stream::*;
use crate::wire::{RecordChunks, ResponseFrame};

/// Length, key, version, correlation id, client id and tagged fields.
const REQUEST_HEADER: usize = 15;
/// Length, correlation id and tagged fields.
const RESPONSE_HEADER: usize = 9;
const CORRELATION_ID: i32 = 258;

fn start() -> StreamRequest {
    let at = TopicPartition { topic: Uuid::from_u128(0xa1), partition: 300 };
    let target = ReplicaFetchTarget {
        leader_epoch: 5,
        offset: 70_000,
        last_epoch: 4,
        log_start: 9,
        max_bytes: 1 << 20,
    };
    let partitions = vec![StreamStartPartition { at, target, high_watermark: 69_999 }];
    let (max_wait_ms, max_bytes) = (500, 10 << 20);
    StreamRequest::Start(StreamStart {
        replica: 300,
        broker_epoch: 70_000,
        session_id: 77,
        max_wait_ms,
        max_bytes,
        partitions,
    })
}

fn confirm() -> StreamRequest {
    let end = StreamAcknowledgement { number: 1, log_end: 70_001, log_start: 9 };
    StreamRequest::Confirm { frames: 300, ends: vec![end].into() }
}

fn part<R>(number: u32, records: R) -> StreamPart<R> {
    StreamPart { number, log_end: 70_000, high_watermark: 69_999, log_start: 9, records }
}

fn encoded_parts() -> Bytes {
    let file = FaultDisk::new(1).open(Path::new("/0.log"), Open::Create).unwrap();
    file.write_at(&[IoSlice::new(b"records")], 0).unwrap();
    let mut encoder = FrameEncoder::default();
    encoder.add(part(1, Some(FileSlice { file, at: 0, len: 7 })));
    encoder.add(part(300, None));
    RecordChunks(ResponseFrame::from(encoder.parts(CORRELATION_ID)).0).read().unwrap()
}

/// Nodes of different releases exchange them during an upgrade.
#[test]
fn messages_are_those_of_each_release() {
    for (name, request) in [("start", start()), ("confirm", confirm())] {
        let pinned = private_message(&format!("request.replica_stream.{name}"));
        assert_eq!(request.encode(), pinned[REQUEST_HEADER..], "{name}");
        assert_eq!(StreamRequest::decode(&pinned[REQUEST_HEADER..]), Some(request), "{name}");
    }
    let pinned = Bytes::from(private_message("response.replica_stream.parts"));
    assert_eq!(encoded_parts(), pinned);
    let parts = vec![part(1, "records".into()), part(300, Bytes::new())];
    assert_eq!(StreamFrame::decode(pinned.slice(RESPONSE_HEADER..)), Some(StreamFrame::Parts(parts.into())));
    let end = private_message("response.replica_stream.end");
    assert_eq!(FrameEncoder::default().end(CORRELATION_ID).memory, end);
}

#[test]
fn the_offer_of_a_window_is_an_empty_frame() {
    let offer = private_message("response.replica_stream.window_offer");
    assert_eq!(FrameEncoder::default().window_offer(CORRELATION_ID).memory, offer);
    assert_eq!(
        StreamFrame::decode(Bytes::from_static(WINDOW_OFFER)),
        Some(StreamFrame::Parts(PerPartition::new()))
    );
}

#[test]
fn malformed_messages_are_refused() {
    for request in [start().encode(), confirm().encode()] {
        assert!((0..request.len()).all(|len| StreamRequest::decode(&request[..len]).is_none()));
    }
    let frame = encoded_parts().slice(RESPONSE_HEADER..);
    assert!((0..frame.len()).all(|len| StreamFrame::decode(frame.slice(..len)).is_none()));
    let mut random = RandomBuf::new(1);
    for _ in 0..10_000 {
        let bytes: Vec<u8> = (0..random.below(80)).map(|_| random.next() as u8).collect();
        let _ = StreamRequest::decode(&bytes);
        let _ = StreamFrame::decode(bytes.into());
    }
}
