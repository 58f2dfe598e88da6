//! The actions and their refusals, without logins or faults.

use super::cluster::{STEADY, SqsCluster};
use crate::support::cluster::{BOTH, Cluster};

#[test]
#[ignore = "needs Python clients"]
fn any_node_serves_any_step_in_the_life_of_a_queue() {
    SqsCluster::start(Cluster::prepared(&STEADY, &[])).run("sqs_lifecycle.py");
}

#[test]
#[ignore = "needs Python clients"]
fn a_queue_has_its_declared_size_tags_and_dead_letter_queue() {
    SqsCluster::start(Cluster::prepared(&STEADY, &[])).run("sqs_declarations.py");
}

#[test]
#[ignore = "needs Python clients"]
fn wrong_requests_are_refused_and_change_nothing() {
    SqsCluster::start(Cluster::prepared(&[BOTH], &[])).run("sqs_refusals.py");
}

#[test]
#[ignore = "slow, needs Python clients"]
fn a_thousand_waiting_polls_block_no_deletion_or_health_check() {
    SqsCluster::start(Cluster::prepared(&STEADY, &[])).run("sqs_polls.py");
}
