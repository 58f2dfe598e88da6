//! Counts the groups of a broker, and chooses those whose lag it measures.
//!
//! A client can leave any number of groups behind, so `drave.metrics.max.partitions` limits the work and the series for
//! groups without consumers. Alerts depend on the lag of consumers that have just died, so those are never omitted:
//!
//! | group | lag by partition | lag by topic |
//! |---|---|---|
//! | it has members, keeps committing, or did so for ten minutes and stopped within an hour | always | always |
//! | its short-lived consumers stopped within an hour, or it reads a queue | up to the limit of offsets | always |
//! | any other | up to the same limit | up to the limit of topics |
//!
//! Within a row, long-standing groups come first, and then the last used ones.

use super::any::AnyGroup;
use super::offsets::CommitSpan;
use common::types::Wall;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::time::Duration;

/// Commits over this time show a consumer that assigns its own partitions, unlike a reset of offsets.
const MIN_COMMIT_SPAN: Duration = Duration::from_secs(60);
/// Such a consumer counts as running for this time after its last commit.
const MAX_COMMIT_PAUSE: Duration = Duration::from_secs(5 * 60);
/// The time for which a group keeps its lag metrics after its consumers have stopped, whatever the limit.
const ALERT_TIME: Duration = Duration::from_hours(1);
/// Consumers that ran for this time keep all their series during `ALERT_TIME`. Such groups are at most six times as
/// many as those that ran at once.
const SETTLED: Duration = Duration::from_mins(10);
/// Commits over this time show a service or a nightly job with a fixed group id.
const LONG_STANDING: Duration = Duration::from_hours(12);
/// Half of the groups that have metrics by default.
const MANY_GROUPS: usize = 1_000;
/// About 20 MiB.
const MANY_OFFSETS: usize = 100_000;
const DAY: Duration = Duration::from_hours(24);

/// The size of a group, and the time of its last use.
pub(super) struct GroupUsage<'a> {
    pub name: &'a str,
    pub group: &'a AnyGroup,
    /// Both without deleted topics.
    pub topics: usize,
    pub offsets: usize,
    pub commits: CommitSpan,
    /// The later of its last commit and the time when its last member left.
    pub used_at: Wall,
    /// It is a share group, or a queue retains records for it.
    pub is_queue_group: bool,
    /// It has offsets without an expiry of their own, and no queue, mirror or transaction needs them.
    pub is_prunable: bool,
}

/// A group that `drave group prune` can delete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnusedGroup {
    pub group: String,
    pub unused_for: Duration,
    pub offsets: usize,
    /// Its consumers are likely to return.
    pub is_long_standing: bool,
}

/// The rows of the module's table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Standing {
    Active,
    Watched,
    #[default]
    Unused,
}

/// A group that has metrics. The most important one sorts first.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ChosenGroup {
    /// With whether it is long-standing, and its last use.
    rank: (Standing, Reverse<(bool, Wall)>),
    pub group: String,
    pub state: &'static str,
    pub members: usize,
    pub max_poll_interval: Duration,
    /// The time at which its last member left, if it has not committed since.
    pub left_at: Option<Wall>,
    pub offsets: usize,
    topics: usize,
    /// Its lag is reported by partition.
    pub has_partitions: bool,
    /// The console keeps its past lag.
    pub has_history: bool,
}

/// Sums over all groups of a broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupCounts {
    pub groups: usize,
    /// By the state in DescribeGroups.
    pub states: BTreeMap<&'static str, usize>,
    pub offsets: usize,
    /// The groups without metrics.
    pub omitted: usize,
    /// The groups without consumers that can be pruned.
    pub unused: GroupTally,
    /// The part of them that was used within a day.
    pub unused_within_a_day: GroupTally,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GroupTally {
    pub groups: usize,
    pub offsets: usize,
}

pub(super) struct GroupCensus {
    limit: usize,
    counts: GroupCounts,
    /// The active and the watched groups.
    chosen: Vec<ChosenGroup>,
    /// At most `limit` others, with the longest unused one on top.
    candidates: BinaryHeap<ChosenGroup>,
}

