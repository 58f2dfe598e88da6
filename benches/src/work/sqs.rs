//! Queues over SQS's protocol. Each round also measures its baseline, on the same cluster.

use super::scale::cpu_percent;
use super::schemas::{TURNS, cpu_seconds};
use super::tiered::until;
use super::{DRAVE, Goal, Run, Scale, Work, absolute};
use crate::load::closed::{histogram, together};
use crate::load::share::{Member, ShareGroup};
use crate::load::sqs::{BATCH_MESSAGES, LongPolls, MAX_WAIT_SECONDS, SqsClient};
use crate::load::wire::{Wire, accepted};
use crate::load::{batch, topics};
use crate::measure::spent;
use crate::record::Found;
use crate::system::{Kind, Programs, Setup, System};
use anyhow::{Result, ensure};
use hdrhistogram::Histogram;
use parking_lot::Mutex;
use serde_json::json;
use std::collections::HashSet;
use std::iter::repeat_n;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread::sleep;
use std::time::{Duration, Instant, UNIX_EPOCH};
use storage::batch::BatchBuilder;
use storage::compress::Compression;

const POLLS: usize = 1_000;
const CLIENTS: usize = 8;
const MESSAGE_GROUPS: usize = 1_000;
const JOB_BYTES: usize = 1 << 10;
/// The pause before each job, in which the last worker's new poll begins to wait.
const JOB_PAUSE: Duration = Duration::from_millis(2);
const TIMEOUT: Duration = Duration::from_secs(60);

type Measure = fn(&Programs, &Kind, &Scale) -> Result<Found>;
/// Columns and goals.
type Figures = (&'static [&'static str], &'static [Goal]);

const DELIVERY: Figures = (
    &["p50 µs", "p99 µs", "baseline p50 µs", "baseline p99 µs", "p50 ÷ baseline", "KiB per poll"],
    &[absolute("p50 ÷ baseline", 2.0), absolute("KiB per poll", 64.0)],
);
/// The aim is no CPU time at all. The bound allows for the variation of an idle cluster.
const IDLE: Figures =
    (&["CPU %", "baseline CPU %", "added CPU %", "CPU µs/renewal"], &[absolute("added CPU %", 0.1)]);
const BATCHES: Figures =
    (&["CPU µs/record", "baseline CPU µs/record", "CPU ÷ baseline"], &[absolute("CPU ÷ baseline", 4.0)]);

/// SQS's default limit is 3,000 messages per second, and an id counts for 300 s.
const FIFO_IDS: usize = 3_000 * 300;
const FIFO: Figures = (
    &["CPU µs/record", "baseline CPU µs/record", "CPU ÷ baseline", "records/s", "B per id"],
    &[absolute("CPU ÷ baseline", 1.5)],
);

const fn work(id: &'static str, title: &'static str, (columns, goals): Figures, run: Measure) -> Work {
    Work { id, row: 30, title, columns, goals, run: Run::Alone(run) }
}

