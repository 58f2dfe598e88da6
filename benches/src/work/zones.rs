//! Replication between distant nodes. The client is beside the leader of all partitions.

use super::{Goal, Run, Scale, Work, absolute, costs, settle};
use crate::load::closed::{self, Produce};
use crate::load::open::{self, Rate};
use crate::load::wire::Wire;
use crate::load::{batch, topics};
use crate::measure::spent;
use crate::record::Found;
use crate::system::{Kind, Programs, Setup, System, Tuning, Zones};
use anyhow::Result;
use hdrhistogram::Histogram;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

pub const ROW: u8 = 27;
/// By default, Kafka replicates about one small socket buffer per round trip. These values let the kernel size the
/// buffers, as Drave does.
pub const TUNING: Tuning = &[
    ("socket.send.buffer.bytes", "-1"),
    ("socket.receive.buffer.bytes", "-1"),
    ("replica.socket.receive.buffer.bytes", "-1"),
];
const PARTITIONS: usize = 8;
const DEPTH: usize = 5;
/// An open loop ends early once this many requests are unanswered. A longer backlog could take minutes to drain.
const MAX_BACKLOG: usize = 2000;
const NO_FAILURES: Goal = absolute("failed requests", 0.0);
const COLUMNS: &[&str] = &[
    "MB/s",
    "p50 ms",
    "p99 ms",
    "p50 round trips",
    "p99 round trips",
    "mean round trips",
    "round trip ms",
    "failed requests",
];

pub const WORKS: &[Work] = &[
    Work {
        id: "zones-open-loop",
        row: ROW,
        title: "20 ms round trip, 1 KiB requests at 2,000/s, 8 connections",
        columns: COLUMNS,
        goals: &[absolute("p50 round trips", 1.1), NO_FAILURES],
        run: Run::Shared(|system, scale, round| produce(system, scale, round, 1, 8, Pace::OpenLoop)),
    },
    // Kafka serves one request of a connection at a time, and so needs more connections to keep up.
    Work {
        id: "zones-many-producers",
        row: ROW,
        title: "20 ms round trip, 1 KiB requests at 2,000/s, 128 connections",
        columns: COLUMNS,
        goals: &[NO_FAILURES],
        run: Run::Shared(|system, scale, round| produce(system, scale, round, 1, 128, Pace::OpenLoop)),
    },
    Work {
        id: "zones-16k",
        row: ROW,
        title: "20 ms round trip, 16 KiB batches, 1 connection, 5 in flight",
        columns: COLUMNS,
        goals: &[absolute("p50 round trips", 1.15), NO_FAILURES],
        run: Run::Shared(|system, scale, round| produce(system, scale, round, 16, 1, Pace::Pipelined)),
    },
    Work {
        id: "zones-256k",
        row: ROW,
        title: "20 ms round trip, 256 KiB batches, 8 connections, 5 in flight",
        columns: COLUMNS,
        goals: &[NO_FAILURES],
        run: Run::Shared(|system, scale, round| produce(system, scale, round, 256, 8, Pace::Pipelined)),
    },
];

/// The load of `zones-16k`, in clusters with `RackAwareReplicaSelector`.
pub const WITH_FOLLOWER_FETCHING: &[Work] = &[
    Work {
        id: "zones-follower-fetching",
        row: ROW,
        title: "20 ms round trip, 16 KiB batches, with follower fetching",
        columns: COLUMNS,
        goals: &[absolute("p50 round trips", 1.2), NO_FAILURES],
        run: Run::Alone(|programs, kind, scale| with_follower_fetching(programs, kind, scale, |_| Ok(()))),
    },
    Work {
        id: "zones-beside-move",
        row: ROW,
        title: "the same while another partition of the leader is copied at 1 MB/s",
        columns: COLUMNS,
        goals: &[absolute("p50 round trips", 1.2), NO_FAILURES],
        run: Run::Alone(|programs, kind, scale| with_follower_fetching(programs, kind, scale, begin_move)),
    },
];

fn with_follower_fetching(
    programs: &Programs,
    kind: &Kind,
    scale: &Scale,
    prepare: fn(&System) -> Result<()>,
) -> Result<Found> {
    let _zones = Zones::enter(&programs.scratch)?;
    let selector = ("replica.selector.class", "org.apache.kafka.common.replica.RackAwareReplicaSelector");
    let overrides = vec![(selector.0.into(), selector.1.into())];
    let system =
        System::start(kind, programs, &Setup { nodes: 3, has_zones: true, overrides, ..Setup::default() })?;
    prepare(&system)?;
    produce(&system, scale, 0, 16, 1, Pace::Pipelined)
}

