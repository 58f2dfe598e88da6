//! Share groups that are ordered by key. Each round also measures its baseline, on the same broker.

use super::{Bed, Bound, Goal, Run, Scale, Work, absolute, with_topic};
use crate::load::share::{Acknowledgements, ShareGroup, Team};
use crate::load::wire::accepted;
use crate::load::{batch, closed, topics};
use crate::measure::spent;
use crate::record::Found;
use crate::system::System;
use anyhow::{Result, ensure};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::{Duration, Instant};

const RATIO: &str = "× baseline";
const SENT: &str = "bytes sent/acquired";
const COLUMNS: &[&str] = &["records/s", "baseline records/s", RATIO, "CPU µs/record", SENT];
const FEW_BYTES: Goal = absolute(SENT, 2.2);
const BATCH_RECORDS: usize = 16;
const STALLED_RECORDS: usize = 5_000;
/// A key that no distribution has.
const STALLED_KEY: u64 = u64::MAX;
/// The default of `drave.share.order.lookahead`.
const LOOKAHEAD: usize = 100_000;

const EIGHT: Team = Team { members: 8, acknowledgements: Acknowledgements::Batches, job: Duration::ZERO };
const ONE: Team = Team { members: 1, acknowledgements: Acknowledgements::Single, ..EIGHT };
const SLOW: Team = Team { members: 64, job: Duration::from_millis(10), ..EIGHT };

pub const ONE_NODE: Bed = Bed {
    title: "Ordered share groups on one node",
    has_share_groups: true,
    floor: false,
    kafka: false,
    others: false,
    works: ONE_NODE_WORKS,
    ..Bed::ONE_NODE
};

pub const THREE_NODES: Bed = Bed {
    title: "Ordered share groups on three nodes",
    nodes: 3,
    has_share_groups: false,
    works: THREE_NODE_WORKS,
    ..ONE_NODE
};

const fn keeps(share: f64) -> Goal {
    Goal { figure: RATIO, bound: Bound::AtLeast(share), of: None }
}

const fn work(
    id: &'static str,
    title: &'static str,
    goals: &'static [Goal],
    run: fn(&System, &Scale, usize) -> Result<Found>,
) -> Work {
    Work { id, row: 18, title, columns: COLUMNS, goals, run: Run::Shared(run) }
}

const ONE_NODE_WORKS: &[Work] = &[
    work(
        "ordered-uniform",
        "10,000 uniform keys, 8 members, batch acknowledgement; baseline: unordered",
        &[keeps(0.5), FEW_BYTES],
        |system, scale, round| compare(system, scale, &format!("uniform-{round}"), EIGHT, 4, uniform),
    ),
    work(
        "ordered-skewed",
        "8,191 keys with a Zipf-like distribution, 8 members; baseline: unordered",
        &[FEW_BYTES],
        |system, scale, round| compare(system, scale, &format!("skewed-{round}"), EIGHT, 16, skewed),
    ),
    work("ordered-one-key", "1 key, 1 member; baseline: unordered", &[keeps(0.5), FEW_BYTES], one_key),
    work(
        "ordered-slow-jobs",
        "1,000 keys, 64 members, jobs of 10 ms, 10 per fetch; baseline: unordered",
        &[keeps(0.85), FEW_BYTES],
        |system, scale, round| {
            compare(system, scale, &format!("slow-{round}"), SLOW, 32, |offset| hash(offset) % 1_000)
        },
    ),
    work(
        "ordered-stalled-key",
        "10,000 uniform keys among 5,000 records of a stalled key, 8 members; baseline: no stalled key",
        &[keeps(0.9), FEW_BYTES],
        stalled_key,
    ),
];

const THREE_NODE_WORKS: &[Work] = &[
    work(
        "ordered-replicated-one-key",
        "1 key, 1 member, 3 replicas; baseline: unordered",
        &[FEW_BYTES],
        one_key,
    ),
    Work {
        id: "ordered-leader-change",
        row: 18,
        title: "first delivery from a new leader, with a full lookahead; baseline: unordered",
        columns: &["first ms", "baseline ms", "delay ms", "last key ms"],
        goals: &[absolute("delay ms", 1000.0)],
        run: Run::Shared(leader_change),
    },
];

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

fn uniform(offset: usize) -> u64 {
    hash(offset) % 10_000
}

/// The keys from one power of two to the next get a thirteenth of the records, so key 1 is the hottest.
fn skewed(offset: usize) -> u64 {
    let first = 1_u64 << (hash(offset) % 13);
    first + hash((offset, first)) % first
}

/// The number of records in this fraction of the bytes of a round.
fn record_count(scale: &Scale, fraction: usize) -> usize {
    scale.bytes / fraction / batch::KEYED_RECORD
}

fn one_key(system: &System, scale: &Scale, round: usize) -> Result<Found> {
    compare(system, scale, &format!("one-key-{round}"), ONE, 32, |_| 0)
}

