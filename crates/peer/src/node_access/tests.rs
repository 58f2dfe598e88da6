//! Controller 1 decides. Nodes 1 to 3 are voters, and the member id of a node is its node id.

use super::introduction::{Introduction, Round};
use super::*;
use crate::message::DescribeExtension;
use crate::peer_client::addressed_frame;
use crate::{COMMAND, RAFT};
use common::types::BrokerEpoch;
use std::collections::BTreeSet;
use std::net::Ipv4Addr;

struct Controller {
    access: NodeAccess,
    granted: Arc<Mutex<BTreeSet<String>>>,
    status: watch::Sender<QuorumStatus>,
}

fn member(node: u64) -> PeerMember {
    PeerMember { id: node, address: format!("{node}@h:1") }
}

fn peer(name: &str) -> ClientInfo {
    ClientInfo::new(1, (Ipv4Addr::LOCALHOST, 1).into(), "C".into()).identified_by(None, Some(name.into()))
}

fn request(key: i16, body: &[u8]) -> RequestFrame {
    RequestFrame::read(addressed_frame(key, 0, 1, None, body).slice(4..), Instant::now()).unwrap()
}

fn heartbeat(node: i32) -> RequestFrame {
    request(HEARTBEAT, &encode(&HeartbeatRequest { broker: BrokerId(node), epoch: BrokerEpoch(1) }))
}

fn answer(member: u64, name: &str, voters: &[&str]) -> (u64, Introduction) {
    let principal = |name: &str| PeerPrincipal::of(&peer(name));
    let voters = voters.iter().map(|name| principal(name)).collect();
    (member, Introduction { asking: principal("n1"), answering: Some(principal(name)), voters })
}

impl Controller {
    fn new(granted: &[&str]) -> Controller {
        let voters = (1..=3).map(|node| (node, member(node).address)).collect();
        let status =
            watch::Sender::new(QuorumStatus { node_id: 1, leader: Some(1), voters, ..Default::default() });
        let controller = Controller { access: NodeAccess::default(), granted: Arc::default(), status };
        let all = controller.granted.clone();
        let permits = move |principal: &str, _: &_, _: &str| all.lock().contains(principal);
        controller.access.enforce(Box::new(permits), controller.status.subscribe());
        controller.grant(granted);
        controller
    }

    fn grant(&self, names: &[&str]) {
        *self.granted.lock() = names.iter().map(|name| format!("User:{name}")).collect();
    }

    fn hear(&self, round: Round) {
        self.access.0.voters.lock().update(&self.status.borrow(), &round);
    }

    fn serves(&self, name: &str, request: &RequestFrame) -> bool {
        let is_served = self.access.check(&peer(name), request).is_ok();
        if !is_served {
            self.access.note_refused(&peer(name), claimed_node(request));
        }
        is_served
    }

    fn refused(&self) -> Vec<(i32, String)> {
        self.access.refused_nodes().into_iter().map(|(node, sender)| (node.0, sender.principal)).collect()
    }
}

#[test]
fn requests_and_metadata_follow_the_permission() {
    let controller = Controller::new(&["n4"]);
    assert!(controller.serves("n4", &heartbeat(4)));
    for (granted, is_member) in [(&["n4"][..], true), (&[], false), (&["n4"], true)] {
        controller.grant(granted);
        assert_eq!(controller.access.may_receive(&member(4)), is_member);
        assert_eq!(controller.serves("n4", &heartbeat(4)), is_member);
        assert_eq!(controller.serves("n4", &request(COMMAND, &[])), is_member);
        assert_eq!(controller.refused().is_empty(), is_member);
    }
}

#[test]
fn a_voter_keeps_all_but_its_heartbeats_until_it_is_removed() {
    let controller = Controller::new(&["n2"]);
    assert!(controller.serves("n2", &heartbeat(2)));
    controller.hear(Round { members: vec![answer(2, "n2", &[])], ..Round::default() });
    controller.grant(&[]);
    assert!(controller.serves("n2", &request(RAFT, &[])) && controller.serves("n2", &request(COMMAND, &[])));
    assert!(controller.access.check(&peer("n2"), &heartbeat(2)).unwrap_err().is_voter);
    assert!(controller.access.may_receive(&member(2)));
    assert!(!controller.serves("al", &request(RAFT, &[])));
    assert!(controller.access.expected_refusal().is_some());

    controller.status.send_modify(|status| status.learners.extend(status.voters.remove_entry(&2)));
    assert!(!controller.serves("n2", &request(RAFT, &[])) && !controller.access.may_receive(&member(2)));
}

