//! FIFO queues through restarts, leader changes and their limits. `sqs_fifo.py` has their attributes and refusals.

use super::cluster::{STEADY, SqsCluster};
use super::json_client::{JsonClient, batch};
use super::retries::three_brokers;
use crate::fixtures::http::get;
use crate::fixtures::object_store::{self, MANUAL_BACKUPS};
use crate::fixtures::user::{User, drave};
use crate::support::cluster::{BOTH, Cluster};
use crate::support::process::{poll, wait_until};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::thread;

const QUEUE: &str = "orders.fifo";

fn create(sqs: &SqsCluster) -> JsonClient {
    drave(&sqs.cluster.bootstrap(), &format!("queue create {QUEUE} --group billing --retry-for forever"))
        .ok();
    JsonClient::of(&sqs.endpoints, QUEUE)
}

/// Its body and its deduplication id are `GROUP/NUMBER`.
fn job(group: usize, number: usize) -> Value {
    let text = format!("{group}/{number}");
    json!({"MessageGroupId": group.to_string(), "MessageBody": text, "MessageDeduplicationId": text})
}

fn group_and_number(body: &str) -> (usize, usize) {
    let (group, number) = body.split_once('/').unwrap();
    (group.parse().unwrap(), number.parse().unwrap())
}

/// Receives and deletes the messages of one poll. `process` gets each body.
fn work(client: &JsonClient, turn: &mut usize, mut process: impl FnMut(&str)) {
    let poll = json!({"MaxNumberOfMessages": 10, "VisibilityTimeout": 2, "WaitTimeSeconds": 1});
    for message in client.insist(turn, "ReceiveMessage", &poll)["Messages"].as_array().into_iter().flatten() {
        process(message["Body"].as_str().unwrap());
        // After a failure, the message returns.
        let _ = client.ask(
            client.node(*turn),
            "DeleteMessage",
            json!({"ReceiptHandle": message["ReceiptHandle"]}),
        );
    }
}

/// Receives and deletes it.
fn next_job(client: &JsonClient) -> String {
    let mut received = vec![];
    wait_until("a job", || {
        work(client, &mut 0, |body| received.push(body.to_owned()));
        !received.is_empty()
    });
    received.join(" ")
}

fn stored(bootstrap: &str) -> Vec<(usize, usize)> {
    drave(bootstrap, &format!("consume {QUEUE} --from start --exit"))
        .ok()
        .lines()
        .map(group_and_number)
        .collect()
}

/// Waits until the queue's service has seen the ids, and has therefore had the chance to delete their records.
fn await_metric(sqs: &SqsCluster, name: &str, value: usize) {
    let (_, urls) = sqs.variables().into_iter().find(|(name, _)| *name == "DRAVE_MONITORING_URLS").unwrap();
    let port = urls.rsplit(':').next().unwrap().parse().unwrap();
    let line = format!("{name}{{topic=\"{QUEUE}\"}} {value}\n");
    wait_until(&line, || get(port, "/metrics").is_some_and(|(_, page)| page.contains(&line)));
}

#[test]
fn an_id_counts_after_its_message_was_deleted_or_purged_and_the_node_was_killed() {
    let mut sqs = SqsCluster::start(Cluster::prepared(&[BOTH], &[]));
    let client = create(&sqs);
    let send = |number| client.insist(&mut 0, "SendMessage", &job(0, number));
    let deleted = send(0);
    assert_eq!(next_job(&client), "0/0");
    let purged = send(1);
    client.ask(1, "PurgeQueue", json!({})).unwrap();
    for duplicates in 1..=2 {
        assert_eq!(send(0), deleted);
        await_metric(&sqs, "drave_queue_dropped_duplicates_total", duplicates);
    }
    sqs.cluster.node(1).kill9();
    sqs.cluster.node(1).restart();
    assert_eq!([send(0), send(1)], [deleted, purged]);
    assert_eq!(send(2)["SequenceNumber"], "00000000000000000002");
    await_metric(&sqs, "drave_queue_deduplication_ids", 3);
    assert_eq!(next_job(&client), "0/2");
}

