//! Simulated clients of the cluster.

pub mod access;
pub mod admin;
pub mod command;
pub mod committed_reader;
pub mod committer;
pub mod consumer;
pub mod copier;
pub mod expiring_offsets;
pub mod holder;
pub mod job_consumer;
pub mod job_producer;
pub mod job_worker;
pub mod leader_session;
pub mod load;
pub mod lossy;
pub mod member;
pub mod producer;
pub mod profiles;
pub mod queue;
pub mod quiet;
pub mod reminders;
pub mod restorer;
pub mod share_group;
pub mod share_session;
pub mod sqs;
pub mod streams_thread;
pub mod voters;
pub mod wire;

use crate::history::History;
use crate::net::{Machine, address};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{MetadataRequest, TopicName};
use parking_lot::Mutex;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use storage::disk::fault::Rng;
use tokio::sync::watch;
use tokio::time::sleep;
use wire::{Wire, text};

/// Port of the client listener.
pub const PORT: u16 = 9092;
/// Delay before a failed attempt is repeated.
pub const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// Last version that names topics; later ones use topic ids.
const METADATA: i16 = 9;

/// Shared by all clients; a clone shares the same state.
#[derive(Clone)]
pub struct Client {
    pub brokers: Vec<Machine>,
    pub history: History,
    pub rng: Arc<Mutex<Rng>>,
    /// Set by the scenario.
    pub phase: watch::Receiver<Phase>,
    /// The user in whose name the client connects; `None` if the cluster has no users.
    pub user: Option<&'static str>,
}

/// Phase of a scenario, as its clients see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    Work,
    /// Finish outstanding work; begin nothing new.
    Finish,
    /// All nodes serve and all replicas are in sync again.
    Healed,
    /// Read everything once more.
    Verify,
}

impl Client {
    pub fn below(&self, bound: usize) -> usize {
        self.rng.lock().below(bound)
    }

    /// True once all replicas are in sync again.
    pub fn is_healthy(&self) -> bool {
        self.phase() >= Phase::Healed
    }

    pub fn phase(&self) -> Phase {
        *self.phase.borrow()
    }

    /// Sleeps for a random time of up to `longest` ms.
    pub async fn pause(&self, longest: usize) {
        let taken = self.below(longest + 1) as u64;
        sleep(Duration::from_millis(taken)).await;
    }

    pub async fn connect(&self, to: SocketAddr) -> io::Result<Wire> {
        let mut wire = Wire::connect(to).await?;
        if let Some(user) = self.user {
            wire.log_in(&access::plain(user)).await?;
        }
        Ok(wire)
    }

    pub async fn any_broker(&self) -> io::Result<Wire> {
        let broker = self.brokers[self.below(self.brokers.len())];
        self.connect(address(broker, PORT)).await
    }

    /// Connects to the leader of a partition. Leader and epoch are those that one broker knows.
    pub async fn leader(&self, topic: &str, partition: i32) -> io::Result<(Wire, i32)> {
        let mut broker = self.any_broker().await?;
        let topics = vec![MetadataRequestTopic::default().with_name(Some(TopicName(text(topic))))];
        let request = MetadataRequest::default().with_topics(Some(topics));
        let answer = broker.call(METADATA, &request).await?;
        let mut found = answer.topics.iter().flat_map(|topic| &topic.partitions);
        let known = found.find(|known| known.partition_index == partition).ok_or(io::ErrorKind::NotFound)?;
        let leader = known.leader_id;
        let epoch = known.leader_epoch;
        let leads = |broker: &&kafka_protocol::messages::metadata_response::MetadataResponseBroker| {
            broker.node_id == leader
        };
        let found = answer.brokers.iter().find(leads).ok_or(io::ErrorKind::NotFound)?;
        let at = SocketAddr::new(found.host.parse().map_err(io::Error::other)?, found.port as u16);
        Ok((self.connect(at).await?, epoch))
    }

    /// Repeats `attempt` until it succeeds.
    pub async fn until_done<T, F: Future<Output = io::Result<T>>>(&self, attempt: impl Fn() -> F) -> T {
        loop {
            match attempt().await {
                Ok(done) => return done,
                Err(_) => sleep(RETRY_INTERVAL).await,
            }
        }
    }
}
