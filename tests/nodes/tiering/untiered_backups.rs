//! A backup is a second copy of every topic, and a restore needs its store only while it runs.

use crate::fixtures::object_store::{MANUAL_BACKUPS, back_up, cluster_dir, settings};
use crate::fixtures::releases::releases;
use crate::fixtures::schemas::REGISTRY;
use crate::fixtures::settings::ACLS;
use crate::fixtures::share::{Member, REJECT, produce};
use crate::fixtures::transaction_requests::Producer;
use crate::fixtures::user::{User, documented, shell};
use crate::support::broker::{Broker, this_build};
use crate::support::cluster::{BROKER, CONTROLLER, Cluster};
use crate::support::process::{Running, poll, run_long, wait_until};
use crate::support::s3::S3Server;
use crate::support::wire::Wire;
use tempfile::TempDir;

const PAGE: &str = include_str!("../../../docs/operate/backups.md");
const KEY: (&str, &str) = ("drave.backup.encryption.key", "0123456789abcdef0123456789abcdef");
const FAST_CLEANER: (&str, &str) = ("log.cleaner.backoff.ms", "100");
const COMPACTED: &str =
    "-c cleanup.policy=compact -c segment.ms=100 -c delete.retention.ms=100 -c min.cleanable.dirty.ratio=0";

const TRANSACTIONS: &str = "
import sys, confluent_kafka
producer = confluent_kafka.Producer({'bootstrap.servers': sys.argv[1], 'transactional.id': 'pay'})
producer.init_transactions()
for value in ['committed', 'aborted', 'committed']:
    producer.begin_transaction()
    producer.produce('payments', value)
    producer.flush()
    producer.commit_transaction() if value == 'committed' else producer.abort_transaction()
";

struct Store(TempDir);

impl Store {
    fn new() -> Store {
        Store(tempfile::tempdir().unwrap())
    }

    fn url(&self) -> String {
        format!("file://{}", self.0.path().display())
    }

    fn node(&self, more: &[(&str, &str)]) -> (Broker, User) {
        node(&[&settings(&self.url(), "")[..], &[MANUAL_BACKUPS], more].concat())
    }
}

fn node(settings: &[(&str, &str)]) -> (Broker, User) {
    let broker = Broker::start(settings);
    let user = User::of(&broker.address());
    (broker, user)
}

fn fill(user: &User) {
    shell(
        user,
        &format!(
            "drave topic create orders payments reminders __connect
            drave topic create prices --partitions 2 {COMPACTED}
            drave topic create later -c drave.schedule.target=reminders -c drave.schedule.paused=true
            drave topic create cache -c drave.backup.enable=false
            drave queue create jobs --group workers --partitions 1
            echo secret | drave user set alice
            for topic in orders __connect later cache jobs; do seq 5 | drave produce $topic; done
            seq 3 | drave produce prices --key a
            drave consume orders --group billing --from start --count 2
            drave consume jobs --share workers --count 3"
        ),
    );
    user.register("orders-value", "string");
    let python = std::env::var("DRAVE_PYTHON").expect("a Python with the clients");
    user.run(&python, &["-c", TRANSACTIONS, &user.address], "").ok();
    wait_until("the queue deletes its finished jobs", || user.values("jobs") == "4 5");
}

fn describe(user: &User) -> String {
    shell(
        user,
        r"drave user list; drave schema export
        for topic in orders payments __connect later jobs; do
            drave consume $topic --from start --exit --committed --format '%t %p %o %T %h %k %v\n'
        done
        drave consume prices --from start --exit | tail -1",
    )
}

