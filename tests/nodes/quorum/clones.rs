//! Restored copies of a cluster's directories run at other addresses.

use crate::fixtures::http::get;
use crate::fixtures::user::User;
use crate::support::cluster::{BOTH, BROKER, Cluster};
use crate::support::port::Port;
use crate::support::process::{run, wait_until};
use crate::support::quorum::until;
use std::io::Read;
use std::net::TcpListener;
use std::process::Command;

const MARKER: &str = "drave-metadata/moved-copy";

fn copy(from: &mut Cluster, to: &mut Cluster, id: i32) {
    run(Command::new("cp").arg("-a").args([from.node(id).data(), to.node(id).data()]), b"").ok();
}

fn mark(cluster: &mut Cluster, id: i32, event: &str) {
    User::of("").drave(&format!("node mark {event} {}", cluster.node(id).data().display())).ok();
}

/// Shows the request of a caller, which names the node and the cluster that it is meant for.
fn assert_never_called(original: &TcpListener) {
    original.set_nonblocking(true).unwrap();
    let Ok((mut caller, _)) = original.accept() else { return };
    caller.set_nonblocking(true).unwrap();
    let mut request = vec![];
    // Fails after the bytes that have arrived, if the connection is still open.
    let _ = caller.read_to_end(&mut request);
    panic!("the clone has called {original:?}: {}", request.escape_ascii());
}

/// Otherwise the nodes of another test could be taken for the clone.
#[test]
fn a_released_port_is_not_the_next_to_be_reserved() {
    let released = Port::reserve().number();
    assert_ne!(Port::reserve().number(), released);
}

/// The broker has no copy, so its address stays in the clone's log.
#[test]
fn a_clone_forms_its_own_cluster_and_never_calls_the_original() {
    let roles = [BOTH, BOTH, BOTH, BROKER];
    let mut original = Cluster::of(&roles, &[]);
    User::of(&original.bootstrap()).drave("topic create orders -r 3").ok();
    original.until_whole();
    (1..=4).for_each(|id| original.node(id).kill9());
    let mut addresses = Vec::from_iter((1..=3).map(|id| original.controller(id)));
    addresses.push(original.node(4).address());
    let listeners = Vec::from_iter(addresses.iter().map(|at| TcpListener::bind(at).unwrap()));

    let mut clone = Cluster::prepared(&roles[..3], &[]);
    (1..=3).for_each(|id| copy(&mut original, &mut clone, id));
    for topic in ["first-start", "second-start"] {
        clone.begin();
        assert!(clone.is_fenced(1, 4));
        User::of(&clone.bootstrap()).await_success(&format!("topic create {topic} -r 3"));
        (1..=3).for_each(|id| clone.node(id).kill9());
    }
    listeners.iter().for_each(assert_never_called);
}

/// Voter 3 has no copy, so the empty node receives its address with the clone's log.
fn check_empty_node(id: i32) {
    let roles = [BOTH, BOTH, BOTH, BROKER];
    let mut original = Cluster::of(&roles[..3], &[]);
    (1..=3).for_each(|id| original.node(id).kill9());
    let listeners = [1, 2, 3].map(|id| TcpListener::bind(original.controller(id)).unwrap());

    let mut clone = Cluster::prepared(&roles, &[]);
    [1, 2].into_iter().for_each(|id| copy(&mut original, &mut clone, id));
    // Only one of the copies has started before it is marked.
    clone.node(1).begin();
    wait_until("the copy has noticed its move", || clone.node(1).data().join(MARKER).exists());
    clone.node(1).kill9();
    [1, 2].into_iter().for_each(|id| mark(&mut clone, id, "controller-lost"));
    [1, 2, id].into_iter().for_each(|id| clone.node(id).begin());
    clone.node(id).await_ready();
    for topic in ["first-start", "second-start"] {
        User::of(&clone.node(id).address()).await_success(&format!("topic create {topic} -r 3"));
        clone.node(id).restart();
    }
    listeners.iter().for_each(assert_never_called);
}

