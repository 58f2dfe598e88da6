//! The context of a request: the node that serves it, the client, and the request's header.

use crate::api::audit::record_access;
use crate::api::authorizer::Resource;
use crate::api::fetch::session::{FetchSessionCache, TopicKey};
use crate::api::telemetry::TelemetryQueue;
use crate::services::Services;
use crate::services::access::node_security::NodeSecurity;
use crate::services::transactions::producer_ids::ProducerIdBlock;
use common::audit;
use common::metrics::RequestTimer;
use common::problems::ProblemRegistry;
use common::quota::ClientQuotas;
use common::seam::Clock;
use common::types::{BrokerId, ErrorCode, Mono, Now, TopicPartition};
use config::BrokerConfig;
use host::metadata_wait::MetadataWait;
use metadata::change::Operation;
use metadata::image::{BrokerRegistration, TopicImage};
use metadata::{Metadata, MetadataImage};
use net::DescriptorBudget;
use peer::{MemberAddress, QuorumAdmin};
use replication::partition::replica::Replica;
use replication::partition::table::PartitionTable;
use replication::replica::{IsrProposals, LeaderReachability};
use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use storage::dirs::LogDirs;
use tokio::time::Instant;
use transport::sasl::DelegationTokenKey;
use transport::wire::ClientInfo;
use transport::wire::header::RequestHeader;

/// Returns a report about the process for administrators, by its name. Blocks.
pub type NodeReports = Box<dyn Fn(&str) -> Option<String> + Send + Sync>;

/// The name of the report with the newest log lines except those about user actions.
pub(crate) const FILTERED_LOG: &str = "filtered log";

/// The components that every node has. A node that is only a controller has no others.
#[derive(Clone)]
pub struct ControllerContext {
    pub config: Arc<BrokerConfig>,
    pub metadata: Metadata,
    pub quorum: QuorumAdmin,
    pub quotas: Arc<ClientQuotas>,
    /// Prefer [`ControllerContext::security`].
    pub protections: NodeSecurity,
    /// `None` if there are no delegation tokens.
    pub token_key: Option<Arc<DelegationTokenKey>>,
    pub descriptors: Arc<DescriptorBudget>,
    pub problems: Arc<ProblemRegistry>,
    /// Set once the node serves.
    pub reports: Arc<OnceLock<NodeReports>>,
}

/// The components of a broker. Those of its [`ControllerContext`] are reached through `Deref`.
pub struct BrokerContext {
    pub id: BrokerId,
    pub controller: ControllerContext,
    pub clock: Clock,
    pub replicas: Arc<PartitionTable>,
    pub contact: Arc<LeaderReachability>,
    pub services: Arc<Services>,
    pub dirs: Arc<LogDirs>,
    pub fetch_sessions: FetchSessionCache,
    pub follower_sessions: FetchSessionCache,
    /// ISR changes that leaders on this broker propose to the controller.
    pub isr: IsrProposals,
    pub producer_ids: ProducerIdBlock,
    pub metadata_wait: MetadataWait,
    /// Refreshes that prove the leadership of coordinators.
    pub leader_proof: MetadataWait,
    pub telemetry: TelemetryQueue,
    /// Set for the moments in which this broker sends its clients to others, because it may have been replaced.
    pub is_redirecting: AtomicBool,
}

/// The node that received a request, by the kind of listener.
#[derive(Clone)]
pub enum Node {
    Broker(Arc<BrokerContext>),
    /// A controller's own listener, for tools that use `--bootstrap-controller`.
    Controller(Arc<ControllerContext>),
}

/// A node, as far as every request needs it.
pub trait ServingNode {
    fn controller(&self) -> &ControllerContext;
}

impl ServingNode for Arc<BrokerContext> {
    fn controller(&self) -> &ControllerContext {
        &self.controller
    }
}

impl ServingNode for Node {
    fn controller(&self) -> &ControllerContext {
        self
    }
}

/// The topic that a client named, or the error to return for it.
pub type TopicLookup<'a> = Result<&'a Arc<TopicImage>, ErrorCode>;

/// The context of one request.
#[derive(Clone)]
pub struct Context<N = Arc<BrokerContext>> {
    pub node: N,
    pub peer: Arc<ClientInfo>,
    pub header: RequestHeader,
    pub timer: RequestTimer,
}

