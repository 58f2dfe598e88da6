//! Unchanged workers of Celery and Dramatiq behind a load balancer, while nodes and workers are killed.

use super::cluster::{SCRAM, SqsCluster, TOKEN_KEY, with_logins};
use crate::support::certificates::Certificates;
use crate::support::cluster::{BOTH, Cluster};
use crate::support::survivors::Survivors;

const PARTITIONS: (&str, &str) = ("num.partitions", "3");

/// `tls` has the variables that enable TLS and logins in `sqs_survive.py`.
fn survive(framework: &'static str, cluster: Cluster, tls: &[(&'static str, String)]) {
    let mut sqs = SqsCluster::start(cluster);
    let urls = sqs.endpoints.urls(if tls.is_empty() { "http" } else { "https" });
    let variables = sqs.variables();
    let variables = Vec::from_iter(variables.iter().chain(tls).map(|(name, value)| (*name, value.as_str())));
    let workers = Survivors::of_script("sqs_survive.py", vec![framework], &urls, &variables);
    for id in 1..=3 {
        workers.endure(&format!("kill -9 of node {id}"), || sqs.cluster.node(id).kill9());
        sqs.cluster.node(id).restart();
        sqs.cluster.until_whole();
    }
    workers.end();
}

#[test]
#[ignore = "slow, needs Python clients"]
fn celery_finishes_every_job() {
    survive("celery", Cluster::prepared(&[BOTH; 3], &[PARTITIONS]), &[]);
}

#[test]
#[ignore = "slow, needs Python clients"]
fn celery_finishes_every_job_with_tls_and_logins() {
    let certificates = Certificates::new();
    let key = certificates.create("node");
    let stores = certificates.settings(&key);
    let mut settings = vec![PARTITIONS, SCRAM, TOKEN_KEY];
    settings.extend(stores.iter().map(|(name, value)| (*name, value.as_str())));
    let tls = [("DRAVE_TEST_CA", certificates.authority()), ("DRAVE_TEST_KEY", key.display().to_string())];
    survive("celery", with_logins(&[BOTH; 3], "SASL_SSL", &settings), &tls);
}

#[test]
#[ignore = "slow, needs Python clients"]
fn dramatiq_finishes_every_job() {
    survive("dramatiq", Cluster::prepared(&[BOTH; 3], &[PARTITIONS]), &[]);
}