impl GroupUsage<'_> {
    pub fn is_long_standing(&self) -> bool {
        self.commits.last.since(self.commits.first) >= LONG_STANDING
    }

    fn standing(&self, now: Wall) -> Standing {
        let span = self.commits.last.since(self.commits.first);
        let keeps_committing = span >= MIN_COMMIT_SPAN;
        let is_recent = self.offsets > 0 && now.since(self.used_at) < ALERT_TIME;
        if !self.group.is_empty()
            || keeps_committing && now.since(self.commits.last) < MAX_COMMIT_PAUSE
            || is_recent && span >= SETTLED
        {
            return Standing::Active;
        }
        let had_consumers = || keeps_committing || !self.group.protocol_type().is_empty();
        if self.is_queue_group || is_recent && had_consumers() { Standing::Watched } else { Standing::Unused }
    }

    pub fn unused(&self, now: Wall) -> Option<UnusedGroup> {
        let (unused_for, offsets) = (now.since(self.used_at), self.offsets);
        let is_long_standing = self.is_long_standing();
        self.is_prunable.then(|| UnusedGroup {
            group: self.name.to_owned(),
            unused_for,
            offsets,
            is_long_standing,
        })
    }
}

impl ChosenGroup {
    /// Changes with each commit, unless the group has members.
    pub fn used_at(&self) -> Wall {
        self.rank.1.0.1
    }
}

impl GroupTally {
    pub fn is_many(self) -> bool {
        self.groups >= MANY_GROUPS || self.offsets >= MANY_OFFSETS
    }

    fn add(&mut self, offsets: usize) {
        (self.groups, self.offsets) = (self.groups + 1, self.offsets + offsets);
    }
}

impl GroupCensus {
    pub fn new(limit: usize) -> GroupCensus {
        GroupCensus { limit, counts: GroupCounts::default(), chosen: vec![], candidates: BinaryHeap::new() }
    }

    pub fn add(&mut self, usage: &GroupUsage<'_>, now: Wall) {
        let standing = usage.standing(now);
        self.count(usage, standing, now);
        let rank = (standing, Reverse((usage.is_long_standing(), usage.used_at)));
        if standing == Standing::Unused && self.candidates.len() >= self.limit {
            if self.candidates.peek().is_none_or(|last| (last.rank, last.group.as_str()) < (rank, usage.name))
            {
                return;
            }
            self.candidates.pop();
        }
        let group = ChosenGroup {
            rank,
            group: usage.name.to_owned(),
            state: usage.group.state(),
            members: usage.group.member_count(),
            max_poll_interval: usage.group.max_poll_interval(),
            left_at: (usage.group.member_count() == 0 && usage.used_at > usage.commits.last)
                .then_some(usage.used_at),
            offsets: usage.offsets,
            topics: usage.topics,
            has_partitions: true,
            has_history: true,
        };
        if standing == Standing::Unused { self.candidates.push(group) } else { self.chosen.push(group) }
    }

    fn count(&mut self, usage: &GroupUsage<'_>, standing: Standing, now: Wall) {
        self.counts.groups += 1;
        self.counts.offsets += usage.offsets;
        *self.counts.states.entry(usage.group.state()).or_default() += 1;
        if usage.is_prunable && standing != Standing::Active {
            self.counts.unused.add(usage.offsets);
            if now.since(usage.used_at) < DAY {
                self.counts.unused_within_a_day.add(usage.offsets);
            }
        }
    }

    /// The most important group comes first.
    pub fn finish(self) -> (GroupCounts, Vec<ChosenGroup>) {
        let GroupCensus { limit, mut counts, mut chosen, candidates } = self;
        chosen.extend(candidates);
        chosen.sort_unstable();
        let (mut offsets_left, mut topics_left) = (limit, limit);
        let take = |left: &mut usize, count| left.checked_sub(count).map(|rest| *left = rest).is_some();
        chosen.retain_mut(|group| {
            let (standing, _) = group.rank;
            if standing != Standing::Active {
                group.has_history = take(&mut topics_left, group.topics);
                group.has_partitions = group.has_history && take(&mut offsets_left, group.offsets);
            }
            group.has_history || standing == Standing::Watched
        });
        counts.omitted = counts.groups - chosen.len();
        (counts, chosen)
    }
}
