//! The settings of a run. Each one keeps its default in some of the seeds.

use crate::client::job_producer::OLD_MS;
use crate::invariants::jobs::{GroupRules, TopicKind};
use crate::random::choose;
use crate::setup::{DELIVERY_LIMIT, RECORD_LOCK_MS, Setup};
use storage::disk::fault::Rng;

pub const DEAD_LETTERS: &str = "dlq.jobs";
/// `drave.queue.max.records` of a queue with a limit.
pub const QUEUE_LIMIT: usize = 25;
/// A back-off that outlasts a restart of the workers, ms.
pub const LONG_BACKOFF: u64 = 1_000;
pub const SHARE_SETTINGS: [(&str, &str); 3] = [
    ("share.coordinator.state.topic.num.partitions", "1"),
    ("group.share.assignment.interval.ms", "0"),
    ("group.share.min.record.lock.duration.ms", "1000"),
];
const MAX_WORKERS: usize = 8;
/// In one seed of this many, queues and groups keep their default settings.
const DEFAULTS_ONE_IN: u32 = 6;

#[derive(Debug)]
pub struct Plan {
    pub nodes: usize,
    /// The topics have two replicas, either of which may become the leader at any time.
    pub allows_unclean_elections: bool,
    pub default_policy: DefaultPolicy,
    pub topics: [TopicPlan; 2],
    pub groups: Vec<GroupPlan>,
}

/// The source of `log.cleanup.policy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DefaultPolicy {
    Delete,
    StaticCompact,
    CompactBeforeTopics,
    CompactAfterTopics,
}

#[derive(Clone, Copy, Debug)]
pub struct TopicPlan {
    pub kind: TopicKind,
    pub partitions: i32,
    pub has_limit: bool,
    pub has_record_ttl: bool,
}

#[derive(Debug, Default)]
pub struct GroupPlan {
    pub rules: GroupRules,
    pub workers: usize,
    /// The queues name the group only when it first starts.
    pub is_late: bool,
    pub has_short_locks: bool,
    pub has_long_backoff: bool,
    pub settings: Vec<String>,
}

impl Plan {
    pub fn draw(rng: &mut Rng) -> Plan {
        use DefaultPolicy::{CompactAfterTopics, CompactBeforeTopics, Delete, StaticCompact};
        use TopicKind::{Compacted, Plain, Queue};
        let nodes = choose(rng, &[1, 3]);
        let is_tuned = !rng.one_in(DEFAULTS_ONE_IN);
        let topics = [(); 2].map(|()| {
            let kind = choose(rng, &[Queue, Queue, Queue, Plain, Compacted]);
            TopicPlan {
                kind,
                partitions: choose(rng, &[1, 1, 2]),
                has_limit: is_tuned && kind == Queue && rng.one_in(3),
                has_record_ttl: is_tuned && rng.one_in(3),
            }
        });
        let mut groups = vec![GroupPlan::share_group(rng, "workers", is_tuned)];
        if rng.one_in(3) {
            groups.push(GroupPlan::share_group(rng, "mailers", is_tuned));
        }
        if rng.one_in(2) {
            let resets_to_earliest = is_tuned && rng.one_in(2);
            let rules = GroupRules {
                name: "audit",
                resets_to_earliest,
                reads_committed: true,
                ..GroupRules::default()
            };
            groups.push(GroupPlan { rules, ..GroupPlan::default() });
        }
        groups[1..].iter_mut().for_each(|group| group.is_late = rng.one_in(3));
        let compact = choose(rng, &[StaticCompact, CompactBeforeTopics, CompactAfterTopics]);
        let default_policy = if is_tuned && rng.one_in(3) { compact } else { Delete };
        Plan { nodes, allows_unclean_elections: nodes > 1 && !rng.one_in(3), default_policy, topics, groups }
    }

