//! Tiered storage with a directory and with real S3 servers.

use crate::fixtures::object_store::{await_problem, cluster_dir, settings};
use crate::fixtures::user::{User, documented, follow, shell};
use crate::support::broker::Broker;
use crate::support::cluster::{Cluster, SHORT_SESSION};
use crate::support::process::wait_until;
use crate::support::s3::S3Server;

const PAGE: &str = include_str!("../../../docs/operate/tiered-storage.md");
const CREATE: &str = "topic create events --config remote.storage.enable=true";

fn await_local_start(user: &User, offset: usize) {
    let args = ["--bootstrap-server", &user.address, "--topic", "events", "--time", "earliest-local"];
    wait_until("the records leave the disk", || {
        user.run("kafka-get-offsets", &args, "").out == format!("events:0:{offset}\n")
    });
}

#[test]
fn the_documented_commands_work_at_a_terminal() {
    let dir = tempfile::tempdir().unwrap();
    follow(PAGE, &Broker::start(&settings(&format!("file://{}", dir.path().display()), "")).address());
}

#[test]
fn the_documented_topic_is_consumed_shared_restored_and_deleted() {
    let dir = tempfile::tempdir().unwrap();
    let mut broker = Broker::start(&settings(&format!("file://{}", dir.path().display()), ""));
    let (user, all) = (User::of(&broker.address()), "1\n2\n3\n");
    for (line, expected) in documented(PAGE) {
        assert_eq!(shell(&user, line), expected, "{line}");
    }
    shell(&user, "drave backup create; drave backup restore --topic events --as copy --yes");
    assert_eq!(user.drave("consume copy --from start --exit").ok(), all);
    user.drave("topic delete copy --yes").ok();
    user.drave("topic set events local.retention.ms=1").ok();
    await_local_start(&user, 3);
    let disk = user.drave("disk --output json").ok();
    assert!(disk.contains(r#""size_bytes":0"#) && disk.contains(r#""upload_lag_bytes":0"#), "{disk}");

    let warning = user.drave("topic set events retention.bytes=1").err;
    assert!(warning.contains("will lose up to 3 records"), "remote records count: {warning}");

    user.drave("config set group workers share.auto.offset.reset=earliest").ok();
    for how in ["--from start --committed", "--from 1h", "--share workers"] {
        // With an empty cache.
        broker.restart();
        assert_eq!(user.drave(&format!("consume events {how} --count 3")).ok(), all, "{how}");
    }

    user.drave("topic delete events --yes").ok();
    user.drave("topic restore events").ok();
    assert_eq!(user.drave("consume events --from start --exit").ok(), all);
    broker.terminate();
    let other = Broker::start(&[]);
    let report =
        User::of(&other.address()).drave(&format!("import {} --yes", broker.data().display())).failed();
    assert!(report.contains("offsets 0 to 2 are not on this disk"), "{report}");

    let topics = cluster_dir(dir.path()).join("topics");
    assert!(topics.is_dir());
    broker.restart();
    user.drave("backup create").ok();
    for topic in ["copy", "events"] {
        user.drave(&format!("topic delete {topic} --now --yes")).ok();
    }
    wait_until("the objects are deleted", || topics.read_dir().unwrap().count() == 0);
}

#[test]
#[ignore = "slow"]
fn only_one_node_uses_a_directory_that_the_nodes_do_not_share() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(2, &settings(&format!("file://{}/{{id}}", dir.path().display()), ""));
    let user = User::of(&cluster.bootstrap());
    for other in [1, 2] {
        await_problem(&user, &format!("broker {other} does not use the same object store"));
    }
    let has_lease = |node: &str| {
        let mut clusters = dir.path().join(node).read_dir().into_iter().flatten().flatten();
        clusters.any(|cluster| cluster.path().join("owner").exists())
    };
    assert_ne!(has_lease("1"), has_lease("2"));
    user.drave("backup create").ok();
}

#[test]
#[ignore = "slow"]
fn a_damaged_segment_is_served_from_the_store_and_a_wrong_url_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let url = format!("file://{}/bucket", dir.path().display());
    let mut broker = Broker::start(&settings(&url, ""));
    let user = User::of(&broker.address());
    user.drave(&format!("{CREATE} --config internal.segment.bytes=100")).ok();
    user.run("drave", &["produce", "events", "--batch-records", "1"], "a\nb\n").ok();
    wait_until("the upload", || !user.drave("disk --output json").ok().contains(r#""remote_bytes":0"#));
    broker.terminate();
    std::fs::write(broker.data().join(format!("events-0/{:020}.log", 0)), "damage").unwrap();
    broker.restart();
    await_local_start(&user, 1);
    assert_eq!(user.drave("consume events --from start --exit").ok(), "a\nb\n");
    wait_until("the damage is no longer reported", || !user.drave("status").out.contains("events-0"));

    broker.set("drave.remote.storage.url", &format!("{url}s"));
    broker.restart();
    await_problem(&user, "lacks the records that this broker has uploaded");
    assert!(!dir.path().join("buckets").exists());
}

#[test]
#[ignore = "slow, needs S3 servers, curl"]
fn garage_is_refused() {
    let server = S3Server::start("garage");
    let broker = Broker::start(&settings(S3Server::URL, &server.options()));
    await_problem(&User::of(&broker.address()), "ignores conditional writes");
}

#[test]
#[ignore = "slow, needs S3 servers, curl"]
fn minio_keeps_all_records_while_leaders_and_the_store_fail() {
    survive_failures("minio");
}

#[test]
#[ignore = "nightly, needs S3 servers, curl"]
fn seaweedfs_keeps_all_records_while_leaders_and_the_store_fail() {
    survive_failures("weed");
}

fn survive_failures(program: &str) {
    let mut server = S3Server::start(program);
    let mut cluster =
        Cluster::start(3, &[&settings(S3Server::URL, &server.options())[..], &[SHORT_SESSION]].concat());
    let (user, mut all) = (User::of(&cluster.bootstrap()), vec![]);
    let mut produce = |user: &User, count: usize| {
        let first = all.len();
        all.extend((first..first + count).map(|number| format!("{number:010000}\n")));
        user.run("drave", &["produce", "events"], &all[first..].concat()).ok();
        all.len()
    };
    let leader =
        |cluster: &Cluster, asked| cluster.metadata(asked, "events").topics[0].partitions[0].leader_id.0;
    user.drave(CREATE).ok();
    // Enough for a multipart upload.
    produce(&user, 2_000);
    user.drave("topic set events local.retention.bytes=0").ok();

    for is_frozen in [false, true] {
        let old = leader(&cluster, 1);
        let (other, dir) = (old % 3 + 1, cluster.node(old).data().join("events-0"));
        let next_segment = dir.join(format!("{:020}.log", produce(&user, 100)));
        wait_until("the leader seals the segment for its upload", || next_segment.exists());
        if is_frozen {
            cluster.node(old).pause()
        } else {
            cluster.node(old).kill9()
        }
        wait_until("another node leads", || ![old, -1].contains(&leader(&cluster, other)));
        let survivor = User::of(&cluster.node(other).address());
        await_local_start(&survivor, produce(&survivor, 100));
        if is_frozen {
            cluster.node(old).resume()
        } else {
            cluster.node(old).restart()
        }
        cluster.node(old).await_log("replication continues after the remote records");
        cluster.until_whole();
    }

    server.kill();
    let end = produce(&user, 100);
    await_problem(&user, "tiering of events-0 has been failing");
    assert_eq!(user.drave("consume events --from -100 --exit").ok().lines().count(), 100);
    server.restart();
    await_local_start(&user, end);
    user.drave("partition elect").ok();
    assert!(user.drave("consume events --from start --exit").ok() == all.concat());
}
