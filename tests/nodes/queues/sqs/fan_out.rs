//! Several groups of one queue as SQS queues of their own.

use super::cluster::SqsCluster;
use super::json_client::JsonClient;
use crate::fixtures::user::User;
use crate::support::cluster::{BOTH, Cluster};
use crate::support::process::{Running, run, wait_until};
use crate::support::sample::blocks;
use serde_json::{Value, json};

const PAGE: &str = include_str!("../../../../docs/use/fan-out.md");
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
    assert!(encoders.ask(1, "DeleteQueue", json!({})).unwrap_err().contains("the first or the last one"));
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
fn a_later_claim_on_the_name_of_a_group_is_refused() {
    let (_sqs, user, [videos, _, archivers]) = videos();
    user.refused("topic create archivers", "the name of a queue's share group");
    user.refused("queue create archivers --group other", "the name of a queue's share group");
    user.refused("queue create photos --group videos", "the name of another queue");
    user.run("drave", &["produce", "archivers"], "test\n").failed();
    user.drave("queue create photos --group archivers").ok();
    send(&videos, "clip");
    archivers.finish(&["clip"]);
}

#[test]
fn a_removed_group_hands_nothing_to_the_others() {
    let (_sqs, user, [videos, encoders, archivers]) = videos();
    videos.call("SetQueueAttributes", json!({"Attributes": {"MaximumMessageSize": "2048"}}));
    send(&encoders, "own");
    let plan = user.drave("queue remove-group videos encoders").failed();
    assert!(
        plan.contains("gives up at most 1 unsettled job") && plan.contains("poll the name videos"),
        "{plan}"
    );
    user.drave("queue remove-group videos encoders --yes").ok();
    user.refused("queue remove-group videos archivers --yes", "the last one");
    send(&videos, "clip");
    assert!(videos.ask(1, "ReceiveMessage", json!({})).unwrap_err().contains("was removed"));
    archivers.finish(&["clip"]);
    let attributes = videos.call("GetQueueAttributes", json!({"AttributeNames": ["MaximumMessageSize"]}));
    assert_eq!(attributes["Attributes"]["MaximumMessageSize"], "2048");

    let header = "drave.sqs.recipient=videos/encoders";
    assert!(user.run("drave", &["produce", "videos", "-H", header], "lost\n").failed().contains("recipient"));
    user.drave("topic set videos drave.queue.sqs.group=archivers").ok();
    send(&videos, "next");
    videos.finish(&["next"]);
}

#[test]
#[ignore = "needs Python clients"]
fn the_example_prints_what_the_page_shows() {
    super::page::follow_with_programs(PAGE, &["worker.py"]);
}

/// Runs the page's recipe, which is its `nth` program.
fn one_team_retries_twice_and_the_other_runs_once(nth: usize, worker: &str, sender: &str) {
    let sqs = SqsCluster::start(Cluster::prepared(&[BOTH], &[]));
    let user = User::of(&sqs.cluster.bootstrap());
    let (home, scripts) = (user.home.path(), blocks(PAGE, "sh"));
    std::fs::write(home.join("tasks.py"), blocks(PAGE, "python")[nth]).unwrap();
    let command = |line: &str| {
        assert!(scripts.iter().any(|script| script.contains(line)), "the page lacks {line}");
        super::page::command(&sqs, &user, line)
    };
    run(&mut command(scripts[0]), b"").ok();
    let teams = ["encoders", "archivers"];
    let workers = teams.map(|team| Running::start(command(worker).env("TEAM", team), &home.join(team)));
    run(&mut command(sender), b"").ok();
    let runs = || workers.each_ref().map(|worker| worker.said().matches("run of cat.mp4").count());
    wait_until("both teams have finished", || runs()[0] >= 1 && runs()[1] >= 3);
    let has_no_lag = |row: &str| row.split('\t').nth(3) == Some("0");
    wait_until("all messages are deleted", || user.drave("queue list").ok().lines().all(has_no_lag));
    assert_eq!(runs(), [1, 3]);
}

#[test]
#[ignore = "needs Python clients"]
fn the_recipe_works_with_celery() {
    let sender = "python -c 'import tasks; tasks.process.delay(\"cat.mp4\")'";
    one_team_retries_twice_and_the_other_runs_once(1, "celery --app tasks worker", sender);
}

#[test]
#[ignore = "needs Python clients"]
fn the_recipe_works_with_dramatiq() {
    let sender = "python -c 'import tasks; tasks.process.send(\"cat.mp4\")'";
    one_team_retries_twice_and_the_other_runs_once(2, "dramatiq tasks --processes 1", sender);
}
