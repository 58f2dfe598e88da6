//! The state of a node at one scrape. It consists of snapshots that their owners publish, so that no request waits for
//! it.

use super::counters::{CounterState, Counters};
use super::page::{Counted, Measured};
use super::process::ProcessUsage;
use crate::api::{BrokerContext, Node};
use crate::services::lag::group_lag::GroupLags;
use crate::services::queues::ObservedQueue;
use crate::services::queues::fifo::ObservedFifo;
use crate::services::schedules::ObservedSchedule;
use crate::services::schemas::RegistryStatus;
use crate::services::share_groups::share_outcomes::CountedPartitions;
use crate::services::share_groups::share_stats::SharedPartitions;
use common::metrics::{ApiTimes, ConnectionGroup, ConnectionTotals, Durations, TopicCount};
use common::problems::Severity;
use common::quota::WaitingClients;
use common::types::{BrokerId, Wall};
use coordinator::group::census::GroupCounts;
use metadata::MetadataImage;
use metadata::image::{PartitionImage, ReplicaPlacement};
use mirror::ObservedMirror;
use net::ConnectionUsage;
use raft::QuorumStatus;
use replication::partition::changes::PartitionOffsets;
use replication::partition::committer::CommitReport;
use replication::partition::replica::{Replica, TierUsage};
use std::collections::BTreeMap;
use std::sync::Arc;
use storage::dirs::DirHandle;
use tiered::RemoteStore;
use transport::wire::backup::BackupOverview;

/// The state of a node, with its number in Kafka's metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrokerState {
    Recovering = 2,
    Running = 3,
    ShuttingDown = 6,
}

/// A replica on this broker.
#[derive(Debug)]
pub struct HostedPartition {
    pub topic: Arc<str>,
    /// The number of the partition as text.
    number: String,
    pub image: Arc<PartitionImage>,
    pub offsets: PartitionOffsets,
    pub min_insync: usize,
    /// Bytes of the log.
    pub size: u64,
    pub segments: usize,
    pub(crate) producer_ids: usize,
}

/// Facts about the whole cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClusterSummary {
    pub topics: usize,
    /// Deleted topics that can be restored, and their replicas.
    pub deleted_topics: usize,
    pub deleted_replicas: usize,
    pub partitions: usize,
    pub offline_partitions: usize,
    pub imbalanced_partitions: usize,
    pub active_brokers: usize,
    pub fenced_brokers: usize,
}

/// Damage, repairs and scrubbing on this broker. The totals count from the start of the process.
#[derive(Debug, Default)]
pub struct ObservedDamage {
    /// Replicas that are damaged now.
    pub replicas: usize,
    pub findings: u64,
    pub repaired_files: u64,
    pub copied_bytes: u64,
    pub lost_offsets: u64,
    pub scrubbed_bytes: u64,
    pub last_scrub: Option<Wall>,
}

#[derive(Debug)]
pub struct Observation {
    pub node: BrokerId,
    pub state: BrokerState,
    /// Milliseconds since the epoch.
    pub now_ms: i64,
    pub image: Arc<MetadataImage>,
    pub status: QuorumStatus,
    cluster: ClusterSummary,
    pub partitions: Vec<HostedPartition>,
    pub offline_replicas: usize,
    pub damage: ObservedDamage,
    pub log_dirs: Vec<Arc<DirHandle>>,
    pub commits: Vec<(Arc<DirHandle>, CommitReport)>,
    pub cordoned_dirs: Vec<common::types::Uuid>,
    /// Whether partitions have metrics of their own.
    pub shows_partitions: bool,
    pub groups: GroupLags,
    pub group_counts: GroupCounts,
    pub shared: SharedPartitions,
    pub share_outcomes: CountedPartitions,
    /// The schedule topics whose records this broker delivers.
    pub schedules: Vec<ObservedSchedule>,
    /// The queues whose partitions this broker leads.
    pub queues: Vec<ObservedQueue>,
    pub(crate) fifo_queues: Vec<ObservedFifo>,
    pub mirrors: Vec<ObservedMirror>,
    pub tables: Vec<table::ObservedTable>,
    pub schema_registry: Option<RegistryStatus>,
    pub tiered_topics: BTreeMap<Arc<str>, TierUsage>,
    pub object_store: Option<Arc<RemoteStore>>,
    /// `None` unless this broker takes the backups.
    pub backups: Option<BackupOverview>,
    /// The running moves of the balancer, its planned ones, and their bytes to copy.
    pub balancing: (usize, usize, u64),
    /// The number of problems by kind and severity.
    pub problems: BTreeMap<(&'static str, Severity), usize>,
    pub connections: ConnectionUsage,
    pub fetch_sessions: usize,
    /// Clients that exceed a quota.
    pub waiting_clients: Vec<WaitingClients>,
    pub counters: Counters,
    pub process: ProcessUsage,
}

/// The parts of an observation that exist before the node has joined its cluster.
#[derive(Debug)]
pub struct ProcessObservation {
    pub state: BrokerState,
    pub now_ms: i64,
    pub counters: Counters,
    pub process: ProcessUsage,
}

impl HostedPartition {
    /// `None` if the metadata does not have the partition any more.
    fn of(replica: &Replica, image: &MetadataImage) -> Option<HostedPartition> {
        let partition = image.topics.partition(replica.id())?;
        Some(HostedPartition {
            topic: replica.topic().clone(),
            number: replica.id().partition.to_string(),
            image: partition.clone(),
            offsets: replica.published_offsets(),
            min_insync: replica.min_insync().for_replicas(partition.settled_replicas().count()),
            size: replica.size(),
            segments: replica.segment_count(),
            producer_ids: replica.producer_count(),
        })
    }

