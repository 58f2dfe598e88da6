//! The current leaders, for clients that sent a request to the wrong broker (KIP-951).

use super::context::Context;
use super::fetch::session::TopicKey;
use super::redirection::hides_leader;
use common::types::{BrokerId, LeaderEpoch, TopicPartition};
use kafka_protocol::protocol::StrBytes;
use metadata::MetadataImage;
use transport::wire::fetch_response::Endpoint;

/// The leaders that one response names.
#[derive(Debug, Default)]
pub(super) struct CurrentLeaders {
    /// Their addresses, each once.
    pub endpoints: Vec<Endpoint>,
}

impl CurrentLeaders {
    /// The leader of a partition. `None` if there is none, or if it has no address on the client's listener.
    pub fn hint(
        &mut self,
        cx: &Context,
        image: &MetadataImage,
        key: &TopicKey,
        partition: i32,
    ) -> Option<(BrokerId, LeaderEpoch)> {
        let topic = cx.visible_topic(image, key)?;
        if hides_leader(cx, TopicPartition { topic: topic.id, partition }) {
            return None;
        }
        let partition = topic.partition(partition)?;
        let leader = image.brokers.get(partition.leader?)?;
        let listener = leader.listener(&cx.peer.listener)?;
        if self.endpoints.iter().all(|known| known.node != leader.id.0) {
            self.endpoints.push(Endpoint {
                node: leader.id.0,
                host: StrBytes::from_string(listener.host.clone()),
                port: listener.port.into(),
                rack: leader.rack.clone().map(StrBytes::from_string),
            });
        }
        Some((leader.id, partition.leader_epoch))
    }
}
