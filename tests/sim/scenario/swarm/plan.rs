//! The features and the kinds of faults of a run.

use crate::client::lossy;
use crate::client::quiet::QuietTopic;
use crate::nemesis::kinds::{self, FaultKind};
use crate::nemesis::{MAX_CLOCK_ERROR, Promises};
use crate::random::choose;
use crate::scenario::combined::plan::SHARE_SETTINGS;
use crate::scenario::{balancing, damaged_files, schemas, tiering};
use crate::setup::{Setup, WITHOUT_STREAMS};
use Feature::*;
use storage::disk::fault::Rng;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    Fsync,
    FrequentCheckpoints,
    Security,
    VoterChanges,
    ConsumerGroups,
    Transactions,
    /// Only the topic of the transactions has `flush.messages=1`.
    SyncedTransactions,
    ShareGroups,
    DeadLetters,
    Schedules,
    Queue,
    ShortLivedProducers,
    Tombstones,
    ShortRetention,
    RecordDeletion,
    TopicDeletion,
    PreferredElections,
    Moves,
    Throttles,
    Balancer,
    Tiering,
    UnreliableStore,
    Schemas,
    /// All machines lose power, and only some topics turn write caching off.
    TopicFsync,
    /// Queues and share groups with the options of `combined`.
    ShareOptions,
    ExpiringOffsets,
    AddedPartitions,
    /// Followers use no replication streams.
    FetchReplication,
    SmallFetches,
    Mirror,
    /// A failover, a failback and a promotion.
    MirrorTransitions,
    /// A transactional producer without KIP-890.
    SharedEpochs,
    /// Partitions with rare bursts of records. Some are emptied.
    QuietPartitions,
    /// Compacted ones, also with transactions and unclean elections if the seed has those.
    QuietCompaction,
}

/// Each feature is in one seed of this many. Expensive ones are rarer.
const BASIC_FEATURES: [(Feature, u32); 23] = [
    (Fsync, 3),
    (FrequentCheckpoints, 2),
    (Security, 5),
    (VoterChanges, 4),
    (ConsumerGroups, 2),
    (Transactions, 2),
    (SyncedTransactions, 2),
    (ShareGroups, 4),
    (DeadLetters, 2),
    (Schedules, 4),
    (Queue, 2),
    (ShortLivedProducers, 2),
    (Tombstones, 2),
    (ShortRetention, 3),
    (RecordDeletion, 3),
    (TopicDeletion, 3),
    (PreferredElections, 2),
    (Moves, 2),
    (Throttles, 3),
    (Balancer, 4),
    (Tiering, 4),
    (UnreliableStore, 2),
    (Schemas, 5),
];

const EXTRA_FEATURES: [(Feature, u32); 11] = [
    (TopicFsync, 4),
    (ShareOptions, 4),
    (ExpiringOffsets, 3),
    (AddedPartitions, 3),
    (FetchReplication, 4),
    (SmallFetches, 4),
    (Mirror, 4),
    (MirrorTransitions, 2),
    (SharedEpochs, 2),
    (QuietPartitions, 2),
    (QuietCompaction, 2),
];

/// One seed in this many has no extra features or faults. With this salt, the seeds in faults.md are among them, so the
/// lists of extras can grow without changing those runs.
const BASIC_ONE_IN: u32 = 4;
const EXTRAS_SALT: u64 = 0x7377_005e;

#[derive(Debug)]
pub struct Plan {
    nodes: usize,
    features: Vec<Feature>,
    pub faults: Vec<FaultKind>,
    pub has_extras: bool,
}

