//! A client of a compacted topic: writes each key once, and deletes most of them later. No deleted key may return.

use super::committed_reader::{committed_batches, fetch};
use super::producer::{producer_id, send_until_acknowledged};
use super::wire::checked;
use super::{Client, Phase, RETRY_INTERVAL, admin, consumer};
use crate::invariants::logs::map_records;
use common::seam::Clock;
use std::collections::BTreeSet;
use std::io;
use storage::batch::{BatchBuilder, ProducerFields};
use storage::compress::Compression;
use tokio::time::sleep;

/// A topic with one partition.
pub const TOPIC: &str = "profiles";
const SETTINGS: [(&str, &str); 3] =
    [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0"), ("segment.ms", "300")];
const MAX_KEYS: usize = 20;
/// The longest time between two records, ms.
const MAX_PAUSE: usize = 150;

pub async fn run(client: Client) {
    admin::create(&client, TOPIC, 1, -1, &SETTINGS).await;
    let id = client.until_done(|| producer_id(&client)).await;
    let mut keys: Vec<String> = vec![];
    for base_sequence in (0..).take_while(|_| client.phase() == Phase::Work) {
        let mut batch =
            BatchBuilder::new(Compression::NONE).producer(ProducerFields { id, epoch: 0, base_sequence });
        let (at, now) = (client.below(MAX_KEYS), Clock::wall().unix_ms());
        if at < keys.len() {
            batch.push(now, Some(keys.swap_remove(at).as_bytes()), None, &[]);
        } else {
            let key = base_sequence.to_string();
            batch.push(now, Some(key.as_bytes()), Some(b"value"), &[]);
            keys.push(key);
        }
        send_until_acknowledged(&client, TOPIC, 0, batch.finish().expect("a batch").to_bytes()).await;
        client.pause(MAX_PAUSE).await;
    }
    while !client.is_healthy() {
        sleep(RETRY_INTERVAL).await;
    }
    let (expected, found) = (BTreeSet::from_iter(keys), client.until_done(|| read_keys(&client)).await);
    if found != expected {
        client.history.violated(format!("{TOPIC}: the keys are {found:?} instead of {expected:?}"));
    }
    client.history.finished();
}

/// The keys that have a value.
async fn read_keys(client: &Client) -> io::Result<BTreeSet<String>> {
    let end = consumer::end(client, TOPIC, 0).await?;
    let (mut leader, epoch) = client.leader(TOPIC, 0).await?;
    let (mut keys, mut position) = (BTreeSet::new(), 0);
    while position < end {
        let found = fetch(&mut leader, TOPIC, 0, position, epoch).await?;
        checked(found.error_code)?;
        for batch in committed_batches(&found, &mut position) {
            let records = map_records(&batch, |record| {
                (String::from_utf8_lossy(record.key.expect("a key")).into_owned(), record.value.is_some())
            });
            for (key, has_value) in records {
                if has_value {
                    keys.insert(key)
                } else {
                    keys.remove(&key)
                };
            }
        }
    }
    Ok(keys)
}
