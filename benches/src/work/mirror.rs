//! A mirror beside MirrorMaker 2 and Kafka's consumer. The source is one node of Kafka, the destination one of Drave.

use super::tiered::until;
use super::{Bound, Goal, Run, Scale, Work, absolute, repair};
use crate::load::closed::{self, Produce};
use crate::load::open::{self, Rate};
use crate::load::wire::accepted;
use crate::load::{batch, consume, topics};
use crate::measure;
use crate::record::Found;
use crate::system::{Build, Kind, Process, Programs, System, said_by};
use anyhow::{Context, Result};
use std::io::{self, BufReader, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

pub const ROW: u8 = 25;

pub const WORKS: &[Work] = &[COMPARED, STEADY];

const COMPARED: Work = Work {
    id: "mirror",
    row: ROW,
    title: "mirror 8 partitions with records of 1 KiB; the lag is that of one partition at 20,000 records/s",
    columns: &[
        "CPU s/GB",
        "MirrorMaker CPU s/GB",
        "CPU ÷ MirrorMaker",
        "lag p99 ms",
        "MirrorMaker lag p99 ms",
        "MB/s",
        "MB/s ÷ consumer",
        "delayed MB/s",
        "delayed ÷ consumer",
    ],
    goals: &[
        absolute("CPU ÷ MirrorMaker", 0.2),
        absolute("lag p99 ms", 50.0),
        Goal { figure: "MB/s ÷ consumer", bound: Bound::AtLeast(0.7), of: None },
        Goal { figure: "delayed ÷ consumer", bound: Bound::AtLeast(0.7), of: None },
    ],
    run: Run::Alone(measure),
};

/// The mirror's own figures take a fraction of the time, and suffice to compare builds.
const STEADY: Work = Work {
    id: "mirror-steady",
    row: ROW,
    title: "mirror the same records, without MirrorMaker and without a backlog",
    columns: &["CPU s/GB", "lag p99 ms"],
    goals: &[],
    run: Run::Alone(measure_steady),
};

const PARTITIONS: usize = 8;
/// Records of 1 KiB in each batch.
const BATCH_RECORDS: usize = 16;
const DELAY: Duration = Duration::from_millis(50);
const DELAYED_LISTENER: &str = "127.0.0.1:29740";

struct Bench<'a> {
    programs: &'a Programs,
    /// The destination's build.
    build: &'a Build,
    scale: &'a Scale,
    source: System,
}

/// Releases before 0.4.0 have no mirrors, and get no figures.
fn with_mirrors(kind: &Kind) -> Result<Option<&Build>> {
    let Kind::Drave(build) = kind else { return Ok(None) };
    let help = said_by(Command::new(&build.program).arg("--help"), Stdio::null())?;
    Ok(help.lines().any(|line| line.trim_start().starts_with("mirror ")).then_some(build))
}

fn measure_steady(programs: &Programs, kind: &Kind, scale: &Scale) -> Result<Found> {
    let Some(build) = with_mirrors(kind)? else { return Ok(Found::default()) };
    let bench = Bench { programs, build, scale, source: repair::start(programs, &Kind::Kafka, 1, &[])? };
    let (cpu, lag) = bench.follow_with_mirror()?;
    Ok(Found::default().with("CPU s/GB", cpu).with("lag p99 ms", lag))
}

