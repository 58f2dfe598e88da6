//! The steps of the applications and their administrator. Each has a certain outcome, which it notes in the ledger.

use super::Run;
use super::ledger::{Fact, Job, JobState, PRESENT};
use super::requests::{self, NewRecord, Transaction};
use crate::client::{committer, profiles};
use crate::random::choose;
use crate::scenario::schemas;
use ::client::ConfigOwner;
use serde_json::json;
use std::io;

/// The exactly-once application turns the orders of the first partition into invoices.
pub const BILLING: &str = "billing";
pub const ORDERS: &str = "orders";
pub const INVOICES: &str = "invoices";
pub const PARTITIONS: i32 = 2;
pub const PROFILES: &str = profiles::TOPIC;
pub const JOBS: &str = "jobs";
pub const WORKERS: &str = "workers";
pub const DEAD_LETTERS: &str = "dlq.jobs";
pub const SCHEDULE: &str = "reminders.later";
pub const REMINDERS: &str = "reminders";
/// The prefix of the keys of scheduled records that are not due within a run.
pub const DISTANT: &str = "distant";

/// Each has this value or its default. The first one pauses the schedule.
pub const SETTINGS: [(ConfigOwner, &str, &str, &str); 5] = [
    (ConfigOwner::Topic, SCHEDULE, "drave.schedule.paused", "true"),
    (ConfigOwner::Topic, ORDERS, "retention.ms", "-1"),
    (ConfigOwner::Topic, PROFILES, "max.message.bytes", "50000"),
    (ConfigOwner::Group, WORKERS, "drave.share.filter", "key!=test*"),
    (ConfigOwner::Group, WORKERS, "share.isolation.level", "read_uncommitted"),
];
/// Each ACL has a principal of its own.
const ACLS: [(&str, &str); 5] = [
    ("User:reader", "--operation read --topic orders"),
    ("User:tenant", "--operation read --topic invoices --deny"),
    ("User:team", "--operation write --topic reminders --prefix"),
    ("User:member", "--operation read --group billing"),
    ("User:importer", "--operation write --transactional-id importer"),
];
type Step = (&'static str, fn(&mut Run));
const STEPS: &[Step] = &[
    ("order", Run::order),
    ("import", Run::import),
    ("bill", |run| run.bill(false)),
    ("update profiles", Run::update_profiles),
    ("enqueue", Run::enqueue),
    ("work", Run::work),
    ("redrive", Run::redrive),
    ("schedule", Run::schedule),
    ("register a schema", Run::register_schema),
    ("change an ACL", Run::change_acl),
    ("change a setting", Run::change_setting),
];
const MAX_BATCH: usize = 5;
/// Few enough for compaction to remove most records.
const KEYS: usize = 4;
/// Times in ms. A scheduled record often outlasts a transition.
const MAX_PAUSE: usize = 100;
const MAX_DELAY: usize = 12_000;
const DISTANT_DELAY: i64 = 3_600_000;

impl Run {
    pub(super) fn create_applications(&mut self) {
        for arguments in [
            format!("{ORDERS} --partitions {PARTITIONS}"),
            format!("{INVOICES} --partitions {PARTITIONS}"),
            format!("{PROFILES} -c cleanup.policy=compact -c min.cleanable.dirty.ratio=0"),
            format!("{JOBS} -c drave.queue.groups={WORKERS}"),
            format!("{DEAD_LETTERS} -c errors.deadletterqueue.group.enable=true"),
            REMINDERS.to_owned(),
            format!("{SCHEDULE} -c drave.schedule.target={REMINDERS}"),
        ] {
            self.command(&format!("topic create {arguments}"));
        }
        self.command(&format!("config set group {WORKERS} errors.deadletterqueue.topic.name={DEAD_LETTERS}"));
        self.register_schema();
    }

    /// Takes about two thirds of the steps, in a random order.
    pub(super) fn use_cluster(&mut self) {
        let mut steps = STEPS.to_vec();
        steps.retain(|_| !self.rng.one_in(3));
        while !steps.is_empty() {
            let (name, step) = steps.swap_remove(self.rng.below(steps.len()));
            self.world.note(&format!("step: {name}"));
            step(self);
            let pause = self.rng.below(MAX_PAUSE);
            self.wait(pause as u64);
        }
    }

    fn new_values(&mut self) -> Vec<String> {
        (0..=self.rng.below(MAX_BATCH)).map(|_| self.next_serial().to_string()).collect()
    }

    fn write(&mut self, place: (&str, i32), records: &[NewRecord], transaction: Option<Transaction>) -> i64 {
        self.counts.acknowledged += records.len();
        self.world.complete(requests::write(&self.serving, place, records, transaction))
    }

    /// Returns the facts that hold once the records are committed.
    fn write_values(
        &mut self,
        (topic, partition): (&'static str, i32),
        values: Vec<String>,
        transaction: Option<Transaction>,
    ) -> Vec<(Fact, String)> {
        let base = self.write((topic, partition), &Vec::from_iter(values.iter().map(keyed)), transaction);
        (base..).map(|offset| Fact::Record { topic, partition, offset }).zip(values).collect()
    }

    fn note_all(&mut self, facts: Vec<(Fact, String)>) {
        facts.into_iter().for_each(|(fact, value)| self.ledger.set(fact, Some(value)));
    }

    pub(super) fn order(&mut self) {
        for partition in 0..PARTITIONS {
            let values = self.new_values();
            let facts = self.write_values((ORDERS, partition), values, None);
            self.note_all(facts);
        }
    }

    /// Writes orders and a profile in a transaction, which may stay open during the next steps.
    fn import(&mut self) {
        self.end_import();
        let transaction = self.world.complete(Transaction::begin(&self.serving, "importer"));
        let (key, value) = ("imported".to_owned(), self.next_serial().to_string());
        let mut facts = vec![(Fact::Profile(key.clone()), value.clone())];
        self.write((PROFILES, 0), &[NewRecord { key, value: Some(value), due: None }], Some(transaction));
        for partition in 0..PARTITIONS {
            let values = self.new_values();
            facts.extend(self.write_values((ORDERS, partition), values, Some(transaction)));
        }
        self.ledger.import = Some((transaction, facts));
        if self.rng.one_in(2) {
            self.end_import();
        }
    }

    pub(super) fn end_import(&mut self) {
        let Some((transaction, facts)) = self.ledger.import.take() else { return };
        let commits = self.rng.one_in(2);
        self.world.complete(transaction.end(&self.serving, commits));
        if commits {
            self.note_all(facts);
        }
    }

    /// Continues from the offset that the cluster has, like any consumer.
    pub(super) fn bill(&mut self, must_commit: bool) {
        let client = self.serving.clone();
        let transaction = self.world.complete(Transaction::begin(&client, BILLING));
        let (position, mut orders) = self.world.complete(client.until_done(|| async {
            let mut coordinator = committer::coordinator(&client, BILLING).await?;
            let (position, _) = committer::committed(&mut coordinator, BILLING, ORDERS, 0).await?;
            Ok((position, requests::read(&client, ORDERS, 0).await?.0))
        }));
        orders.retain(|order| order.offset >= position);
        let Some(next) = orders.last().map(|order| order.offset + 1) else { return };
        let values = Vec::from_iter(orders.into_iter().filter_map(|order| order.value));
        let mut facts = vec![];
        for (partition, part) in (0..).zip(values.chunks(values.len().div_ceil(PARTITIONS as usize))) {
            facts.extend(self.write_values((INVOICES, partition), part.to_vec(), Some(transaction)));
        }
        // A mirror may limit the offset to the orders that it has.
        facts.extend((position + 1..=next).map(|offset| (Fact::Position, offset.to_string())));
        let commits = must_commit || !self.rng.one_in(4);
        self.world.complete(transaction.commit_position(&client, ORDERS, next));
        self.world.complete(transaction.end(&client, commits));
        if commits {
            self.counts.commits += 1;
            self.note_all(facts);
        }
    }

    fn update_profiles(&mut self) {
        for value in self.new_values() {
            let (key, value) = (self.rng.below(KEYS).to_string(), (!self.rng.one_in(3)).then_some(value));
            self.ledger.set(Fact::Profile(key.clone()), value.clone());
            self.write((PROFILES, 0), &[NewRecord { key, value, due: None }], None);
        }
    }

    pub(super) fn enqueue(&mut self) {
        let values = self.new_values();
        let base = self.write((JOBS, 0), &Vec::from_iter(values.iter().map(keyed)), None);
        for (offset, value) in (base..).zip(values) {
            let job = Job { offset, state: JobState::Waiting, is_copied: false };
            self.ledger.jobs.insert(value, job);
        }
    }

    pub(super) fn redrive(&mut self) {
        if self.ledger.has_jobs(JobState::Failed) {
            self.command(&format!("group redrive {WORKERS} --all"));
        }
        let failed = self.ledger.jobs.values_mut().filter(|job| job.state == JobState::Failed);
        failed.for_each(|job| job.state = JobState::Redriven);
    }

    /// Schedules records, and may cancel an earlier one.
    fn schedule(&mut self) {
        let mut records = vec![];
        let is_pending = |key: &&String| self.ledger.has(&Fact::Reminder((*key).clone()));
        let pending = self.ledger.due_times.keys().filter(|key| key.starts_with(DISTANT)).find(is_pending);
        if let Some(key) = pending.cloned().filter(|_| self.rng.one_in(2)) {
            self.ledger.set(Fact::Reminder(key.clone()), None);
            records.push(NewRecord { key, value: None, due: None });
        }
        for value in self.new_values() {
            let delay = self.rng.below(MAX_DELAY) as i64;
            let (prefix, delay) =
                choose(&mut self.rng, &[("now", 0), ("soon", delay), (DISTANT, DISTANT_DELAY)]);
            let (key, due) = (format!("{prefix}-{value}"), self.now() + delay);
            self.ledger.due_times.insert(key.clone(), due);
            self.ledger.set(Fact::Reminder(key.clone()), Some(PRESENT.to_owned()));
            records.push(NewRecord { key, value: Some(value), due: Some(due) });
        }
        self.write((SCHEDULE, 0), &records, None);
    }

    fn register_schema(&mut self) {
        let (subject, client) = (format!("s{}", self.next_serial()), &self.serving);
        let (schema, target) = (schemas::schema_of(&subject), format!("/subjects/{subject}/versions"));
        let added = self.world.complete(client.until_done(|| async {
            let node = client.brokers[client.below(client.brokers.len())];
            let added = schemas::ask(client, node, "POST", &target, json!({"schema": schema})).await;
            added.ok_or_else(|| io::Error::other("the registry fails"))
        }));
        let fact = Fact::Schema(added["id"].as_u64().expect("an id"));
        assert!(!self.ledger.has(&fact), "{fact:?} was assigned twice");
        self.ledger.set(fact, Some(schema));
    }

    fn change_acl(&mut self) {
        let (principal, _) = choose(&mut self.rng, &ACLS);
        self.toggle(Fact::Acl(principal.to_owned()));
    }

    fn change_setting(&mut self) {
        let at = 1 + self.rng.below(SETTINGS.len() - 1);
        self.toggle(Fact::Setting(at));
    }

    pub(super) fn pause_or_resume_schedule(&mut self) {
        self.toggle(Fact::Setting(0));
    }

    fn toggle(&mut self, fact: Fact) {
        let is_wanted = !self.ledger.has(&fact);
        self.command(&command_for(&fact, is_wanted).expect("an ACL or a setting"));
        self.ledger.set(fact, is_wanted.then(|| PRESENT.to_owned()));
    }
}

/// The command that adds or removes an ACL or a setting.
pub fn command_for(fact: &Fact, is_wanted: bool) -> Option<String> {
    match fact {
        Fact::Acl(principal) => {
            let (_, options) = ACLS.iter().find(|(known, _)| known == principal)?;
            Some(format!("acl {} {principal} {options}", if is_wanted { "add" } else { "delete" }))
        }
        Fact::Setting(at) => {
            let (owner, name, key, value) = SETTINGS[*at];
            let change = if is_wanted { format!("{key}={value}") } else { format!("--reset {key}") };
            Some(format!("config set {} {change}", owner.subject(name)))
        }
        _ => None,
    }
}

fn keyed(value: impl ToString) -> NewRecord {
    NewRecord { key: value.to_string(), value: Some(value.to_string()), due: None }
}
