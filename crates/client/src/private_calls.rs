//! Drave's private calls for checks of stored data, backups, the balancer, mirrors, tables and the schema registry.

use super::acls::AclOperation;
use super::cluster::{ClusterClient, Destination};
use super::error::ClientError;
use bytes::Bytes;
use common::mirror::{MirrorChangeRequest, MirrorReport, MirrorRequest};
use common::types::{ErrorCode, Uuid};
use kafka_protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};
use placement::report::{BalancerReport, BalancerRequest};
use schema::registry::{RegistryRequest, RegistryResponse};
use serde::de::DeserializeOwned;
use std::time::Duration;
use tokio::time::timeout;
use transport::wire::backup::{BackupOverview, BackupReport, BackupRequest};
use transport::wire::integrity::{CheckReport, IntegrityRequest, IntegrityResponse, UnrepairedDamage};
use transport::wire::queues::QueueRequest;
use transport::wire::tables::{TableListing, TableReport, TableRequest};
use transport::wire::tagged;

/// The overview only adds to the output of a command, so a silent broker must not hold it up.
const OVERVIEW_TIMEOUT: Duration = Duration::from_secs(2);
/// A promotion takes hundreds of round trips to a source that may be on another continent.
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(600);

impl ClusterClient {
    /// Starts or polls a check.
    pub async fn check_report(
        &mut self,
        node: i32,
        request: &IntegrityRequest,
    ) -> Result<CheckReport, ClientError> {
        match self.integrity(node, request).await? {
            IntegrityResponse::Check(report) if report.node == node => Ok(report),
            IntegrityResponse::Check(report) => Err(ClientError::Unreachable {
                address: format!("node {node}"),
                why: format!("node {} responds at its address", report.node),
            }),
            _ => Err(malformed(node)),
        }
    }

    /// Describes or accepts a loss.
    pub async fn leader_damage(
        &mut self,
        leader: i32,
        request: &IntegrityRequest,
    ) -> Result<Option<UnrepairedDamage>, ClientError> {
        match self.integrity(leader, request).await? {
            IntegrityResponse::Loss(damage) => Ok(damage),
            _ => Err(malformed(leader)),
        }
    }

    /// Returns `false` if the clocks of most nodes disagree.
    pub async fn confirm_clock(&mut self, node: i32) -> Result<bool, ClientError> {
        match self.integrity(node, &IntegrityRequest::ConfirmClock).await? {
            IntegrityResponse::ClockConfirmed(is_confirmed) => Ok(is_confirmed),
            _ => Err(malformed(node)),
        }
    }

    /// Returns `false` if no deletions were held back.
    pub async fn confirm_settings(&mut self, node: i32) -> Result<bool, ClientError> {
        match self.integrity(node, &IntegrityRequest::ConfirmSettings).await? {
            IntegrityResponse::SettingsConfirmed(was_held) => Ok(was_held),
            _ => Err(malformed(node)),
        }
    }

    /// Returns the new leader, or `None` if the replica on `node` is in no conflict with its leader.
    pub async fn resolve_conflict(
        &mut self,
        node: i32,
        topic: Uuid,
        partition: i32,
    ) -> Result<Option<i32>, ClientError> {
        match self.integrity(node, &IntegrityRequest::ResolveConflict { topic, partition }).await? {
            IntegrityResponse::ConflictResolved(leader) => Ok(leader),
            _ => Err(malformed(node)),
        }
    }

    async fn integrity(
        &mut self,
        node: i32,
        request: &IntegrityRequest,
    ) -> Result<IntegrityResponse, ClientError> {
        IntegrityResponse::decode(&self.exchange_field(node, tagged::INTEGRITY, request.encode()).await?)
            .ok_or_else(|| malformed(node))
    }

