//! The topics that belong to a queue beside its own: its schedule topics, and the dead-letter topics of its groups.

use crate::contents::ClusterBackup;
use config::{QUEUE_GROUPS, schedule_target};
use metadata::MetadataImage;
use metadata::image::ConfigResource;
use metadata::principals::copy_target;
use std::collections::BTreeSet;

/// A warning for each of them that the backup has, and that the cluster lacks.
pub(super) fn missing_topics(backup: &ClusterBackup, name: &str, image: &MetadataImage) -> Vec<String> {
    let Some((id, queue)) = backup.topics.iter().find(|(_, topic)| topic.name == name) else { return vec![] };
    let listed = queue.configs.get(QUEUE_GROUPS).into_iter().flat_map(|list| list.split(',')).map(str::trim);
    let readers = backup.share_states.iter().flatten().filter(|(key, _)| key.partition.topic == *id);
    let groups = BTreeSet::from_iter(listed.chain(readers.map(|(key, _)| key.group.as_str())));
    let letters = BTreeSet::from_iter(groups.into_iter().filter_map(|group| {
        copy_target(&backup.configs_of(&ConfigResource::group(group))).map(str::to_owned)
    }));
    let missing =
        backup.topics.values().filter(|it| it.name != name && image.topics.by_name(&it.name).is_none());
    let warnings = missing.filter_map(|topic| {
        let (records, when) = if letters.contains(&topic.name) {
            ("dead letters", "first")
        } else {
            (schedule_target(&topic.configs).filter(|target| *target == name).map(|_| "delayed messages")?, "afterwards")
        };
        Some(format!(
            "topic {0} has the {records} of {name}, and is not restored with it: run `drave backup restore --topic {0}` \
             {when}",
            topic.name
        ))
    });
    warnings.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::contents::TopicBackup;
    use common::types::Uuid;
    use config::{Overrides, SCHEDULE_TARGET};
    use metadata::change::{Change, TopicCreated};
    use metadata::principals::DEAD_LETTER_TOPIC;

    #[test]
    fn the_plan_of_a_queue_names_its_other_topics_unless_they_exist() {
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
                missing_topics(&backup, "mails", image)
                    .iter()
                    .map(|it| it.split(' ').nth(1).unwrap().to_owned()),
            )
        };
        assert_eq!(named(&image), ["delay.sqs.mails", "dlq.sqs.mails"]);
        let existing = TopicCreated { id: Uuid::from_u128(9), name: "dlq.sqs.mails".into() };
        image.apply_all(&[Change::TopicCreated(existing)]).unwrap();
        assert_eq!(named(&image), ["delay.sqs.mails"]);
    }
}
