//! The traffic of the clients of a broker, and its reports.

use super::acls::AclOperation;
use super::cluster::{ClusterClient, Destination};
use super::error::ClientError;
use bytes::Bytes;
use kafka_protocol::messages::DescribeClusterRequest;
use transport::wire::tagged;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BusyClient {
    pub address: String,
    /// The principal, such as `User:alice`.
    pub user: String,
    pub client_id: String,
    /// Empty if the client does not name it.
    pub software: String,
    /// In a second.
    pub requests: u64,
    /// Bytes in a second.
    pub received: u64,
    /// Bytes in a second.
    pub sent: u64,
}

impl ClusterClient {
    /// The connections with the most bytes in the next second. `None` for brokers that do not tell it, such as Kafka's.
    pub async fn busiest_connections(
        &mut self,
        broker: i32,
        count: u32,
        omits_nodes: bool,
    ) -> Result<Option<Vec<BusyClient>>, ClientError> {
        let count = tagged::encode_numbers([i64::from(count), i64::from(omits_nodes)]);
        let request = DescribeClusterRequest::default().with_unknown_tagged_field(tagged::CLIENTS, count);
        let response = self.call(Destination::Broker(broker), i16::MAX, &request).await?;
        ClientError::check("the clients", response.error_code, response.error_message.as_deref())?;
        let lines = response.unknown_tagged_fields.get(&tagged::CLIENTS);
        Ok(lines.map(|lines| String::from_utf8_lossy(lines).lines().filter_map(BusyClient::parse).collect()))
    }

    /// See [`tagged::ACTIVITY`]. `None` if the broker does not know that field.
    pub async fn activity(&mut self, broker: i32, query: Bytes) -> Result<Option<Bytes>, ClientError> {
        let request = DescribeClusterRequest::default().with_unknown_tagged_field(tagged::ACTIVITY, query);
        let mut response = self.call(Destination::Broker(broker), i16::MAX, &request).await?;
        ClientError::check("the report", response.error_code, response.error_message.as_deref())?;
        Ok(response.unknown_tagged_fields.remove(&tagged::ACTIVITY))
    }

    /// A report of a broker by its name. `None` if it does not have it, such as Kafka's.
    pub async fn report(&mut self, broker: i32, name: &'static str) -> Result<Option<String>, ClientError> {
        self.report_of(Destination::Broker(broker), name).await
    }

    pub async fn report_of(
        &mut self,
        to: Destination,
        name: &'static str,
    ) -> Result<Option<String>, ClientError> {
        self.require_on_cluster(to, AclOperation::Describe).await?;
        let request =
            DescribeClusterRequest::default().with_unknown_tagged_field(tagged::REPORT, name.into());
        let response = self.call(to, i16::MAX, &request).await?;
        ClientError::check("the report", response.error_code, response.error_message.as_deref())?;
        let report = response.unknown_tagged_fields.get(&tagged::REPORT);
        Ok(report.map(|report| String::from_utf8_lossy(report).into_owned()))
    }
}

impl BusyClient {
    fn parse(line: &str) -> Option<BusyClient> {
        let mut fields = line.split('\t');
        let mut number = || fields.next()?.parse().ok();
        let (requests, received, sent) = (number()?, number()?, number()?);
        let mut text = || fields.next().map(str::to_owned);
        Some(BusyClient {
            address: text()?,
            user: text()?,
            client_id: text()?,
            software: text()?,
            requests,
            received,
            sent,
        })
    }
}
