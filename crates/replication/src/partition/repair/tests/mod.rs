mod lost_markers;
mod replicas;

use super::RepairState;
use crate::partition::replica::FetchedAt;
use crate::partition::tests::NOW;
use crate::partition::truncation::truncate_by_epoch;
use common::types::{BrokerId, ErrorCode, LeaderEpoch};
use replicas::{DIR, EPOCH, Node, Replicas};
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use storage::checkpoint::{read_epochs, write_epochs};
use storage::disk::Disk;
use storage::disk::fault::{FaultDisk, Rng};

const RETRY: Option<ErrorCode> = Some(ErrorCode::KafkaStorageError);
const MIXED: &str = "a=1 b=1 +c=1 d=1 +e=1 abort a=2 +f=1 commit g=1 b=2 +h=1 abort i=1 a=3 j=1 k=1 l=1";

/// Records with keys of their own.
fn unique(keys: Range<usize>) -> String {
    keys.map(|key| format!("u{key}=1 ")).collect()
}

/// The latest value of each key.
fn table(node: &Node) -> BTreeMap<String, String> {
    let pair =
        |word: String| word.split_once(':')?.1.split_once('=').map(|(key, value)| (key.into(), value.into()));
    let mut table: BTreeMap<String, String> = node.records().into_iter().filter_map(pair).collect();
    table.retain(|_, value| !value.is_empty());
    table
}

