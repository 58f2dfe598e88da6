//! New partitions on a disk that fails while they are created.

use super::*;
use storage::checkpoint::read_topic_id;

/// Few partitions, and enough to create them together.
const COUNTS: [i32; 2] = [3, 17];

fn topic(partitions: i32) -> Arc<MetadataImage> {
    image(1, &large::large(TOPIC, partitions))
}

/// The topic ids of the partition directories.
fn topic_ids(disk: &Arc<FaultDisk>) -> Vec<Option<Uuid>> {
    let partitions = BrokerProcess::begin(disk).dirs.all()[0].partitions().unwrap();
    partitions.iter().map(|dir| read_topic_id(&**disk, &dir.path).unwrap()).collect()
}

/// Creates the topic on a new disk whose power fails after `steps` changes. Returns the number of changes.
fn create(disk: &Arc<FaultDisk>, partitions: i32, steps: u64) -> u64 {
    let mut life = BrokerProcess::begin(disk);
    let begun = disk.changes();
    disk.power_off_after(steps);
    life.reconciler.reconcile(topic(partitions), NOW);
    disk.changes() - begun
}

#[test]
fn a_topic_opens_after_a_power_cut_at_any_step_of_its_creation() {
    for partitions in COUNTS {
        let all = create(&Arc::new(FaultDisk::new(0)), partitions, u64::MAX);
        for steps in 0..=all {
            let disk = Arc::new(FaultDisk::new(steps));
            create(&disk, partitions, steps);
            disk.crash();
            let mut life = BrokerProcess::begin(&disk);
            life.reconciler.reconcile(topic(partitions), NOW);
            let replicas = life.table.all();
            assert_eq!(replicas.len(), partitions as usize, "power cut after {steps} of {all} steps");
            assert!(replicas.iter().all(|replica| append(replica, "a") == Ok(0)));
        }
    }
}

/// A creation that fails is repeated, and must not take a name for durable that the first attempt left.
#[test]
fn created_partitions_are_durable_even_if_the_first_attempt_failed() {
    for partitions in COUNTS {
        for op in [Op::CreateDir, Op::Open, Op::Write, Op::Sync, Op::Rename, Op::SyncDir] {
            for nth in 1..=4 {
                let disk = Arc::new(FaultDisk::new(nth));
                let mut life = BrokerProcess::begin(&disk);
                disk.inject(Fault { when: When::Nth(nth), ..fault(op, "/data/large-0", Errno::MFILE) });
                disk.inject(Fault { when: When::Nth(nth), ..fault(op, "/data", Errno::MFILE) });
                while life.table.all().len() < partitions as usize {
                    life.reconciler.reconcile(topic(partitions), NOW);
                }
                drop(life);
                disk.crash();
                assert_eq!(topic_ids(&disk), vec![Some(TOPIC); partitions as usize], "{op:?} {nth}");
            }
        }
    }
}

/// A sync of the file system also reports errors of other programs.
#[test]
fn a_failed_sync_of_the_file_system_does_not_take_the_log_directory_offline() {
    let [_, many] = COUNTS;
    let disk = Arc::new(FaultDisk::new(1));
    let mut life = BrokerProcess::begin(&disk);
    disk.inject(Fault { when: When::Nth(1), ..fault(Op::SyncDir, "/data", Errno::IO) });
    life.reconciler.reconcile(topic(many), NOW);
    assert!(life.dirs.all()[0].is_online());
    assert_eq!(life.table.all().len(), many as usize);
    drop(life);
    disk.crash();
    assert_eq!(topic_ids(&disk), vec![Some(TOPIC); many as usize]);
}
