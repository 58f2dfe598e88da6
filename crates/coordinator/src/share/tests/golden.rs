//! Records as Apache Kafka's classes write them (`tests/data/share/Records.java`), each with its text from
//! `kafka-dump-log.sh --share-group-state-decoder`.

use super::driver::batch;
use crate::machine::CoordinatorRecord;
use crate::share::record::{ShareStateEvent, ShareStateSnapshot, ShareStateUpdate};
use common::testing::bytes;
use common::types::{
    LeaderEpoch, SharePartitionKey, ShareState, StoredDeliveryState, TopicPartition, Uuid, Wall,
};
use std::collections::HashMap;

fn golden() -> HashMap<&'static str, CoordinatorRecord> {
    let text = include_str!("../../../../../tests/data/share/records.txt");
    let record = |line: &'static str| {
        let words: Vec<&str> = line.split(' ').collect();
        let value = (words[2] != "-").then(|| bytes(words[2]).into());
        (words[0], CoordinatorRecord { key: bytes(words[1]).into(), value })
    };
    text.lines().filter(|line| !line.starts_with('#')).map(record).collect()
}

fn events() -> [(&'static str, ShareStateEvent); 5] {
    let topic = Uuid::from_u128(0x0001_0203_0405_0607_0809_0a0b_0c0d_0e0f);
    let key = SharePartitionKey {
        group: "grüppe:1".to_owned(),
        partition: TopicPartition { topic, partition: 7 },
    };
    let initialised = ShareStateSnapshot {
        history: None,
        last_copy: None,
        outcomes: None,
        leases: Default::default(),
        epoch: 0,
        state: ShareState {
            state_epoch: 3,
            leader_epoch: LeaderEpoch::NONE,
            start_offset: None,
            delivery_complete_count: -1,
            batches: vec![],
        },
        created: Wall::from_unix_ms(1_700_000_000_000),
        written: Wall::from_unix_ms(1_700_000_000_000),
    };
    let mut batches = vec![
        batch(11, 13, StoredDeliveryState::Acknowledged, 1),
        batch(15, 15, StoredDeliveryState::Available, 2),
    ];
    let update = ShareStateUpdate {
        outcomes: None,
        leases: Default::default(),
        given_up: vec![],
        snapshot_epoch: 0,
        leader_epoch: LeaderEpoch(5),
        start_offset: Some(10),
        delivery_complete_count: 3,
        batches: batches.clone(),
    };
    let epoch = ShareStateUpdate {
        outcomes: None,
        leases: Default::default(),
        given_up: vec![],
        snapshot_epoch: 0,
        leader_epoch: LeaderEpoch(6),
        start_offset: None,
        delivery_complete_count: -1,
        batches: vec![],
    };
    batches.push(batch(16, 16, StoredDeliveryState::Archiving, 5));
    batches.push(batch(17, 17, StoredDeliveryState::Archived, 5));
    let snapshot = ShareStateSnapshot {
        history: None,
        last_copy: None,
        outcomes: None,
        leases: Default::default(),
        epoch: 1,
        state: ShareState {
            state_epoch: 3,
            leader_epoch: LeaderEpoch(6),
            start_offset: Some(10),
            delivery_complete_count: 4,
            batches,
        },
        written: Wall::from_unix_ms(1_700_000_300_000),
        ..initialised.clone()
    };
    [
        ("initialised", ShareStateEvent::Snapshot(key.clone(), initialised)),
        ("update", ShareStateEvent::Update(key.clone(), update)),
        ("update-epoch", ShareStateEvent::Update(key.clone(), epoch)),
        ("snapshot", ShareStateEvent::Snapshot(key.clone(), snapshot)),
        ("deleted", ShareStateEvent::Deleted(key)),
    ]
}

#[test]
fn records_have_the_bytes_of_kafka() {
    let golden = golden();
    assert_eq!(golden.len(), events().len());
    for (name, event) in events() {
        assert_eq!(event.encode(), golden[name], "{name}");
        assert_eq!(ShareStateEvent::decode(event.encode()), Some(event), "{name}");
    }
}

#[test]
fn malformed_records_are_skipped() {
    for (name, event) in events() {
        let record = event.encode();
        for length in 0..record.key.len() {
            let cut = CoordinatorRecord { key: record.key.slice(..length), ..record.clone() };
            assert_eq!(ShareStateEvent::decode(cut), None, "{name}: {length} bytes of the key");
        }
        let value = record.value.clone().unwrap_or_default();
        for length in 0..value.len() {
            let cut = CoordinatorRecord { value: Some(value.slice(..length)), ..record.clone() };
            assert_eq!(ShareStateEvent::decode(cut), None, "{name}: {length} bytes of the value");
        }
    }
}
