//! The features and the kinds of faults of a run.

use crate::nemesis::MAX_CLOCK_ERROR;
use crate::nemesis::kinds::{self, FaultKind};
use crate::random::choose;
use crate::scenario::{balancing, damaged_files, schemas, tiering};
use crate::setup::Setup;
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
}

/// Each feature is in one seed of this many. Expensive ones are rarer.
const FEATURES: [(Feature, u32); 23] = [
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

/// A known defect of the server. A plan that could show it loses a feature.
struct Exclusion {
    defect: &'static str,
    applies: fn(&Plan) -> bool,
    without: Feature,
}

/// Remove a row together with its defect.
const EXCLUSIONS: &[Exclusion] = &[Exclusion {
    defect: "the object store drops tombstones while local segments still serve the deleted values",
    applies: |plan| plan.has(Tiering),
    without: Tombstones,
}];

#[derive(Debug)]
pub struct Plan {
    nodes: usize,
    features: Vec<Feature>,
    pub faults: Vec<FaultKind>,
}

impl Plan {
    pub fn draw(rng: &mut Rng) -> Plan {
        let nodes = choose(rng, &[3, 3, 3, 4, 4, 5]);
        let features = FEATURES.iter().filter(|(_, seeds)| rng.one_in(*seeds)).map(|it| it.0).collect();
        // With few kinds, each one recurs and meets the others often.
        let one_in = choose(rng, &[2, 3, 5]);
        let mut faults = Vec::from_iter(kinds::ALL.into_iter().filter(|_| rng.one_in(one_in)));
        faults.push(choose(rng, &kinds::ALL));
        let mut plan = Plan { nodes, features, faults };
        for Exclusion { defect, applies, without } in EXCLUSIONS {
            if plan.has(*without) && applies(&plan) {
                tracing::info!("{without:?} is excluded: {defect}");
                plan.features.retain(|feature| feature != without);
            }
        }
        plan
    }

    pub fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    pub fn setup(&self) -> Setup {
        let settings: [(bool, &[_]); 7] = [
            (true, &[("log.retention.check.interval.ms", "1000")]),
            (self.faults.contains(&FaultKind::DamagedFiles), &[damaged_files::SCRUBBER]),
            (self.has(FrequentCheckpoints), &damaged_files::CHECKPOINTS),
            (self.has(Tombstones), &[("log.cleaner.delete.retention.ms", "500")]),
            (self.has(Balancer), &balancing::SETTINGS),
            (self.has(Tiering), &tiering::SETTINGS),
            (self.has(Schemas), &[schemas::LISTENER]),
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
            ..Setup::plain(self.nodes, self.has(Fsync) || self.faults.contains(&FaultKind::Blackout))
        }
    }
}
