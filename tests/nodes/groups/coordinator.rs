//! A group coordinator fails: its members stay in their generation, and the committed offsets survive.

use crate::fixtures::admin::coordinator;
use crate::support::broker::Broker;
use crate::support::cluster::Cluster;
use crate::support::process::{poll, wait_until};
use crate::support::wire::{Wire, text};
use bytes::Bytes;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::StrBytes;
use std::time::{Duration, Instant};

/// Longer than any acknowledgement takes, shorter than the failure detector's timeout.
const READ_TIMEOUT: Duration = Duration::from_millis(500);
const TOPIC: &str = "orders";
const GROUP: &str = "readers";
/// Errors of a coordinator that does not serve the group yet, or no longer.
const COORDINATOR_ERRORS: [i16; 3] = [14, 15, 16];
const REBALANCE_IN_PROGRESS: i16 = 27;
const COMMIT_VERSION: i16 = 8;

/// librdkafka's `committed()` does not retry NOT_COORDINATOR.
#[test]
fn the_first_offset_fetch_waits_for_its_coordinator() {
    const LOAD_TIMEOUT: Duration = Duration::from_secs(1);
    let broker = Broker::start(&[]);
    let mut wire = Wire::connect(&broker.address());
    let find = FindCoordinatorRequest::default().with_key(text(GROUP));
    wait_until("the group has a coordinator", || wire.call(3, &find).error_code == 0);
    let sent = Instant::now();
    let code = wire.call(7, &OffsetFetchRequest::default().with_group_id(group())).error_code;
    assert!(code == 0 || sent.elapsed() >= LOAD_TIMEOUT, "error {code} without waiting");
}

#[test]
fn members_and_committed_offsets_survive_their_coordinator() {
    let mut cluster = Cluster::start(3, &[("offsets.topic.num.partitions", "3")]);
    Wire::connect(&cluster.node(1).address()).create_topic(TOPIC, 1);
    let dies = coordinator(&mut cluster, GROUP, 1, 0);
    let [first, second] = form_generation(&cluster.node(dies).address());
    let mut wire = Wire::connect(&cluster.node(dies).address());
    let mut acknowledged = 0;
    for offset in 1..=20 {
        assert_eq!(first.commit(&mut wire, offset), 0);
        acknowledged = offset;
    }
    let others = [dies % 3 + 1, (dies + 1) % 3 + 1];
    // From here on only the coordinator gets the commits. Of several, only the first may be in flight to the
    // followers.
    others.iter().for_each(|other| cluster.node(*other).pause());
    wire.socket.set_read_timeout(Some(READ_TIMEOUT)).unwrap();
    while acknowledged < 30 && matches!(first.try_commit(&mut wire, acknowledged + 1), Ok(0)) {
        acknowledged += 1;
    }
    cluster.node(dies).kill9();
    others.iter().for_each(|other| cluster.node(*other).resume());

    let now = coordinator(&mut cluster, GROUP, others[0], dies);
    let mut wire = Wire::connect(&cluster.node(now).address());
    for (member, assignment) in [(&first, "for first"), (&second, "for second")] {
        let code =
            poll(|| Some(member.heartbeat(&mut wire)).filter(|code| !COORDINATOR_ERRORS.contains(code)));
        assert_eq!(code, Some(0), "heartbeat in generation {}", member.generation);
        assert_eq!(member.sync(&mut wire, vec![]), assignment.as_bytes());
    }
    let kept = committed(&mut wire);
    // The commit without a response may have been kept too.
    assert!(
        (acknowledged..=acknowledged + 1).contains(&kept),
        "committed offset {kept}, but {acknowledged} was acknowledged"
    );
    // Until the other replica is in sync again, the coordinator cannot commit.
    let code = poll(|| Some(second.commit(&mut wire, 40)).filter(|code| !COORDINATOR_ERRORS.contains(code)));
    assert_eq!(code, Some(0));
    cluster.node(dies).restart();
    cluster.until_whole();
    assert_eq!((first.heartbeat(&mut wire), committed(&mut wire)), (0, 40));
}

