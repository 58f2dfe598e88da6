//! SQS clients repeat each request to a FIFO queue through another node, while leaders fail and requests arrive late.
//! Each id is stored once, and each group is processed in order. A standard queue, whose senders repeat nothing, stores
//! nothing twice either.

use super::combined::plan::SHARE_SETTINGS;
use super::{Outcome, client, wait_until_healthy};
use crate::client::{Client, Phase, RETRY_INTERVAL, command, sqs};
use crate::history::Counts;
use crate::invariants::logs::{between, map_records};
use crate::nemesis::kinds::FaultKind::{self, Hunt, Isolation, Kill, KillAll, OneWayCut, Pause, Reset, Stop};
use crate::nemesis::{Nemesis, Promises};
use crate::net::Machine;
use crate::setup::{REPLICAS, Setup, WITH_SQS};
use crate::world::World;
use futures_util::future::try_join_all;
use kafka_protocol::messages::ApiKey;
use parking_lot::Mutex;
use replication::partition::replica::Replica;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const FIFO: &str = "orders.fifo";
const STANDARD: &str = "mails";
/// Each has a sender.
const GROUPS: usize = 4;
const WORKERS: usize = 3;
const MAX_BATCH: usize = 4;
/// A wrong clock would shorten the five minutes of an id.
const FAULTS: [FaultKind; 12] =
    [Kill, Kill, KillAll, Stop, Hunt, Hunt, Isolation, OneWayCut, Pause, Pause, Pause, Reset];
/// Longer than a node stays frozen.
const VISIBILITY: Duration = Duration::from_secs(20);
/// Times in ms.
const DURATION: u64 = 15_000;
const MAX_PAUSE: usize = 200;
const STALL_INTERVAL: u64 = 700;
const MAX_STALL: usize = 4_000;
/// A sender to the FIFO queue often gives up before its node does, and the other clients do not.
const MIN_PATIENCE: u64 = 500;
const PATIENCE: u64 = 20_000;
const TIMEOUT: u64 = 60_000;
/// The time for which an id counts, and the time that the deletion of its record may take.
const WINDOW: u64 = 300_000;
const DELETION_DELAY: u64 = 5_000;

/// A group, and the number of a message in it. The text of both is the body and the deduplication id.
type Job = (usize, usize);
/// `SequenceNumber` and `MessageId`.
type Identity = (i64, String);

#[derive(Default)]
struct Ledger {
    confirmed: BTreeMap<Job, Identity>,
    /// A worker asks for the deletion of each job that it receives.
    received: BTreeSet<Job>,
    deliveries: usize,
    /// The bodies that the standard queue has confirmed.
    mails: Vec<String>,
}

#[derive(Clone)]
struct SqsUser {
    client: Client,
    ledger: Arc<Mutex<Ledger>>,
}

/// One seed in eight goes on until the ids have expired.
pub fn run(seed: u64) -> Outcome {
    let overrides = [&SHARE_SETTINGS[..], &[WITH_SQS]].concat();
    let mut world = World::new(seed, |rng| Setup {
        overrides,
        takes_votes: true,
        ..Setup::plain(REPLICAS, rng.one_in(2))
    });
    (0..REPLICAS).for_each(|at| world.start(at));
    world.start_clients(std::iter::empty());
    wait_until_healthy(&mut world);
    let (phase, client) = client(seed, &world);
    for options in [format!("{FIFO} --group billing"), format!("{STANDARD} --group mailers --partitions 3")] {
        world.complete(command::perform(&client, &format!("queue create {options} --retry-for forever")));
    }
    wait_until_healthy(&mut world);
    let user = SqsUser { client, ledger: Arc::default() };
    let mut senders = vec![];
    for number in 0..GROUPS {
        senders.push(world.as_client(|| tokio::spawn(user.clone().send_jobs(number))));
        senders.push(world.as_client(|| tokio::spawn(user.clone().send_mails(number))));
    }
    (0..WORKERS).for_each(|nth| world.as_client(|| drop(tokio::spawn(user.clone().work(nth)))));
    let has_begun = world.run_until(TIMEOUT, |_| user.ledger.lock().deliveries > 0);
    assert!(has_begun, "no job is delivered\n{}", world.state());

    disturb(&mut world);
    phase.send_replace(Phase::Finish);
    world.complete(try_join_all(senders)).expect("no sender panics");
    let is_drained = world.run_until(TIMEOUT, |_| {
        let ledger = user.ledger.lock();
        ledger.received.len() == ledger.confirmed.len()
    });
    assert!(is_drained, "some jobs are never delivered\n{}", world.state());
    world.run_until(DELETION_DELAY, |_| false);
    // The first job was deleted long ago.
    world.complete(user.send_twice(&[(0, 0)]));
    check_logs(&world, &user.ledger.lock());
    if seed % 8 == 7 {
        phase.send_replace(Phase::Verify);
        outlast_ids(&mut world, &user);
    }
    let ledger = user.ledger.lock();
    let (acknowledged, deliveries) = (ledger.confirmed.len() + ledger.mails.len(), ledger.deliveries);
    let counts = Counts { acknowledged, deliveries, ..world.history.counts() };
    Outcome { counts, trace: world.trace.sum(), simulated_ms: world.now() }
}

