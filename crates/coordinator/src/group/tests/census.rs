//! Abandoned groups: their memory, their metrics, and their removal.

use super::runner::Runner;
use crate::group::census::{ChosenGroup, GroupCensus, GroupCounts, GroupTally};
use crate::group::records::{GroupEvent, OffsetCommit, OffsetKey};
use crate::machine::{CoordinatorMachine, Ticket};
use common::types::{LeaderEpoch, Uuid};
use metadata::change::{Change, ConfigResource, ConfigSet};
use std::sync::Arc;
use std::time::Duration;
use storage::testing::MeasuringAllocator;

#[global_allocator]
static ALLOCATOR: MeasuringAllocator = MeasuringAllocator;

const PARTITIONS: usize = 50;
const MINUTE: Duration = Duration::from_secs(60);

struct Groups(Runner);

impl Groups {
    fn new() -> Groups {
        let mut runner = Runner::default();
        runner.run(&format!("topics t1:{PARTITIONS}"));
        Groups(runner)
    }

    fn offset(&self, group: &str, partition: usize) -> (OffsetKey, OffsetCommit) {
        let commit = OffsetCommit {
            offset: 0,
            leader_epoch: LeaderEpoch::NONE,
            observed_epoch: None,
            metadata: String::new(),
            committed_at: self.0.driver.now.wall,
            expires_at: None,
            topic_id: Uuid::nil(),
            last_copy: None,
            start: None,
        };
        (OffsetKey { group: group.into(), topic: "t1".into(), partition: partition as i32 }, commit)
    }

    /// Commits in all partitions, and lets a millisecond pass.
    fn commit(&mut self, group: &str) {
        for partition in 0..PARTITIONS {
            let (key, value) = self.offset(group, partition);
            self.0.driver.machine.apply(&GroupEvent::Offset { key, value: Some(value) });
        }
        self.0.driver.step_clock(1);
    }

    fn abandon(&mut self, count: usize) {
        (0..count).for_each(|number| self.commit(&format!("web-{number:05}")));
    }

    fn beat(&mut self, group: &str, epoch: i32) {
        self.0.run(&format!("beat m group={group} member=m epoch={epoch} topics=t1"));
    }

    /// Only the wall clock advances, so that no session ends.
    fn pass(&mut self, time: Duration) {
        self.0.driver.step_clock(time.as_millis() as i64);
    }

    fn list_in_queue(&mut self, group: &str) {
        let resource = ConfigResource::topic("t1");
        let set = ConfigSet { resource, key: config::QUEUE_GROUPS.into(), value: group.into() };
        Arc::make_mut(&mut *self.0.driver.image.lock()).apply_all(&[Change::ConfigSet(set)]).unwrap();
    }

    fn set_retention(&mut self, ms: &str) {
        let set =
            ConfigSet { resource: ConfigResource::topic("t1"), key: "retention.ms".into(), value: ms.into() };
        Arc::make_mut(&mut *self.0.driver.image.lock()).apply_all(&[Change::ConfigSet(set)]).unwrap();
    }

    /// Lets days pass, up to the next check for expired offsets. Returns the groups that keep theirs.
    fn after_days(&mut self, days: u32) -> Vec<String> {
        self.pass(days * 24 * 60 * MINUTE);
        self.0.run("advance 600000");
        Vec::from_iter(self.0.driver.machine.saved_offsets().into_iter().map(|(group, _)| group))
    }

    fn begin_census(&self, limit: usize) -> GroupCensus {
        let mut census = GroupCensus::new(limit);
        self.0.driver.machine.usages().for_each(|usage| census.add(&usage, self.0.driver.now.wall));
        census
    }

    fn census(&self, limit: usize) -> (GroupCounts, Vec<ChosenGroup>) {
        self.begin_census(limit).finish()
    }

    /// Whether the group has metrics by partition. `None` if it has none.
    fn detail(&self, limit: usize, group: &str) -> Option<bool> {
        self.census(limit).1.iter().find(|it| it.group == group).map(|it| it.has_partitions)
    }

    fn prunes(&mut self, group: &str, unused_for: Duration) -> bool {
        let now = self.0.driver.now;
        !self.0.driver.machine.prune(group, now.wall.minus(unused_for), Ticket::new(0), now).events.is_empty()
    }
}

#[test]
fn an_offset_takes_at_most_210_bytes_and_a_census_does_not_grow_with_the_groups() {
    let costs = [200, 2_000].map(|count| {
        let mut groups = Groups::new();
        let empty = ALLOCATOR.bytes();
        groups.abandon(count);
        let loaded = ALLOCATOR.bytes();
        let each = (loaded - empty) as usize / (count * PARTITIONS);
        assert!(each <= 210, "{each} bytes for each offset");
        let census = groups.begin_census(100);
        let bytes = ALLOCATOR.bytes() - loaded;
        let (counts, chosen) = census.finish();
        assert_eq!((counts.groups, counts.offsets, counts.omitted), (count, count * PARTITIONS, count - 100));
        assert_eq!(chosen[0].group, format!("web-{:05}", count - 1));
        assert_eq!(chosen[99].group, format!("web-{:05}", count - 100));
        (bytes, chosen.iter().filter(|it| it.has_partitions).count())
    });
    assert_eq!(costs, [(costs[0].0, 2); 2]);
}

