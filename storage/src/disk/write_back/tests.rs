//! A disk of fixed bandwidth, and writers that take turns.

mod files;
mod mock;
mod model;

use super::WritePriority::{Background, InSyncReplica, Producer};
use super::*;
use model::{BANDWIDTH, HEAVY, MB, MEMORY, MS, Model, Writers};
use std::time::Duration;

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;
const SMALL: Writers = Writers { priority: Producer, count: 1, rate: 50_000, request: 1000 };
const MEDIUM: Writers = Writers { rate: 2 * MB, request: 16 * KIB, ..SMALL };

fn heavy(priority: WritePriority, count: u64, request: u64) -> Writers {
    Writers { priority, count, rate: HEAVY, request }
}

#[test]
fn nothing_is_rationed_before_the_first_admission() {
    let disk = WriteBack::default();
    disk.backlog.store(1 << 40, Relaxed);
    assert!(!disk.is_behind() && !WritePriority::ALL.iter().any(|priority| disk.is_rationed(*priority)));
}

/// Overloads a disk until it has drained the burst.
fn saturated(groups: &[Writers]) -> Model {
    let mut model = Model::new(groups);
    assert!(model.run(30).was_saturated);
    model
}

#[test]
fn a_burst_passes_without_a_wait_even_if_it_drains_slowly() {
    let mut model = Model::new(&[Writers { rate: 40 * MB, ..MEDIUM }]);
    model.run(10);
    model.set_rate(0, 4 * BANDWIDTH);
    assert!(model.run(1).max_backlog > 170 * MB);
    model.set_rate(0, 40 * MB);
    assert!(!model.run(20).was_saturated);
    assert_eq!((model.disk.report().waits, model.disk.is_behind()), ([0; 3], false));
}

#[test]
fn a_load_below_the_bandwidth_never_waits() {
    for (percent, count, request) in [(10, 1, KIB), (50, 8, MIB), (90, 1, MIB), (90, 1000, 16 * KIB)] {
        let rate = BANDWIDTH * percent / 100 / count;
        let mut model = Model::new(&[Writers { count, rate, request, ..SMALL }]);
        assert!(!model.run(30).was_saturated, "{percent} %");
        assert_eq!(model.disk.report().waits, [0; 3]);
    }
}

#[test]
fn a_disk_is_busy_if_it_writes_for_most_of_the_time() {
    for (milliseconds, is_busy) in [(20, false), (80, true)] {
        let (disk, mut pace, mut now) = (WriteBack::default(), WritePace::new(MEMORY), Mono::FIRST);
        for _ in 0..50 {
            now = now.plus(Duration::from_millis(100));
            pace.measure(4 * MIB, Duration::from_millis(milliseconds));
            disk.admit(&mut pace, now);
        }
        assert_eq!(disk.report().was_busy(now), is_busy);
        assert!(!disk.report().was_busy(now.plus(pace::DRAIN_TIME)));
    }
}

#[test]
fn write_back_is_postponed_by_half_a_burst_and_within_the_memory() {
    for (bandwidth, first_urgent) in [(BANDWIDTH, 2 * BANDWIDTH), (20 * BANDWIDTH, MEMORY / 4 * 3)] {
        let mut pace = WritePace::new(MEMORY);
        assert!(pace.is_urgent(64 * MIB), "the bandwidth is unknown");
        pace.measure(bandwidth / 2, Duration::from_millis(500));
        assert!(!pace.is_urgent(first_urgent - 1) && pace.is_urgent(first_urgent), "{bandwidth}");
    }
}

#[test]
fn a_slight_overload_is_noticed_long_before_the_budget_is_used() {
    let outcome = Model::new(&[Writers { rate: 63 * MB, ..MEDIUM }]).run(15);
    assert!(outcome.was_saturated && outcome.max_backlog < MEMORY / 4, "{outcome:?}");
}

#[test]
fn an_overload_is_bounded_and_drained_and_spares_the_lighter_producers() {
    // The heavy producers, their requests, and the longest wait of the small one while the burst is drained.
    for (count, request, small_wait) in [
        (1, 16 * KIB, 0),
        (1, MIB, 0),
        (8, 16 * KIB, 0),
        (8, MIB, 0),
        (100, MIB, 0),
        (1000, 16 * KIB, 500 * MS),
    ] {
        let mut model = Model::new(&[heavy(Producer, count, request), SMALL, MEDIUM]);
        let (onset, steady) = (model.run(40), model.run(10));
        let case = format!("{count} of {request}: {onset:?} {steady:?}");
        assert!(onset.busy_percent >= 95 && steady.busy_percent >= 95, "{case}");
        assert!(onset.max_backlog < MEMORY + count * (request + 256 * KIB), "{case}");
        assert!(steady.max_backlog < 10 * MB && onset.longest_round <= 40 * MS, "{case}");
        assert!(onset.groups[1].longest_wait <= small_wait && steady.groups[1].longest_wait == 0, "{case}");
        let (medium, share) = (&steady.groups[2], BANDWIDTH / (count + 1));
        let is_served =
            if share > MEDIUM.rate { medium.longest_wait == 0 } else { medium.rate > share * 3 / 4 };
        assert!(is_served, "{case}");
    }
}