pub const WORKS: &[Work] = &[
    work(
        "sqs-delivery",
        "time from sending a job to its delivery, 1,000 long polls; baseline: 1 poll",
        DELIVERY,
        |programs, kind, scale| on_nodes(programs, kind, 1, |system| delivery(system, scale)),
    ),
    work(
        "sqs-idle",
        "1,000 long polls on an empty queue; baseline: no polls",
        IDLE,
        |programs, kind, scale| on_nodes(programs, kind, 1, |system| idle(system, scale)),
    ),
    work(
        "sqs-batches-1k",
        "send, receive and delete ten jobs of 1 KiB, 8 clients; baseline: the Kafka protocol",
        BATCHES,
        |programs, kind, scale| on_nodes(programs, kind, 1, |system| batches(system, scale, JOB_BYTES)),
    ),
    work(
        "sqs-batches-100",
        "send, receive and delete ten jobs of 100 B, 8 clients; baseline: the Kafka protocol",
        BATCHES,
        |programs, kind, scale| on_nodes(programs, kind, 1, |system| batches(system, scale, 100)),
    ),
    work(
        "sqs-fifo",
        "send, receive and delete ten jobs of 1 KiB in a FIFO queue, 1,000 groups, 8 clients; baseline: a standard queue",
        FIFO,
        |programs, kind, scale| on_nodes(programs, kind, 1, |system| fifo(system, scale)),
    ),
    work(
        "sqs-remote-delivery",
        "time from sending a job to its delivery, 1,000 long polls, 3 nodes, remote leader; baseline: 1 poll",
        DELIVERY,
        |programs, kind, scale| on_nodes(programs, kind, 3, |system| delivery(system, scale)),
    ),
    work(
        "sqs-remote-idle",
        "1,000 long polls on an empty queue, 3 nodes, remote leader; baseline: no polls",
        IDLE,
        |programs, kind, scale| on_nodes(programs, kind, 3, |system| idle(system, scale)),
    ),
];

fn on_nodes(
    programs: &Programs,
    kind: &Kind,
    nodes: usize,
    measure: impl FnOnce(&System) -> Result<Found>,
) -> Result<Found> {
    // An earlier build may lack the listener.
    if kind.name() != DRAVE {
        return Ok(Found::default());
    }
    let system = System::start(kind, programs, &Setup { nodes, has_sqs: true, ..Setup::default() })?;
    // This waits for all nodes, so that a queue gets a replica on each.
    system.create("ready", 1, &[])?;
    measure(&system)
}

/// A queue from `CreateQueue`, with one partition.
struct Queue<'a> {
    system: &'a System,
    name: &'static str,
    leader: String,
    /// The id of the node that serves the SQS clients: a follower, if there is one.
    node: usize,
}

impl<'a> Queue<'a> {
    fn create(system: &'a System, name: &'static str) -> Result<Queue<'a>> {
        let attributes = if name.ends_with(".fifo") { json!({"FifoQueue": "true"}) } else { json!({}) };
        let request = json!({"QueueName": name, "Attributes": attributes}).to_string();
        SqsClient::connect(&system.sqs_address(1), name)?.ask("CreateQueue", &request)?;
        let (mut wire, deadline) = (Wire::connect(system.address())?, Instant::now() + TIMEOUT);
        let leader = topics::await_leaders(&mut wire, name, 1, system.nodes() as i16, deadline)?.remove(0);
        let node = 1 + system.addresses().iter().position(|address| *address != leader).unwrap_or(0);
        Ok(Queue { system, name, leader, node })
    }

    fn client(&self) -> Result<SqsClient> {
        SqsClient::connect(&self.system.sqs_address(self.node), self.name)
    }

    fn waiting_polls(&self) -> Result<usize> {
        Ok(self.system.metric(self.node, "drave_sqs_waiting_polls")? as usize)
    }

    /// Returns once the broker counts these polls, and no others.
    fn polls(&self, count: usize) -> Result<LongPolls> {
        until("the earlier polls end", || Ok(self.waiting_polls()? == 0))?;
        let mut polls = LongPolls::new()?;
        (0..count).try_for_each(|_| polls.add(self.client()?, MAX_WAIT_SECONDS))?;
        until("all polls wait", || Ok(self.waiting_polls()? == count))?;
        Ok(polls)
    }
}

/// Text with the quotation marks of a JSON document, which SQS's protocol must escape.
fn job(bytes: usize) -> String {
    r#""recipient": "ann@example.com", "#.chars().cycle().take(bytes).collect()
}

