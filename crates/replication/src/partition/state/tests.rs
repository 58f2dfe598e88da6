//! A leader's high watermark and ISR, given the fetches of its followers and the answers of the controller.

mod lag;

use super::*;
use crate::partition::tests::registered;
use common::testing::time;
use proptest::prelude::*;
use std::collections::BTreeSet;
use std::time::Duration;

const LAG: Duration = Duration::from_millis(1000);

fn assigned(leader: i32, epoch: i32, partition_epoch: i32, isr: &[i32]) -> Assignment {
    Assignment {
        leader: Some(BrokerId(leader)),
        leader_epoch: LeaderEpoch(epoch),
        partition_epoch: PartitionEpoch(partition_epoch),
        replicas: vec![BrokerId(1), BrokerId(2), BrokerId(3)],
        isr: isr.iter().copied().map(BrokerId).collect(),
        mirror: None,
        adding: vec![],
        first_copies: vec![],
        elr: vec![],
        epochs: [(1, 11), (2, 12), (3, 13)].map(registered).into(),
        stopping: vec![],
        restored_in: None,
        blank: vec![],
        missed_commits: Default::default(),
    }
}

/// Broker 1 leads in epoch 0, with an empty log.
fn leader(isr: &[i32]) -> State {
    let mut state = State::new(BrokerId(1), 0, LogOffsets::default());
    assert_eq!(state.apply_assignment(assigned(1, 0, 0, isr), time(0)), RoleTransition::Leads);
    state
}

fn append_to(state: &mut State, log_end: Offset) -> bool {
    state.promise(LogOffsets { log_start: 0, log_end, promised_end: log_end })
}

fn fetch(state: &mut State, from: i32, offset: Offset, at: u64) -> StateUpdate {
    let fetch = FollowerFetch { broker_epoch: BrokerEpoch(i64::from(from) + 10), offset, log_start: 0 };
    state.follower_fetched(BrokerId(from), fetch, time(at)).unwrap()
}

fn members(change: &IsrChange) -> Vec<i32> {
    change.members().map(|id| id.0).collect()
}

/// Until it leads itself, a follower fetches. A leader that is cut off learns nothing from the others.
#[test]
fn a_leader_knows_when_all_candidates_have_fetched() {
    let mut state = leader(&[1, 2, 3]);
    assert_eq!(fetch(&mut state, 2, 0, 10), StateUpdate::default());
    assert_eq!(state.oldest_candidate_fetch(), Some(time(0)), "broker 3 has not fetched since the election");
    assert_eq!(fetch(&mut state, 3, 0, 20), StateUpdate::default());
    assert_eq!(state.oldest_candidate_fetch(), Some(time(10)));
    let last_fetch = Arc::<LastFetch>::default();
    assert!(state.set_follower_idle(BrokerId(2), &last_fetch));
    last_fetch.note(time(30));
    assert_eq!(state.oldest_candidate_fetch(), Some(time(20)), "an idle follower omits the partition");
    assert_eq!([1_019, 1_020].map(|now| state.is_followed(LAG, time(now))), [true, false]);
    let mut alone = leader(&[1]);
    assert!(alone.is_followed(Duration::ZERO, time(0)));
    assert!(fetch(&mut alone, 2, 0, 40).isr_change.is_some());
    assert_eq!(
        alone.oldest_candidate_fetch(),
        Some(time(40)),
        "the controller may have accepted the ISR change"
    );
}

#[test]
fn a_first_copy_counts_for_the_minimum_isr_as_soon_as_it_has_joined() {
    let mut state = State::new(BrokerId(1), 0, LogOffsets::default());
    state.set_min_insync(MinInsync::fixed(2));
    let first_copies = vec![BrokerId(2), BrokerId(3)];
    state.apply_assignment(Assignment { first_copies, ..assigned(1, 0, 0, &[1]) }, time(0));
    assert!(append_to(&mut state, 5) && state.check_in_sync().is_ok());
    let joins = fetch(&mut state, 2, 5, 0).isr_change.unwrap();
    let _ = state.isr_answered(&joins, Ok(PartitionEpoch(1)));
    assert_eq!(state.required_isr(), 2, "the image may arrive after the next ISR change");
}

