//! Auto creation: creates topics when clients first use them.

use super::authorizer::Resource;
use super::context::{Context, ControllerContext};
use super::topic_log::{TopicChange, log_topic_change};
use common::config::BrokerConfig;
use common::types::ErrorCode;
use kafka_protocol::messages::TopicName;
use metadata::MetadataImage;
use metadata::change::Operation;
use metadata::controller::{
    ApiError, CreateTopics, NewTopic, OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC, is_reserved,
    topic_name_error,
};
use std::collections::{BTreeSet, HashSet};
use std::sync::{Mutex, PoisonError};

/// The failures that were logged already. Clients retry, and one failure may concern any number of topics.
static LOGGED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
/// The size at which `LOGGED` is cleared: failures may contain topic names, so that their number has no limit.
const MAX_LOGGED: usize = 100;

/// Creates those of the named topics that do not exist, if `auto.create.topics.enable` is set. Returns the names for
/// which the client lacks the right. The caller reports another topic that cannot be created as unknown.
pub(super) async fn missing(cx: &Context, names: impl Iterator<Item = &TopicName>) -> HashSet<TopicName> {
    if !cx.node.config.topics.auto_create {
        return HashSet::new();
    }
    let image = cx.image();
    let may_create = |name: &&TopicName| {
        cx.may(&image, Operation::Create, Resource::Cluster)
            || cx.permits(&image, Operation::Create, Resource::Topic(name))
    };
    let missing = names.filter(|name| is_missing(cx, &image, name));
    let (permitted, denied): (Vec<_>, Vec<_>) = missing.partition(may_create);
    let topic = |name: &TopicName| {
        internal_topic(&cx.node, &image, name).unwrap_or_else(|| topic_with_defaults(name))
    };
    create(cx, permitted.into_iter().map(topic).collect()).await;
    denied.into_iter().cloned().collect()
}

/// Whether the topic does not exist, could be created, and is one that the client may describe.
fn is_missing(cx: &Context, image: &MetadataImage, name: &TopicName) -> bool {
    image.topics.by_name(name).is_none()
        && cx.may(image, Operation::Describe, Resource::Topic(name))
        && topic_name_error(name).is_none()
        && !is_reserved(name, image)
}

/// Creates an internal topic if it does not exist. Its coordinators need it even if `auto.create.topics.enable` is off.
pub(super) async fn internal(cx: &Context, name: &str) {
    let image = cx.image();
    if image.topics.by_name(name).is_none() {
        create(cx, internal_topic(&cx.node, &image, name).into_iter().collect()).await;
    }
}

/// Like [`internal`], for a topic that this broker needs itself.
pub(super) async fn for_broker(node: &ControllerContext, name: &str) {
    let image = node.metadata.image();
    if image.topics.by_name(name).is_none() {
        let topics = internal_topic(node, &image, name).into_iter().collect();
        submit(node, topics, |topic| tracing::info!("topic {topic} created by its first use")).await;
    }
}

/// Creates a topic that a share group names for its dead letters.
pub(super) async fn for_dead_letters(node: &ControllerContext, name: &str) {
    let configs = vec![("errors.deadletterqueue.group.enable".to_owned(), Some("true".to_owned()))];
    let name = name.to_owned();
    let topic = NewTopic { name, partitions: -1, replication_factor: -1, configs, ..NewTopic::default() };
    submit(node, vec![topic], |topic| tracing::info!("topic {topic} created for dead letters")).await;
}

fn internal_topic(node: &ControllerContext, image: &MetadataImage, name: &str) -> Option<NewTopic> {
    let brokers = expected_brokers(node, image);
    match name {
        OFFSETS_TOPIC => Some(offsets_topic(&node.config, brokers)),
        TRANSACTIONS_TOPIC => Some(transactions_topic(&node.config, brokers)),
        SHARE_STATE_TOPIC => Some(share_state_topic(&node.config, brokers)),
        _ => None,
    }
}

async fn create(cx: &Context, topics: Vec<NewTopic>) {
    if topics.is_empty() {
        return;
    }
    let log = |topic: &str| log_topic_change(cx, topic, TopicChange::CreatedByFirstUse);
    if submit(&cx.node, topics, log).await {
        cx.reconciled().await;
    }
}

/// Returns whether the controller has responded. Calls `log` for each new topic.
async fn submit(node: &ControllerContext, topics: Vec<NewTopic>, log: impl Fn(&str)) -> bool {
    match node.metadata.submit(CreateTopics { topics, validate_only: false, requester: None }).await {
        Ok(outcomes) => {
            outcomes.iter().for_each(|(topic, outcome)| match outcome {
                Ok(_) => {
                    with_logged(BTreeSet::clear);
                    log(topic);
                }
                Err(refusal) => warn_once(topic, refusal),
            });
            true
        }
        Err(code) => {
            tracing::warn!(
                ?code,
                "auto creation failed: no response from the controller; clients will retry"
            );
            false
        }
    }
}

fn with_logged<T>(change: impl FnOnce(&mut BTreeSet<String>) -> T) -> T {
    change(&mut LOGGED.lock().unwrap_or_else(PoisonError::into_inner))
}

fn warn_once(topic: &str, refusal: &ApiError) {
    // Another request has just created it.
    if refusal.code == ErrorCode::TopicAlreadyExists {
        return;
    }
    let reason = reason(topic, refusal);
    let is_new = with_logged(|logged| {
        if logged.len() >= MAX_LOGGED {
            logged.clear();
        }
        logged.insert(reason.clone())
    });
    if is_new {
        tracing::warn!("auto creation of topic {topic} failed: {reason}");
    }
}

