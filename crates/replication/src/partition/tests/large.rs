//! Topics with many partitions, which take several batches to create and delete.

use super::*;

const LARGE: Uuid = Uuid::from_u128(90);

/// A topic with `partitions` partitions, all led by this broker.
pub fn large(id: Uuid, partitions: i32) -> Vec<Change> {
    let mut changes = placed(id, "large", 1, 0);
    let Some(Change::PartitionChanged(PartitionChanged { partition, .. })) = changes.pop() else {
        unreachable!("a partition comes last")
    };
    changes.extend((0..partitions).map(|index| {
        let partition = PartitionImage { index, ..partition.clone() };
        Change::PartitionChanged(PartitionChanged { topic: id, partition })
    }));
    changes
}

#[test]
fn leadership_does_not_wait_for_the_creation_or_deletion_of_large_topics() {
    let mut life = BrokerProcess::begin(&Arc::new(FaultDisk::new(50)));
    let others = |epoch| placed(OTHER, "others", 1, epoch);
    life.reconciler.reconcile(image(1, &others(0)), NOW);
    let created = large(LARGE, 140);
    let recreated = [created.clone(), vec![deleted(LARGE)], large(Uuid::from_u128(91), 140)].concat();
    for (index, changes) in [(2, created), (4, recreated)] {
        life.reconciler.reconcile(image(index, &[&changes[..], &others(0)].concat()), NOW);
        let newest = image(index + 1, &[changes, others(index as i32)].concat());
        life.reconciler.reconcile(newest.clone(), NOW);
        assert_eq!(life.replica(OTHER).published_offsets().leader_epoch.0, index as i32);
        assert!(life.table.roles_assigned(index + 1).now_or_never().is_some());
        assert!(life.table.caught_up(index).now_or_never().is_none(), "some logs are not open yet");
        while life.reconciler.has_more() {
            life.reconciler.reconcile(newest.clone(), NOW);
        }
        assert!(life.table.caught_up(index + 1).now_or_never().is_some());
        assert!(life.table.all().iter().all(|replica| replica.published_offsets().leads));
        assert_eq!(life.table.all().len(), 141);
    }
}

#[test]
fn a_power_cut_during_the_deletion_of_a_large_topic_restores_no_partition() {
    for seed in 0..20 {
        let disk = Arc::new(FaultDisk::new(seed));
        let mut life = BrokerProcess::begin(&disk);
        life.reconciler.reconcile(image(1, &large(LARGE, 80)), NOW);
        let gone = image(2, &[large(LARGE, 80), vec![deleted(LARGE)]].concat());
        assert!(
            life.reconciler.reconcile(gone.clone(), NOW).topics.is_empty(),
            "some directories are not renamed yet"
        );
        drop(life);
        disk.crash();
        let mut life = BrokerProcess::begin(&disk);
        assert_eq!(life.reconciler.reconcile(gone, NOW).topics, [LARGE]);
        drop(life);
        disk.crash();
        let names = BrokerProcess::begin(&disk).names();
        assert!(names.len() == 80 && names.iter().all(|name| name.ends_with("-delete")), "{names:?}");
    }
}

#[global_allocator]
static ALLOCATOR: storage::testing::MeasuringAllocator = storage::testing::MeasuringAllocator;

#[test]
fn one_setting_costs_the_same_among_ten_times_the_topics() {
    let retention = |name: &str, ms: &str| {
        let resource = image::ConfigResource::topic(name);
        Change::ConfigSet(ConfigSet { resource, key: "retention.ms".into(), value: ms.into() })
    };
    let [small, large] = [20, 200].map(|size| {
        let topic =
            |n| [placed(Uuid::from_u128(n), &format!("t{n}"), 1, 0), vec![retention(&format!("t{n}"), "9")]];
        let before = image(1, &Vec::from_iter((1..=size).flat_map(topic)).concat());
        let mut after = MetadataImage::clone(&before);
        after.apply_all(&[retention("t1", "5")]).unwrap();
        let mut life = BrokerProcess::begin(&Arc::new(FaultDisk::new(50)));
        life.reconciler.reconcile(before, NOW);
        ALLOCATOR.allocations(|| drop(life.reconciler.reconcile(Arc::new(after), NOW)))
    });
    assert!(large <= small + small / 10, "{small} and {large} allocations");
}
