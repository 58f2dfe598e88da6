//! Backups in the object store, and restores after the loss of all nodes.

use crate::fixtures::object_store::{ALL_TOPICS, await_problem, cluster_dir, settings};
use crate::fixtures::settings::ACLS;
use crate::fixtures::user::{User, shell};
use crate::support::broker::Broker;
use crate::support::cluster::Cluster;
use crate::support::process::{Running, wait_until};
use crate::support::s3::S3Server;

const KEY: (&str, &str) = ("drave.backup.encryption.key", "0123456789abcdef0123456789abcdef");
const FILL: &str = "
    drave topic create orders jobs reminders
    drave topic create later --config drave.schedule.target=reminders --config drave.schedule.paused=true
    drave topic create prices --partitions 2 --config cleanup.policy=compact --config local.retention.bytes=0
    drave topic create cache --config remote.storage.enable=false --config drave.backup.enable=false
    drave config set node default log.retention.ms=30d
    drave config set group workers share.auto.offset.reset=earliest
    echo secret | drave user set alice
    kafka-acls --bootstrap-server $DRAVE_BOOTSTRAP --add --allow-principal User:alice --topic orders
    kafka-configs --bootstrap-server $DRAVE_BOOTSTRAP --alter --user alice --add-config producer_byte_rate=1000
    for topic in orders jobs later cache; do seq 3 | drave produce $topic; done
    seq 3 | drave produce prices --key a
    drave consume orders --group billing --from start --count 2
    drave consume cache --group warming --from start --count 2
    drave consume jobs --share workers --count 3
    echo 4 | drave produce jobs
    drave topic create dlq.mail --config errors.deadletterqueue.group.enable=true
    drave topic create mail --config drave.queue.groups=senders
    drave config set group senders drave.share.ttl.ms=1 \\
        errors.deadletterqueue.topic.name=dlq.mail errors.deadletterqueue.copy.record.enable=true
    echo expired | drave produce mail
    drave consume mail --share senders --exit
    drave config set group senders --reset drave.share.ttl.ms";
const DESCRIBE: &str = "
    drave user list; drave acl list; drave quota list
    for owner in 'node default' 'group workers' 'topic prices'; do drave config show $owner; done
    drave consume orders --from start --exit --output json";

fn destroy_and_restore(url: &str, options: &str) {
    let settings = [&settings(url, options)[..], &[KEY, ALL_TOPICS], &ACLS].concat();
    let original = Cluster::start(3, &settings);
    let user = User::of(&original.bootstrap());
    shell(&user, FILL);
    wait_until("compaction", || user.drave("consume prices --from start --exit").out == "3\n");
    wait_until("only the dead letter has the record", || {
        user.drave("consume mail --from start --exit").ok().is_empty()
    });
    let described = shell(&user, DESCRIBE);
    assert!(shell(&user, "drave backup create 2>&1").contains("backups lack the records of cache:"));
    drop(original);

    let mut cluster = Cluster::start(3, &settings);
    let user = User::of(&cluster.bootstrap());
    user.wait_for("ready --nodes 3");
    let report = shell(&user, "drave backup restore --yes 2>&1");
    assert!(report.contains("orders\t0\t0\t3\t") && report.contains("topic cache is empty"), "{report}");
    assert_eq!(shell(&user, DESCRIBE), described);
    shell(
        &user,
        "for t in orders cache; do echo 4 | drave produce $t; done; drave topic set later drave.schedule.paused=false",
    );
    assert!(user.drave("backup list").ok().lines().all(|backup| backup.ends_with("\t8\t4\ttrue\ttrue")));
    assert_eq!(
        shell(&user, "drave group redrive senders >&2; drave consume mail --share senders --count 1"),
        "expired\n"
    );
    cluster.until_whole();
    cluster.node(1).kill9();
    cluster.node(1).restart();
    for (words, expected) in [
        ("orders --group billing --count 2", "3\n4\n"),
        ("cache --group warming --count 1", "4\n"),
        ("jobs --share workers --count 1", "4\n"),
        ("reminders --from start --count 3", "1\n2\n3\n"),
        ("prices --from start --exit", "3\n"),
    ] {
        assert_eq!(user.drave(&format!("consume {words}")).ok(), expected, "{words}");
    }
    let repeated = "drave backup restore --yes; drave consume orders -g billing --exit; drave consume jobs --share workers --exit";
    assert_eq!(shell(&user, repeated), "", "a repeated restore undoes no progress");
    assert!(user.drave("backup restore --yes").err.contains("group billing keeps offset 4 in orders-0"));
    user.drave("backup create").ok();
    user.wait_for("status");
}

#[test]
fn a_destroyed_cluster_is_restored_from_a_directory() {
    let dir = tempfile::tempdir().unwrap();
    destroy_and_restore(&format!("file://{}", dir.path().display()), "");
}

#[test]
#[ignore = "slow, needs S3 servers, curl"]
fn a_destroyed_cluster_is_restored_from_minio() {
    destroy_and_restore(S3Server::URL, &S3Server::start("minio").options());
}

#[test]
#[ignore = "nightly, needs S3 servers, curl"]
fn a_destroyed_cluster_is_restored_from_seaweedfs() {
    destroy_and_restore(S3Server::URL, &S3Server::start("weed").options());
}

