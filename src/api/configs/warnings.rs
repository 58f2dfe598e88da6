//! Warnings about stored settings that the controller would not store in this form now. They keep their effect.

use crate::api::context::ControllerContext;
use common::problems::Problem;
use config::{FilterMistake, Overrides, SCHEDULE_TARGET, SHARE_FILTER};
use metadata::MetadataImage;
use metadata::controller::dead_letter_topic_fault;
use metadata::image::{ConfigResource, ResourceKind};
use metadata::principals::{self, DEAD_LETTER_TOPIC};

impl ControllerContext {
    pub(crate) fn setting_problems(&self) -> Vec<Problem> {
        let (image, has_authorizer) = (self.metadata.image(), self.config.security.authorizer.is_some());
        let mut found = warnings(&image, has_authorizer);
        if has_authorizer {
            found.extend(host::copy_permission::endangered_groups(&self.config, &image));
        }
        found
    }
}

fn warnings(image: &MetadataImage, has_authorizer: bool) -> Vec<Problem> {
    let mut found = vec![];
    for (group, values) in image.configs.groups() {
        found.extend(malformed_filter(group, values));
        found.extend(unsuitable_dead_letter_topic(image, group, values));
    }
    if has_authorizer {
        for (resource, values) in image.configs.iter() {
            if principals::is_missing(values) {
                found
                    .extend(missing_principal(resource, "records are copied without an authorization check"));
            } else if principals::is_unknown(values) {
                let consequence =
                    "no record is copied to it, because a mirror could not learn who configured it";
                found.extend(missing_principal(resource, consequence));
            }
        }
    }
    found.into_iter().map(Problem::warning).collect()
}

/// The text omits the filter: to see it takes the DescribeConfigs permission.
fn malformed_filter(group: &str, values: &Overrides) -> Option<Problem> {
    let mistake = FilterMistake::find(values.get(SHARE_FILTER)?)?;
    let problem = Problem::new(
        format!("the filter of group {group} is malformed: {mistake}"),
        "the filter is interpreted literally, so the group may skip records that it should process",
        format!("correct {SHARE_FILTER}"),
    );
    Some(problem.group(group))
}

fn unsuitable_dead_letter_topic(image: &MetadataImage, group: &str, values: &Overrides) -> Option<Problem> {
    let topic = principals::copy_target(values)?;
    let fault = dead_letter_topic_fault(image.configs.of(&ConfigResource::topic(topic))?)?;
    let problem = Problem::new(
        format!("dead-letter topic {topic} of group {group} is {fault}"),
        "dead letters may be rejected or deleted",
        format!("change the topic's settings, or set {DEAD_LETTER_TOPIC} to another topic"),
    );
    Some(problem.group(group).topic(topic))
}

fn missing_principal(resource: &ConfigResource, consequence: &str) -> Option<Problem> {
    let name = &resource.name;
    let problem = |subject: &str, key: &str| {
        Problem::new(format!("{subject} {name} has no principal"), consequence, format!("set {key} again"))
    };
    match resource.kind {
        ResourceKind::Topic => Some(problem("the schedule target of topic", SCHEDULE_TARGET).topic(name)),
        ResourceKind::Group => Some(problem("the dead-letter topic of group", DEAD_LETTER_TOPIC).group(name)),
        ResourceKind::Broker | ResourceKind::ClientMetrics => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use metadata::change::{Change, ConfigSet};

    #[test]
    fn settings_of_earlier_releases_cause_warnings() {
        let stored = [
            (ConfigResource::group("a"), SHARE_FILTER, "key==a"),
            (ConfigResource::group("b"), SHARE_FILTER, "key=a"),
            (ConfigResource::group("b"), DEAD_LETTER_TOPIC, "dlq.b"),
            (ConfigResource::topic("dlq.b"), "cleanup.policy", "compact"),
            (ConfigResource::topic("old"), SCHEDULE_TARGET, "due"),
            (ConfigResource::topic("new"), SCHEDULE_TARGET, "due"),
            (ConfigResource::topic("new"), "drave.principal", "::1 User:ann"),
        ];
        let changes = stored.map(|(resource, key, value)| {
            Change::ConfigSet(ConfigSet { resource, key: key.into(), value: value.into() })
        });
        let mut image = MetadataImage::default();
        image.apply_all(&changes).unwrap();
        let found = warnings(&image, true);
        let expected = ["a is malformed", "b is compacted", "old has no principal", "b has no principal"];
        assert_eq!(found.len(), expected.len());
        for (warning, text) in found.iter().zip(expected) {
            assert!(format!("{warning:?}").contains(text), "{warning:?}");
        }
        assert_eq!(warnings(&image, false), found[..2]);
    }
}
