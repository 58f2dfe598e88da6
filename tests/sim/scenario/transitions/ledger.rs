//! The state that the applications would see if they had always used a single cluster.

use super::observation::Observation;
use super::requests::Transaction;
use super::usage::{BILLING, DEAD_LETTERS, PROFILES, REMINDERS, WORKERS};
use ::client::ConfigOwner;
use common::mirror::{DifferenceEffect, DifferenceKind, MirrorDifference, MirrorReport};
use std::collections::{BTreeMap, BTreeSet};

/// Something that a client can look up. It has a value, or is absent.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fact {
    /// A committed record.
    Record {
        topic: &'static str,
        partition: i32,
        offset: i64,
    },
    /// The latest value of a key in the compacted topic.
    Profile(String),
    /// The committed offset of the exactly-once application.
    Position,
    /// By job.
    DeadLetter(String),
    /// A scheduled record that is pending or delivered, by key.
    Reminder(String),
    Schema(u64),
    /// By principal.
    Acl(String),
    /// An index into [`super::usage::SETTINGS`].
    Setting(usize),
}

/// The value of a fact that only exists or not.
pub const PRESENT: &str = "present";

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum JobState {
    Waiting,
    /// It is delivered after a redrive.
    Failed,
    Redriven,
    /// It is owed to nobody, but may be delivered again.
    Finished,
}

#[derive(Clone, Debug)]
pub struct Job {
    pub offset: i64,
    pub state: JobState,
    /// The mirror is known to have the record.
    pub is_copied: bool,
}

#[derive(Clone, Default)]
pub struct Ledger {
    facts: BTreeMap<Fact, String>,
    /// The other values that a fact has had since the mirror last caught up. A failover may return to any of them.
    earlier: BTreeMap<Fact, BTreeSet<Option<String>>>,
    /// By value.
    pub jobs: BTreeMap<String, Job>,
    /// The due times of scheduled records, by key, in Unix ms.
    pub due_times: BTreeMap<String, i64>,
    /// The scheduled records whose delivery the mirror is known to have.
    delivered: BTreeSet<String>,
    /// The scheduled records that were due at a failover.
    repeatable: BTreeSet<String>,
    /// An open transaction, and the facts that its commit creates.
    pub import: Option<(Transaction, Vec<(Fact, String)>)>,
}

impl Fact {
    /// Lag is no excuse, because the ledger has its own bounds for it. Neither is a warning.
    fn is_excused_by(&self, difference: &MirrorDifference) -> bool {
        difference.effect != DifferenceEffect::Warning && self.is_listed_by(difference)
    }

    pub fn is_listed_by(&self, difference: &MirrorDifference) -> bool {
        let (kind, subject) = match self {
            Fact::Record { topic, .. } => (DifferenceKind::Records, (*topic).to_owned()),
            Fact::Profile(_) => (DifferenceKind::Records, PROFILES.to_owned()),
            Fact::Position => (DifferenceKind::Offset, BILLING.to_owned()),
            Fact::DeadLetter(_) => (DifferenceKind::Records, DEAD_LETTERS.to_owned()),
            Fact::Reminder(_) => (DifferenceKind::Records, REMINDERS.to_owned()),
            Fact::Schema(id) => (DifferenceKind::Schema, id.to_string()),
            Fact::Acl(principal) => (DifferenceKind::Acl, principal.clone()),
            Fact::Setting(at) => match super::usage::SETTINGS[*at] {
                (ConfigOwner::Group, group, ..) => (DifferenceKind::GroupSetting, group.to_owned()),
                (_, topic, ..) => (DifferenceKind::TopicSetting, topic.to_owned()),
            },
        };
        !difference.is_lag && difference.kind == kind && difference.subject.contains(&subject)
    }
}

impl Job {
    pub fn is_owed(&self) -> bool {
        matches!(self.state, JobState::Waiting | JobState::Redriven)
    }
}

impl Ledger {
    pub fn has(&self, fact: &Fact) -> bool {
        self.facts.contains_key(fact)
    }

    pub fn set(&mut self, fact: Fact, value: Option<String>) {
        let before = match value {
            Some(value) => self.facts.insert(fact.clone(), value),
            None => self.facts.remove(&fact),
        };
        self.earlier.entry(fact).or_default().insert(before);
    }