/// Measures the baseline both before and after, so that a drift affects both sides.
fn delivery(system: &System, scale: &Scale) -> Result<Found> {
    let queue = Queue::create(system, "jobs")?;
    let jobs = if scale.is_quick { POLLS / 10 } else { POLLS };
    let with_one_poll = |jobs| deliver(&queue, &mut queue.polls(1)?, jobs);
    with_one_poll(jobs / 10)?;
    let mut baseline = with_one_poll(jobs / 2)?;
    let before = system.resident()?;
    let mut polls = queue.polls(POLLS)?;
    let unused = system.resident()?;
    let latencies = deliver(&queue, &mut polls, jobs)?;
    // The buffers of a connection can grow with its first job.
    let kib = 1024.0 * (system.resident()?.max(unused) - before) / POLLS as f64;
    drop(polls);
    baseline.add(with_one_poll(jobs / 2)?)?;
    let [found, baseline] = [latencies, baseline].map(|times| Found::default().with_latency(&times));
    let ratio = found.figures["p50 µs"] / baseline.figures["p50 µs"];
    Ok(found
        .with("baseline p50 µs", baseline.figures["p50 µs"])
        .with("baseline p99 µs", baseline.figures["p99 µs"])
        .with("p50 ÷ baseline", ratio)
        .with("KiB per poll", kib))
}

/// Sends one job at a time. Returns the times until a worker has read it.
fn deliver(queue: &Queue<'_>, polls: &mut LongPolls, jobs: usize) -> Result<Histogram<u64>> {
    let (mut sender, mut latencies, job) = (queue.client()?, histogram(), job(JOB_BYTES));
    let request = sender.body(json!({"MessageBody": job}));
    for _ in 0..jobs {
        sleep(JOB_PAUSE);
        let begun = Instant::now();
        sender.write("SendMessage", &request)?;
        let (worker, messages) = loop {
            let (worker, messages) = polls.next_response()?;
            if !messages.is_empty() {
                break (worker, messages);
            }
            ensure!(begun.elapsed() < TIMEOUT, "no job was delivered within {TIMEOUT:?}");
            worker.begin_poll(MAX_WAIT_SECONDS)?;
        };
        latencies.saturating_record(begun.elapsed().as_nanos() as u64);
        let (id, first) = (sender.read()?.message_id, &messages[0]);
        ensure!(
            messages.len() == 1 && first.message_id == id && first.body == job,
            "another job was delivered"
        );
        worker.ask("DeleteMessage", &worker.body(json!({"ReceiptHandle": first.receipt_handle})))?;
        worker.begin_poll(MAX_WAIT_SECONDS)?;
    }
    Ok(latencies)
}

fn idle(system: &System, scale: &Scale) -> Result<Found> {
    let queue = Queue::create(system, "jobs")?;
    // The first poll loads the share partition.
    queue.polls(1)?;
    let percent = |count, window| {
        let _polls = queue.polls(count)?;
        sleep(scale.duration / 10);
        let percent = cpu_percent(system, window)?;
        ensure!(queue.waiting_polls()? == count, "a poll ended during the measurement");
        Ok(percent)
    };
    let before = percent(0, scale.duration / 4)?;
    let waiting = percent(POLLS, scale.duration / 2)?;
    let after = percent(0, scale.duration / 4)?;
    // Work that remains from the cluster's start must not hide the cost of the polls.
    let baseline = before.min(after);
    Ok(Found::default()
        .with("CPU %", waiting)
        .with("baseline CPU %", baseline)
        .with("added CPU %", (waiting - baseline).max(0.0))
        .with("CPU µs/renewal", renewal_micros(&queue)?))
}

/// The CPU time for ending an empty poll and beginning the next one.
fn renewal_micros(queue: &Queue<'_>) -> Result<f64> {
    const WAIT_SECONDS: u32 = 1;
    let (mut polls, begun) = (LongPolls::new()?, Instant::now());
    for nth in 0..POLLS as u32 {
        // Polls that end together would share the cost of waking the broker.
        let due = Duration::from_secs(WAIT_SECONDS.into()) * nth / POLLS as u32;
        sleep(due.saturating_sub(begun.elapsed()));
        polls.add(queue.client()?, WAIT_SECONDS)?;
    }
    let renew = |_| {
        let (worker, messages) = polls.next_response()?;
        ensure!(messages.is_empty(), "an empty queue delivered a job");
        worker.begin_poll(WAIT_SECONDS)
    };
    let ((), spent) = spent(&queue.system.pids(), || (0..POLLS).try_for_each(renew))?;
    Ok(spent.cpu.as_secs_f64() * 1e6 / POLLS as f64)
}