    pub(crate) fn is_under_replicated(&self) -> bool {
        self.image.isr.len() < self.image.settled_replicas().count()
    }

    pub fn is_under_min_isr(&self) -> bool {
        self.image.isr.len() < self.min_insync
    }

    pub(crate) fn is_at_min_isr(&self) -> bool {
        self.image.isr.len() == self.min_insync
    }
}

impl ClusterSummary {
    fn of(image: &MetadataImage) -> ClusterSummary {
        let partitions = || image.topics.iter().flat_map(|topic| topic.partitions());
        let is_imbalanced = |partition: &&Arc<PartitionImage>| {
            partition.leader.is_some() && partition.leader != partition.replica_brokers().next()
        };
        let active_brokers = image.brokers.alive().count();
        let deleted = image.topics.restorable().flat_map(|deleted| deleted.topic.partitions());
        ClusterSummary {
            topics: image.topics.len(),
            deleted_topics: image.topics.restorable().count(),
            deleted_replicas: deleted.map(|partition| partition.replicas.len()).sum(),
            partitions: image.topics.partition_count(),
            offline_partitions: partitions().filter(|partition| partition.leader.is_none()).count(),
            imbalanced_partitions: partitions().filter(is_imbalanced).count(),
            active_brokers,
            fenced_brokers: image.brokers.iter().count() - active_brokers,
        }
    }
}

impl ObservedDamage {
    fn of(broker: &BrokerContext) -> ObservedDamage {
        let (repairs, scrubber) = (broker.replicas.repairs(), &broker.services.scrubber);
        let totals = repairs.totals();
        ObservedDamage {
            replicas: repairs.damaged().len(),
            findings: totals.detected,
            repaired_files: totals.repaired,
            copied_bytes: totals.copied_bytes,
            lost_offsets: totals.lost_offsets,
            scrubbed_bytes: scrubber.checked_bytes(),
            last_scrub: scrubber.last_pass(),
        }
    }
}

impl Observation {
    /// Partitions have metrics of their own if this broker leads at most `max_partitions`.
    pub fn of(node: Option<&Node>, process: ProcessObservation, max_partitions: usize) -> Observation {
        let image = node.map(|node| node.metadata.image()).unwrap_or_default();
        let status = node.map(|node| node.metadata.status().borrow().clone()).unwrap_or_default();
        let broker: Option<&BrokerContext> = match node {
            Some(Node::Broker(broker)) => Some(broker),
            _ => None,
        };
        let replicas = broker.map_or(vec![], |broker| broker.replicas.all());
        let mut partitions: Vec<_> =
            replicas.iter().filter_map(|replica| HostedPartition::of(replica, &image)).collect();
        partitions.sort_by(|a, b| (&a.topic, a.image.index).cmp(&(&b.topic, b.image.index)));
        Observation {
            node: node.map_or(BrokerId::NONE, |node| node.config.node_id),
            state: process.state,
            now_ms: process.now_ms,
            cluster: if status.is_leader() { ClusterSummary::of(&image) } else { ClusterSummary::default() },
            shows_partitions: partitions.iter().filter(|partition| partition.offsets.leads).count()
                <= max_partitions,
            partitions,
            offline_replicas: broker.map_or(0, |broker| broker.replicas.offline().len()),
            damage: broker.map(ObservedDamage::of).unwrap_or_default(),
            cordoned_dirs: broker.map_or(vec![], |broker| image.brokers.cordoned_dirs(broker.id).to_vec()),
            log_dirs: broker.map_or(vec![], |broker| broker.dirs.all().to_vec()),
            commits: broker.map_or(vec![], |broker| {
                broker.replicas.committers().iter().map(|it| (it.dir().clone(), it.report())).collect()
            }),
            groups: broker.map(|broker| broker.services.group_lags.borrow().clone()).unwrap_or_default(),
            group_counts: broker
                .map(|broker| broker.services.group_counts.borrow().clone())
                .unwrap_or_default(),
            shared: broker
                .map(|broker| broker.services.shared_partitions.borrow().clone())
                .unwrap_or_default(),
            share_outcomes: broker
                .map(|broker| broker.services.share_outcomes.borrow().clone())
                .unwrap_or_default(),
            schedules: broker.map_or(vec![], |broker| broker.services.scheduler.observe()),
            queues: broker.map_or(vec![], |broker| broker.services.queues.observe()),
            fifo_queues: broker.map_or(vec![], |broker| broker.services.queues.observe_fifo()),
            schema_registry: broker.and_then(|broker| broker.services.schemas.status()),
            mirrors: broker.map_or(vec![], |broker| mirror::observe(&broker.services.mirrors)),
            tables: broker.map_or(vec![], |broker| table::observe(&broker.services.tables)),
            balancing: broker.map(|broker| broker.services.balancer.lock().work_left()).unwrap_or_default(),
            object_store: broker.and_then(|broker| broker.services.tiering.store.clone()),
            backups: broker
                .filter(|broker| broker.services.for_backups().takes_backups())
                .and_then(|broker| broker.services.for_backups().backup_overview()),
            tiered_topics: broker.map(|broker| broker.services.broker.tier_usage()).unwrap_or_default(),
            waiting_clients: broker.map_or(vec![], |broker| broker.quotas.waiting()),
            fetch_sessions: broker
                .map_or(0, |broker| broker.fetch_sessions.count() + broker.follower_sessions.count()),
            connections: node.map(|node| node.descriptors.usage()).unwrap_or_default(),
            problems: node.map(|node| node.problems.counts()).unwrap_or_default(),
            counters: process.counters,
            process: process.process,
            image,
            status,
        }
    }

