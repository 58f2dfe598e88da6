//! Backups of untiered topics, between transactions that span several of them, compaction, crashes and unclean
//! elections. In the end the topics are tiered while a transaction is open.

use super::{Outcome, client, start, tiering, wait_until_healthy};
use crate::client::command::perform;
use crate::client::copier::{self, END_TXN, Identity, TRANSACTION};
use crate::client::producer::{self, producer_id, send_until_acknowledged};
use crate::client::wire::{checked, text};
use crate::client::{Client, admin};
use crate::invariants::restore_points::{Backup, KeyTable, read, table_of};
use crate::setup::Setup;
use crate::world::World;
use bytes::Bytes;
use common::seam::Clock;
use common::types::TopicPartition;
use kafka_protocol::messages::TransactionalId;
use std::collections::BTreeMap;
use storage::batch::{BatchBuilder, ProducerFields};
use storage::compress::Compression;

const STEPS: usize = 16;
/// Times in ms.
const CLEANER_TIME: u64 = 1_500;
const TIERING_TIME: u64 = 30_000;
const TRANSACTION_TIMEOUT: i32 = 900_000;
/// The first version that adds its partition to the transaction (KIP-890).
const PRODUCE: i16 = 12;

/// Each transaction writes to both. Only the second is compacted.
const PAIR: [&str; 2] = ["ledger", "balances"];
/// It is compacted, and has two replicas.
const UNCLEAN: &str = "unclean";
/// Each writer has keys of its own, so that the order of commits does not matter.
const KEYS: u8 = 4;
const WRITERS: u8 = 2;

/// A key, and its value unless it is deleted.
type Entry = (u8, Option<u64>);

struct OpenTransaction {
    producer: Identity,
    entries: Vec<Entry>,
}

