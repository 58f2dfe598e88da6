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
    [guard.bounds.for_expiry(now), guard.bounds.for_timestamps(now)].map(|time| {
        let error = time.wall.unix_ms() - at(minutes, 0).wall.unix_ms();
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
            guard.bounds.doubt(at(5, days)),
            Some(ClockDoubt { ahead_ms: days * DAY_MS, is_outvoted: false })
        );
        let found = [10, 69, 70].map(|minutes| compare(&mut guard, minutes, days, &[]));
        assert_eq!((found, guard.bounds.doubt(at(70, days))), ([meanwhile, meanwhile, [days; 2]], None));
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
    for (days, expected) in [(30, [0, 30]), (-30, [-30, 0])] {
        let mut guard = empty();
        assert_eq!(guard.bounds.for_expiry(at(0, days)).wall, Wall::default());
        assert_eq!([0, 600].map(|minutes| compare(&mut guard, minutes, days, &[0, 0])), [expected; 2]);
        assert!(guard.bounds.doubt(at(600, days)).unwrap().is_outvoted);
        guard = restarted(&guard, at(600, days), at(600, days));
        guard.observe(at(700, days));
        assert_eq!(errors(&guard, 700, days), expected, "cut off from the others");
        assert_eq!(compare(&mut guard, 800, days, &[0]), expected, "a tie");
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
    assert_eq!((guard.bounds.for_expiry(now).wall, guard.bounds.for_deliveries(now)), (START.wall, now));
    assert_eq!(compare(&mut guard, 600, 0, &[0, 0]), [0, 0]);
    assert_eq!(guard.bounds.for_deliveries(at(600, 30)), now);
}

#[test]
fn a_record_raises_a_doubt_but_confirms_nothing() {
    for (days, trusted) in [(0, Some(START.wall)), (30, None), (60, None)] {
        let mut guard = empty();
        guard.resume_from_record(at(0, days).wall, at(0, 30));
        assert_eq!(guard.bounds.trusted(at(0, 30)), trusted);
    }
}
