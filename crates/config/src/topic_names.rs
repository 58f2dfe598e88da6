//! Topic names with a special meaning.

/// Stores consumer groups and their committed offsets. By default, pattern subscriptions of clients exclude internal
/// topics.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// Stores the state of transactional ids.
pub const TRANSACTIONS_TOPIC: &str = "__transaction_state";
/// Stores the progress of share groups (KIP-932).
pub const SHARE_STATE_TOPIC: &str = "__share_group_state";

/// Whether every replica keeps all records on disk, even with tiering. The schema registry, and with it the validation
/// of records, must work while the object store is down.
pub fn stays_on_disk(topic: &str) -> bool {
    topic == "_schemas"
}

/// Whether a coordinator keeps its state in the topic. Clients cannot write to these topics and, as in Kafka, only they
/// have the flag `is_internal` in Metadata responses.
#[inline]
pub fn is_coordinator_topic(name: &str) -> bool {
    matches!(name, OFFSETS_TOPIC | TRANSACTIONS_TOPIC | SHARE_STATE_TOPIC)
}

/// Whether the name marks the topic as part of a cluster's own state, such as a coordinator topic or Kafka's
/// `__remote_log_metadata`. Mirrors omit these topics.
pub fn has_internal_name(name: &str) -> bool {
    name.starts_with("__")
}

/// The default dead-letter topic of `drave queue create`.
pub fn dead_letter_name(queue: &str) -> String {
    format!("dlq.{queue}")
}

/// The dead-letter topic of a queue from CreateQueue, unless its redrive policy names another queue.
pub fn sqs_dead_letter_name(queue: &str) -> String {
    format!("dlq.sqs.{queue}")
}

/// The schedule topic for the messages that SQS clients send to a queue with a delay.
pub fn sqs_schedule_name(queue: &str) -> String {
    format!("delay.sqs.{queue}")
}
