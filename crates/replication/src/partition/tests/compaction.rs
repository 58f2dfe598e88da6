//! The cleaner on a running broker.

use super::*;
use crate::partition::cleaner::LogCleaner;
use common::testing::{START, guard_at_start, until};
use metadata::change::ConfigSet;
use storage::batch::{batches, records};

fn with_policy(index: u64, policy: &str) -> Arc<MetadataImage> {
    let fast = ConfigSet {
        resource: image::ConfigResource::all_brokers(),
        key: "log.cleaner.backoff.ms".into(),
        value: "1".into(),
    };
    let settings = [
        set("cleanup.policy", policy),
        set("internal.segment.bytes", "300"),
        set("retention.bytes", "2000"),
        set("min.cleanable.dirty.ratio", "0"),
    ];
    image(index, &[created(TOPIC, 0), settings.into(), vec![Change::ConfigSet(fast)]].concat())
}

fn put(replica: &Arc<Replica>, key: &str, value: &str) {
    put_at(replica, key, value, NOW.wall);
}

fn put_at(replica: &Arc<Replica>, key: &str, value: &str, wall: Wall) {
    let mut batch = BatchBuilder::new(Compression::NONE);
    batch.push(wall.unix_ms(), Some(key.as_bytes()), Some(value.as_bytes()), &[]);
    let records = batch.finish().unwrap().to_bytes();
    replica.append(LeaderAppend { records, acks: Acks::Leader }, Now { wall, ..NOW }).unwrap();
}

/// Keys and values, in order.
fn entries(replica: &Replica) -> Vec<(String, String)> {
    let text = |bytes: Option<&[u8]>| String::from_utf8(bytes.unwrap().to_vec()).unwrap();
    let mut from = 0;
    let mut all = vec![];
    while let Some(slice) = replica.read_as_coordinator(from, Offset::MAX, 1).unwrap() {
        let batch = batches(&slice.read().unwrap().into()).next().unwrap().unwrap();
        from = batch.header.next_offset();
        let records = records(&batch, 1000).unwrap();
        all.extend(records.iter().map(Result::unwrap).map(|record| (text(record.key), text(record.value))));
    }
    all
}

#[tokio::test]
async fn the_cleaner_compacts_a_log_and_continues_after_a_restart() {
    let disk = Arc::new(FaultDisk::new(50));
    let mut life = BrokerProcess::begin(&disk);
    life.reconciler.reconcile(with_policy(1, "compact"), NOW);
    let replica = life.replica(TOPIC);
    put(&replica, "a", "only");
    (0..20).for_each(|nth| put(&replica, "b", &nth.to_string()));
    let (stop, stopping) = watch::channel(false);
    let running = tokio::spawn(LogCleaner::new(life.table.clone(), Clock::start(), stopping).run());
    until(|| replica.marked().compacted_end > 0).await;
    stop.send_replace(true);
    running.await.unwrap();
    let found = entries(&replica);
    let end = replica.marked().compacted_end;
    assert_eq!(found[0], ("a".into(), "only".into()));
    assert_eq!(found.last(), Some(&("b".into(), "19".into())));
    assert!(found.len() < 10, "{found:?}");
    let checkpointed = || life.dirs.all()[0].read_offsets(OffsetFile::Cleaner).unwrap().into_values();
    assert_eq!(checkpointed().count(), 0, "one compaction does not visit all logs");
    maintenance_of(&life).round(NOW);
    assert!(checkpointed().eq([end]));
    close(&life);
    drop((replica, life));

    let mut life = BrokerProcess::begin(&disk);
    life.reconciler.reconcile(with_policy(1, "compact"), NOW);
    assert_eq!((entries(&life.replica(TOPIC)), life.replica(TOPIC).marked().compacted_end), (found, end));
}

#[tokio::test]
async fn a_clock_jump_does_not_end_the_compaction_lag() {
    let mut life = BrokerProcess::begin(&Arc::new(FaultDisk::new(50)));
    let settings = vec![
        set("cleanup.policy", "compact"),
        set("internal.segment.bytes", "300"),
        set("min.compaction.lag.ms", "3600000"),
        set("min.cleanable.dirty.ratio", "0"),
    ];
    life.reconciler.reconcile(image(1, &[created(TOPIC, 0), settings].concat()), NOW);
    let replica = life.replica(TOPIC);
    (0..20).for_each(|_| put_at(&replica, "a", "old", START.wall.minus(Duration::from_hours(2))));
    (0..20).for_each(|_| put_at(&replica, "a", "fresh", START.wall));
    let (_stop, stopping) = watch::channel(false);
    tokio::spawn(LogCleaner::new(life.table.clone(), guard_at_start().clock(), stopping).run());
    until(|| replica.marked().compacted_end > 0).await;
    assert_eq!(entries(&replica).iter().filter(|(_, value)| value == "fresh").count(), 20);
}

#[tokio::test]
async fn the_cleaner_follows_the_cleanup_policy_of_an_open_log() {
    let disk = Arc::new(FaultDisk::new(50));
    let mut life = BrokerProcess::begin(&disk);
    life.reconciler.reconcile(with_policy(1, "delete"), NOW);
    let replica = life.replica(TOPIC);
    let (_stop, stopping) = watch::channel(false);
    tokio::spawn(LogCleaner::new(life.table.clone(), Clock::start(), stopping).run());
    for index in [2, 4] {
        let before = replica.marked().compacted_end;
        (0..20).for_each(|nth| put(&replica, "a", &nth.to_string()));
        life.reconciler.reconcile(with_policy(index, "compact"), NOW);
        until(|| replica.marked().compacted_end > before).await;
        life.reconciler.reconcile(with_policy(index + 1, "delete"), NOW);
        tokio::task::yield_now().await;
    }
}

#[test]
fn a_resigned_replica_begins_no_compaction() {
    let mut life = BrokerProcess::begin(&Arc::new(FaultDisk::new(50)));
    life.reconciler.reconcile(with_policy(1, "compact"), NOW);
    let replica = life.replica(TOPIC);
    (0..20).for_each(|nth| put(&replica, "a", &nth.to_string()));
    assert!(replica.compactable(NOW).unwrap().is_some());
    replica.step_down();
    assert!(replica.compactable(NOW).unwrap().is_none());
}

#[tokio::test]
async fn retention_cannot_void_every_round() {
    let mut life = BrokerProcess::begin(&Arc::new(FaultDisk::new(50)));
    life.reconciler.reconcile(with_policy(1, "compact,delete"), NOW);
    // A round reads the log twice, which takes about a second.
    life.table.cleaner_config().send_modify(|cleaner| cleaner.max_bytes_per_second = 3_000.0);
    let (replica, keys) = (life.replica(TOPIC), std::cell::Cell::new(0));
    let write_and_retain = || {
        (0..10).for_each(|_| put(&replica, &keys.replace(keys.get() + 1).to_string(), "value"));
        replica.sync().unwrap();
        replica.retain(NOW).unwrap().segments > 0
    };
    until(write_and_retain).await;
    let (_stop, stopping) = watch::channel(false);
    tokio::spawn(LogCleaner::new(life.table.clone(), Clock::start(), stopping).run());
    until(|| !write_and_retain()).await;
    let start = replica.published_offsets().log_start;
    until(|| replica.marked().compacted_end > start).await;
    until(write_and_retain).await;
}