/// The new cluster has the settings `read_only`, and restores with the option `from`. `destroy` removes the store.
fn survive_the_loss_of_both(
    url: &str,
    options: &str,
    read_only: &[(&str, &str)],
    from: &str,
    destroy: impl FnOnce(),
) {
    let common = [KEY, REGISTRY, FAST_CLEANER];
    let original = Cluster::start(3, &[&settings(url, options)[..2], &common].concat());
    let user = User::of(&original.bootstrap());
    user.wait_for("ready --nodes 3");
    fill(&user);
    let described = describe(&user);
    assert!(
        shell(&user, "drave backup create 2>&1; drave backup verify --deep").contains("records of cache:")
    );
    drop(original);

    let mut cluster = Cluster::start(3, &[read_only, &common].concat());
    let user = User::of(&cluster.bootstrap());
    user.wait_for("ready --nodes 3");
    let report = shell(&user, &format!("drave backup restore --yes {from} 2>&1"));
    assert!(report.contains("topic cache is empty"), "{report}");
    destroy();
    cluster.node(1).kill9();
    cluster.node(1).restart();
    cluster.until_whole();
    assert_eq!(describe(&user), described);
    shell(&user, "drave topic set later drave.schedule.paused=false; echo 6 | drave produce orders");
    for (words, expected) in [
        ("orders --group billing --count 4", "3\n4\n5\n6\n"),
        ("jobs --share workers --count 2", "4\n5\n"),
        ("reminders --from start --count 5", "1\n2\n3\n4\n5\n"),
    ] {
        assert_eq!(user.drave(&format!("consume {words}")).ok(), expected, "{words}");
    }
}

#[test]
#[ignore = "slow, needs Python clients"]
fn a_cluster_without_a_store_is_restored_from_a_directory_that_is_then_removed() {
    let store = Store::new();
    let url = store.url();
    survive_the_loss_of_both(&url, "", &[], &format!("--from {url}"), || drop(store));
}

#[test]
#[ignore = "slow, needs S3 servers, curl, Python clients"]
fn a_cluster_is_restored_with_read_only_credentials_and_outlasts_the_bucket() {
    let server = S3Server::start("minio");
    let (options, read_only) = (server.options(), server.read_only_options());
    survive_the_loss_of_both(S3Server::URL, &options, &settings(S3Server::URL, &read_only)[..2], "", || {
        drop(server)
    });
}

#[test]
#[ignore = "needs S3 servers, curl"]
fn a_bucket_with_object_lock_takes_backups_and_an_erasure_names_its_versions() {
    let server = S3Server::start("minio");
    let (_broker, user) = node(&settings(server.locked_bucket(), &server.options()));
    // Above the size of one part.
    shell(
        &user,
        "drave topic create big; head -c 15000000 /dev/urandom | base64 -w 9000 | drave produce big",
    );
    shell(&user, "drave backup create; drave backup restore --topic big --as copy --yes");
    assert!(user.drave("backup erase --topic big --yes").err.contains("noncurrent versions"));
}

#[test]
fn the_manual_leads_to_a_rehearsed_restore() {
    let store = Store::new();
    let ((_original, original), (_rehearsal, rehearsal)) = (store.node(&[]), node(&[]));
    let (on_one_machine, _) = PAGE.split_once("## Back up a production cluster").unwrap();
    for (line, expected) in documented(on_one_machine) {
        let user = if line.contains("localhost:9192") { &rehearsal } else { &original };
        let line = line.replace("file://$PWD/drave-bucket", &store.url()).replace(" -b localhost:9192", "");
        // Ids, times and sizes differ.
        let words = |text: &str| {
            let all = text.split_whitespace().filter(|word| word.chars().all(|it| it.is_ascii_lowercase()));
            Vec::from_iter(all.map(str::to_owned))
        };
        let printed = user.types(&line);
        assert_eq!(
            (printed.lines().count(), words(&printed)),
            (expected.lines().count(), words(expected)),
            "{printed}"
        );
    }
}

#[test]
fn a_new_producer_is_not_taken_for_a_restored_one() {
    let store = Store::new();
    let ((_original, original), (_restored, restored)) = (store.node(&[]), node(&[]));
    shell(&original, "drave topic create t; echo old | drave produce t; drave backup create");
    shell(
        &restored,
        &format!("drave backup restore --yes --from {}; echo new | drave produce t", store.url()),
    );
    assert_eq!(restored.values("t"), "old new");
}

#[test]
fn a_transaction_is_restored_with_its_offset_or_aborted_without_it() {
    let store = Store::new();
    let (original, user) = store.node(&[]);
    shell(&user, "drave topic create input a b; seq 2 | drave produce input");
    user.drave("group seek transactional-group --topic input --to 0 --create consumer --yes").ok();
    let mut wire = Wire::connect(&original.address());
    let mut job = Producer::start(&mut wire, "job");
    assert_eq!([job.produce(12, "a", 0), job.produce(12, "b", 0), job.commit_offset(5, "input")], [0; 3]);
    shell(&user, "echo later | drave produce a");
    let open = back_up(&user);
    assert_eq!(job.end(5, true), 0);
    for (backup, results, input) in
        [(open, "later\n", "1\n"), (back_up(&user), "value\nlater\nvalue\n", "2\n")]
    {
        let (_restored, user) = node(&[]);
        user.drave(&format!("backup restore --yes --from {} --backup {backup}", store.url())).ok();
        assert_eq!(
            shell(&user, "for t in a b; do drave consume $t --from start --exit --committed; done"),
            results
        );
        assert_eq!(user.drave("consume input --group transactional-group --count 1").ok(), input);
    }
}