/// Returns once the cluster has healed.
fn disturb(world: &mut World) {
    let mut nemesis = Nemesis::with_faults(world, &FAULTS, Promises::default());
    world.run_until(DURATION, |world| {
        if world.now().is_multiple_of(STALL_INTERVAL) {
            let duration = world.rng.below(MAX_STALL) as u64;
            world.net.stall_next(ApiKey::Produce as i16, None, duration);
        }
        nemesis.step(world);
        false
    });
    nemesis.heal(world);
    world.net.end_stalls();
    let mut last_trouble = world.now();
    let has_healed = world.run_until(TIMEOUT, |world| {
        nemesis.restart_ended(world);
        if !world.is_healthy() {
            last_trouble = world.now();
        }
        world.now() > last_trouble + MAX_STALL as u64
    });
    assert!(has_healed, "the cluster does not heal\n{}", world.state());
}

fn text_of((group, number): Job) -> String {
    format!("{group}/{number}")
}

fn job_in(body: &str) -> Job {
    let (group, number) = body.split_once('/').expect("the body of a job");
    (group.parse().expect("a group"), number.parse().expect("a number"))
}

fn request_for(jobs: &[Job]) -> Value {
    let entry = |(nth, job): (usize, &Job)| {
        let (id, group, text) = (nth.to_string(), job.0.to_string(), text_of(*job));
        json!({"Id": id, "MessageGroupId": group, "MessageBody": text, "MessageDeduplicationId": text})
    };
    json!({"QueueUrl": FIFO, "Entries": Vec::from_iter(jobs.iter().enumerate().map(entry))})
}

fn identity_in(entry: &Value) -> Identity {
    let text = |field: &str| entry[field].as_str().expect("a field of a FIFO queue").to_owned();
    (text("SequenceNumber").parse().expect("a number"), text("MessageId"))
}

impl SqsUser {
    fn node(&self, turn: usize) -> Machine {
        self.client.brokers[turn % self.client.brokers.len()]
    }

    /// A batch often begins with the last job of the one before.
    async fn send_jobs(self, group: usize) {
        let mut next: usize = 0;
        while self.client.phase() == Phase::Work || next == 0 {
            let (first, end) =
                (next.saturating_sub(self.client.below(2)), next + 1 + self.client.below(MAX_BATCH));
            let jobs = Vec::from_iter((first..end).map(|number| (group, number)));
            self.send_twice(&jobs).await;
            next = end;
            self.client.pause(MAX_PAUSE).await;
        }
    }

    /// Asks one node after the other, until two have confirmed the jobs.
    async fn send_twice(&self, jobs: &[Job]) {
        let (request, mut turn, mut confirmations) = (request_for(jobs), self.client.below(REPLICAS), 0);
        while confirmations < 2 {
            turn += 1;
            let patience = MIN_PATIENCE + self.client.below(MAX_STALL) as u64;
            let Some(response) = sqs::ask(self.node(turn), "SendMessageBatch", &request, patience).await
            else {
                sleep(RETRY_INTERVAL).await;
                continue;
            };
            confirmations += 1;
            self.note_confirmation(jobs, &response);
        }
    }

    fn note_confirmation(&self, jobs: &[Job], response: &Value) {
        let mut ledger = self.ledger.lock();
        for (nth, job) in jobs.iter().enumerate() {
            let identity = identity_in(&response["Successful"][nth]);
            let first = ledger.confirmed.entry(*job).or_insert_with(|| identity.clone());
            if *first != identity {
                self.client
                    .history
                    .violated(format!("job {job:?} is confirmed as {first:?} and as {identity:?}"));
            }
        }
    }

    /// Every other sender has a key.
    async fn send_mails(self, sender: usize) {
        let mut number = 0;
        while self.client.phase() == Phase::Work {
            number += 1;
            let body = text_of((sender, number));
            let key = sender.is_multiple_of(2).then(|| sender.to_string());
            let request = json!({"QueueUrl": STANDARD, "MessageBody": body, "MessageGroupId": key});
            let node = self.node(self.client.below(REPLICAS));
            if sqs::ask(node, "SendMessage", &request, PATIENCE).await.is_some() {
                self.ledger.lock().mails.push(body);
            }
            self.client.pause(MAX_PAUSE).await;
        }
    }

