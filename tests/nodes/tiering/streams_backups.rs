//! An exactly-once application of Kafka Streams runs on after a backup, loses all nodes, and continues from the backup.

use crate::ecosystem::streams_applications::{committed_counts, count_words_with};
use crate::fixtures::object_store::{ALL_TOPICS, MANUAL_BACKUPS, NO_DELETION_DELAY, back_up, settings};
use crate::fixtures::user::{User, shell};
use crate::support::cluster::Cluster;
use crate::support::process::{Running, wait_until};
use crate::support::s3::S3Server;
use crate::support::throttling_proxy::ThrottlingProxy;

const KEYS: usize = 20;
/// Each key occurs once, so that a record that is counted twice cannot hide a skipped one.
const FEED: &str =
    r#"n=0; while n=$((n + 1)); do seq -f "$n-%g:early" 20 | drave produce words --separator :; done"#;

#[test]
#[ignore = "slow, needs Kafka applications, S3 servers, curl"]
fn a_stopped_application_ends_with_exact_counts() {
    back_up_while_stopped(&Store::reliable());
}

#[test]
#[ignore = "slow, needs Kafka applications, S3 servers, curl"]
fn a_stopped_application_ends_with_exact_counts_despite_throttling() {
    back_up_while_stopped(&Store::throttled());
}

#[test]
#[ignore = "slow, needs Kafka applications, S3 servers, curl"]
fn a_running_application_skips_no_input() {
    back_up_while_running(&Store::reliable());
}

#[test]
#[ignore = "slow, needs Kafka applications, S3 servers, curl"]
fn a_running_application_skips_no_input_despite_throttling() {
    back_up_while_running(&Store::throttled());
}

#[test]
#[ignore = "slow, needs Kafka applications, S3 servers, curl"]
fn a_busy_application_ends_with_exact_counts_from_any_of_twenty_backups() {
    let store = Store::reliable();
    let (original, user) = store.start_cluster();
    user.drave("topic create words counts --partitions 2").ok();
    let application = start_application(&user);
    write_each_key(&user, "early", 1);
    await_exact_counts(&user, 1);
    let feed = "while seq -f key-%g:busy 0 19 | drave produce words --separator :; do :; done";
    let feeder = Running::start(&mut user.command("sh", &["-c", feed]), &user.home.path().join("feeder.log"));
    let backups = Vec::from_iter((0..20).map(|_| back_up(&user)));
    assert!(!user.drave("backup list --all").err.contains("split"));
    drop((feeder, application, original));
    for backup in [&backups[2], &backups[10], &backups[19]] {
        let (_cluster, user) = store.start_cluster();
        let store_id = source_of(&user, backup);
        user.drave(&format!("backup restore --from {store_id} --backup {backup} --yes")).ok();
        let (input, _application) = (input_keys(&user), start_application(&user));
        wait_until("all input is counted once", || {
            let counts = committed_counts(&user);
            for (key, found) in &counts {
                let expected = input.iter().filter(|it| *it == key).count();
                assert!(found.iter().copied().eq((1..=expected).take(found.len())), "{key}: {found:?}");
            }
            counts.values().map(Vec::len).sum::<usize>() == input.len()
        });
    }
}

/// Each restored cluster adds its own backups to the store.
fn source_of(user: &User, backup: &str) -> String {
    let listed = user.drave("backup list --all").ok();
    listed.lines().find(|line| line.starts_with(backup)).unwrap().split('\t').nth(1).unwrap().to_owned()
}

fn back_up_while_stopped(store: &Store) {
    let (original, user) = store.start_cluster();
    user.drave("topic create words counts --partitions 2").ok();
    let mut application = start_application(&user);
    write_each_key(&user, "early", 10);
    await_exact_counts(&user, 10);
    application.terminate();
    write_each_key(&user, "early", 5);
    let backup = back_up(&user);
    run_on(&user, start_application(&user));
    drop(original);

    let (_cluster, user) = store.restore(&backup);
    await_exact_counts(&user, 10);
    let mut application = start_application(&user);
    write_each_key(&user, "new", 3);
    await_exact_counts(&user, 18);
    application.terminate();
    await_exact_counts(&user, 18);
}

