//! The controller's records of what belongs to a queue.
//!
//! Like [principals](crate::principals), they are among the values of a topic, so they are deleted, restored, backed up
//! and mirrored with it, and no client can set them. Each is a list with commas. They name topics and groups, as ACLs
//! do, because a mirror and a restore give topics other ids.

use crate::image::{ConfigResource, ConfigsImage};
use config::{Overrides, QUEUE_GROUPS, TopicSetting, has_share_settings};
use serde::{Deserialize, Serialize};
use std::fmt;

/// On a dead-letter or delay topic: its [`PartOwner`]s.
pub const OWNERS: &str = "drave.recorded.owners";
/// On a queue: the groups whose names lead SQS clients to this queue, even if others list them too.
pub const NAMES: &str = "drave.recorded.names";
/// On a queue: those of its [`NAMES`] that no topic may get.
pub const RESERVED_NAMES: &str = "drave.recorded.reserved.names";
/// On a queue that is about to be deleted: a `SavedQueue` in JSON.
pub const SAVED: &str = "drave.recorded.saved";

/// A queue to which a topic belongs. The broker copies between them without a principal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartOwner {
    pub queue: String,
    /// The group whose dead letters the topic takes. `None` for the delay topic.
    pub group: Option<String>,
    /// The topic is older than these records, so rights on the queue do not extend to it.
    pub is_adopted: bool,
}

impl PartOwner {
    fn parse(text: &str) -> Option<PartOwner> {
        let (kind, rest) = text.split_once(' ')?;
        let (queue, group) = rest.split_once(' ').map_or((rest, None), |(queue, group)| (queue, Some(group)));
        Some(PartOwner { queue: queue.into(), group: group.map(Into::into), is_adopted: kind != "own" })
    }
}

/// The group comes last, because only its name can contain spaces.
impl fmt::Display for PartOwner {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} {}", if self.is_adopted { "adopted" } else { "own" }, self.queue)?;
        self.group.iter().try_for_each(|group| write!(out, " {group}"))
    }
}

pub fn is_record(key: &str) -> bool {
    key.starts_with("drave.recorded.")
}

/// The records that stay with a copy of the topic in another cluster.
pub fn lasting(values: &Overrides) -> Overrides {
    let lasting = values.iter().filter(|(key, _)| is_record(key) && *key != SAVED);
    lasting.map(|(key, value)| (key.clone(), value.clone())).collect()
}

/// The owners of a topic with these values.
pub fn owners(values: &Overrides) -> Vec<PartOwner> {
    values.get(OWNERS).into_iter().flat_map(|all| all.split(',')).filter_map(PartOwner::parse).collect()
}

impl ConfigsImage {
    /// The items of a topic's record or setting.
    pub(crate) fn listed<'a>(&'a self, topic: &str, key: &str) -> impl Iterator<Item = &'a str> + use<'a> {
        let list = self.get(&ConfigResource::topic(topic), key).unwrap_or_default();
        list.split(',').map(str::trim).filter(|item| !item.is_empty())
    }

    /// `drave.queue.groups`
    pub fn queue_groups<'a>(&'a self, topic: &str) -> impl Iterator<Item = &'a str> + use<'a> {
        self.listed(topic, QUEUE_GROUPS)
    }

    pub fn part_owners(&self, topic: &str) -> Vec<PartOwner> {
        self.of(&ConfigResource::topic(topic)).map_or(vec![], |own| owners(own))
    }

    /// Whether `part` takes the dead letters of this group from the queue, or without a group its delayed records.
    pub fn is_part_of(&self, part: &str, queue: &str, group: Option<&str>) -> bool {
        self.part_owners(part).iter().any(|owner| owner.queue == queue && owner.group.as_deref() == group)
    }

    /// The queue for which a group's name stands.
    pub fn named_queue<'a>(&'a self, group: &'a str) -> Option<&'a str> {
        self.queues_listing(group).find(|queue| self.listed(queue, NAMES).any(|name| name == group))
    }

    /// Whether a topic of this name would take the queue of a share group from its SQS workers.
    pub fn is_name_of_queue_group(&self, name: &str) -> bool {
        let reserves = |queue| self.listed(queue, RESERVED_NAMES).any(|reserved| reserved == name);
        self.queues_listing(name).any(reserves) && self.has_share_settings(name)
    }

    /// The group from which SQS clients receive under the name of a queue. The queue may list it no more.
    pub fn polled_group<'a>(&'a self, queue: &str) -> Option<&'a str> {
        let chosen = self.get(&ConfigResource::topic(queue), TopicSetting::QUEUE_SQS_GROUP.name);
        chosen
            .map(str::trim)
            .or_else(|| self.queue_groups(queue).find(|group| self.has_share_settings(group)))
    }

    fn has_share_settings(&self, group: &str) -> bool {
        self.of(&ConfigResource::group(group)).is_some_and(|own| has_share_settings(own))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_owner_is_read_as_it_was_written() {
        for (group, is_adopted) in [(None, false), (Some("night shift"), true)] {
            let owner = PartOwner { queue: "jobs".into(), group: group.map(Into::into), is_adopted };
            assert_eq!(PartOwner::parse(&owner.to_string()), Some(owner));
        }
    }
}
