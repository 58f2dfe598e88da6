//! The identity of a node: in its files, towards other nodes, and after its disk is replaced.

use crate::fixtures::http::get;
use crate::fixtures::user::User;
use crate::support::broker::Broker;
use crate::support::cluster::{BOTH, Cluster};
use crate::support::port::Port;
use crate::support::process::wait_until;
use crate::support::quorum::{directory, until};
use crate::support::wire::Wire;
use common::testing::hang_limit;
use common::types::BrokerId;
use std::fs;
use transport::wire::deadline;
use transport::wire::node_identity::NodeIdentity;

#[test]
fn each_listener_refuses_requests_for_other_nodes() {
    const API_VERSIONS: &[u8] = &[0, 18, 0, 3, 0, 0, 0, 1, 0xff, 0xff];
    let mut cluster = Cluster::start(1, &[]);
    for address in [cluster.node(1).address(), cluster.controller(1)] {
        for (node, cluster_id, is_refused) in [(1, None, false), (2, None, true), (1, Some("other"), true)] {
            let (to, mut wire) = (NodeIdentity::new(BrokerId(node), cluster_id), Wire::connect(&address));
            wire.frame(&[API_VERSIONS, &to.tagged_fields(), b"\x02a\x02b\0"].concat()).unwrap();
            assert_eq!(NodeIdentity::in_refusal(&wire.receive().unwrap()).is_some(), is_refused, "{to}");
        }
    }
}

#[test]
fn each_listener_refuses_requests_of_nodes_after_their_deadline() {
    let mut cluster = Cluster::start(1, &[]);
    let to = NodeIdentity::new(BrokerId(1), None);
    for address in [cluster.node(1).address(), cluster.controller(1)] {
        let mut wire = Wire::connect(&address);
        let mut refusal = |correlation_id: i32, fields: &[u8]| {
            let header = [&[0, 18, 0, 3], &correlation_id.to_be_bytes()[..], &[0xff, 0xff], fields].concat();
            wire.frame(&[&header[..], b"\x02a\x02b\0"].concat()).unwrap();
            deadline::age_in_refusal(&wire.receive().unwrap())
        };
        let age = refusal(deadline::asking_for_age(1), &to.tagged_fields()).expect("the age");
        assert!(refusal(2, &deadline::tagged_fields(&to, age)) >= Some(age));
        assert_eq!(refusal(3, &deadline::tagged_fields(&to, age + hang_limit())), None);
    }
}

#[test]
fn followers_report_a_leader_whose_address_leads_to_another_node() {
    let mut cluster = Cluster::prepared(&[BOTH; 2], &[]);
    let address = cluster.node(1).address();
    cluster.node(2).set("advertised.listeners", &format!("PLAINTEXT://{address}"));
    cluster.begin();
    let user = User::of(&address);
    user.await_text("node list", &format!("2\t{address}"));
    user.drave("topic create orders -p 2 -r 2");
    cluster.node(1).await_log(&format!("answered at {address} instead of node 2"));
}

#[test]
fn damaged_identity_files_are_reported_with_the_right_value() {
    let mut broker = Broker::start(&[]);
    let (user, data) = (User::of(&broker.address()), broker.data());
    // Earlier releases write no checksum.
    let properties = fs::read_to_string(data.join("meta.properties")).unwrap();
    fs::write(data.join("meta.properties"), properties.split_once('#').unwrap().0).unwrap();
    broker.restart();
    let member_id = "drave-metadata/raft-node.id";
    for (name, key) in
        [("meta.properties", "directory.id="), ("meta.properties", "cluster.id="), (member_id, "")]
    {
        let intact = fs::read_to_string(data.join(name)).unwrap();
        let value = intact.lines().find_map(|line| line.strip_prefix(key)).unwrap();
        let wrong = format!("{}{}", if value.starts_with('1') { 2 } else { 1 }, &value[1..]);
        fs::write(data.join(name), intact.replacen(value, &wrong, 1)).unwrap();
        let running = user.drave("check").out;
        broker.terminate();
        let stopped = user.drave(&format!("check --dir {}", data.display())).out;
        broker.begin();
        assert!(!broker.await_end().success());
        for report in [running, stopped, broker.log()] {
            assert!(report.lines().any(|line| line.contains(name) && line.contains(value)), "{report}");
        }
        fs::write(data.join(name), intact).unwrap();
        broker.restart();
    }
    broker.terminate();
    fs::remove_file(data.join(member_id)).unwrap();
    broker.begin();
    assert!(!broker.await_end().success() && !data.join(member_id).exists());
    assert!(broker.log().contains("raft-node.id: the file is missing"));
}

#[test]
fn a_replaced_voter_is_ready_once_it_votes_although_a_partition_is_lost() {
    let mut cluster = Cluster::start(3, &[("controller.quorum.auto.join.enable", "true")]);
    let (user, port) = (User::of(&cluster.bootstrap()), Port::reserve());
    // A command times out if the controllers hold an election, and may have taken effect nonetheless.
    wait_until("the topic exists", || {
        user.drave("topic create scratch -p 1 -r 1");
        user.drave("topic show scratch").status.success()
    });
    user.await_success("partition move scratch 0 --to 3 --yes");
    let lost = until(&mut cluster, 1, "its vote", |quorum| directory(&quorum.voters, 3));
    cluster.wipe(3, 1);
    cluster.node(3).set("drave.http.listeners", &format!("127.0.0.1:{}", port.number()));
    cluster.node(3).restart();
    let is_ready = || get(port.number(), "/health/ready").is_some_and(|(status, _)| status.contains("200"));
    wait_until("the node is ready", is_ready);
    let voters = until(&mut cluster, 1, "the voters", |quorum| Some(quorum.voters.clone()));
    assert!(voters.len() == 3 && !voters.contains(&(3, lost)), "{voters:?}");
}