#[test]
fn keys_stay_deleted_if_their_tombstones_are_purged_between_two_backups() {
    let store = Store::new();
    let (_broker, user) = store.node(&[FAST_CLEANER]);
    shell(
        &user,
        &format!(
            "drave topic create users {COMPACTED}; printf 'gone:1\\nkept:2\\n' | drave produce users -s :"
        ),
    );
    back_up(&user);
    shell(&user, "echo gone:NULL | drave produce users -s : --null NULL");
    let keys = |topic: &str| user.drave(&format!(r"consume {topic} --from start --exit --format %k\n")).ok();
    wait_until("the tombstone is purged", || {
        shell(&user, "echo filler:x | drave produce users -s :");
        !keys("users").contains("gone")
    });
    back_up(&user);
    user.drave("backup restore --topic users --as copy --yes").ok();
    assert!(keys("copy").starts_with("kept\n") && !keys("copy").contains("gone"));
}

#[test]
#[ignore = "slow"]
fn no_job_of_a_busy_queue_is_skipped_after_a_restore() {
    let store = Store::new();
    let ((_original, user), (_restored, restored)) = (store.node(&[]), node(&[]));
    shell(&user, "drave topic create jobs -c drave.queue.groups=relay; drave topic create results");
    shell(&user, "seq 400 | drave produce jobs");
    let relay = "for n in $(seq 0 399); do echo $((n + 1)) | drave produce results
        drave group seek relay --topic jobs --to $((n + 1)) --create consumer --yes; done";
    let _busy = Running::start(&mut user.command("sh", &["-ec", relay]), &user.home.path().join("log"));
    for done in [3, 12] {
        wait_until("the queue deletes jobs", || user.values("jobs").split(' ').count() <= 400 - done);
        back_up(&user);
    }
    restored.drave(&format!("backup restore --yes --from {}", store.url())).ok();
    let all = format!("{} {}", restored.values("results"), restored.values("jobs --group relay"));
    assert!((1..=400).all(|job: i32| all.split(' ').any(|it| it == job.to_string())), "{all}");
}

#[test]
#[ignore = "slow"]
fn an_interrupted_restore_is_a_problem_until_it_is_repeated() {
    let store = Store::new();
    let (mut broker, user) = store.node(&[]);
    shell(&user, "drave topic create t; head -c 30000000 /dev/urandom | base64 -w 9000 | drave produce t");
    back_up(&user);
    let mut attempt = 0;
    // A restore can finish before the signal arrives.
    let interrupted = poll(|| {
        attempt += 1;
        let line = format!("drave backup restore --topic t --as copy-{attempt} --yes");
        let command = Running::start(&mut user.command("sh", &["-c", &line]), &user.home.path().join("log"));
        wait_until("the topic exists", || broker.data().join(format!("copy-{attempt}-0")).exists());
        broker.kill9();
        drop(command);
        broker.restart();
        user.drave("status")
            .out
            .contains(&format!("restore of topic copy-{attempt} was interrupted"))
            .then_some(line)
    });
    let line = interrupted.expect("an interrupted restore");
    assert!(
        user.run("drave", &["produce", &format!("copy-{attempt}")], "early\n")
            .failed()
            .contains("being restored")
    );
    shell(&user, &format!("{line} --from {}/", store.url()));
    let digest = |topic: &str| shell(&user, &format!("drave consume {topic} --from start --exit | cksum"));
    assert_eq!(digest(&format!("copy-{attempt}")), digest("t"));
}

