//! Warnings of likely mistakes in the use of a queue. They depend on earlier looks at its partitions.

use common::problems::{Problem, shell_word};
use common::types::{Mono, Offset};
use config::has_share_settings;
use metadata::MetadataImage;
use metadata::image::ConfigResource;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// A consumer commits its first offset within this time.
const ABSENCE_NOTICE: Duration = Duration::from_secs(6);
const DUE_HEADER_NOTICE: Duration = Duration::from_hours(1);

/// The likely mistakes in one partition.
#[derive(Clone, Debug, Default)]
pub struct QueueMistakes {
    /// The listed groups without an offset, each with the time since which records wait for it.
    absent: BTreeMap<String, Mono>,
    /// The high watermark at the last sample.
    pub sampled: Offset,
    /// The last time at which a sample had a record with a due time.
    pub due_header_at: Option<Mono>,
}

impl QueueMistakes {
    pub(crate) fn set_absent(&mut self, groups: Vec<String>, now: Mono) {
        let earlier = std::mem::take(&mut self.absent);
        // `drave group redrive` creates its group when it first runs.
        for group in groups.into_iter().filter(|group| !group.ends_with(".redrive")) {
            let since = earlier.get(&group).copied().unwrap_or(now);
            self.absent.insert(group, since);
        }
    }
}

/// One warning for each topic and mistake.
pub fn warnings(partitions: &BTreeMap<(Arc<str>, i32), QueueMistakes>, now: Mono) -> Vec<Problem> {
    let absent = partitions.iter().flat_map(|((topic, _), mistakes)| {
        let lasting = mistakes.absent.iter().filter(move |(_, since)| now.since(**since) >= ABSENCE_NOTICE);
        lasting.map(move |(group, _)| (topic, group))
    });
    let is_recent = |at: Mono| now.since(at) < DUE_HEADER_NOTICE;
    let delayed = partitions.iter().filter(|(_, mistakes)| mistakes.due_header_at.is_some_and(is_recent));
    let absent = BTreeSet::from_iter(absent).into_iter().map(|(topic, group)| absent_group(topic, group));
    absent
        .chain(BTreeSet::from_iter(delayed.map(|((topic, _), _)| topic)).into_iter().map(|it| due_header(it)))
        .collect()
}

/// The further share groups of a topic that SQS clients cannot reach, because a topic has their name.
pub(crate) fn name_collisions(image: &MetadataImage, topic: &str, groups: &[String]) -> Vec<Problem> {
    let is_share_group = |group: &&String| {
        image.configs.of(&ConfigResource::group(*group)).is_some_and(|own| has_share_settings(own))
    };
    let further = groups
        .iter()
        .filter(is_share_group)
        .filter(|it| image.configs.polled_group(topic) != Some(it.as_str()));
    let warning = |group: &String| {
        let problem = Problem::new(
            format!("group {group} of queue {topic} has the name of a topic"),
            "under this name, SQS clients reach the topic, and no message of the group",
            format!(
                "if the group has SQS workers, give them another one: `drave queue create {topic} --group NAME`"
            ),
        );
        problem.topic(topic).topic(group).group(group).warning()
    };
    further.filter(|group| image.topics.by_name(group).is_some()).map(warning).collect()
}

fn absent_group(topic: &str, group: &str) -> Problem {
    let problem = Problem::new(
        format!("queue {topic} lists group {group}, which does not exist or has no offsets there"),
        "the queue keeps all records for this group, no lag shows them, and none expires",
        format!(
            "start its consumers, or create a share group with `drave queue create {topic} --group {}`; or else \
             remove it from drave.queue.groups",
            shell_word(group)
        ),
    );
    problem.topic(topic).group(group).warning()
}

fn due_header(topic: &str) -> Problem {
    let problem = Problem::new(
        format!(
            "in the last hour, queue {topic} has received records with drave.delay.ms or drave.deliver.at"
        ),
        "these records are delivered at once, because only a schedule topic delays records",
        format!(
            "produce them to a schedule: `drave topic create {topic}.later --config drave.schedule.target={topic}`"
        ),
    );
    problem.topic(topic).warning()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_reported_once_records_have_waited_for_it() {
        let (mut mistakes, later) = (QueueMistakes::default(), Mono::FIRST.plus(ABSENCE_NOTICE));
        mistakes.set_absent(vec!["gone".into(), "started".into(), "workers.redrive".into()], Mono::FIRST);
        mistakes.set_absent(vec!["gone".into(), "new".into(), "workers.redrive".into()], later);
        let partitions = BTreeMap::from([0, 1].map(|index| (("jobs".into(), index), mistakes.clone())));
        assert_eq!(
            Vec::from_iter(warnings(&partitions, later).into_iter().flat_map(|it| it.groups)),
            ["gone"]
        );
    }
}
