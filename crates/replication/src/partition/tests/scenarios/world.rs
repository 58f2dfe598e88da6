//! The brokers, the controller, and the messages in flight.

use crate::partition::replica::Replica;
use crate::partition::state::{IsrChange, LastFetch};
use crate::partition::table::PartitionTable;
use crate::partition::tests::fetch::Answer;
use crate::partition::tests::{BrokerProcess, NOW};
use common::types::{
    BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, Now, PartitionEpoch, TopicPartition, Uuid,
};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use metadata::MetadataImage;
use metadata::controller::scenarios::World as Controller;
use metadata::controller::{
    AlterPartition, ConfirmReleases, FailedLog, IsrProposal, LogsFailed, RegisterBroker,
};
use metadata::image::PartitionImage;
use std::collections::BTreeMap;
use std::sync::Arc;
use storage::disk::fault::FaultDisk;

pub(super) struct World {
    pub controller: Controller,
    pub now: Now,
    pub brokers: BTreeMap<BrokerId, Broker>,
    /// Pending produce and DeleteRecords requests.
    pub waits: Vec<Wait>,
    pub proposals: Vec<Proposal>,
    /// Proposals delayed beyond their timeout.
    pub delayed: Vec<Proposal>,
    /// The output of the current step.
    pub output: Vec<String>,
}

pub(super) struct Broker {
    pub disk: Arc<FaultDisk>,
    pub life: Option<BrokerProcess>,
    pub lives: u64,
    pub is_metadata_delayed: bool,
    pub delayed_images: Vec<Arc<MetadataImage>>,
    pub image: Arc<MetadataImage>,
    pub answers: Vec<Answer>,
    pub last_fetch: Arc<LastFetch>,
}

impl Broker {
    fn new(id: BrokerId) -> Broker {
        Broker {
            disk: Arc::new(FaultDisk::new(id.0 as u64)),
            life: None,
            lives: 0,
            is_metadata_delayed: false,
            delayed_images: vec![],
            image: Arc::default(),
            answers: vec![],
            last_fetch: Arc::default(),
        }
    }
}

pub(super) struct Wait {
    pub name: String,
    /// The output on success.
    pub done: &'static str,
    pub outcome: BoxFuture<'static, Result<(), ErrorCode>>,
    pub timed_out: Box<dyn Fn() -> ErrorCode>,
}

/// An ISR change proposed by a broker process.
#[derive(Clone)]
pub(super) struct Proposal {
    pub by: BrokerId,
    pub life: u64,
    pub change: IsrChange,
}

fn partition(image: &MetadataImage) -> Option<(TopicPartition, Arc<PartitionImage>)> {
    let topic = image.topics.by_name("orders")?;
    let partition = topic.partition(0)?;
    Some((TopicPartition { topic: topic.id, partition: 0 }, partition.clone()))
}

fn list(brokers: impl IntoIterator<Item = BrokerId>) -> String {
    brokers.into_iter().map(|id| id.to_string()).collect::<Vec<_>>().join(" ")
}

impl World {
    pub fn new() -> World {
        let mut world = World {
            controller: Controller::default(),
            now: NOW,
            brokers: (1..=4).map(BrokerId).map(|id| (id, Broker::new(id))).collect(),
            waits: vec![],
            proposals: vec![],
            delayed: vec![],
            output: vec![],
        };
        // A scenario names any higher minimum with its topic.
        world.controller.run("stored-minimum 1");
        (1..=4).for_each(|id| world.start(BrokerId(id), true));
        world
    }

    pub fn print(&mut self, line: impl Into<String>) {
        self.output.push(line.into());
    }

    /// Runs a step. Returns its output.
    pub fn run(&mut self, line: &str) -> Vec<String> {
        self.step(line);
        self.settle_waits();
        std::mem::take(&mut self.output)
    }

    pub fn broker(&mut self, id: BrokerId) -> &mut Broker {
        self.brokers.get_mut(&id).expect("a broker")
    }

    /// The partition at the controller.
    pub fn decided(&self) -> Arc<PartitionImage> {
        partition(&self.controller.image).expect("a topic").1
    }

    pub fn replica(&self, id: BrokerId) -> Result<Arc<Replica>, ErrorCode> {
        let (at, _) = partition(&self.brokers[&id].image).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        self.brokers[&id].life.as_ref().ok_or(ErrorCode::BrokerNotAvailable)?.table.get(at)
    }

    /// The leader and its epoch in the metadata of broker `id`.
    pub fn leader_of(&self, id: BrokerId) -> Option<(BrokerId, LeaderEpoch)> {
        let (_, partition) = partition(&self.brokers[&id].image)?;
        Some((partition.leader?, partition.leader_epoch))
    }

    pub fn broker_epoch(&self, id: BrokerId) -> BrokerEpoch {
        self.controller.image.brokers.get(id).map_or(BrokerEpoch::NONE, |broker| broker.epoch)
    }

    /// Runs a command in the language of the controller's scenarios, and delivers the new image.
    pub fn command(&mut self, command: &str) {
        let before = partition(&self.controller.image);
        let answer = self.controller.run(command);
        // Prints only errors, whose names are capitalised. The effect of a command is printed below.
        let is_refusal = |line: &&str| {
            line.starts_with('!')
                || line.split(": ").nth(1).is_some_and(|output| output.starts_with(char::is_uppercase))
        };
        if let Some(refused) = answer.lines().filter(|line| !line.starts_with('+')).find(is_refusal) {
            self.print(refused);
        }
        self.decided_since(before);
    }

