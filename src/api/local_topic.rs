//! The lookups that all partitions of a topic share within one request.

use super::context::Context;
use common::types::ErrorCode;
use metadata::image::TopicImage;
use replication::partition::replica::Replica;
use replication::partition::topic_replicas::TopicReplicas;
use std::sync::Arc;

/// A topic with its replicas on this broker.
pub struct LocalTopic {
    pub image: Arc<TopicImage>,
    replicas: Option<Arc<TopicReplicas>>,
}

impl LocalTopic {
    pub fn new(cx: &Context, image: &Arc<TopicImage>) -> LocalTopic {
        LocalTopic { image: image.clone(), replicas: cx.node.replicas.of_topic(image.id) }
    }

    /// Like [`Context::replica`]. A replica that has left the table since the lookup refuses requests itself.
    pub fn replica(&self, cx: &Context, partition: i32) -> Result<Arc<Replica>, ErrorCode> {
        match self.replicas.as_ref().and_then(|replicas| replicas.get(partition)) {
            Some(replica) => Ok(replica.clone()),
            None => cx.replica(&self.image, partition),
        }
    }
}
