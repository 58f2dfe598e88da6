//! The waits for a commit, and the logs that get one despite write caching.

use super::pair::{batch_at, truth};
use super::*;
use crate::partition::replica::{FetchedAt, LeaderOffsets};
use crate::partition::truncation;
use metadata::controller::OFFSETS_TOPIC;

/// A sole replica with these settings, whose commits are held.
fn held(disk: &Arc<FaultDisk>, configs: &[(&str, &str)]) -> BrokerProcess {
    let mut life = BrokerProcess::begin(disk);
    let configs = configs.iter().map(|(key, value)| set(key, value)).collect();
    life.reconciler.reconcile(image(1, &[created(TOPIC, 0), configs].concat()), NOW);
    life.pace(CommitPace::Held);
    life
}

#[test]
fn settings_decide_whether_producers_and_consumers_wait_for_the_commit() {
    let caching = ("drave.write.caching", "true");
    let cases = [
        (&[][..], Acks::All, true, false),
        (&[], Acks::Leader, false, false),
        (&[("flush.messages", "1000"), ("flush.ms", "1000")], Acks::All, true, false),
        (&[("flush.messages", "1")], Acks::Leader, true, false),
        (&[caching], Acks::All, false, true),
        (&[caching, ("flush.messages", "2")], Acks::All, false, true),
        (&[caching, ("flush.messages", "1")], Acks::Leader, true, false),
    ];
    for (configs, acks, waits, is_shown) in cases {
        let life = held(&Arc::new(FaultDisk::new(1)), configs);
        let replica = life.replica(TOPIC);
        let mut pending = replica.append(LeaderAppend { records: record("a"), acks }, NOW).unwrap().pending;
        assert_eq!(pending.as_mut().is_some_and(|wait| wait.now_or_never().is_none()), waits, "{configs:?}");
        assert_eq!(!read_all(&replica).is_empty(), is_shown, "{configs:?}");
        life.commit();
        assert!(pending.is_none_or(|wait| wait.now_or_never() == Some(Ok(()))), "{configs:?}");
        assert!(!read_all(&replica).is_empty(), "{configs:?}");
    }
}

#[test]
fn with_write_caching_only_a_flush_limit_starts_a_commit() {
    let limits = [("flush.messages", "1000", 1), ("flush.ms", "60000", 1), ("flush.ms", "60001", 0)];
    for (key, value, synced_end) in limits {
        let life = held(&Arc::new(FaultDisk::new(1)), &[("drave.write.caching", "true"), (key, value)]);
        append(&life.replica(TOPIC), "a").unwrap();
        life.commit();
        assert_eq!(life.replica(TOPIC).marked().recovery_point, synced_end, "{key}={value}");
    }
}

#[test]
fn internal_topics_ignore_write_caching() {
    let resource = image::ConfigResource::all_brokers();
    let caching = ConfigSet { resource, key: "drave.write.caching".into(), value: "true".into() };
    for (name, high_watermark) in [(OFFSETS_TOPIC, 0), ("_schemas", 0), ("orders", 1)] {
        let mut life = BrokerProcess::begin(&Arc::new(FaultDisk::new(1)));
        let changes = [placed(TOPIC, name, 1, 0), vec![Change::ConfigSet(caching.clone())]].concat();
        life.reconciler.reconcile(image(1, &changes), NOW);
        life.pace(CommitPace::Held);
        let mut batch = BatchBuilder::new(Compression::NONE);
        batch.push(NOW.wall.unix_ms(), Some(b"key"), Some(b"value"), &[]);
        let replica = life.replica(TOPIC);
        replica.append_as_coordinator(batch.finish().unwrap(), None, LeaderEpoch(0), NOW).unwrap();
        assert_eq!(replica.published_offsets().high_watermark, high_watermark, "{name}");
    }
}