/// An unordered and an ordered group accept the same records.
fn compare(
    system: &System,
    scale: &Scale,
    topic: &str,
    team: Team,
    fraction: usize,
    key_at: fn(usize) -> u64,
) -> Result<Found> {
    with_topic(system, topic, 1, |leaders| {
        let records = record_count(scale, fraction);
        let [unordered, ordered] = groups(system, &leaders[0], topic)?;
        fill(&leaders[0], topic, records, key_at)?;
        let baseline = drain(system, scale, &unordered, team, records)?;
        Ok(with_baseline(drain(system, scale, &ordered, team, records)?, &baseline))
    })
}

fn stalled_key(system: &System, scale: &Scale, round: usize) -> Result<Found> {
    let records = record_count(scale, 8);
    let step = records / STALLED_RECORDS;
    let measure = |stalled: usize| {
        let topic = format!("stalled-{stalled}-{round}");
        with_topic(system, &topic, 1, |leaders| {
            let group = ShareGroup::ordered(system.address(), &leaders[0], &topic)?;
            let is_stalled = |offset: usize| offset.is_multiple_of(step) && offset / step < stalled;
            let key_at = |offset: usize| if is_stalled(offset) { STALLED_KEY } else { uniform(offset) };
            fill(&leaders[0], &topic, records, key_at)?;
            let mut stuck = group.idler()?;
            if stalled > 0 {
                ensure!(stuck.hold_one()? == 0, "the first record was not delivered first");
            }
            drain(system, scale, &group, EIGHT, records - stalled)
        })
    };
    let baseline = measure(0)?;
    Ok(with_baseline(measure(STALLED_RECORDS)?, &baseline))
}

/// All records have one key, except the last, which a new leader finds only by reading its whole lookahead.
fn leader_change(system: &System, scale: &Scale, round: usize) -> Result<Found> {
    let topic = format!("leader-change-{round}");
    let records = record_count(scale, 8).min(LOOKAHEAD);
    with_topic(system, &topic, 1, |leaders| {
        let mut groups = groups(system, &leaders[0], &topic)?;
        fill(&leaders[0], &topic, records, |offset| u64::from(offset + 1 == records))?;
        let leader = topics::move_leader(system.addresses(), &topic, &leaders[0])?;
        let mut times = vec![];
        for group in &mut groups {
            group.leader.clone_from(&leader);
            let (mut member, begun) = (group.idler()?, Instant::now());
            let mut next = || member.hold_one().map(|_| begun.elapsed().as_secs_f64() * 1e3);
            times.push((next()?, next()?));
        }
        let ((baseline, _), (first, last)) = (times[0], times[1]);
        let found = Found::default().with("first ms", first).with("baseline ms", baseline);
        Ok(found.with("delay ms", (first - baseline).max(0.0)).with("last key ms", last))
    })
}

/// An unordered group, and an ordered one.
fn groups(system: &System, leader: &str, topic: &str) -> Result<[ShareGroup; 2]> {
    let at = system.address();
    Ok([ShareGroup::create(at, leader, topic)?, ShareGroup::ordered(at, leader, topic)?])
}

fn fill(leader: &str, topic: &str, records: usize, key_at: impl Fn(usize) -> u64) -> Result<()> {
    let keys: Vec<u64> = (0..records).map(key_at).collect();
    let request = |keys: &[u64]| batch::produce(topic, 0, -1, &batch::with_keys(keys.iter().copied()));
    let frames: Vec<Vec<u8>> = keys.chunks(BATCH_RECORDS).map(request).collect();
    let check = |answer: &[u8]| accepted(batch::code(answer), "a batch");
    closed::pipelined_while(leader, |sent| frames[sent].as_slice(), |sent| sent < frames.len(), 5, check)?;
    Ok(())
}

/// Lets a team accept the records, or as many as it can in a fifth of a round's duration, but at least in a second.
fn drain(system: &System, scale: &Scale, group: &ShareGroup, team: Team, records: usize) -> Result<Found> {
    let begun = Instant::now();
    let end = begun + (scale.duration / 5).max(Duration::from_secs(1));
    let (times, spent) = spent(&system.pids(), || group.accept(team, records as i64, end, |_| Some(begun)))?;
    let count = times.len() as f64;
    ensure!(count > 0.0, "no record was delivered");
    Ok(Found::default()
        .with("records/s", count / (times.max() as f64 / 1e9))
        .with("CPU µs/record", spent.cpu.as_secs_f64() * 1e6 / count)
        .with(SENT, group.received_bytes() as f64 / (count * batch::KEYED_RECORD as f64)))
}

fn with_baseline(found: Found, baseline: &Found) -> Found {
    let (rate, baseline) = (found.figures["records/s"], baseline.figures["records/s"]);
    found.with("baseline records/s", baseline).with(RATIO, rate / baseline)
}