#[test]
#[ignore = "slow"]
fn the_directory_of_a_cluster_is_deleted_only_once_it_has_stopped() {
    let store = Store::new();
    let (other, user) = store.node(&[]);
    shell(&user, "drave topic create t; seq 3 | drave produce t; drave backup create");
    let dir = cluster_dir(store.0.path());
    let delete = format!("backup delete --yes --from={}", dir.file_name().unwrap().display());
    user.refused(&delete, "the store id of this cluster");
    let (_own, user) = store.node(&[]);
    user.refused(&delete, "still running");
    drop(other);
    let deleted = run_long(&mut user.command("sh", &["-c", &format!("drave {delete}")]), b"");
    assert!(deleted.status.success() && deleted.err.contains("has not restored t,"), "{deleted}");
    user.refused("backup list --from file:///nowhere", "there is no backup");
    assert!(!dir.exists());
    assert_eq!(user.drave("backup list").ok(), "");
}

fn back_up_a_dead_letter(store: &Store) -> (Broker, User) {
    let (original, user) = store.node(&[]);
    let topic = Wire::connect(&original.address()).create_topic("jobs", 1);
    user.drave("queue create jobs --group workers --yes").ok();
    produce(&user, "job\n");
    let mut member = Member::connect(&original.address(), "member", topic);
    assert_eq!(member.receive(1), [0]);
    member.acknowledge(REJECT, &[0]);
    wait_until("the queue has deleted the job", || {
        user.drave("consume jobs --from start --exit").out.is_empty()
    });
    user.drave("backup create").ok();
    (original, user)
}

#[test]
fn a_restored_dead_letter_is_redriven() {
    let store = Store::new();
    let _original = back_up_a_dead_letter(&store);
    let (_restored, user) = node(&[]);
    user.drave(&format!("backup restore --yes --from {}", store.url())).ok();
    user.drave("group redrive workers").ok();
    assert_eq!(user.drave("consume jobs --share workers --count 1").ok(), "job\n");
}

#[test]
fn a_replaced_queue_redrives_from_its_remaining_or_restored_dead_letter_topic() {
    for topics in ["jobs", "dlq.jobs jobs"] {
        let store = Store::new();
        let (_broker, user) = back_up_a_dead_letter(&store);
        user.drave(&format!("topic delete {topics} --yes")).ok();
        shell(&user, &format!("for topic in {topics}; do drave backup restore --topic $topic --yes; done"));
        user.drave("group redrive workers").ok();
        assert_eq!(user.drave("consume jobs --share workers --count 1").ok(), "job\n", "{topics}");
    }
}

#[test]
fn a_corrupt_block_leaves_no_topic_unless_its_loss_is_accepted() {
    let store = Store::new();
    let (_original, user) = store.node(&[]);
    user.drave("topic create t -c drave.deletion.protection=true").ok();
    // An upload would replace an object that is less than twice as long.
    for values in ["first first first first", "second second", "third"] {
        shell(&user, &format!("printf '%s\\n' {values} | drave produce t; drave backup create"));
    }
    let object = shell(&user, &format!("grep -rl second {}/*/topics", store.0.path().display()));
    let mut bytes = std::fs::read(object.trim()).unwrap();
    // In the first record, after the 61 bytes of the batch header.
    bytes[65] ^= 1;
    std::fs::write(object.trim(), bytes).unwrap();

    let (_restored, user) = node(&[]);
    let restore = format!("backup restore --topic t --yes --from {}", store.url());
    user.refused(&format!("{restore} --replicas 3"), "--replicas");
    user.refused(&restore, "offsets 4 to 5 are lost");
    assert_eq!(user.drave("topic list").ok(), "");
    user.refused(&format!("{restore} --accept-loss"), "offsets 4 to 5 are lost");
    assert_eq!(user.values("t"), "first first first first third");
    user.refused(&restore, "restored without some backed-up records");

    // The indexes reveal only one of two faults, and the other one moves the start of the log.
    shell(&user, &format!("rm $(grep -rl first {}/*/topics)", store.0.path().display()));
    user.refused(&format!("{restore} --as rest --accept-loss"), "offsets 4 to 5 are lost");
    assert_eq!(user.values("rest"), "third");
}

#[test]
fn deleted_records_of_the_first_batch_stay_deleted_after_a_crash() {
    let store = Store::new();
    let (_original, user) = store.node(&[]);
    shell(&user, "drave topic create t; seq 5 | drave produce t; drave backup create");
    user.drave("backup erase --topic t --before 3 --yes").ok();
    let (mut restored, user) = node(&[]);
    user.drave(&format!("backup restore --yes --from {}", store.url())).ok();
    let values = user.values("t");
    restored.kill9();
    restored.restart();
    assert_eq!([values, user.values("t")], ["4 5", "4 5"]);
}

