//! Transactions move money between a tiered, a compacted and a queue topic, while backups are taken under faults.
//! In each backup that claims one instant, the sum is zero, and so it is after a plain restore.

use super::mirroring::start_standby;
use super::{Outcome, client, start, tiering, wait_until_healthy};
use crate::client::command::backup_job;
use crate::client::copier::{self, END_TXN, Identity, TRANSACTION};
use crate::client::wire::{checked, text};
use crate::client::{Client, admin, producer};
use crate::invariants::restore_points::{Backup, ConsumedRecord, read, table_of};
use crate::nemesis::kinds::FaultKind::{self, Isolation, Kill, Pause, Reset, Stop};
use crate::nemesis::{Nemesis, Promises};
use crate::setup::Setup;
use crate::world::World;
use common::seam::Clock;
use kafka_protocol::messages::TransactionalId;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use storage::batch::{BatchBuilder, ProducerFields};
use storage::compress::Compression;
use transport::wire::backup::{BackupOperation, RestoreOptions};

/// Times in ms.
const DURATION: u64 = 20_000;
const TRANSACTION_TIMEOUT: i32 = 10_000;
/// The first version that adds its partition to the transaction (KIP-890).
const PRODUCE: i16 = 12;
const WRITERS: u8 = 3;
const FAULTS: [FaultKind; 5] = [Kill, Stop, Pause, Isolation, Reset];

/// Each topic, with its share of a transfer.
const ACCOUNTS: [(&str, i64); 3] = [("ledger", -2), ("payouts", 1), (BALANCES, 1)];
/// It also has the number of each writer's last transfer, which compaction replaces again and again.
const BALANCES: &str = "balances";

#[derive(Default)]
struct Bank {
    is_closed: Cell<bool>,
    transfers: Cell<i64>,
    backups: RefCell<Vec<Backup>>,
}

pub fn run(seed: u64) -> Outcome {
    let overrides = [&tiering::SETTINGS[..], &[("log.initial.task.delay.ms", "0")]].concat();
    let world = &mut start(seed, |_| Setup { overrides, ..Setup::plain(3, true) });
    world.start_clients(std::iter::empty());
    wait_until_healthy(world);
    let ((_phase, client), bank) = (client(seed, world), Rc::new(Bank::default()));
    world.complete(create_topics(&client));
    (0..WRITERS).for_each(|writer| world.start_commands(transfer(client.clone(), bank.clone(), writer)));
    world.start_commands(back_up(client.clone(), bank.clone()));
    disturb(world);
    let wanted = bank.backups.borrow().len() + 3;
    let has_claims = world.run_until(3 * DURATION, |_| bank.backups.borrow().len() >= wanted);
    assert!(has_claims, "the backups of a healthy cluster claim no instant");
    let backups = bank.backups.take();
    let client = lose_cluster(seed, world, &client, &bank);
    check_plain_restore(world, &client);
    let mut transfers = 0;
    for backup in backups {
        let tables =
            ACCOUNTS.map(|(topic, _)| backup.restore(world, &client, topic).expect("a complete backup").1);
        transfers = audit(&format!("backup {}", backup.number), tables);
    }
    assert!(transfers > 0, "the backups have no transfer");
    Outcome { counts: world.history.counts(), trace: world.trace.sum(), simulated_ms: world.now() }
}

async fn create_topics(client: &Client) {
    let mut compacted =
        vec![("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0"), ("segment.ms", "200")];
    if client.below(2) == 0 {
        compacted.extend([("remote.storage.enable", "true"), ("local.retention.bytes", "0")]);
    }
    let settings =
        [&[("remote.storage.enable", "true")][..], &[("drave.queue.groups", "payers")], &compacted];
    for ((topic, _), settings) in ACCOUNTS.into_iter().zip(settings) {
        admin::create(client, topic, 1, -1, settings).await;
    }
}

fn disturb(world: &mut World) {
    let (end, mut nemesis) =
        (world.now() + DURATION, Nemesis::with_faults(world, &FAULTS, Promises::default()));
    while world.now() < end {
        nemesis.step(world);
        world.tick();
    }
    nemesis.heal(world);
    world.run_until(DURATION / 4, |world| {
        nemesis.restart_ended(world);
        false
    });
    wait_until_healthy(world);
}

