//! Checks of stored data, and the acceptance of lost records. Only Drave has them.

use super::cluster::{ClusterClient, Destination};
use super::error::ClientError;
use common::types::ErrorCode;
use kafka_protocol::messages::DescribeClusterRequest;
use transport::wire::integrity::{CheckReport, IntegrityRequest, IntegrityResponse, UnrepairedDamage};
use transport::wire::tagged;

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
            IntegrityResponse::Loss(_) => Err(malformed(node)),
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
            IntegrityResponse::Check(_) => Err(malformed(leader)),
        }
    }

    async fn integrity(
        &mut self,
        node: i32,
        request: &IntegrityRequest,
    ) -> Result<IntegrityResponse, ClientError> {
        let unsupported = || ClientError::Unsupported {
            address: format!("node {node}"),
            api: "this command, which needs Drave 0.4.0 or later".into(),
        };
        let request =
            DescribeClusterRequest::default().with_unknown_tagged_field(tagged::INTEGRITY, request.encode());
        let response = match self.call(Destination::Broker(node), i16::MAX, &request).await {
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
        let field = response.unknown_tagged_fields.get(&tagged::INTEGRITY).ok_or_else(unsupported)?;
        IntegrityResponse::decode(field).ok_or_else(|| malformed(node))
    }
}

fn malformed(node: i32) -> ClientError {
    ClientError::Malformed {
        address: format!("node {node}"),
        api: "DescribeCluster".into(),
        why: "unknown report format".into(),
    }
}