    /// From now on, the mirror must have everything that has happened so far.
    pub fn settle(&mut self) {
        self.earlier.clear();
        self.jobs.values_mut().for_each(|job| job.is_copied = true);
    }

    /// The records that the mirror has shown do not belong to the uncopied tail.
    pub fn settle_records(&mut self, copied: &Observation) {
        self.earlier
            .retain(|fact, _| !matches!(fact, Fact::Record { .. }) || !copied.facts.contains_key(fact));
        self.settle_reminders(copied);
    }

    pub fn settle_reminders(&mut self, copied: &Observation) {
        self.delivered = copied.deliveries.keys().cloned().collect();
    }

    /// Gives up the claims that depend on the uncopied tail.
    pub fn allow_for_failover(&mut self, now: i64, seen: &Observation) {
        self.import = None;
        for (key, _) in self.due_times.iter().filter(|(_, due)| **due <= now) {
            self.repeatable.insert(key.clone());
            if !self.delivered.contains(key) {
                self.earlier.entry(Fact::Reminder(key.clone())).or_default().insert(None);
            }
        }
        self.jobs.retain(|_, job| job.is_copied || job.offset < seen.queue_end);
    }

    /// The facts with a value that they must not have.
    pub fn changed<'a>(&'a self, seen: &'a Observation) -> BTreeSet<&'a Fact> {
        let is_changed = |fact: &&Fact| {
            let found = seen.facts.get(fact);
            found != self.facts.get(fact)
                && !self.earlier.get(fact).is_some_and(|it| it.contains(&found.cloned()))
        };
        self.facts.keys().chain(seen.facts.keys()).filter(is_changed).collect()
    }

    /// Describes the differences that the plan lacks.
    pub fn unlisted(&self, seen: &Observation, plan: &[MirrorDifference]) -> Vec<String> {
        let is_unlisted = |fact: &&Fact| !plan.iter().any(|it| fact.is_excused_by(it));
        let changed = self.changed(seen).into_iter().filter(is_unlisted).map(|fact| {
            format!("{fact:?} is {:?} instead of {:?}", seen.facts.get(fact), self.facts.get(fact))
        });
        let repeated =
            seen.deliveries.iter().filter(|(key, count)| **count > 1 && !self.repeatable.contains(*key));
        let repeated = repeated.map(|(key, count)| format!("reminder {key} was delivered {count} times"));
        let may_skip = plan.iter().any(|it| it.blocks_promotion() && Fact::Position.is_excused_by(it));
        let skipped = seen.skipped_orders().into_iter().filter(|_| !may_skip);
        changed.chain(repeated).chain(skipped).collect()
    }

    /// Continues from the state after a transition. Failures and redrives of jobs are not mirrored, so the plan must
    /// list them, unless it says that it lacks the source's present state.
    pub fn adopt(&mut self, seen: Observation, plan: &MirrorReport) {
        self.facts = seen.facts;
        let is_unknown = |it: &MirrorDifference| {
            (it.kind, it.effect) == (DifferenceKind::Offset, DifferenceEffect::Warning)
        };
        let is_outdated = plan.comparison_age_ms.is_some() || plan.differences.iter().any(is_unknown);
        for (state, words) in
            [(JobState::Failed, "dead-lettered record"), (JobState::Redriven, "redriven record")]
        {
            let lists = |it: &MirrorDifference| {
                it.kind == DifferenceKind::ShareState && it.subject == WORKERS && it.detail.contains(words)
            };
            if is_outdated || plan.differences.iter().any(lists) {
                self.jobs
                    .values_mut()
                    .filter(|job| job.state == state)
                    .for_each(|job| job.state = JobState::Finished);
            }
        }
    }

    pub fn has_jobs(&self, state: JobState) -> bool {
        self.jobs.values().any(|job| job.state == state)
    }

    /// By topic, the number of observed records that the serving cluster lacks.
    pub fn unknown_records(&self, seen: &Observation) -> BTreeMap<&'static str, i64> {
        let mut counts = BTreeMap::new();
        for (fact, value) in &seen.facts {
            if let Fact::Record { topic, .. } = fact
                && self.facts.get(fact) != Some(value)
            {
                *counts.entry(*topic).or_default() += 1;
            }
        }
        counts
    }
}
