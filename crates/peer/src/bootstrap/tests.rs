//! Each case of the decision, and the pledge between two nodes that form a cluster at once.

use super::*;
use crate::controller_endpoints::ControllerEndpoint;
use crate::peer_client::tests::{keyed_request, respond};
use common::types::Uuid;
use metadata::MetadataMachine;
use std::path::Path;
use std::sync::Arc;
use storage::disk::Disk;
use storage::disk::fault::FaultDisk;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use transport::dialer::Dialers;

fn at(port: u16) -> HostPort {
    HostPort { host: "h".into(), port }
}

fn node(node: i32) -> Bootstrap {
    let controllers = (1..=3).map(|id| (Some(BrokerId(id)), at(id as u16))).collect();
    let directory = Uuid::nil();
    let listeners = vec![];
    let address = MemberAddress {
        node: BrokerId(node),
        at: at(node as u16),
        directory,
        is_controller: true,
        listeners,
    };
    let me = LocalMember { member: 100 + node as u64, address, listeners: vec![] };
    let disk = FaultDisk::new(1);
    disk.create_dir(Path::new("/meta")).unwrap();
    let pledge = Pledge::open(Arc::new(disk), Path::new("/meta")).unwrap();
    Bootstrap { me, cluster_id: None, existing_partition: None, controllers, pledge }
}

/// Nodes 1 and 2 answer that they are empty. When node 1 asks for the pledge, node 2 has granted it to another node.
#[tokio::test]
async fn a_cluster_is_not_formed_without_all_pledges() {
    let (requested, mut requests) = mpsc::channel(1);
    let mut first = node(1);
    for controller in &mut first.controllers[..2] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        controller.1 = HostPort { host: "127.0.0.1".into(), port: listener.local_addr().unwrap().port() };
        let description = encode(&empty(controller.0.unwrap().0).unwrap());
        let requested = requested.clone();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let description = description.clone();
                let requested = requested.clone();
                tokio::spawn(async move {
                    loop {
                        let (key, id, _) = keyed_request(&mut stream).await;
                        let pledged = encode(&PledgeResponse::To("1@elsewhere:1".into()));
                        respond(&mut stream, id, if key == PLEDGE { &pledged } else { &description }).await;
                        if key == PLEDGE {
                            requested.send(()).await.unwrap();
                        }
                    }
                });
            }
        });
    }
    first.controllers.truncate(2);
    first.me.address.at = first.controllers[0].1.clone();
    let settings = raft::QuorumSettings {
        executor: raft::DiskExecutor::Inline,
        ..raft::QuorumSettings::new(101, "/meta")
    };
    let (machine, _images) = MetadataMachine::new();
    let quorum = Quorum::start(settings, Arc::new(FaultDisk::new(1)), Box::new(machine), raft::NoPeers);
    let quorum = quorum.await.unwrap();
    let client = QuorumClient::new(101, Dialers::default());
    let asked_twice = async {
        requests.recv().await;
        requests.recv().await;
    };
    tokio::select! {
        result = first.run(&quorum, &client) => panic!("a cluster was formed: {result:?}"),
        () = asked_twice => assert!(quorum.is_empty()),
    }
}

#[test]
fn voters_whose_founder_is_lost_are_reported() {
    let voted = |node| Some(NodeDescription { has_log: true, ..empty(node).unwrap() });
    let reason = reason::never_formed(&[empty(1), voted(2), voted(3)]).unwrap();
    assert!(
        reason.starts_with("nodes 2, 3 voted for a controller that has not formed the cluster;"),
        "{reason}"
    );
    assert_eq!(reason::never_formed(&[empty(1), voted(2), leading(3, &[101, 102, 103])]), None);
    assert_eq!(reason::never_formed(&[empty(1), empty(2), None]), None);
}

#[test]
fn a_pledged_node_joins_no_other_cluster() {
    let second = node(2);
    let request = PledgeRequest { to: 102, from: 101, address: "1@h:1".into() };
    assert_eq!(second.pledge.grant(request, || true), PledgeResponse::Yes);
    let reason = second.reserve_pledge(&[None, None, leading(3, &[103])]).unwrap_err();
    assert!(reason.starts_with("2@h:2 has promised to join the cluster that 1@h:1 is forming;"), "{reason}");
    assert_eq!(second.reserve_pledge(&[None, None, leading(3, &[101, 103])]), Ok(()));
}

impl Bootstrap {
    fn step(&self, answers: &[Option<NodeDescription>]) -> Result<Step, BootstrapError> {
        let endpoint = |(node, at): &(Option<BrokerId>, HostPort)| ControllerEndpoint {
            node: *node,
            at: at.clone(),
            shared: None,
        };
        self.decide(&self.controllers.iter().map(endpoint).collect::<Vec<_>>(), answers)
    }
}

fn empty(node: i32) -> Option<NodeDescription> {
    Some(NodeDescription {
        node: BrokerId(node),
        member: 100 + node as u64,
        directory: Uuid::nil(),
        is_controller: true,
        cluster_id: None,
        has_log: false,
        leader: None,
        voters: vec![],
    })
}