fn damaged(node: &Node) -> Vec<(i64, i64)> {
    node.replica().damaged_ranges().iter().map(|range| (range.start, range.end)).collect()
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum While {
    Running,
    Stopped,
    Crashed,
}

/// The first replica serves nothing wrong, and everything after its repair.
async fn survives(all: &mut Replicas, when: While, case: &str, damage: impl FnOnce(&Node)) {
    let (node, case) = (&mut all.0[0], format!("{case}, {when:?}"));
    let expected = node.records();
    if when != While::Running {
        node.stop();
    }
    if when == While::Crashed {
        node.start();
        node.lose_power();
    }
    damage(node);
    if when != While::Running {
        node.start();
    }
    let (seen, error) = node.consume(0);
    let is_waiting = node.replica().needs_repair() && expected.starts_with(&seen);
    assert!(
        [None, RETRY].contains(&error) && (seen == expected || is_waiting),
        "{case}: {seen:?}, {error:?}"
    );
    assert_eq!(all.repair().await, [], "{case}");
    let node = &mut all.0[0];
    assert_eq!(node.consume(0), (expected.clone(), None), "{case}");
    node.stop();
    node.start();
    assert_eq!((node.check(), node.records()), (vec![], expected), "{case}");
}

#[tokio::test]
async fn a_flipped_bit_in_any_header_field_is_repaired() {
    for when in [While::Running, While::Stopped, While::Crashed] {
        for (offset, byte) in
            [0, 5, 7, 17].into_iter().flat_map(|at| [0, 7, 11, 15, 16, 22, 26, 50, 64].map(|byte| (at, byte)))
        {
            let flip = |node: &Node| {
                let (path, bytes) = node.find(offset);
                node.disk.damage(&path, |file| file[bytes.start + byte] ^= 2);
            };
            survives(&mut Replicas::with("delete", MIXED), when, &format!("byte {byte} of {offset}"), flip)
                .await;
        }
    }
}

#[tokio::test]
async fn another_replica_confirms_the_epoch_of_a_lone_batch() {
    let mut all = Replicas::with("delete", MIXED);
    survives(&mut all, While::Stopped, "a wrong history", |node| {
        let mut entries = read_epochs(&*node.disk, Path::new(DIR)).unwrap();
        // Only the first batch of the second epoch disagrees with the history now.
        entries[1].start_offset += 1;
        write_epochs(&*node.disk, Path::new(DIR), &entries).unwrap();
    })
    .await;
    assert_eq!(all.0[0].replica().epoch_end(LeaderEpoch(0)), Some((LeaderEpoch(0), 7)));
}

/// `damage` gets the path of each file, and the position of its middle.
async fn survives_in_any_file(damage: fn(&FaultDisk, &Path, u64)) {
    let mut all = Replicas::with("delete", MIXED);
    all.0[0].stop();
    let files = all.0[0].disk.list(Path::new(DIR)).unwrap();
    for file in files.iter().filter(|file| file.len > 0 && file.name != "partition.metadata") {
        let path = Path::new(DIR).join(&file.name);
        for when in [While::Running, While::Stopped] {
            // A repair only reads the other replicas.
            all.0[0] = Node::with(1, "delete", MIXED);
            let damage = |node: &Node| {
                if node.disk.modified(&path).is_ok() {
                    damage(&node.disk, &path, file.len / 2);
                }
            };
            survives(&mut all, when, &file.name, damage).await;
        }
    }
}

#[tokio::test]
async fn any_file_can_be_missing() {
    survives_in_any_file(|disk, path, _| disk.remove(path).unwrap()).await;
}

#[tokio::test]
async fn any_file_can_be_empty() {
    survives_in_any_file(|disk, path, _| disk.damage(path, Vec::clear)).await;
}

#[tokio::test]
async fn any_file_can_be_short() {
    survives_in_any_file(|disk, path, middle| disk.damage(path, |bytes| bytes.truncate(middle as usize)))
        .await;
}

#[tokio::test]
async fn any_file_can_be_changed() {
    survives_in_any_file(|disk, path, middle| disk.damage(path, |bytes| bytes[middle as usize] ^= 1)).await;
}

#[tokio::test]
async fn any_file_can_be_unreadable() {
    survives_in_any_file(|disk, path, middle| disk.make_unreadable(path, middle..middle + 1)).await;
}

#[tokio::test]
async fn missing_segments_and_directories_are_not_taken_for_deleted_or_new_ones() {
    for when in [While::Running, While::Stopped, While::Crashed] {
        for offsets in [&[0][..], &[4], &[4, 8], &[17], &[0, 4, 8, 12, 17]] {
            let remove = |node: &Node| offsets.iter().for_each(|offset| node.remove_segment(*offset));
            survives(&mut Replicas::with("delete", MIXED), when, &format!("{offsets:?}"), remove).await;
        }
        let remove = |node: &Node| node.disk.remove(Path::new(DIR)).unwrap();
        survives(&mut Replicas::with("delete", MIXED), when, "directory", remove).await;
    }
}

#[tokio::test]
async fn a_base_offset_that_moves_within_a_gap_is_repaired() {
    for when in [While::Running, While::Stopped] {
        let mut all = Replicas::with("compact", &format!("a=1 a=2 b=1 a=3 a=4 {}", unique(0..12)));
        all.0.iter().for_each(|node| node.compact(1));
        let shift = |node: &Node| {
            let (path, bytes) = node.find(2);
            node.disk.damage(&path, |file| file[bytes.start + 7] ^= 2);
        };
        survives(&mut all, when, "gap", shift).await;
    }
}

#[tokio::test]
async fn replicas_that_are_all_damaged_repair_each_other() {
    let all = Replicas::with("delete", MIXED);
    let expected = all.0[0].records();
    // Each offset is intact on one replica only.
    for offset in 0..18 {
        (0..3).filter(|nth| *nth != offset % 3).for_each(|nth| all.0[nth].flip(offset as i64));
    }
    // Each call makes a limited number of attempts.
    all.repair().await;
    assert_eq!(all.repair().await, []);
    all.0.iter().for_each(|node| assert_eq!(node.records(), expected));
}

#[tokio::test]
async fn the_batch_that_contains_the_log_start_offset_is_repaired() {
    let all = Replicas::with("delete", &format!("a=1 b=1 c,d=1 {}", unique(0..8)));
    for node in &all.0 {
        node.replica().adopt_peer_start(3).unwrap();
    }
    (1..3).for_each(|offset| all.0[0].flip(offset));
    assert_eq!((all.repair().await, all.0[0].consume(3)), (vec![], all.0[1].consume(3)));
}

#[tokio::test]
async fn only_the_damaged_batch_is_copied() {
    let all = Replicas::with("delete", MIXED);
    all.0[0].flip(9);
    assert_eq!(all.repair().await, []);
    assert_eq!(all.0[0].process().table.repairs().totals().copied_bytes, all.0[0].find(9).1.len() as u64);
}

#[tokio::test]
async fn a_range_that_no_replica_has_fails_until_its_loss_is_accepted() {
    let mut all = Replicas::with("delete", &unique(0..12));
    let mut expected = all.0[0].records();
    all.0.iter().for_each(|node| node.flip(5));
    all.0[0].flip(6);
    all.repair().await;
    all.0[0].stop();
    all.0[0].start();
    assert!(all.0[0].replica().needs_repair());
    assert_eq!(all.repair().await, vec![RepairState::Lost; 3]);
    let (node, replica) = (&all.0[0], all.0[0].replica());
    assert_eq!(
        (node.consume(0), node.consume(6)),
        ((expected[..5].into(), RETRY), (expected[6..].into(), None))
    );
    assert_eq!((damaged(node), replica.read_as_coordinator(5, 12, 1000).err()), (vec![(5, 6)], RETRY));
    node.accept_loss(false);
    assert_eq!(all.repair().await, []);
    expected.remove(5);
    all.0.iter().for_each(|node| assert_eq!(node.records(), expected));
    assert!(all.0.iter().all(|node| node.process().table.repairs().last_repair().is_some()));
}

/// Damages the first replica while all are stopped. The others restart outside the ISR.
fn damage_the_only_in_sync_replica(all: &mut Replicas, damage: fn(&Node)) {
    all.0.iter_mut().for_each(Node::stop);
    damage(&all.0[0]);
    all.0[1..].iter_mut().for_each(|node| node.is_in_sync = false);
    all.0.iter_mut().for_each(Node::start);
}

fn remove_directory(node: &Node) {
    node.disk.remove(Path::new(DIR)).unwrap();
}

#[tokio::test]
async fn a_replica_without_its_epoch_history_copies_committed_records_from_out_of_sync_replicas() {
    let remove_latest_epoch = |node: &Node| {
        [8, 4].into_iter().for_each(|offset| node.remove_segment(offset));
        node.disk.remove(&Path::new(DIR).join("leader-epoch-checkpoint")).unwrap();
    };
    for damage in [remove_directory, remove_latest_epoch] {
        let mut all = Replicas::with("delete", &unique(0..12));
        let expected = all.0[0].records();
        damage_the_only_in_sync_replica(&mut all, damage);
        assert_eq!(all.repair().await, []);
        assert_eq!(all.0[0].records(), expected);
    }
}

#[tokio::test]
async fn unverified_records_wait_for_an_unreachable_replica() {
    let mut all = Replicas::with("delete", &unique(0..12));
    damage_the_only_in_sync_replica(&mut all, remove_directory);
    all.0[2].replica().dir().handle_error(&std::io::Error::from_raw_os_error(5));
    assert_eq!(all.attempt(0).await, RepairState::Waiting(vec![BrokerId(3)]));
    assert_eq!(damaged(&all.0[0]), [(0, 12)]);
}

#[tokio::test]
async fn undecided_records_that_only_out_of_sync_replicas_store_are_skipped_only_by_force() {
    let mut all = Replicas::with("delete", "a=1 b=1 +c=1 d=1");
    damage_the_only_in_sync_replica(&mut all, remove_directory);
    let waiting = [RepairState::Unverified(vec![BrokerId(2), BrokerId(3)])];
    assert_eq!(all.repair().await, waiting);
    assert_eq!(damaged(&all.0[0]), [(0, 4)]);
    all.0[0].accept_loss(false);
    assert_eq!(all.repair().await, waiting);
    all.0[0].accept_loss(true);
    assert_eq!(all.repair().await, []);
}

#[tokio::test]
async fn several_losses_in_one_segment_do_not_change_the_outcome_of_any_transaction() {
    for outcome in ["commit", "abort"] {
        let all = Replicas::with("delete", &format!("a=1 +b=1 {outcome} c=1 +d=1 commit +e=1 abort f=1"));
        let expected = all.0[0].records().split_off(1);
        all.0.iter().for_each(|node| [2, 0].into_iter().for_each(|offset| node.flip(offset)));
        all.repair().await;
        all.0[0].accept_loss(false);
        assert_eq!(all.repair().await, []);
        all.0.iter().for_each(|node| assert_eq!(node.records(), expected, "{outcome}"));
    }
}

#[tokio::test]
async fn a_lost_marker_does_not_change_the_outcome_of_any_transaction() {
    for marker in [5, 8, 12] {
        let all = Replicas::with("delete", MIXED);
        let expected = all.0[0].records();
        all.0.iter().for_each(|node| node.flip(marker));
        all.repair().await;
        all.0[0].accept_loss(false);
        assert_eq!(all.repair().await, []);
        all.0.iter().for_each(|node| assert_eq!(node.records(), expected, "marker {marker}"));
    }
}

#[tokio::test]
async fn no_key_and_no_aborted_record_returns_from_a_differently_compacted_replica() {
    for seed in 0..60 {
        let mut rng = Rng::new(seed);
        let mut word = |nth| match (rng.below(8), rng.below(6)) {
            (0 | 1, key) => format!("k{key}= "),
            (2, key) => format!("+k{key}={nth} u{nth}=1 {} ", ["commit", "abort"][rng.below(2)]),
            (3 | 4, _) => format!("u{nth}=1 "),
            (_, key) => format!("k{key}={nth} "),
        };
        let mut all =
            Replicas::with("compact", &((0..30).map(&mut word).collect::<String>() + &unique(100..108)));
        let expected = table(&all.0[0]);
        all.0.iter().for_each(|node| node.compact(rng.below(5)));
        let (node, offset) = (&mut all.0[0], rng.below(30) as i64);
        node.stop();
        if seed % 2 == 0 {
            node.flip(offset)
        } else {
            node.remove_segment(offset)
        }
        node.start();
        assert_eq!((all.repair().await, table(&all.0[0])), (vec![], expected.clone()), "seed {seed}");
        all.0[0].compact(3);
        assert_eq!(table(&all.0[0]), expected, "seed {seed}");
    }
}

#[tokio::test]
async fn a_key_stays_deleted_if_the_peers_have_removed_its_damaged_tombstone() {
    let all = Replicas::with("compact", &format!("a=1 {} a= {}", unique(0..8), unique(8..20)));
    all.0[1..].iter().for_each(|node| node.compact(2));
    all.0[0].flip(9);
    assert_eq!((all.repair().await, table(&all.0[0])), (vec![], table(&all.0[1])));
}

#[tokio::test]
async fn an_aborted_record_does_not_return_after_compaction_has_forgotten_it() {
    let all =
        Replicas::with("compact", &format!("+a=1 {} abort +b=1 commit {}", unique(0..12), unique(12..20)));
    all.0[0].compact(1);
    all.0[0].flip(1);
    assert_eq!((all.repair().await, table(&all.0[0])), (vec![], table(&all.0[1])));
}

#[tokio::test]
async fn a_power_failure_at_any_step_of_a_repair_loses_nothing() {
    for changes in 0..60 {
        let mut all = Replicas::with("delete", MIXED);
        let (expected, node) = (all.0[0].records(), &mut all.0[0]);
        node.stop();
        node.flip(1);
        node.remove_segment(4);
        node.start();
        node.disk.power_off_after(changes);
        all.attempt(0).await;
        all.0[0].lose_power();
        all.0[0].start();
        assert!(expected.starts_with(&all.0[0].consume(0).0), "after {changes} changes");
        assert_eq!((all.repair().await, all.0[0].records()), (vec![], expected), "after {changes} changes");
    }
}

#[tokio::test]
async fn a_truncation_keeps_the_damage_below_it() {
    for end in 5..9 {
        let mut all = Replicas::with("delete", &unique(0..12));
        all.0[0].stop();
        all.0[0].is_in_sync = false;
        all.0[0].start();
        let (node, expected) = (&all.0[0], all.0[0].records());
        (5..7).for_each(|offset| node.flip(offset));
        node.check();
        let position = FetchedAt { epoch: EPOCH, offset: 12 };
        let truncated =
            truncate_by_epoch(&node.process().table, &node.replica(), position, LeaderEpoch(1), end, NOW);
        assert_eq!(
            (truncated, damaged(node)),
            (Ok(end), Vec::from_iter((end > 5).then_some((5, end.min(7)))))
        );
        node.append(&unique(end as usize..12));
        assert_eq!((all.repair().await, node.records()), (vec![], expected), "truncated to {end}");
    }
}

#[tokio::test]
async fn a_rewrite_is_dropped_if_its_segment_was_replaced() {
    let all = Replicas::with("compact", &format!("a=1 {} a=2 {}", unique(0..4), unique(4..12)));
    let replica = all.0[0].replica();
    let segment = replica.reader().view().sealed_segments().remove(0);
    let mut rewrite = replica.begin_rewrite(segment.clone()).unwrap().unwrap();
    replica
        .reader()
        .read_stored(segment)
        .unwrap()
        .batches
        .unwrap()
        .iter()
        .for_each(|batch| rewrite.push(batch).unwrap());
    all.0[0].compact(1);
    assert!(!replica.install_rewrite(&mut rewrite).unwrap());
    assert_eq!(all.0[0].records()[0], "1:u0=1");
}

#[tokio::test]
async fn a_disk_with_many_bad_sectors_goes_offline() {
    let replica = Replicas::with("delete", "a=1").0[0].replica();
    let mut recent = vec![];
    for count in 1..=10 {
        super::task::count_unreadable(&mut recent, &replica);
        assert_eq!(replica.dir().is_online(), count < 10);
    }
}
