use super::*;
use crate::controller::scenarios::World;
use crate::controller::{ElectionWait, EndElectionWaits};

/// Three brokers with the partition t-0, which broker 1 leads.
fn cluster() -> World {
    let mut world = World::default();
    world.run("form cluster");
    start(&mut world, &[1, 2, 3], "");
    world.run("create-topics\n t assign=0:1,2,3 set:min.insync.replicas=2");
    world
}

/// The brokers register before any of them is unfenced.
fn start(world: &mut World, brokers: &[i32], options: &str) {
    brokers.iter().for_each(|id| _ = world.run(&format!("register {id} {options}")));
    brokers.iter().for_each(|id| _ = world.run(&format!("unfence {id}")));
}

fn partition(world: &World) -> &PartitionImage {
    world.topic("t").partition(0).unwrap()
}

/// Returns the leader afterwards.
fn report(world: &mut World, broker: i32, last_epoch: i32, offset: i64) -> Option<i32> {
    let broker = BrokerId(broker);
    let end = LogEnd { last_epoch: (last_epoch >= 0).then_some(LeaderEpoch(last_epoch)), offset };
    let log = ReportedLog {
        topic: world.topic("t").id,
        partition: 0,
        leader_epoch: partition(world).leader_epoch,
        end,
    };
    let broker_epoch = world.image.brokers.get(broker).unwrap().epoch;
    world.decide(ReportLogEnds { broker, broker_epoch, logs: vec![log] }).unwrap();
    partition(world).leader.map(|leader| leader.0)
}

#[test]
fn the_highest_epoch_and_then_the_highest_offset_leads() {
    for (evidence, unclean) in [("copied", false), ("as-of=0", false), ("copied", true)] {
        let mut world = cluster();
        world.run(&format!("alter-configs\n topic t set:unclean.leader.election.enable={unclean}"));
        start(&mut world, &[1, 2, 3], evidence);
        assert_eq!(report(&mut world, 1, 50, 100), None);
        assert_eq!(report(&mut world, 2, 50, 200), None);
        assert_eq!(report(&mut world, 3, 49, 900), Some(2));
        assert_eq!(partition(&world).leader_epoch, LeaderEpoch(51), "the logs are newer than the metadata");
        assert!(world.image.next_producer_id >= PRODUCER_ID_GAP);
        world.run("alter-partition 2\n t/0 isr=1,2,3");
        assert!(partition(&world).recovery.is_empty());
    }
}

#[test]
fn only_an_administrator_elects_while_a_replica_is_missing() {
    let mut world = cluster();
    world.run("fence 3");
    start(&mut world, &[2, 1], "copied");
    assert_eq!([report(&mut world, 1, 0, 100), report(&mut world, 2, 0, 200)], [None; 2]);
    world.run("elect-leaders unclean all");
    assert_eq!(partition(&world).leader, Some(BrokerId(2)));
    assert!(partition(&world).leader_epoch > LeaderEpoch(LEADER_EPOCH_GAP));
}

#[test]
fn a_replica_that_crashes_is_awaited_and_reports_again() {
    let mut world = cluster();
    start(&mut world, &[1, 2, 3], "copied");
    report(&mut world, 1, 0, 300);
    world.run("fence 1");
    assert_eq!([report(&mut world, 2, 0, 200), report(&mut world, 3, 0, 100)], [None; 2]);
    start(&mut world, &[1], "crashed");
    assert_eq!(report(&mut world, 1, 0, 150), Some(2));
}

#[test]
fn an_eligible_replica_that_was_not_restored_leads_without_reports() {
    let mut world = cluster();
    start(&mut world, &[1, 2], "copied");
    start(&mut world, &[3], "");
    assert_eq!(partition(&world).leader, Some(BrokerId(3)));
}

#[test]
fn the_logs_of_a_deleted_topic_are_compared_when_it_returns() {
    let mut world = cluster();
    world.run("delete-topics\n t");
    start(&mut world, &[1, 2, 3], "copied");
    world.run("restore-topics\n t");
    assert_eq!([report(&mut world, 1, 0, 100), report(&mut world, 2, 0, 200)], [None; 2]);
    assert_eq!(report(&mut world, 3, 0, 100), Some(2));
}

fn report_lost_tail(world: &mut World, broker: i32) {
    let broker = BrokerId(broker);
    let broker_epoch = world.image.brokers.get(broker).unwrap().epoch;
    let partitions = vec![TopicPartition { topic: world.topic("t").id, partition: 0 }];
    world.decide(ReportLostTails { broker, broker_epoch, partitions }).unwrap();
}

#[test]
fn a_last_leader_with_a_lost_tail_waits_for_an_eligible_replica() {
    let mut world = cluster();
    (1..=3).for_each(|id| _ = world.run(&format!("register {id}")));
    report_lost_tail(&mut world, 3);
    let reported = partition(&world).clone();
    report_lost_tail(&mut world, 3);
    assert_eq!(*partition(&world), reported);
    world.run("unfence 3");
    assert_eq!(partition(&world).leader, None);
    world.run("unfence 2");
    assert_eq!(partition(&world).leader, Some(BrokerId(2)));
}

