//! One partition on two brokers under a deterministic scheduler, which switches threads at each lock, each published
//! snapshot and each disk operation: `cargo test -p drave-replication --features shuttle --lib turns::`.
//!
//! ```text
//!   controller   elects one broker, then the other: the old leader truncates its log and follows
//!   producers    append to the leader, and wait until the records are committed
//!   fetchers     replicate in both directions
//!   consumer     reads from both brokers
//! ```
//! The thread that finds a committer idle runs it.

use super::fetch::{log_of, values, wanted};
use super::trio::DecidedPartition;
use super::*;
use crate::partition::replica::{FetchedAt, LeaderOffsets};
use crate::partition::truncation;
use shuttle::future::block_on;
use shuttle::scheduler::{PctScheduler, RandomScheduler, Scheduler};
use shuttle::{Config, Runner, thread};
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::Mutex;
use storage::sync::Mutex as Shared;

/// The next leader, and the order in which the brokers apply its election.
type Election = (i32, [i32; 2]);

const SCENARIOS: &[&[Election]] =
    &[&[], &[(2, [1, 2])], &[(2, [2, 1])], &[(2, [2, 1]), (1, [2, 1])], &[(2, [1, 2]), (1, [1, 2])]];
const RECORDS: usize = 3;
const FETCHES: usize = 6;
const READS: usize = 3;

type Values = BTreeMap<Offset, String>;

struct Broker {
    id: i32,
    replica: Arc<Replica>,
    table: Arc<PartitionTable>,
    life: Shared<BrokerProcess>,
}

struct Pair {
    brokers: [Broker; 2],
    /// Values that must never change. The locks are not held across a thread switch.
    acknowledged: Mutex<Values>,
    shown: Mutex<Values>,
}

fn truth(leader: Option<i32>, epoch: usize) -> DecidedPartition {
    DecidedPartition {
        leader: leader.map(BrokerId),
        leader_epoch: LeaderEpoch(epoch as i32),
        partition_epoch: PartitionEpoch(epoch as i32),
        isr: vec![BrokerId(1), BrokerId(2)],
        elr: vec![],
        brokers: DecidedPartition::unfenced([1, 2, 3]),
        caches_writes: false,
    }
}

impl Pair {
    fn new() -> Pair {
        let brokers = [1, 2].map(|id| {
            let mut life = BrokerProcess::of(id, &Arc::new(FaultDisk::new(id as u64)), &["/data"], || {});
            life.reconciler.reconcile(truth(Some(1), 0).image(0), NOW);
            let replica = life.replica(TOPIC);
            let table = life.table.clone();
            Broker { id, replica, table, life: Shared::new(life) }
        });
        Pair { brokers, acknowledged: Mutex::default(), shown: Mutex::default() }
    }

    fn broker(&self, id: i32) -> &Broker {
        &self.brokers[id as usize - 1]
    }

    /// Elects `leader`, or leaves the partition without one. The brokers apply it in this order.
    fn elect(&self, leader: Option<i32>, order: [i32; 2], epoch: usize) {
        for broker in order.map(|id| self.broker(id)) {
            broker.life.lock().reconciler.reconcile(truth(leader, epoch).image(epoch), NOW);
        }
    }

    fn produce(&self, value: &str) {
        let leader = self.brokers.iter().find(|broker| broker.replica.published_offsets().leads);
        let Some(leader) = leader else { return };
        let append = LeaderAppend { records: record(value), acks: Acks::All };
        let Ok(appended) = leader.replica.append(append, NOW) else { return };
        let outcome = appended.pending.map_or(Ok(()), block_on);
        if outcome.is_ok() {
            let before = self.acknowledged.lock().unwrap().insert(appended.base_offset, value.into());
            assert_eq!(before, None, "{value} was acknowledged at the same offset");
        }
    }