fn measure(programs: &Programs, kind: &Kind, scale: &Scale) -> Result<Found> {
    let Some(build) = with_mirrors(kind)? else { return Ok(Found::default()) };
    let (proxy, plain) = (start_proxy()?, "PLAINTEXT://127.0.0.1:29700");
    let listeners = [
        ("listeners", &*format!("{plain},CONTROLLER://127.0.0.1:29801,DELAYED://{DELAYED_LISTENER}")),
        ("advertised.listeners", &format!("{plain},DELAYED://{proxy}")),
        ("listener.security.protocol.map", "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,DELAYED:PLAINTEXT"),
    ];
    let bench =
        Bench { programs, build, scale, source: repair::start(programs, &Kind::Kafka, 1, &listeners)? };
    let backlog = bench.create("old", PARTITIONS)?;
    let records = bench.fill(&backlog, scale.bytes)?;
    rustix::fs::sync();
    bench.consume(bench.source.address(), records)?;
    let (rate, ratio) = bench.catch_up(bench.source.address(), &backlog, records)?;
    let (delayed, delayed_ratio) = bench.catch_up(&proxy, &backlog, records)?;
    let (cpu, lag) = bench.follow_with_mirror()?;
    let (maker_cpu, maker_lag) = bench.follow("maker", |to| bench.start_mirror_maker(to).map(Some))?;
    let figures = [cpu, maker_cpu, cpu / maker_cpu, lag, maker_lag, rate, ratio, delayed, delayed_ratio];
    Ok(COMPARED
        .columns
        .iter()
        .zip(figures)
        .fold(Found::default(), |found, (name, value)| found.with(name, value)))
}

