//! The permission to copy records: to the target of a schedule topic, to a dead-letter topic, or to a table.
//!
//! The broker copies on behalf of the principal that configured the copy, with the permissions that it has now. Copies
//! between a queue and its own topics need no principal.

use crate::{LocalBroker, acls};
use common::problems::Problem;
use config::{BrokerConfig, SCHEDULE_TARGET, TABLE_VALUE};
use metadata::MetadataImage;
use metadata::change::{AclResourceType, Operation};
use metadata::image::{AclRequester, ConfigResource, ResourceKind};
use metadata::principals::{self, ConfigRequester, DEAD_LETTER_TOPIC};

/// The setting that causes a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopySetting<'a> {
    Schedule,
    DeadLetters { group: &'a str },
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CopyDenied {
    #[error("{principal}, who configured it, has no {operation:?} permission on topic {topic}")]
    Forbidden { principal: String, host: String, operation: Operation, topic: String, key: &'static str },
    #[error("a mirror has copied {key} without the principal that configured it")]
    UnknownPrincipal { key: &'static str },
}

impl CopyDenied {
    pub fn remedy(&self) -> String {
        match self {
            CopyDenied::Forbidden { principal, host, key, .. } => format!(
                "grant the permission to {principal} from host {host}, or set {key} again as an authorized user"
            ),
            CopyDenied::UnknownPrincipal { key } => {
                format!("check {key}, and set it again as an authorized user")
            }
        }
    }
}

impl LocalBroker {
    /// Checks that records may be copied now. `target` must come from `image`, which has the principal that chose it.
    pub fn authorize_copy(
        &self,
        image: &MetadataImage,
        setting: CopySetting<'_>,
        source: &str,
        target: &str,
    ) -> Result<(), CopyDenied> {
        check(&self.config, image, setting, Some(source), target)
    }
}

/// Without a `source`, only the permission on the target counts.
fn check(
    config: &BrokerConfig,
    image: &MetadataImage,
    setting: CopySetting<'_>,
    source: Option<&str>,
    target: &str,
) -> Result<(), CopyDenied> {
    if config.security.authorizer.is_none()
        || source.is_some_and(|source| is_own(image, setting, source, target))
    {
        return Ok(());
    }
    let (resource, key) = match setting {
        CopySetting::Schedule => (ConfigResource::topic(source.unwrap_or_default()), SCHEDULE_TARGET),
        CopySetting::DeadLetters { group } => (ConfigResource::group(group), DEAD_LETTER_TOPIC),
    };
    let Some(values) = image.configs.of(&resource) else { return Ok(()) };
    if principals::is_unknown(values) {
        return Err(CopyDenied::UnknownPrincipal { key });
    }
    for ConfigRequester { principal, host } in principals::stored(values) {
        for (operation, topic) in
            source.map(|it| (Operation::Read, it)).into_iter().chain([(Operation::Write, target)])
        {
            let requester = AclRequester::alone(&principal, &host, operation);
            if acls::refusal(config, image, requester, AclResourceType::Topic, topic).is_some() {
                return Err(CopyDenied::Forbidden {
                    principal,
                    host,
                    operation,
                    topic: topic.to_owned(),
                    key,
                });
            }
        }
    }
    Ok(())
}

/// Checks that records of `topic` may be added to its table now. Returns the principal, unless no ACLs apply.
pub fn authorize_table(
    config: &BrokerConfig,
    image: &MetadataImage,
    topic: &str,
) -> Result<Option<ConfigRequester>, CopyDenied> {
    if config.security.authorizer.is_none() {
        return Ok(None);
    }
    let (key, operation) = (TABLE_VALUE, Operation::Read);
    let stored = image.configs.of(&ConfigResource::topic(topic)).and_then(|own| principals::of_table(own));
    let user = stored.ok_or(CopyDenied::UnknownPrincipal { key })?;
    if acls::refusal(config, image, user.asking(operation), AclResourceType::Topic, topic).is_none() {
        return Ok(Some(user));
    }
    Err(CopyDenied::Forbidden {
        principal: user.principal,
        host: user.host,
        operation,
        topic: topic.into(),
        key,
    })
}

fn is_own(image: &MetadataImage, setting: CopySetting<'_>, source: &str, target: &str) -> bool {
    match setting {
        CopySetting::Schedule => image.configs.is_part_of(source, target, None),
        CopySetting::DeadLetters { group } => image.configs.is_part_of(target, source, Some(group)),
    }
}

/// The copies that the metadata shows, each with its source and target. A group without a queue may read any topic.
fn copies(image: &MetadataImage) -> impl Iterator<Item = (CopySetting<'_>, Option<&str>, &str)> {
    image.configs.iter().flat_map(|(resource, values)| {
        let (name, Some(target)) = (resource.name.as_str(), principals::copy_target(values)) else {
            return vec![];
        };
        if resource.kind == ResourceKind::Topic {
            return vec![(CopySetting::Schedule, Some(name), target)];
        }
        let mut sources = Vec::from_iter(image.configs.queues_listing(name).map(Some));
        if sources.is_empty() {
            sources.push(None);
        }
        sources.into_iter().map(|source| (CopySetting::DeadLetters { group: name }, source, target)).collect()
    })
}

/// A sentence for each copy that was permitted `before` a change of the ACLs, but is not `after` it.
pub fn stopped_copies(config: &BrokerConfig, before: &MetadataImage, after: &MetadataImage) -> Vec<String> {
    let stopped = copies(after).filter_map(|(setting, source, target)| {
        let denied = check(config, after, setting, source, target).err()?;
        check(config, before, setting, source, target).ok()?;
        let what = match setting {
            CopySetting::Schedule => format!("schedule {} stops delivering", source?),
            CopySetting::DeadLetters { group } => format!("group {group} stops at its next dead letter"),
        };
        Some(format!("{what}: {denied}; {}", denied.remedy()))
    });
    let mut stopped = Vec::from_iter(stopped);
    stopped.dedup();
    for topic in after.table_topics().filter(|topic| authorize_table(config, before, &topic.name).is_ok()) {
        let denied = authorize_table(config, after, &topic.name).err();
        stopped.extend(
            denied.map(|denied| format!("table {} stops: {denied}; {}", topic.name, denied.remedy())),
        );
    }
    stopped
}

/// A warning for each group whose principal may not write its dead letters. Schedules report that themselves.
pub fn endangered_groups(config: &BrokerConfig, image: &MetadataImage) -> Vec<Problem> {
    let endangered = copies(image).filter_map(|(setting, _, target)| {
        let CopySetting::DeadLetters { group } = setting else { return None };
        // Anybody can list the group in a topic that it never reads, so one own queue rules out the warning.
        let has_own_topic =
            image.configs.part_owners(target).iter().any(|it| it.group.as_deref() == Some(group));
        let denied @ CopyDenied::Forbidden { .. } = check(config, image, setting, None, target).err()? else {
            return None;
        };
        let problem = Problem::new(
            format!("group {group} cannot write dead letters: {denied}"),
            "the group stops delivering a partition at its next dead letter",
            denied.remedy(),
        );
        (!has_own_topic).then(|| problem.group(group).topic(target).warning())
    });
    let mut endangered = Vec::from_iter(endangered);
    endangered.dedup_by(|a, b| a.summary == b.summary);
    endangered
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{image_with, with_authorizer};

    #[test]
    fn only_copies_beyond_a_queue_stop_with_their_principal() {
        let values = [
            "topic jobs drave.queue.groups=own,other",
            "topic dlq.jobs drave.recorded.owners=adopted jobs own",
            "group own errors.deadletterqueue.topic.name=dlq.jobs",
            "group own drave.principal=h User:ann",
            "group other errors.deadletterqueue.topic.name=dlq.jobs",
            "group other drave.principal=h User:ann",
            "topic delay drave.schedule.target=jobs",
            "topic delay drave.principal=h User:ann",
            "topic delay drave.recorded.owners=own jobs",
            "topic later drave.schedule.target=jobs",
            "topic later drave.principal=h User:ann",
        ];
        let (before, after) = (image_with(&values, &["Allow All topic *"]), image_with(&values, &[]));
        let stopped = stopped_copies(&with_authorizer(), &before, &after);
        let mut stopped = Vec::from_iter(stopped.iter().map(|line| line.split(':').next().unwrap()));
        stopped.sort();
        assert_eq!(stopped, ["group other stops at its next dead letter", "schedule later stops delivering"]);
        assert!(stopped_copies(&with_authorizer(), &after, &after).is_empty());
        let groups = |image| {
            Vec::from_iter(endangered_groups(&with_authorizer(), image).into_iter().flat_map(|it| it.groups))
        };
        assert_eq!((groups(&before), groups(&after)), (vec![], vec!["other".to_owned()]));
    }
}
