//! The brokers of a cluster, and its topics.

use super::acls::{AclOperation, AclTarget};
use super::connection::ClientConnection;
use super::error::ClientError;
use super::link::{Connector, HostBroker};
use super::retries::{FAILOVER_TIME, RetryBudget};
use common::types::NamedPartition;
use common::types::{ErrorCode, FetchOrder, PartitionTurn, Wall};
use config::{ClientConfig, HostPort};
use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{
    BrokerId, DescribeClusterRequest, MetadataRequest, MetadataResponse, TopicName, UnregisterBrokerRequest,
};
use kafka_protocol::protocol::{Request, StrBytes};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use transport::dialer::Dialer;
use transport::wire::tagged;

/// The newest version of Metadata that names topics in every case.
pub(super) const METADATA: i16 = 12;
/// First version of DescribeCluster that can include fenced brokers.
const FENCED_SINCE: i16 = 2;

/// Stands for a broker of which only the address is known.
const UNKNOWN: i32 = -1;

/// The broker that should get a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Destination {
    Any,
    Controller,
    Broker(i32),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterBroker {
    pub id: i32,
    pub address: HostPort,
    pub rack: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterTopic {
    pub name: String,
    pub id: uuid::Uuid,
    pub is_internal: bool,
    pub partitions: Vec<ClusterPartition>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterPartition {
    pub index: i32,
    /// `None` if the partition is offline.
    pub leader: Option<i32>,
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
}

#[derive(Debug)]
pub struct ClusterClient {
    /// The broker that the user has named.
    bootstrap_id: i32,
    connector: Connector,
    /// By broker id.
    open: BTreeMap<i32, ClientConnection>,
    /// The bootstrap address, if no broker advertises it. The advertised addresses may be for another network then.
    unadvertised_bootstrap: Option<HostPort>,
    /// In a fork: the broker that has responded to its parent, with the address that was used.
    responder: Option<(i32, HostPort)>,
    /// The broker whose connection has failed last. It may be cut off, and have outdated metadata.
    failed: Option<i32>,
    pub brokers: BTreeMap<i32, ClusterBroker>,
    pub controller: i32,
    pub cluster_id: String,
    pub(super) fetch_order: FetchOrder,
    pub(super) turns: BTreeMap<NamedPartition, PartitionTurn>,
    /// See [`ClusterClient::optional`].
    pub(super) is_optional: bool,
}

impl ClusterClient {
    /// Connects to the first address that responds.
    pub async fn connect(config: &ClientConfig) -> Result<ClusterClient, ClientError> {
        let (connector, first) = ClusterClient::bootstrap(config).await?;
        ClusterClient::of(connector, UNKNOWN, first).await
    }

    /// Also takes a controller listener, which then gets all requests.
    pub async fn connect_to_any_listener(config: &ClientConfig) -> Result<ClusterClient, ClientError> {
        let (connector, first) = ClusterClient::bootstrap(config).await?;
        if first.versions.contains_key(&MetadataRequest::KEY) {
            return ClusterClient::of(connector, UNKNOWN, first).await;
        }
        let mut client = ClusterClient::without_brokers(connector);
        client.open.insert(UNKNOWN, first);
        Ok(client)
    }

    async fn bootstrap(config: &ClientConfig) -> Result<(Connector, ClientConnection), ClientError> {
        let dialer = Dialer::new(&config.security)
            .map_err(|error| ClientError::Login { address: "any broker".into(), why: error.to_string() })?;
        let connector = Connector::Network(dialer.clone());
        let mut last = None;
        for is_repeated in [false, true] {
            // The tickets end with the dialer, so a later call would wait for a slow KDC in vain again.
            if is_repeated && !dialer.await_late_ticket().await {
                break;
            }
            for address in &config.bootstrap {
                match ClientConnection::open(&connector, UNKNOWN, address).await {
                    Ok(first) => return Ok((connector, first)),
                    Err(error) => last = Some(error),
                }
            }
        }
        Err(last.unwrap_or(ClientError::Unreachable {
            address: "the cluster".into(),
            why: "no bootstrap address was specified".into(),
        }))
    }

    /// A client that a broker runs within its process.
    pub async fn within(host: Arc<dyn HostBroker>) -> Result<ClusterClient, ClientError> {
        let id = host.id();
        let connector = Connector::Process(host);
        // The address is only for messages.
        let address = HostPort { host: "this node".into(), port: 0 };
        let first = ClientConnection::open(&connector, id, &address).await?;
        ClusterClient::of(connector, id, first).await
    }

    pub(super) fn is_within_broker(&self) -> bool {
        self.connector.host().is_some()
    }

    /// `id` is that of the first broker, if it is known.
    async fn of(
        connector: Connector,
        id: i32,
        mut first: ClientConnection,
    ) -> Result<ClusterClient, ClientError> {
        let metadata = first.call(METADATA, &MetadataRequest::default().with_topics(Some(vec![]))).await?;
        let mut client = ClusterClient::without_brokers(connector);
        client.update(&metadata);
        let own =
            client.brokers.values().find(|broker| broker.address == first.address).map(|broker| broker.id);
        let id = own.unwrap_or(id);
        client.unadvertised_bootstrap = (id == UNKNOWN).then(|| first.address.clone());
        client.bootstrap_id = id;
        client.open.insert(id, first);
        Ok(client)
    }

    fn without_brokers(connector: Connector) -> ClusterClient {
        ClusterClient {
            connector,
            open: BTreeMap::new(),
            bootstrap_id: UNKNOWN,
            unadvertised_bootstrap: None,
            responder: None,
            failed: None,
            brokers: BTreeMap::new(),
            controller: UNKNOWN,
            cluster_id: String::new(),
            fetch_order: FetchOrder::default(),
            turns: BTreeMap::new(),
            is_optional: false,
        }
    }

    /// A client of the same cluster with connections of its own, for requests in parallel.
    pub fn fork(&self) -> ClusterClient {
        let open = self.open.get_key_value(&self.bootstrap_id).or_else(|| self.open.iter().next());
        let responder = open.map(|(id, connection)| (*id, connection.address.clone()));
        ClusterClient {
            unadvertised_bootstrap: self.unadvertised_bootstrap.clone(),
            responder: responder.or_else(|| self.responder.clone()),
            bootstrap_id: self.bootstrap_id,
            brokers: self.brokers.clone(),
            controller: self.controller,
            cluster_id: self.cluster_id.clone(),
            is_optional: self.is_optional,
            ..ClusterClient::without_brokers(self.connector.clone())
        }
    }

    /// Opens the connection to a broker. An error is that of the address alone.
    pub async fn reach(&mut self, broker: &ClusterBroker) -> Result<(), ClientError> {
        self.open
            .insert(broker.id, ClientConnection::open(&self.connector, broker.id, &broker.address).await?);
        Ok(())
    }

    pub(super) fn update(&mut self, metadata: &MetadataResponse) {
        self.brokers =
            metadata.brokers.iter().map(ClusterBroker::of).map(|broker| (broker.id, broker)).collect();
        self.controller = metadata.controller_id.0;
        self.cluster_id = metadata.cluster_id.as_ref().map(ToString::to_string).unwrap_or_default();
    }

    /// Registered brokers that do not serve clients, because they are starting, stopped or unreachable. None if the
    /// cluster is older than KIP-1073 and cannot list them.
    pub async fn fenced_brokers(&mut self) -> Result<Vec<ClusterBroker>, ClientError> {
        let request = DescribeClusterRequest::default().with_include_fenced_brokers(true);
        let response = match self.call(Destination::Any, FENCED_SINCE, &request).await {
            Err(ClientError::Unsupported { .. }) => return Ok(vec![]),
            response => response?,
        };
        ClientError::check("the cluster", response.error_code, response.error_message.as_deref())?;
        let fenced = response.brokers.into_iter().filter(|broker| broker.is_fenced);
        let broker = |broker: DescribeClusterBroker| ClusterBroker {
            id: broker.broker_id.0,
            address: HostPort { host: broker.host.to_string(), port: broker.port as u16 },
            rack: broker.rack.map(|rack| rack.to_string()),
        };
        Ok(fenced.map(broker).collect())
    }

    /// Describes the node at a broker's address, if it is not that broker. Kafka reports only its cluster id.
    pub async fn other_node_at(&mut self, broker: i32) -> Result<Option<String>, ClientError> {
        let request =
            DescribeClusterRequest::default().with_unknown_tagged_field(tagged::NODE_ID, Default::default());
        let response = match self.call(Destination::Broker(broker), i16::MAX, &request).await {
            Err(ClientError::Unsupported { .. }) => return Ok(None),
            response => response?,
        };
        let other = if response.error_code == 0 && response.cluster_id.as_str() != self.cluster_id {
            Some("a node of another cluster".to_owned())
        } else {
            let id = response.unknown_tagged_fields.get(&tagged::NODE_ID);
            let id = id.and_then(|id| tagged::decode_numbers(id).next());
            id.filter(|id| *id != i64::from(broker)).map(|id| format!("node {id}"))
        };
        if other.is_some() {
            // Requests for any broker must not use this connection.
            self.open.remove(&broker);
        }
        Ok(other)
    }

    /// Forgets a broker that was stopped. If it runs, it ends.
    pub async fn unregister(&mut self, id: i32) -> Result<(), ClientError> {
        let request = UnregisterBrokerRequest::default().with_broker_id(BrokerId(id));
        let response = self.call(Destination::Controller, i16::MAX, &request).await?;
        ClientError::check(&format!("broker {id}"), response.error_code, response.error_message.as_deref())
    }

    /// Forgets a stopped controller that is no voter.
    pub async fn unregister_controller(&mut self, id: i32) -> Result<(), ClientError> {
        let request = transport::messages::UnregisterControllerRequest::default().with_controller_id(id);
        let response = self.call(Destination::Controller, i16::MAX, &request).await?;
        ClientError::check(
            &format!("controller {id}"),
            response.error_code,
            response.error_message.as_deref(),
        )
    }

    /// Sends a request with `newest` as its highest version. A connection that fails is not used again.
    pub async fn call<R: Request>(
        &mut self,
        to: Destination,
        newest: i16,
        request: &R,
    ) -> Result<R::Response, ClientError> {
        let (id, mut connection) = self.take_connection(to).await?;
        let response = connection.call(newest, request).await;
        if matches!(response, Ok(_) | Err(ClientError::Unsupported { .. })) {
            self.open.insert(id, connection);
        } else {
            self.failed = Some(id);
        }
        response
    }

    /// The highest version of an API that the next request can use, or -1.
    pub(super) async fn newest_version(&mut self, to: Destination, key: i16) -> Result<i16, ClientError> {
        let (id, connection) = self.take_connection(to).await?;
        let newest = connection.versions.get(&key).map_or(-1, |(_, newest)| *newest);
        self.open.insert(id, connection);
        Ok(newest)
    }

    /// Sets the time that the next request to this broker may take.
    pub(super) async fn set_next_timeout(&mut self, node: i32, limit: Duration) -> Result<(), ClientError> {
        let (id, mut connection) = self.take_connection(Destination::Broker(node)).await?;
        connection.next_timeout = Some(limit);
        self.open.insert(id, connection);
        Ok(())
    }

    /// A connection for one request, with the id of its broker.
    async fn take_connection(&mut self, to: Destination) -> Result<(i32, ClientConnection), ClientError> {
        self.open.retain(|_, connection| !connection.is_stale());
        let id = match (to, self.connector.host()) {
            (Destination::Broker(id), _) => id,
            // It passes changes on to the controller, and knows them before it responds.
            (_, Some(host)) => host,
            (Destination::Any, None) => self.reachable_broker().await?,
            (Destination::Controller, None) => self.controller,
        };
        match self.open.remove(&id) {
            Some(connection) => Ok((id, connection)),
            None => Ok((id, self.connect_to(id).await?)),
        }
    }

    /// Repeats an attempt while a leader or coordinator is moving.
    pub async fn retry<T>(
        &mut self,
        attempt: impl AsyncFn(&mut ClusterClient) -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        self.retry_if(ClientError::is_transient, attempt).await
    }

    /// Repeats an attempt also while the broker does not know a topic yet that was just created.
    pub async fn retry_for_new_topic<T>(
        &mut self,
        attempt: impl AsyncFn(&mut ClusterClient) -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        let is_new = |error: &ClientError| error.code() == Some(ErrorCode::UnknownTopicOrPartition);
        self.retry_if(|error| error.is_transient() || is_new(error), attempt).await
    }

    async fn retry_if<T>(
        &mut self,
        can_pass: impl Fn(&ClientError) -> bool,
        attempt: impl AsyncFn(&mut ClusterClient) -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        let mut budget = RetryBudget::new(FAILOVER_TIME);
        loop {
            match attempt(self).await {
                Err(error) if budget.allows_retry() && can_pass(&error) => budget.wait().await,
                outcome => return outcome,
            }
        }
    }

    /// The lowest and the highest version of each API that a broker supports, by API key.
    pub async fn api_versions(&mut self, broker: i32) -> Result<BTreeMap<i16, (i16, i16)>, ClientError> {
        Ok(self.connect_to(broker).await?.versions)
    }

    /// The end of the certificate of each broker with an open connection, by id.
    pub fn certificate_ends(&self) -> impl Iterator<Item = (i32, Wall)> {
        let known = self.open.iter().filter(|(id, _)| **id >= 0);
        known.filter_map(|(id, connection)| Some((*id, connection.certificate_end()?)))
    }

    /// A broker with an open connection. Opens one to the first broker that responds if there is none.
    async fn reachable_broker(&mut self) -> Result<i32, ClientError> {
        // Another open connection may lead to a fenced broker, whose metadata is stale.
        if self.open.contains_key(&self.bootstrap_id) {
            return Ok(self.bootstrap_id);
        }
        if let Some(id) = self.open.keys().next() {
            return Ok(*id);
        }
        if let Some((id, address)) = &self.responder
            && self.failed != Some(*id)
            && let Ok(connection) = ClientConnection::open(&self.connector, *id, address).await
        {
            self.open.insert(*id, connection);
            return Ok(*id);
        }
        let mut outcome = Ok(-1);
        let mut ids = Vec::from_iter(self.brokers.keys().copied());
        ids.sort_by_key(|id| self.failed == Some(*id));
        for id in ids {
            match self.connect_to(id).await {
                Ok(connection) => {
                    self.open.insert(id, connection);
                    return Ok(id);
                }
                Err(error) => outcome = Err(error),
            }
        }
        outcome
    }

    async fn connect_to(&self, id: i32) -> Result<ClientConnection, ClientError> {
        match self.brokers.get(&id) {
            Some(broker) => {
                let opened = ClientConnection::open(&self.connector, id, &broker.address).await;
                opened.map_err(|error| match &self.unadvertised_bootstrap {
                    Some(bootstrap) => error.advertised_by(id, bootstrap),
                    None => error,
                })
            }
            None => Err(ClientError::Unreachable {
                address: format!("broker {id}"),
                why: "it is not in the cluster metadata".into(),
            }),
        }
    }

    /// These topics, in the given order. Fails for the first that does not exist.
    pub async fn topics(&mut self, names: &[String]) -> Result<Vec<ClusterTopic>, ClientError> {
        let wanted = |name: &String| {
            MetadataRequestTopic::default().with_name(Some(TopicName(StrBytes::from_string(name.clone()))))
        };
        self.require(AclOperation::Describe, AclTarget::Topic, names).await?;
        let mut topics = self.describe(Some(names.iter().map(wanted).collect())).await?;
        let mut in_order = vec![];
        for name in names {
            let at =
                topics.iter().position(|topic| topic.name.as_ref().is_some_and(|found| **found == **name));
            let topic = at.map(|at| topics.swap_remove(at)).unwrap_or_default();
            let code =
                if at.is_some() { topic.error_code } else { ErrorCode::UnknownTopicOrPartition.code() };
            ClientError::check(&format!("topic {name}"), code, None)?;
            in_order.push(ClusterTopic::of(&topic));
        }
        Ok(in_order)
    }

    /// The leader of a partition, also of a new one.
    pub async fn leader(&mut self, place: &NamedPartition) -> Result<i32, ClientError> {
        self.retry_for_new_topic(async |client| {
            let topics = client.topics(std::slice::from_ref(&place.0)).await?;
            let partitions = topics.iter().flat_map(|topic| &topic.partitions);
            let found = partitions.into_iter().find(|partition| partition.index == place.1);
            found.and_then(|partition| partition.leader).ok_or_else(|| no_leader(place))
        })
        .await
    }

    /// The partitions with their leaders of now, instead of earlier ones.
    pub(super) async fn with_current_leaders(
        &mut self,
        partitions: &[(NamedPartition, i32)],
    ) -> Result<Vec<(NamedPartition, i32)>, ClientError> {
        let names: BTreeSet<&String> = partitions.iter().map(|((topic, _), _)| topic).collect();
        let topics = self.topics(&names.into_iter().cloned().collect::<Vec<_>>()).await?;
        let leaders: BTreeMap<NamedPartition, i32> =
            topics.iter().flat_map(ClusterTopic::known_leaders).collect();
        let current = |(place, _): &(NamedPartition, i32)| {
            let leader = leaders.get(place).ok_or_else(|| no_leader(place))?;
            Ok((place.clone(), *leader))
        };
        partitions.iter().map(current).collect()
    }

    /// Creates missing topics, if the brokers create topics by their use. Waits until they exist.
    pub async fn create_by_use(&mut self, names: &[String]) -> Result<(), ClientError> {
        let wanted = |name: &String| {
            MetadataRequestTopic::default().with_name(Some(TopicName(StrBytes::from_string(name.clone()))))
        };
        let request = MetadataRequest::default().with_topics(Some(names.iter().map(wanted).collect()));
        let created = self
            .retry(async |client| {
                let response = client.call(Destination::Any, METADATA, &request).await?;
                response.topics.iter().try_for_each(|topic| {
                    let name = topic.name.as_ref().map(|name| name.to_string()).unwrap_or_default();
                    // The first response for a topic that is being created.
                    let is_new = topic.error_code == ErrorCode::UnknownTopicOrPartition.code();
                    let code = if is_new { ErrorCode::LeaderNotAvailable.code() } else { topic.error_code };
                    ClientError::check(&format!("topic {name}"), code, None)
                })
            })
            .await;
        match created {
            // The brokers do not create topics.
            Err(error) if error.is_transient() => self.topics(names).await.map(drop),
            Err(error) if error.code() == Some(ErrorCode::InvalidTopicException) => {
                for name in names {
                    crate::topics::check_name(self, name).await?;
                }
                Err(error)
            }
            created => created,
        }
    }

    /// All topics that the user may see, by name.
    pub async fn all_topics(&mut self) -> Result<Vec<ClusterTopic>, ClientError> {
        let topics = self.describe(None).await?;
        let mut topics: Vec<ClusterTopic> =
            topics.iter().filter(|topic| topic.error_code == 0).map(ClusterTopic::of).collect();
        topics.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(topics)
    }

    async fn describe(
        &mut self,
        topics: Option<Vec<MetadataRequestTopic>>,
    ) -> Result<Vec<MetadataResponseTopic>, ClientError> {
        let request = MetadataRequest::default().with_topics(topics).with_allow_auto_topic_creation(false);
        let response = self.call(Destination::Any, METADATA, &request).await?;
        self.update(&response);
        Ok(response.topics)
    }
}

impl ClusterBroker {
    fn of(broker: &MetadataResponseBroker) -> ClusterBroker {
        ClusterBroker {
            id: broker.node_id.0,
            address: HostPort { host: broker.host.to_string(), port: broker.port as u16 },
            rack: broker.rack.as_ref().map(ToString::to_string),
        }
    }
}

impl ClusterPartition {
    fn of(partition: &MetadataResponsePartition) -> ClusterPartition {
        let ids = |brokers: &[BrokerId]| brokers.iter().map(|id| id.0).collect();
        ClusterPartition {
            index: partition.partition_index,
            leader: Some(partition.leader_id.0).filter(|leader| *leader >= 0),
            replicas: ids(&partition.replica_nodes),
            isr: ids(&partition.isr_nodes),
        }
    }
}

impl ClusterTopic {
    fn of(topic: &MetadataResponseTopic) -> ClusterTopic {
        let mut partitions: Vec<ClusterPartition> =
            topic.partitions.iter().map(ClusterPartition::of).collect();
        partitions.sort_by_key(|partition| partition.index);
        ClusterTopic {
            name: topic.name.as_ref().map(|name| name.to_string()).unwrap_or_default(),
            id: topic.topic_id,
            is_internal: topic.is_internal,
            partitions,
        }
    }

    /// The leaders of the partitions that are not offline.
    pub fn known_leaders(&self) -> impl Iterator<Item = (NamedPartition, i32)> {
        let leader = move |partition: &ClusterPartition| {
            Some(((self.name.clone(), partition.index), partition.leader?))
        };
        self.partitions.iter().filter_map(leader)
    }

    /// The leaders of the partitions. Fails if one is offline.
    pub fn leaders(&self) -> Result<Vec<(NamedPartition, i32)>, ClientError> {
        self.leaders_of(|_| true)
    }

    /// The leaders of the selected partitions. Fails only if one of these is offline.
    pub fn leaders_of(
        &self,
        is_selected: impl Fn(i32) -> bool,
    ) -> Result<Vec<(NamedPartition, i32)>, ClientError> {
        let leader = |partition: &ClusterPartition| match partition.leader {
            Some(leader) => Ok(((self.name.clone(), partition.index), leader)),
            None => Err(no_leader(&(self.name.clone(), partition.index))),
        };
        self.partitions.iter().filter(|partition| is_selected(partition.index)).map(leader).collect()
    }
}

fn no_leader((topic, index): &NamedPartition) -> ClientError {
    ClientError::Refused {
        subject: format!("partition {topic}-{index}"),
        code: ErrorCode::LeaderNotAvailable,
        why: "it has no leader, because its replicas are offline".into(),
    }
}

#[cfg(test)]
mod tests {
    use crate::scripted_broker::client_of;

    #[tokio::test]
    async fn a_connection_to_a_broker_with_a_lower_id_does_not_replace_the_bootstrap_broker() {
        let mut client = client_of(|_| None).await;
        let other = client_of(|_| None).await.open.remove(&1).unwrap();
        client.open.insert(0, other);
        assert_eq!(client.reachable_broker().await.unwrap(), 1);
        client.open.remove(&1);
        assert_eq!(client.reachable_broker().await.unwrap(), 0);
    }
}