    /// Repeats each poll with its id until a node responds.
    async fn work(self, worker: usize) {
        let (mut number, mut begun) = (0, Instant::now());
        while self.client.phase() != Phase::Verify {
            let poll = json!({
                "QueueUrl": FIFO, "MaxNumberOfMessages": 10, "VisibilityTimeout": VISIBILITY.as_secs(),
                "WaitTimeSeconds": 1, "ReceiveRequestAttemptId": format!("{worker}/{number}"),
            });
            let Some(response) = self.ask_any_node("ReceiveMessage", &poll).await else { continue };
            let messages = response["Messages"].as_array().cloned().unwrap_or_default();
            for message in &messages {
                self.note_delivery(job_in(message["Body"].as_str().expect("a body")), begun);
            }
            for message in messages {
                let deletion = json!({"QueueUrl": FIFO, "ReceiptHandle": message["ReceiptHandle"]});
                while self.ask_any_node("DeleteMessage", &deletion).await.is_none()
                    && begun.elapsed() < VISIBILITY
                {}
            }
            (number, begun) = (number + 1, Instant::now());
        }
    }

    async fn ask_any_node(&self, action: &str, request: &Value) -> Option<Value> {
        let response = sqs::ask(self.node(self.client.below(REPLICAS)), action, request, PATIENCE).await;
        if response.is_none() {
            sleep(RETRY_INTERVAL).await;
        }
        response
    }

    /// No job overtakes another. None follows its successor, unless its visibility timeout can have ended since the
    /// poll has `begun`.
    fn note_delivery(&self, (group, number): Job, begun: Instant) {
        let (mut ledger, history) = (self.ledger.lock(), &self.client.history);
        if number > 0 && !ledger.received.contains(&(group, number - 1)) {
            history.violated(format!("job {number} of group {group} overtakes the one before it"));
        }
        if ledger.received.contains(&(group, number + 1)) && begun.elapsed() < VISIBILITY {
            history.violated(format!("job {number} of group {group} is delivered after its successor"));
        }
        ledger.received.insert((group, number));
        ledger.deliveries += 1;
    }
}

/// For each partition of a topic, the replica of its leader.
fn leaders(world: &World, topic: &str) -> Vec<Arc<Replica>> {
    let replicas = world.replicas().into_values().flatten().map(|(_, replica)| replica);
    replicas.filter(|replica| &**replica.topic() == topic && replica.published_offsets().leads).collect()
}

/// The body of each record, with its identity.
fn stored(world: &World, topic: &str) -> Vec<(String, Identity)> {
    let text = |bytes: Option<&[u8]>| String::from_utf8_lossy(bytes.unwrap_or_default()).into_owned();
    let mut found = vec![];
    for replica in leaders(world, topic) {
        let offsets = replica.published_offsets();
        for batch in between(&replica, offsets.log_start, offsets.log_end).expect("a readable log") {
            found.extend(map_records(&batch, |mut record| {
                let id = record
                    .headers
                    .find(|(name, _)| *name == "drave.sqs.id".as_bytes())
                    .and_then(|(_, id)| id);
                (text(record.value), (record.offset, text(id)))
            }));
        }
    }
    found
}

/// Neither queue has deleted a record: the ids of one still count, and the other has no workers.
fn check_logs(world: &World, ledger: &Ledger) {
    world.compare_logs();
    let mut jobs =
        Vec::from_iter(stored(world, FIFO).into_iter().map(|(body, identity)| (job_in(&body), identity)));
    // The sort is stable, so each group stays in the order of the log.
    jobs.sort_by_key(|((group, _), _)| *group);
    assert_eq!(jobs, Vec::from_iter(ledger.confirmed.clone()), "the log differs from the confirmed jobs");
    let mut mails = BTreeSet::new();
    for (body, _) in stored(world, STANDARD) {
        assert!(mails.insert(body.clone()), "mail {body} is stored twice");
    }
    assert_eq!(ledger.mails.iter().find(|body| !mails.contains(*body)), None, "a confirmed mail is lost");
    let wrong = world.history.violations();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// The queue deletes its records once their ids have expired, and takes those ids for new ones.
fn outlast_ids(world: &mut World, user: &SqsUser) {
    let end = user.ledger.lock().confirmed.len() as i64;
    world.run_until(WINDOW, |_| false);
    let starts =
        Vec::from_iter(leaders(world, FIFO).iter().map(|replica| replica.published_offsets().log_start));
    assert_eq!(starts, [end], "the queue keeps finished records whose ids have expired");
    let request = request_for(&[(0, 0)]);
    let response = world.complete(sqs::ask(user.node(0), "SendMessageBatch", &request, PATIENCE));
    assert_eq!(identity_in(&response.expect("a healthy cluster responds")["Successful"][0]).0, end);
}