    fn decided_since(&mut self, before: Option<(TopicPartition, Arc<PartitionImage>)>) {
        let now = partition(&self.controller.image);
        if now != before
            && let Some((_, now)) = now
        {
            let leader = now.leader.map_or("no leader".into(), |leader| format!("leader {leader}"));
            let named = |name: &str, brokers: &[BrokerId]| match brokers {
                [] => String::new(),
                _ => format!(", {name} {}", list(brokers.iter().copied())),
            };
            let isr = named("ISR", &now.isr);
            let elr = named("ELR", &now.elr);
            let moving = named("adding", &now.adding) + &named("removing", &now.removing);
            self.print(format!(
                "epoch {}.{}: {leader}{isr}{elr}{moving}",
                now.leader_epoch, now.partition_epoch
            ));
        }
        self.brokers.keys().copied().collect::<Vec<_>>().into_iter().for_each(|id| self.send_image(id));
    }

    pub fn life(&self, id: BrokerId) -> &BrokerProcess {
        self.brokers[&id].life.as_ref().expect("a running broker")
    }

    pub fn table(&self, id: BrokerId) -> Arc<PartitionTable> {
        self.life(id).table.clone()
    }

    /// Sends the current image to a broker, unless its metadata is delayed.
    fn send_image(&mut self, id: BrokerId) {
        let image = Arc::new(self.controller.image.clone());
        let broker = self.broker(id);
        if broker.is_metadata_delayed {
            broker.delayed_images.push(image);
        } else if broker.life.is_some() {
            self.apply(id, image);
        }
    }

    /// Delivers the next delayed image, or ends the delay.
    pub fn deliver_metadata(&mut self, id: BrokerId, next: bool) {
        let broker = self.broker(id);
        if next {
            let image = broker.delayed_images.remove(0);
            return self.apply(id, image);
        }
        (broker.is_metadata_delayed, broker.delayed_images) = (false, vec![]);
        self.send_image(id);
    }

    fn apply(&mut self, id: BrokerId, image: Arc<MetadataImage>) {
        let now = self.now;
        let broker = self.broker(id);
        broker.image = image.clone();
        let confirmed =
            self.broker(id).life.as_mut().expect("a running broker").reconciler.reconcile(image, now);
        if !confirmed.replicas.is_empty() {
            self.print(format!("{id} deleted its replica"));
            let broker_epoch = self.broker_epoch(id);
            let replicas = confirmed.replicas;
            self.controller.decide(ConfirmReleases { broker: id, broker_epoch, replicas }).unwrap();
        }
    }

    /// Starts and unfences a process of the broker. `is_clean`: the last one was cleanly shut down.
    pub fn start(&mut self, id: BrokerId, is_clean: bool) {
        let before = partition(&self.controller.image);
        let broker = self.broker(id);
        broker.lives += 1;
        broker.life = Some(BrokerProcess::of(id.0, &broker.disk, &["/data"], || {}));
        let directories = vec![Uuid::from_u128(1)];
        let unclean = if is_clean { vec![] } else { directories.clone() };
        let register = RegisterBroker {
            id,
            incarnation: Uuid::new_v4(),
            listeners: vec![],
            rack: None,
            directories,
            features: metadata::features::supported(),
            boot_id: String::new(),
            start: unclean.into(),
            directory_epochs: vec![],
            copied_directories: vec![],
        };
        self.controller.decide(register).unwrap();
        self.send_image(id);
        self.controller.run(&format!("unfence {id}"));
        self.decided_since(before);
    }

    pub fn fail_leader(&mut self) {
        let before = partition(&self.controller.image);
        let (at, decided) = before.clone().expect("a topic");
        let broker = decided.leader.expect("a leader");
        let log = FailedLog {
            topic: at.topic,
            partition: at.partition,
            leader_epoch: decided.leader_epoch,
            waits: false,
        };
        self.controller
            .decide(LogsFailed { broker, broker_epoch: self.broker_epoch(broker), logs: vec![log] })
            .unwrap();
        self.decided_since(before);
    }

    pub fn proposal(&self, by: BrokerId, change: IsrChange) -> Proposal {
        Proposal { by, life: self.brokers[&by].lives, change }
    }

    pub fn propose(&mut self, isr_change: Option<Proposal>) {
        let Some(proposal) = isr_change else { return };
        let members = list(proposal.change.isr.iter().map(|(member, _)| *member));
        self.print(format!("{} proposes {members}", proposal.by));
        self.proposals.push(proposal);
    }

    /// A proposal arrives at the controller. The brokers get the new image before the proposer gets the response.
    pub fn answer_proposal(&mut self, proposal: &Proposal) -> Result<PartitionEpoch, ErrorCode> {
        let before = partition(&self.controller.image);
        let (at, _) = before.clone().expect("a topic");
        let IsrChange { leader_epoch, partition_epoch, isr } = proposal.change.clone();
        let asked =
            IsrProposal { topic: at.topic, partition: at.partition, leader_epoch, partition_epoch, isr };
        let broker = proposal.by;
        let epoch = self.broker_epoch(proposal.by);
        let decided = self.controller.decide(AlterPartition { broker, epoch, partitions: vec![asked] });
        let answer = decided.and_then(|(_, answers)| answers[0]);
        if let Err(code) = answer {
            self.print(format!("{broker} receives {code:?}"));
        }
        self.decided_since(before);
        answer
    }

    fn settle_waits(&mut self) {
        for mut wait in std::mem::take(&mut self.waits) {
            match wait.outcome.as_mut().now_or_never() {
                Some(Ok(())) => self.print(format!("{}: {}", wait.name, wait.done)),
                Some(Err(code)) => self.print(format!("{}: {code:?}", wait.name)),
                None => self.waits.push(wait),
            }
        }
    }
}