/// Its log failed. The next replica opened here does not know the members that it proposed.
#[test]
fn a_pending_isr_change_survives_a_resignation() {
    let mut state = leader(&[1]);
    let change = fetch(&mut state, 2, 0, 0).isr_change.unwrap();
    state.resign();
    assert!(state.has_pending_isr_change() && !state.leads() && !state.follows());
    for code in [ErrorCode::RequestTimedOut, ErrorCode::IneligibleReplica] {
        assert_eq!(state.isr_answered(&change, Err(code)).isr_change, Some(change.clone()), "{code:?}");
    }
    assert_eq!(state.apply_assignment(assigned(1, 0, 0, &[1]), time(1)), RoleTransition::Stale);
    assert!(state.has_pending_isr_change());
    assert_eq!(state.apply_assignment(assigned(1, 0, 1, &[1, 2]), time(1)), RoleTransition::Stale);
    assert!(!state.has_pending_isr_change());
}

#[test]
fn fetches_with_another_broker_epoch_are_rejected() {
    let mut state = leader(&[1]);
    let refused = Err(ErrorCode::NotLeaderOrFollower);
    let of = |broker_epoch| FollowerFetch { broker_epoch, offset: 0, log_start: 0 };
    for broker_epoch in [-1, 11, 99, i64::MAX] {
        assert_eq!(
            state.follower_fetched(BrokerId(2), of(BrokerEpoch(broker_epoch)), time(0)),
            refused,
            "{broker_epoch}"
        );
    }
    assert_eq!(
        state.follower_fetched(BrokerId(2), of(BrokerEpoch(12)), time(0)).unwrap().isr_change.unwrap().isr,
        [(1, 11), (2, 12)].map(registered)
    );
}

#[test]
fn a_fetch_with_an_unregistered_broker_epoch_does_not_block_later_ones() {
    let mut state = leader(&[1]);
    let fenced = Assignment { epochs: [(1, 11)].map(registered).into(), ..assigned(1, 0, 0, &[1]) };
    assert_eq!(state.apply_assignment(fenced, time(0)), RoleTransition::Stays);
    let of = |broker_epoch| FollowerFetch { broker_epoch, offset: 0, log_start: 0 };
    assert_eq!(
        state.follower_fetched(BrokerId(2), of(BrokerEpoch::MAX), time(0)).unwrap().isr_change,
        None,
        "2 is fenced"
    );
    let active = Assignment { epochs: [(1, 11), (2, 99)].map(registered).into(), ..assigned(1, 0, 0, &[1]) };
    assert_eq!(state.apply_assignment(active, time(0)), RoleTransition::Stays);
    assert_eq!(
        state.follower_fetched(BrokerId(2), of(BrokerEpoch(99)), time(1)).unwrap().isr_change.unwrap().isr,
        [(1, 11), (2, 99)].map(registered)
    );
}

#[test]
fn fetches_of_a_broker_without_a_replica_are_rejected() {
    let fetch = FollowerFetch { broker_epoch: BrokerEpoch(14), offset: 0, log_start: 0 };
    assert_eq!(
        leader(&[1]).follower_fetched(BrokerId(4), fetch, time(0)),
        Err(ErrorCode::NotLeaderOrFollower)
    );
}

#[test]
fn acknowledgements_do_not_outlive_the_broker_epoch() {
    let mut state = leader(&[1, 2]);
    append_to(&mut state, 5);
    state.set_min_insync(MinInsync::fixed(2));
    let _ = fetch(&mut state, 2, 5, 0);
    append_to(&mut state, 9);
    let restarted =
        Assignment { epochs: [(1, 11), (2, 99)].map(registered).into(), ..assigned(1, 0, 1, &[1, 2]) };
    state.apply_assignment(restarted, time(0));
    assert!(!append_to(&mut state, 10));
    assert_eq!(state.high_watermark(), 5);
}

/// A replica outside the ISR may be eligible to lead, and may still have older records.
#[test]
fn the_low_watermark_is_unknown_while_the_isr_is_too_small() {
    let mut state = leader(&[1]);
    state.set_min_insync(MinInsync::fixed(2));
    state.apply_assignment(
        Assignment { epochs: [(1, 11)].map(registered).into(), ..assigned(1, 0, 1, &[1]) },
        time(0),
    );
    assert_eq!(state.low_watermark(), -1);
    state.set_min_insync(MinInsync::fixed(1));
    assert_eq!(state.low_watermark(), 0);
}

