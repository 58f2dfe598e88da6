//! A backup keeps its records until it expires or is erased, and can be verified.

use crate::fixtures::object_store::{
    ALL_TOPICS, MANUAL_BACKUPS, NO_DELETION_DELAY, back_up, cluster_dir, settings,
};
use crate::fixtures::releases::releases;
use crate::fixtures::settings::ACLS;
use crate::fixtures::transaction_requests::Producer;
use crate::fixtures::user::{User, shell};
use crate::support::broker::this_build;
use crate::support::cluster::{BOTH, Cluster};
use crate::support::process::{Running, poll, run_long, wait_until};
use crate::support::wire::{Wire, batch};
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};
use tempfile::TempDir;

const RECORDS: &str = "1\n2\n3\n";

/// Each with the time of its last write.
type Objects = BTreeSet<(PathBuf, SystemTime)>;

/// One node, with a directory as its object store.
struct Site {
    cluster: Cluster,
    user: User,
    store: TempDir,
}

impl Site {
    fn start(program: &Path, more: &[(&str, &str)]) -> Site {
        let store = tempfile::tempdir().unwrap();
        let url = format!("file://{}", store.path().display());
        let own = [ALL_TOPICS, MANUAL_BACKUPS, NO_DELETION_DELAY, ("drave.topic.restore.ms", "1")];
        let cluster = Cluster::running(program, &[BOTH], &[&settings(&url, "")[..], &own, more].concat());
        Site { user: User::of(&cluster.bootstrap()), cluster, store }
    }

    fn fill(&self, topic: &str) {
        shell(&self.user, &format!("drave topic create {topic}; seq 3 | drave produce {topic}"));
    }

    fn fill_partitions(&self, topic: &str, partitions: i32) {
        let mut wire = Wire::connect(&self.user.address);
        wire.create_topic(topic, partitions);
        for partition in 0..partitions {
            wait_until("the partition accepts a record", || wire.produce(topic, partition, batch()).is_ok());
        }
    }

    /// Returns the records of the topic in the chosen backup.
    fn restore(&self, topic: &str, choice: &str) -> String {
        self.user.drave(format!("backup restore --topic {topic} --as copy --yes {choice}").trim_end()).ok();
        let records = self.user.drave("consume copy --from start --exit").ok();
        self.user.drave("topic delete copy --now --yes").ok();
        records
    }

    fn objects(&self) -> Objects {
        files(&cluster_dir(self.store.path()).join("topics"))
    }

    fn segments(&self) -> Objects {
        let is_segment = |path: &Path| path.file_name().unwrap().as_encoded_bytes()[0].is_ascii_digit();
        self.objects().into_iter().filter(|(path, _)| is_segment(path)).collect()
    }

    fn heads(&self) -> usize {
        self.objects().iter().filter(|(path, _)| path.ends_with("head")).count()
    }

    #[track_caller]
    fn await_no_segments(&self) {
        wait_until("the segments are deleted", || self.segments().is_empty());
    }

    /// Returns once the store has given up all that no backup keeps.
    fn delete_only_topic(&self, topic: &str) {
        self.user.drave(&format!("topic delete {topic} --yes")).ok();
        wait_until("the head is deleted", || self.heads() == 0);
    }
}

/// Omits temporary files, and those that are deleted meanwhile.
fn files(path: &Path) -> Objects {
    match path.read_dir() {
        Ok(entries) => entries.flatten().flat_map(|entry| files(&entry.path())).collect(),
        Err(_) if path.extension().is_some() => Objects::new(),
        Err(_) => path.metadata().iter().map(|file| (path.to_owned(), file.modified().unwrap())).collect(),
    }
}

#[test]
fn a_deleted_topic_is_restored_as_it_was_at_a_time() {
    let site = Site::start(this_build(), &[]);
    site.fill("orders");
    back_up(&site.user);
    let time = UNIX_EPOCH.elapsed().unwrap().as_millis();
    shell(&site.user, "echo 4 | drave produce orders");
    let second = back_up(&site.user);
    site.delete_only_topic("orders");
    back_up(&site.user);

    assert_eq!(site.user.drave("backup list --all").ok().lines().count(), 3);
    assert_eq!(site.restore("orders", &format!("--at @{time}")), RECORDS);
    assert_eq!(site.restore("orders", &format!("--backup {second}")), "1\n2\n3\n4\n");
    site.user.refused("backup restore --topic orders --at 1h --yes", "no backup");
}

