//! Metadata: the brokers, topics and partition leaders.

use super::authorizer::Resource;
use super::auto_create;
use super::context::{Context, ServingNode};
use super::fetch::session::TopicKey;
use super::redirection::{REDIRECTED, hides_leader, is_redirected};
use super::request_merge::first_of_each;
use super::{Api, ApiReply, Handled};
use common::types::{BrokerId, ErrorCode, TopicPartition};
use config::is_coordinator_topic;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::*;
use kafka_protocol::messages::{self, MetadataRequest, MetadataResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use metadata::MetadataImage;
use metadata::change::Operation;
use metadata::controller::topic_name_error;
use metadata::image::{BrokerRegistration, PartitionImage, ReplicaPlacement, TopicImage};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// First version that can turn off auto creation; before, every requested topic may be created.
const AUTO_CREATION_SINCE: i16 = 4;
/// First version that can name topics by id. Versions 10 and 11 have the fields for it, but Kafka refuses their use.
const TOPIC_ID_SINCE: i16 = 12;
/// The error of a topic about which the client learns nothing.
const DENIED: i16 = ErrorCode::TopicAuthorizationFailed.code();
/// How long a request waits for a new leader after a broker failed. An election usually takes a tenth of this.
const ELECTION_TIMEOUT: Duration = Duration::from_millis(300);

impl Api for MetadataRequest {
    async fn handle(self, cx: Context) -> Handled<MetadataResponse> {
        let requested = self.topics.filter(|topics| cx.version() > 0 || !topics.is_empty());
        // Names beside an id do not count. Otherwise a request could get the partitions of one topic a million times.
        let requested = requested.map(|topics| first_of_each(topics, key));
        if let Some(topics) = requested.as_ref().filter(|topics| !are_valid(cx.version(), topics)) {
            return Ok(ApiReply::Now(refused(topics, ErrorCode::InvalidRequest)));
        }
        let may_create = self.allow_auto_topic_creation || cx.version() < AUTO_CREATION_SINCE;
        let uncreatable = match &requested {
            Some(topics) if may_create => {
                auto_create::missing(&cx, topics.iter().filter_map(|topic| topic.name.as_ref())).await
            }
            _ => HashMap::new(),
        };
        leaders_elected(&cx, requested.as_deref()).await;
        let image = cx.image();
        let lost = cx.node.contact.lost();
        let mut topics: Vec<_> = match &requested {
            None => {
                let all = cx.topics(&image, "", Operation::Describe);
                all.map(|topic| topic_response(&image, topic, &lost)).collect()
            }
            Some(topics) => {
                let topic = |topic| requested_topic(&cx, &image, topic, &lost, &uncreatable);
                topics.iter().map(topic).collect()
            }
        };
        let has_operations = self.include_topic_authorized_operations;
        let is_redirection = is_redirected(&cx) && hide_own_leaderships(&cx, &mut topics);
        let topics = topics.into_iter().map(|topic| with_operations(&cx, &image, has_operations, topic));
        let cluster = cluster_operations(&cx, &image, self.include_cluster_authorized_operations);
        let response = MetadataResponse::default()
            .with_brokers(brokers(&cx, &image))
            .with_cluster_id(image.cluster_id.clone().map(StrBytes::from_string))
            .with_controller_id(messages::BrokerId(controller(&image).0))
            .with_topics(topics.collect());
        let response = match cx.version() {
            8..=10 => response.with_cluster_authorized_operations(cluster),
            _ => response,
        };
        Ok(if is_redirection { ApiReply::Last(response, REDIRECTED) } else { ApiReply::Now(response) })
    }
}

/// Removes this broker as the leader of the partitions that may have another one. Returns whether there was any.
fn hide_own_leaderships(cx: &Context, topics: &mut [MetadataResponseTopic]) -> bool {
    let mut has_hidden = false;
    for topic in topics {
        for partition in &mut topic.partitions {
            if hides_leader(
                cx,
                TopicPartition { topic: topic.topic_id, partition: partition.partition_index },
            ) {
                (partition.leader_id, partition.error_code) = NO_LEADER;
                has_hidden = true;
            }
        }
    }
    has_hidden
}

fn with_operations(
    cx: &Context,
    image: &MetadataImage,
    is_requested: bool,
    topic: MetadataResponseTopic,
) -> MetadataResponseTopic {
    let name = topic.name.as_deref().map_or("", |name| name.as_str());
    let is_requested = is_requested && topic.error_code != DENIED;
    let operations = cx.authorized_operations(image, is_requested, Resource::Topic(name));
    topic.with_topic_authorized_operations(operations)
}

/// Waits for new leaders if a leader of a requested topic seems to have failed: most clients refresh their metadata
/// only after a second. Returns early if the broker is reachable again.
pub(super) async fn leaders_elected(cx: &Context, requested: Option<&[MetadataRequestTopic]>) {
    let contact = &cx.node.contact;
    if contact.suspected().is_empty() {
        return;
    }
    let mut images = cx.node.metadata.watch();
    // The image is cloned out of the channel: a borrow would block the next image.
    let waiting = async {
        loop {
            let found = contact.found();
            let image = images.borrow_and_update().clone();
            if !is_any_led_by(cx, &image, requested, &contact.suspected()) {
                return;
            }
            tokio::select! {
                () = found => {}
                changed = images.changed() => if changed.is_err() { return },
            }
        }
    };
    // After the timeout, only this broker may have lost the leader.
    let _ = timeout(ELECTION_TIMEOUT, waiting).await;
}

/// Whether one of `brokers` leads any partition of the requested topics.
fn is_any_led_by(
    cx: &Context,
    image: &MetadataImage,
    requested: Option<&[MetadataRequestTopic]>,
    brokers: &[BrokerId],
) -> bool {
    match requested {
        None => cx.topics(image, "", Operation::Describe).any(|topic| is_led_by(topic, brokers)),
        Some(requested) => {
            let find = |topic| cx.visible_topic(image, &key(topic));
            requested.iter().filter_map(find).any(|topic| is_led_by(topic, brokers))
        }
    }
}

/// Whether one of `brokers` leads any of the topic's partitions.
fn is_led_by(topic: &TopicImage, brokers: &[BrokerId]) -> bool {
    let mut leaders = topic.partitions().filter_map(|partition| partition.leader);
    leaders.any(|leader| brokers.contains(&leader))
}

/// Whether all topics are named in a way that the version allows.
fn are_valid(version: i16, topics: &[MetadataRequestTopic]) -> bool {
    let by_name = |topic: &MetadataRequestTopic| topic.name.is_some() && topic.topic_id.is_nil();
    version >= TOPIC_ID_SINCE || topics.iter().all(by_name)
}

/// The same error for every topic: there is no top-level error code before version 13.
fn refused(topics: &[MetadataRequestTopic], code: ErrorCode) -> MetadataResponse {
    let topics = topics.iter().map(|topic| {
        MetadataResponseTopic::default()
            .with_error_code(code.code())
            .with_name(Some(topic.name.clone().unwrap_or_default()))
            .with_topic_id(topic.topic_id)
    });
    MetadataResponse::default().with_topics(topics.collect())
}

fn requested_topic(
    cx: &Context,
    image: &MetadataImage,
    requested: &MetadataRequestTopic,
    lost: &[BrokerId],
    uncreatable: &HashMap<TopicName, ErrorCode>,
) -> MetadataResponseTopic {
    let key = key(requested);
    let is_invalid = |name: &TopicName| topic_name_error(name).is_some();
    let refusal = requested.name.as_ref().and_then(|name| uncreatable.get(name)).copied();
    match cx.topic(image, &key, Operation::Describe) {
        Ok(topic) => topic_response(image, topic, lost),
        Err(_) if matches!(&key, TopicKey::Name(name) if is_invalid(name)) => {
            refused_topic(requested, ErrorCode::InvalidTopicException)
        }
        Err(code) => refused_topic(requested, refusal.unwrap_or(code)),
    }
}

fn refused_topic(requested: &MetadataRequestTopic, code: ErrorCode) -> MetadataResponseTopic {
    let is_named_internal = requested.name.as_ref().is_some_and(|name| is_coordinator_topic(name));
    MetadataResponseTopic::default()
        .with_error_code(code.code())
        .with_name(requested.name.clone())
        .with_topic_id(requested.topic_id)
        .with_is_internal(is_named_internal && code != ErrorCode::TopicAuthorizationFailed)
}

/// The operations that the client may perform on the cluster; none without the right to describe it.
pub(super) fn cluster_operations<N: ServingNode>(
    cx: &Context<N>,
    image: &MetadataImage,
    is_requested: bool,
) -> i32 {
    if is_requested && !cx.may(image, Operation::Describe, Resource::Cluster) {
        0
    } else {
        cx.authorized_operations(image, is_requested, Resource::Cluster)
    }
}

fn key(requested: &MetadataRequestTopic) -> TopicKey {
    match &requested.name {
        Some(name) if requested.topic_id.is_nil() => TopicKey::Name(name.clone()),
        _ => TopicKey::Id(requested.topic_id),
    }
}

fn topic_response(image: &MetadataImage, topic: &TopicImage, lost: &[BrokerId]) -> MetadataResponseTopic {
    let partition = |partition: &Arc<PartitionImage>| partition_response(image, partition, lost);
    MetadataResponseTopic::default()
        .with_name(Some(topic_name(&topic.name)))
        .with_topic_id(topic.id)
        .with_is_internal(is_coordinator_topic(&topic.name))
        .with_partitions(topic.partitions().map(partition).collect())
}

fn partition_response(
    image: &MetadataImage,
    partition: &PartitionImage,
    lost: &[BrokerId],
) -> MetadataResponsePartition {
    let is_lost = partition.leader.is_some_and(|leader| lost.contains(&leader));
    let (leader, error) = if is_lost { NO_LEADER } else { leader_of(image, partition) };
    MetadataResponsePartition::default()
        .with_error_code(error)
        .with_partition_index(partition.index)
        .with_leader_id(leader)
        .with_leader_epoch(partition.leader_epoch.0)
        .with_replica_nodes(broker_ids(partition.replica_brokers()))
        .with_isr_nodes(broker_ids(partition.isr.iter().copied()))
        .with_offline_replicas(broker_ids(offline_replicas(image, partition)))
}

const NO_LEADER: (messages::BrokerId, i16) = (messages::BrokerId(-1), ErrorCode::LeaderNotAvailable.code());

/// The leader, or LEADER_NOT_AVAILABLE if there is none or its broker is not alive.
pub(super) fn leader_of(image: &MetadataImage, partition: &PartitionImage) -> (messages::BrokerId, i16) {
    match partition.leader.filter(|leader| image.brokers.is_alive(*leader)) {
        Some(leader) => (messages::BrokerId(leader.0), 0),
        None => NO_LEADER,
    }
}

/// Replicas with a fenced broker or an offline log directory.
pub(super) fn offline_replicas(
    image: &MetadataImage,
    partition: &PartitionImage,
) -> impl Iterator<Item = BrokerId> {
    let is_online = |replica: &&ReplicaPlacement| {
        let broker = image.brokers.get(replica.broker).filter(|broker| !broker.fenced);
        broker.is_some_and(|broker| broker.can_use(replica.directory))
    };
    partition.replicas.iter().filter(move |replica| !is_online(replica)).map(|replica| replica.broker)
}

pub(super) fn broker_ids(ids: impl Iterator<Item = BrokerId>) -> Vec<messages::BrokerId> {
    ids.map(|id| messages::BrokerId(id.0)).collect()
}

pub(super) fn requested_brokers(ids: &[messages::BrokerId]) -> Vec<BrokerId> {
    ids.iter().map(|id| BrokerId(id.0)).collect()
}

pub(super) fn topic_name(name: &str) -> TopicName {
    TopicName(StrBytes::from_string(name.to_owned()))
}

/// The broker to return as the controller: the active controller, or any broker while it is unknown.
pub(super) fn controller(image: &MetadataImage) -> BrokerId {
    let alive = |id: &BrokerId| image.brokers.is_alive(*id);
    image
        .controller
        .filter(alive)
        .or_else(|| image.brokers.alive().next().map(|broker| broker.id))
        .unwrap_or(BrokerId::NONE)
}

/// Brokers that are alive or were until a moment ago. librdkafka removes a broker that is missing in the response, and
/// then sends nothing to its partitions for a second, even if they have new leaders.
fn brokers(cx: &Context, image: &MetadataImage) -> Vec<MetadataResponseBroker> {
    let recent = cx.node.contact.recently_gone();
    let recent = recent.iter().filter_map(|id| image.brokers.get(*id)).filter(|broker| broker.fenced);
    image.brokers.alive().chain(recent).filter_map(|broker| metadata_broker(cx, broker)).collect()
}

fn metadata_broker(cx: &Context, broker: &BrokerRegistration) -> Option<MetadataResponseBroker> {
    let listener = broker.listener(&cx.peer.listener)?;
    let address = MetadataResponseBroker::default()
        .with_node_id(messages::BrokerId(broker.id.0))
        .with_host(StrBytes::from_string(listener.host.clone()))
        .with_port(listener.port.into());
    Some(match cx.version() {
        0 => address,
        _ => address.with_rack(broker.rack.clone().map(StrBytes::from_string)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::types::{LeaderEpoch, PartitionEpoch, Uuid};
    use metadata::change::{Change, PartitionChanged, TopicCreated};
    use metadata::image::BrokerRegistration;

    fn led_by(leader: i32) -> PartitionImage {
        let leader = BrokerId(leader);
        PartitionImage {
            index: 0,
            replicas: vec![],
            isr: vec![leader],
            elr: vec![],
            leader: Some(leader),
            last_known_leader: None,
            recovery: Default::default(),
            leader_epoch: LeaderEpoch(3),
            partition_epoch: PartitionEpoch(3),
            adding: vec![],
            removing: vec![],
            released: vec![],
            blank: vec![],
        }
    }

    #[test]
    fn a_request_waits_only_for_partitions_that_the_lost_broker_led() {
        let mut image = MetadataImage::default();
        for (name, leader) in [("a", 1), ("b", 2)] {
            let topic = Uuid::from_u128(leader as u128);
            let created = Change::TopicCreated(TopicCreated { id: topic, name: name.into() });
            let partition = Change::PartitionChanged(PartitionChanged { topic, partition: led_by(leader) });
            image.apply_all(&[created, partition]).unwrap();
        }
        let waits = |name, lost: &[BrokerId]| is_led_by(image.topics.by_name(name).unwrap(), lost);
        assert!(waits("a", &[BrokerId(1)]) && waits("b", &[1, 2].map(BrokerId)));
        assert!(!waits("b", &[1, 3].map(BrokerId)));
    }

    #[test]
    fn a_replica_is_offline_with_its_broker_or_its_log_directory() {
        let [online, failed] = [1, 2].map(Uuid::from_u128);
        for (fenced, directory, expected) in [
            (false, online, &[2][..]),
            (false, Uuid::nil(), &[2]),
            (false, failed, &[1, 2]),
            (true, online, &[1, 2]),
        ] {
            let broker = BrokerRegistration {
                directories: vec![online],
                failed: vec![failed],
                fenced,
                ..BrokerRegistration::example(1)
            };
            let mut image = MetadataImage::default();
            image.apply_all(&[Change::BrokerRegistered(broker)]).unwrap();
            let replicas = vec![
                ReplicaPlacement { broker: BrokerId(1), directory },
                ReplicaPlacement { broker: BrokerId(2), directory: online },
            ];
            let partition = PartitionImage { replicas, ..led_by(1) };
            assert_eq!(offline_replicas(&image, &partition).map(|id| id.0).collect::<Vec<_>>(), expected);
        }
    }

    #[test]
    fn a_leader_that_just_failed_is_not_returned() {
        let mut image = MetadataImage::default();
        image.apply_all(&[Change::BrokerRegistered(BrokerRegistration::example(1))]).unwrap();
        let leader = |lost: &[BrokerId]| {
            let partition = partition_response(&image, &led_by(1), lost);
            (partition.leader_id.0, partition.error_code, partition.leader_epoch)
        };
        assert_eq!(leader(&[BrokerId(2)]), (1, 0, 3));
        assert_eq!(leader(&[2, 1].map(BrokerId)), (-1, ErrorCode::LeaderNotAvailable.code(), 3));
    }
}