struct Run {
    world: World,
    client: Client,
    /// The committed state of both topics of the pair, and of the unclean one.
    pair: KeyTable,
    unclean: KeyTable,
    open: BTreeMap<u8, OpenTransaction>,
    /// Each backup, with the states that it may have of a topic.
    saved: Vec<(Backup, &'static str, Vec<KeyTable>)>,
}

pub fn run(seed: u64) -> Outcome {
    let overrides = [&tiering::SETTINGS[..], &[("log.initial.task.delay.ms", "0")]].concat();
    let mut world = start(seed, |_| Setup { overrides, ..Setup::plain(3, true) });
    world.start_clients(std::iter::empty());
    wait_until_healthy(&mut world);
    let (_phase, client) = client(seed, &world);
    world.complete(create_topics(&client));
    let (pair, unclean, open, saved) = Default::default();
    let mut run = Run { world, client, pair, unclean, open, saved };
    run.write_in_transaction(0);
    let unclean_step = run.client.below(STEPS);
    for step in 0..STEPS {
        run.take_any_step();
        if step == unclean_step {
            run.elect_uncleanly();
        }
    }
    run.tier_during_a_transaction();
    let Run { world, client, saved, .. } = &mut run;
    for (backup, topic, expected) in saved {
        backup.check_table(world, client, topic, expected);
    }
    Outcome { counts: world.history.counts(), trace: world.trace.sum(), simulated_ms: world.now() }
}

async fn create_topics(client: &Client) {
    let compacted = [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0"), ("segment.ms", "1")];
    let purged = [&compacted[..], &[("delete.retention.ms", ["100", "86400000"][client.below(2)])]].concat();
    let unclean = [("min.insync.replicas", "1"), ("unclean.leader.election.enable", "true")];
    admin::create(client, PAIR[0], 1, -1, &[]).await;
    admin::create(client, PAIR[1], 1, -1, &purged).await;
    admin::create(client, UNCLEAN, 1, 2, &[&compacted[..], &unclean].concat()).await;
}

impl Run {
    fn take_any_step(&mut self) {
        let writer = self.client.below(WRITERS.into()) as u8;
        match self.client.below(8) {
            0 | 1 => self.write_in_transaction(writer),
            2 => self.end_transaction(writer, self.client.below(3) > 0),
            3 => {
                let entries = [self.any_entry(WRITERS)];
                PAIR.iter().for_each(|topic| self.world.complete(write(&self.client, topic, &entries)));
                apply(&mut self.pair, &entries);
            }
            4 => _ = self.world.run_until(CLEANER_TIME, |_| false),
            5 => {
                let at = self.client.below(3);
                self.world.kill(at);
                self.world.start(at);
                wait_until_healthy(&mut self.world);
            }
            6 => self.commit_during_a_backup(writer),
            _ => self.back_up(&PAIR),
        }
    }

    /// The time is a value that no earlier entry has.
    fn any_entry(&self, writer: u8) -> Entry {
        let key = writer * KEYS + self.client.below(KEYS.into()) as u8;
        (key, (self.client.below(4) > 0).then(|| self.world.now()))
    }

    fn write_in_transaction(&mut self, writer: u8) {
        let (entry, client) = (self.any_entry(writer), &self.client);
        let open = self.open.entry(writer).or_insert_with(|| OpenTransaction {
            producer: self.world.complete(init(client, writer)),
            entries: vec![],
        });
        PAIR.iter().for_each(|topic| self.world.complete(open.send(client, writer, topic, entry)));
        open.entries.push(entry);
    }

    /// Does not wait for the markers.
    fn end_transaction(&mut self, writer: u8, commits: bool) {
        if let Some(open) = self.open.remove(&writer) {
            self.world.complete(open.end(&self.client, writer, commits));
            apply(&mut self.pair, if commits { &open.entries } else { &[] });
        }
    }

    fn back_up(&mut self, topics: &[&'static str]) {
        let backup = self.world.complete(Backup::create(&self.client));
        for &topic in topics {
            let table = if topic == UNCLEAN { &self.unclean } else { &self.pair };
            self.saved.push((backup.clone(), topic, vec![table.clone()]));
        }
    }

    /// Each partition has all of the transaction or nothing.
    fn commit_during_a_backup(&mut self, writer: u8) {
        let Some(open) = self.open.remove(&writer) else { return };
        let (client, before) = (&self.client, self.pair.clone());
        let commit = async {
            client.pause(1_000).await;
            open.end(client, writer, true).await;
        };
        let (backup, ()) = self.world.complete(futures_util::future::join(Backup::create(client), commit));
        apply(&mut self.pair, &open.entries);
        self.saved.extend(PAIR.map(|topic| (backup.clone(), topic, vec![before.clone(), self.pair.clone()])));
    }

    fn write_unclean(&mut self, keys: std::ops::Range<u8>) {
        let entries = Vec::from_iter(keys.map(|key| (key, Some(self.world.now()))));
        self.world.complete(write(&self.client, UNCLEAN, &entries));
        apply(&mut self.unclean, &entries);
    }

    /// The next leader has only values that the cleaner has removed from the log in the store.
    fn elect_uncleanly(&mut self) {
        let id = self.partition(UNCLEAN);
        wait_until_healthy(&mut self.world);
        self.write_unclean(0..KEYS);
        let ((leader, follower), replicated) =
            (tiering::leader_and_follower(&self.world, id), self.unclean.clone());
        self.world.kill(follower);
        (0..8).for_each(|_| self.write_unclean(0..KEYS));
        self.back_up(&[]);
        self.write_unclean(0..1);
        self.world.run_until(CLEANER_TIME, |_| false);
        self.back_up(&[UNCLEAN]);
        self.world.kill(leader);
        self.world.start(follower);
        self.unclean = replicated;
        self.write_unclean(KEYS..KEYS + 1);
        self.back_up(&[UNCLEAN, PAIR[0], PAIR[1]]);
        self.world.start(leader);
        wait_until_healthy(&mut self.world);
    }

    /// The objects of a backup do not know that the transaction is aborted, so consumers must not receive them.
    fn tier_during_a_transaction(&mut self) {
        (0..WRITERS).for_each(|writer| self.write_in_transaction(writer));
        self.back_up(&PAIR);
        let ends =
            PAIR.map(|topic| self.world.replicas()[&self.partition(topic)][0].1.published_offsets().log_end);
        for topic in PAIR {
            let line = format!("topic set {topic} remote.storage.enable=true local.retention.bytes=0");
            self.world.complete(perform(&self.client, &line));
        }
        self.world.run_until(CLEANER_TIME, |_| false);
        (0..WRITERS).for_each(|writer| self.end_transaction(writer, writer > 0));
        for (topic, end) in PAIR.into_iter().zip(ends) {
            let id = self.partition(topic);
            let is_remote =
                |world: &mut World| world.replicas()[&id].iter().all(|(_, it)| it.local_log_start() >= end);
            assert!(
                self.world.run_until(TIERING_TIME, is_remote),
                "{topic} stays on disk\n{}",
                self.world.state()
            );
        }
        // A complete backup shows that the markers are written.
        self.back_up(&PAIR);
        for topic in PAIR {
            let (_, records) = self.world.complete(self.client.until_done(|| read(&self.client, topic)));
            assert_eq!(table_of(&records), self.pair, "tiered topic {topic}");
        }
    }

    fn partition(&self, topic: &str) -> TopicPartition {
        let found = self.world.replicas().into_iter().find(|(_, replicas)| &**replicas[0].1.topic() == topic);
        found.expect("the topic exists").0
    }
}

fn apply(table: &mut KeyTable, entries: &[Entry]) {
    for &(key, value) in entries {
        match value {
            Some(value) => table.insert(vec![key], value.to_be_bytes().into()),
            None => table.remove(&[key][..]),
        };
    }
}

fn batch(mut builder: BatchBuilder, entries: &[Entry]) -> Bytes {
    for &(key, value) in entries {
        let value = value.map(u64::to_be_bytes);
        builder.push(Clock::wall().unix_ms(), Some(&[key]), value.as_ref().map(|bytes| &bytes[..]), &[]);
    }
    builder.finish().expect("a batch").to_bytes()
}

async fn write(client: &Client, topic: &str, entries: &[Entry]) {
    let id = client.until_done(|| producer_id(client)).await;
    let builder =
        BatchBuilder::new(Compression::NONE).producer(ProducerFields { id, epoch: 0, base_sequence: 0 });
    send_until_acknowledged(client, topic, 0, batch(builder, entries)).await;
}

fn transactional_id(writer: u8) -> String {
    format!("writer-{writer}")
}

async fn init(client: &Client, writer: u8) -> Identity {
    let id = transactional_id(writer);
    let attempt = || async {
        let mut coordinator = copier::coordinator(client, &id, TRANSACTION).await?;
        copier::init(&mut coordinator, &id, TRANSACTION_TIMEOUT).await
    };
    client.until_done(attempt).await
}

impl OpenTransaction {
    async fn send(&self, client: &Client, writer: u8, topic: &str, entry: Entry) {
        let ((id, epoch), base_sequence) = (self.producer, self.entries.len() as i32);
        let builder =
            BatchBuilder::new(Compression::NONE).producer(ProducerFields { id, epoch, base_sequence });
        let request = producer::request(topic, 0, batch(builder.transactional(), &[entry]))
            .with_transactional_id(Some(TransactionalId(text(transactional_id(writer)))));
        let attempt = || async {
            let (mut leader, _) = client.leader(topic, 0).await?;
            checked(leader.call(PRODUCE, &request).await?.responses[0].partition_responses[0].error_code)
        };
        client.until_done(attempt).await;
    }

    async fn end(&self, client: &Client, writer: u8, commits: bool) {
        let id = transactional_id(writer);
        let attempt = || async {
            let mut coordinator = copier::coordinator(client, &id, TRANSACTION).await?;
            checked(
                coordinator
                    .call(END_TXN, &copier::end_request(&id, self.producer, commits))
                    .await?
                    .error_code,
            )
        };
        client.until_done(attempt).await;
    }
}