    pub async fn backup_report(
        &mut self,
        node: i32,
        request: &BackupRequest,
    ) -> Result<BackupReport, ClientError> {
        let field = serde_json::to_vec(request).unwrap_or_default().into();
        serde_json::from_slice(&self.exchange_field(node, tagged::BACKUP, field).await?)
            .map_err(|_| malformed(node))
    }

    /// `None` without an object store or the permission, and for Kafka.
    pub async fn backup_overview(&mut self) -> Option<BackupOverview> {
        let first = self.backup_overview_at(Destination::Any).await?;
        let Some(node) = first.ask_broker else { return Some(first) };
        self.backup_overview_at(Destination::Broker(node)).await
    }

    async fn backup_overview_at(&mut self, destination: Destination) -> Option<BackupOverview> {
        let field = serde_json::to_vec(&BackupRequest::Overview).ok()?;
        let request =
            DescribeClusterRequest::default().with_unknown_tagged_field(tagged::BACKUP, field.into());
        let response =
            timeout(OVERVIEW_TIMEOUT, self.call(destination, i16::MAX, &request)).await.ok()?.ok()?;
        serde_json::from_slice(response.unknown_tagged_fields.get(&tagged::BACKUP)?).ok()
    }

    /// Asks the broker that runs the balancer.
    pub async fn balancer(
        &mut self,
        request: Option<BalancerRequest>,
    ) -> Result<BalancerReport, ClientError> {
        self.ask_lowest_broker(tagged::BALANCER, serde_json::to_vec(&request).unwrap_or_default(), None).await
    }

    /// The parts of the report that every broker knows. Empty without the permission, and for Kafka.
    pub async fn stored_balancer_state(&mut self) -> BalancerReport {
        if self.optional().require_on_cluster(Destination::Any, AclOperation::Describe).await.is_err() {
            return BalancerReport::default();
        }
        let request =
            DescribeClusterRequest::default().with_unknown_tagged_field(tagged::BALANCER, "null".into());
        let response = self.call(Destination::Any, i16::MAX, &request).await.unwrap_or_default();
        let field = response.unknown_tagged_fields.get(&tagged::BALANCER);
        field.and_then(|field| serde_json::from_slice(field).ok()).unwrap_or_default()
    }

    /// Asks the broker that supervises the mirrors.
    pub async fn mirror(&mut self, request: &MirrorRequest) -> Result<MirrorReport, ClientError> {
        use MirrorChangeRequest::{Create, Promote, Rejoin};
        let compares = match request {
            MirrorRequest::Change { order, .. } => matches!(**order, Create(_) | Promote(_) | Rejoin(_)),
            request => matches!(request, MirrorRequest::Verify(_)),
        };
        self.require_on_cluster(Destination::Any, AclOperation::Describe).await?;
        let field = serde_json::to_vec(request).unwrap_or_default();
        self.ask_lowest_broker(tagged::MIRROR, field, compares.then_some(COMPARISON_TIMEOUT)).await
    }

    /// Sends all requests at once, to the lowest broker that the last metadata has named.
    pub async fn ask_registry(
        &mut self,
        requests: &[RegistryRequest],
    ) -> Vec<Result<RegistryResponse, ClientError>> {
        let (node, tag) = (self.lowest_broker(), tagged::SCHEMA_REQUEST);
        let mut calls = vec![];
        for request in requests {
            let field = serde_json::to_vec(request).unwrap_or_default();
            calls
                .push((node, DescribeClusterRequest::default().with_unknown_tagged_field(tag, field.into())));
        }
        let responses = self.call_each(i16::MAX, &calls).await.into_iter();
        responses
            .map(|it| serde_json::from_slice(&field_of(it, node, tag)?).map_err(|_| malformed(node)))
            .collect()
    }

    fn lowest_broker(&self) -> i32 {
        self.brokers.keys().next().copied().unwrap_or(self.controller)
    }

