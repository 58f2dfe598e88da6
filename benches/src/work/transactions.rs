//! Transactions of a few records: their cost, and the time until a commit is decided.

use super::{
    DRAVE, Goal, KAFKA, Run, Scale, TUNED_KAFKA, Work, absolute, at_most, repair, tiered, with_topic,
};
use crate::load::closed::histogram;
use crate::load::topics;
use crate::load::wire::{Wire, accepted, name};
use crate::measure::spent;
use crate::record::Found;
use crate::system::{Kind, Programs, System, Tuning};
use anyhow::{Result, ensure};
use hdrhistogram::Histogram;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    EndTxnRequest, FindCoordinatorRequest, InitProducerIdRequest, ProduceRequest, ProducerId, TransactionalId,
};
use kafka_protocol::protocol::StrBytes;
use std::process::Command;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use storage::batch::{BatchBuilder, ProducerFields};
use storage::compress::Compression;

/// By default, a Produce waits for 20 ms if the markers of its producer's last transaction are still being written.
pub const TUNING: Tuning = &[("add.partitions.to.txn.retry.backoff.ms", "1")];

const COLUMNS: &[&str] = &["transactions/s", "CPU µs/transaction", "commit p50 µs", "commit p99 µs"];
const PACED_COLUMNS: &[&str] = &["CPU µs/transaction", "commit p50 µs", "commit p99 µs", "p50 µs", "p99 µs"];
const PRODUCERS: i32 = 8;
const RECORD_BYTES: usize = 1 << 10;
/// Versions of a client that uses the next epoch after each transaction (KIP-890).
const PRODUCE: i16 = 12;
const END_TXN: i16 = 5;
const INIT_PRODUCER_ID: i16 = 5;
const FIND_COORDINATOR: i16 = 3;

const fn work(
    id: &'static str,
    title: &'static str,
    goals: &'static [Goal],
    run: fn(&System, &Scale, usize) -> Result<Found>,
) -> Work {
    Work { id, row: 16, title, columns: COLUMNS, goals, run: Run::Shared(run) }
}

const CPU: &[Goal] =
    &[at_most("CPU µs/transaction", 0.25, KAFKA), at_most("CPU µs/transaction", 0.25, TUNED_KAFKA)];

pub const ONE_NODE: &[Work] = &[
    work("transactions-1", "1 record per transaction, 8 producers", CPU, |system, scale, round| {
        transactions(system, scale, round, 1)
    }),
    work("transactions-10", "10 records per transaction, 8 producers", CPU, |system, scale, round| {
        transactions(system, scale, round, 10)
    }),
    work("transactions-100", "100 records per transaction, 8 producers", CPU, |system, scale, round| {
        transactions(system, scale, round, 100)
    }),
    Work {
        id: "transactions-paced",
        row: 16,
        title: "400 transactions/s of 10 records, 8 producers",
        columns: PACED_COLUMNS,
        goals: &[],
        run: Run::Shared(|system, scale, round| paced(system, scale, round, 400)),
    },
];

pub const THREE_NODES: &[Work] = &[
    work(
        "replicated-transactions-1",
        "1 record per transaction, 3 replicas, 8 producers",
        CPU,
        |system, scale, round| transactions(system, scale, round, 1),
    ),
    work(
        "replicated-transactions-10",
        "10 records per transaction, 3 replicas, 8 producers",
        CPU,
        |system, scale, round| transactions(system, scale, round, 10),
    ),
    work(
        "replicated-transactions-100",
        "100 records per transaction, 3 replicas, 8 producers",
        CPU,
        |system, scale, round| transactions(system, scale, round, 100),
    ),
    Work {
        id: "replicated-transactions-paced",
        row: 16,
        title: "100 transactions/s of 10 records, 3 replicas, 8 producers",
        columns: PACED_COLUMNS,
        goals: &[at_most("commit p50 µs", 0.5, KAFKA), at_most("commit p50 µs", 0.5, TUNED_KAFKA)],
        run: Run::Shared(|system, scale, round| paced(system, scale, round, 100)),
    },
];

pub const BESIDE_BACKUPS: Work = Work {
    id: "transactions-backup",
    row: 16,
    title: "the longest commit during backups of 1,000 partitions on three nodes, 8 producers",
    columns: &["without ms", "during backups ms", "added ms", "backups"],
    goals: &[absolute("added ms", 100.0)],
    run: Run::Alone(beside_backups),
};