/// The fields of a request header that its response needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Envelope {
    pub correlation_id: i32,
    pub version: i16,
}

impl Deref for BrokerContext {
    type Target = ControllerContext;

    fn deref(&self) -> &ControllerContext {
        &self.controller
    }
}

impl Deref for Node {
    type Target = ControllerContext;

    fn deref(&self) -> &ControllerContext {
        match self {
            Node::Broker(broker) => &broker.controller,
            Node::Controller(controller) => controller,
        }
    }
}

impl ControllerContext {
    pub fn new(
        config: Arc<BrokerConfig>,
        metadata: Metadata,
        quorum: QuorumAdmin,
        quotas: Arc<ClientQuotas>,
        security: NodeSecurity,
    ) -> ControllerContext {
        let secret = config.security.delegation_tokens.secret.as_ref();
        let token_key = secret.map(|secret| Arc::new(DelegationTokenKey::new(secret)));
        let (descriptors, problems, reports) = Default::default();
        ControllerContext {
            config,
            metadata,
            quorum,
            quotas,
            protections: security,
            token_key,
            descriptors,
            problems,
            reports,
        }
    }

    pub fn security(&self) -> &NodeSecurity {
        &self.protections
    }

    /// Whether this node knows an active controller that a majority follows.
    pub(crate) fn has_quorum(&self) -> bool {
        let has_leader = self.metadata.status().borrow().leader.is_some();
        has_leader && !self.quorum.leads_without_majority(common::problems::MAX_VOTER_SILENCE)
    }

    /// The name of the listener on which controllers are reached.
    pub(super) fn controller_listener(&self) -> &str {
        self.config.controller_listener_names.first().unwrap_or(&self.config.inter_broker_listener_name)
    }

    /// Whether a client may send private requests to the listeners for clients: the node is only a broker, and the
    /// client is another node. Controllers have listeners of their own for them.
    pub(crate) fn is_peer(&self, client: &ClientInfo) -> bool {
        !self.config.roles.controller && self.is_broker(client)
    }

    /// Whether a client is a broker: it uses a listener for brokers, and may act as one.
    pub fn is_broker(&self, client: &ClientInfo) -> bool {
        self.is_for_brokers(&client.listener) && self.is_node(client)
    }

    /// While a cluster changes `inter.broker.listener.name`, some brokers use the next listener already. A broker
    /// registers the listener that it uses first.
    fn is_for_brokers(&self, listener: &str) -> bool {
        let is_first = |broker: &BrokerRegistration| {
            broker.listeners.first().is_some_and(|first| first.name == listener)
        };
        listener == self.config.inter_broker_listener_name
            || self.metadata.image().brokers.alive().any(|broker| is_first(broker))
    }

    /// All controllers in the quorum by node id, and the node id of the active one, or [`BrokerId::NONE`].
    pub(crate) fn controllers(&self) -> (BTreeMap<BrokerId, MemberAddress>, BrokerId) {
        let status = self.metadata.status().borrow().clone();
        let address = |member: &u64| {
            let known = MemberAddress::parse(status.address(*member)?)?;
            Some(MemberAddress { at: known.at_listener(self.controller_listener()).clone(), ..known })
        };
        // If a node has two directories, the learner is the newer one and replaces the voter.
        let members = status.voters.keys().chain(status.learners.keys());
        let controllers = members.filter_map(address).filter(|address| address.is_controller);
        let leader = status.leader.as_ref().and_then(address).map_or(BrokerId::NONE, |leader| leader.node);
        (controllers.map(|address| (address.node, address)).collect(), leader)
    }
}

impl<N> Context<N> {
    pub fn new(node: N, peer: Arc<ClientInfo>, header: RequestHeader, received: Instant) -> Context<N> {
        let timer = RequestTimer::begin(header.api_key, header.version, received);
        Context { node, peer, header, timer }
    }

    pub fn version(&self) -> i16 {
        self.header.version
    }

    pub fn envelope(&self) -> Envelope {
        Envelope { correlation_id: self.header.correlation_id, version: self.header.version }
    }
}