    /// One fetch of a follower.
    fn fetch(&self, follower: &Broker) {
        let leader = self.broker(3 - follower.id);
        let epoch = follower.replica.published_offsets().leader_epoch;
        let position = follower.replica.position(epoch).ok();
        // Another thread may still be committing the log.
        let Some(position) = position.filter(|position| position.may_acknowledge) else { return };
        let wanted = wanted(position, epoch);
        let (from, broker_epoch) = registered((follower.id, follower.id.into()));
        let read = FollowerRead { from, broker_epoch, wanted, max_bytes: 1000, ..first_read() };
        let Ok(found) = leader.replica.read_as_follower(read, NOW.mono).found else { return };
        let asked = FetchedAt { epoch, offset: position.offset };
        let marks = LeaderOffsets { high_watermark: found.high_watermark, log_start: found.log_start };
        let acted = match found.diverging_epoch {
            Some((common_epoch, end)) => {
                let Broker { table, replica, .. } = follower;
                truncation::truncate_by_epoch(table, replica, asked, common_epoch, end, NOW)
            }
            None => {
                let read: std::io::Result<Vec<_>> = found.slices.iter().map(|slice| slice.read()).collect();
                let records = match read {
                    Ok(read) => Bytes::from(read.concat()),
                    // The leader has become a follower, and has truncated its log.
                    Err(error) if error.kind() == ErrorKind::UnexpectedEof => return,
                    Err(error) => panic!("{error}"),
                };
                follower.replica.append_fetched(asked, &records, marks, NOW)
            }
        };
        let is_overtaken =
            |code| matches!(code, ErrorCode::FencedLeaderEpoch | ErrorCode::NotLeaderOrFollower);
        assert!(acted.is_ok() || acted.is_err_and(is_overtaken), "{acted:?}");
    }

    /// Reads from a broker. A record must have the same value in every read.
    fn read(&self, at: &Broker) {
        let wanted =
            ReadPosition { offset: 0, current_epoch: LeaderEpoch::NONE, last_epoch: LeaderEpoch::NONE };
        let isolation = Isolation::ReadUncommitted;
        let read = ConsumerRead { wanted, max_bytes: 1000, at_least_one: true, isolation, may_follow: true };
        let Ok(found) = at.replica.read(read) else { return };
        let bytes =
            found.slices.iter().flat_map(|slice| slice.read().expect("committed records are readable"));
        for (offset, value) in values(&Bytes::from_iter(bytes)) {
            assert!(offset < found.high_watermark);
            let mut shown = self.shown.lock().unwrap();
            assert_eq!(*shown.entry(offset).or_insert(value.clone()), value, "at {offset}");
        }
    }

    /// Both logs must be equal, with all records that were acknowledged or read.
    fn check(&self, epoch: usize) {
        self.elect(Some(1), [1, 2], epoch);
        (0..10).for_each(|_| self.fetch(self.broker(2)));
        let [first, second] = self
            .brokers
            .each_ref()
            .map(|broker| log_of(&broker.replica, broker.replica.published_offsets().log_end));
        assert_eq!(first, second);
        let log = Values::from_iter(first);
        assert_eq!(self.broker(1).replica.published_offsets().high_watermark, log.len() as Offset);
        for kept in [&self.acknowledged, &self.shown] {
            for (offset, value) in &*kept.lock().unwrap() {
                assert_eq!(log.get(offset), Some(value), "at {offset}");
            }
        }
    }
}

fn run(scenario: &[Election]) {
    let pair = Arc::new(Pair::new());
    let beside = |work: fn(&Pair)| {
        let pair = pair.clone();
        thread::spawn(move || work(&pair))
    };
    let others = [
        beside(|pair| (0..RECORDS).for_each(|nth| pair.produce(&format!("a{nth}")))),
        beside(|pair| (0..RECORDS).for_each(|nth| pair.produce(&format!("b{nth}")))),
        beside(|pair| (0..FETCHES).for_each(|_| pair.fetch(pair.broker(2)))),
        beside(|pair| (0..FETCHES).for_each(|_| pair.fetch(pair.broker(1)))),
        beside(|pair| (0..READS).for_each(|nth| pair.read(&pair.brokers[nth % 2]))),
    ];
    for (nth, (leader, order)) in scenario.iter().enumerate() {
        pair.elect(Some(*leader), *order, nth + 1);
    }
    // Fails the requests that still wait.
    pair.elect(None, [1, 2], scenario.len() + 1);
    others.into_iter().for_each(|other| other.join().expect("no panic"));
    pair.check(scenario.len() + 2);
}

/// Schedules of each kind for each scenario: random ones, and ones with few preemptions.
fn schedules() -> usize {
    std::env::var("DRAVE_TURNS").map_or(1_000, |text| text.parse().expect("a number"))
}

#[test]
fn leader_changes_preserve_records_that_were_acknowledged_or_read() {
    for scenario in SCENARIOS {
        let random = Box::new(RandomScheduler::new_from_seed(1, schedules()));
        let few = Box::new(PctScheduler::new_from_seed(1, 2, schedules()));
        let schedulers: [Box<dyn Scheduler + Send>; 2] = [random, few];
        for scheduler in schedulers {
            let mut config = Config::new();
            config.stack_size = 1 << 20;
            Runner::new(scheduler, config).run(move || run(scenario));
        }
    }
}