#[test]
fn a_topic_that_is_deleted_before_its_upload_is_absent_from_the_backup() {
    let site = Site::start(this_build(), &[]);
    site.fill("orders");
    back_up(&site.user);
    site.fill("other");
    // The open transaction holds up the upload.
    let mut wire = Wire::connect(&site.user.address);
    assert_eq!(Producer::start(&mut wire, "open").produce(12, "orders", 0), 0);
    let user = &site.user;
    let second = std::thread::scope(|scope| {
        let running = scope.spawn(|| back_up(user));
        wait_until("the other topic is uploaded", || site.segments().len() > 1);
        user.drave("topic delete orders --yes").ok();
        running.join().unwrap()
    });

    user.refused(&format!("backup restore --topic orders --backup {second} --yes"), "contains topic orders");
    assert_eq!(site.restore("orders", ""), RECORDS);
}

#[test]
fn a_later_backup_neither_passes_for_restored_nor_hides_an_earlier_one() {
    let site = Site::start(this_build(), &[]);
    site.fill("orders");
    back_up(&site.user);
    let earlier = format!("--at @{}", UNIX_EPOCH.elapsed().unwrap().as_millis());
    site.user.drave("backup restore --topic orders --as old --yes").ok();
    let later = back_up(&site.user);
    let again = site.user.drave(&format!("backup restore --topic orders --as old --backup {later} --yes"));
    assert!(again.err.contains("restored from another backup"), "{again}");

    let (latest, _) = files(&cluster_dir(site.store.path()).join("backups")).pop_last().unwrap();
    fs::write(latest, "corrupt").unwrap();
    assert_eq!(site.restore("orders", &earlier), RECORDS);
}

#[test]
fn neither_a_refused_restore_nor_a_backup_without_the_records_keeps_them() {
    let site = Site::start(this_build(), &[]);
    site.fill("orders");
    let (first, pinned) = (back_up(&site.user), site.objects());
    site.user.refused("backup restore --topic orders --yes", "exists");
    site.user.drave("topic set orders remote.storage.enable=false remote.log.delete.on.disable=true drave.backup.enable=false").ok();
    wait_until("the leader closes the pin", || site.objects() != pinned);
    back_up(&site.user);

    site.user.drave("topic empty orders --yes").ok();
    site.user.drave(&format!("backup delete {first} --yes")).ok();
    site.await_no_segments();
}

#[test]
fn erased_records_are_not_restored_and_leave_the_store() {
    let site = Site::start(this_build(), &[]);
    site.fill("orders");
    let choice = format!("--backup {}", back_up(&site.user));
    site.user.drave("topic empty orders --yes").ok();

    site.user.drave("backup erase --topic orders --before 2 --yes").ok();
    let starts_at_0 = |(path, _): &(PathBuf, _)| path.to_string_lossy().contains("/00000000000000000000-");
    wait_until("only the remainder is left", || !site.segments().iter().any(starts_at_0));
    assert_eq!(site.restore("orders", &choice), "3\n");
    site.user.drave("backup erase --topic orders --yes").ok();
    site.await_no_segments();
    let plan = site.user.drave(&format!("backup restore --topic orders --as other {choice} --dry-run"));
    assert!(plan.err.contains("erased"), "{plan}");
}

#[test]
fn the_plans_of_erasing_and_deleting_show_when_a_backup_expires() {
    let site = Site::start(this_build(), &[]);
    site.fill("orders");
    let first = back_up(&site.user);
    back_up(&site.user);
    let expiry_of_oldest = |command: &str| {
        let rows = site.user.drave(&format!("backup {command} --output json")).ok();
        serde_json::from_str::<serde_json::Value>(rows.lines().last().unwrap()).unwrap()["expires"].take()
    };
    let listed = expiry_of_oldest("list --all");
    assert!(listed.is_string(), "{listed}");
    for plan in [&format!("delete {first} --dry-run"), "erase --topic orders --dry-run"] {
        assert_eq!(expiry_of_oldest(plan), listed, "{plan}");
    }
}

