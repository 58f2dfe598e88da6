//! A broker for a test: the time from the start of its process to a record that a consumer group has received.

use super::{Goal, KAFKA, Run, Work, at_most};
use crate::load::classic_member::ClassicMember;
use crate::load::many::{Client, on_this_thread};
use crate::load::members::{GroupMember, GroupPlan};
use crate::load::wire::{Wire, accepted};
use crate::load::{batch, cluster, consume, topics};
use crate::record::Found;
use crate::system::{Kind, Programs, Setup, System, said_by};
use anyhow::{Context, Result, bail, ensure};
use std::io::{BufRead, BufReader, Seek, Write};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// The start of the ids of the works that need kcat.
pub const WITH_KCAT: &str = "test-broker-kcat";

pub const WORKS: &[Work] = &[
    work(
        "test-broker-1",
        "new node to a group's first record",
        Run::Alone(|programs, kind, _| measure(programs, kind, 1, with_own_client)),
    ),
    work(
        "test-broker-3",
        "3 new nodes to a group's first record",
        Run::Alone(|programs, kind, _| measure(programs, kind, 3, with_own_client)),
    ),
    work(
        "test-broker-kcat-1",
        "new node to a group's first record, with kcat",
        Run::Alone(|programs, kind, _| measure(programs, kind, 1, with_kcat)),
    ),
    work(
        "test-broker-kcat-3",
        "3 new nodes to a group's first record, with kcat",
        Run::Alone(|programs, kind, _| measure(programs, kind, 3, with_kcat)),
    ),
];

const fn work(id: &'static str, title: &'static str, run: Run) -> Work {
    Work { id, row: 12, title, columns: &["topic ms", "produced ms", "received ms"], goals: GOALS, run }
}

const GOALS: &[Goal] = &[at_most("received ms", 0.05, KAFKA)];
const TOPIC: &str = "orders";
const GROUP: &str = "readers";
const TIMEOUT: Duration = Duration::from_secs(60);

/// Gets the bootstrap address and the leader. Returns when its record was acknowledged, and when it was received.
type RoundTrip = fn(&Programs, &str, &str) -> Result<(Instant, Instant)>;

fn measure(programs: &Programs, kind: &Kind, nodes: usize, round_trip: RoundTrip) -> Result<Found> {
    let run = |begun: Instant, address: &str| -> Result<Found> {
        let leaders = topics::create(address, TOPIC, 1, nodes as i16, &[])?;
        let created = Instant::now();
        let (produced, received) = round_trip(programs, address, &leaders[0])?;
        let ms = |at: Instant| 1e3 * (at - begun).as_secs_f64();
        let found = Found::default().with("topic ms", ms(created)).with("produced ms", ms(produced));
        Ok(found.with("received ms", ms(received)))
    };
    match kind {
        Kind::Drave(build) => {
            let begun = Instant::now();
            let cluster = build.dev(nodes, &programs.scratch)?;
            run(begun, &cluster.address)
        }
        Kind::Kafka | Kind::TunedKafka(_) => {
            // As in `drave dev`. No system of this program has an initial rebalance delay.
            let overrides = vec![("offsets.topic.num.partitions".into(), "1".into())];
            let system = System::start(kind, programs, &Setup { nodes, overrides, ..Setup::default() })?;
            run(system.first_spawn().context("no process")?, system.address())
        }
        Kind::Floor | Kind::Other { .. } => bail!("only brokers are started for tests"),
    }
}

/// A client without timers of its own, except for a pause of 20 ms after a retriable error.
fn with_own_client(_: &Programs, address: &str, leader: &str) -> Result<(Instant, Instant)> {
    let mut wire = Wire::connect(leader)?;
    wire.write(&batch::produce(TOPIC, 0, -1, &batch::of(1 << 10)))?;
    accepted(batch::code(wire.read()?), "a batch")?;
    let produced = Instant::now();
    let mut bootstrap = Wire::connect(address)?;
    let coordinator = loop {
        if let Some(coordinator) = cluster::coordinator(&mut bootstrap, GROUP)? {
            break coordinator;
        }
        ensure!(produced.elapsed() < TIMEOUT, "no coordinator after {TIMEOUT:?}");
        topics::pause();
    };
    on_this_thread(async {
        let mut client = Client::connect(&coordinator).await?;
        let mut member = ClassicMember::new(&GroupPlan { group: GROUP, topic: TOPIC, size: 1 }, 0);
        loop {
            let pause = member.turn(&mut client).await?;
            if member.standing().partitions == 1 {
                return Ok(());
            }
            ensure!(produced.elapsed() < TIMEOUT, "no assignment after {TIMEOUT:?}");
            tokio::time::sleep(pause).await;
        }
    })?;
    consume::follow(leader, topics::id(&mut wire, TOPIC)?, 1, |_| Ok(()))?;
    Ok((produced, Instant::now()))
}

/// librdkafka with its default timers.
fn with_kcat(programs: &Programs, address: &str, _: &str) -> Result<(Instant, Instant)> {
    const RECORD: &str = "a record\n";
    let kcat = programs.kcat.as_ref().context("no kcat")?;
    let mut record = tempfile::tempfile()?;
    record.write_all(RECORD.as_bytes())?;
    record.rewind()?;
    said_by(Command::new(kcat).args(["-P", "-b", address, "-t", TOPIC]), record.into())?;
    let produced = Instant::now();
    let mut consumer = Command::new(kcat);
    consumer.args(["-b", address, "-G", GROUP, "-X", "auto.offset.reset=earliest", "-q", "-u", TOPIC]);
    let mut consumer = consumer.stdin(Stdio::null()).stdout(Stdio::piped()).spawn()?;
    let mut output = BufReader::new(consumer.stdout.take().context("no pipe")?);
    let (sender, arrival) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        let mut line = String::new();
        let is_record = output.read_line(&mut line).is_ok() && line == RECORD;
        sender.send(is_record.then(Instant::now))
    });
    let received = arrival.recv_timeout(TIMEOUT).ok().flatten();
    consumer.kill()?;
    consumer.wait()?;
    Ok((produced, received.context("kcat has not received the record")?))
}
