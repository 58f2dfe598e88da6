//! Records as Apache Kafka 4.3.1 writes them.

use super::driver::{partitions, producer};
use crate::machine::CoordinatorRecord;
use crate::transaction::record::{TransactionEvent, TransactionRecord, TransactionStatus};
use bytes::Bytes;
use common::types::Wall;

fn bytes(hex: &str) -> Bytes {
    let digits: Vec<char> = hex.chars().filter(|digit| !digit.is_whitespace()).collect();
    let byte = |pair: &[char]| u8::from_str_radix(&pair.iter().collect::<String>(), 16).unwrap();
    digits.chunks(2).map(byte).collect()
}

#[test]
fn records_have_kafkas_bytes() {
    let empty = TransactionRecord::new(5, 60_000, Wall::from_unix_ms(0x0102_0304));
    let ongoing = TransactionRecord {
        producer: producer(5, 1),
        status: TransactionStatus::PrepareCommit,
        partitions: partitions(&["t"]),
        started: Some(Wall::from_unix_ms(3)),
        next_producer_id: Some(6),
        bumps_epoch: true,
        ..empty.clone()
    };
    let cases = [
        (
            empty,
            "0001 0000000000000005 0000 0000ea60 00 00 0000000001020304 ffffffffffffffff 01 0008 0000000000000005",
        ),
        (
            ongoing,
            "0001 0000000000000005 0001 0000ea60 02 02 0274 02 00000000 00 0000000001020304 0000000000000003
             03 0008 0000000000000005 0108 0000000000000006 0202 0002",
        ),
    ];
    for (record, hex) in cases {
        let event = TransactionEvent { id: "id".into(), value: Some(record) };
        let encoded = event.encode();
        assert_eq!(encoded.key, bytes("0000 0002 6964"));
        assert_eq!(encoded.value, Some(bytes(hex)));
        assert_eq!(TransactionEvent::decode(encoded), Some(event));
    }
}

#[test]
fn version_0_is_read() {
    let value = "0000 0000000000000005 0001 0000ea60 01 00000001 0001 74 00000002 00000000 00000001
                 0000000000000009 0000000000000003";
    let record = CoordinatorRecord { key: bytes("0000 0002 6964"), value: Some(bytes(value)) };
    let found = TransactionEvent::decode(record).unwrap().value.unwrap();
    assert_eq!(found.partitions, [("t".to_owned(), 0), ("t".to_owned(), 1)].into());
    assert_eq!((found.status, found.producer), (TransactionStatus::Ongoing, producer(5, 1)));
    assert_eq!((found.updated, found.started), (Wall::from_unix_ms(9), Some(Wall::from_unix_ms(3))));
}

#[test]
fn malformed_records_are_skipped() {
    let record = TransactionEvent {
        id: "id".into(),
        value: Some(TransactionRecord::new(5, 1, Wall::from_unix_ms(0))),
    }
    .encode();
    let value = record.value.clone().unwrap();
    for len in 0..value.len() {
        let cut = CoordinatorRecord { value: Some(value.slice(..len)), ..record.clone() };
        assert_eq!(TransactionEvent::decode(cut), None, "{len}");
    }
}