#[test]
fn markers_ignore_write_caching() {
    let life = held(&Arc::new(FaultDisk::new(1)), &[("drave.write.caching", "true")]);
    let replica = life.replica(TOPIC);
    append(&replica, "before").unwrap();
    replica.append_marker(transactions::marker(0, false), None, NOW).unwrap();
    append(&replica, "after").unwrap();
    assert_eq!(replica.published_offsets().high_watermark, 1);
    life.commit();
    assert_eq!((replica.published_offsets().high_watermark, replica.marked().recovery_point), (3, 3));
}

#[test]
fn the_cached_records_of_a_killed_process_are_synced_before_they_are_served() {
    let disk = Arc::new(FaultDisk::new(9));
    append(&held(&disk, &[]).replica(TOPIC), "a").unwrap();
    let mut life = BrokerProcess::begin(&disk);
    life.pace(CommitPace::Held);
    life.reconciler.reconcile(image(2, &created(TOPIC, 1)), NOW);
    let marked = life.replica(TOPIC).marked();
    assert_eq!((marked.recovery_point, marked.high_watermark), (1, 1));
}

#[test]
fn maintenance_repeats_a_commit_that_lacked_descriptors() {
    let disk = Arc::new(FaultDisk::new(1));
    let life = held(&disk, &[]);
    let replica = life.replica(TOPIC);
    append(&replica, "a").unwrap();
    disk.set_max_open(0);
    life.commit();
    disk.heal();
    assert_eq!(replica.published_offsets().high_watermark, 0);
    maintenance_of(&life).round(NOW);
    assert_eq!(replica.published_offsets().high_watermark, 1);
    append(&replica, "b").unwrap();
    life.commit();
    assert_eq!(replica.published_offsets().high_watermark, 2);
}

/// The record that replaces a truncated one is not durable because that one was.
#[test]
fn a_truncation_takes_back_the_commit_of_its_records() {
    let mut life = BrokerProcess::begin(&Arc::new(FaultDisk::new(1)));
    life.reconciler.reconcile(truth(2, 0, &[2]).image(0), NOW);
    let replica = life.replica(TOPIC);
    let at = |epoch, offset| FetchedAt { epoch: LeaderEpoch(epoch), offset };
    let marks = LeaderOffsets { high_watermark: 0, log_start: 0 };
    let fetch = |at: FetchedAt| replica.append_fetched(at, &batch_at(at.offset), marks, NOW).unwrap();
    assert_eq!((fetch(at(0, 0)), fetch(at(0, 1))), (1, 2));
    life.pace(CommitPace::Held);
    fetch(at(0, 2));
    let begun = replica.begin_commit().unwrap();
    life.reconciler.reconcile(truth(3, 1, &[3]).image(1), NOW);
    truncation::truncate_by_epoch(&life.table, &replica, at(1, 3), LeaderEpoch(0), 1, NOW).unwrap();
    assert_eq!((fetch(at(1, 1)), fetch(at(1, 2))), (2, 3));
    drop(replica.end_commit(&begun));
    assert_eq!(replica.published_offsets().promised_end, 1);
    life.commit();
    assert_eq!(replica.published_offsets().promised_end, 3);
}

/// Producers of several partitions fill the journal many times, while a periodic sync runs now and then.
#[tokio::test]
async fn every_commit_ends_on_the_threads_of_the_committer() {
    let life = journal::with_topics(&Arc::new(FaultDisk::new(1)));
    life.pace(CommitPace::Threads);
    let produce = |replica: Arc<Replica>| async move {
        for nth in 0..100 {
            let records = record(&"x".repeat(if nth % 10 == 0 { 5000 } else { 1 }));
            if let Some(pending) =
                replica.append(LeaderAppend { records, acks: Acks::All }, NOW).unwrap().pending
            {
                if nth % 7 == 0 {
                    replica.sync().unwrap();
                }
                pending.await.unwrap();
            }
        }
    };
    let producers = futures_util::future::join_all(life.table.all().into_iter().map(produce));
    tokio::time::timeout(common::testing::hang_limit(), producers).await.expect("a commit has not ended");
}