#[test]
fn a_restore_sets_a_schedule_target_only_with_and_under_the_permissions_of_its_user() {
    let site = Site::start(this_build(), &[ACLS[0], ("allow.everyone.if.no.acl.found", "true")]);
    let user = &site.user;
    site.fill("orders");
    back_up(user);
    let denial = "User:ANONYMOUS --operation write --topic due --deny";
    let restore = "backup restore --topic orders --as later --config drave.schedule.target=due --yes";
    shell(user, &format!("drave acl add User:ANONYMOUS --operation all --topic due; drave acl add {denial}"));
    user.refused(restore, "Write permission on topic due");
    user.drave(&format!("acl delete {denial}")).ok();
    user.drave(restore).ok();

    shell(user, &format!("drave acl add {denial}; drave topic create due"));
    user.await_text("status", "no Write permission on topic due");
}

#[test]
fn erasing_and_deleting_require_permissions_on_the_cluster_and_the_topic() {
    let site = Site::start(this_build(), &[ACLS[0], ("allow.everyone.if.no.acl.found", "true")]);
    let acl = |words: &str| site.user.drave(&format!("acl add User:ANONYMOUS {words}")).ok();
    site.fill("orders");
    let backup = back_up(&site.user);
    site.delete_only_topic("orders");
    let delete = format!("backup delete {backup} --yes");
    let commands = [delete.as_str(), "backup erase --topic orders --yes"];

    acl("--operation read,describe,describe-configs --topic orders");
    commands.iter().for_each(|command| site.user.refused(command, "Delete permission on topic orders"));
    acl("--operation all --topic orders");
    assert_eq!(site.restore("orders", &format!("--backup {backup}")), RECORDS);

    site.user.drave(&delete).ok();
    site.await_no_segments();
    site.user.refused(&delete, "no backup");

    acl("--operation describe,cluster-action --on-cluster");
    commands.iter().for_each(|command| site.user.refused(command, "Alter permission"));
}

#[test]
fn expiry_frees_the_objects_that_only_a_backup_has_kept() {
    let site = Site::start(this_build(), &[]);
    site.fill("orders");
    let first = back_up(&site.user);
    site.user.drave("topic empty orders --yes").ok();
    let second = back_up(&site.user);
    assert_eq!(site.restore("orders", &format!("--backup {first}")), RECORDS);

    site.user.drave("config set node default drave.backup.retention.ms=1 --yes").ok();
    site.await_no_segments();
    let listed = site.user.drave("backup list --all").ok();
    assert!(listed.contains(&second) && !listed.contains(&first), "{listed}");
}

#[test]
fn verification_finds_a_changed_byte_and_a_missing_object() {
    let site = Site::start(this_build(), &[]);
    site.fill("orders");
    back_up(&site.user);
    site.user.drave("backup verify --deep").ok();
    let (segment, _) = site.segments().pop_first().unwrap();
    let name = segment.file_name().unwrap().to_str().unwrap();

    let mut bytes = fs::read(&segment).unwrap();
    // In the first record, after the 61 bytes of the batch header.
    bytes[65] ^= 1;
    fs::write(&segment, bytes).unwrap();
    site.user.drave("backup verify").ok();
    site.user.refused("backup verify --deep", name);

    fs::remove_file(&segment).unwrap();
    site.user.refused("backup verify", name);
    site.user.refused("backup restore --topic orders --as copy --yes", "orders");
    assert!(site.user.drave("backup list").err.contains("has failed its verification"));
    // A repetition reports the same loss.
    for _ in 0..2 {
        site.user.refused("backup restore --topic orders --as copy --accept-loss --yes", name);
    }
}

#[test]
fn a_backup_that_replaces_a_lost_object_reports_the_previous_one() {
    let site = Site::start(this_build(), &[]);
    site.fill("orders");
    let first = back_up(&site.user);
    fs::remove_file(site.segments().pop_first().unwrap().0).unwrap();
    back_up(&site.user);
    site.user.await_text("status", &format!("backup {first} has failed its verification"));
}

