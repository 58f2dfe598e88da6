//! Followers of different speeds under constant load, with the default limits.

use super::*;
use config::BrokerConfig;

const STEP_MS: u64 = 100;

fn defaults() -> LagLimits {
    LagLimits::of(&BrokerConfig::default())
}

/// The behaviour of a follower in each step.
#[derive(Clone, Copy)]
enum Follower {
    /// Acknowledges the records of this many milliseconds ago.
    Behind(u64),
    HalfSpeed,
    /// Receives one response for ever.
    Receiving,
    /// Fetches the same offset again, because it cannot append the records.
    Failing,
    Silent,
}

/// Appends one record per millisecond for two minutes. Returns the time and the reasons of the first ISR change.
fn run(
    state: &mut State,
    followers: [Follower; 2],
    limits: LagLimits,
) -> Option<(u64, Vec<(i32, IsrReason)>)> {
    for now in (0..120_000).step_by(STEP_MS as usize) {
        append_to(state, now as Offset);
        for (id, follower) in (2..).zip(followers) {
            match follower {
                Follower::Behind(lag) if now > lag => _ = fetch(state, id, (now - lag) as Offset, now),
                Follower::Behind(_) | Follower::Receiving => {
                    state.follower_receives(BrokerId(id), BrokerEpoch(i64::from(id) + 10), time(now))
                }
                Follower::HalfSpeed => _ = fetch(state, id, now as Offset / 2, now),
                Follower::Failing => _ = fetch(state, id, 0, now),
                Follower::Silent => {}
            }
        }
        if now % 500 == 0
            && let Some(change) = state.isr_tick(time(now), limits).isr_change
        {
            let _ = state.isr_answered(&change, Ok(PartitionEpoch(1)));
            return Some((now, state.take_isr_events().into_iter().map(|(id, why)| (id.0, why)).collect()));
        }
    }
    None
}

#[test]
fn followers_leave_the_isr_by_silence_lag_and_relative_speed() {
    use Follower::*;
    let both = |reason| vec![(2, reason), (3, reason)];
    let stories = [
        ("pipelined writes", [Behind(400), Behind(400)], None),
        ("a backlog for both", [Behind(15_000), Behind(28_000)], None),
        ("one is a little slower", [Behind(0), Behind(1000)], None),
        ("one is silent", [Behind(0), Silent], Some((2000, vec![(3, IsrReason::Silent)]))),
        ("one cannot append", [Behind(0), Failing], Some((2000, vec![(3, IsrReason::Silent)]))),
        ("one is much slower", [Behind(0), Behind(4000)], Some((12_000, vec![(3, IsrReason::Slower)]))),
        ("an endless response", [Receiving, Receiving], Some((29_500, both(IsrReason::Lagging)))),
        ("both fall behind", [HalfSpeed, HalfSpeed], Some((58_500, both(IsrReason::Lagging)))),
    ];
    for (story, followers, expected) in stories {
        assert_eq!(run(&mut leader(&[1, 2, 3]), followers, defaults()), expected, "{story}");
    }
}

#[test]
fn followers_that_the_minimum_needs_have_time_to_report_an_unreachable_leader() {
    let left_at = |followers| {
        let mut state = leader(&[1, 2, 3]);
        state.set_min_insync(MinInsync::fixed(2));
        run(&mut state, followers, defaults()).map(|(now, left)| (now, left.len()))
    };
    assert_eq!(left_at([Follower::Behind(0), Follower::Silent]), Some((2000, 1)));
    assert_eq!(left_at([Follower::Silent; 2]), Some((7500, 2)));
}

#[test]
fn several_followers_that_are_all_silent_have_that_time_without_a_minimum_too() {
    let left_at = |state: &mut State, followers| run(state, followers, defaults()).map(|(now, _)| now);
    assert_eq!(left_at(&mut leader(&[1, 2, 3]), [Follower::Silent; 2]), Some(7500));
    assert_eq!(left_at(&mut leader(&[1, 2, 3]), [Follower::Silent, Follower::Receiving]), Some(2000));
    let mut single = leader(&[1, 2]);
    let epochs = [(1, 11), (2, 12)].map(registered).into();
    single.apply_assignment(Assignment { epochs, ..assigned(1, 0, 1, &[1, 2]) }, time(0));
    assert_eq!(left_at(&mut single, [Follower::Silent; 2]), Some(2000), "broker 3 is fenced");
}

#[test]
fn an_idle_leader_hears_no_follower_once_all_in_sync_ones_have_stopped_fetching() {
    let mut state = leader(&[1, 2, 3]);
    let _ = fetch(&mut state, 2, 0, 100);
    let _ = fetch(&mut state, 3, 0, 600);
    let limit = Duration::from_secs(2);
    assert_eq!([2_500, 2_600].map(|now| state.hears_no_follower(limit, time(now))), [false, true]);
    assert!(!leader(&[1]).hears_no_follower(limit, time(10_000)));
}