#[test]
fn the_low_watermark_waits_for_a_new_replica_only_once_it_is_in_sync() {
    let mut state = leader(&[1]);
    for (epoch, isr, low_watermark) in [(1, &[1][..], 0), (2, &[1, 2], -1)] {
        let (adding, epochs) = (vec![BrokerId(2)], [(1, 11), (2, 12)].map(registered).into());
        state.apply_assignment(Assignment { adding, epochs, ..assigned(1, 0, epoch, isr) }, time(0));
        assert_eq!(state.low_watermark(), low_watermark);
    }
}

/// As the next leader it would bring the deleted records back.
#[test]
fn a_follower_with_deleted_records_does_not_join_the_isr() {
    let mut state = leader(&[1]);
    state.promise(LogOffsets { log_start: 7, log_end: 9, promised_end: 9 });
    let mut isr_change = |log_start| {
        let fetch = FollowerFetch { broker_epoch: BrokerEpoch(12), offset: 9, log_start };
        state.follower_fetched(BrokerId(2), fetch, time(0)).unwrap().isr_change.map(|change| members(&change))
    };
    assert_eq!(isr_change(6), None);
    assert_eq!(isr_change(7), Some(vec![1, 2]));
}

/// The controller may elect the removed member, which lacks the records. The image with the ELR arrives later.
#[test]
fn a_member_that_leaves_an_isr_below_the_minimum_is_still_waited_for() {
    let mut state = State::new(BrokerId(1), 0, LogOffsets { log_start: 0, log_end: 5, promised_end: 5 });
    state.set_min_insync(MinInsync::fixed(3));
    let replicas = [1, 2, 3, 4].map(BrokerId).into();
    let epochs = [(1, 11), (2, 12)].map(registered).into();
    let assignment =
        Assignment { replicas, epochs, elr: vec![BrokerId(3), BrokerId(4)], ..assigned(1, 0, 0, &[1, 2]) };
    state.apply_assignment(assignment, time(0));
    for eligible in [3, 4] {
        let _ = fetch(&mut state, eligible, 5, 0);
    }
    let change =
        state.isr_tick(time(0).plus(LAG * 2), LagLimits::both(LAG)).isr_change.expect("broker 2 lags");
    assert_eq!(members(&change), [1]);
    let _ = state.isr_answered(&change, Ok(PartitionEpoch(1)));
    assert_eq!(state.high_watermark(), 0);
    let _ = fetch(&mut state, 2, 5, 3000);
    assert_eq!(state.high_watermark(), 5);
}

/// An input of a leader, or a change of its surroundings.
#[derive(Clone, Debug)]
enum Event {
    Append(Offset),
    Fetch {
        from: BrokerId,
        gets: Offset,
    },
    Tick {
        after: u64,
    },
    /// The leader sends its proposal. Request and response may be lost.
    Propose {
        arrives: bool,
        is_answered: bool,
    },
    /// The nth request that timed out arrives at the controller.
    ArrivesLate(usize),
    Fence(BrokerId),
    Unfence(BrokerId),
    Image,
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        3 => (1i64..5).prop_map(Event::Append),
        6 => (2..=3, 0i64..6).prop_map(|(from, gets)| Event::Fetch { from: BrokerId(from), gets }),
        1 => (1u64..1500).prop_map(|after| Event::Tick { after }),
        4 => (any::<bool>(), any::<bool>())
            .prop_map(|(arrives, is_answered)| Event::Propose { arrives, is_answered }),
        1 => (0usize..4).prop_map(Event::ArrivesLate),
        1 => (2..=3).prop_map(BrokerId).prop_map(Event::Fence),
        1 => (2..=3).prop_map(BrokerId).prop_map(Event::Unfence),
        2 => Just(Event::Image),
    ]
}

/// A leader with two followers, and a controller whose images arrive with a delay.
struct World {
    state: State,
    log_end: Offset,
    /// The log end of each follower.
    follower_ends: BTreeMap<BrokerId, Offset>,
    now: u64,
    decided: Assignment,
    images: Vec<Assignment>,
    proposal: Option<IsrChange>,
    timed_out: Vec<IsrChange>,
}