/// Earlier builds have no figures.
fn beside_backups(programs: &Programs, kind: &Kind, scale: &Scale) -> Result<Found> {
    if kind.name() != DRAVE {
        return Ok(Found::default());
    }
    let store = tempfile::tempdir()?;
    let url = format!("file://{}", store.path().display());
    let settings = [("drave.remote.storage.url", &*url), ("drave.backup.interval.ms", "0")];
    let system = repair::start(programs, kind, 3, &settings)?;
    system.create("idle", if scale.is_quick { 100 } else { 1000 } - PRODUCERS, &[])?;
    let back_up = || {
        let mut command = Command::new(&programs.drave.program);
        let output = command.args(["backup", "create", "--bootstrap", system.address()]).output()?;
        let said = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success() && !said.contains("split"), "a backup is not one instant: {said}");
        Ok(())
    };
    back_up()?;
    let longest_ms = |topic: &str, is_done: &(dyn Fn(Instant) -> bool + Sync)| -> Result<f64> {
        let on_time =
            |number: u32, begun| (!is_done(begun)).then(|| begun + Duration::from_secs(number.into()) / 400);
        Ok(measure(&system, topic, 1, on_time)?.1.commits.max() as f64 / 1e6)
    };
    let without = longest_ms("alone", &|begun| begun.elapsed() > scale.duration)?;
    let (begun, has_begun, is_done) = (Instant::now(), AtomicBool::new(false), AtomicBool::new(false));
    let (during, backups) = std::thread::scope(|scope| {
        let backups = scope.spawn(|| -> Result<usize> {
            let (mut count, mut outcome) =
                (0, tiered::until("the producers run", || Ok(has_begun.load(Relaxed))));
            while outcome.is_ok() && (count < 3 || begun.elapsed() < scale.duration) {
                (count, outcome) = (count + 1, back_up());
            }
            is_done.store(true, Relaxed);
            outcome.map(|()| count)
        });
        let during = longest_ms("backed-up", &|_| has_begun.swap(true, Relaxed) && is_done.load(Relaxed));
        has_begun.store(true, Relaxed);
        (during, backups.join().expect("a backup does not panic"))
    });
    let (during, found) = (during?, Found::default().with("without ms", without));
    Ok(found
        .with("during backups ms", during)
        .with("added ms", during - without)
        .with("backups", backups? as f64))
}

/// Each producer begins a transaction as soon as it has committed the last one.
fn transactions(system: &System, scale: &Scale, round: usize, records: usize) -> Result<Found> {
    let at_once = |_, begun: Instant| Some(Instant::now()).filter(|now| *now < begun + scale.duration);
    Ok(measure(system, &format!("transactions-{records}-{round}"), records, at_once)?.0)
}

/// The producers begin their transactions in turn, at a fixed total rate.
fn paced(system: &System, scale: &Scale, round: usize, per_second: u32) -> Result<Found> {
    let on_time = |number: u32, begun: Instant| {
        let delay = Duration::from_secs(number.into()) / per_second;
        (delay < scale.duration).then(|| begun + delay)
    };
    let (found, latencies) = measure(system, &format!("transactions-paced-{round}"), 10, on_time)?;
    Ok(found.with_latency(&latencies.transactions))
}

/// `due` gets the number of a transaction among those of all producers, and the start of the measurement. It returns
/// the time at which that transaction begins, or `None` at the end.
fn measure(
    system: &System,
    topic: &str,
    records: usize,
    due: impl Fn(u32, Instant) -> Option<Instant> + Sync,
) -> Result<(Found, Latencies)> {
    with_topic(system, topic, PRODUCERS, |leaders| {
        let producers = leaders
            .iter()
            .zip(0..)
            .map(|(leader, partition)| Producer::start(system.address(), leader, topic, partition));
        let producers = producers.collect::<Result<Vec<_>>>()?;
        let begun = Instant::now();
        let run = || run_all(producers, records, &|number| due(number, begun));
        let (latencies, spent) = spent(&system.pids(), run)?;
        let count = latencies.commits.len() as f64;
        let found = Found::default()
            .with("transactions/s", count / spent.wall.as_secs_f64())
            .with("CPU µs/transaction", spent.cpu.as_secs_f64() * 1e6 / count)
            .with_percentiles("commit ", &latencies.commits);
        Ok((found, latencies))
    })
}

type Schedule<'a> = &'a (dyn Fn(u32) -> Option<Instant> + Sync);

struct Latencies {
    commits: Histogram<u64>,
    /// From the time at which a transaction was due. Kafka finishes a commit after its response, and the next Produce
    /// waits for that.
    transactions: Histogram<u64>,
}

impl Latencies {
    fn new() -> Latencies {
        Latencies { commits: histogram(), transactions: histogram() }
    }
}