#[test]
fn an_explicit_limit_applies_to_silent_and_receiving_followers() {
    let limits = LagLimits::both(Duration::from_secs(5));
    let left = run(&mut leader(&[1, 2, 3]), [Follower::Silent, Follower::Receiving], limits);
    assert_eq!(left, Some((5500, vec![(2, IsrReason::Silent), (3, IsrReason::Lagging)])));
}

#[test]
fn a_fetch_that_waits_at_the_leader_is_not_silence() {
    let mut config = BrokerConfig::default();
    config.replication.fetch_wait_max = Duration::from_secs(5);
    assert_eq!(LagLimits::of(&config).silence, Duration::from_secs(6));
}

#[test]
fn a_slower_follower_stays_if_writes_would_be_refused_without_it() {
    let mut state = leader(&[1, 2, 3]);
    state.set_min_insync(MinInsync::fixed(3));
    assert_eq!(run(&mut state, [Follower::Behind(0), Follower::Behind(4000)], defaults()), None);
}

#[test]
fn a_slower_follower_stays_while_the_disk_of_the_leader_is_busy_too() {
    let followers = [Follower::Behind(0), Follower::Behind(4000)];
    assert!(run(&mut leader(&[1, 2, 3]), followers, defaults()).is_some());
    assert_eq!(run(&mut leader(&[1, 2, 3]), followers, defaults().on_busy_disk()), None);
}

/// Below `min.insync.replicas` the high watermark stands still, so reaching it proves nothing.
#[test]
fn a_follower_that_has_lagged_rejoins_only_after_it_has_caught_up() {
    let mut state = leader(&[1, 2, 3]);
    state.set_min_insync(MinInsync::fixed(2));
    let (now, _) = run(&mut state, [Follower::HalfSpeed; 2], defaults()).unwrap();
    let beyond = state.high_watermark() + 1;
    assert_eq!(fetch(&mut state, 2, beyond, now).isr_change, None);
    assert_eq!(members(&fetch(&mut state, 2, now as Offset, now).isr_change.unwrap()), [1, 2]);
}

#[test]
fn a_follower_that_joins_at_the_high_watermark_is_not_removed_by_the_next_check() {
    let mut state = leader(&[1, 2]);
    append_to(&mut state, 100);
    let _ = fetch(&mut state, 2, 50, 5000);
    let change = fetch(&mut state, 3, 50, 5000).isr_change.unwrap();
    let _ = state.isr_answered(&change, Ok(PartitionEpoch(1)));
    assert_eq!(state.isr_tick(time(5500), defaults()).isr_change, None);
    assert_eq!(state.take_isr_events(), [(BrokerId(3), IsrReason::CaughtUp)]);
}

#[test]
fn receiving_is_no_proof_of_leadership() {
    let mut state = leader(&[1, 2]);
    let _ = fetch(&mut state, 2, 0, 10);
    state.follower_receives(BrokerId(2), BrokerEpoch(12), time(900));
    assert_eq!(state.oldest_candidate_fetch(), Some(time(10)));
}

#[test]
fn changes_by_the_controller_have_a_reason_too() {
    let mut state = leader(&[1, 2, 3]);
    let (replicas, epochs) = (vec![BrokerId(1), BrokerId(2)], [(1, 11)].map(registered).into());
    state.apply_assignment(Assignment { replicas, epochs, ..assigned(1, 0, 1, &[1]) }, time(0));
    let expected = [(BrokerId(2), IsrReason::Unavailable), (BrokerId(3), IsrReason::Reassigned)];
    assert_eq!(state.take_isr_events(), expected);
}

#[test]
fn a_leader_serves_no_follower_only_while_all_in_sync_ones_receive_nothing() {
    let after_check = |isr: &[i32], at| {
        let mut state = leader(isr);
        state.set_min_insync(MinInsync::fixed(2));
        isr[1..].iter().for_each(|follower| _ = fetch(&mut state, *follower, 0, 0));
        append_to(&mut state, 10);
        let _ = state.isr_tick(time(at), defaults());
        state
    };
    assert!(!after_check(&[1, 2, 3], 1_900).serves_no_follower());
    assert!(!after_check(&[1], 2_000).serves_no_follower());
    let mut state = after_check(&[1, 2, 3], 2_000);
    assert!(state.serves_no_follower());
    let _ = fetch(&mut state, 2, 0, 2_100);
    assert!(state.serves_no_follower(), "a repeated fetch shows that the response was lost");
    state.follower_receives(BrokerId(3), BrokerEpoch(13), time(2_200));
    assert!(!state.serves_no_follower(), "one follower is enough");
}

#[test]
fn a_check_before_a_follower_has_joined_does_not_count_against_it() {
    let mut state = leader(&[1]);
    let change = fetch(&mut state, 2, 0, 10).isr_change.unwrap();
    let _ = state.isr_tick(time(20), defaults());
    let _ = state.isr_answered(&change, Ok(PartitionEpoch(1)));
    assert!(state.is_in_sync(BrokerId(2)) && !state.serves_no_follower());
}
