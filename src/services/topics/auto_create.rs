//! Creates topics on their first use, and defines the internal ones.

use common::types::ErrorCode;
use config::{BrokerConfig, MinInsync, REMOTE_STORAGE, TopicSetting};
use host::LocalBroker;
use metadata::MetadataImage;
use metadata::controller::{
    ApiError, CreateTopics, NewTopic, OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC,
};
use metadata::features::has_durable_logs;
use schema::registry::SCHEMAS_TOPIC;
use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

/// The failures that were logged already. Clients retry, and one failure may concern any number of topics.
static LOGGED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
/// The size at which `LOGGED` is cleared: failures may contain topic names, so that their number has no limit.
const MAX_LOGGED: usize = 100;

/// A topic that brokers create for their own state.
pub struct StateTopic {
    pub name: &'static str,
    /// The setting for its replication factor.
    pub factor_key: &'static str,
    /// The setting for its `min.insync.replicas`.
    pub min_isr_key: Option<&'static str>,
    /// The feature that depends on the topic, in the plural.
    pub feature: &'static str,
}

const INTERNAL_TOPICS: [StateTopic; 4] = [
    StateTopic {
        name: OFFSETS_TOPIC,
        factor_key: "offsets.topic.replication.factor",
        min_isr_key: None,
        feature: "consumer groups",
    },
    StateTopic {
        name: TRANSACTIONS_TOPIC,
        factor_key: "transaction.state.log.replication.factor",
        min_isr_key: Some("transaction.state.log.min.isr"),
        feature: "transactions",
    },
    StateTopic {
        name: SHARE_STATE_TOPIC,
        factor_key: "share.coordinator.state.topic.replication.factor",
        min_isr_key: Some("share.coordinator.state.topic.min.isr"),
        feature: "share groups",
    },
    StateTopic {
        name: SCHEMAS_TOPIC,
        factor_key: "offsets.topic.replication.factor",
        min_isr_key: None,
        feature: "schemas",
    },
];

/// The internal topics as this broker would create them now. Without the built-in registry, `_schemas` may belong to
/// another one.
pub fn internal_topics(broker: &LocalBroker, image: &MetadataImage) -> Vec<(&'static StateTopic, NewTopic)> {
    let has_registry = broker.config.monitoring.schema_registry.is_built_in();
    let plan = |name| match name {
        SCHEMAS_TOPIC => has_registry.then(|| schemas_topic(broker, image)),
        _ => internal_topic(broker, image, name),
    };
    INTERNAL_TOPICS.iter().filter_map(|topic| Some((topic, plan(topic.name)?))).collect()
}

/// As in Kafka, the defaults that this broker sets take precedence over those of the controller.
pub(crate) fn topic_with_defaults(config: &BrokerConfig, name: &str) -> NewTopic {
    let factor = config.topics.replication_factor;
    NewTopic {
        name: name.to_owned(),
        partitions: if config.is_set("num.partitions") { config.topics.partitions } else { -1 },
        replication_factor: if factor.explicit { factor.wanted } else { -1 },
        ..NewTopic::default()
    }
}

/// Creates an internal topic that this broker needs itself, unless it exists.
pub(crate) async fn for_broker(broker: &LocalBroker, name: &str) {
    let image = broker.metadata.image();
    if image.topics.by_name(name).is_none() {
        let topics = internal_topic(broker, &image, name).into_iter().collect();
        submit(broker, topics, |topic| tracing::info!("topic {topic} auto-created on first use")).await;
    }
}

/// Creates a topic that a share group names for its dead letters.
pub(crate) async fn for_dead_letters(broker: &LocalBroker, name: &str) {
    // A dead letter may be all that is left of its job.
    let settings =
        [(TopicSetting::DEAD_LETTER_GROUP_ENABLE.name, "true"), (TopicSetting::RETENTION_MS.name, "-1")];
    let configs = settings.map(|(key, value)| (key.to_owned(), Some(value.to_owned()))).into();
    let topic = NewTopic { configs, ..topic_with_defaults(&broker.config, name) };
    submit(broker, vec![topic], |topic| tracing::info!("dead-letter topic {topic} created")).await;
}

