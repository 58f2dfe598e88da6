//! The topics and groups that belong to a queue, and those of them that its deletion must keep.

use crate::queue_plan::redrive_group_name;
use crate::{ClientError, ClusterClient, ConfigOwner, Destination};
use common::types::ErrorCode;
use config::{
    DEAD_LETTER_TOPIC, ListChange, Overrides, QUEUE_GROUPS, RedrivePolicy, TopicSetting, dead_letter_name,
    has_share_settings, schedule_target, sqs_dead_letter_name,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use transport::wire::queues::QueueRequest;

type OwnSettings = BTreeMap<String, Arc<Overrides>>;

/// The own settings of all topics, and of the groups that have any.
#[derive(Default)]
pub struct QueueInventory {
    pub topics: OwnSettings,
    pub groups: OwnSettings,
    /// The first error that has left the inventory incomplete.
    pub gap: Option<ClientError>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueuePart {
    pub name: String,
    /// The reason for which the part outlives its queue.
    pub other_use: Option<String>,
}

/// The group and the dead-letter topics of a queue that is about to be deleted.
#[derive(PartialEq, Eq)]
pub struct QueueRemoval {
    pub group: QueuePart,
    pub dead_letters: Vec<QueuePart>,
    group_keys: Vec<String>,
}

impl QueueInventory {
    /// Reads as much as the user may describe.
    pub async fn read(cluster: &mut ClusterClient) -> Result<QueueInventory, ClientError> {
        let mut inventory = QueueInventory::default();
        let topics = match cluster.configured(ConfigOwner::Topic).await {
            Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => {
                inventory.gap = Some(error);
                cluster.all_topics().await?.into_iter().map(|topic| topic.name).collect()
            }
            names => names?,
        };
        inventory.topics = inventory.own_settings(cluster, ConfigOwner::Topic, &topics).await?;
        let groups = if inventory.gap.is_some() {
            let listed = topics.iter().flat_map(|topic| inventory.groups_of(topic));
            Vec::from_iter(BTreeSet::from_iter(listed).into_iter().map(str::to_owned))
        } else {
            cluster.configured(ConfigOwner::Group).await?
        };
        inventory.groups = inventory.own_settings(cluster, ConfigOwner::Group, &groups).await?;
        Ok(inventory)
    }

    async fn own_settings(
        &mut self,
        cluster: &mut ClusterClient,
        owner: ConfigOwner,
        names: &[String],
    ) -> Result<OwnSettings, ClientError> {
        let mut found = OwnSettings::new();
        for (name, configs) in cluster.each_own_config(owner, names).await? {
            match configs {
                Ok(configs) => {
                    let own = configs.into_iter().filter_map(|it| Some((it.name, it.value?)));
                    found.insert(name, Arc::new(own.collect()));
                }
                Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {}
                Err(error) => _ = self.gap.get_or_insert(error),
            }
        }
        Ok(found)
    }

    /// Empty unless the topic is a queue.
    pub fn groups_of(&self, topic: &str) -> Vec<&str> {
        let listed = self.topics.get(topic).and_then(|own| own.get(QUEUE_GROUPS)).map_or("", String::as_str);
        listed.split(',').map(str::trim).filter(|group| !group.is_empty()).collect()
    }

    /// Whether SQS clients reach a group of this queue only under the group's own name.
    pub fn is_further_sqs_queue(&self, queue: &str, group: &str) -> bool {
        self.is_share_group(group)
            && self.polled_group(queue) != Some(group)
            && !self.topics.contains_key(group)
            && self.other_use_of_group(queue, group).is_none()
    }

    /// The group from which SQS clients receive under the queue's name.
    pub fn polled_group(&self, queue: &str) -> Option<&str> {
        let chosen =
            self.topics.get(queue)?.get(TopicSetting::QUEUE_SQS_GROUP.name).map(|group| group.trim());
        chosen.or_else(|| self.groups_of(queue).into_iter().find(|group| self.is_share_group(group)))
    }

    fn is_share_group(&self, group: &str) -> bool {
        self.groups.get(group).is_some_and(|own| has_share_settings(own))
    }

    /// The topics that deliver delayed records to this one.
    pub fn schedules_of(&self, topic: &str) -> Vec<&str> {
        let schedules = self.topics.iter().filter(|(_, own)| schedule_target(own) == Some(topic));
        schedules.map(|(name, _)| name.as_str()).collect()
    }

    pub fn dead_letter_topic(&self, group: &str) -> Option<&str> {
        Some(self.groups.get(group)?.get(DEAD_LETTER_TOPIC)?.trim()).filter(|topic| !topic.is_empty())
    }

    /// Includes the topic that an SQS queue had before its redrive policy.
    pub fn dead_letter_topics_of(&self, queue: &str) -> Vec<&str> {
        let former = sqs_dead_letter_name(queue);
        let named = self.groups_of(queue).into_iter().filter_map(|group| self.dead_letter_topic(group));
        let names = BTreeSet::from_iter(named.chain([former.as_str()]).filter(|name| *name != queue));
        names.into_iter().filter_map(|name| Some(self.topics.get_key_value(name)?.0.as_str())).collect()
    }

    /// The queue's default dead-letter topic, if no group writes to it any more. Only its name links it to the queue.
    pub fn replaced_dead_letter_topic(&self, queue: &str) -> Option<String> {
        Some(dead_letter_name(queue))
            .filter(|name| self.topics.contains_key(name) && self.writers_of(name).next().is_none())
    }

    /// The queues whose redrive policy names this one.
    pub fn redrive_sources(&self, queue: &str) -> Vec<&str> {
        let policy = |group: &str| RedrivePolicy::of(self.groups.get(group)?);
        let names_it = |source: &&str| {
            *source != queue
                && self.groups_of(source).into_iter().filter_map(policy).any(|it| it.queue == queue)
        };
        self.topics.keys().map(String::as_str).filter(names_it).collect()
    }

    /// The groups whose dead letters go to this topic.
    pub fn writers_of<'a>(&'a self, topic: &'a str) -> impl Iterator<Item = &'a str> {
        self.groups
            .keys()
            .map(String::as_str)
            .filter(move |group| self.dead_letter_topic(group) == Some(topic))
    }

    pub fn is_protected(&self, topic: &str) -> bool {
        TopicSetting::DELETION_PROTECTION.is_on(self.topics.get(topic).map(|own| &**own))
    }

    fn other_use_of_group(&self, queue: &str, group: &str) -> Option<String> {
        let other =
            self.topics.keys().find(|topic| *topic != queue && self.groups_of(topic).contains(&group))?;
        Some(format!("queue {other} lists it too"))
    }

    fn other_use_of_dead_letters(&self, topic: &str, group: &QueuePart) -> Option<String> {
        if self.groups_of(topic).iter().any(|listed| *listed != redrive_group_name(&group.name)) {
            return Some("it is a queue of its own".into());
        }
        if self.is_protected(topic) {
            return Some("it has drave.deletion.protection=true".into());
        }
        let writer = self.writers_of(topic).find(|writer| *writer != group.name || group.other_use.is_some());
        let writer = writer.map(|writer| format!("group {writer} still writes to it"));
        writer.or_else(|| Some(format!("schedule {} delivers to it", self.schedules_of(topic).first()?)))
    }
}

impl QueueRemoval {
    /// Does not look for readers of the dead letters: see [`QueueRemoval::keep_read_topics`].
    pub async fn prepare(
        cluster: &mut ClusterClient,
        inventory: &QueueInventory,
        queue: &str,
        group: &str,
    ) -> Result<QueueRemoval, ClientError> {
        let other_use = match inventory.other_use_of_group(queue, group) {
            None => use_beyond(cluster, group, queue).await?,
            listed => listed,
        };
        let group_keys =
            inventory.groups.get(group).into_iter().flat_map(|own| own.keys().cloned()).collect();
        let group = QueuePart { name: group.to_owned(), other_use };
        let dead_letters = inventory.dead_letter_topics_of(queue).into_iter().map(|topic| QueuePart {
            name: topic.to_owned(),
            other_use: inventory.other_use_of_dead_letters(topic, &group),
        });
        Ok(QueueRemoval { dead_letters: dead_letters.collect(), group, group_keys })
    }

    /// Keeps the dead-letter topics that other groups read. Returns such a group for every topic that has one.
    pub async fn keep_read_topics(
        &mut self,
        cluster: &mut ClusterClient,
        is_ignored: impl Fn(&str) -> bool,
    ) -> Result<BTreeMap<String, String>, ClientError> {
        let own = [self.group.name.clone(), redrive_group_name(&self.group.name)];
        let mut others = cluster.groups().await?;
        others.retain(|listed| !own.contains(&listed.group) && !is_ignored(&listed.group));
        let mut readers = BTreeMap::new();
        for (group, topics) in
            topics_read_by(cluster, others.iter().map(|it| (it.group.clone(), it.is_share())).collect())
                .await?
        {
            readers.extend(topics.into_iter().map(|topic| (topic, group.clone())));
        }
        for part in self.dead_letters.iter_mut().filter(|part| part.other_use.is_none()) {
            part.other_use = readers.get(&part.name).map(|group| format!("group {group} reads it"));
        }
        Ok(readers)
    }

    pub fn unused_dead_letters(&self) -> Vec<String> {
        self.dead_letters
            .iter()
            .filter(|part| part.other_use.is_none())
            .map(|part| part.name.clone())
            .collect()
    }

    /// Lets `drave topic restore` bring back all that is about to be deleted with the queue.
    pub async fn save(
        &self,
        cluster: &mut ClusterClient,
        inventory: &QueueInventory,
        queue: &str,
    ) -> Result<(), ClientError> {
        let parts =
            inventory.schedules_of(queue).into_iter().map(str::to_owned).chain(self.unused_dead_letters());
        let group = self.group.other_use.is_none().then(|| self.group.name.clone());
        cluster
            .change_queue(&QueueRequest::Save { queue: queue.to_owned(), group, parts: parts.collect() })
            .await
    }

    /// Takes the group off the list of a queue that has others.
    pub async fn unlist_group(&self, cluster: &mut ClusterClient, queue: &str) -> Result<(), ClientError> {
        let features = cluster.features(Destination::Any).await?.features;
        // A leader may run 0.8.0, which would hand the group's own records to the last other group.
        if features.iter().any(|feature| feature.name == "drave.version" && feature.level < 11) {
            let checks = [(TopicSetting::QUEUE_RECIPIENTS_ENABLE.name.to_owned(), "true".to_owned())];
            cluster.set_configs(ConfigOwner::Topic, queue, &checks, &[]).await?;
        }
        let group = std::slice::from_ref(&self.group.name);
        cluster.change_list(ConfigOwner::Topic, queue, (QUEUE_GROUPS, ListChange::Subtract), group).await
    }

    /// Deletes the group with its settings, unless it has another use. With members, it fails after the settings.
    pub async fn delete_group(&self, cluster: &mut ClusterClient) -> Result<(), ClientError> {
        if self.group.other_use.is_some() {
            return Ok(());
        }
        cluster.set_configs(ConfigOwner::Group, &self.group.name, &[], &self.group_keys).await?;
        match cluster.delete_group(&self.group.name).await {
            Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => Ok(()),
            deleted => deleted,
        }
    }
}

/// The use of a group that only this queue lists.
async fn use_beyond(
    cluster: &mut ClusterClient,
    group: &str,
    queue: &str,
) -> Result<Option<String>, ClientError> {
    let is_share_group = cluster.share_group(group).await?.is_some();
    Ok(match topics_read_by(cluster, vec![(group.to_owned(), is_share_group)]).await?.remove(group) {
        Some(_) if !is_share_group => Some("it is not a share group".into()),
        topics => topics.into_iter().flatten().find(|it| it != queue).map(|it| format!("it also reads {it}")),
    })
}

/// The topics in which each group has offsets or assignments. Omits those that do not exist. `groups` says of each
/// whether it is a share group.
async fn topics_read_by(
    cluster: &mut ClusterClient,
    groups: Vec<(String, bool)>,
) -> Result<BTreeMap<String, BTreeSet<String>>, ClientError> {
    let of_kind =
        |is_share| Vec::from_iter(groups.iter().filter(|it| it.1 == is_share).map(|it| it.0.clone()));
    let mut partitions = BTreeMap::new();
    for (group, offsets) in cluster.shared_offsets_of(&of_kind(true)).await {
        partitions.insert(group, offsets.map(|offsets| Vec::from_iter(offsets.into_keys())));
    }
    for (group, described) in cluster.describe_groups(&of_kind(false)).await {
        let read = described.map(|found| {
            let assigned = found.members.into_iter().flat_map(|member| member.partitions);
            found.committed.into_keys().chain(assigned).collect()
        });
        partitions.insert(group, read);
    }
    partitions.retain(|_, read| {
        read.as_ref().err().and_then(ClientError::code) != Some(ErrorCode::GroupIdNotFound)
    });
    partitions
        .into_iter()
        .map(|(group, read)| Ok((group, read?.into_iter().map(|(topic, _)| topic).collect())))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each line has a name and its settings.
    fn settings(lines: &[&str]) -> OwnSettings {
        let resource = |line: &&str| {
            let pairs = line.split(' ').filter_map(|pair| pair.split_once('='));
            let own = pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
            (line.split(' ').next().unwrap().to_owned(), Arc::new(own))
        };
        lines.iter().map(resource).collect()
    }

    fn inventory() -> QueueInventory {
        let topics = settings(&[
            "jobs drave.queue.groups=jobs",
            "failed drave.queue.groups=failed",
            "mails drave.queue.groups=mailers",
            "letters drave.queue.groups=mailers",
            "later drave.schedule.target=jobs",
            "dlq.sqs.jobs",
            "dlq.jobs drave.queue.groups=jobs.redrive",
            "dlq.mails",
        ]);
        let groups = settings(&[
            "jobs errors.deadletterqueue.topic.name=failed drave.sqs.max.receive.count=3",
            "stale errors.deadletterqueue.topic.name=mails drave.sqs.max.receive.count=3",
            "mailers errors.deadletterqueue.topic.name=dlq.mails",
        ]);
        QueueInventory { topics, groups, gap: None }
    }

    #[test]
    fn a_queue_has_its_schedules_its_dead_letters_and_its_sources() {
        let inventory = inventory();
        assert_eq!(inventory.schedules_of("jobs"), ["later"]);
        assert_eq!(inventory.dead_letter_topics_of("jobs"), ["dlq.sqs.jobs", "failed"]);
        let replaced = ["jobs", "mails", "failed"].map(|queue| inventory.replaced_dead_letter_topic(queue));
        assert_eq!(replaced, [Some("dlq.jobs".into()), None, None]);
        assert_eq!(inventory.redrive_sources("failed"), ["jobs"]);
        assert!(inventory.redrive_sources("mails").is_empty(), "the policy of a deleted queue names nothing");
    }

    #[test]
    fn a_part_outlives_its_queue_if_something_else_uses_it() {
        let inventory = inventory();
        let group = |queue, name: &str| QueuePart {
            name: name.into(),
            other_use: inventory.other_use_of_group(queue, name),
        };
        let (jobs, mailers) = (group("jobs", "jobs"), group("mails", "mailers"));
        assert_eq!(
            (&jobs.other_use, mailers.other_use.as_deref()),
            (&None, Some("queue letters lists it too"))
        );
        for (topic, group, expected) in [
            ("dlq.sqs.jobs", &jobs, None),
            ("dlq.jobs", &jobs, None),
            ("failed", &jobs, Some("it is a queue of its own")),
            ("dlq.mails", &jobs, Some("group mailers still writes to it")),
            ("dlq.mails", &mailers, Some("group mailers still writes to it")),
        ] {
            assert_eq!(inventory.other_use_of_dead_letters(topic, group).as_deref(), expected, "{topic}");
        }
    }
}