    /// Brokers with small internal topics and short intervals, which keep a run short.
    pub fn setup(&self) -> Setup {
        let mut overrides = vec![
            ("offsets.topic.num.partitions", "1"),
            ("transaction.state.log.num.partitions", "1"),
            ("log.roll.ms", "500"),
        ];
        overrides.extend(SHARE_SETTINGS);
        if self.nodes == 1 {
            overrides.extend([
                ("default.replication.factor", "1"),
                ("min.insync.replicas", "1"),
                ("offsets.topic.replication.factor", "1"),
                ("transaction.state.log.replication.factor", "1"),
            ]);
        }
        if self.default_policy == DefaultPolicy::StaticCompact {
            overrides.push(("log.cleanup.policy", "compact"));
        }
        Setup { overrides, ..Setup::plain(self.nodes, false) }
    }

    /// The options of `drave topic create`. `groups` is the value of `drave.queue.groups`.
    pub fn topic_options(&self, topic: usize, groups: &str) -> String {
        let TopicPlan { kind, partitions, has_limit, has_record_ttl } = self.topics[topic];
        let compacts_by_default = self.default_policy != DefaultPolicy::Delete;
        let options = selected(&[
            (true, &format!("--partitions {partitions}")),
            (kind == TopicKind::Queue, &format!("-c drave.queue.groups={groups}")),
            (kind == TopicKind::Compacted, "-c cleanup.policy=compact -c min.cleanable.dirty.ratio=0"),
            (kind == TopicKind::Plain && compacts_by_default, "-c cleanup.policy=delete"),
            (has_limit, &format!("-c drave.queue.max.records={QUEUE_LIMIT}")),
            (has_record_ttl, "-c drave.record.ttl.enable=true"),
            (self.allows_unclean_elections, "--replicas 2 -c min.insync.replicas=1"),
            (self.allows_unclean_elections, "-c unclean.leader.election.enable=true"),
        ]);
        options.join(" ")
    }
}

impl GroupPlan {
    fn share_group(rng: &mut Rng, name: &'static str, is_tuned: bool) -> GroupPlan {
        let workers = 1 + rng.below(MAX_WORKERS);
        let has_dead_letters = !rng.one_in(3);
        let (backoff, copies) = (choose(rng, &[20, LONG_BACKOFF]), rng.one_in(2));
        let mut one_in = |seeds| is_tuned && rng.one_in(seeds);
        let rules = GroupRules {
            name,
            is_share_group: true,
            resets_to_earliest: one_in(2),
            reads_committed: one_in(2),
            wants_only_mail: one_in(3),
            has_ttl: one_in(3),
            has_dead_letters,
            delivery_limit: if one_in(2) { 2 } else { DELIVERY_LIMIT },
        };
        let (has_short_locks, has_backoff, has_breaker) = (one_in(2), one_in(2), one_in(3));
        let limit = rules.delivery_limit;
        let settings = selected(&[
            (!rules.resets_to_earliest, "share.auto.offset.reset=latest"),
            (!rules.reads_committed, "share.isolation.level=read_uncommitted"),
            (rules.wants_only_mail, "drave.share.filter=header.type=mail"),
            (rules.has_ttl, &format!("drave.share.ttl.ms={}", OLD_MS / 2)),
            (limit != DELIVERY_LIMIT, &format!("share.delivery.count.limit={limit}")),
            (has_dead_letters, &format!("errors.deadletterqueue.topic.name={DEAD_LETTERS}")),
            (has_dead_letters && one_in(2), &format!("errors.deadletterqueue.copy.record.enable={copies}")),
            (has_short_locks, &format!("share.record.lock.duration.ms={RECORD_LOCK_MS}")),
            (has_backoff, &format!("drave.share.backoff.ms={backoff}")),
            (!has_backoff, "drave.share.backoff.ms=0"),
            (has_breaker, "drave.share.breaker.ms=100"),
            (!has_breaker, "drave.share.breaker.ms=0"),
            (has_backoff || has_breaker, "drave.share.backoff.max.ms=1500"),
            (one_in(3), "drave.share.priority=urgent:3,normal:1"),
            (one_in(3), "share.partition.max.record.locks=100"),
        ]);
        let has_long_backoff = has_backoff && backoff == LONG_BACKOFF;
        GroupPlan { rules, workers, is_late: false, has_short_locks, has_long_backoff, settings }
    }
}

fn selected(options: &[(bool, &str)]) -> Vec<String> {
    options.iter().filter(|(applies, _)| *applies).map(|(_, option)| (*option).to_owned()).collect()
}
