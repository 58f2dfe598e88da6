//! Calls to the leader of a partition, which may be this broker.

use super::broker_connector::BrokerConnector;
use super::peer_client::{LateDelivery, PeerUnreachable};
use bytes::Bytes;
use common::types::BrokerId;
use metadata::{Metadata, MetadataImage};
use std::sync::Arc;
use std::time::Duration;

pub struct LeaderClient {
    me: BrokerId,
    metadata: Metadata,
    brokers: Arc<BrokerConnector>,
}

pub enum LeaderRoute<'a, F> {
    /// The caller uses the component on this broker directly.
    Local,
    Remote(RemoteLeader<'a, F>),
}

pub struct RemoteLeader<'a, F> {
    pub id: BrokerId,
    client: &'a LeaderClient,
    leader_of: F,
}

/// A call without a usable response. The request may have taken effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LeaderCallError {
    #[error("broker {0} is not registered")]
    Unregistered(BrokerId),
    #[error("broker {0} no longer leads the partition")]
    Replaced(BrokerId),
    #[error(transparent)]
    Unreachable(#[from] PeerUnreachable),
    #[error("malformed message: {0}")]
    Malformed(String),
}

impl LeaderClient {
    pub fn new(me: BrokerId, metadata: Metadata, brokers: Arc<BrokerConnector>) -> LeaderClient {
        LeaderClient { me, metadata, brokers }
    }

    /// The route to the broker that `leader_of` finds in the newest image. `None` if there is no leader.
    pub fn route<F: Fn(&MetadataImage) -> Option<BrokerId>>(
        &self,
        leader_of: F,
    ) -> Option<LeaderRoute<'_, F>> {
        let id = leader_of(&self.metadata.image())?;
        Some(if id == self.me {
            LeaderRoute::Local
        } else {
            LeaderRoute::Remote(RemoteLeader { id, client: self, leader_of })
        })
    }
}

impl<F: Fn(&MetadataImage) -> Option<BrokerId>> RemoteLeader<'_, F> {
    pub fn image(&self) -> Arc<MetadataImage> {
        self.client.metadata.image()
    }

    /// Sends one request, which cannot begin after the timeout. Gives up as soon as the leader changes: a frozen broker
    /// never responds, but has a successor long before the timeout.
    pub async fn call(
        &self,
        key: i16,
        version: i16,
        body: &[u8],
        timeout: Duration,
    ) -> Result<Bytes, LeaderCallError> {
        let connection = self.client.brokers.client(self.id).ok_or(LeaderCallError::Unregistered(self.id))?;
        let mut images = self.client.metadata.watch();
        let replaced = async {
            // An error means that the node is stopping.
            let _ = images.wait_for(|image| (self.leader_of)(image) != Some(self.id)).await;
        };
        tokio::select! {
            biased;
            response = connection.call_with(LateDelivery::Refused, key, version, body, timeout) => Ok(response?),
            () = replaced => Err(LeaderCallError::Replaced(self.id)),
        }
    }
}
