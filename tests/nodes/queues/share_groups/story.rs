//! Lines such as `a fetch orders-0 epoch=1` as requests of the client `a`, and their results as text.
//!
//! The words `group`, `member` and `version` are optional: the group `workers`, the client's name, the newest version.

use crate::fixtures::transaction_requests::Producer;
use crate::support::process::poll;
use crate::support::wire::{Wire, bytes_of, text, timestamp};
use common::testing::Words;
use common::types::ErrorCode;
use kafka_protocol::messages::GroupId;
use std::collections::BTreeMap;
use storage::batch::BatchBuilder;
use storage::compress::Compression;
use uuid::Uuid;

pub const GROUP: &str = "workers";

pub struct Story {
    address: String,
    clients: BTreeMap<String, Wire>,
    topics: BTreeMap<String, Uuid>,
}

/// A request of one client.
pub struct Step<'a> {
    pub words: Words<'a>,
    pub client: &'a str,
    pub wire: &'a mut Wire,
    pub topics: &'a mut BTreeMap<String, Uuid>,
}

impl Story {
    pub fn at(address: &str) -> Story {
        Story { address: address.to_owned(), clients: BTreeMap::new(), topics: BTreeMap::new() }
    }

    pub fn with_topic(mut self, name: &str, id: Uuid) -> Story {
        self.topics.insert(name.to_owned(), id);
        self
    }

    /// All clients connect to this broker.
    pub fn move_to(&mut self, address: &str) {
        self.address = address.to_owned();
        self.clients.clear();
    }

    /// Waits until the broker leads the partitions of all topics.
    pub fn await_leaders(&self) {
        let mut wire = Wire::connect(&self.address);
        let leads = |topic: &String| poll(|| wire.end(topic)).is_some();
        assert!(self.topics.keys().all(leads));
    }

    /// Runs a line. Returns the result, one line for each partition or group.
    pub fn run(&mut self, line: &str) -> Vec<String> {
        let words = Words::of(line);
        let [client, verb] = [0, 1].map(|at| words.0.get(at).copied().expect("a client and a request"));
        if verb == "disconnect" {
            self.clients.remove(client);
            return vec![];
        }
        let wire = self.clients.entry(client.to_owned()).or_insert_with(|| Wire::connect(&self.address));
        let mut step = Step { words, client, wire, topics: &mut self.topics };
        match verb {
            "topic" => step.create_topic(),
            "produce" => step.produce(),
            "commit" => step.transaction(true),
            "abort" => step.transaction(false),
            "join" => step.join(),
            "heartbeat" => step.heartbeat(),
            "fetch" => step.fetch(),
            "acknowledge" => step.acknowledge(),
            "coordinator" => step.find_coordinator(),
            "describe" => step.describe(),
            "list" => step.list(),
            "offsets" => step.offsets(),
            "alter" => step.alter(),
            "delete-offsets" => step.delete_offsets(),
            "delete" => step.delete(),
            "set" => step.set(),
            "settings" => step.settings(),
            _ => panic!("{line}"),
        }
    }
}

impl Step<'_> {
    pub fn group(&self) -> GroupId {
        GroupId(text(self.words.text("group").unwrap_or_else(|| GROUP.to_owned())))
    }

    pub fn member(&self) -> String {
        self.words.text("member").unwrap_or_else(|| self.client.to_owned())
    }

    pub fn version(&self, newest: i16) -> i16 {
        self.words.number("version").unwrap_or(newest)
    }

    /// The words without `=`: topics, partitions or groups.
    pub fn names(&self) -> Vec<String> {
        let words = self.words.0.iter().enumerate().skip(2).filter(|(_, word)| !word.contains('='));
        words.map(|(at, _)| self.words.name(at)).collect()
    }

    /// Topics have an id that does not exist until the story creates them.
    pub fn id(&self, topic: &str) -> Uuid {
        self.topics.get(topic).copied().unwrap_or(Uuid::from_u128(0xab5e27))
    }

    pub fn name(&self, id: Uuid) -> String {
        let found = self.topics.iter().find(|(_, known)| **known == id);
        found.map_or_else(|| "unknown".to_owned(), |(name, _)| name.clone())
    }

    fn create_topic(&mut self) -> Vec<String> {
        let name = self.words.name(2);
        let id = self.wire.create_topic(&name, self.words.number("partitions").unwrap_or(1));
        let elected = poll(|| self.wire.end(&name));
        assert_eq!(elected, Some(0));
        self.topics.insert(name, id);
        vec![]
    }

    /// Batches with the given numbers of records, such as `orders-0 3 1`.
    fn produce(&mut self) -> Vec<String> {
        let names = self.names();
        let (topic, partition) = place(&names[0]);
        for records in &names[1..] {
            let mut batch = BatchBuilder::new(Compression::NONE);
            (0..records.parse().unwrap())
                .for_each(|_| batch.push(timestamp(), Some(b"key"), Some(b"value"), &[]));
            self.wire.produce(topic, partition, bytes_of(&batch.finish().unwrap())).unwrap();
        }
        vec![]
    }

    /// Commits or aborts a transaction with one record, and waits for its marker.
    fn transaction(&mut self, committed: bool) -> Vec<String> {
        let topic = self.words.name(2);
        let end = self.wire.end(&topic).expect("a leader");
        // With an id of its own, it need not wait until the previous transaction has ended.
        let mut producer = Producer::start(self.wire, &format!("{topic}-{end}"));
        assert_eq!((producer.produce(12, &topic, 0), producer.end(5, committed)), (0, 0));
        let marked = poll(|| self.wire.end(&topic).filter(|now| *now == end + 2));
        marked.expect("a marker");
        vec![]
    }
}

/// The topic and the number of a partition such as `orders-0`.
pub fn place(partition: &str) -> (&str, i32) {
    let (topic, partition) = partition.rsplit_once('-').expect("a partition");
    (topic, partition.parse().expect("a number"))
}

pub fn outcome(code: i16) -> String {
    match ErrorCode::from_code(code) {
        Some(error) => format!("{error:?}"),
        None if code == 0 => "done".to_owned(),
        None => format!("error {code}"),
    }
}