impl Context<Node> {
    /// `None` on a controller's listener.
    pub(super) fn at_broker(&self) -> Option<Context> {
        let Node::Broker(node) = self.node.clone() else { return None };
        Some(Context { node, peer: self.peer.clone(), header: self.header.clone(), timer: self.timer })
    }

    /// Like [`Context::reconciled`]. A node that is only a controller has no partitions.
    pub async fn reconciled(&self) {
        if let Node::Broker(broker) = &self.node {
            broker.replicas.caught_up(broker.metadata.image().applied.index).await;
        }
    }
}

impl Context {
    /// The context for a parked response. Drops the client id, which is a slice of the request's frame and would keep
    /// it in memory.
    pub fn parked(mut self) -> Context {
        self.header.client_id = None;
        self
    }

    pub fn connected_at(&self) -> Mono {
        self.node.clock.mono_at(self.peer.connected_at)
    }

    pub fn now(&self) -> Now {
        self.node.clock.now()
    }

    pub fn image(&self) -> Arc<MetadataImage> {
        self.node.metadata.image()
    }

    /// Waits until the partitions of this broker match its newest image, so that a client can use them at once.
    pub async fn reconciled(&self) {
        self.node.replicas.caught_up(self.image().applied.index).await;
    }

    /// The topic that a client named, if it may perform `operation` on it. Handlers look up a client's topics only here
    /// and in [`Context::topics`]. Without the right, a client does not learn whether a topic of this name exists.
    pub fn topic<'a>(
        &self,
        image: &'a MetadataImage,
        key: &TopicKey,
        operation: Operation,
    ) -> TopicLookup<'a> {
        let topic = match key {
            TopicKey::Name(name) => {
                self.check_topic(image, name, operation)?;
                image.topics.by_name(name).ok_or(ErrorCode::UnknownTopicOrPartition)?
            }
            TopicKey::Id(id) => {
                let topic = image.topics.by_id(*id).ok_or(ErrorCode::UnknownTopicId)?;
                self.check_topic(image, &topic.name, operation).map(|()| topic)?
            }
        };
        Ok(self.accessed(topic, operation))
    }

    #[inline]
    fn accessed<'a>(&self, topic: &'a Arc<TopicImage>, operation: Operation) -> &'a Arc<TopicImage> {
        if audit::records_access() {
            record_access(self, topic, operation);
        }
        topic
    }

    fn check_topic(&self, image: &MetadataImage, name: &str, operation: Operation) -> Result<(), ErrorCode> {
        if self.permits(image, operation, Resource::Topic(name)) {
            Ok(())
        } else {
            Err(ErrorCode::TopicAuthorizationFailed)
        }
    }

    /// The topics on which a client may perform `operation`, by name, from `first` on.
    pub fn topics<'a>(
        &self,
        image: &'a MetadataImage,
        first: &str,
        operation: Operation,
    ) -> impl Iterator<Item = &'a Arc<TopicImage>> {
        let topics = image.topics.from_name(first);
        topics.filter(move |topic| self.may(image, operation, Resource::Topic(&topic.name)))
    }

    /// Like [`Context::topic`], without the reason if there is none. No denial is logged.
    pub(crate) fn permitted_topic<'a>(
        &self,
        image: &'a MetadataImage,
        key: &TopicKey,
        operation: Operation,
    ) -> Option<&'a Arc<TopicImage>> {
        let topic = match key {
            TopicKey::Name(name) => image.topics.by_name(name)?,
            TopicKey::Id(id) => image.topics.by_id(*id)?,
        };
        self.may(image, operation, Resource::Topic(&topic.name)).then(|| self.accessed(topic, operation))
    }

    /// The topic that a client named, for a hint beside the response.
    pub(crate) fn visible_topic<'a>(
        &self,
        image: &'a MetadataImage,
        key: &TopicKey,
    ) -> Option<&'a Arc<TopicImage>> {
        self.permitted_topic(image, key, Operation::Describe)
    }

    /// This broker's replica of a partition that exists in the metadata.
    pub fn replica(&self, topic: &TopicImage, partition: i32) -> Result<Arc<Replica>, ErrorCode> {
        topic.partition(partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        self.node.replicas.get(TopicPartition { topic: topic.id, partition })
    }
}
