use super::*;
use crate::testing::START;

const DAY_MS: i64 = 24 * 60 * 60 * 1000;

/// A reading after `minutes`, of a system clock that is `days` ahead.
fn at(minutes: u64, days: i64) -> Now {
    let now = START.plus(Duration::from_mins(minutes));
    Now { wall: Wall::from_unix_ms(now.wall.unix_ms() + days * DAY_MS), ..now }
}

fn empty() -> ClockGuard {
    ClockGuard::new(Clock::start())
}

fn running() -> ClockGuard {
    let mut guard = empty();
    guard.compare(&[], START);
    guard
}

fn restarted(guard: &ClockGuard, stop: Now, start: Now) -> ClockGuard {
    let mut next = empty();
    next.resume(guard.checkpoint(stop).unwrap(), start);
    next
}

/// The days by which the times for expiry and for timestamps are ahead.
fn errors(guard: &ClockGuard, minutes: u64, days: i64) -> [i64; 2] {
    let now = at(minutes, days);
    [guard.offsets.hold(now).earlier(), guard.offsets.for_timestamps(now).wall].map(|time| {
        let error = time.unix_ms() - at(minutes, 0).wall.unix_ms();
        assert_eq!(error % DAY_MS, 0, "the time advances");
        error / DAY_MS
    })
}

/// The other nodes trust the right time, and their system clocks are ahead by these days.
fn compare(guard: &mut ClockGuard, minutes: u64, days: i64, others: &[i64]) -> [i64; 2] {
    let reading =
        |days: &i64| ClockReading { system: at(minutes, *days).wall, trusted: Some(at(minutes, 0).wall) };
    guard.compare(&others.iter().map(reading).collect::<Vec<_>>(), at(minutes, days));
    errors(guard, minutes, days)
}

#[test]
fn a_jump_in_either_direction_is_doubted_for_an_hour() {
    for (days, meanwhile) in [(30, [0, 30]), (-30, [-30, 0])] {
        let mut guard = running();
        assert_eq!(errors(&guard, 5, days), meanwhile, "before the guard has seen it");
        assert_eq!(
            guard.offsets.doubt(at(5, days)),
            Some(ClockDoubt { ahead_ms: days * DAY_MS, is_outvoted: false })
        );
        let found = [10, 69, 70].map(|minutes| compare(&mut guard, minutes, days, &[]));
        assert_eq!((found, guard.offsets.doubt(at(70, days))), ([meanwhile, meanwhile, [days; 2]], None));
    }
}

#[test]
fn a_correction_or_a_further_jump_restarts_the_hour() {
    let mut guard = running();
    let steps = [(0, 30), (50, 0), (55, 30), (110, 30), (112, 60), (171, 60), (172, 60)];
    assert_eq!(
        steps.map(|(minutes, days)| compare(&mut guard, minutes, days, &[])[0]),
        [0, 0, 0, 0, 0, 0, 60]
    );
}

#[test]
fn a_start_with_a_wrong_clock_is_doubted_for_an_hour_across_restarts() {
    for days in [30, -30] {
        let mut guard = restarted(&running(), START, at(0, days));
        for minutes in [20, 40, 59] {
            guard = restarted(&guard, at(minutes, days), at(minutes, days));
            assert_eq!(compare(&mut guard, minutes, days, &[]), [days.min(0), days.max(0)]);
        }
        assert_eq!(compare(&mut guard, 60, days, &[]), [days; 2]);
    }
}

#[test]
fn a_new_node_follows_the_majority_for_as_long_as_it_disagrees() {
    for days in [30, -30] {
        let mut guard = empty();
        assert_eq!(
            guard.offsets.hold(at(0, days)).time_for(|| Some(at(0, days).wall.unix_ms())),
            Wall::default()
        );
        assert_eq!([0, 600].map(|minutes| compare(&mut guard, minutes, days, &[0, 0])), [[0, 0]; 2]);
        assert!(guard.offsets.doubt(at(600, days)).unwrap().is_outvoted);
        guard = restarted(&guard, at(600, days), at(600, days));
        guard.observe(at(700, days));
        let expected = [days.min(0), days.max(0)];
        assert_eq!(errors(&guard, 700, days), expected, "cut off from the others");
        assert_eq!(compare(&mut guard, 800, days, &[0]), [days.min(0), 0], "a tie");
        assert_eq!(compare(&mut guard, 801, 0, &[0, 0]), [0, 0]);
    }
}