impl Bench<'_> {
    fn destination(&self) -> Result<System> {
        repair::start(self.programs, &Kind::Drave(self.build.clone()), 1, &[])
    }

    /// Topics with one partition each.
    fn create(&self, prefix: &str, count: usize) -> Result<Vec<String>> {
        (0..count)
            .map(|nth| format!("{prefix}{nth}"))
            .map(|name| self.source.create(&name, 1, &[]).map(|_| name))
            .collect()
    }

    /// Returns the number of records.
    fn fill(&self, names: &[String], bytes: usize) -> Result<usize> {
        let batch = batch::of(BATCH_RECORDS << 10);
        let requests = bytes / names.len() / batch.len();
        for topic in names {
            closed::produce(
                self.source.address(),
                &Produce { topic, partition: 0, acks: 1, batch: &batch, requests, depth: 5 },
            )?;
        }
        Ok(names.len() * requests * BATCH_RECORDS)
    }

    fn await_copy(&self, to: &System, names: &[String]) -> Result<()> {
        names.iter().try_for_each(|name| {
            let end = topics::end(self.source.address(), name)?;
            until("the records arrive", || Ok(topics::end(to.address(), name)? == end))
        })
    }

    fn command(&self, at: &System, words: &str) -> Result<()> {
        let mut command = Command::new(&self.build.program);
        said_by(command.args(words.split(' ')).args(["--bootstrap", at.address()]), Stdio::null()).map(drop)
    }

    fn create_mirror(&self, at: &System, from: &str, topics: &str) -> Result<()> {
        self.command(at, "ready --wait 1m")?;
        self.command(at, &format!("mirror create m --from-bootstrap {from} --topic {topics} --yes"))
    }

    fn start_mirror_maker(&self, to: &System) -> Result<Process> {
        let page = include_str!("../../../docs/migrate/back-to-kafka.md");
        let file = page
            .split("```properties\n")
            .nth(1)
            .and_then(|rest| rest.split("```").next())
            .context("no example")?;
        let file = file.replace("drave1:9092", self.source.address()).replace("kafka1:9092", to.address());
        let path = to.dir().join("mirror.properties");
        std::fs::write(&path, file.replace("topics=.*", "topics=maker.*"))?;
        Process::start(
            self.source.kafka_tool("connect-mirror-maker.sh")?.arg(path),
            &to.dir().join("mirror.log"),
        )
    }

    /// The records per second of Kafka's consumer, without the time of its start and its rebalance.
    fn consume(&self, from: &str, records: usize) -> Result<f64> {
        let mut tool = self.source.kafka_tool("kafka-consumer-perf-test.sh")?;
        tool.args(["--bootstrap-server", from, "--include", "old.*", "--num-records", &records.to_string()]);
        let said = said_by(&mut tool, Stdio::null())?;
        said.lines().rev().find_map(|line| line.split(", ").nth(9)?.trim().parse().ok()).context(said.clone())
    }

    /// Returns MB/s, and the ratio to the consumer. The time includes the mirror's connections and first requests.
    fn catch_up(&self, from: &str, names: &[String], records: usize) -> Result<(f64, f64)> {
        let (plain, to) = (self.consume(from, records)?, self.destination()?);
        self.create_mirror(&to, from, "old.*")?;
        let begun = Instant::now();
        let early: i64 = names.iter().map(|name| topics::end(to.address(), name).unwrap_or(0)).sum();
        self.await_copy(&to, names)?;
        let rate = (records as i64 - early) as f64 / begun.elapsed().as_secs_f64();
        Ok((rate * 1024.0 / 1e6, rate / plain))
    }

    fn follow_with_mirror(&self) -> Result<(f64, f64)> {
        self.follow("own", |to| self.create_mirror(to, self.source.address(), "own.*").map(|()| None))
    }

    /// Returns the CPU seconds per GB of the destination and the started process after a warm-up, and the lag.
    fn follow(
        &self,
        prefix: &str,
        start: impl FnOnce(&System) -> Result<Option<Process>>,
    ) -> Result<(f64, f64)> {
        let (names, to, bytes) =
            (self.create(prefix, 1 + PARTITIONS)?, self.destination()?, self.scale.bytes / 2);
        let process = start(&to)?;
        let pids = Vec::from_iter(to.pids().into_iter().chain(process.as_ref().map(|it| it.pid)));
        let copy = || self.fill(&names[1..], bytes).and_then(|_| self.await_copy(&to, &names));
        copy()?;
        let warm = measure::cpu_of(&pids)?;
        copy()?;
        let cpu = measure::cpu_of(&pids)? - warm;
        rustix::fs::sync();
        Ok((cpu.as_secs_f64() * 1e9 / bytes as f64, self.lag(&to, &names[0])?))
    }

    /// The p99 from the time at which a batch is due at the source until a consumer of the destination has it, in ms.
    fn lag(&self, to: &System, topic: &str) -> Result<f64> {
        let rate = Rate { requests_per_second: 20_000 / BATCH_RECORDS as u32, connections: 1 };
        let (frame, id) = (batch::produce(topic, 0, 1, &batch::of(BATCH_RECORDS << 10)), to.topic_id(topic)?);
        let (from, duration, begun, mut lags) =
            (self.source.address(), self.scale.duration, Instant::now() + open::START_DELAY, vec![]);
        thread::scope(|scope| {
            let producer = scope.spawn(|| {
                open::run(from, &frame, rate, rate.lasting(duration), |answer| {
                    accepted(batch::code(answer), "a batch")
                })
            });
            consume::follow(to.address(), id, 20_000 * duration.as_secs() as i64, |offsets| {
                let due_ms = (offsets.start - offsets.start % BATCH_RECORDS as i64) as f64 / 20.0;
                lags.push(begun.elapsed().as_secs_f64() * 1e3 - due_ms);
                Ok(())
            })?;
            producer.join().expect("it does not panic").map(drop)
        })?;
        lags.sort_by(f64::total_cmp);
        Ok(lags[lags.len() * 99 / 100])
    }
}

/// Delays each request. Listens until the process ends.
fn start_proxy() -> Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?.to_string();
    thread::spawn(move || {
        listener.incoming().flatten().for_each(|client| drop(thread::spawn(move || forward(&client))))
    });
    Ok(address)
}

fn forward(mut client: &TcpStream) -> io::Result<()> {
    let mut server = &TcpStream::connect(DELAYED_LISTENER)?;
    client.set_nodelay(true).and(server.set_nodelay(true))?;
    thread::scope(|scope| {
        scope.spawn(move || io::copy(&mut BufReader::with_capacity(256 << 10, server), &mut client));
        let mut forward_request = || {
            let mut frame = vec![0; 4];
            client.read_exact(&mut frame)?;
            client
                .take(u32::from_be_bytes([frame[0], frame[1], frame[2], frame[3]]).into())
                .read_to_end(&mut frame)?;
            thread::sleep(DELAY);
            server.write_all(&frame)
        };
        while forward_request().is_ok() {}
        server.shutdown(Shutdown::Both)
    })
}
