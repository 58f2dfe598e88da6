//! Several groups of one queue as SQS queues of their own.

use super::cluster::SqsCluster;
use super::json_client::JsonClient;
use crate::fixtures::user::User;
use crate::support::cluster::{BOTH, Cluster};
use crate::support::process::wait_until;
use serde_json::{Value, json};

const ARN: &str = "arn:aws:sqs:us-east-1:123456789012:";

/// The queue `videos`, and its groups `encoders` and `archivers`.
fn videos() -> (SqsCluster, User, [JsonClient; 3]) {
    let sqs = SqsCluster::start(Cluster::prepared(&[BOTH], &[]));
    let user = User::of(&sqs.cluster.bootstrap());
    for group in ["encoders", "archivers"] {
        user.drave(&format!("queue create videos --group {group}")).ok();
    }
    let queues = ["videos", "encoders", "archivers"].map(|name| JsonClient::of(&sqs.endpoints, name));
    (sqs, user, queues)
}

fn send(queue: &JsonClient, body: &str) {
    queue.call("SendMessage", json!({"MessageBody": body}));
}

fn listed(queue: &JsonClient) -> Vec<String> {
    let name = |url: &Value| url.as_str().unwrap().rsplit('/').next().unwrap().to_owned();
    queue.call("ListQueues", json!({}))["QueueUrls"].as_array().unwrap().iter().map(name).collect()
}

#[test]
fn an_action_under_the_name_of_a_group_affects_that_group_alone() {
    let (sqs, user, [videos, encoders, archivers]) = videos();
    assert_eq!(listed(&videos), ["archivers", "videos"]);
    assert!(user.drave("queue show videos").ok().contains("SQS queue archivers"));
    send(&videos, "purged");
    archivers.call("PurgeQueue", json!({}));
    user.drave("config set group archivers drave.share.filter=key=none").ok();
    send(&archivers, "retry");
    archivers.finish(&["retry"]);
    encoders.finish(&["purged"]);

    let set = |name: &str| archivers.ask(1, "SetQueueAttributes", json!({"Attributes": {name: "7"}}));
    assert!(set("VisibilityTimeout").is_ok() && set("DelaySeconds").unwrap_err().contains("all groups"));
    let attributes = videos.call("GetQueueAttributes", json!({"AttributeNames": ["VisibilityTimeout"]}));
    assert_eq!(attributes["Attributes"]["VisibilityTimeout"], "30");

    videos.call("CreateQueue", json!({"QueueName": "encoders", "Attributes": {"VisibilityTimeout": "1800"}}));
    assert!(encoders.ask(1, "DeleteQueue", json!({})).unwrap_err().contains("also serves the workers"));
    send(&archivers, "deleted with its group");
    send(&videos, "last");
    archivers.call("DeleteQueue", json!({}));
    assert!(archivers.ask(1, "ReceiveMessage", json!({})).unwrap_err().contains("QueueDoesNotExist"));
    assert_eq!(user.drave("consume videos --share encoders --count 1").ok(), "last\n");
    send(&encoders, "retry");
    user.drave("queue create videos --group newcomers").ok();
    user.drave("config set group newcomers drave.share.filter=header.drave.sqs.recipient=*").ok();
    JsonClient::of(&sqs.endpoints, "newcomers").take(0);
    videos.finish(&["retry"]);
}

#[test]
fn a_dead_letter_returns_only_to_the_group_in_which_it_failed() {
    let (sqs, _user, [videos, _, archivers]) = videos();
    let failed = JsonClient::of(&sqs.endpoints, "failed");
    failed.call("CreateQueue", json!({"QueueName": "failed"}));
    let policy = json!({"deadLetterTargetArn": format!("{ARN}failed"), "maxReceiveCount": 1}).to_string();
    for (failing, other, source, destination) in [
        (&archivers, &videos, "archivers", None),
        (&videos, &archivers, "videos", Some("videos")),
        (&archivers, &videos, "archivers", Some("encoders")),
    ] {
        failing.call("SetQueueAttributes", json!({"Attributes": {"RedrivePolicy": policy}}));
        send(&videos, "clip");
        other.finish(&["clip"]);
        let receipt = failing.take(1)[0]["ReceiptHandle"].clone();
        failing.call("ChangeMessageVisibility", json!({"ReceiptHandle": receipt, "VisibilityTimeout": 0}));
        let letter = failed.take(1).remove(0);
        assert_eq!(letter["Attributes"]["DeadLetterQueueSourceArn"], format!("{ARN}{source}"));
        failed.call(
            "ChangeMessageVisibility",
            json!({"ReceiptHandle": letter["ReceiptHandle"], "VisibilityTimeout": 0}),
        );
        let task = json!({"SourceArn": format!("{ARN}failed"), "DestinationArn": destination.map(|it| format!("{ARN}{it}"))});
        wait_until("the task starts", || failed.ask(1, "StartMessageMoveTask", task.clone()).is_ok());
        failing.finish(&["clip"]);
        other.take(0);
    }
}

#[test]
fn a_topic_wins_the_name_of_a_group_and_status_warns() {
    let (_sqs, user, [videos, _, archivers]) = videos();
    user.drave("topic create archivers").ok();
    send(&videos, "clip");
    assert!(archivers.ask(1, "ReceiveMessage", json!({})).unwrap_err().contains("QueueDoesNotExist"));
    assert_eq!(listed(&videos), ["videos"]);
    user.await_text("status", "group archivers of queue videos has the name of a topic");
}

#[test]
#[ignore = "needs Python clients"]
fn the_example_prints_what_the_page_shows() {
    super::page::follow_with_programs(include_str!("../../../../docs/use/fan-out.md"), &["worker.py"]);
}