/// One turn for each takes 17 s here.
#[test]
fn a_thousand_producers_of_large_requests_overdraw_once_and_starve_nobody() {
    let mut model = Model::new(&[heavy(Producer, 1000, MIB), SMALL, MEDIUM]);
    assert!(model.run(60).max_backlog < MEMORY + 1000 * MIB);
    let steady = model.run(40);
    assert!(steady.busy_percent >= 95 && steady.max_backlog < 10 * MB, "{steady:?}");
    assert!(steady.groups.iter().all(|group| group.longest_wait < 18_000 * MS), "{steady:?}");
}

#[test]
fn a_heavy_producer_gets_what_a_thousand_small_ones_leave() {
    let mut model = Model::new(&[heavy(Producer, 1, MIB), Writers { count: 1000, request: 10_000, ..SMALL }]);
    let (onset, steady) = (model.run(40), model.run(10));
    assert!(onset.groups[1].longest_wait < 1000 * MS, "{onset:?}");
    assert!(steady.groups[1].longest_wait == 0 && steady.groups[0].rate > 8 * MB, "{steady:?}");
}

#[test]
fn heavy_producers_share_equally_whatever_their_requests() {
    let outcome = saturated(&[heavy(Producer, 4, MIB), heavy(Producer, 4, 16 * KIB)]).run(10);
    for rate in outcome.groups.iter().flat_map(|group| [group.slowest, group.fastest]) {
        assert!(rate.abs_diff(BANDWIDTH / 8) < BANDWIDTH / 8 / 20, "{outcome:?}");
    }
}

#[test]
fn higher_priorities_precede_and_none_starves() {
    let [replicas, producers, background] = WritePriority::ALL.map(|priority| heavy(priority, 8, MIB));
    // With the least percentage of the bandwidth for each.
    for (mut groups, percentages) in [
        (vec![replicas, producers, background], vec![70, 15, 7]),
        (vec![Writers { rate: 5 * MB, ..replicas }, producers], vec![65, 30]),
        (vec![producers, background], vec![80, 7]),
    ] {
        groups.extend([SMALL, Writers { priority: InSyncReplica, ..SMALL }]);
        let outcome = saturated(&groups).run(10);
        let (large, small) = outcome.groups.split_at(percentages.len());
        for (group, percent) in large.iter().zip(percentages) {
            assert!(group.rate >= BANDWIDTH * percent / 100 && group.slowest > 0, "{outcome:?}");
        }
        assert!(small.iter().all(|group| group.longest_wait == 0), "{outcome:?}");
        assert!(outcome.max_backlog < 20 * MB, "{outcome:?}");
    }
}

#[test]
fn background_work_uses_the_whole_disk_without_saturating_it() {
    for (count, request) in [(1, MIB), (1, 10 * MB), (8, MIB), (100, MIB)] {
        let outcome = Model::new(&[heavy(Background, count, request)]).run(30);
        assert!(outcome.busy_percent >= 95 && !outcome.was_saturated, "{outcome:?}");
    }
}

#[test]
fn the_pace_follows_a_disk_that_slows_down_and_recovers() {
    let mut model = saturated(&[heavy(Producer, 8, MIB), SMALL]);
    for bandwidth in [10 * MB, BANDWIDTH] {
        model.set_bandwidth(bandwidth);
        let outcome = model.run(10);
        assert!(outcome.busy_percent >= 95 && outcome.max_backlog < 10 * MB, "{outcome:?}");
        assert!(outcome.longest_round < 250 * MS && outcome.groups[1].longest_wait == 0, "{outcome:?}");
        assert!(model.disk.report().bandwidth.unwrap().abs_diff(bandwidth) < bandwidth / 20);
    }
}

#[test]
fn saturation_ends_with_the_overload() {
    for rate in [0, 3 * MB] {
        let mut model =
            saturated(&[heavy(Producer, 8, MIB), Writers { count: 500, request: 10_000, ..SMALL }]);
        model.set_rate(0, rate);
        model.run(5);
        let waits = model.disk.report().waits;
        assert!(!model.run(5).was_saturated);
        assert_eq!(model.disk.report().waits, waits);
    }
}

#[test]
fn only_a_lasting_saturation_is_reported() {
    let mut model = Model::new(&[heavy(Producer, 8, MIB)]);
    assert!((0..30).any(|_| model.run(1).was_saturated));
    model.run(5);
    let report = model.disk.report();
    assert!(report.waits[Producer as usize] > 0 && report.saturated_at.is_none(), "{report:?}");
    model.run(10);
    assert!(model.disk.report().saturated_at.is_some());
}