#[test]
fn a_promoted_mirror_and_a_restored_backup_know_the_ids_and_the_progress() {
    let store = tempfile::tempdir().unwrap();
    let url = format!("file://{}", store.path().display());
    let start = |settings: &[(&str, &str)]| {
        let sqs = SqsCluster::start(Cluster::prepared(&[BOTH], settings));
        (User::of(&sqs.cluster.bootstrap()), JsonClient::of(&sqs.endpoints, QUEUE), sqs)
    };
    let (user, client, mut sqs) = start(&[&object_store::settings(&url, "")[..], &[MANUAL_BACKUPS]].concat());
    create(&sqs);
    let send =
        |client: &JsonClient| client.insist(&mut 0, "SendMessageBatch", &batch([job(0, 0), job(0, 1)]));
    let sent = send(&client);
    assert_eq!(next_job(&client), "0/0");
    // The promotion does not wait for the workers of an earlier process.
    sqs.cluster.node(1).terminate();
    sqs.cluster.node(1).restart();
    user.await_success("backup create");
    let (mirror, restored) = (start(&[]), start(&[]));
    mirror.0.follow(&user);
    mirror.0.await_copy(&user, QUEUE);
    mirror.0.await_success("mirror promote m --yes");
    restored.0.drave(&format!("backup restore --yes --from {url}")).ok();
    for (_, client, _) in [&mirror, &restored] {
        assert_eq!(send(client), sent);
        assert_eq!(next_job(client), "0/1");
    }
}

#[test]
#[ignore = "needs Python clients"]
fn attributes_dead_letters_and_refusals_follow_the_protocol() {
    SqsCluster::start(Cluster::prepared(&STEADY, &[])).run("sqs_fifo.py");
}

#[test]
#[ignore = "needs Python clients"]
fn the_example_prints_what_the_page_shows() {
    super::page::follow_with_programs(include_str!("../../../../docs/use/fifo-queues.md"), &["orders.py"]);
}

#[test]
fn a_repeated_receive_returns_the_same_messages_also_after_a_crash() {
    let mut sqs = SqsCluster::start(Cluster::prepared(&[BOTH], &[]));
    let client = create(&sqs);
    client.call("SendMessageBatch", batch([job(0, 0), job(1, 0), job(0, 1)]));
    let receive = |id: &str| {
        let poll =
            json!({"MaxNumberOfMessages": 10, "VisibilityTimeout": 3600, "ReceiveRequestAttemptId": id});
        client.insist(&mut 0, "ReceiveMessage", &poll)["Messages"].as_array().cloned().unwrap_or_default()
    };
    let bodies = |messages: Vec<Value>| Vec::from_iter(messages.into_iter().map(|it| it["Body"].clone()));
    let first = receive("first");
    assert_eq!((first.len(), receive("first"), receive("other")), (2, first.clone(), vec![]));
    sqs.cluster.node(1).kill9();
    sqs.cluster.node(1).restart();
    assert_eq!((bodies(receive("first")), receive("other")), (bodies(first.clone()), vec![]));
    client.call("DeleteMessage", json!({"ReceiptHandle": first[0]["ReceiptHandle"]}));
    assert_eq!(bodies(receive("first")), ["0/1"]);
}

#[test]
fn the_command_refuses_options_that_contradict_a_fifo_queue() {
    let sqs = SqsCluster::start(Cluster::prepared(&[BOTH], &[("num.partitions", "3")]));
    let user = User::of(&sqs.cluster.bootstrap());
    create(&sqs);
    for option in ["--partitions 2", "--order none"] {
        user.refused(
            &format!("queue create {QUEUE} --group billing {option}"),
            "omit --partitions and --order",
        );
    }
    user.refused(
        &format!("topic set {QUEUE} --partitions 2 --yes"),
        "cannot be a FIFO queue with 2 partitions",
    );
}

#[test]
fn senders_are_throttled_at_the_limit_of_ids_and_status_says_so() {
    let sqs = SqsCluster::start(Cluster::prepared(&[BOTH], &[]));
    let (client, user) = (create(&sqs), User::of(&sqs.cluster.bootstrap()));
    user.drave(&format!("topic set {QUEUE} drave.fifo.max.ids=10")).ok();
    let send = |numbers: std::ops::Range<usize>| {
        client.ask(1, "SendMessageBatch", batch(numbers.map(|it| job(0, it))))
    };
    send(0..10).unwrap();
    let refusal = send(9..11).unwrap_err();
    assert!(refusal.contains("#RequestThrottled") && refusal.contains("drave.fifo.max.ids"), "{refusal}");
    send(0..10).unwrap();
    let remedy = format!("topic set {QUEUE} drave.fifo.max.ids=20");
    user.await_text("status", &remedy);
    user.drave(&remedy).ok();
    assert!(poll(|| send(9..11).ok()).is_some());
    assert_eq!(stored(&user.address), Vec::from_iter((0..11).map(|number| (0, number))));
}