fn back_up_while_running(store: &Store) {
    let (original, user) = store.start_cluster();
    user.drave("topic create words counts --partitions 2").ok();
    let application = start_application(&user);
    write_each_key(&user, "early", 1);
    await_exact_counts(&user, 1);
    let feeder = Running::start(&mut user.command("sh", &["-c", FEED]), &user.home.path().join("feeder.log"));
    wait_until("the application is busy", || committed_counts(&user).len() > KEYS);
    let acknowledged = input_keys(&user);
    let backup = back_up(&user);
    drop(feeder);
    run_on(&user, application);
    drop(original);

    let (_cluster, user) = store.restore(&backup);
    let input = input_keys(&user);
    assert!(acknowledged.iter().all(|key| input.contains(key)), "the backup lacks input");
    let _application = start_application(&user);
    shell(&user, "echo last:new | drave produce words --separator :");
    wait_until("all input is counted", || {
        let counts = committed_counts(&user);
        counts.contains_key("last") && input.iter().all(|key| counts.contains_key(key))
    });
}

struct Store {
    server: S3Server,
    proxy: Option<ThrottlingProxy>,
}

impl Store {
    fn reliable() -> Store {
        Store { server: S3Server::start("minio"), proxy: None }
    }

    fn throttled() -> Store {
        let server = S3Server::start("minio");
        Store { proxy: Some(ThrottlingProxy::start(server.endpoint())), server }
    }

    fn start_cluster(&self) -> (Cluster, User) {
        let options = self
            .proxy
            .as_ref()
            .map_or_else(|| self.server.options(), |proxy| S3Server::options_for(&proxy.address));
        let own =
            [ALL_TOPICS, MANUAL_BACKUPS, NO_DELETION_DELAY, ("remote.log.manager.task.interval.ms", "1000")];
        let cluster = Cluster::steady(3, &[&settings(S3Server::URL, &options)[..], &own].concat());
        let user = User::of(&cluster.bootstrap());
        user.wait_for("ready --nodes 3");
        (cluster, user)
    }

    fn restore(&self, backup: &str) -> (Cluster, User) {
        let was_throttled = || self.proxy.as_ref().is_none_or(|proxy| proxy.take_rejected() > 0);
        let (cluster, user) = self.start_cluster();
        assert!(was_throttled(), "no 503 before the restore");
        user.drave(&format!("backup restore --backup {backup} --yes")).ok();
        assert!(was_throttled(), "no 503 during the restore");
        (cluster, user)
    }
}

/// The user of a new cluster has no local state.
fn start_application(user: &User) -> Running {
    count_words_with(
        &["-Drepartition=true", "-Dclose=true"],
        &user.address,
        "classic",
        &user.home.path().join("state"),
    )
}

/// Continues until the application has deleted the backed-up records of its repartition topic.
fn run_on(user: &User, application: Running) {
    wait_until("the application purges its repartition topic", || {
        // It purges only after a commit.
        shell(user, "seq -f late-%g:late 20 | drave produce words --separator :");
        let has_advanced = committed_counts(user).contains_key("late-1");
        let left = user.drave("consume count-words-shuffled-repartition --from start --exit");
        left.status.success() && !left.out.contains("early") && has_advanced
    });
    back_up(user);
    drop(application);
}

fn write_each_key(user: &User, value: &str, times: usize) {
    let lines: String = (0..KEYS).map(|key| format!("key-{key}:{value}\n")).collect();
    user.run("drave", &["produce", "words", "--separator", ":"], &lines.repeat(times)).ok();
}

fn input_keys(user: &User) -> Vec<String> {
    user.drave(r"consume words --from start --exit --format %k\n").ok().lines().map(str::to_owned).collect()
}

fn await_exact_counts(user: &User, expected: usize) {
    wait_until("all records are counted", || {
        let counts = committed_counts(user);
        for (key, found) in &counts {
            assert!(found.iter().copied().eq((1..=expected).take(found.len())), "{key}: {found:?}");
        }
        counts.values().map(Vec::len).sum::<usize>() == KEYS * expected
    });
}