#[test]
fn the_majority_overrules_a_trusted_clock_but_a_minority_does_not() {
    let mut guard = empty();
    assert_eq!(compare(&mut guard, 0, 30, &[]), [30, 30]);
    assert_eq!(compare(&mut guard, 1, 30, &[0, 0]), [0, 30]);
    assert_eq!(errors(&restarted(&guard, at(2, 30), at(2, 30)), 2, 30), [0, 30]);
    assert_eq!([30, -30].map(|days| compare(&mut running(), 1, 0, &[0, days])), [[0, 0]; 2]);
}

#[test]
fn clocks_that_jump_together_do_not_confirm_each_other() {
    for mut guard in [running(), empty()] {
        assert_eq!([0, 59, 60].map(|minutes| compare(&mut guard, minutes, 30, &[30, 30])[0]), [0, 0, 30]);
    }
}

#[test]
fn a_long_stop_delays_no_delivery_and_is_confirmed_by_running_nodes() {
    let (mut guard, now) = (restarted(&running(), START, at(600, 0)), at(600, 0));
    assert_eq!((guard.offsets.hold(now).earlier(), guard.offsets.for_deliveries(now)), (START.wall, now));
    assert_eq!(compare(&mut guard, 600, 0, &[0, 0]), [0, 0]);
    assert_eq!(guard.offsets.for_deliveries(at(600, 30)), now);
}

/// The age in minutes by which data with this timestamp is deleted.
fn age(guard: &ClockGuard, stamped: Now, now: Now) -> u64 {
    guard.offsets.hold(now).time_for(|| Some(stamped.wall.unix_ms())).since(stamped.wall).as_secs() / 60
}

#[test]
fn data_ages_by_the_time_that_the_node_has_seen_pass_whichever_clock_stamped_it() {
    for days in [30, -30] {
        let mut guard = running();
        guard.observe(at(10, days));
        let ages = [at(5, 0), at(20, 0), at(20, days)].map(|stamped| age(&guard, stamped, at(50, days)));
        assert_eq!(ages, [45, 30, 30], "{days} days");
    }
}

#[test]
fn data_from_the_skipped_time_does_not_age() {
    let guard = restarted(&running(), START, at(600, 0));
    assert_eq!([300, 590, 600].map(|minutes| age(&guard, at(minutes, 0), at(610, 0))), [0, 0, 10]);
}

#[test]
fn a_suspend_and_small_steps_are_no_jumps() {
    let mut guard = running();
    guard.add_suspend(DAY_MS);
    assert_eq!(guard.offsets.doubt(at(0, 1)), None);
    for step in 1..10 {
        let now = Now { wall: at(20 * step, 1).wall, ..START };
        assert_eq!(guard.offsets.doubt(now), None);
        guard.observe(now);
    }
}

#[test]
fn a_suspend_does_not_end_a_doubt() {
    let mut guard = restarted(&running(), START, at(0, 30));
    guard.add_suspend(DAY_MS);
    assert_eq!(compare(&mut guard, 0, 31, &[]), [1, 31]);
    assert_eq!(guard.offsets.for_deliveries(at(0, 31)), at(0, 31));
}

#[test]
fn a_confirmation_ends_the_doubt_unless_the_node_is_outvoted() {
    let mut guard = empty();
    let (clock, now) = (guard.clock(), guard.clock().system_now());
    guard.resume(ClockCheckpoint { trusted: START.wall, doubted: Duration::ZERO }, now);
    guard.compare(&[ClockReading { system: START.wall, trusted: None }; 2], now);
    assert!(!clock.confirm());
    guard.compare(&[], now);
    assert!(clock.doubt().is_some() && clock.confirm() && clock.doubt().is_none());
}