/// Adds two throttled replicas to a partition of 64 MiB, and waits until they have copied for three seconds.
fn begin_move(system: &System) -> Result<()> {
    const BROKER: i8 = 4;
    let (topic, batch, sides) = ("moved", batch::of(16 << 10), ["leader", "follower"]);
    let leader = &topics::create_led_by(system.address(), topic, &[1], &[("min.insync.replicas", "1")])?[0];
    topics::reassign(leader, topic, &[1])?;
    topics::await_leaders(
        &mut Wire::connect(leader)?,
        topic,
        1,
        1,
        Instant::now() + Duration::from_secs(60),
    )?;
    closed::produce(
        leader,
        &Produce { topic, partition: 0, acks: 1, batch: &batch, requests: 4096, depth: DEPTH },
    )?;
    for side in sides {
        topics::configure(leader, topic, &format!("{side}.replication.throttled.replicas"), "*")?;
        topics::configure_resource(
            leader,
            BROKER,
            "",
            &format!("{side}.replication.throttled.rate"),
            "1000000",
        )?;
    }
    topics::reassign(leader, topic, &[1, 2, 3])?;
    std::thread::sleep(Duration::from_secs(3));
    Ok(())
}

#[derive(Clone, Copy)]
enum Pace {
    OpenLoop,
    Pipelined,
}

impl Pace {
    fn seconds(self) -> u64 {
        match self {
            // Longer than the 10 s between two round-trip probes of BBR.
            Pace::OpenLoop => 12,
            Pace::Pipelined => 3,
        }
    }
}

fn open_loop<'a>(
    leader: &str,
    frame_of: impl Fn(usize) -> &'a [u8],
    connections: usize,
    duration: Duration,
    check: impl Fn(&[u8]) -> Result<()> + Sync,
) -> Result<Histogram<u64>> {
    let answered = AtomicUsize::new(0);
    let end = Instant::now() + open::START_DELAY + duration;
    let goes_on = |sent: usize| Instant::now() < end && sent < answered.load(Ordering::Relaxed) + MAX_BACKLOG;
    open::run_each(leader, frame_of, Rate { requests_per_second: 2000, connections }, goes_on, |answer| {
        answered.fetch_add(1, Ordering::Relaxed);
        check(answer)
    })
}

/// Requests go to the partitions in turn.
fn produce(
    system: &System,
    scale: &Scale,
    round: usize,
    kib: usize,
    connections: usize,
    pace: Pace,
) -> Result<Found> {
    let topic = format!("zones-{kib}k-{connections}-{round}");
    let batch = batch::of(kib << 10);
    let frames: Vec<Vec<u8>> =
        (0..PARTITIONS).map(|nth| batch::produce(&topic, nth as i32, -1, &batch)).collect();
    let frame_of = |request: usize| frames[request % PARTITIONS].as_slice();
    let leader = &topics::create_led_by(system.address(), &topic, &[1; PARTITIONS], &[])?[0];
    let errors = Mutex::new(BTreeMap::<i16, u32>::new());
    let check = |answer: &[u8]| {
        match batch::code(answer) {
            0 => {}
            code => *errors.lock().entry(code).or_default() += 1,
        }
        Ok(())
    };
    let load = |duration: Duration| match pace {
        Pace::OpenLoop => open_loop(leader, frame_of, connections, duration, check),
        Pace::Pipelined => {
            let end = Instant::now() + duration;
            let goes_on = |_| Instant::now() < end;
            closed::together(connections, |nth| {
                closed::pipelined_while(
                    leader,
                    |sent| frame_of(nth + sent * connections),
                    goes_on,
                    DEPTH,
                    check,
                )
            })
        }
    };
    let failed = || errors.lock().values().sum::<u32>();
    let measure = || -> Result<Found> {
        settle();
        let round_trip_ms = 1e3 * Zones::round_trip()?.as_secs_f64();
        // Followers connect, and TCP's congestion window opens.
        load(Duration::from_millis(500))?;
        let failed_before = failed();
        let duration = Duration::from_secs(if scale.is_quick { 1 } else { pace.seconds() });
        let (latencies, spent) = spent(&system.pids(), || load(duration))?;
        let accepted = latencies.len() as usize - (failed() - failed_before) as usize;
        anyhow::ensure!(accepted > 0, "all requests failed");
        let mut found = costs(&spent, accepted * batch.len(), accepted).with_latency(&latencies);
        for name in ["p50", "p99"] {
            let ms = found.figures[&format!("{name} µs")] / 1e3;
            found = found
                .with(&format!("{name} ms"), ms)
                .with(&format!("{name} round trips"), ms / round_trip_ms);
        }
        let found = found.with("mean round trips", latencies.mean() / 1e6 / round_trip_ms);
        Ok(found.with("round trip ms", round_trip_ms).with("failed requests", failed().into()))
    };
    let found = measure();
    for (code, count) in errors.lock().iter() {
        eprintln!("      {count} requests failed with error {code}");
    }
    let deleted = system.delete(&topic);
    found.and_then(|found| deleted.map(|()| found))
}
