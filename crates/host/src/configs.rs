//! The settings that are in effect, from the static configuration and the metadata.

use config::{BrokerConfig, Overrides, TopicConfig};
use metadata::MetadataImage;
use metadata::image::ConfigResource;
use std::sync::Arc;

/// The dynamic configuration of `resource`.
pub fn overrides(image: &MetadataImage, resource: &ConfigResource) -> Overrides {
    image.configs.of(resource).map(|set| (**set).clone()).unwrap_or_default()
}

/// The configuration of this node, `fixed`, with its dynamic values.
pub fn effective(fixed: &Arc<BrokerConfig>, image: &MetadataImage) -> Arc<BrokerConfig> {
    let all = ConfigResource::all_brokers();
    let own = ConfigResource::broker(fixed.node_id);
    fixed
        .shared_with_dynamic(&overrides(image, &all), &overrides(image, &own))
        .unwrap_or_else(|_| fixed.clone())
}

/// The settings of a topic on a broker with the configuration `broker`.
pub fn of_topic(broker: &BrokerConfig, image: &MetadataImage, name: &str) -> TopicConfig {
    TopicConfig::resolve(broker, &overrides(image, &ConfigResource::topic(name)))
}