/// All nodes are lost in the middle of further faults. Returns a client of a new cluster.
fn lose_cluster(seed: u64, world: &mut World, client: &Client, bank: &Bank) -> Client {
    let (end, mut nemesis) =
        (world.now() + DURATION / 2, Nemesis::with_faults(world, &FAULTS, Promises::default()));
    while world.now() < end {
        nemesis.step(world);
        world.tick();
    }
    nemesis.heal(world);
    bank.is_closed.set(true);
    (0..world.places.len()).for_each(|at| world.kill(at));
    start_standby(seed, world, client, world.setup.clone())
}

/// It may leave the choice to the user.
fn check_plain_restore(world: &mut World, client: &Client) {
    match world.complete(backup_job(client, BackupOperation::Restore(RestoreOptions::default()))) {
        Ok(_) => {
            let tables =
                ACCOUNTS.map(|(topic, _)| world.complete(client.until_done(|| read(client, topic))).1);
            audit("the plain restore", tables);
        }
        Err(error) => assert!(error.to_string().contains("so choose"), "{error}"),
    }
}

async fn back_up(client: Client, bank: Rc<Bank>) {
    while !bank.is_closed.get() {
        let backup = Backup::of_one_instant(&client).await;
        bank.backups.borrow_mut().extend(backup);
        client.pause(1_000).await;
    }
}

/// A new instance of the producer ends the transaction of an attempt that has failed.
async fn transfer(client: Client, bank: Rc<Bank>, writer: u8) {
    let id = format!("writer-{writer}");
    let attempt = async || -> io::Result<()> {
        let mut coordinator = copier::coordinator(&client, &id, TRANSACTION).await?;
        let producer = copier::init(&mut coordinator, &id, TRANSACTION_TIMEOUT).await?;
        let amount = bank.transfers.get() + 1;
        bank.transfers.set(amount);
        for (topic, share) in ACCOUNTS {
            let mut records = vec![([&[writer][..], &amount.to_be_bytes()].concat(), share * amount)];
            records.extend((topic == BALANCES).then(|| (vec![writer], amount)));
            send(&client, (&id, producer), topic, &records).await?;
            client.pause(60).await;
        }
        let end = copier::end_request(&id, producer, client.below(5) > 0);
        checked(coordinator.call(END_TXN, &end).await?.error_code)
    };
    while !bank.is_closed.get() {
        // The audit needs no outcome.
        let _ = attempt().await;
        client.pause(100).await;
    }
}

async fn send(
    client: &Client,
    (transactional_id, (id, epoch)): (&str, Identity),
    topic: &str,
    records: &[(Vec<u8>, i64)],
) -> io::Result<()> {
    let fields = ProducerFields { id, epoch, base_sequence: 0 };
    let mut batch = BatchBuilder::new(Compression::NONE).producer(fields).transactional();
    for (key, value) in records {
        batch.push(Clock::wall().unix_ms(), Some(key), Some(&value.to_be_bytes()), &[]);
    }
    let request = producer::request(topic, 0, batch.finish().expect("a batch").to_bytes())
        .with_transactional_id(Some(TransactionalId(text(transactional_id))));
    let (mut leader, _) = client.leader(topic, 0).await?;
    checked(leader.call(PRODUCE, &request).await?.responses[0].partition_responses[0].error_code)
}

/// Returns the number of restored transfers.
fn audit(restore: &str, tables: [Vec<ConsumedRecord>; 3]) -> usize {
    let [ledger, payouts, mut balances] = tables.map(|records| {
        let amount =
            |(key, value): (_, Vec<u8>)| (key, i64::from_be_bytes(value.try_into().expect("an amount")));
        BTreeMap::<Vec<u8>, i64>::from_iter(table_of(&records).into_iter().map(amount))
    });
    let last = BTreeMap::from_iter(balances.extract_if(.., |key, _| key.len() == 1));
    let sum: i64 = [&ledger, &payouts, &balances].into_iter().flat_map(BTreeMap::values).sum();
    assert_eq!((sum, &payouts), (0, &balances), "{restore} splits a transfer");
    let expected = BTreeMap::from_iter(payouts.iter().map(|(key, amount)| (key[..1].to_vec(), *amount)));
    assert_eq!(last, expected, "{restore} has lost values to compaction");
    ledger.len()
}