impl Plan {
    pub fn draw(seed: u64) -> Plan {
        let rng = &mut Rng::new(!seed);
        let has_extras = !Rng::new(seed ^ EXTRAS_SALT).one_in(BASIC_ONE_IN);
        let mut plan =
            Plan { nodes: choose(rng, &[3, 3, 3, 4, 4, 5]), features: vec![], faults: vec![], has_extras };
        plan.add_some(rng, &BASIC_FEATURES, &kinds::BASIC);
        plan.faults.push(choose(rng, &kinds::BASIC));
        if has_extras {
            let basic = plan.faults.len();
            plan.add_some(rng, &EXTRA_FEATURES, &kinds::EXTRA);
            plan.faults.extend(plan.has(ExpiringOffsets).then_some(FaultKind::Absence));
            // Fewer seeds have these kinds, so they occur twice as often.
            plan.faults.extend_from_within(basic..);
            if plan.has(TopicFsync) {
                // A run has only about ten faults, and this feature needs a blackout.
                plan.faults.extend(vec![FaultKind::Blackout; plan.faults.len().div_ceil(3)]);
            }
        }
        plan
    }

    fn add_some(&mut self, rng: &mut Rng, features: &[(Feature, u32)], faults: &[FaultKind]) {
        self.features.extend(features.iter().filter(|(_, seeds)| rng.one_in(*seeds)).map(|it| it.0));
        // With few kinds, each one recurs and meets the others often.
        let one_in = choose(rng, &[2, 3, 5]);
        self.faults.extend(faults.iter().filter(|_| rng.one_in(one_in)));
    }

    pub fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    pub fn has_right_clocks(&self) -> bool {
        !self.faults.iter().any(|fault| matches!(fault, FaultKind::ClockStep | FaultKind::WrongDate))
    }

    pub fn promises(&self) -> Promises {
        let mut fragile_topics = vec![lossy::UNCLEAN, QuietTopic::Unclean.name()];
        fragile_topics.extend(self.has(TopicFsync).then_some(lossy::UNSYNCED));
        Promises {
            survives_power_loss: self.has(Fsync) || self.faults.contains(&FaultKind::Blackout),
            keeps_log_starts: self.has(RecordDeletion),
            fragile_topics,
        }
    }

    pub fn setup(&self) -> Setup {
        let damages_checkpoints = self.faults.contains(&FaultKind::DamagedCheckpoint);
        let settings: [(bool, &[_]); 11] = [
            (true, &[("log.retention.check.interval.ms", "1000")]),
            (
                self.faults.contains(&FaultKind::DamagedFiles) || damages_checkpoints,
                &[damaged_files::SCRUBBER],
            ),
            (self.has(FrequentCheckpoints) || damages_checkpoints, &damaged_files::CHECKPOINTS),
            (
                self.has(Tombstones) || self.has(ExpiringOffsets),
                &[("log.cleaner.delete.retention.ms", "500")],
            ),
            (self.has(Balancer), &balancing::SETTINGS),
            (self.has(Tiering), &tiering::SETTINGS),
            (self.has(Schemas), &[schemas::LISTENER]),
            (self.has(ShareOptions), &SHARE_SETTINGS),
            (self.has(ExpiringOffsets), &[("offsets.retention.check.interval.ms", "500")]),
            (self.has(FetchReplication), &[WITHOUT_STREAMS]),
            (
                self.has(SmallFetches),
                &[("replica.fetch.max.bytes", "1024"), ("replica.fetch.response.max.bytes", "4096")],
            ),
        ];
        let clock_error = if self.faults.contains(&FaultKind::ClockStep) { MAX_CLOCK_ERROR } else { 0 };
        Setup {
            takes_votes: self.has(VoterChanges),
            is_secured: self.has(Security),
            has_consumer_groups: self.has(ConsumerGroups),
            has_transactions: self.has(Transactions),
            has_share_group: self.has(ShareGroups),
            has_dead_letters: self.has(ShareGroups) && self.has(DeadLetters),
            reminders: self.has(Schedules).then_some(clock_error),
            has_queue: self.has(Queue),
            overrides: settings.iter().filter(|it| it.0).flat_map(|it| it.1).copied().collect(),
            ..Setup::plain(self.nodes, self.promises().survives_power_loss && !self.has(TopicFsync))
        }
    }
}
