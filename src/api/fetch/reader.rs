//! Consumers and followers, and the replicas that they may read.

use super::session::{PartitionKey, TopicKey};
use crate::api::context::Context;
use crate::api::local_topic::LocalTopic;
use crate::api::redirection;
use common::types::{BrokerEpoch, BrokerId, ErrorCode};
use metadata::MetadataImage;
use metadata::change::Operation;
use metadata::image::TopicImage;
use replication::partition::replica::{FollowerRead, FollowerReadResult, Isolation, ReadRecords, Replica};
use std::sync::Arc;

/// The sender of a fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reader {
    Consumer {
        isolation: Isolation,
        /// The client supports reads from followers (KIP-392).
        may_follow: bool,
    },
    Follower {
        id: BrokerId,
        broker_epoch: BrokerEpoch,
        /// The client is a broker. Other clients may not read as followers.
        is_broker: bool,
    },
}

impl Reader {
    pub fn is_consumer(&self) -> bool {
        matches!(self, Reader::Consumer { .. })
    }

    /// `None` for a follower.
    pub fn isolation(self) -> Option<Isolation> {
        if let Reader::Consumer { isolation, .. } = self { Some(isolation) } else { None }
    }
}

/// Finds the replicas for one pass over partitions. Consecutive ones share the lookup of their topic and its ACLs.
pub(super) struct ReplicaLookup {
    pub image: Arc<MetadataImage>,
    last: Option<(TopicKey, Result<LocalTopic, ErrorCode>)>,
}

impl ReplicaLookup {
    pub fn new(cx: &Context) -> ReplicaLookup {
        ReplicaLookup { image: cx.image(), last: None }
    }

    pub fn replica(
        &mut self,
        cx: &Context,
        (key, partition): &PartitionKey,
        reader: Reader,
    ) -> Result<Arc<Replica>, ErrorCode> {
        self.last.take_if(|(last, _)| last != key);
        let find = || topic(cx, &self.image, key, reader).map(|topic| LocalTopic::new(cx, topic));
        let (_, found) = self.last.get_or_insert_with(|| (key.clone(), find()));
        let replica = found.as_ref().map_err(|code| *code)?.replica(cx, *partition)?;
        redirection::check_read(cx, &replica)?;
        Ok(replica)
    }
}

/// The topic, if the reader may read it. A follower's fetch offset acknowledges records, so that only a broker may send
/// one.
fn topic<'a>(
    cx: &Context,
    image: &'a MetadataImage,
    key: &TopicKey,
    reader: Reader,
) -> Result<&'a Arc<TopicImage>, ErrorCode> {
    match (reader, key) {
        (Reader::Consumer { .. }, _) => cx.topic(image, key, Operation::Read),
        (Reader::Follower { is_broker: false, .. }, _) => Err(ErrorCode::TopicAuthorizationFailed),
        (_, TopicKey::Name(name)) => image.topics.by_name(name).ok_or(ErrorCode::UnknownTopicOrPartition),
        (_, TopicKey::Id(id)) => image.topics.by_id(*id).ok_or(ErrorCode::UnknownTopicId),
    }
}

/// Reads for a follower, and proposes the resulting ISR change.
pub(super) fn read_as_follower(
    cx: &Context,
    replica: &Arc<Replica>,
    read: FollowerRead,
) -> Result<ReadRecords, ErrorCode> {
    let FollowerReadResult { found, isr_change } = replica.read_as_follower(read, cx.now().mono);
    if let Some(change) = isr_change {
        cx.node.isr.propose(replica.clone(), change);
    }
    found
}

/// The followers to which a consumer in `rack` may be redirected. `None` if there are none, or this broker is in the
/// rack.
pub(super) fn nearby_followers(
    cx: &Context,
    image: &MetadataImage,
    replica: &Replica,
    rack: &str,
) -> Option<Vec<BrokerId>> {
    let in_rack = |id| {
        let broker = image.brokers.get(id).filter(|broker| broker.is_active());
        broker.filter(|broker| broker.rack.as_deref() == Some(rack))
    };
    if in_rack(cx.node.id).is_some() {
        return None;
    }
    let is_reachable = |id| in_rack(id).is_some_and(|broker| broker.listener(&cx.peer.listener).is_some());
    let replicas = image.topics.partition(replica.id())?.replicas.iter().map(|placement| placement.broker);
    Some(replicas.filter(|id| is_reachable(*id)).collect::<Vec<_>>()).filter(|nearby| !nearby.is_empty())
}
