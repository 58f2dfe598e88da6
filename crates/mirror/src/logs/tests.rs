use super::*;
use common::testing::{START, guard_at_start};
use std::ops::Range;

pub fn log(offsets: Range<Offset>) -> MirrorPosition {
    MirrorPosition { start: offsets.start, end: offsets.end, ..Default::default() }
}

pub fn topic(log: MirrorPosition, cleanup: LogCleanup) -> TopicLog {
    TopicLog { partitions: vec![Some(log)], cleanup: Some(cleanup), link: None }
}

fn state(topic: TopicLog) -> LogState {
    LogState { topics: [("t".into(), topic)].into() }
}

fn effects(
    source: TopicLog,
    local: MirrorPosition,
    stored: PartitionMirror,
) -> Vec<(DifferenceEffect, bool)> {
    let link = TopicMirror {
        mirror: "m".into(),
        source_topic: Default::default(),
        state: MirrorState::Following,
        since: 0,
        settings: Default::default(),
        partitions: [(0, stored)].into(),
    };
    let (local, mut found) =
        (TopicLog { link: Some(link.into()), ..topic(local, LogCleanup::default()) }, vec![]);
    LogState::compare(&state(source), &state(local), &mut found);
    found.iter().map(|it| (it.effect, it.is_lag)).collect()
}

#[test]
fn equal_end_offsets_do_not_make_equal_logs() {
    let (plain, lost, lags) =
        (LogCleanup::default(), vec![(LosesRecords, false)], vec![(LosesRecords, true)]);
    let limited = LogCleanup { retention_bytes: Some(100), ..plain };
    let compacted = LogCleanup { tombstone_ms: Some(1), ..plain };
    let expired = |log| MirrorPosition { retained_from: Some(5), ..log };
    for (story, source, rules, local, expected) in [
        ("equal", log(0..9), plain, log(0..9), vec![]),
        ("lag", log(0..9), plain, log(0..5), lags.clone()),
        ("truncated", log(0..5), plain, log(0..9), vec![(ExposesRecords, false)]),
        ("deleted here", log(0..9), plain, log(5..9), lost.clone()),
        ("expired at the source", expired(log(0..9)), plain, log(5..9), vec![]),
        ("below the size limit", log(0..9), limited, MirrorPosition { size: 99, ..log(5..9) }, lost.clone()),
        ("at the size limit", log(0..9), limited, MirrorPosition { size: 100, ..log(5..9) }, vec![]),
        ("compacted only here", log(0..9), plain, MirrorPosition { is_compacted: true, ..log(0..9) }, lost),
        (
            "compacted in both",
            log(0..9),
            compacted,
            MirrorPosition { is_compacted: true, ..log(0..9) },
            vec![],
        ),
        (
            "compacted earlier",
            MirrorPosition { is_compacted: true, ..log(0..9) },
            plain,
            MirrorPosition { is_compacted: true, ..log(0..9) },
            vec![(Warning, false)],
        ),
        ("deleted at the source", log(5..9), plain, log(0..9), vec![(ExposesRecords, true)]),
        ("expired here", log(5..9), plain, expired(log(0..9)), vec![]),
        ("open", log(0..9), plain, MirrorPosition { open_transactions: vec![(7, 3)], ..log(0..9) }, lags),
    ] {
        assert_eq!(effects(topic(source, rules), local, Default::default()), expected, "{story}");
    }
}

#[test]
fn recorded_losses_and_unknown_partitions_are_never_equal() {
    let source = |offsets| topic(log(offsets), LogCleanup::default());
    let missed = PartitionMirror { may_lack_tombstones: true, ..Default::default() };
    assert_eq!(effects(source(0..9), log(0..9), missed), [(ExposesRecords, false)]);
    let overtaken = PartitionMirror { lost: Some(3..6), ..Default::default() };
    assert_eq!(
        effects(source(6..9), log(0..9), overtaken),
        [(ChangesBehaviour, false), (ExposesRecords, false)]
    );
    let offline = TopicLog { partitions: vec![None], ..Default::default() };
    assert_eq!(effects(offline, log(0..9), Default::default()), [(Warning, false)]);
}

#[test]
fn a_new_partition_is_at_rest_only_while_it_is_empty() {
    let ending = |end| state(topic(log(0..end), LogCleanup::default()));
    let moves = |now: LogState, earlier: LogState| !now.moving_partitions(&earlier).is_empty();
    assert!(moves(ending(5), ending(4)) && !moves(ending(5), ending(5)));
    assert!(moves(ending(5), LogState::default()) && !moves(ending(0), LogState::default()));
}

#[tokio::test(start_paused = true)]
async fn a_clock_that_is_ahead_excuses_no_missing_records() {
    let clock = guard_at_start().clock();
    assert_eq!(oldest_retained(clock, 1000), START.wall.unix_ms() - 1000);
    assert_eq!(oldest_retained(clock, u64::MAX), 0);
}
