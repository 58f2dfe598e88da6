//! Creates topics on their first use, and defines the internal ones.

use crate::services::LocalBroker;
use common::types::ErrorCode;
use config::{BrokerConfig, REMOTE_STORAGE};
use metadata::MetadataImage;
use metadata::controller::{
    ApiError, CreateTopics, NewTopic, OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC,
};
use schema::registry::SCHEMAS_TOPIC;
use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

/// The failures that were logged already. Clients retry, and one failure may concern any number of topics.
static LOGGED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
/// The size at which `LOGGED` is cleared: failures may contain topic names, so that their number has no limit.
const MAX_LOGGED: usize = 100;

/// Creates an internal topic that this broker needs itself, unless it exists.
pub async fn for_broker(broker: &LocalBroker, name: &str) {
    let image = broker.metadata.image();
    if image.topics.by_name(name).is_none() {
        let topics = internal_topic(broker, &image, name).into_iter().collect();
        submit(broker, topics, |topic| tracing::info!("topic {topic} auto-created on first use")).await;
    }
}

/// Creates a topic that a share group names for its dead letters.
pub async fn for_dead_letters(broker: &LocalBroker, name: &str) {
    let configs = vec![("errors.deadletterqueue.group.enable".to_owned(), Some("true".to_owned()))];
    let name = name.to_owned();
    let topic = NewTopic { name, partitions: -1, replication_factor: -1, configs, ..NewTopic::default() };
    submit(broker, vec![topic], |topic| tracing::info!("dead-letter topic {topic} created")).await;
}

/// With an object store, the topic is tiered so that backups contain it. See [`config::stays_on_disk`].
pub fn schemas_topic(broker: &LocalBroker, image: &MetadataImage) -> NewTopic {
    const SEGMENT_BYTES: i32 = 16 << 20;
    let (config, brokers) = (&broker.config, expected_brokers(broker, image));
    let replication_factor = config.offsets.topic_replication_factor.with_brokers(brokers);
    let mut configs =
        state_configs(replication_factor, (replication_factor - 1).clamp(1, 2).into(), SEGMENT_BYTES);
    let fixed =
        [("cleanup.policy", "compact"), ("drave.deletion.protection", "true"), ("flush.messages", "1")];
    let tiered = [
        (REMOTE_STORAGE, "true"),
        ("retention.ms", "-1"),
        ("retention.bytes", "-1"),
        ("local.retention.ms", "-2"),
        ("local.retention.bytes", "-2"),
    ];
    let all = fixed.into_iter().chain(tiered.into_iter().filter(|_| config.remote_storage.url.is_some()));
    configs.extend(all.map(|(key, value)| (key.into(), Some(value.into()))));
    NewTopic { name: SCHEMAS_TOPIC.into(), partitions: 1, replication_factor, assignments: vec![], configs }
}

pub fn internal_topic(broker: &LocalBroker, image: &MetadataImage, name: &str) -> Option<NewTopic> {
    let brokers = expected_brokers(broker, image);
    match name {
        OFFSETS_TOPIC => Some(offsets_topic(&broker.config, brokers)),
        TRANSACTIONS_TOPIC => Some(transactions_topic(&broker.config, brokers)),
        SHARE_STATE_TOPIC => Some(share_state_topic(&broker.config, brokers)),
        _ => None,
    }
}

/// Returns whether the controller has responded. Calls `log` for each new topic.
pub async fn submit(broker: &LocalBroker, topics: Vec<NewTopic>, log: impl Fn(&str)) -> bool {
    match broker.metadata.submit(CreateTopics { topics, validate_only: false, requester: None }).await {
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
        OFFSETS_TOPIC => ("offsets.topic.replication.factor", "consumer groups are unavailable until then"),
        TRANSACTIONS_TOPIC => {
            ("transaction.state.log.replication.factor", "transactions are unavailable until then")
        }
        SHARE_STATE_TOPIC => {
            ("share.coordinator.state.topic.replication.factor", "share groups are unavailable until then")
        }
        _ => ("default.replication.factor", "this setting applies to all auto-created topics"),
    };
    match code {
        ErrorCode::InvalidReplicationFactor => {
            format!("{message} Start more brokers, or lower {setting}; {affected}")
        }
        _ => message.clone(),
    }
}

fn expected_brokers(broker: &LocalBroker, image: &MetadataImage) -> usize {
    let voters = broker.metadata.status().borrow().voters.len();
    expected_broker_count(&broker.config, image, voters)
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
    use common::types::BrokerEpoch;
    use config::{HostEnvironment, Layers};
    use metadata::change::Change;
    use metadata::image::BrokerRegistration;

    fn fenced(id: i32) -> Change {
        Change::BrokerRegistered(BrokerRegistration {
            epoch: BrokerEpoch(id.into()),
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
