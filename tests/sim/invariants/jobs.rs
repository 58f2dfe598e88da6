//! Every acknowledged record is accounted for in every group: a worker has finished it, a documented rule exempts it,
//! or it can still be delivered. A finished record returns only after a seek, a rejected one also after a redrive.
//!
//! A job is a record whose value begins with a unique number. Offsets cannot identify it: schedules copy records, and
//! unclean elections and recreated topics use offsets again.

use super::logs::map_records;
use super::shares::{ACCEPT, REJECT};
use crate::history::History;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use storage::batch::RawBatch;

/// All groups read these topics.
pub const TOPICS: [&str; 2] = ["urgent", "normal"];

pub type JobId = usize;
pub type SharedLedger = Arc<Mutex<Ledger>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TopicKind {
    Plain,
    Compacted,
    Queue,
}

/// The settings of a group that decide which jobs it gets.
#[derive(Clone, Copy, Debug, Default)]
pub struct GroupRules {
    pub name: &'static str,
    pub is_share_group: bool,
    pub resets_to_earliest: bool,
    pub reads_committed: bool,
    pub wants_only_mail: bool,
    pub has_ttl: bool,
    pub has_dead_letters: bool,
    pub delivery_limit: i16,
}

/// The outcome of a job for its producer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Status {
    #[default]
    Unknown,
    /// Its transaction is open or aborted.
    Uncommitted,
    Acknowledged,
    Cancelled,
    /// An unclean election or the deletion of its topic has removed it.
    Removed,
}

#[derive(Clone, Debug, Default)]
pub struct Job {
    /// An index into [`TOPICS`].
    pub topic: usize,
    pub partition: i32,
    pub key: String,
    pub is_mail: bool,
    /// Older than the TTL of any group.
    pub is_old: bool,
    /// Too large for a dead letter.
    pub is_large: bool,
    /// The end of its own TTL, Unix ms.
    pub expires: Option<i64>,
    /// The due time of a scheduled job, Unix ms.
    pub due: Option<i64>,
    pub status: Status,
    /// The partition and offset at which it was first seen.
    pub place: Option<(i32, i64)>,
}

/// The reason why a job must not be delivered again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    Accepted,
    Rejected,
    Skipped,
}

/// A job in one group.
#[derive(Clone, Copy, Debug, Default)]
pub struct Account {
    /// The group may have started behind the job, or a seek has passed it.
    pub is_exempt: bool,
    pub deliveries: usize,
    /// A worker has accepted it, whether or not the broker has learnt of that.
    pub is_done: bool,
    /// A worker has rejected it, or has received its last delivery.
    pub has_failed: bool,
    /// It has returned after a failure, so that its dead letter may be the only copy.
    pub is_redriven: bool,
    /// The time at which a stuck worker has acquired it for its last delivery, Unix ms.
    pub last_unseen: Option<i64>,
    /// Confirmed by a broker.
    pub end: Option<End>,
}

/// The behaviour of the workers of a group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Conduct {
    #[default]
    Stopped,
    /// They accept most jobs, release or reject others, and sometimes crash.
    Mixed,
    Accepting,
    Releasing,
    /// They fetch, but the application sees no record and acknowledges none.
    Stuck,
}

#[derive(Default)]
pub struct GroupLedger {
    pub rules: GroupRules,
    pub conduct: Conduct,
    /// Whether the queues name the group.
    pub is_named: bool,
    /// The partitions in which it has stored progress, so that its reset setting no longer applies.
    pub started: BTreeSet<(usize, i32)>,
    /// A seek to the log start offset has skipped any redriven jobs below it.
    pub was_rewound: bool,
    /// By job.
    pub accounts: Vec<Account>,
}

pub struct Ledger {
    pub history: History,
    pub topics: [TopicKind; 2],
    pub groups: Vec<GroupLedger>,
    pub jobs: Vec<Job>,
    pub is_redriving: bool,
    /// TTLs are switched off, and all dead letters have to return.
    pub is_recovering: bool,
    /// A replaced leader may deliver finished jobs until it learns of its successor.
    pub has_stale_leaders: bool,
}

/// A job as a worker receives it.
#[derive(Clone, Copy, Debug)]
pub struct Delivery {
    pub job: JobId,
    pub place: (i32, i64),
    pub count: i16,
    /// The times of the request and the response, Unix ms.
    pub requested: i64,
    pub received: i64,
}

/// The jobs of a batch, after their offsets.
pub fn jobs_in(batch: &RawBatch) -> Vec<(i64, JobId)> {
    if batch.header.attributes.is_control() {
        return vec![];
    }
    map_records(batch, |record| (record.offset, record.value.and_then(job_id).expect("the value of a job")))
}

pub fn job_id(value: &[u8]) -> Option<JobId> {
    str::from_utf8(value).ok()?.split(' ').next()?.parse().ok()
}

impl GroupRules {
    fn filters(&self, job: &Job) -> bool {
        self.wants_only_mail && !job.is_mail
    }

    fn has_expired(&self, job: &Job, now: i64) -> bool {
        self.has_ttl && job.is_old || self.is_share_group && job.expires.is_some_and(|end| end <= now)
    }
}