#[test]
fn a_crashed_log_in_an_intact_directory_waits_for_an_eligible_replica() {
    let mut world = cluster();
    (1..=3).for_each(|id| _ = world.run(&format!("register {id}")));
    let broker = BrokerId(3);
    let broker_epoch = world.image.brokers.get(broker).unwrap().epoch;
    let partitions = vec![TopicPartition { topic: world.topic("t").id, partition: 0 }];
    world.decide(ReportCrashedLogs { broker, broker_epoch, partitions }).unwrap();
    world.run("unfence 3");
    assert_eq!(partition(&world).leader, None);
    world.run("unfence 2");
    assert_eq!(partition(&world).leader, Some(BrokerId(2)));
}

#[test]
fn a_sole_replica_with_a_lost_tail_leads_after_reporting_its_log_end() {
    let mut world = World::default();
    world.run("form cluster");
    start(&mut world, &[1], "");
    world.run("create-topics\n t assign=0:1");
    world.run("register 1");
    report_lost_tail(&mut world, 1);
    assert_eq!(report(&mut world, 1, 0, 100), None);
    world.run("unfence 1");
    report_lost_tail(&mut world, 1);
    assert_eq!(partition(&world).leader, Some(BrokerId(1)));
    assert!(partition(&world).recovery.is_empty());
}

/// Broker 3 is the last leader.
fn after_power_failure() -> World {
    let mut world = cluster();
    start(&mut world, &[1, 2, 3], "crashed");
    world
}

fn end_wait(world: &mut World, broker: i32) -> Option<i32> {
    end(world, broker, ElectionWait::AbsentReplicas)
}

fn end(world: &mut World, broker: i32, wait: ElectionWait) -> Option<i32> {
    let broker = BrokerId(broker);
    let broker_epoch = world.image.brokers.get(broker).unwrap().epoch;
    let at = TopicPartition { topic: world.topic("t").id, partition: 0 };
    let partitions = vec![(at, partition(world).leader_epoch, wait)];
    world.decide(EndElectionWaits { broker, broker_epoch, partitions }).unwrap();
    partition(world).leader.map(|leader| leader.0)
}

#[test]
fn the_most_recent_log_leads_after_a_power_failure() {
    for (epoch, offset, leader) in [(0, 100, 2), (0, 2000, 3), (1, 100, 3), (-1, 3000, 3), (-1, 0, 2)] {
        let mut world = after_power_failure();
        assert_eq!([report(&mut world, 3, epoch, offset), report(&mut world, 1, 0, 1900)], [None; 2]);
        assert_eq!(report(&mut world, 2, 0, 2000), Some(leader));
        assert!(partition(&world).recovery.is_empty());
    }
}

#[test]
fn only_the_last_leader_ends_the_wait_for_absent_replicas() {
    let mut world = after_power_failure();
    world.run("fence 1");
    assert_eq!([report(&mut world, 2, 0, 200), end_wait(&mut world, 3)], [None; 2]);
    assert_eq!([report(&mut world, 3, 0, 100), end_wait(&mut world, 2)], [None; 2]);
    assert_eq!(end(&mut world, 3, ElectionWait::Reports), None);
    assert_eq!(end_wait(&mut world, 3), Some(2));
}

#[test]
fn a_later_epoch_is_reported_again_after_the_last_leader() {
    let mut world = after_power_failure();
    assert_eq!([(1, 1), (2, 0), (3, 0)].map(|(id, epoch)| report(&mut world, id, epoch, 100)), [None; 3]);
    assert_eq!(report(&mut world, 1, 0, 90), Some(3));
}

#[test]
fn an_unclean_election_takes_the_most_recent_log_without_the_last_leader() {
    for command in
        ["elect-leaders unclean all", "alter-configs\n topic t set:unclean.leader.election.enable=true"]
    {
        let mut world = cluster();
        start(&mut world, &[1, 2], "crashed");
        world.run("fence 3");
        assert_eq!([report(&mut world, 1, 0, 100), report(&mut world, 2, 0, 200)], [None; 2]);
        world.run(command);
        assert_eq!(partition(&world).leader, Some(BrokerId(2)));
    }
}

fn with_unclean_elections() -> World {
    let mut world = cluster();
    world.run("alter-configs\n topic t set:unclean.leader.election.enable=true");
    world
}

#[test]
fn unclean_elections_compare_the_logs_of_replicas_that_start_together() {
    let mut world = with_unclean_elections();
    world.run("register 2 crashed");
    start(&mut world, &[1, 3], "crashed");
    assert_eq!([(3, 100), (1, 1900), (2, 2000)].map(|(id, end)| report(&mut world, id, 0, end)), [None; 3]);
    world.run("unfence 2");
    assert_eq!(partition(&world).leader, Some(BrokerId(2)));
}

#[test]
fn any_available_replica_ends_the_wait_of_an_unclean_election() {
    let mut world = with_unclean_elections();
    start(&mut world, &[1, 2, 3], "crashed");
    world.run("fence 3");
    assert_eq!([report(&mut world, 1, 0, 100), report(&mut world, 2, 0, 2000)], [None; 2]);
    assert_eq!([3, 1].map(|id| end(&mut world, id, ElectionWait::Reports)), [None, Some(2)]);
}