fn leading(node: i32, voters: &[u64]) -> Option<NodeDescription> {
    let voters = voters.iter().map(|member| (*member, format!("{0}@h:{0}", member % 100))).collect();
    let cluster_id = Some("c".into());
    let member = 100 + node as u64;
    let directory = Uuid::nil();
    let is_controller = true;
    let leader = Some(member);
    Some(NodeDescription {
        node: BrokerId(node),
        member,
        directory,
        is_controller,
        cluster_id,
        has_log: true,
        leader,
        voters,
    })
}

#[test]
fn the_first_controller_forms_a_cluster_if_all_are_empty() {
    let all = BTreeMap::from([(101, "1@h:1".into()), (102, "2@h:2".into()), (103, "3@h:3".into())]);
    assert_eq!(node(1).step(&[empty(1), empty(2), empty(3)]), Ok(Step::Form(all)));
    let step = node(2).step(&[empty(1), empty(2), empty(3)]);
    assert_eq!(step, Ok(Step::Wait("node 1 at h:1 must form the cluster".into())));
    assert_eq!(node(1).step(&[empty(1), empty(2), None]), Ok(Step::Wait("no response from h:3".into())));
    assert!(matches!(node(4).step(&[empty(1), empty(2), empty(3)]), Ok(Step::Wait(_))));
}

#[test]
fn a_duplicate_node_id_prevents_a_new_cluster() {
    let duplicate = Some(NodeDescription { member: 999, ..empty(1).unwrap() });
    let Ok(Step::Wait(reason)) = node(1).step(&[duplicate, empty(2), empty(3)]) else { panic!("no wait") };
    assert!(reason.starts_with("another process, at h:1, also has node.id 1;"), "{reason}");
    let unnamed = Bootstrap { controllers: (1..=3).map(|id| (None, at(id))).collect(), ..node(1) };
    let duplicate = Some(NodeDescription { member: 999, ..empty(2).unwrap() });
    let Ok(Step::Wait(reason)) = unnamed.step(&[empty(1), empty(2), duplicate]) else { panic!("no wait") };
    assert!(reason.starts_with("another process, at h:3, also has node.id 2;"), "{reason}");
}

#[test]
fn bootstrap_servers_are_identified_by_their_answers() {
    let unnamed = |id: i32| {
        let controllers = (1..=3).map(|id| (None, at(id as u16))).collect();
        Bootstrap { controllers, ..node(id) }
    };
    let all = [empty(1), empty(2), empty(3)];
    let formed = BTreeMap::from([(101, "1@h:1".into()), (102, "2@h:2".into()), (103, "3@h:3".into())]);
    assert_eq!(unnamed(1).step(&all), Ok(Step::Form(formed)));
    assert!(matches!(unnamed(2).step(&all), Ok(Step::Wait(_))));
    assert!(matches!(unnamed(4).step(&all), Ok(Step::Wait(_))));
    let alone = Bootstrap { controllers: vec![(None, at(1))], ..node(1) };
    assert_eq!(alone.step(&[empty(1)]), Ok(Step::Form(BTreeMap::from([(101, "1@h:1".into())]))));
}

#[tokio::test(start_paused = true)]
async fn the_wrong_node_fails_the_start_only_if_it_keeps_answering() {
    let mut since = None;
    for (second, fails) in [(3, false), (2, false), (3, false), (3, true)] {
        let decided = node(1).step(&[empty(1), empty(second), None]);
        assert_eq!(await_right_node(decided, &mut since).is_err(), fails);
        tokio::time::advance(STALE_ADDRESS_TIMEOUT).await;
    }
}

#[test]
fn an_existing_cluster_is_joined() {
    let step = node(1).step(&[empty(1), leading(2, &[101, 102, 103]), empty(3)]);
    assert_eq!(step, Ok(Step::Wait("the quorum leader, 2@h:2, has not contacted this node yet".into())));
    let leaderless = Some(NodeDescription { leader: None, ..leading(2, &[101, 102, 103]).unwrap() });
    let step = node(1).step(&[empty(1), leaderless, empty(3)]);
    assert_eq!(step, Ok(Step::Wait("the controller quorum has no leader".into())));
    let wiped = node(1).step(&[empty(1), leading(2, &[199, 102, 103]), None]);
    assert_eq!(wiped, Ok(Step::Join("2@h:2".into())));
    let moved = Bootstrap {
        me: LocalMember { address: MemberAddress { at: at(7), ..node(1).me.address }, ..node(1).me },
        ..node(1)
    };
    let step = moved.step(&[empty(1), leading(2, &[101, 102, 103]), empty(3)]);
    assert_eq!(step, Ok(Step::Join("2@h:2".into())), "the leader has an old address of it");
}