    pub fn is_controller(&self) -> bool {
        self.status.is_leader()
    }

    /// A fact that only the active controller reports, because dashboards add up the nodes.
    pub fn decided(&self, fact: impl Fn(&ClusterSummary) -> usize) -> usize {
        fact(&self.cluster)
    }

    pub fn is_me(&self, replica: &ReplicaPlacement) -> bool {
        replica.broker == self.node
    }

    /// The partitions that this broker leads.
    pub fn led(&self) -> impl Iterator<Item = &HostedPartition> {
        self.partitions.iter().filter(|partition| partition.offsets.leads)
    }

    /// Calls `write` with each partition that this broker leads, and with its labels.
    pub(crate) fn each_led(&self, write: impl FnMut(&HostedPartition, &[&str])) {
        self.each(self.led(), write);
    }

    pub(crate) fn each_replica(&self, write: impl FnMut(&HostedPartition, &[&str])) {
        self.each(self.partitions.iter(), write);
    }

    fn each<'a>(
        &self,
        partitions: impl Iterator<Item = &'a HostedPartition>,
        mut write: impl FnMut(&HostedPartition, &[&str]),
    ) {
        if self.shows_partitions {
            partitions.for_each(|partition| write(partition, &[&partition.topic, &partition.number]));
        }
    }

    /// The count of all topics.
    pub fn traffic(&self, count: TopicCount) -> Counted {
        self.counters.counted(|state| state.traffic.get(count))
    }

    /// Calls `write` with each topic whose count is not 0.
    pub(crate) fn each_topic(&self, count: TopicCount, mut write: impl FnMut(&str, Counted)) {
        for topic in self.counters.now.topics.keys() {
            let of = |state: &CounterState| state.topics.get(topic).map_or(0, |counts| counts.get(count));
            let counted = self.counters.counted(of);
            if counted.total > 0 {
                write(topic, counted);
            }
        }
    }

    /// The time of one stage of the requests to an API.
    pub fn stage(&self, api: &str, stage: fn(&ApiTimes) -> &Durations) -> Measured {
        self.counters.measured(|state| state.apis.get(api).map(|api| stage(&api.times)))
    }

    /// Calls `write` with the name of each listener and one of its counts.
    pub(crate) fn each_listener(
        &self,
        of: fn(&ConnectionTotals) -> u64,
        mut write: impl FnMut(&str, Counted),
    ) {
        for group in self.counters.now.connections.keys() {
            let ConnectionGroup::Listener(name) = group else { continue };
            write(name, self.counters.counted(|state| state.connections.get(group).map_or(0, of)));
        }
    }
}
