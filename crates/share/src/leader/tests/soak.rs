//! Members that take records, accept or release them, and lose their connections, while writes fail or take long.

use super::memory::{MemoryLetters, MemoryLog, MemoryStore, PARTITION};
use crate::leader::{
    ConnectionSessions, FetchRoom, LedPartition, SessionMember, ShareFetch, ShareLeader, ShareSession,
};
use crate::{Acknowledgement, AcquireMode, OffsetRange};
use common::seam::Clock;
use common::types::{ErrorCode, Offset, TopicPartition};
use config::BrokerConfig;
use metadata::MetadataImage;
use metadata::change::{Change, ConfigResource, ConfigSet};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use storage::batch::NO_TIMESTAMP;
use storage::sync::Mutex;
use tokio::runtime::Builder;
use tokio::time::{Instant, sleep};

const GROUP: &str = "g";
const SEEDS: u64 = 100;
const MEMBERS: u64 = 4;
const BATCHES: u64 = 30;
/// Nobody waits that long, nor for the end of a lock.
const FOR_EVER: Duration = Duration::from_millis(3_600_000);
const MAX_TIME: Duration = Duration::from_millis(10_000);
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;

/// A xorshift generator.
struct Random(u64);

impl Random {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 >> 11) % limit
    }

    async fn pause(&mut self, max_ms: u64) {
        sleep(Duration::from_millis(self.below(max_ms))).await;
    }
}

struct World {
    leader: Arc<ShareLeader>,
    log: Arc<MemoryLog>,
    store: Arc<MemoryStore>,
    records: Mutex<Records>,
}

/// The records as the members know them.
#[derive(Default)]
struct Records {
    held: BTreeMap<Offset, u64>,
    accepted: BTreeSet<Offset>,
}

impl World {
    fn new() -> World {
        let store = Arc::new(MemoryStore::new());
        let mut defaults = BrokerConfig::default().share_groups;
        defaults.delivery_count_limit = 10;
        let (key, value) = ("share.auto.offset.reset".to_owned(), "earliest".to_owned());
        let from_first = ConfigSet { resource: ConfigResource::group(GROUP), key, value };
        let mut image = MetadataImage::default();
        image.apply_all(&[Change::ConfigSet(from_first)]).unwrap();
        let image = Arc::new(image);
        let letters = Arc::new(MemoryLetters::default());
        let newest = move || image.clone();
        let leader = ShareLeader::new(Clock::start(), store.clone(), letters, defaults, newest);
        let log = Arc::new(MemoryLog::new(0));
        World { leader: Arc::new(leader), log, store, records: Mutex::default() }
    }

    /// Appends records, each batch with one to three of them.
    async fn produce(&self, mut random: Random) -> Offset {
        let mut next = 0;
        for _ in 0..BATCHES {
            random.pause(10).await;
            let last = next + random.below(3) as Offset;
            self.log.append(next, last, NO_TIMESTAMP, false);
            self.log.commit(None);
            next = last + 1;
        }
        next
    }

    async fn disturb_writes(&self, mut random: Random) {
        loop {
            random.pause(100).await;
            let is_failure = random.below(2) == 0;
            let outcome = is_failure.then_some(Err(ErrorCode::CoordinatorNotAvailable));
            self.store.outcome.send_replace(outcome);
            random.pause(20).await;
            self.store.outcome.send_replace(Some(Ok(())));
        }
    }

    /// A member with one connection after another.
    async fn consume(self: Arc<Self>, member: u64, mut random: Random) {
        for connection in 0..u64::MAX {
            let sessions = ConnectionSessions::default();
            let id = SessionMember { group: GROUP, member: &member.to_string() };
            let session = self.leader.open_session(id, connection, &sessions).unwrap();
            // In a large session, the partition becomes idle.
            let partitions = 0..if random.below(4) > 0 { 20 } else { 1 };
            session
                .update(partitions.map(|partition| TopicPartition { partition, ..PARTITION }), [])
                .unwrap();
            while self.take_records(member, &session, &mut random).await {}
            self.records.lock().held.retain(|_, holder| *holder != member);
        }
    }

    /// Returns whether the member keeps its connection.
    async fn take_records(&self, member: u64, session: &Arc<ShareSession>, random: &mut Random) -> bool {
        let led = self.leader.open_partition(session, self.log.clone()).unwrap();
        let records = 1 + random.below(4) as i32;
        let room = FetchRoom {
            records,
            bytes: usize::MAX,
            min_bytes: 1,
            mode: AcquireMode::RecordLimit,
            joins_others: false,
        };
        let turn = session.next_turn(0, member);
        let active = turn.partitions.contains(&PARTITION).then(|| led.clone());
        let mut fetch = ShareFetch::new(session.clone(), &turn, Vec::from_iter(active), vec![], room);
        fetch.read().await;
        if !fetch.is_complete() {
            fetch.wait(Instant::now() + FOR_EVER).await;
        }
        let results = fetch.into_results().into_iter().map(|(_, result)| result.unwrap());
        let ranges: Vec<_> =
            results.flat_map(|records| records.acquired).map(|range| range.offsets).collect();
        for range in &ranges {
            let mut records = self.records.lock();
            for offset in range.first..=range.last {
                assert_eq!(records.held.insert(offset, member), None, "two members have {offset}");
                assert!(!records.accepted.contains(&offset), "{offset} was accepted");
            }
        }
        random.pause(5).await;
        for range in ranges {
            match random.below(10) {
                0 => return false,
                1 => self.acknowledge(&led, session, range, RELEASE).await,
                _ => self.acknowledge(&led, session, range, ACCEPT).await,
            }
        }
        true
    }

    /// Repeats an acknowledgement until it is written.
    async fn acknowledge(&self, led: &LedPartition, session: &ShareSession, offsets: OffsetRange, kind: i8) {
        let acknowledgement = Acknowledgement { offsets, types: &[kind] };
        loop {
            if kind == RELEASE {
                // Others may have them before this member knows of the write.
                self.records.lock().held.retain(|offset, _| !(offsets.first..=offsets.last).contains(offset));
            }
            let written = led.acknowledge(session, &[acknowledgement], false).unwrap().expect("a write");
            if written.await.unwrap().is_ok() {
                break;
            }
        }
        if kind == ACCEPT {
            self.records.lock().accepted.extend(offsets.first..=offsets.last);
        }
    }

    async fn run(self: Arc<Self>, seed: u64) {
        let random = move |number| Random((seed + 1) * 1_000 + number);
        for member in 1..=MEMBERS {
            tokio::spawn(self.clone().consume(member, random(member)));
        }
        let world = self.clone();
        tokio::spawn(async move { world.disturb_writes(random(100)).await });
        let begun = Instant::now();
        let end = self.produce(random(200)).await;
        while self.records.lock().accepted.len() < end as usize {
            assert!(begun.elapsed() < MAX_TIME, "seed {seed}: some records are not delivered");
            sleep(Duration::from_millis(10)).await;
        }
    }
}

#[test]
fn every_record_is_accepted_once_and_no_member_waits_in_vain() {
    for seed in 0..SEEDS {
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        runtime.block_on(async { Arc::new(World::new()).run(seed).await });
    }
}