#[test]
fn a_controller_with_a_duplicate_node_id_does_not_join() {
    let mut copy = node(2);
    copy.me.member = 999;
    let cluster = [leading(1, &[101, 102]), leading(2, &[101, 102]), None];
    let Ok(Step::Wait(reason)) = copy.step(&cluster) else { panic!("no wait") };
    assert!(reason.starts_with("another process, at h:2, also has node.id 2;"), "{reason}");
    let unasked = copy.voters_with_own_id(&[leading(1, &[101, 102]), None, None]);
    assert_eq!(unasked, BTreeMap::from([(102, "2@h:2".into())]), "it may be running there");
    copy.me.address.is_controller = false;
    assert_eq!(copy.step(&cluster), Ok(Step::Join("1@h:1".into())), "a broker beside a controller");
}

#[test]
fn a_cluster_without_a_majority_is_not_joined() {
    let old = leading(3, &[201, 202, 103]);
    let Ok(Step::Wait(reason)) = node(1).step(&[empty(1), empty(2), old.clone()]) else { panic!("no wait") };
    assert!(reason.starts_with("2 of 3 voters have lost their metadata"), "{reason}");
    let step = node(1).step(&[empty(1), None, old]);
    assert_eq!(step, Ok(Step::Join("3@h:3".into())), "node 2 may have its metadata");
}

#[test]
fn a_name_of_several_nodes_finds_a_cluster_but_forms_none() {
    let endpoint = |port| ControllerEndpoint { node: None, at: at(port), shared: Some(at(9093)) };
    let endpoints = [endpoint(1), endpoint(2)];
    for third in [empty(1), None] {
        let step = node(1).decide(&[endpoint(1), endpoint(2), endpoint(3)], &[empty(1), empty(2), third]);
        let Ok(Step::Wait(reason)) = step else { panic!("no wait") };
        assert!(reason.starts_with("h:9093 resolves to several nodes"), "{reason}");
    }
    let step = node(1).decide(&endpoints, &[empty(1), leading(2, &[102])]);
    assert_eq!(step, Ok(Step::Join("2@h:2".into())));
}

#[test]
fn a_node_with_several_addresses_under_its_name_is_one_voter() {
    let endpoint = |port| ControllerEndpoint { node: None, at: at(port), shared: Some(at(9093)) };
    let other = ControllerEndpoint { node: None, at: at(2), shared: None };
    let endpoints = [endpoint(1), endpoint(7), other];
    let formed = BTreeMap::from([(101, "1@h:1".into()), (102, "2@h:2".into())]);
    assert_eq!(node(1).decide(&endpoints, &[empty(1), empty(1), empty(2)]), Ok(Step::Form(formed)));
    let silent = node(1).decide(&endpoints, &[empty(1), None, empty(2)]);
    assert_eq!(silent, Ok(Step::Wait("no response from h:7 (h:9093)".into())));
    let step = node(1).decide(&endpoints[..2], &[empty(1), empty(1)]);
    let Ok(Step::Wait(reason)) = step else { panic!("no wait") };
    assert!(reason.starts_with("h:9093 resolves only to this node"), "{reason}");
    let mut third = node(3);
    third.controllers = vec![];
    let endpoints = [endpoint(1), endpoint(7), ControllerEndpoint { node: None, at: at(3), shared: None }];
    let step = third.decide(&endpoints, &[empty(1), empty(1), empty(3)]);
    assert_eq!(step, Ok(Step::Wait("node 1 at h:9093 must form the cluster".into())));
}

#[test]
fn a_leader_that_does_not_answer_is_reported() {
    let silent = reason::not_joined("2@h:2", None);
    assert_eq!(silent, "no response from the quorum leader, 2@h:2");
    assert_eq!(
        reason::not_joined("2@h:2", Some(&JoinQuorumResponse::Yes)),
        "the quorum leader, 2@h:2, has not contacted this node yet"
    );
}

#[test]
fn two_addresses_of_one_node_are_not_two_voters() {
    let endpoint = || ControllerEndpoint { node: None, at: at(1), shared: None };
    let step = node(1).decide(&[endpoint(), endpoint()], &[empty(1), empty(1)]);
    assert!(matches!(step, Ok(Step::Wait(_))), "{step:?}");
}

#[test]
fn a_node_without_the_controller_role_gets_no_vote() {
    let broker = |id| Some(NodeDescription { is_controller: false, ..empty(id).unwrap() });
    let refused = node(1).step(&[empty(1), broker(2), empty(3)]).unwrap_err().to_string();
    assert!(
        refused.starts_with("node 2 at h:2 is configured as a controller, but its process.roles is broker")
    );
    let mut alone = Bootstrap { controllers: vec![], ..node(1) };
    alone.me.address.is_controller = false;
    assert!(matches!(alone.step(&[]), Ok(Step::Wait(_))));
}

#[test]
fn a_node_of_another_cluster_is_an_error() {
    let mut ours = node(1);
    ours.cluster_id = Some("d".into());
    let refused = ours.step(&[empty(1), leading(2, &[102]), None]).unwrap_err().to_string();
    assert!(
        refused.starts_with("node 2 at h:2 belongs to cluster c, but this node belongs to cluster d;"),
        "{refused}"
    );
    let refused = node(1).step(&[empty(1), empty(3), None]).unwrap_err().to_string();
    assert!(refused.starts_with("controller.quorum.voters lists node 2 at h:2, but node 3"), "{refused}");
}
