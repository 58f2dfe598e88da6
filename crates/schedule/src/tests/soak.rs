//! Random producers, cancellations and failures. No record is early, twice or lost in the target, nor delivered after
//! its cancellation was confirmed in time.

use super::world::{Arrival, Call, Failure, World, since_start};
use crate::ScheduleMode;
use common::testing::START;
use common::types::{Mono, Offset};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::collections::BTreeMap;
use storage::batch::Outcome;

const KEYS: u8 = 4;
const TRANSACTIONS: i64 = 2;
const MAX_CLOCK_ERROR: i64 = 50_000;

#[derive(Clone, Debug)]
enum Op {
    Produce { key: u8, delay: i64, transaction: Option<i64> },
    Cancel { key: u8, transaction: Option<i64> },
    End { transaction: i64, is_commit: bool },
    Wait { ms: u64 },
    SetClock { ahead: i64 },
    ReplaceLeader,
    Fail(Failure),
    CloseTarget,
    OpenTarget,
    FillTarget,
    Pause,
    EndAtSend,
    ProduceInvalid { delay: i64 },
}

fn op() -> impl Strategy<Value = Op> {
    let transaction = || prop_oneof![3 => Just(None), 1 => (0..TRANSACTIONS).prop_map(Some)];
    let delay = prop_oneof![Just(0), 0..3_000i64, 0..200_000i64];
    let at = prop_oneof![Just(Call::Append), Just(Call::Send)];
    prop_oneof![
        10 => (0..KEYS, delay, transaction())
            .prop_map(|(key, delay, transaction)| Op::Produce { key, delay, transaction }),
        2 => (0..KEYS, transaction()).prop_map(|(key, transaction)| Op::Cancel { key, transaction }),
        3 => (0..TRANSACTIONS, any::<bool>())
            .prop_map(|(transaction, is_commit)| Op::End { transaction, is_commit }),
        6 => prop_oneof![0..2_000u64, 0..100_000u64].prop_map(|ms| Op::Wait { ms }),
        1 => (0..MAX_CLOCK_ERROR).prop_map(|ahead| Op::SetClock { ahead }),
        1 => Just(Op::ReplaceLeader),
        4 => (at, any::<bool>(), 0..3u8)
            .prop_map(|(at, is_applied, after)| Op::Fail(Failure { at, is_applied, after })),
        1 => Just(Op::CloseTarget),
        1 => prop_oneof![Just(Op::FillTarget), Just(Op::Pause), Just(Op::EndAtSend)],
        2 => (0..3_000i64).prop_map(|delay| Op::ProduceInvalid { delay }),
        4 => Just(Op::OpenTarget),
    ]
}

/// A record, or the cancellation of earlier ones.
#[derive(Clone, Debug)]
struct Sent {
    key: u8,
    offset: Offset,
    /// `None` for a cancellation.
    due: Option<i64>,
    transaction: Option<i64>,
    committed: Option<Committed>,
}

#[derive(Clone, Copy, Debug)]
struct Committed {
    at: Mono,
    /// The latest time that the wall clock had shown by then.
    latest: i64,
}

#[derive(Default)]
struct Facts {
    sent: Vec<Sent>,
    /// The number of records that the target rejects.
    invalid: usize,
    /// The latest time that the wall clock has shown.
    latest: i64,
}

impl Facts {
    fn add(&mut self, world: &World, sent: Sent) {
        let committed = sent.transaction.is_none().then(|| self.committed(world));
        self.sent.push(Sent { committed, ..sent });
    }

    fn committed(&self, world: &World) -> Committed {
        Committed { at: world.now().mono, latest: self.latest }
    }

    fn end_transaction(&mut self, world: &World, transaction: i64, is_commit: bool) {
        let committed = self.committed(world);
        for sent in self.sent.iter_mut().filter(|sent| sent.transaction == Some(transaction)) {
            sent.transaction = None;
            sent.committed = is_commit.then_some(committed);
        }
    }

    /// The latest time that the clock had shown when a record was cancelled.
    fn cancelled(&self, record: &Sent) -> Option<i64> {
        let cancels =
            |other: &&Sent| other.due.is_none() && other.key == record.key && other.offset > record.offset;
        self.sent.iter().filter(cancels).filter_map(|cancellation| Some(cancellation.committed?.latest)).min()
    }

