//! The brokers of a cluster, and the connections to them.

use super::connection::ClientConnection;
use super::error::ClientError;
use super::link::{Connector, HostBroker};
use super::retries::{FAILOVER_TIME, RetryBudget};
use common::types::NamedPartition;
use common::types::{ErrorCode, FetchOrder, PartitionTurn};
use config::{ClientConfig, HostPort};
use futures_util::future::join_all;
use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::metadata_response::MetadataResponseBroker;
use kafka_protocol::messages::{
    BrokerId, DescribeClusterRequest, MetadataRequest, MetadataResponse, UnregisterBrokerRequest,
};
use kafka_protocol::protocol::Request;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use transport::dialer::Dialer;
use transport::tls::CertificateExpiry;
use transport::wire::tagged;

/// The newest version of Metadata that names topics in every case.
pub(super) const METADATA: i16 = 12;
/// First version of DescribeCluster that can include fenced brokers.
const FENCED_SINCE: i16 = 2;

/// Bounds the memory for the responses of [`ClusterClient::in_lanes`].
const MAX_LANES: usize = 64;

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
    /// The connection to the bootstrap broker is busy with a reader or a writer.
    is_bootstrap_taken: bool,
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
        let (connector, first) = ClusterClient::bootstrap(config, true).await?;
        ClusterClient::of(connector, UNKNOWN, first).await
    }

    /// Also takes a controller listener, which then gets all requests.
    pub async fn connect_to_any_listener(config: &ClientConfig) -> Result<ClusterClient, ClientError> {
        let (connector, first) = ClusterClient::bootstrap(config, false).await?;
        if first.versions.contains_key(&MetadataRequest::KEY) {
            return ClusterClient::of(connector, UNKNOWN, first).await;
        }
        let mut client = ClusterClient::without_brokers(connector);
        client.open.insert(UNKNOWN, first);
        Ok(client)
    }

    async fn bootstrap(
        config: &ClientConfig,
        expects_broker: bool,
    ) -> Result<(Connector, ClientConnection), ClientError> {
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
                let opened = if expects_broker {
                    ClientConnection::open_first(&connector, address).await
                } else {
                    ClientConnection::open(&connector, UNKNOWN, address).await
                };
                match opened {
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
        let metadata = first.brokers(METADATA).await?;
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
            is_bootstrap_taken: false,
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

    /// Like [`ClusterClient::fork`], but shares the open connections. While the lane exists, both clients may send only
    /// requests that can be repeated.
    pub fn lane(&mut self) -> ClusterClient {
        self.forget_unusable();
        let mut lane = self.fork();
        for (id, connection) in std::mem::take(&mut self.open) {
            let [own, shared] = connection.split();
            self.open.insert(id, own);
            lane.open.insert(id, shared);
        }
        lane
    }

    /// Does the work for many items at a time, each in a [`ClusterClient::lane`]. Returns the results in order, or the
    /// first error. It begins with few items, so that the later ones share the connections that those open.
    /// The items that run beside a failed one still complete, and their results are dropped.
    pub async fn in_lanes<I, T, E>(
        &mut self,
        items: Vec<I>,
        work: impl AsyncFn(&mut ClusterClient, I) -> Result<T, E>,
    ) -> Result<Vec<T>, E> {
        let (mut items, mut results) = (items.into_iter(), vec![]);
        if let Some(first) = items.next() {
            results.push(work(self, first).await?);
        }
        while items.len() > 0 {
            let count = items.len().min(8 * results.len()).min(MAX_LANES);
            let (mut lanes, mut running) = (Vec::from_iter((0..count).map(|_| self.lane())), vec![]);
            for (lane, item) in lanes.iter_mut().zip(&mut items) {
                running.push(work(lane, item));
            }
            for outcome in join_all(running).await {
                results.push(outcome?);
            }
            for (id, connection) in lanes.into_iter().flat_map(|lane| lane.open) {
                self.open.entry(id).or_insert(connection);
            }
        }
        Ok(results)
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
        self.give_back(
            id,
            matches!(response, Ok(_) | Err(ClientError::Unsupported { .. })).then_some(connection),
        );
        response
    }

    /// Sends each request to its broker without waiting for earlier responses. Returns the outcomes in the same order.
    pub async fn call_each<R: Request>(
        &mut self,
        newest: i16,
        requests: &[(i32, R)],
    ) -> Vec<Result<R::Response, ClientError>> {
        let mut by_broker = BTreeMap::<i32, Vec<(usize, &R)>>::new();
        for (index, (broker, request)) in requests.iter().enumerate() {
            by_broker.entry(*broker).or_default().push((index, request));
        }
        let mut connections = self.take_connections(&Vec::from_iter(by_broker.keys().copied())).await;
        let mut calls = vec![];
        for ((_, connection), requests) in connections.iter_mut().zip(by_broker.into_values()) {
            calls.push(call_all(connection, newest, requests));
        }
        let mut outcomes = Vec::from_iter(join_all(calls).await.into_iter().flatten());
        for (id, connection) in connections {
            self.give_back(id, connection.ok());
        }
        outcomes.sort_by_key(|(index, _)| *index);
        outcomes.into_iter().map(|(_, outcome)| outcome).collect()
    }

    /// Connections that nobody else uses until they are given back. Opens the missing ones at the same time.
    pub(super) async fn take_connections(
        &mut self,
        ids: &[i32],
    ) -> Vec<(i32, Result<ClientConnection, ClientError>)> {
        self.forget_unusable();
        self.is_bootstrap_taken |=
            ids.contains(&self.bootstrap_id) && self.open.contains_key(&self.bootstrap_id);
        let mut taken = vec![];
        for id in ids {
            taken.push((*id, self.open.remove(id)));
        }
        let mut opening = vec![];
        for (id, open) in taken {
            opening.push(self.or_connect(id, open));
        }
        join_all(opening).await
    }

    async fn or_connect(
        &self,
        id: i32,
        open: Option<ClientConnection>,
    ) -> (i32, Result<ClientConnection, ClientError>) {
        let open = match open {
            Some(connection) if connection.is_login_ending() => {
                Box::pin(connection.logged_in_again(&self.connector)).await
            }
            open => open,
        };
        match open {
            Some(connection) => (id, Ok(connection)),
            None => (id, self.connect_to(id).await),
        }
    }

    fn forget_unusable(&mut self) {
        self.open.retain(|id, connection| {
            // Only a broker that the metadata names can be reached again.
            let is_closed = *id != UNKNOWN && connection.is_closed();
            if is_closed {
                self.failed = Some(*id);
            }
            // Without an id, there is no address to which the client could turn if a new login failed.
            !is_closed && !connection.has_been_idle() && !(*id == UNKNOWN && connection.is_login_ending())
        });
    }

    /// Takes a connection without requests in flight, or `None` for one that has failed.
    pub(super) fn give_back(&mut self, id: i32, connection: Option<ClientConnection>) {
        self.is_bootstrap_taken &= id != self.bootstrap_id;
        match connection {
            Some(connection) => _ = self.open.insert(id, connection),
            None => self.failed = Some(id),
        }
    }

    /// The highest version of an API that the next request can use, or -1.
    pub(super) async fn newest_version(&mut self, to: Destination, key: i16) -> Result<i16, ClientError> {
        let (id, connection) = self.take_connection(to).await?;
        let newest = connection.newest_version(key);
        self.open.insert(id, connection);
        Ok(newest)
    }

    pub(super) async fn permits_all(&mut self, to: Destination) -> Result<bool, ClientError> {
        let (id, connection) = self.take_connection(to).await?;
        let permits_all = connection.permits_all;
        self.open.insert(id, connection);
        Ok(permits_all)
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
        let id = self.broker_for(to).await?;
        let open = self.open.remove(&id);
        Ok((id, self.or_connect(id, open).await.1?))
    }

    pub(super) async fn broker_for(&mut self, to: Destination) -> Result<i32, ClientError> {
        self.forget_unusable();
        Ok(match (to, self.connector.host()) {
            (Destination::Broker(id), _) => id,
            // It passes changes on to the controller, and knows them before it responds.
            (_, Some(host)) => host,
            (Destination::Any, None) => self.reachable_broker().await?,
            (Destination::Controller, None) => self.controller,
        })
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
    pub fn certificate_ends(&self) -> impl Iterator<Item = (i32, CertificateExpiry)> {
        let known = self.open.iter().filter(|(id, _)| **id >= 0);
        known.filter_map(|(id, connection)| Some((*id, connection.certificate_end()?)))
    }

    /// A broker with an open connection. Opens one to the first broker that responds if there is none.
    async fn reachable_broker(&mut self) -> Result<i32, ClientError> {
        if std::mem::take(&mut self.is_bootstrap_taken)
            && let Ok(connection) = self.connect_to(self.bootstrap_id).await
        {
            self.open.insert(self.bootstrap_id, connection);
        }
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
        ids.sort_by_key(|id| (self.failed == Some(*id), *id != self.bootstrap_id));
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
}

/// Replaces a connection that fails by its error, which is also that of all later requests.
async fn call_all<R: Request>(
    connection: &mut Result<ClientConnection, ClientError>,
    newest: i16,
    requests: Vec<(usize, &R)>,
) -> Vec<(usize, Result<R::Response, ClientError>)> {
    let mut outcomes = vec![];
    let mut sent = vec![];
    for (index, request) in requests {
        match connection.as_mut().map_err(|error| error.clone()).and_then(|open| open.send(newest, request)) {
            Ok(()) => sent.push(index),
            Err(error) => outcomes.push((index, Err(error))),
        }
    }
    for index in sent {
        let outcome = match connection {
            Ok(open) => open.receive::<R>().await,
            Err(error) => Err(error.clone()),
        };
        if let Err(error) = &outcome {
            *connection = Err(error.clone());
        }
        outcomes.push((index, outcome));
    }
    outcomes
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
