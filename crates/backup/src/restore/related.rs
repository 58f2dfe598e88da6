//! The topics that belong to a queue beside its own: its schedule topics, and the dead-letter topics of its groups.

use crate::contents::{ClusterBackup, TopicBackup};
use common::types::Uuid;
use config::{QUEUE_GROUPS, schedule_target};
use metadata::MetadataImage;
use metadata::image::ConfigResource;
use metadata::principals::copy_target;
use std::collections::BTreeSet;

/// The parts that a restore of this topic adds: the cluster lacks it and them, or an earlier run has begun them.
pub(super) fn missing_parts(backup: &ClusterBackup, name: &str, image: &MetadataImage) -> BTreeSet<Uuid> {
    let is_missing = |(id, saved): &(&Uuid, &TopicBackup)| {
        let found = image.topics.by_name(&saved.name);
        found.is_none_or(|topic| topic.origin.as_ref().is_some_and(|origin| origin.source == **id))
    };
    let Some((id, queue)) = backup.topics.iter().filter(is_missing).find(|(_, topic)| topic.name == name)
    else {
        return BTreeSet::new();
    };
    let listed = queue.configs.get(QUEUE_GROUPS).into_iter().flat_map(|list| list.split(',')).map(str::trim);
    let readers = backup.share_states.iter().flatten().filter(|(key, _)| key.partition.topic == *id);
    let groups = BTreeSet::from_iter(listed.chain(readers.map(|(key, _)| key.group.as_str())));
    let letters = BTreeSet::from_iter(groups.into_iter().filter_map(|group| {
        copy_target(&backup.configs_of(&ConfigResource::group(group))).map(str::to_owned)
    }));
    let is_part =
        |topic: &TopicBackup| letters.contains(&topic.name) || schedule_target(&topic.configs) == Some(name);
    let parts =
        backup.topics.iter().filter(is_missing).filter(|(other, topic)| *other != id && is_part(topic));
    parts.map(|(id, _)| *id).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use config::{Overrides, SCHEDULE_TARGET};
    use metadata::change::{Change, TopicCreated};
    use metadata::principals::DEAD_LETTER_TOPIC;

    #[test]
    fn a_queue_is_restored_with_its_other_topics_unless_they_exist() {
        let setting = |key: &str, value: &str| Overrides::from([(key.into(), value.into())]);
        let topics = [
            ("mails", setting(QUEUE_GROUPS, "workers")),
            ("delay.sqs.mails", setting(SCHEDULE_TARGET, "mails")),
            ("dlq.sqs.mails", Overrides::new()),
            ("delay.sqs.other", setting(SCHEDULE_TARGET, "other")),
        ];
        let topics = (1..).zip(topics).map(|(id, (name, configs))| {
            let leader_epoch = Default::default();
            (
                Uuid::from_u128(id),
                TopicBackup { name: name.into(), replicas: 1, configs, leader_epoch, partitions: vec![] },
            )
        });
        let configs = vec![(ConfigResource::group("workers"), setting(DEAD_LETTER_TOPIC, "dlq.sqs.mails"))];
        let (backup, mut image) = (
            ClusterBackup { topics: topics.collect(), configs, ..Default::default() },
            MetadataImage::default(),
        );
        let named = |image: &MetadataImage| {
            Vec::from_iter(
                missing_parts(&backup, "mails", image).iter().map(|id| backup.topics[id].name.clone()),
            )
        };
        assert_eq!(named(&image), ["delay.sqs.mails", "dlq.sqs.mails"]);
        let existing = TopicCreated { id: Uuid::from_u128(9), name: "dlq.sqs.mails".into() };
        image.apply_all(&[Change::TopicCreated(existing)]).unwrap();
        assert_eq!(named(&image), ["delay.sqs.mails"]);
    }
}