#[test]
fn groups_with_consumers_keep_their_metrics_until_an_hour_after_these_have_stopped() {
    let mut groups = Groups::new();
    for group in ["running", "dead"] {
        groups.beat(group, 0);
        groups.commit(group);
    }
    groups.commit("unassigned");
    groups.pass(2 * MINUTE);
    groups.commit("unassigned");
    groups.beat("dead", -1);
    groups.commit("worker");
    groups.list_in_queue("worker");
    groups.abandon(200);
    let details = |groups: &Groups, limit| {
        ["running", "unassigned", "dead", "worker"].map(|it| groups.detail(limit, it))
    };
    assert_eq!(details(&groups, 100), [Some(true); 4]);
    assert_eq!(details(&groups, 0), [Some(true), Some(true), Some(false), Some(false)]);
    groups.pass(59 * MINUTE);
    assert_eq!(details(&groups, 0), [Some(true), Some(false), Some(false), Some(false)]);
    groups.pass(2 * MINUTE);
    assert_eq!(details(&groups, 100), [Some(true), None, None, Some(true)]);
    assert_eq!(details(&groups, 1_000), [Some(true), Some(false), Some(false), Some(true)]);
}

#[test]
fn a_nightly_job_keeps_all_its_metrics_for_an_hour_and_then_precedes_later_groups() {
    let mut groups = Groups::new();
    groups.commit("nightly");
    groups.pass(Duration::from_hours(24));
    groups.commit("nightly");
    groups.pass(59 * MINUTE);
    assert_eq!(groups.detail(0, "nightly"), Some(true));
    groups.pass(2 * MINUTE);
    groups.abandon(200);
    assert_eq!(groups.detail(100, "nightly"), Some(true));
    assert_eq!(groups.detail(0, "nightly"), None);
}

#[test]
fn only_a_group_that_nothing_has_used_or_needs_is_pruned() {
    let mut groups = Groups::new();
    let names = ["abandoned", "running", "just-left", "just-committed", "worker", "for-good", "transaction"];
    groups.beat("running", 0);
    groups.beat("just-left", 0);
    names.iter().for_each(|group| groups.commit(group));
    groups.0.run("share-beat m group=shared member=m topics=t1");
    groups.0.run("share-beat m group=shared member=m epoch=-1");
    groups.list_in_queue("worker");
    let (key, value) = groups.offset("for-good", 0);
    let value = Some(OffsetCommit { expires_at: Some(value.committed_at.plus(Duration::MAX)), ..value });
    groups.0.driver.machine.apply(&GroupEvent::Offset { key, value });
    let (key, value) = groups.offset("transaction", 0);
    groups.0.driver.machine.apply(&GroupEvent::PendingOffset { producer_id: 1, key, value });
    groups.pass(Duration::from_hours(25));
    groups.beat("just-left", -1);
    groups.commit("just-committed");
    assert!(groups.0.driver.machine.has_group("shared"));
    let pruned = names.into_iter().chain(["shared"]).filter(|group| groups.prunes(group, MINUTE));
    assert_eq!(Vec::from_iter(pruned), ["abandoned"]);
    let (counts, _) = groups.census(0);
    let tally = |groups| GroupTally { groups, offsets: groups * PARTITIONS };
    assert_eq!((counts.unused, counts.unused_within_a_day), (tally(2), tally(1)));
}

#[test]
fn a_mirror_copies_nothing_of_the_groups_in_other_topics() {
    let allocations = [20, 200].map(|count| {
        let mut groups = Groups::new();
        groups.abandon(count);
        let machine = &groups.0.driver.machine;
        assert_eq!(machine.stored_positions_where(|_| true).len(), count * PARTITIONS);
        ALLOCATOR.allocations(|| assert_eq!(machine.stored_positions_where(|_| false), []))
    });
    assert_eq!(allocations, [0; 2]);
}

#[test]
fn offsets_last_for_the_retention_of_their_topic_and_at_least_a_week() {
    for (retention_ms, days) in [("1000", 7), ("7776000000", 90)] {
        let mut groups = Groups::new();
        groups.set_retention(retention_ms);
        groups.commit("billing");
        assert_eq!(groups.after_days(days - 1), ["billing"]);
        assert!(groups.after_days(1).is_empty());
    }
}

#[test]
fn short_lived_groups_expire_after_a_week_only_while_there_are_too_many() {
    let mut groups = Groups::new();
    groups.set_retention("-1");
    groups.commit("nightly");
    groups.after_days(1);
    groups.0.run("commit x group=nightly offsets=t1/0:5");
    groups.commit("web-1");
    assert_eq!(groups.after_days(400), ["nightly", "web-1"]);
    groups.0.driver.machine.cleanup.is_crowded.store(true, std::sync::atomic::Ordering::Relaxed);
    groups.commit("web-2");
    assert_eq!(groups.after_days(6), ["nightly", "web-2"]);
    assert_eq!(groups.after_days(1), ["nightly"]);
}

#[test]
fn a_stopped_group_of_the_previous_release_gets_the_start_of_later_partitions() {
    let mut groups = Groups::new();
    groups.commit("billing");
    groups.after_days(0);
    groups.0.run("restart");
    groups.0.driver.set_topics(&[&format!("t1:{}", PARTITIONS + 1)]);
    let fetched = groups.0.run(&format!("fetch x group=billing offsets=t1/{PARTITIONS}"));
    assert_eq!(fetched, [format!("x: t1/{PARTITIONS} 0 epoch=-1 \"\"")]);
}