impl World {
    fn new() -> World {
        let mut state = leader(&[1, 2, 3]);
        state.set_min_insync(MinInsync::fixed(2));
        World {
            state,
            log_end: 0,
            follower_ends: [(BrokerId(2), 0), (BrokerId(3), 0)].into(),
            now: 0,
            decided: assigned(1, 0, 0, &[1, 2, 3]),
            images: vec![],
            proposal: None,
            timed_out: vec![],
        }
    }

    fn decide(&mut self, change: &IsrChange) -> Result<PartitionEpoch, ErrorCode> {
        if change.partition_epoch != self.decided.partition_epoch {
            return Err(ErrorCode::InvalidUpdateVersion);
        }
        if change.isr.iter().any(|(member, epoch)| self.decided.epochs.get(member) != Some(epoch)) {
            return Err(ErrorCode::IneligibleReplica);
        }
        self.decided.isr = change.members().collect();
        self.decided.partition_epoch = self.decided.partition_epoch.next();
        self.images.push(self.decided.clone());
        Ok(self.decided.partition_epoch)
    }

    fn note(&mut self, moved: StateUpdate) {
        self.proposal = moved.isr_change.or(self.proposal.take());
    }

    fn propose(&mut self, arrives: bool, is_answered: bool) {
        let Some(change) = self.proposal.take().filter(|change| self.state.is_pending(change)) else {
            return;
        };
        let decided = arrives.then(|| self.decide(&change));
        if !arrives {
            self.timed_out.push(change.clone());
        }
        let answer = decided.filter(|_| is_answered).unwrap_or(Err(ErrorCode::RequestTimedOut));
        let moved = self.state.isr_answered(&change, answer);
        self.note(moved);
    }

    fn fence(&mut self, broker: BrokerId) {
        self.decided.epochs.remove(&broker);
        if self.decided.isr.contains(&broker) {
            self.decided.isr.retain(|member| *member != broker);
            self.decided.partition_epoch = self.decided.partition_epoch.next();
        }
        self.images.push(self.decided.clone());
    }

    fn apply(&mut self, event: Event) {
        match event {
            Event::Append(records) => {
                self.log_end += records;
                append_to(&mut self.state, self.log_end);
            }
            Event::Fetch { from, gets } => {
                let follower_end = self.follower_ends.entry(from).or_default();
                let moved = fetch(&mut self.state, from.0, *follower_end, self.now);
                *follower_end = (*follower_end + gets).min(self.log_end);
                self.note(moved);
            }
            Event::Tick { after } => {
                self.now += after;
                let moved = self.state.isr_tick(time(self.now), LagLimits::both(LAG));
                self.note(moved);
            }
            Event::Propose { arrives, is_answered } => self.propose(arrives, is_answered),
            Event::ArrivesLate(nth) if nth < self.timed_out.len() => {
                let change = self.timed_out.remove(nth);
                let _ = self.decide(&change);
            }
            Event::ArrivesLate(_) => {}
            Event::Fence(broker) => self.fence(broker),
            Event::Unfence(broker) => {
                self.decided.epochs.insert(broker, BrokerEpoch(i64::from(broker.0) + 10));
                self.images.push(self.decided.clone());
            }
            Event::Image if !self.images.is_empty() => {
                self.state.apply_assignment(self.images.remove(0), time(self.now));
                self.state.promise(self.state.extent);
            }
            Event::Image => {}
        }
    }

    /// Every replica that the controller may elect has all committed records.
    fn check(&self) -> Result<(), TestCaseError> {
        let members: BTreeSet<_> = self.decided.isr.iter().filter(|member| **member != BrokerId(1)).collect();
        for member in members {
            prop_assert!(
                self.follower_ends[member] >= self.state.high_watermark(),
                "{member} lacks committed records"
            );
        }
        Ok(())
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2000, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn the_high_watermark_never_passes_an_isr_member_or_decreases(events in prop::collection::vec(event(), 1..60)) {
        let mut world = World::new();
        let mut reached = 0;
        for event in events {
            world.apply(event);
            world.check()?;
            prop_assert!(world.state.high_watermark() >= reached);
            reached = world.state.high_watermark();
        }
    }
}