#[test]
#[ignore = "slow"]
fn periodic_backups_cover_new_records_and_a_restore_refuses_mistakes() {
    let dir = tempfile::tempdir().unwrap();
    let url = format!("file://{}", dir.path().display());
    let start = |more: &[(&str, &str)]| Broker::start(&[&settings(&url, "")[..], more].concat());
    let (original, new) = (
        start(&[KEY, ALL_TOPICS, ("drave.backup.interval.ms", "500")]),
        start(&[("min.insync.replicas", "2")]),
    );
    let (first, second) = (User::of(&original.address()), User::of(&new.address()));
    shell(
        &first,
        "echo secret | drave user set alice; drave topic create orders; seq 3 | drave produce orders",
    );
    wait_until("a backup", || {
        second.drave("backup restore --dry-run --topic orders").out.starts_with("orders\t0\t0\t3")
    });
    for (user, words, expected) in [
        (&first, "", "no backup of another cluster"),
        (&first, " --topic orders", "choose another name with --as"),
        (&second, " --topic order", "contains topic order:"),
        (&second, " --topic orders --replicas 2", "Start more brokers"),
        (&second, "", "cannot be decrypted"),
    ] {
        let error = user.drave(&format!("backup restore --yes{words}")).failed();
        assert!(error.contains(expected), "{words}: {error}");
    }
    let report = shell(&second, "drave backup restore --yes --without-credentials 2>&1");
    assert!(report.contains("must be set again: user alice"), "{report}");
    assert!(
        second.drave("config show node default").ok().contains("min.insync.replicas\t2"),
        "it is never lowered"
    );
    shell(
        &first,
        "drave topic create other; echo a | drave produce other; drave consume other -g g --from start --exit; drave backup create",
    );
    assert!(second.drave("backup restore --yes").failed().contains("mixing two backups"));
    let _member = Running::start(
        &mut second.command("drave", &["consume", "orders", "-g", "g"]),
        &second.home.path().join("log"),
    );
    wait_until("the member prevents the restore", || {
        second.drave("backup restore --dry-run --topic other").err.contains("stop them first: g")
    });
    second.drave("topic create other").ok();
    assert!(second.drave("backup restore --yes").failed().contains("only into an empty cluster"));
    let unprivileged = start(&[ACLS[0]]);
    let error = User::of(&unprivileged.address()).drave("backup restore --yes --topic orders").failed();
    assert!(error.contains("Alter permission"), "{error}");
}

#[test]
#[ignore = "slow"]
fn a_cluster_from_an_old_copy_of_the_disks_does_not_write_to_the_store() {
    let dir = tempfile::tempdir().unwrap();
    let mut broker = Broker::start(&settings(&format!("file://{}", dir.path().display()), ""));
    let (user, data) = (User::of(&broker.address()), broker.data().display().to_string());
    for change in [format!("cp -a {data} ~/copy"), format!("rm -r {data}; mv ~/copy {data}")] {
        user.drave("backup create").ok();
        broker.terminate();
        shell(&user, &change);
        broker.restart();
    }
    await_problem(&user, "a copy of this cluster, or a later state of it");
    assert!(user.drave("backup take-over").err.contains("--yes"));
    user.drave("backup take-over --yes").ok();
    user.drave("backup create").ok();
}

#[test]
fn a_restore_keeps_the_retention_and_reports_wider_access() {
    let dir = tempfile::tempdir().unwrap();
    let url = format!("file://{}", dir.path().display());
    let start = |more: &[(&str, &str)]| Broker::start(&[&settings(&url, "")[..], &[KEY], more].concat());
    let original = start(&[ALL_TOPICS, ACLS[0], ACLS[1], ("log.retention.hours", "720")]);
    let fill = "drave topic create orders; seq 3 | drave produce orders; echo secret | drave user set alice
        drave acl add User:alice --operation read --topic orders; drave backup create";
    shell(&User::of(&original.address()), fill);
    drop(original);
    let id = cluster_dir(dir.path()).file_name().unwrap().to_str().unwrap().to_owned();
    std::fs::remove_dir_all(dir.path().join("clusters")).unwrap();

    let new = start(&[]);
    let user = User::of(&new.address());
    let report = shell(&user, &format!("drave backup restore --from={id} --yes 2>&1"));
    for expected in ["retention.ms=2592000000", "authorizer.class.name", "adds these users: alice"] {
        assert_eq!(report.matches(expected).count(), 1, "{report}");
    }
    let own = shell(&user, "kafka-configs --bootstrap-server $DRAVE_BOOTSTRAP --describe --topic orders");
    assert!(own.contains("retention.ms=2592000000"), "{own}");
    user.await_text("status", "does not enforce the stored ACLs");
}

#[test]
fn a_restore_under_another_name_escapes_no_deny_acl() {
    let dir = tempfile::tempdir().unwrap();
    let url = format!("file://{}", dir.path().display());
    let broker = Broker::start(&[&settings(&url, "")[..], &[KEY, ALL_TOPICS, ACLS[0], ACLS[1]]].concat());
    let user = User::of(&broker.address());
    let deny = "acl add User:intern --deny --operation read --topic";
    shell(&user, &format!("seq 3 | drave produce pay; drave {deny} pay; drave backup create"));
    let restore = "backup restore --topic pay --as copy --yes";
    user.refused(restore, "would escape the ACL Deny Read on Topic:pay");
    user.drave(&format!("{deny} copy")).ok();
    user.drave(restore).ok();
}
