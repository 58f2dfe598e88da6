//! The log of a healthy cluster has the release and the users' actions, and none of the routine work.

use crate::fixtures::audit::events;
use crate::fixtures::settings::PLAIN;
use crate::fixtures::transaction_requests::Producer;
use crate::fixtures::user::User;
use crate::queues::sqs::cluster::{STEADY, SqsCluster};
use crate::queues::sqs::json_client::JsonClient;
use crate::support::broker::{Broker, data_dir};
use crate::support::cluster::Cluster;
use crate::support::process::{coordinated, wait_until};
use crate::support::wire::{Wire, text};
use kafka_protocol::messages::{FindCoordinatorRequest, ListGroupsRequest};
use serde_json::json;
use std::path::Path;
use transport::wire::header::SHARE_STATE;

/// Shows when the routine work is done.
const FILTER: &str = "info,openraft=off,drave_replication::partition=debug,drave_backup=debug";
const ROUTINE: [&str; 5] = [
    "retention deleted old segments",
    "retention removed local segments",
    "compacted a log",
    "compacted a remote log",
    "a backup has expired",
];
const FREQUENT: [(&str, &str); 7] = [
    ("log.roll.ms", "100"),
    ("log.cleaner.backoff.ms", "100"),
    ("log.cleaner.min.cleanable.ratio", "0.01"),
    ("log.retention.check.interval.ms", "100"),
    ("remote.log.manager.task.interval.ms", "100"),
    ("drave.backup.interval.ms", "1000"),
    ("drave.backup.retention.ms", "1"),
];

fn start(store: &Path) -> SqsCluster {
    let url = format!("file://{}", store.display());
    let mut cluster =
        Cluster::prepared(&STEADY, &[&FREQUENT[..], &[("drave.remote.storage.url", &url)]].concat());
    (1..=3).for_each(|id| cluster.node(id).set_variables(&[("RUST_LOG", FILTER.into())]));
    SqsCluster::start(cluster)
}

fn commit_transaction(address: &str) {
    let find = FindCoordinatorRequest::default().with_key_type(1).with_key(text("till"));
    let found = coordinated(|| Wire::connect(address).call(3, &find), |found| found.error_code);
    let mut wire = Wire::connect(&format!("{}:{}", found.host, found.port));
    let mut producer = Producer::start(&mut wire, "till");
    assert_eq!((producer.add(3, "payments"), producer.end_loaded(3, true)), (0, 0));
}

fn logs(cluster: &mut Cluster) -> [String; 3] {
    [1, 2, 3].map(|id| cluster.node(id).log())
}

#[test]
fn a_healthy_cluster_logs_its_release_and_nothing_about_a_steady_load() {
    let (store, source) = (data_dir(), Broker::start(&[]));
    let mut sqs = start(store.path());
    let (user, at_source) = (User::of(&sqs.cluster.bootstrap()), User::of(&source.address()));
    let tiered = "-c remote.storage.enable=true -c local.retention.ms=1";
    at_source.drave("topic create mirrored").ok();
    for command in [
        "topic create expiring -c retention.ms=1".to_owned(),
        "topic create compacted -c cleanup.policy=compact".to_owned(),
        format!("topic create tiered -c cleanup.policy=compact {tiered}"),
        "topic create payments".to_owned(),
        "queue create jobs --group workers".to_owned(),
        "topic create later -c drave.schedule.target=jobs".to_owned(),
        format!("mirror create old --yes --from-bootstrap {}", source.address()),
    ] {
        user.drave(&command).ok();
    }
    let client = JsonClient::of(&sqs.endpoints, "jobs");
    let (mut turn, address) = (0, sqs.cluster.node(1).address());
    let mut load = || {
        for topic in ["expiring", "compacted", "tiered", "later"] {
            user.run("drave", &["produce", topic, "-k", "key"], "value\n").ok();
        }
        at_source.run("drave", &["produce", "mirrored"], "value\n").ok();
        let received = client.insist(&mut turn, "ReceiveMessage", &json!({"WaitTimeSeconds": 1}));
        for message in received["Messages"].as_array().into_iter().flatten() {
            client.insist(&mut turn, "DeleteMessage", &json!({"ReceiptHandle": message["ReceiptHandle"]}));
        }
        client.insist(&mut turn, "SendMessage", &json!({"MessageBody": "job"}));
        user.drave("consume jobs --share workers --exit").ok();
        commit_transaction(&address);
    };
    // The first use creates the internal topics.
    load();
    sqs.cluster.until_whole();
    let begun = logs(&mut sqs.cluster).map(|log| log.rfind('\n').unwrap());
    let mut steady = String::new();
    wait_until("each kind of routine work is done", || {
        load();
        steady = logs(&mut sqs.cluster).iter().zip(begun).map(|(log, begun)| &log[begun..]).collect();
        ROUTINE.iter().all(|line| steady.contains(line))
    });
    assert_eq!(Vec::from_iter(steady.lines().filter(|line| line.contains(" INFO "))), [""; 0]);
    let release = format!("starting Drave {}", env!("CARGO_PKG_VERSION"));
    assert!(logs(&mut sqs.cluster).iter().all(|log| log.lines().next().unwrap().contains(&release)));
}

#[test]
fn the_login_of_a_node_is_logged_once_and_that_of_a_user_with_its_principal_always() {
    let mut cluster = Cluster::prepared(&STEADY, &[]);
    let addresses = [1, 2, 3].map(|id| cluster.add_listener(id, "NODES", "SASL_PLAINTEXT"));
    for node in 1..=3 {
        let node = cluster.node(node);
        node.set("inter.broker.listener.name", "NODES");
        node.set("sasl.enabled.mechanisms", "PLAIN");
        node.set("sasl.mechanism.inter.broker.protocol", "PLAIN");
        node.set("listener.name.nodes.plain.sasl.jaas.config", PLAIN);
    }
    cluster.begin();
    // No real node connects: one that stops between its login and its first request cannot be told from a user.
    let private_request = [&SHARE_STATE.to_be_bytes()[..], &[0, 0, 0, 0, 0, 1, 0xff, 0xff, 0]].concat();
    for _ in 0..3 {
        let mut peer = Wire::log_in(&addresses[0], "node", "n");
        peer.frame(&private_request).unwrap();
        // The request has no body, so the node may close the connection.
        let _ = peer.receive();
    }
    for _ in 0..2 {
        Wire::log_in(&addresses[0], "node", "n").call(0, &ListGroupsRequest::default());
    }
    let node = cluster.node(1);
    assert!(node.terminate().success());
    let logins = events(node, &json!({"event": "login"}));
    // All nodes of this test have one address.
    assert_eq!(
        logins.iter().map(|event| event["count"].as_u64().unwrap_or(1)).sum::<u64>(),
        1 + 2,
        "{logins:?}"
    );
}
