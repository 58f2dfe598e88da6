//! Security settings of Kafka that have no effect here yet. Values other than the default are refused.

use crate::key::{Key, class, int};

pub(super) const KEYS: &[Key] = &[
    class("alter.config.policy.class.name"),
    class("client.quota.callback.class"),
    class("create.topic.policy.class.name"),
    int("max.connection.creation.rate").default("2147483647").at_least(0).cluster_wide(),
    class("principal.builder.class")
        .default("org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder")
        .per_broker(),
];