#[test]
fn a_controller_that_is_behind_admits_the_voters_that_others_name() {
    let controller = Controller::new(&[]);
    let members = vec![answer(2, "n2", &["n5"]), answer(4, "observer", &["al"])];
    let round = |is_leader_silent| Round { members: members.clone(), configured: vec![], is_leader_silent };
    let admitted = || ["n2", "n5", "observer", "al"].map(|name| controller.access.admits(&peer(name)));
    controller.status.send_modify(|status| status.leader = Some(2));
    controller.hear(round(false));
    assert_eq!(admitted(), [true, false, false, false]);
    controller.hear(round(true));
    assert_eq!(admitted(), [true, true, false, false]);
    controller.status.send_modify(|status| status.leader = Some(5));
    controller.hear(round(false));
    assert_eq!(admitted(), [true, true, false, false], "it has not caught up yet");
}

#[test]
fn an_introduction_needs_no_permission_and_reveals_no_other_voter() {
    let controller = Controller::new(&[]);
    controller.hear(Round { members: vec![answer(2, "n2", &[])], ..Round::default() });
    let describe =
        DescribeNodeRequest { node: BrokerId(3), member: 3, address: "3@h:1".into(), cluster_id: None };
    assert!(
        controller
            .serves("al", &request(DESCRIBE_NODE, &encode(&(&describe, DescribeExtension::Introduction))))
    );
    assert!(!controller.serves("al", &request(DESCRIBE_NODE, &encode(&describe))));
    assert_eq!(controller.access.introduction(&peer("al"), 3, &controller.status.borrow()).voters, []);
}

#[test]
fn a_false_claim_neither_stops_a_node_nor_takes_its_name() {
    let controller = Controller::new(&["n4"]);
    assert!(controller.serves("n4", &heartbeat(4)) && !controller.serves("al", &heartbeat(4)));
    assert!(controller.access.may_receive(&member(4)) && !controller.access.is_revoked(BrokerId(4)));
    assert_eq!(controller.refused(), []);
    controller.grant(&[]);
    assert!(controller.access.is_revoked(BrokerId(4)));
    assert!(!controller.serves("n4", &heartbeat(4)));
    assert_eq!(controller.refused(), [(4, "User:n4".to_owned())]);
}

#[test]
fn an_observer_gets_no_metadata_before_it_has_shown_its_permission() {
    let controller = Controller::new(&["n4"]);
    assert!(!controller.access.may_receive(&member(4)));
    controller.access.note_permitted(&peer("n4"), &heartbeat(4));
    assert!(controller.access.may_receive(&member(4)));
}

#[tokio::test(start_paused = true)]
async fn a_lasting_refusal_is_logged_once_a_minute_and_expires() {
    let controller = Controller::new(&[]);
    let mut logged = vec![];
    for second in 0..130 {
        logged.extend(controller.access.note_refused(&peer("n4"), Some(BrokerId(4))).then_some(second));
        tokio::time::advance(Duration::from_secs(1)).await;
    }
    assert_eq!(logged, [0, 60, 120]);
    tokio::time::advance(REFUSAL_LIFETIME).await;
    assert_eq!(controller.refused(), []);
}

#[tokio::test(start_paused = true)]
async fn many_claims_of_one_user_fill_neither_the_memory_nor_the_log() {
    let access = Controller::new(&[]).access;
    let logged = (0..1000).filter(|node| access.note_refused(&peer("al"), Some(BrokerId(*node)))).count();
    assert_eq!([logged, access.0.senders.lock().refused.len()], [MAX_REFUSALS + 1; 2]);
}

#[tokio::test]
async fn a_node_ignores_the_refusal_of_a_controller_that_may_be_behind() {
    for (by, is_logged) in [(2, false), (1, true)] {
        let access = Controller::new(&[]).access;
        access.log_own_refusal(BrokerId(by), &refusal());
        assert_eq!(access.0.own_refusal_warning.lock().admit(access.now()), !is_logged);
    }
}

fn refusal() -> NodeRefusal {
    NodeRefusal { sender: PeerPrincipal::of(&peer("n4")), is_voter: false }
}

#[test]
fn no_release_takes_a_refusal_for_a_response() {
    let body = refusal().encode();
    assert_eq!(NodeRefusal::decode(&body), Some(refusal()));
    assert_eq!(decode::<crate::message::NodeDescription>(&body), None);
    assert_eq!(crate::message::decode_heartbeat_response(&body), None);
    assert_eq!(decode::<crate::message::JoinQuorumResponse>(&body), None);
}