#[test]
fn a_new_broker_of_a_clone_never_calls_the_original() {
    check_empty_node(4);
}

#[test]
fn the_replacement_of_a_lost_controller_of_a_clone_never_calls_the_original() {
    check_empty_node(3);
}

/// Node 3 has only node 1 in its configuration.
#[test]
fn a_copy_at_a_new_address_finds_other_voters_through_a_configured_controller() {
    let mut cluster = Cluster::start(1, &[("controller.quorum.auto.join.enable", "true")]);
    let [_, moved] = [BOTH; 2].map(|roles| cluster.join(roles));
    until(&mut cluster, 1, "three voters", |quorum| (quorum.voters.len() == 3).then_some(()));
    assert!(cluster.node(moved).terminate().success());
    let data = cluster.node(moved).data();
    mark(&mut cluster, moved, "restored");
    cluster.move_controller(moved);
    cluster.node(moved).restart();
    let at = cluster.controller(moved);
    until(&mut cluster, 1, "its new address", |quorum| quorum.endpoints.contains(&at).then_some(()));
    wait_until("the address of node 2 is confirmed", || !data.join(MARKER).exists());
}

/// Node 1 has the oldest copy, so it cannot lead.
#[test]
fn copies_that_configure_only_one_controller_find_each_other_and_a_replacement() {
    let (mut original, mut clone) = (Cluster::start(3, &[]), Cluster::prepared(&[BOTH], &[]));
    original.node(1).kill9();
    User::of(&original.node(2).address()).await_success("topic create later -r 1");
    (2..=3).for_each(|id| original.node(id).kill9());
    let listeners = [1, 2, 3].map(|id| TcpListener::bind(original.controller(id)).unwrap());

    clone.set("controller.quorum.auto.join.enable", "true");
    let [second, replacement] = [BOTH; 2].map(|roles| clone.add(roles));
    for id in [1, second] {
        copy(&mut original, &mut clone, id);
        mark(&mut clone, id, "controller-lost");
        clone.node(id).begin();
    }
    clone.node(second).await_ready();

    // A node of the original could take over the address that node 2 leaves.
    let left = clone.controller(second);
    clone.node(second).kill9();
    clone.move_controller(second);
    clone.node(second).restart();
    let at = clone.controller(second);
    until(&mut clone, 1, "its new address", |quorum| quorum.endpoints.contains(&at).then_some(()));
    let left = TcpListener::bind(left).unwrap();

    clone.node(replacement).restart();
    for id in 1..=3 {
        wait_until("the restriction has ended", || !clone.node(id).data().join(MARKER).exists());
    }
    listeners.iter().chain([&left]).for_each(assert_never_called);
}

/// Nodes 2 and 3 have only node 1 in their configuration.
#[test]
fn copies_at_their_own_addresses_find_each_other_after_the_configured_controller_is_lost() {
    let mut cluster = Cluster::start(1, &[("controller.quorum.auto.join.enable", "true")]);
    let (copies, ports) = ([BOTH; 2].map(|roles| cluster.add(roles)), [(); 2].map(|()| Port::reserve()));
    for (id, port) in copies.into_iter().zip(&ports) {
        cluster.node(id).set("drave.http.listeners", &format!("127.0.0.1:{}", port.number()));
        cluster.node(id).restart();
        let votes = || get(port.number(), "/health/ready").is_some_and(|(status, _)| status.contains("200"));
        wait_until("the node is a voter", votes);
        wait_until("its restriction has ended", || !cluster.node(id).data().join(MARKER).exists());
    }
    (1..=3).for_each(|id| cluster.node(id).kill9());
    for id in copies {
        ["restored", "controller-lost"].into_iter().for_each(|event| mark(&mut cluster, id, event));
        cluster.node(id).begin();
    }
    copies.into_iter().for_each(|id| cluster.node(id).await_ready());
}
