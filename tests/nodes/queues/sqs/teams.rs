//! Teams whose ACLs cover one prefix each.

use super::cluster::{SCRAM, SqsCluster, TOKEN_KEY};
use crate::fixtures::settings::ACLS;
use crate::support::cluster::{BOTH, Cluster};
use crate::support::process::run_long;
use crate::support::python::client_command;

fn run(program: &str) {
    let store = tempfile::tempdir().unwrap();
    let url = format!("file://{}", store.path().display());
    let settings = [ACLS[0], ACLS[1], SCRAM, TOKEN_KEY, ("drave.remote.storage.url", &url)];
    let mut cluster = Cluster::prepared(&[BOTH], &settings);
    let users = cluster.add_listener(1, "USERS", "SASL_PLAINTEXT");
    let sqs = SqsCluster::start(cluster);
    let mut command = client_command(program);
    command.arg(sqs.endpoints.urls("http")).envs(sqs.variables()).env("DRAVE_TEST_USERS", users);
    let out = run_long(&mut command, b"").ok();
    assert!(out.ends_with("ok\n"), "{out}");
}

#[test]
#[ignore = "needs Python clients"]
fn a_team_runs_celery_with_one_prefix_and_outlasts_the_creator_of_its_queue() {
    run("sqs_team.py");
}

#[test]
#[ignore = "slow, needs Python clients"]
fn no_pair_of_claims_on_a_name_leads_a_message_astray() {
    run("sqs_names.py");
}