    fn check(&self, world: &World) {
        let mut arrivals: BTreeMap<Offset, Vec<Arrival>> = BTreeMap::new();
        for arrival in &world.state.lock().arrived {
            arrivals.entry(arrival.value.parse().unwrap()).or_default().push(arrival.clone());
        }
        for (number, sent) in self.sent.iter().enumerate() {
            let Some(due) = sent.due else { continue };
            let arrived = arrivals.remove(&(number as Offset)).unwrap_or_default();
            let Some(committed) = sent.committed else {
                assert!(arrived.is_empty(), "{sent:?} is not committed");
                continue;
            };
            assert!(arrived.len() <= 1, "{sent:?} arrives several times: {arrived:?}");
            let is_in_time =
                |Arrival { at, .. }: &Arrival| since_start(*at) >= due && at.mono >= committed.at;
            assert!(arrived.iter().all(is_in_time), "{sent:?} is early: {arrived:?}");
            match self.cancelled(sent) {
                Some(cancelled) if cancelled < due => {
                    assert!(arrived.is_empty(), "{sent:?} was cancelled at {cancelled}");
                }
                Some(_) => {}
                None => assert_eq!(arrived.len(), 1, "{sent:?} is lost"),
            }
        }
        assert_eq!(world.state.lock().stats.set_aside, self.invalid);
        assert!(arrivals.is_empty(), "nobody has sent {arrivals:?}");
    }
}

fn run(world: &mut World, facts: &mut Facts, op: &Op) {
    match *op {
        Op::Produce { key, delay, transaction } => {
            let due = since_start(world.now()) + delay;
            let headers = [("drave.delay.ms", delay.to_string())];
            let value = facts.sent.len().to_string();
            let offset = world.produce(transaction, Some(&key.to_string()), Some(&value), &headers);
            facts.add(world, Sent { key, offset, due: Some(due), transaction, committed: None });
        }
        Op::Cancel { key, transaction } => {
            let offset = world.produce(transaction, Some(&key.to_string()), None, &[]);
            facts.add(world, Sent { key, offset, due: None, transaction, committed: None });
        }
        Op::End { transaction, is_commit } => {
            let outcome = if is_commit { Outcome::Commit } else { Outcome::Abort };
            world.end_transaction(transaction, outcome);
            facts.end_transaction(world, transaction, is_commit);
        }
        Op::Wait { ms } => world.wait(ms),
        Op::SetClock { ahead } => {
            world.set_clock(world.now().mono.since(START.mono).as_millis() as i64 + ahead);
        }
        Op::ReplaceLeader => world.replace_leader(),
        Op::Fail(failure) => world.state.lock().failure = Some(failure),
        Op::CloseTarget => world.state.lock().is_target_closed = true,
        Op::OpenTarget => {
            let mut state = world.state.lock();
            (state.is_target_closed, state.is_target_full, state.ends_at_send) = (false, false, false);
            if std::mem::replace(&mut state.mode, ScheduleMode::Delivering) == ScheduleMode::Ending {
                drop(state);
                world.replace_leader();
            }
        }
        Op::FillTarget => world.state.lock().is_target_full = true,
        Op::Pause => world.state.lock().mode = ScheduleMode::Paused,
        Op::EndAtSend => world.state.lock().ends_at_send = true,
        Op::ProduceInvalid { delay } => {
            // The schedule foresees that the long ones are rejected.
            let value = "bad".repeat(if delay % 2 == 0 { 1 } else { 200 });
            world.produce(None, None, Some(&value), &[("drave.delay.ms", delay.to_string())]);
            facts.invalid += 1;
        }
    }
    facts.latest = facts.latest.max(since_start(world.now()));
    world.run();
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 400,
        rng_seed: RngSeed::Fixed(43),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn every_record_arrives_once_and_not_before_it_is_due(ops in prop::collection::vec(op(), 1..120)) {
        let (mut world, mut facts) = (World::new(), Facts::default());
        ops.iter().for_each(|op| run(&mut world, &mut facts, op));
        for op in [Op::OpenTarget, Op::Wait { ms: 1_000 }, Op::Wait { ms: 300_000 }, Op::Wait { ms: 1_000 }] {
            run(&mut world, &mut facts, &op);
        }
        facts.check(&world);
    }
}
