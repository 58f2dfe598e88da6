//! The clients of a partition that may lose acknowledged records, in an unclean election or a power failure.
//!
//! The other records are stored once, at their acknowledged offsets. A consumer that detects truncations (KIP-320)
//! ends with exactly these records, and the healed partition keeps new ones.

use super::committed_reader::{committed_batches, fetch};
use super::consumer::end_of_epoch;
use super::producer::{PRODUCE_VERSION, request};
use super::wire::checked;
use super::{Client, RETRY_INTERVAL};
use crate::invariants::logs::map_records;
use common::seam::Clock;
use std::collections::BTreeSet;
use std::io;
use storage::batch::BatchBuilder;
use storage::compress::Compression;
use tokio::time::sleep;

/// A topic that allows unclean elections.
pub const UNCLEAN: &str = "samples";
/// A topic that is not fsynced before a power failure of all machines.
pub const UNSYNCED: &str = "clicks";
/// The longest time between two records, ms.
const MAX_PAUSE: usize = 200;
const ACKS_ALL: i16 = -1;

#[derive(Debug, PartialEq, Eq)]
struct Consumed {
    offset: i64,
    epoch: i32,
    value: usize,
}

pub async fn run(client: Client, topic: &'static str) {
    // By value. Each one is sent once.
    let mut offsets: Vec<Option<i64>> = vec![];
    let (mut followed, mut stored) = (vec![], vec![]);
    while !client.is_healthy() {
        let acks = [ACKS_ALL, 1][client.below(2)];
        offsets.push(write(&client, topic, offsets.len(), acks).await.ok());
        // The next round continues after an error.
        let _ = read(&client, topic, &mut followed).await;
        client.pause(MAX_PAUSE).await;
    }
    let last = loop {
        let offset = write(&client, topic, offsets.len(), ACKS_ALL).await.ok();
        offsets.push(offset);
        match offset {
            Some(offset) => break offset,
            None => sleep(RETRY_INTERVAL).await,
        }
    };
    for log in [&mut followed, &mut stored] {
        while !log.iter().any(|record| record.value == offsets.len() - 1) {
            if let Err(error) = read(&client, topic, log).await {
                tracing::debug!(topic, %error, "consumer reconnects");
                sleep(RETRY_INTERVAL).await;
            }
        }
        log.retain(|record| record.offset <= last);
    }
    if let Some(wrong) = check(&offsets, &followed, &stored) {
        client.history.violated(format!("{topic}: {wrong}"));
    }
    let is_lost = |value: &usize| offsets[*value].is_some() && stored.iter().all(|it| it.value != *value);
    eprintln!("{topic} has lost {} acknowledged records", (0..offsets.len()).filter(is_lost).count());
    client.history.finished();
}

fn check(offsets: &[Option<i64>], followed: &[Consumed], stored: &[Consumed]) -> Option<String> {
    let mut values = BTreeSet::new();
    for (offset, record) in (0..).zip(stored) {
        let is_in_place = record.offset == offset && offsets[record.value].is_none_or(|at| at == offset);
        if !is_in_place || !values.insert(record.value) {
            return Some(format!("{record:?} is misplaced or duplicated"));
        }
    }
    let at = (0..followed.len().max(stored.len())).find(|at| followed.get(*at) != stored.get(*at))?;
    Some(format!("a consumer has kept {:?}, but the log has {:?}", followed.get(at), stored.get(at)))
}

/// Returns the offset of the record.
async fn write(client: &Client, topic: &str, value: usize, acks: i16) -> io::Result<i64> {
    let mut batch = BatchBuilder::new(Compression::NONE);
    batch.push(Clock::wall().unix_ms(), None, Some(&value.to_be_bytes()), &[]);
    let request = request(topic, 0, batch.finish().expect("a batch").to_bytes()).with_acks(acks);
    let answer = client.leader(topic, 0).await?.0.call(PRODUCE_VERSION, &request).await?;
    let answer = &answer.responses[0].partition_responses[0];
    checked(answer.error_code).map(|()| answer.base_offset)
}

/// Drops the records that the leader lacks, and fetches once.
async fn read(client: &Client, topic: &str, log: &mut Vec<Consumed>) -> io::Result<()> {
    let (mut leader, current) = client.leader(topic, 0).await?;
    while let Some(last) = log.last() {
        let (epoch, end) = end_of_epoch(&mut leader, topic, 0, current, last.epoch).await?;
        let is_kept = |record: &Consumed| record.epoch <= epoch && record.offset < end;
        if is_kept(last) {
            break;
        }
        log.retain(is_kept);
    }
    let mut position = log.last().map_or(0, |last| last.offset + 1);
    let found = fetch(&mut leader, topic, 0, position, current).await?;
    checked(found.error_code)?;
    for batch in committed_batches(&found, &mut position) {
        log.extend(map_records(&batch, |record| Consumed {
            offset: record.offset,
            epoch: batch.header.partition_leader_epoch.0,
            value: usize::from_be_bytes(record.value.and_then(|it| it.try_into().ok()).expect("a number")),
        }));
    }
    Ok(())
}