/// A client's step: it sends a batch, and then receives and deletes one. Returns the ids of the deleted jobs.
type Cycle<'a> = Box<dyn FnMut() -> Result<Vec<String>> + Send + 'a>;

fn batches(system: &System, scale: &Scale, job_bytes: usize) -> Result<Found> {
    let job = job(job_bytes);
    let queues = [Queue::create(system, "over-sqs")?, Queue::create(system, "over-kafka")?];
    let group = ShareGroup::of_queue(&queues[1].leader, queues[1].name)?;
    let request = queues[0].client()?.batch_body("MessageBody", repeat_n(job.as_str(), BATCH_MESSAGES));
    compare(system, scale, queues.each_ref().map(|queue| (queue, 0)), |nth| {
        let over_sqs = sqs_cycle(&queues[0], &job, || request.clone())?;
        Ok([over_sqs, kafka_cycle(&queues[1], Member::connect(&group, nth)?, &job)?])
    })
}

/// Compares the queues while the FIFO queue remembers as many ids as five minutes at SQS's limit leave.
fn fifo(system: &System, scale: &Scale) -> Result<Found> {
    let queues = [Queue::create(system, "jobs.fifo")?, Queue::create(system, "jobs")?];
    let (small, job, sent) = (job(10), job(JOB_BYTES), AtomicUsize::new(0));
    let request = |queue: &Queue<'_>, job: &str| {
        let first = sent.fetch_add(BATCH_MESSAGES, Relaxed);
        let entries = (first..first + BATCH_MESSAGES).map(|nth| {
            let id = queue.name.ends_with(".fifo").then(|| nth.to_string());
            let group = (nth % MESSAGE_GROUPS).to_string();
            json!({"Id": nth.to_string(), "MessageBody": job, "MessageGroupId": group, "MessageDeduplicationId": id})
        });
        json!({"QueueUrl": queue.name, "Entries": Vec::from_iter(entries)}).to_string()
    };
    let ids = if scale.is_quick { MESSAGE_GROUPS * CLIENTS } else { FIFO_IDS };
    let (before, begun) = (system.resident()?, Instant::now());
    together(CLIENTS, |_| {
        let mut cycle = sqs_cycle(&queues[0], &small, || request(&queues[0], &small))?;
        (0..ids / CLIENTS / BATCH_MESSAGES).try_for_each(|_| cycle().map(drop))?;
        Ok(histogram())
    })?;
    let rate = ids as f64 / begun.elapsed().as_secs_f64();
    let bytes = (system.resident()? - before) * (1 << 20) as f64 / ids as f64;
    let found = compare(system, scale, [(&queues[0], ids), (&queues[1], 0)], |_| {
        let over_fifo = sqs_cycle(&queues[0], &job, || request(&queues[0], &job))?;
        Ok([over_fifo, sqs_cycle(&queues[1], &job, || request(&queues[1], &job))?])
    })?;
    // The metric is sampled once a second.
    let remembered = || system.metric(1, "drave_queue_deduplication_ids").unwrap_or(0) as usize;
    until("the queue remembers all ids", || Ok(remembered() >= ids))?;
    Ok(found.with("records/s", rate).with("B per id", bytes))
}