/// Committed offset of the group.
fn committed(wire: &mut Wire) -> i64 {
    let asked =
        OffsetFetchRequestTopics::default().with_name(TopicName(text(TOPIC))).with_partition_indexes(vec![0]);
    let asked = OffsetFetchRequestGroup::default().with_group_id(group()).with_topics(Some(vec![asked]));
    let request = OffsetFetchRequest::default().with_groups(vec![asked]);
    let answer = poll(|| {
        Some(wire.call(8, &request))
            .filter(|answer| !COORDINATOR_ERRORS.contains(&answer.groups[0].error_code))
    });
    let answer = answer.expect("a coordinator");
    assert_eq!(answer.groups[0].error_code, 0);
    answer.groups[0].topics[0].partitions[0].committed_offset
}

fn group() -> GroupId {
    GroupId(text(GROUP))
}

struct Member {
    id: StrBytes,
    generation: i32,
}

/// Two members of one generation. The first is the leader and has assigned both parts.
fn form_generation(address: &str) -> [Member; 2] {
    let mut wire = Wire::connect(address);
    let first = Member::join(&mut wire, "");
    let (first, second) = std::thread::scope(|scope| {
        let second = scope.spawn(|| Member::join(&mut Wire::connect(address), ""));
        let rejoins = poll(|| (first.heartbeat(&mut wire) == REBALANCE_IN_PROGRESS).then_some(()));
        assert!(rejoins.is_some(), "the first member gets no rebalance");
        (Member::join(&mut wire, &first.id), second.join().unwrap())
    });
    let part = |member: &Member, part: &'static str| {
        SyncGroupRequestAssignment::default()
            .with_member_id(member.id.clone())
            .with_assignment(Bytes::from_static(part.as_bytes()))
    };
    let parts = vec![part(&first, "for first"), part(&second, "for second")];
    first.sync(&mut wire, parts);
    second.sync(&mut wire, vec![]);
    [first, second]
}

impl Member {
    /// Joins as the member `id`, or as a new one.
    fn join(wire: &mut Wire, id: &str) -> Member {
        let protocol = JoinGroupRequestProtocol::default()
            .with_name(text("range"))
            .with_metadata(Bytes::from_static(b"subscription"));
        let request = JoinGroupRequest::default()
            .with_group_id(group())
            .with_member_id(text(id))
            .with_session_timeout_ms(300_000)
            .with_rebalance_timeout_ms(300_000)
            .with_protocol_type(text("consumer"))
            .with_protocols(vec![protocol]);
        // This version accepts new members without a member id.
        let joined = poll(|| {
            Some(wire.call(3, &request)).filter(|answer| !COORDINATOR_ERRORS.contains(&answer.error_code))
        });
        let joined = joined.expect("a coordinator");
        assert_eq!(joined.error_code, 0);
        Member { id: joined.member_id, generation: joined.generation_id }
    }

    fn sync(&self, wire: &mut Wire, assignments: Vec<SyncGroupRequestAssignment>) -> Bytes {
        let request = SyncGroupRequest::default()
            .with_group_id(group())
            .with_member_id(self.id.clone())
            .with_generation_id(self.generation)
            .with_assignments(assignments);
        let answer = poll(|| {
            Some(wire.call(3, &request)).filter(|answer| !COORDINATOR_ERRORS.contains(&answer.error_code))
        });
        let answer = answer.expect("a coordinator");
        assert_eq!(answer.error_code, 0);
        answer.assignment
    }

    fn heartbeat(&self, wire: &mut Wire) -> i16 {
        let request = HeartbeatRequest::default()
            .with_group_id(group())
            .with_member_id(self.id.clone())
            .with_generation_id(self.generation);
        wire.call(3, &request).error_code
    }

    fn commit(&self, wire: &mut Wire, offset: i64) -> i16 {
        self.try_commit(wire, offset).expect("the connection stays open")
    }

    fn try_commit(&self, wire: &mut Wire, offset: i64) -> std::io::Result<i16> {
        let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
        let topic = OffsetCommitRequestTopic::default()
            .with_name(TopicName(text(TOPIC)))
            .with_partitions(vec![partition]);
        let request = OffsetCommitRequest::default()
            .with_group_id(group())
            .with_generation_id_or_member_epoch(self.generation)
            .with_member_id(self.id.clone())
            .with_topics(vec![topic]);
        Ok(wire.try_call(COMMIT_VERSION, &request)?.topics[0].partitions[0].error_code)
    }
}
