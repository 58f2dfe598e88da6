//! Hidden messages survive a rolling restart, and do not stop their queue.

use super::cluster::SqsCluster;
use crate::support::cluster::{BOTH, Cluster};
use crate::support::survivors::Survivors;

/// Celery's waiting tasks run once, a key is never with two SQS workers, and share consumers repeat at most a tenth.
#[test]
#[ignore = "slow, needs Python clients"]
fn a_rolling_restart_repeats_no_hidden_message_and_few_jobs_of_share_consumers() {
    let mut sqs = SqsCluster::start(Cluster::prepared(&[BOTH; 3], &[]));
    let (urls, variables) = (sqs.endpoints.urls("http"), sqs.variables());
    let variables = Vec::from_iter(variables.iter().map(|(name, value)| (*name, value.as_str())));
    let workers =
        Survivors::of_script("sqs_restarts.py", vec!["countdowns", "ordered", "share"], &urls, &variables);
    for id in 1..=3 {
        workers.endure(&format!("restart of node {id}"), || {
            assert!(sqs.cluster.node(id).terminate().success());
            sqs.cluster.node(id).restart();
            sqs.cluster.until_whole();
        });
    }
    workers.end();
}

#[test]
#[ignore = "slow, needs Python clients"]
fn a_new_message_passes_ten_thousand_postponed_ones() {
    SqsCluster::start(Cluster::prepared(&[BOTH], &[])).run("sqs_postponed.py");
}