/// Lets the clients alternate between two queues, each of which has had so many jobs before.
fn compare<'a>(
    system: &System,
    scale: &Scale,
    queues: [(&Queue<'_>, usize); 2],
    client: impl Fn(usize) -> Result<[Cycle<'a>; 2]>,
) -> Result<Found> {
    let cycles = if scale.is_quick { 2 } else { 50 };
    let clients = (0..CLIENTS).map(|nth| client(nth).map(Mutex::new)).collect::<Result<Vec<_>>>()?;
    let deleted: [Mutex<HashSet<String>>; 2] = Default::default();
    let turn = |side: usize| {
        together(CLIENTS, |nth| {
            let ids = (0..cycles).map(|_| clients[nth].lock()[side]()).collect::<Result<Vec<_>>>()?;
            deleted[side].lock().extend(ids.into_iter().flatten());
            Ok(histogram())
        })
        .map(drop)
    };
    // The first turn of each side is the warm-up.
    (0..2).try_for_each(turn)?;
    let seconds = cpu_seconds(system, |side, _| turn(side))?;
    for ((Queue { leader, name, .. }, earlier), deleted) in queues.into_iter().zip(deleted) {
        let (sent, deleted) = (topics::end(leader, name)? - earlier as i64, deleted.into_inner().len());
        ensure!(sent == deleted as i64, "{deleted} of the {sent} jobs in {name} were deleted");
    }
    let [cpu, baseline] = seconds.map(|cpu| cpu * 1e6 / (TURNS * CLIENTS * cycles * BATCH_MESSAGES) as f64);
    let found = Found::default().with("CPU µs/record", cpu).with("baseline CPU µs/record", baseline);
    Ok(found.with("CPU ÷ baseline", cpu / baseline))
}

/// `request` returns the next batch. In a FIFO queue, a poll gets fewer jobs while other clients have their groups.
fn sqs_cycle<'a>(
    queue: &Queue<'_>,
    job: &'a str,
    request: impl Fn() -> String + Send + 'a,
) -> Result<Cycle<'a>> {
    let (mut sender, mut worker) = (queue.client()?, queue.client()?);
    Ok(Box::new(move || {
        sender.ask_batch("SendMessageBatch", &request(), BATCH_MESSAGES)?;
        let mut ids = vec![];
        while ids.len() < BATCH_MESSAGES {
            let poll = json!({"MaxNumberOfMessages": BATCH_MESSAGES - ids.len(), "WaitTimeSeconds": MAX_WAIT_SECONDS});
            let messages = worker.ask("ReceiveMessage", &worker.body(poll))?.messages;
            ensure!(!messages.is_empty(), "a job was not delivered");
            ensure!(messages.iter().all(|message| message.body == job), "the body of a job has changed");
            let receipts = messages.iter().map(|message| message.receipt_handle.as_str());
            worker.ask_batch(
                "DeleteMessageBatch",
                &worker.batch_body("ReceiptHandle", receipts),
                messages.len(),
            )?;
            ids.extend(messages.into_iter().map(|message| message.message_id));
        }
        Ok(ids)
    }))
}

fn kafka_cycle<'a>(queue: &Queue<'_>, mut member: Member<'a>, job: &str) -> Result<Cycle<'a>> {
    // Records with an old timestamp would exceed the queue's TTL.
    let (mut records, now) = (BatchBuilder::new(Compression::NONE), UNIX_EPOCH.elapsed()?.as_millis() as i64);
    (0..BATCH_MESSAGES).for_each(|_| records.push(now, None, Some(job.as_bytes()), &[]));
    let request = batch::produce(queue.name, 0, -1, &records.finish()?.to_bytes());
    let mut producer = Wire::connect(&queue.leader)?;
    Ok(Box::new(move || {
        producer.write(&request)?;
        accepted(batch::code(producer.read()?), "a batch")?;
        let offsets = member.hold(BATCH_MESSAGES as i32)?;
        member.accept(&offsets)?;
        Ok(offsets.into_iter().flatten().map(|offset| offset.to_string()).collect())
    }))
}