#[test]
fn an_earlier_backup_does_not_pass_for_a_later_one() {
    let site = Site::start(this_build(), &[]);
    site.fill("orders");
    back_up(&site.user);
    let restore = "backup restore --topic orders --as copy --yes";
    shell(&site.user, &format!("drave {restore}; drave {restore}; echo 4 | drave produce orders"));
    let later = back_up(&site.user);
    site.user.refused(restore, "restored from another backup");

    fs::remove_file(cluster_dir(site.store.path()).join(format!("backups/{later:0>20}"))).unwrap();
    site.user.refused("backup verify", "its object is missing");
}

#[test]
fn a_restore_keeps_its_copies_when_the_broker_is_killed() {
    let mut site = Site::start(this_build(), &[]);
    site.fill_partitions("orders", 64);
    back_up(&site.user);
    let mut attempt = 0;
    // A restore can finish before the signal arrives.
    let interrupted = poll(|| {
        attempt += 1;
        let (before, heads) = (site.segments(), site.heads());
        let line = format!("drave backup restore --topic orders --as copy-{attempt} --yes");
        let command =
            Running::start(&mut site.user.command("sh", &["-c", &line]), &site.user.home.path().join("log"));
        wait_until("a segment is copied", || site.segments().len() > before.len());
        site.cluster.node(1).kill9();
        drop(command);
        let (copied, is_partial) = (&site.segments() - &before, site.heads() < heads + 64);
        site.cluster.node(1).restart();
        is_partial.then_some((line, before, copied))
    });
    let (line, before, copied) = interrupted.expect("an interrupted restore");

    shell(&site.user, &line);
    let all = &site.segments() - &before;
    assert!(
        all.len() == 64 && all.is_superset(&copied),
        "segments were copied again: {copied:?}, then {all:?}"
    );
    assert_eq!(
        site.user.drave(&format!("consume copy-{attempt} --from start --exit")).ok(),
        "value\n".repeat(64)
    );
}

#[test]
#[ignore = "needs earlier releases"]
fn an_upgraded_cluster_keeps_deleted_records_only_once_it_has_a_retention() {
    // 0.4.0
    let mut site = Site::start(&releases()[3], &[]);
    site.fill("old");
    super::first_lease::back_up_with_release_0_4(&site.user);
    let node = site.cluster.node(1);
    node.kill9();
    node.install(this_build());
    node.restart();
    site.fill("new");
    back_up(&site.user);
    assert_eq!(site.segments().len(), 2);

    site.user.drave("topic empty old --yes").ok();
    site.user.drave("topic delete new --yes").ok();
    site.await_no_segments();
    site.user.await_text("status", "drave.backup.retention.ms");
    site.user.refused("backup verify", "unpinned");
    assert!(!site.user.drave("backup list").err.contains("has failed its verification"));

    site.user.drave("config set node default drave.backup.retention.ms=1d --yes").ok();
    shell(&site.user, "seq 3 | drave produce old");
    let backup = back_up(&site.user);
    site.delete_only_topic("old");
    assert_eq!(site.restore("old", &format!("--backup {backup}")), RECORDS);
}

#[test]
#[ignore = "slow"]
fn a_second_backup_writes_nothing_for_ten_thousand_idle_partitions() {
    let intervals =
        [("remote.log.manager.task.interval.ms", "30000"), ("log.retention.check.interval.ms", "300000")];
    let site = Site::start(this_build(), &intervals);
    (0..10).for_each(|nth| site.fill_partitions(&format!("idle-{nth}"), 1_000));
    run_long(&mut site.user.command("drave", &["backup", "create"]), b"").ok();
    assert_eq!(site.segments().len(), 10_000);

    // Each write request replaces a file, even if its content stays the same.
    let before = files(site.store.path());
    back_up(&site.user);
    let written = &files(site.store.path()) - &before;
    assert!((1..10).contains(&written.len()), "{} writes, such as {:?}", written.len(), written.last());
}
