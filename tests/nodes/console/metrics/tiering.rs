//! The metrics of tiered storage.

use super::Monitored;
use crate::fixtures::admin::place;
use crate::fixtures::object_store::cluster_dir;
use crate::fixtures::user::User;
use crate::support::process::wait_until;
use std::fs;

#[test]
#[ignore = "slow"]
fn metrics_show_uploads_an_outage_downloads_and_deletions() {
    let (dir, mut monitored) = (tempfile::tempdir().unwrap(), Monitored::prepare());
    for id in 1..=3 {
        let node = monitored.cluster.node(id);
        node.set("drave.remote.storage.url", &format!("file://{}", dir.path().display()));
        node.set("drave.remote.storage.delete.delay.ms", "0");
        node.set("remote.log.manager.task.interval.ms", "200");
        node.set("remote.log.manager.copy.max.bytes.per.second", "200");
        node.set("log.retention.check.interval.ms", "1000");
    }
    monitored.cluster.begin();
    let user = User::of(&monitored.cluster.node(1).address());
    let series = |name: &str| format!(r#"kafka_server_brokertopicmetrics_remote{name}{{topic="t"}}"#);
    let await_positive =
        |names: &[&str]| names.iter().for_each(|name| monitored.until(&series(name), |value| value > 0.0));
    let settings =
        [("remote.storage.enable", "true"), ("local.retention.bytes", "0"), ("min.insync.replicas", "1")];
    place(&user.address, "t", &[1], &settings);
    user.run("drave", &["produce", "t"], "a\n").ok();
    await_positive(&["copyrequests_total", "copybytes_total", "logsizebytes"]);
    monitored.until(r#"drave_object_store_rate_limited_seconds_total{direction="copy"}"#, |time| time > 0.0);
    monitored.until("drave_object_store_request_limit", |limit| limit > 0.0);
    wait_until("the record leaves the disk", || {
        user.drave("disk --output json").out.contains(r#""size_bytes":0"#)
    });

    let (topics, away) = (cluster_dir(dir.path()).join("topics"), dir.path().join("away"));
    fs::rename(&topics, &away).unwrap();
    fs::write(&topics, "").unwrap();
    user.run("drave", &["produce", "t"], "b\n").ok();
    user.drave("consume t --from start --exit").failed();
    await_positive(&["copyerrors_total", "copylagbytes", "copylagsegments", "fetcherrors_total"]);

    fs::remove_file(&topics).unwrap();
    fs::rename(&away, &topics).unwrap();
    monitored.until(&series("copylagbytes"), |value| value == 0.0);
    wait_until("all records are read", || user.drave("consume t --from start --exit").out == "a\nb\n");
    user.drave("backup create").ok();
    monitored.until("drave_object_store_writable", |value| value > 0.0);
    monitored.until("drave_backup_last_complete_timestamp_seconds", |time| time > 0.0);
    monitored.until("drave_backup_last_verified_timestamp_seconds", |time| time > 0.0);
    user.drave("topic create cache -p 1 -c drave.backup.enable=false").ok();
    monitored.until("drave_backup_uncovered_topics", |count| count == 1.0);
    assert!(user.drave("status").err.contains("records of cache"));
    user.drave("topic empty t --yes").ok();
    wait_until("only backups hold the records", || {
        user.drave("backup create").ok();
        monitored.sum("/metrics", "drave_backup_only_bytes") > 0.0
    });
    assert!(user.drave("disk --output table").ok().contains("held only by backups"));
    // The earlier backups keep the records until they expire.
    user.drave("config set node default drave.backup.retention.ms=0").ok();
    user.drave("backup create").ok();
    await_positive(&["fetchrequests_total", "fetchbytes_total", "deleterequests_total"]);
    monitored.until(r#"drave_object_deletions_total{reason="unused_segment"}"#, |count| count > 0.0);
    monitored.until(&series("logsizebytes"), |value| value == 0.0);
}