#[test]
fn deleted_messages_do_not_fill_the_queue_of_a_new_leader() {
    let mut sqs = SqsCluster::start(Cluster::prepared(&[BOTH], &[]));
    let client = create(&sqs);
    drave(&sqs.cluster.bootstrap(), &format!("topic set {QUEUE} drave.queue.max.records=2")).ok();
    for number in 0..3 {
        client.insist(&mut 0, "SendMessage", &job(0, number));
        next_job(&client);
    }
    sqs.cluster.node(1).terminate();
    sqs.cluster.node(1).restart();
    client.ask(1, "SendMessage", job(0, 3)).unwrap();
}

/// Ends the threads of a test, also if it fails.
struct Stopper<'a>(&'a AtomicBool);

impl Drop for Stopper<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

/// Sends each batch until two nodes have confirmed it. Returns the number of jobs.
fn send_twice(client: &JsonClient, group: usize, progress: &AtomicUsize, is_over: &AtomicBool) -> usize {
    let (mut sent, mut turn) = (0, group);
    while !is_over.load(Relaxed) {
        let request = batch((sent..sent + 2).map(|number| job(group, number)));
        let [first, second] = [(); 2].map(|()| client.insist(&mut turn, "SendMessageBatch", &request));
        assert_eq!(first, second);
        sent += 2;
        // The senders stay a little ahead of the workers.
        wait_until("the workers", || progress.load(Relaxed) + 6 > sent || is_over.load(Relaxed));
    }
    sent
}

#[test]
fn each_id_is_stored_once_and_each_group_is_processed_in_order_while_leaders_are_killed() {
    const GROUPS: usize = 4;
    let mut sqs = three_brokers();
    let client = &create(&sqs);
    // For each group, the number of jobs that have been processed at least once.
    let progress: &[AtomicUsize; GROUPS] = &Default::default();
    let (is_sent, is_done, overtaken) =
        (&AtomicBool::new(false), &AtomicBool::new(false), Mutex::new(vec![]));
    let process = |body: &str| {
        let (group, number) = group_and_number(body);
        let processed = progress[group].fetch_max(number + 1, Relaxed);
        overtaken.lock().unwrap().extend((number > processed).then_some((group, processed)));
    };
    let await_jobs = |counts: [usize; GROUPS]| {
        wait_until("the jobs", || {
            progress.iter().zip(counts).all(|(done, count)| done.load(Relaxed) >= count)
        });
    };
    let sent = thread::scope(|scope| {
        let (sending, _working) = (Stopper(is_sent), Stopper(is_done));
        let senders: [_; GROUPS] = std::array::from_fn(|group| {
            scope.spawn(move || send_twice(client, group, &progress[group], is_sent))
        });
        for mut turn in 0..3 {
            scope.spawn(move || {
                while !is_done.load(Relaxed) {
                    work(client, &mut turn, process);
                }
            });
        }
        for _ in 0..3 {
            await_jobs(progress.each_ref().map(|done| done.load(Relaxed) + 20));
            let leader = sqs.cluster.metadata(1, QUEUE).topics[0].partitions[0].leader_id.0;
            sqs.cluster.node(leader).kill9();
            await_jobs(progress.each_ref().map(|done| done.load(Relaxed) + 20));
            sqs.cluster.node(leader).restart();
            sqs.cluster.until_whole();
        }
        drop(sending);
        let sent = senders.map(|sender| sender.join().unwrap());
        await_jobs(sent);
        sent
    });
    assert_eq!(*overtaken.lock().unwrap(), []);
    let mut groups = BTreeMap::<usize, Vec<usize>>::new();
    stored(&sqs.cluster.bootstrap())
        .into_iter()
        .for_each(|(group, it)| groups.entry(group).or_default().push(it));
    assert_eq!(Vec::from_iter(groups.into_values()), sent.map(|count| Vec::from_iter(0..count)));
}