    /// The secret with which a SCRAM user signs SQS requests.
    pub async fn sqs_secret(&mut self, user: &str) -> Result<String, ClientError> {
        match self
            .ask_lowest_broker(tagged::SQS_SECRET, serde_json::to_vec(user).unwrap_or_default(), None)
            .await
        {
            Err(ClientError::Unsupported { address, .. }) => {
                Err(ClientError::Unsupported { address, api: "SQS, which needs Drave 0.6.0 or later".into() })
            }
            secret => secret,
        }
    }

    pub async fn tables(&mut self, request: &TableRequest) -> Result<TableListing, ClientError> {
        match self
            .ask_lowest_broker(tagged::TABLE, serde_json::to_vec(request).unwrap_or_default(), None)
            .await
        {
            Err(ClientError::Unsupported { address, .. }) => {
                Err(ClientError::Unsupported { address, api: "tables, which need Drave 0.9.0".into() })
            }
            outcome => outcome,
        }
    }

    /// The tables without their progress, which every broker knows. Empty for Kafka.
    pub async fn known_tables(&mut self) -> Vec<TableReport> {
        let field =
            serde_json::to_vec(&TableRequest::List { name: None, with_progress: false }).unwrap_or_default();
        let request =
            DescribeClusterRequest::default().with_unknown_tagged_field(tagged::TABLE, field.into());
        let response = self.optional().call(Destination::Any, i16::MAX, &request).await.unwrap_or_default();
        let field = response.unknown_tagged_fields.get(&tagged::TABLE);
        field.and_then(|field| serde_json::from_slice::<TableListing>(field).ok()).unwrap_or_default().tables
    }

    pub(crate) async fn change_queue(&mut self, request: &QueueRequest) -> Result<(), ClientError> {
        match self
            .ask_lowest_broker(tagged::QUEUE, serde_json::to_vec(request).unwrap_or_default(), None)
            .await
        {
            Err(ClientError::Unsupported { address, .. }) => Err(ClientError::Unsupported {
                address,
                api: "saving a queue, which needs Drave 0.9.0".into(),
            }),
            outcome => outcome,
        }
    }

    async fn ask_lowest_broker<T: DeserializeOwned>(
        &mut self,
        tag: i32,
        field: Vec<u8>,
        limit: Option<Duration>,
    ) -> Result<T, ClientError> {
        // Updates the brokers that serve clients.
        self.topics(&[]).await?;
        let node = self.lowest_broker();
        if let Some(limit) = limit {
            self.set_next_timeout(node, limit).await?;
        }
        serde_json::from_slice(&self.exchange_field(node, tag, field.into()).await?)
            .map_err(|_| malformed(node))
    }

    async fn exchange_field(&mut self, node: i32, tag: i32, field: Bytes) -> Result<Bytes, ClientError> {
        let request = DescribeClusterRequest::default().with_unknown_tagged_field(tag, field);
        field_of(self.call(Destination::Broker(node), i16::MAX, &request).await, node, tag)
    }
}

fn field_of(
    response: Result<DescribeClusterResponse, ClientError>,
    node: i32,
    tag: i32,
) -> Result<Bytes, ClientError> {
    let unsupported = || ClientError::Unsupported {
        address: format!("node {node}"),
        api: "this command, which needs Drave 0.4.0 or later".into(),
    };
    let response = match response {
        Err(ClientError::Unsupported { .. }) => return Err(unsupported()),
        response => response?,
    };
    let subject = match ErrorCode::from_code(response.error_code) {
        // A controller has ignored the field.
        Some(ErrorCode::MismatchedEndpointType) => return Err(unsupported()),
        Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId) => "the topic".to_owned(),
        _ => format!("node {node}"),
    };
    ClientError::check(&subject, response.error_code, response.error_message.as_deref())?;
    response.unknown_tagged_fields.get(&tag).cloned().ok_or_else(unsupported)
}

fn malformed(node: i32) -> ClientError {
    ClientError::Malformed {
        address: format!("node {node}"),
        api: "DescribeCluster".into(),
        why: "unknown report format".into(),
    }
}
