//! The replication factor of topics whose creator names none. No replicas are added later, so it counts the brokers
//! that a forming cluster is still waiting for.

use crate::MetadataImage;
use crate::features::replicates_by_default;
use config::{BrokerConfig, OFFSETS_TOPIC, has_internal_name, stays_on_disk};

/// The replication factor of a user's topic. `voters` is the size of the quorum.
pub fn default_replication_factor(config: &BrokerConfig, image: &MetadataImage, voters: usize) -> i16 {
    let brokers = if replicates_by_default(image) { expected_brokers(config, image, voters) } else { 1 };
    config.topics.replication_factor.with_brokers(brokers)
}

/// The number of brokers once the cluster has started completely, as far as the node with this `config` can know.
pub fn expected_brokers(config: &BrokerConfig, image: &MetadataImage, voters: usize) -> usize {
    let configured = config.controllers.voters.len().max(config.controllers.bootstrap_servers.len());
    let controllers = voters.max(configured);
    let is_standalone = configured == 0 && config.controller_listener_names.is_empty();
    let mut expected = image.brokers.iter().count();
    // The other controllers are probably brokers too, and register within moments.
    if config.roles.controller && config.roles.broker && image.topics.by_name(OFFSETS_TOPIC).is_none() {
        expected = expected.max(controllers);
    }
    if !is_standalone && !is_in_use(image) {
        // Several controllers are pointless unless as many brokers can fail.
        let factor = config.topics.replication_factor;
        expected = expected.max(if factor.explicit { factor.wanted.max(0) as usize } else { controllers });
    }
    expected
}

/// A user's topic shows that the operator has put the cluster into use with its present brokers.
fn is_in_use(image: &MetadataImage) -> bool {
    image.topics.iter().any(|topic| !has_internal_name(&topic.name) && !stays_on_disk(&topic.name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::change::{Change, DRAVE_VERSION, TopicCreated};
    use crate::image::BrokerRegistration;
    use common::types::Uuid;
    use config::{HostEnvironment, Layers};

    const THREE: &str = "controller.quorum.voters=1@a:1,2@b:1,3@c:1";
    const BROKER: &str = "process.roles=broker node.id=4";

    fn config(settings: &str) -> BrokerConfig {
        let pairs = settings.split(' ').filter_map(|pair| pair.split_once('='));
        let fixed = pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        BrokerConfig::new(Layers { fixed, ..Layers::default() }, HostEnvironment::default()).unwrap()
    }

    fn image(level: i16, brokers: i32, topics: &[&str]) -> MetadataImage {
        let fenced = |id| BrokerRegistration { fenced: true, ..BrokerRegistration::example(id) };
        let mut changes = vec![Change::feature_level(DRAVE_VERSION, level)];
        changes.extend((1..=brokers).map(fenced).map(Change::BrokerRegistered));
        for (id, name) in (1..).zip(topics) {
            changes
                .push(Change::TopicCreated(TopicCreated { id: Uuid::from_u128(id), name: (*name).into() }));
        }
        let mut image = MetadataImage::default();
        image.apply_all(&changes).unwrap();
        image
    }

    #[test]
    fn a_topic_gets_a_replica_on_up_to_three_brokers_unless_the_default_is_set() {
        let factors = |settings, level| {
            [1, 2, 3, 5]
                .map(|brokers| default_replication_factor(&config(settings), &image(level, brokers, &[]), 1))
        };
        assert_eq!(factors("", 11), [1, 2, 3, 3]);
        assert_eq!(factors("", 10), [1; 4], "the previous release may be the next controller");
        assert_eq!(factors("default.replication.factor=2", 11), [2; 4]);
        assert_eq!(factors("default.replication.factor=2", 10), [2; 4]);
    }

    #[test]
    fn a_forming_cluster_expects_the_brokers_that_have_not_registered() {
        let expected = |settings: &str, voters| {
            expected_brokers(&config(settings), &image(11, 1, &["_schemas"]), voters)
        };
        assert_eq!(expected("", 1), 1);
        assert_eq!(expected("default.replication.factor=3", 1), 1, "a standalone node");
        assert_eq!(expected(THREE, 1), 3);
        assert_eq!(expected("controller.quorum.bootstrap.servers=a:1,b:1,c:1", 1), 3);
        assert_eq!(expected("controller.quorum.bootstrap.servers=all:1", 3), 3);
        assert_eq!(expected(&format!("{BROKER} {THREE}"), 3), 3);
        assert_eq!(expected(&format!("{BROKER} {THREE} default.replication.factor=2"), 3), 2);
        assert_eq!(expected(&format!("{BROKER} controller.quorum.voters=9@a:1"), 1), 1);
    }

    #[test]
    fn a_small_cluster_that_is_in_use_expects_no_further_brokers() {
        let expected = |settings: &str, topics| expected_brokers(&config(settings), &image(11, 2, topics), 3);
        assert_eq!(expected(&format!("{BROKER} {THREE} default.replication.factor=3"), &["orders"]), 2);
        assert_eq!(expected(THREE, &["orders"]), 3, "the third node may be about to register");
        assert_eq!(expected(THREE, &["orders", OFFSETS_TOPIC]), 2, "it is only a controller");
    }
}
