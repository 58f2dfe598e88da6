//! Prepares a node of `drave dev`, so that the first request of a test needs no retry.

use super::Broker;
use super::registration::RETRY_INTERVAL;
use crate::api::Node;
use crate::services::topics::auto_create::internal_topic;
use common::retries::RetryBackoff;
use common::types::{BrokerId, ErrorCode};
use host::LocalBroker;
use metadata::MetadataImage;
use metadata::controller::{CreateTopics, NewTopic, OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC};

/// The node that creates the topics.
const CREATOR: BrokerId = BrokerId(1);

impl Broker {
    /// Returns the cluster id once `topics` and the coordinators' topics exist, and this node is in sync. Missing
    /// topics are created once `nodes` brokers serve, so that each replica starts in the ISR. The error is a message.
    pub async fn await_topics(&self, nodes: usize, topics: Vec<NewTopic>) -> Result<String, String> {
        let Node::Broker(context) = self.node() else { return Err("this node is not a broker".into()) };
        prepare(&context.services.broker, nodes, topics).await
    }
}

async fn prepare(broker: &LocalBroker, nodes: usize, mut topics: Vec<NewTopic>) -> Result<String, String> {
    let image = broker.metadata.image();
    let internal = [OFFSETS_TOPIC, TRANSACTIONS_TOPIC, SHARE_STATE_TOPIC];
    topics.extend(internal.iter().filter_map(|name| internal_topic(broker, &image, name)));
    topics.retain(|topic| image.topics.by_name(&topic.name).is_none());
    if broker.id == CREATOR && !topics.is_empty() {
        await_image(broker, |image| image.brokers.iter().filter(|it| !it.fenced).count() >= nodes).await?;
        create(broker, &topics).await?;
    }
    let has_topics = |image: &MetadataImage| topics.iter().all(|it| image.topics.by_name(&it.name).is_some());
    await_image(broker, |image| has_topics(image) && is_in_sync(image, broker.id)).await?;
    let image = broker.metadata.image();
    broker.replicas.caught_up(image.applied.index).await;
    Ok(image.cluster_id.clone().unwrap_or_default())
}

async fn await_image(broker: &LocalBroker, holds: impl Fn(&MetadataImage) -> bool) -> Result<(), String> {
    let mut images = broker.metadata.watch();
    let has_held = images.wait_for(|image| holds(image)).await.is_ok();
    if has_held { Ok(()) } else { Err("the metadata quorum has stopped".into()) }
}

/// Partitions without a leader do not count: they wait for another node.
fn is_in_sync(image: &MetadataImage, id: BrokerId) -> bool {
    let partitions = image.topics.iter().flat_map(|topic| topic.partitions());
    let mut hosted = partitions.filter(|partition| partition.replicas.iter().any(|it| it.broker == id));
    hosted.all(|partition| partition.leader.is_none() || partition.isr.contains(&id))
}

async fn create(broker: &LocalBroker, topics: &[NewTopic]) -> Result<(), String> {
    let backoff = RetryBackoff::new(RETRY_INTERVAL);
    let outcomes = loop {
        let command = CreateTopics { topics: topics.to_vec(), validate_only: false, requester: None };
        match broker.metadata.submit(command).await {
            Err(ErrorCode::NotController | ErrorCode::RequestTimedOut) => backoff.wait().await,
            outcomes => break outcomes.map_err(|code| format!("cannot create the topics: {code}"))?,
        }
    };
    for (topic, outcome) in outcomes.iter() {
        // An attempt that timed out may have created it.
        if let Err(refusal) = outcome
            && refusal.code != ErrorCode::TopicAlreadyExists
        {
            return Err(format!("cannot create topic {topic}: {}", refusal.message));
        }
    }
    Ok(())
}