#[test]
fn the_last_complete_backup_is_a_failure_for_the_topics_that_it_cannot_continue() {
    let store = Store::new();
    let (_original, user) = store.node(&[]);
    shell(&user, "drave topic create bad; seq 3 | drave produce bad; drave backup create");
    let head = shell(&user, &format!("find {} -name head", store.0.path().display()));
    shell(&user, "drave topic create grown emptied; seq 3 | drave produce emptied; drave backup create");
    shell(
        &user,
        &format!(
            "rm {0}; mkdir {0}; drave topic set grown --partitions 2 --yes
            seq 3 | drave produce emptied; drave topic empty emptied --yes
            for topic in bad emptied; do seq 3 | drave produce $topic; done",
            head.trim()
        ),
    );
    run_long(&mut user.command("drave", &["backup", "create"]), b"").failed();
    shell(&user, &format!("rmdir {}", head.trim()));
    for (topic, failure) in
        [("grown", "all partitions of grown"), ("emptied", "emptied-0: the later uploads")]
    {
        let (_restored, user) = node(&[]);
        user.refused(&format!("backup restore --yes --from {}", store.url()), failure);
        user.drave(&format!("backup restore --yes --topic {topic} --as live --live --from {}", store.url()))
            .ok();
    }
}

#[test]
fn a_user_who_may_only_delete_a_topic_leaves_its_backups() {
    let store = Store::new();
    let (_broker, user) = store.node(&[ACLS[0], ("allow.everyone.if.no.acl.found", "true")]);
    shell(
        &user,
        "drave topic create t; seq 3 | drave produce t; drave backup create; drave topic create new",
    );
    let (_other, other) = node(&[]);
    user.drave("acl add User:ANONYMOUS --operation describe,cluster-action --on-cluster").ok();
    user.drave("topic delete new --now --yes").ok();
    user.refused("topic delete t --now --yes", "backups keep the records");
    assert_eq!(user.drave("topic list").ok(), "");
    other.drave(&format!("backup restore --topic t --yes --from {}", store.url())).ok();
    assert_eq!(other.values("t"), "1 2 3");
}

#[test]
fn neither_downtime_nor_an_unnoticed_mistake_deletes_a_backup() {
    let store = Store::new();
    let (mut broker, user) = store.node(&[]);
    back_up(&user);
    back_up(&user);
    let expiry = || user.drave("backup list --all -o json").ok().lines().last().unwrap().to_owned();
    let before = expiry();
    broker.terminate();
    wait_until("the backup's expiry is postponed", || {
        broker.restart();
        expiry() != before
    });
    assert_eq!(user.drave("config set node default drave.backup.retention.ms=-1").err, "");
    wait_until("no backup expires", || expiry().contains(r#""expires":null"#));
    assert!(
        user.drave("config set node default drave.backup.retention.ms=30").err.contains("older than 30ms")
    );
}

#[test]
#[ignore = "needs earlier releases"]
fn an_upgraded_cluster_backs_up_untiered_topics_once_it_opts_in() {
    let store = Store::new();
    let url = store.url();
    // 0.5.0
    let mut cluster = Cluster::running(
        &releases()[4],
        &[BROKER, CONTROLLER],
        &[&settings(&url, "")[..], &[MANUAL_BACKUPS]].concat(),
    );
    let user = User::of(&cluster.bootstrap());
    shell(&user, "drave topic create orders; seq 3 | drave produce orders; drave backup create");
    for id in [1, 2] {
        cluster.node(id).terminate();
        cluster.node(id).install(this_build());
    }
    cluster.begin();
    let opt_in = "config set node default drave.backup.all.topics.enable=true";
    assert!(shell(&user, "drave backup create 2>&1; drave backup verify").contains(opt_in));
    assert!(shell(&user, "drave status 2>&1").contains(opt_in));
    user.refused("backup restore --topic orders --as empty --yes", "only the records of tiered topics");
    user.drave(opt_in).ok();
    shell(&user, "drave backup create; drave backup restore --topic orders --as copy --yes");
    assert_eq!(user.values("copy"), "1 2 3");
}
