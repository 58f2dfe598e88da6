//! Operations on a very large group: their cost must not grow with the number of members.

use super::command::{GroupCommand, GroupReply};
use super::driver::{Driver, config};
use crate::group::any::Group;
use crate::group::command::{ConsumerHeartbeat, Heartbeat, JoinGroup, LeaveGroup, LeavingMember, SyncGroup};
use crate::group::consumer::records::PartitionSet;
use crate::group::consumer::{JOIN_EPOCH, LEAVE_EPOCH};
use bytes::Bytes;
use common::types::ErrorCode;
use rustix::time::{ClockId, clock_gettime};
use std::time::Duration;

/// Takes a second or two. Quadratic costs would take minutes.
const MEMBERS: usize = 40_000;
const CPU_SECONDS_MAX: i64 = 20;

/// CPU time of this thread in seconds, which does not depend on the load of the machine.
fn thread_cpu_seconds() -> i64 {
    clock_gettime(ClockId::ThreadCPUTime).tv_sec
}

fn join(instance: String) -> GroupCommand {
    join_with(instance, Bytes::new())
}

fn join_with(instance: String, metadata: Bytes) -> GroupCommand {
    let join = JoinGroup {
        group: "g".into(),
        member: String::new(),
        instance: Some(instance.clone()),
        client_id: "c".into(),
        client_host: "/127.0.0.1".into(),
        session_timeout: Duration::from_secs(60),
        rebalance_timeout: Duration::from_secs(60),
        protocol_type: "consumer".into(),
        protocols: vec![("range".into(), metadata)],
        needs_member_id: true,
        can_skip_assignment: true,
        reason: None,
    };
    GroupCommand::Join(join, format!("{instance}-1"))
}

#[test]
fn joining_and_leaving_a_large_group_takes_linear_time() {
    let mut driver = Driver::new(config());
    let start = thread_cpu_seconds();
    let instances = || (0..MEMBERS).map(|at| format!("i{at}"));
    for instance in instances() {
        driver.command(join(instance));
    }
    let leaving = |instance| LeavingMember { member: String::new(), instance: Some(instance), reason: None };
    let leave = LeaveGroup { group: "g".into(), members: instances().map(leaving).collect() };
    let (ticket, outcome) = driver.command(GroupCommand::Leave(leave));
    let left = outcome.replies.into_iter().find(|(replied, _)| *replied == ticket);
    let Some((_, Some(GroupReply::Leave(Ok(left))))) = left else { panic!("no reply to LeaveGroup") };
    assert!(left.len() == MEMBERS && left.iter().all(|member| member.error.is_none()));
    let elapsed = thread_cpu_seconds() - start;
    assert!(elapsed < CPU_SECONDS_MAX, "used {elapsed} s of CPU time");
}

/// A heartbeat of the consumer protocol, from a client that gives up its partitions at once.
fn beat(member: usize, epoch: i32) -> GroupCommand {
    let joins = epoch == JOIN_EPOCH;
    GroupCommand::ConsumerHeartbeat(ConsumerHeartbeat {
        group: "g".into(),
        member: format!("m{member}"),
        epoch,
        rebalance_timeout_ms: joins.then_some(60_000),
        topics: joins.then(|| ["t1".to_owned()].into()),
        owned: Some(PartitionSet::new()),
        ..ConsumerHeartbeat::default()
    })
}

#[test]
fn a_large_group_of_the_consumer_protocol_takes_linear_time() {
    const MEMBERS: usize = 10_000;
    let mut driver = Driver::new(config());
    driver.set_topics(&[&format!("t1:{MEMBERS}")]);
    let start = thread_cpu_seconds();
    let mut epochs = vec![JOIN_EPOCH; MEMBERS];
    for _ in 0..3 {
        for (member, epoch) in epochs.iter_mut().enumerate() {
            let (_, outcome) = driver.command(beat(member, *epoch));
            match &outcome.replies[0].1 {
                Some(GroupReply::ConsumerHeartbeat(Ok(accepted))) => *epoch = accepted.epoch,
                other => panic!("{other:?}"),
            }
        }
        driver.now.mono = driver.now.mono.plus(Duration::from_secs(5));
    }
    let found = driver.machine.consumer("g").unwrap();
    assert!(
        found.epoch.epoch == found.target_epoch && epochs.iter().all(|epoch| *epoch == found.target_epoch)
    );
    (0..MEMBERS).for_each(|member| drop(driver.command(beat(member, LEAVE_EPOCH))));
    assert!(driver.machine.consumer("g").unwrap().is_empty());
    let elapsed = thread_cpu_seconds() - start;
    assert!(elapsed < CPU_SECONDS_MAX, "used {elapsed} s of CPU time");
}

/// A large group gets its next assignment up to a second after a change. Until then a member of the classic protocol
/// must not be told to join again: it would do so without a pause.
#[test]
fn a_classic_member_of_a_large_group_waits_for_the_next_assignment() {
    let mut driver = Driver::new(config());
    driver.set_topics(&["t1:200"]);
    (0..101).for_each(|member| drop(driver.command(beat(member, JOIN_EPOCH))));
    driver.now.mono = driver.now.mono.plus(Duration::from_secs(2));
    (101..103).for_each(|member| drop(driver.command(beat(member, JOIN_EPOCH))));
    // A subscription to t1, version 0.
    let subscription = Bytes::from_static(b"\0\0\0\0\0\x01\0\x02t1\xff\xff\xff\xff");
    let reply = |driver: &mut Driver, command| driver.command(command).1.replies.remove(0).1;
    let joined = match reply(&mut driver, join_with("i".into(), subscription)) {
        Some(GroupReply::Join(Ok(joined))) => joined,
        other => panic!("{other:?}"),
    };
    let member = joined.member.clone();
    let instance = Some("i".to_owned());
    let sync = SyncGroup {
        group: "g".into(),
        member: member.clone(),
        instance: instance.clone(),
        generation: joined.generation,
        protocol_type: None,
        protocol: None,
        assignments: vec![],
    };
    assert!(matches!(reply(&mut driver, GroupCommand::Sync(sync)), Some(GroupReply::Sync(Ok(_)))));
    let heartbeat = GroupCommand::Heartbeat(Heartbeat {
        group: "g".into(),
        member,
        instance,
        generation: joined.generation,
    });
    assert_eq!(reply(&mut driver, heartbeat.clone()), Some(GroupReply::Heartbeat(Ok(()))));
    driver.now.mono = driver.now.mono.plus(Duration::from_secs(1));
    let must_join = GroupReply::Heartbeat(Err(ErrorCode::RebalanceInProgress));
    assert_eq!(reply(&mut driver, heartbeat), Some(must_join));
}