/// The controller's error message, with the setting that an operator can change.
fn reason(topic: &str, ApiError { code, message }: &ApiError) -> String {
    let (setting, affected) = match topic {
        OFFSETS_TOPIC => ("offsets.topic.replication.factor", "consumer groups do not work until then"),
        TRANSACTIONS_TOPIC => {
            ("transaction.state.log.replication.factor", "transactions do not work until then")
        }
        SHARE_STATE_TOPIC => {
            ("share.coordinator.state.topic.replication.factor", "share groups do not work until then")
        }
        _ => ("default.replication.factor", "it applies to all auto-created topics"),
    };
    match code {
        ErrorCode::InvalidReplicationFactor => {
            format!("{message} Start more brokers, or lower {setting}; {affected}")
        }
        _ => message.clone(),
    }
}

fn topic_with_defaults(name: &TopicName) -> NewTopic {
    NewTopic { name: name.to_string(), partitions: -1, replication_factor: -1, ..NewTopic::default() }
}

fn expected_brokers(node: &ControllerContext, image: &MetadataImage) -> usize {
    let voters = node.metadata.status().borrow().voters.len();
    expected_broker_count(&node.config, image, voters)
}

/// The number of brokers after the cluster has started completely, as far as this node can know. If this broker is a
/// controller too, all controllers are assumed to be brokers.
fn expected_broker_count(config: &BrokerConfig, image: &MetadataImage, voters: usize) -> usize {
    let configured = config.controllers.voters.len().max(config.controllers.bootstrap_servers.len());
    let controllers = if config.roles.controller { voters.max(configured) } else { 0 };
    image.brokers.iter().count().max(controllers)
}

/// The default replication factor is limited by the expected `brokers`, not by those that have started, because no
/// replicas are added later.
fn offsets_topic(config: &BrokerConfig, brokers: usize) -> NewTopic {
    let settings = &config.offsets;
    let set = |key: &str, value: String| (key.to_owned(), Some(value));
    NewTopic {
        name: OFFSETS_TOPIC.to_owned(),
        partitions: settings.topic_partitions,
        replication_factor: settings.topic_replication_factor.with_brokers(brokers),
        assignments: vec![],
        configs: vec![
            set("compression.type", "producer".into()),
            set("segment.bytes", settings.topic_segment_bytes.to_string()),
        ],
    }
}

fn transactions_topic(config: &BrokerConfig, brokers: usize) -> NewTopic {
    let settings = &config.transactions;
    let replication_factor = settings.topic_replication_factor.with_brokers(brokers);
    NewTopic {
        name: TRANSACTIONS_TOPIC.to_owned(),
        partitions: settings.topic_partitions,
        replication_factor,
        assignments: vec![],
        configs: state_configs(replication_factor, settings.topic_min_isr, settings.topic_segment_bytes),
    }
}

fn share_state_topic(config: &BrokerConfig, brokers: usize) -> NewTopic {
    let settings = &config.share_state;
    let replication_factor = settings.topic_replication_factor.with_brokers(brokers);
    NewTopic {
        name: SHARE_STATE_TOPIC.to_owned(),
        partitions: settings.topic_partitions,
        replication_factor,
        assignments: vec![],
        configs: state_configs(replication_factor, settings.topic_min_isr, settings.topic_segment_bytes),
    }
}

/// An unclean election could lose the outcome of a transaction that some partitions know already, or acknowledgements
/// of a share group.
fn state_configs(replication_factor: i16, min_isr: i32, segment_bytes: i32) -> Vec<(String, Option<String>)> {
    let set = |key: &str, value: String| (key.to_owned(), Some(value));
    vec![
        set("compression.type", "uncompressed".into()),
        set("min.insync.replicas", min_isr.min(replication_factor.into()).to_string()),
        set("segment.bytes", segment_bytes.to_string()),
        set("unclean.leader.election.enable", "false".into()),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::config::{HostEnvironment, Layers};
    use metadata::change::Change;
    use metadata::image::BrokerRegistration;

    fn fenced(id: i32) -> Change {
        Change::BrokerRegistered(BrokerRegistration {
            epoch: id.into(),
            fenced: true,
            ..BrokerRegistration::example(id)
        })
    }

    /// The replication factor for the setting `controller.quorum.<key>`, a number of voters and of registered brokers.
    fn factor(key: &str, value: &str, voters: usize, registered: i32) -> i16 {
        factor_of("broker,controller", key, value, voters, registered)
    }

    fn factor_of(roles: &str, key: &str, value: &str, voters: usize, registered: i32) -> i16 {
        let set = |key: &str, value: &str| (key.to_owned(), value.to_owned());
        let fixed = [set(&format!("controller.quorum.{key}"), value), set("process.roles", roles)].into();
        let layers = Layers { fixed, ..Layers::default() };
        let config = BrokerConfig::new(layers, HostEnvironment::default()).unwrap();
        let mut image = MetadataImage::default();
        image.apply_all(&(1..=registered).map(fenced).collect::<Vec<_>>()).unwrap();
        offsets_topic(&config, expected_broker_count(&config, &image, voters)).replication_factor
    }

    #[test]
    fn the_offsets_topic_counts_brokers_that_have_not_started() {
        assert_eq!(factor("voters", "", 1, 1), 1);
        assert_eq!(factor("voters", "", 1, 3), 3, "registered but fenced");
        assert_eq!(factor("voters", "1@a:1,2@b:1,3@c:1", 1, 1), 3, "not registered");
        assert_eq!(factor("bootstrap.servers", "a:1,b:1,c:1", 1, 1), 3);
        assert_eq!(
            factor("bootstrap.servers", "all:1", 3, 1),
            3,
            "the quorum has more voters than the setting"
        );
        let broker_only = factor_of("broker", "bootstrap.servers", "a:1,b:1,c:1", 3, 1);
        assert_eq!(broker_only, 1, "controllers without the broker role hold no replicas");
    }
}
