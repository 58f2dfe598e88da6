//! The changes for the object store, byte for byte.

use super::*;
use common::backup_catalog::{BackupCatalog, BackupErasure, BackupRecord, BackupStage, RunningBackup};
use common::store_lease::{LeaseStamp, StoreLease};

pub(super) fn object_store() -> [Change; 2] {
    let [a, b] = [8, 9].map(|byte| Uuid::from_bytes([byte; 16]));
    [
        Change::StoreTokenSet(StoreToken { store_id: a, broker: BrokerId(1), current: b, previous: None }),
        Change::TopicOriginSet(TopicOrigin {
            topic: a,
            source: b,
            offsets: vec![1..2, 3..4],
            backup_time: 7,
        }),
    ]
}

#[test]
fn changes_for_the_object_store_keep_their_bytes() {
    let pinned = [
        [&[0, 26, 1, 0, 0, 0, 36, 16][..], &[8; 16], &[2, 16], &[9; 16], &[0]].concat(),
        [&[0, 27, 1, 0, 0, 0, 40, 16][..], &[8; 16], &[16], &[9; 16], &[2, 2, 4, 6, 8, 14]].concat(),
    ];
    assert_eq!(pinned.map(|bytes| Change::decode(&mut &bytes[..])), object_store().map(Ok));
}

pub(super) fn store_lease() -> Change {
    let writer = Uuid::from_bytes([8; 16]);
    Change::StoreLeaseChanged(Box::new(StoreLease {
        stamps: vec![LeaseStamp { serial: 5, writer }],
        members: [writer].into(),
        unproven: [BrokerId(1)].into(),
        with_access: [BrokerId(2)].into(),
        is_lost: true,
        takeovers: vec![],
    }))
}

#[test]
fn the_store_lease_keeps_its_bytes() {
    let pinned = [&[0, 34, 1, 0, 0, 0, 43, 1, 5, 16][..], &[8; 16], &[1, 16], &[8; 16], &[1, 2, 1, 4, 1, 0]];
    assert_eq!(Change::decode(&mut &pinned.concat()[..]), Ok(store_lease()));
}

pub(super) fn backups() -> Change {
    let record = BackupRecord { time: 3, is_pinned: true, inherited: [4].into(), ..BackupRecord::default() };
    Change::BackupsChanged(Box::new(BackupCatalog {
        last_number: 9,
        running: Some(RunningBackup { number: 9, broker: BrokerId(1), is_pinned: true }),
        backups: [(5, (BackupStage::Stored, record))].into(),
        erasures: [(BackupErasure { topic: Uuid::from_bytes([8; 16]), through: 5, before: 7 }, true)].into(),
        pins_by_default: true,
        ..BackupCatalog::default()
    }))
}

#[test]
fn the_backup_catalog_keeps_its_bytes() {
    let pinned = [
        &[0, 35, 1, 0, 0, 0, 41, 9, 1, 9, 2, 1][..],
        &[1, 5, 1, 6, 0, 1, 0, 1, 4, 0],
        &[1, 16],
        &[8; 16],
        &[5, 14, 1, 0, 0, 1, 0, 0],
    ];
    assert_eq!(Change::decode(&mut &pinned.concat()[..]), Ok(backups()));
}

pub(super) fn loads_and_pauses() -> [Change; 2] {
    let load = TopicLoadSet { topic: Uuid::from_bytes([8; 16]), load: TopicLoad::Partial };
    [Change::TopicLoadSet(load), Change::BackupsPaused(BackupPauses(vec![1..2, 3..4]))]
}

#[test]
fn loads_and_pauses_keep_their_bytes() {
    let pinned = [
        [&[0, 39, 1, 0, 0, 0, 18, 16][..], &[8; 16], &[2]].concat(),
        vec![0, 40, 1, 0, 0, 0, 5, 2, 2, 4, 6, 8],
    ];
    assert_eq!(pinned.map(|bytes| Change::decode(&mut &bytes[..])), loads_and_pauses().map(Ok));
}