/// If backups contain only tiered topics, it is one of them. See [`config::stays_on_disk`].
pub(crate) fn schemas_topic(broker: &LocalBroker, image: &MetadataImage) -> NewTopic {
    const SEGMENT_BYTES: i32 = 16 << 20;
    let (config, brokers) = (&broker.config, expected_brokers(broker, image));
    let replication_factor = config.offsets.topic_replication_factor.with_brokers(brokers);
    let min_isr = MinInsync::DEFAULT.for_replicas(replication_factor as usize);
    let mut configs = state_configs(replication_factor, min_isr as i32, SEGMENT_BYTES);
    let tiered = [
        (REMOTE_STORAGE, "true"),
        (TopicSetting::RETENTION_MS.name, "-1"),
        (TopicSetting::RETENTION_BYTES.name, "-1"),
        (TopicSetting::LOCAL_RETENTION_MS.name, "-2"),
        (TopicSetting::LOCAL_RETENTION_BYTES.name, "-2"),
    ];
    let needs_tiering = config.remote_storage.url.is_some() && !broker.backs_up_all_topics(image);
    let all = schema_settings(image).into_iter().chain(tiered.into_iter().filter(|_| needs_tiering));
    configs.extend(all.map(|(key, value)| (key.into(), Some(value.into()))));
    NewTopic { name: SCHEMAS_TOPIC.into(), partitions: 1, replication_factor, assignments: vec![], configs }
}

fn schema_settings(image: &MetadataImage) -> Vec<(&'static str, &'static str)> {
    let mut settings = vec![
        (TopicSetting::CLEANUP_POLICY.name, "compact"),
        (TopicSetting::DELETION_PROTECTION.name, "true"),
    ];
    if !has_durable_logs(image) {
        settings.push((TopicSetting::FLUSH_MESSAGES.name, "1"));
    }
    settings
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
    if *code != ErrorCode::InvalidReplicationFactor {
        return message.clone();
    }
    let advice = match INTERNAL_TOPICS.iter().find(|internal| internal.name == topic) {
        Some(StateTopic { factor_key, feature, .. }) => {
            format!("{factor_key}; {feature} are unavailable until then")
        }
        None => "default.replication.factor; this setting applies to all auto-created topics".to_owned(),
    };
    format!("{message} Start more brokers, or lower {advice}")
}

fn expected_brokers(broker: &LocalBroker, image: &MetadataImage) -> usize {
    let voters = broker.metadata.status().borrow().voters.len();
    metadata::expected_brokers(&broker.config, image, voters)
}

fn offsets_topic(config: &BrokerConfig, brokers: usize) -> NewTopic {
    let settings = &config.offsets;
    let set = |key: &str, value: String| (key.to_owned(), Some(value));
    NewTopic {
        name: OFFSETS_TOPIC.to_owned(),
        partitions: settings.topic_partitions,
        replication_factor: settings.topic_replication_factor.with_brokers(brokers),
        assignments: vec![],
        configs: vec![
            set(TopicSetting::COMPRESSION_TYPE.name, "producer".into()),
            set(TopicSetting::SEGMENT_BYTES.name, settings.topic_segment_bytes.to_string()),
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
/// of a share group. The minimum is capped, because tools and alerts compare it with the size of the ISR.
fn state_configs(replication_factor: i16, min_isr: i32, segment_bytes: i32) -> Vec<(String, Option<String>)> {
    let set = |key: &str, value: String| (key.to_owned(), Some(value));
    vec![
        set(TopicSetting::COMPRESSION_TYPE.name, "uncompressed".into()),
        set(TopicSetting::MIN_INSYNC_REPLICAS.name, min_isr.min(replication_factor.into()).to_string()),
        set(TopicSetting::SEGMENT_BYTES.name, segment_bytes.to_string()),
        set(TopicSetting::UNCLEAN_LEADER_ELECTION_ENABLE.name, "false".into()),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use config::{HostEnvironment, Layers};
    use metadata::change::Change;

    fn config(settings: &[(&str, &str)]) -> BrokerConfig {
        let fixed = settings.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
        BrokerConfig::new(Layers { fixed, ..Layers::default() }, HostEnvironment::default()).unwrap()
    }

    #[test]
    fn schemas_are_synced_by_the_previous_release_for_as_long_as_it_may_run() {
        let has_flush_setting = |level| {
            let mut image = MetadataImage::default();
            image.apply_all(&[Change::feature_level("drave.version", level)]).unwrap();
            schema_settings(&image).contains(&("flush.messages", "1"))
        };
        assert_eq!([10, 11].map(has_flush_setting), [true, false]);
    }

    #[test]
    fn the_controller_supplies_only_the_defaults_that_the_broker_does_not_set() {
        let shape = |settings: &[_]| {
            let topic = topic_with_defaults(&config(settings), "t");
            (topic.partitions, topic.replication_factor)
        };
        assert_eq!(shape(&[]), (-1, -1));
        assert_eq!(shape(&[("num.partitions", "4")]), (4, -1));
        assert_eq!(shape(&[("num.partitions", "1"), ("default.replication.factor", "2")]), (1, 2));
    }
}
