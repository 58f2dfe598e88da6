//! The state of a cluster as its clients see it. Looking changes nothing.

use super::ledger::{Fact, PRESENT};
use super::requests::{self, ReadRecord};
use super::usage::{
    BILLING, DEAD_LETTERS, DISTANT, INVOICES, JOBS, ORDERS, PARTITIONS, PROFILES, REMINDERS, SCHEDULE,
    SETTINGS,
};
use crate::client::command;
use crate::client::{Client, committer};
use crate::scenario::schemas;
use cli::CommandError;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::io;

#[derive(Default)]
pub struct Observation {
    pub facts: BTreeMap<Fact, String>,
    /// The number of deliveries of each scheduled record, by key.
    pub deliveries: BTreeMap<String, usize>,
    pub queue_end: i64,
    /// The partitions with an open transaction.
    pub unstable: Vec<String>,
}

impl Observation {
    pub async fn of(client: &Client) -> io::Result<Observation> {
        let mut seen = Observation::default();
        seen.look(client).await.map(|()| seen)
    }

    /// Reads causes before their effects, so that a cluster that advances meanwhile does not seem to lack anything.
    async fn look(&mut self, client: &Client) -> io::Result<()> {
        let mut coordinator = committer::coordinator(client, BILLING).await?;
        if let (position @ 0.., _) = committer::committed(&mut coordinator, BILLING, ORDERS, 0).await? {
            self.facts.insert(Fact::Position, position.to_string());
        }
        self.ask_administrator(client).await.map_err(|error| io::Error::other(error.to_string()))?;
        for key in requests::pending_keys(client, SCHEDULE).await? {
            self.facts.insert(Fact::Reminder(key), PRESENT.to_owned());
        }
        self.read_topics(client).await?;
        self.queue_end = requests::offsets(client, JOBS, 0).await?.end;
        self.read_schemas(client).await.ok_or_else(|| io::Error::other("the registry fails"))
    }

    async fn ask_administrator(&mut self, client: &Client) -> Result<(), CommandError> {
        let mut cluster = command::connect(client).await?;
        for acl in cluster.acls().await? {
            self.facts.insert(Fact::Acl(acl.principal), PRESENT.to_owned());
        }
        for (at, (owner, name, key, value)) in SETTINGS.into_iter().enumerate() {
            let described = cluster.configs(owner, &[name.to_owned()]).await?;
            if described[0].1.iter().any(|it| it.name == key && it.value.as_deref() == Some(value)) {
                self.facts.insert(Fact::Setting(at), PRESENT.to_owned());
            }
        }
        Ok(())
    }

    async fn read_topics(&mut self, client: &Client) -> io::Result<()> {
        for topic in [ORDERS, INVOICES] {
            for partition in 0..PARTITIONS {
                for record in self.read(client, topic, partition).await? {
                    let fact = Fact::Record { topic, partition, offset: record.offset };
                    self.facts.insert(fact, record.value.unwrap_or_default());
                }
            }
        }
        for ReadRecord { key, value, .. } in self.read(client, PROFILES, 0).await? {
            match value {
                Some(value) => self.facts.insert(Fact::Profile(key), value),
                None => self.facts.remove(&Fact::Profile(key)),
            };
        }
        for record in self.read(client, DEAD_LETTERS, 0).await? {
            self.facts.insert(Fact::DeadLetter(record.value.unwrap_or_default()), PRESENT.to_owned());
        }
        for ReadRecord { key, .. } in self.read(client, REMINDERS, 0).await? {
            assert!(!key.starts_with(DISTANT), "reminder {key} was delivered early");
            *self.deliveries.entry(key.clone()).or_default() += 1;
            self.facts.insert(Fact::Reminder(key), PRESENT.to_owned());
        }
        Ok(())
    }

    async fn read(&mut self, client: &Client, topic: &str, partition: i32) -> io::Result<Vec<ReadRecord>> {
        let (records, is_stable) = requests::read(client, topic, partition).await?;
        self.unstable.extend((!is_stable).then(|| format!("{topic}-{partition}")));
        Ok(records)
    }

    async fn read_schemas(&mut self, client: &Client) -> Option<()> {
        let node = client.brokers[client.below(client.brokers.len())];
        for listed in schemas::ask(client, node, "GET", "/schemas", Value::Null).await?.as_array()? {
            let id = listed["id"].as_u64()?;
            let found = schemas::ask(client, node, "GET", &format!("/schemas/ids/{id}"), Value::Null).await?;
            self.facts.insert(Fact::Schema(id), found["schema"].as_str()?.to_owned());
        }
        Some(())
    }

    /// The orders that the exactly-once application has passed without a result.
    pub fn skipped_orders(&self) -> Vec<String> {
        let position = self.facts.get(&Fact::Position).map_or(0, |it| it.parse().expect("an offset"));
        self.orders_without_invoice(position)
    }

    /// The orders and the scheduled records that are still waiting.
    pub fn unfinished(&self) -> Vec<String> {
        let pending = self.facts.keys().filter_map(|fact| match fact {
            Fact::Reminder(key) if !key.starts_with(DISTANT) && !self.deliveries.contains_key(key) => {
                Some(format!("reminder {key} is pending"))
            }
            _ => None,
        });
        pending.chain(self.orders_without_invoice(i64::MAX)).collect()
    }

    fn orders_without_invoice(&self, end: i64) -> Vec<String> {
        let invoices =
            self.facts.iter().filter(|(fact, _)| matches!(fact, Fact::Record { topic: INVOICES, .. }));
        let invoices = BTreeSet::from_iter(invoices.map(|(_, order)| order));
        let first = |offset| Fact::Record { topic: ORDERS, partition: 0, offset };
        let skipped = self.facts.range(first(0)..first(end)).filter(|(_, order)| !invoices.contains(order));
        skipped.map(|(fact, _)| format!("{fact:?} has no invoice")).collect()
    }
}
