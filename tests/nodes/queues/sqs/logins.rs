//! Signatures, ACLs, quotas and the audit log.

use super::cluster::{Endpoints, SCRAM, STEADY, SqsCluster, TOKEN_KEY, with_logins};
use super::json_client::JsonClient;
use crate::fixtures::audit::{await_event, events};
use crate::fixtures::settings::{ACLS, PLAIN};
use crate::fixtures::user::User;
use crate::support::cluster::{BOTH, Cluster};
use serde_json::json;

#[test]
#[ignore = "needs curl, Python clients"]
fn a_signed_request_has_the_permissions_and_quotas_of_its_user() {
    let mut cluster = with_logins(&STEADY[..2], "SASL_PLAINTEXT", &[SCRAM, TOKEN_KEY]);
    for id in 1..=2 {
        cluster.node(id).set_variables(&[("RUST_LOG", "info,openraft=off,audit=debug".into())]);
    }
    let mut sqs = SqsCluster::start(cluster);
    let out = sqs.run("sqs_logins.py");
    let secrets = Vec::from_iter(out.lines().filter_map(|line| line.strip_prefix("secret ")));
    assert!(!secrets.is_empty(), "{out}");

    let leader = sqs.cluster.metadata(1, "mails").topics[0].partitions[0].leader_id.0;
    for (event, operation) in [("access", "Read"), ("access", "Write"), ("denied", "Delete")] {
        let details = json!({ "operation": operation });
        let part = json!({ "event": event, "principal": "User:alice", "resource": "Topic:mails", "details": details });
        assert_eq!(await_event(sqs.cluster.node(leader), part)["client_id"], "sqs");
    }
    for id in 1..=2 {
        let node = sqs.cluster.node(id);
        // The failed login of `nobody` is the last request, so the log is complete after it.
        for (user, outcome) in [("alice", "success"), ("alice", "failure"), ("nobody", "failure")] {
            let principal = format!("User:{user}");
            await_event(
                node,
                json!({ "event": "login", "request": "Sqs", "principal": principal, "outcome": outcome }),
            );
        }
        let log = node.log();
        for secret in secrets.iter().chain([&TOKEN_KEY.1]) {
            assert!(!log.contains(secret), "node {id} has logged {secret}");
        }
    }
}

#[test]
fn a_broker_does_not_start_with_logins_that_sqs_clients_cannot_pass() {
    let plain = [(SCRAM.0, "PLAIN"), ("listener.name.users.plain.sasl.jaas.config", PLAIN), TOKEN_KEY];
    for (settings, advice) in [(&[SCRAM][..], TOKEN_KEY.0), (&plain[..], "enable SCRAM-SHA-256")] {
        let mut cluster = with_logins(&[BOTH], "SASL_PLAINTEXT", settings);
        let _endpoints = Endpoints::add(&mut cluster, "drave.sqs.listeners");
        let node = cluster.node(1);
        node.begin();
        assert!(!node.await_end().success());
        assert!(node.log().lines().any(|line| line.contains("drave.sqs.listeners") && line.contains(advice)));
    }
}

#[test]
fn a_topic_that_only_lists_a_group_has_no_effect_on_its_queues() {
    let open = ("allow.everyone.if.no.acl.found", "true");
    let sqs = SqsCluster::start(Cluster::prepared(&[BOTH], &[ACLS[0], open]));
    let user = User::of(&sqs.cluster.bootstrap());
    let [jobs, failed] = ["jobs", "failed"].map(|queue| JsonClient::of(&sqs.endpoints, queue));
    let policy = json!({"deadLetterTargetArn": "arn:aws:sqs:us-east-1:123456789012:failed"}).to_string();
    failed.insist(&mut 0, "CreateQueue", &json!({"QueueName": "failed"}));
    jobs.insist(
        &mut 0,
        "CreateQueue",
        &json!({"QueueName": "jobs", "Attributes": {"RedrivePolicy": policy}}),
    );
    user.drave("topic create claim --config drave.queue.groups=jobs").ok();
    user.drave("queue create urgent --group jobs").ok();
    let listed = failed.ask(1, "ListDeadLetterSourceQueues", json!({})).unwrap()["queueUrls"].to_string();
    assert_eq!(["/jobs", "/urgent", "/claim"].map(|queue| listed.contains(queue)), [true, true, false]);

    user.drave("acl add User:al --operation all --group jobs").ok();
    let guess = jobs.ask(1, "CreateQueue", json!({"QueueName": "claim", "tags": {"team": "b"}}));
    assert!(guess.unwrap_err().contains("AccessDenied"));
    user.drave("acl add User:ANONYMOUS --operation all --group jobs").ok();

    // The group stays for an idle queue that the user can read.
    user.drave("acl add User:al --operation all --topic claim").ok();
    user.drave("topic create idle --config drave.queue.groups=jobs").ok();
    for queue in ["urgent", "jobs", "idle"] {
        JsonClient::of(&sqs.endpoints, queue).ask(1, "DeleteQueue", json!({})).unwrap();
    }
    failed.ask(1, "DeleteQueue", json!({})).unwrap();
    jobs.ask(1, "CreateQueue", json!({"QueueName": "jobs"})).unwrap();
}

#[test]
fn events_name_the_action_and_the_client_behind_a_trusted_proxy() {
    let open = ("allow.everyone.if.no.acl.found", "true");
    for (proxy, address) in [("127.0.0.1", "192.0.2.7"), ("127.0.0.2", "127.0.0.1")] {
        let proxies = ("drave.console.trusted.proxies", proxy);
        let mut sqs = SqsCluster::start(Cluster::prepared(&[BOTH], &[ACLS[0], open, proxies]));
        let (user, mut client) = (User::of(&sqs.cluster.bootstrap()), JsonClient::of(&sqs.endpoints, "jobs"));
        client.headers = "X-Forwarded-For: 192.0.2.7\r\n";
        client.insist(&mut 0, "CreateQueue", &json!({"QueueName": "jobs"}));
        client.insist(&mut 0, "PurgeQueue", &json!({}));
        user.drave("acl add User:ANONYMOUS --operation describe --topic jobs --host 127.0.0.1").ok();
        // ACLs apply to the connection, whatever the header says.
        user.drave("acl add User:ANONYMOUS --operation all --topic jobs --host 192.0.2.7").ok();
        client.insist(&mut 0, "GetQueueUrl", &json!({"QueueName": "jobs"}));
        let denied = ["SendMessage", "ReceiveMessage", "PurgeQueue", "DeleteQueue"];
        for action in denied {
            assert!(
                client
                    .ask(1, action, json!({"MessageBody": "-secret"}))
                    .unwrap_err()
                    .contains("AccessDenied")
            );
        }
        let node = sqs.cluster.node(1);
        assert!(node.terminate().success());
        let actions = |event: &str| {
            let part =
                json!({"event": event, "request": "Sqs", "resource": "Topic:jobs", "address": address});
            let first = events(node, &part).into_iter().filter(|event| event["count"].is_null());
            Vec::from_iter(first.map(|event| event["details"]["action"].clone()))
        };
        assert_eq!(actions("change"), ["CreateQueue", "PurgeQueue"], "{}", node.log());
        assert_eq!(actions("denied"), denied, "{}", node.log());
        assert!(!node.log().contains("-secret"));
    }
}