impl Ledger {
    /// A producer is about to send a job.
    pub fn add(&mut self, job: Job) -> JobId {
        for group in &mut self.groups {
            // The schedule chooses the partition of a scheduled job.
            let has_started = job.due.is_none() && group.started.contains(&(job.topic, job.partition));
            let is_owed = match self.topics[job.topic] {
                TopicKind::Queue => group.is_named,
                _ => group.rules.resets_to_earliest || has_started,
            };
            group.accounts.push(Account { is_exempt: !is_owed, ..Account::default() });
        }
        self.jobs.push(job);
        self.jobs.len() - 1
    }

    pub fn set_status(&mut self, jobs: &[JobId], status: Status) {
        tracing::debug!("jobs {jobs:?} are {status:?}");
        jobs.iter().for_each(|job| self.jobs[*job].status = status);
    }

    pub fn delivered(&mut self, group: usize, delivery: Delivery) {
        let rules = self.groups[group].rules;
        tracing::debug!("{} gets {delivery:?}", rules.name);
        if let Some(objection) = self.objection(group, delivery) {
            let job = self.describe(group, delivery.job);
            self.history.violated(format!("delivered {objection}: {job}, {delivery:?}"));
        }
        self.jobs[delivery.job].place.get_or_insert(delivery.place);
        let account = &mut self.groups[group].accounts[delivery.job];
        account.deliveries += 1;
        account.is_done &= self.has_stale_leaders;
        account.is_redriven |= account.has_failed && rules.has_dead_letters;
        account.has_failed &= self.has_stale_leaders;
        account.has_failed |= rules.is_share_group && delivery.count >= rules.delivery_limit;
    }

    /// A stuck worker has acquired a job.
    pub fn unseen(&mut self, group: usize, delivery: Delivery) {
        let GroupLedger { rules, accounts, .. } = &mut self.groups[group];
        tracing::debug!("{} does not see {delivery:?}", rules.name);
        accounts[delivery.job].last_unseen =
            (delivery.count >= rules.delivery_limit).then_some(delivery.received);
    }

    fn objection(&self, group: usize, delivery: Delivery) -> Option<&'static str> {
        let GroupLedger { rules, accounts, .. } = &self.groups[group];
        let (job, end) =
            (&self.jobs[delivery.job], accounts[delivery.job].end.filter(|_| !self.has_stale_leaders));
        let objections = [
            (end == Some(End::Accepted), "after it was accepted"),
            (end == Some(End::Rejected) && !self.is_redriving, "after it was rejected"),
            (end == Some(End::Skipped) && !self.is_redriving, "after a seek past it"),
            (job.status == Status::Cancelled, "after its cancellation"),
            (job.status == Status::Uncommitted && rules.reads_committed, "without a commit"),
            (job.due.is_some_and(|due| delivery.received < due), "before it is due"),
            (rules.filters(job), "against the filter"),
            (rules.has_expired(job, delivery.requested) && !self.is_recovering, "after its TTL"),
        ];
        objections.into_iter().find_map(|(applies, objection)| applies.then_some(objection))
    }

    /// A worker is about to send an acknowledgement.
    pub fn processed(&mut self, group: usize, job: JobId, kind: i8) {
        let account = &mut self.groups[group].accounts[job];
        account.is_done |= kind == ACCEPT;
        account.has_failed |= kind == REJECT;
    }

    /// A broker has confirmed the acknowledgement of a delivery.
    pub fn confirmed(&mut self, group: usize, delivery: Delivery, kind: i8) {
        let group = &mut self.groups[group];
        tracing::debug!("{} has acknowledged job {} with type {kind}", group.rules.name, delivery.job);
        group.started.insert((self.jobs[delivery.job].topic, delivery.place.0));
        let account = &mut group.accounts[delivery.job];
        // A queue confirms any acknowledgement of a job that it has deleted, so either outcome may be the real one.
        if self.has_stale_leaders && account.is_done && account.has_failed {
            return;
        }
        if kind == ACCEPT {
            account.end = Some(End::Accepted);
        } else if kind == REJECT && !self.is_redriving {
            account.end = Some(End::Rejected);
        }
    }

    /// Whether a job is acknowledged, and compaction may not remove it.
    pub fn is_live(&self, id: JobId) -> bool {
        let job = &self.jobs[id];
        let replaces = |later: &Job| {
            (later.topic, later.partition, &later.key) == (job.topic, job.partition, &job.key)
                && later.status != Status::Uncommitted
        };
        job.status == Status::Acknowledged
            && !(self.topics[job.topic] == TopicKind::Compacted && self.jobs[id + 1..].iter().any(replaces))
    }

    /// The deliveries that have yet to happen, as groups and jobs.
    pub fn outstanding(&self, now: i64) -> Vec<(usize, JobId)> {
        let is_outstanding = |(group, id): &(usize, JobId)| {
            let GroupLedger { rules, accounts, .. } = &self.groups[*group];
            let (job, account) = (&self.jobs[*id], accounts[*id]);
            let is_given_up = (account.has_failed || rules.has_expired(job, now))
                && !(self.is_recovering && rules.has_dead_letters);
            !(account.is_done || account.is_exempt || rules.filters(job) || is_given_up) && self.is_live(*id)
        };
        let all = (0..self.groups.len()).flat_map(|group| (0..self.jobs.len()).map(move |job| (group, job)));
        all.filter(is_outstanding).collect()
    }

    pub fn describe(&self, group: usize, id: JobId) -> String {
        let (group, job) = (&self.groups[group], &self.jobs[id]);
        let kind = self.topics[job.topic];
        format!("job {id} of a {kind:?} topic for {}, {job:?}, {:?}", group.rules.name, group.accounts[id])
    }
}
