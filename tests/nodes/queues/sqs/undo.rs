//! `drave topic restore` after the deletion of a queue.

use super::cluster::SqsCluster;
use super::json_client::JsonClient;
use crate::fixtures::user::User;
use crate::support::cluster::{BOTH, Cluster};
use crate::support::process::Running;
use serde_json::json;

/// The oldest job of `mails` is hidden, and the two later ones are finished.
fn mails() -> (SqsCluster, User, JsonClient) {
    let sqs = SqsCluster::start(Cluster::prepared(&[BOTH], &[]));
    let (user, mails) = (User::of(&sqs.cluster.bootstrap()), JsonClient::of(&sqs.endpoints, "mails"));
    mails.call("CreateQueue", json!({"QueueName": "mails", "Attributes": {"VisibilityTimeout": "900"}}));
    user.run("drave", &["produce", "mails"], "waits\n").ok();
    mails.take(1);
    user.run("drave", &["produce", "mails"], "a\nb\n").ok();
    mails.finish(&["a", "b"]);
    (sqs, user, mails)
}

fn visibility_timeout(queue: &JsonClient) -> serde_json::Value {
    let response = queue.call("GetQueueAttributes", json!({"AttributeNames": ["VisibilityTimeout"]}));
    response["Attributes"]["VisibilityTimeout"].clone()
}

#[test]
fn the_restore_brings_back_the_progress_and_the_attributes() {
    for uses_sqs in [true, false] {
        let (_sqs, user, mails) = mails();
        mails.call("SendMessage", json!({"MessageBody": "later", "DelaySeconds": 900}));
        if uses_sqs {
            mails.call("DeleteQueue", json!({}));
        } else {
            user.drave("queue delete mails --yes").ok();
        }
        let restore = user.drave("topic restore mails");
        assert!(!restore.err.contains("not restored") && restore.status.success(), "{restore}");
        assert_eq!(visibility_timeout(&mails), "900");
        mails.finish(&["waits"]);
        mails.take(0);
        for part in ["schedule\tdelay.sqs.mails\t1\t", "dead letters\tdlq.sqs.mails\t"] {
            user.await_text("queue show mails", part);
        }
    }
}

#[test]
fn a_new_queue_starts_clean_and_keeps_its_group() {
    let (_sqs, user, mails) = mails();
    mails.call("DeleteQueue", json!({}));
    mails.call("CreateQueue", json!({"QueueName": "mails"}));
    mails.take(0);
    assert!(user.drave("config show topic dlq.sqs.mails").ok().contains("retention.ms\t1209600000"));
    let restore = user.drave("topic restore mails --replace --yes");
    assert!(restore.err.contains("a group of that name is in use") && restore.status.success(), "{restore}");
    assert_eq!(visibility_timeout(&mails), "30");
    assert!(
        restore.err.contains("delay.sqs.mails was not restored: a newer topic has its name"),
        "{restore}"
    );
}

#[test]
fn a_group_that_share_consumers_have_kept_gets_its_settings_back() {
    let (_sqs, user, mails) = mails();
    let mut command = user.command("drave", &["consume", "mails", "--share", "mails"]);
    let _consumer = Running::start(&mut command, &user.home.path().join("consumer.log"));
    user.await_text("group list", "Stable");
    mails.call("DeleteQueue", json!({}));
    let restore = user.drave("topic restore mails");
    assert!(!restore.err.contains("not restored") && restore.status.success(), "{restore}");
    assert_eq!(visibility_timeout(&mails), "900");
}