fn run_all(producers: Vec<Producer>, records: usize, due: Schedule<'_>) -> Result<Latencies> {
    std::thread::scope(|scope| {
        let start = |producer: Producer| scope.spawn(move || producer.run(records, due));
        let threads: Vec<_> = producers.into_iter().map(start).collect();
        let mut all = Latencies::new();
        for thread in threads {
            let own = thread.join().expect("a producer does not panic")?;
            all.commits.add(own.commits)?;
            all.transactions.add(own.transactions)?;
        }
        Ok(all)
    })
}

/// A transactional producer with a partition of its own.
struct Producer {
    leader: Wire,
    coordinator: Wire,
    id: TransactionalId,
    topic: String,
    partition: i32,
    /// Producer id and epoch.
    producer: (i64, i16),
}

impl Producer {
    fn start(bootstrap: &str, leader: &str, topic: &str, partition: i32) -> Result<Producer> {
        let id = TransactionalId(StrBytes::from_string(format!("{topic}-{partition}")));
        let mut producer = Producer {
            leader: Wire::connect(leader)?,
            coordinator: Wire::connect(&coordinator(bootstrap, &id)?)?,
            id,
            topic: topic.to_owned(),
            partition,
            producer: (-1, -1),
        };
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(producer.id.clone()))
            .with_transaction_timeout_ms(60_000)
            .with_producer_id(ProducerId(-1))
            .with_producer_epoch(-1);
        let answer = retry(|| {
            let answer = producer.coordinator.ask(INIT_PRODUCER_ID, &request)?;
            Ok((answer.error_code, answer))
        })?;
        producer.producer = (answer.producer_id.0, answer.producer_epoch);
        Ok(producer)
    }

    fn run(mut self, records: usize, due: Schedule<'_>) -> Result<Latencies> {
        let mut latencies = Latencies::new();
        for due in (self.partition as u32..).step_by(PRODUCERS as usize).map_while(due) {
            std::thread::sleep(due.saturating_duration_since(Instant::now()));
            self.produce(records)?;
            let begun = Instant::now();
            self.commit()?;
            latencies.commits.saturating_record(begun.elapsed().as_nanos() as u64);
            latencies.transactions.saturating_record(due.elapsed().as_nanos() as u64);
        }
        Ok(latencies)
    }

    fn produce(&mut self, records: usize) -> Result<()> {
        let (id, epoch) = self.producer;
        let fields = ProducerFields { id, epoch, base_sequence: 0 };
        let mut batch = BatchBuilder::new(Compression::NONE).producer(fields).transactional();
        (0..records).for_each(|_| batch.push(1_700_000_000_000, None, Some(&[b'x'; RECORD_BYTES]), &[]));
        let data = PartitionProduceData::default()
            .with_index(self.partition)
            .with_records(Some(batch.finish().expect("the batch is small enough").to_bytes()));
        let topic = TopicProduceData::default().with_name(name(&self.topic)).with_partition_data(vec![data]);
        let request = ProduceRequest::default()
            .with_transactional_id(Some(self.id.clone()))
            .with_acks(-1)
            .with_timeout_ms(30_000)
            .with_topic_data(vec![topic]);
        retry(|| {
            let answer = self.leader.ask(PRODUCE, &request)?;
            Ok((answer.responses[0].partition_responses[0].error_code, ()))
        })
    }

    fn commit(&mut self) -> Result<()> {
        let request = EndTxnRequest::default()
            .with_transactional_id(self.id.clone())
            .with_producer_id(ProducerId(self.producer.0))
            .with_producer_epoch(self.producer.1)
            .with_committed(true);
        let answer = self.coordinator.ask(END_TXN, &request)?;
        accepted(answer.error_code, "a commit")?;
        self.producer = (answer.producer_id.0, answer.producer_epoch);
        Ok(())
    }
}

/// The address of the coordinator. The first request creates its topic.
fn coordinator(bootstrap: &str, id: &TransactionalId) -> Result<String> {
    const TRANSACTION: i8 = 1;
    let request = FindCoordinatorRequest::default().with_key(id.0.clone()).with_key_type(TRANSACTION);
    let mut wire = Wire::connect(bootstrap)?;
    let answer = retry(|| {
        let answer = wire.ask(FIND_COORDINATOR, &request)?;
        Ok((answer.error_code, answer))
    })?;
    Ok(format!("{}:{}", &*answer.host, answer.port))
}

/// Repeats a request while the coordinator starts, or ends the last transaction.
fn retry<T>(mut ask: impl FnMut() -> Result<(i16, T)>) -> Result<T> {
    const NOT_YET: [i16; 5] = [14, 15, 16, 19, 51];
    for _ in 0..500 {
        match ask()? {
            (0, answer) => return Ok(answer),
            (code, _) => ensure!(NOT_YET.contains(&code), "a transactional request failed with error {code}"),
        }
        topics::pause();
    }
    anyhow::bail!("the transaction coordinator does not start")
}
