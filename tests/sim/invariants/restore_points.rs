//! After any later operation except erasure and expiry, each retained backup restores the same records and offsets.
//! They give each key its committed value, whatever transactions were open and whatever compaction has removed.

use super::logs::map_records;
use crate::client::command::backup_job;
use crate::client::committed_reader::{committed_batches, fetch};
use crate::client::wire::checked;
use crate::client::{Client, consumer};
use crate::world::World;
use kafka_protocol::ResponseError;
use std::collections::BTreeMap;
use std::io;
use transport::wire::backup::{BackupOperation, BackupReport, RestoreOptions};

/// A restore may still meet the effects of a fault that has ended.
const RETRIES: usize = 2;

/// Offset, timestamp, key and value.
pub type ConsumedRecord = (i64, i64, [Option<Vec<u8>>; 2]);

/// The value of each key that is not deleted.
pub type KeyTable = BTreeMap<Vec<u8>, Vec<u8>>;

#[derive(Clone)]
pub struct Backup {
    store_id: String,
    pub number: u64,
}

/// A topic with one partition, as a consumer saw it at the time of a backup.
pub struct BackedUpTopic {
    pub name: &'static str,
    backup: Backup,
    end: i64,
    records: Vec<ConsumedRecord>,
}

/// Takes a complete backup. These topics must start at offset 0, and must not change meanwhile.
pub fn back_up(world: &mut World, client: &Client, topics: &[&'static str]) -> Vec<BackedUpTopic> {
    let backup = world.complete(Backup::create(client));
    let mut saved = vec![];
    for &name in topics {
        let (end, records) = world.complete(client.until_done(|| read(client, name)));
        assert!(!records.is_empty(), "{name} has no records to back up");
        saved.push(BackedUpTopic { name, backup: backup.clone(), end, records });
    }
    saved
}

impl Backup {
    /// Takes a complete backup.
    pub async fn create(client: &Client) -> Backup {
        Backup::of(client.until_done(|| backup_job(client, BackupOperation::Create)).await)
    }

    /// Makes one attempt.
    pub async fn of_one_instant(client: &Client) -> Option<Backup> {
        let report = backup_job(client, BackupOperation::Create).await.ok()?;
        report.warnings.iter().all(|line| !line.contains("may split")).then(|| Backup::of(report))
    }

    fn of(mut report: BackupReport) -> Backup {
        let summary = report.backups.remove(0);
        Backup { store_id: summary.store_id, number: summary.details.number }
    }

    /// The restored topic must have one of the `expected` states.
    pub fn check_table(&self, world: &mut World, client: &Client, topic: &str, expected: &[KeyTable]) {
        let found = self.restore(world, client, topic).map(|(_, records)| table_of(&records));
        let is_expected = found.as_ref().is_ok_and(|table| expected.contains(table));
        assert!(is_expected, "backup {} of {topic}: restored {found:?} instead of {expected:?}", self.number);
    }

    /// Restores a topic under a new name, and consumes it.
    pub fn restore(
        &self,
        world: &mut World,
        client: &Client,
        topic: &str,
    ) -> io::Result<(i64, Vec<ConsumedRecord>)> {
        let copy = format!("{topic}-{}", world.now());
        let operation = BackupOperation::Restore(RestoreOptions {
            from: Some(self.store_id.clone()),
            backup: Some(self.number),
            topic: Some(topic.into()),
            new_name: Some(copy.clone()),
            ..RestoreOptions::default()
        });
        let mut restore = || world.complete(backup_job(client, operation.clone()));
        let mut outcome = restore();
        for _ in 0..RETRIES {
            outcome = outcome.or_else(|_| restore());
        }
        outcome.map(|_| world.complete(client.until_done(|| read(client, &copy))))
    }
}

impl BackedUpTopic {
    pub fn check(&self, world: &mut World, client: &Client) {
        if let Some(violation) = self.violation(world, client) {
            panic!("backup {} of {}: {violation}", self.backup.number, self.name);
        }
    }

    pub fn violation(&self, world: &mut World, client: &Client) -> Option<String> {
        let (end, records) = match self.backup.restore(world, client, self.name) {
            Ok(restored) => restored,
            Err(error) => return Some(format!("the restore fails: {error}")),
        };
        let (found, expected) = ((end, &records), (self.end, &self.records));
        (found != expected).then(|| format!("restored {found:?} instead of {expected:?}"))
    }

    /// Waits until the topic itself lacks a record of the backup.
    pub async fn await_loss(&self, client: &Client) {
        while client.until_done(|| read(client, self.name)).await.1.starts_with(&self.records) {
            client.pause(500).await;
        }
    }
}

pub fn table_of(records: &[ConsumedRecord]) -> KeyTable {
    let last = BTreeMap::from_iter(records.iter().map(|(_, _, [key, value])| (key.clone(), value.clone())));
    last.into_iter().filter_map(|(key, value)| key.zip(value)).collect()
}

/// The end offset, and the records from offset 0 on. There are none if the log starts later.
pub async fn read(client: &Client, topic: &str) -> io::Result<(i64, Vec<ConsumedRecord>)> {
    let end = consumer::end(client, topic, 0).await?;
    let (mut leader, epoch) = client.leader(topic, 0).await?;
    let (mut records, mut position) = (vec![], 0);
    while position < end {
        let found = fetch(&mut leader, topic, 0, position, epoch).await?;
        if found.error_code == ResponseError::OffsetOutOfRange.code() {
            break;
        }
        checked(found.error_code)?;
        for batch in committed_batches(&found, &mut position) {
            records.extend(map_records(&batch, |it| {
                (it.offset, it.timestamp, [it.key, it.value].map(|part| part.map(<[u8]>::to_vec)))
            }));
        }
    }
    Ok((end, records))
}
