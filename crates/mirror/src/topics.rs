//! Lets new topics, added partitions and topic settings follow the source.

use super::settings::source::ReportedSettings;
use super::supervisor::SyncFindings;
use super::{Mirror, MirrorResult, Patterns, item_error, source_error};
use client::{ClusterClient, ConfigOwner, SourceTopic};
use common::mirror::{MirrorState, NameMatcher, TopicMirror};
use common::types::ErrorCode;
use config::{Overrides, has_internal_name};
use host::configs::overrides;
use metadata::MetadataImage;
use metadata::change::{AclResourceType, Operation};
use metadata::controller::MirrorEdit;
use metadata::image::ConfigResource;
use schema::registry::SCHEMAS_TOPIC;
use std::collections::BTreeMap;

pub(super) const TOPIC_OPERATIONS: &[Operation] =
    &[Operation::Create, Operation::Write, Operation::AlterConfigs];

pub(super) type SourceTopics = BTreeMap<String, SourceTopic>;

/// Whether the topic's settings follow the source.
pub(super) fn is_following(link: &TopicMirror) -> bool {
    matches!(link.state, MirrorState::Following | MirrorState::Promoting)
}

/// Whether a failback is about to link this local topic, so that the local state will be the last copy.
pub(super) fn awaits_failback(image: &MetadataImage, mirror: &str, name: &str) -> bool {
    let has_last_copy = |link: &TopicMirror| {
        let was_promoted = link.partitions.values().any(|it| it.promotion.is_some());
        link.mirror == mirror && image.mirrors.contains_key(mirror) && (is_following(link) || was_promoted)
    };
    image.topics.by_name(name).is_some_and(|topic| !topic.mirror.as_deref().is_some_and(has_last_copy))
}

/// Omits the topics whose settings cannot be read: this cluster's defaults could delete their records.
pub(super) async fn read_settings(
    source: &mut ClusterClient,
    image: &MetadataImage,
    topics: &SourceTopics,
    findings: &mut SyncFindings,
) -> MirrorResult<BTreeMap<String, Overrides>> {
    Ok(describe(source, image, topics, findings)
        .await?
        .into_iter()
        .map(|(name, it)| (name, it.values))
        .collect())
}

async fn describe(
    source: &mut ClusterClient,
    image: &MetadataImage,
    topics: &SourceTopics,
    findings: &mut SyncFindings,
) -> MirrorResult<BTreeMap<String, ReportedSettings>> {
    let mut described = BTreeMap::new();
    for (name, settings) in ReportedSettings::read(source, image, ConfigOwner::Topic, topics.keys()).await? {
        match settings {
            Ok(settings) => {
                for (key, value) in &settings.omitted {
                    findings.note(format!("{key}={value} is not copied"), &name);
                }
                described.insert(name, settings);
            }
            Err(error) => findings.topic_failed(&name, item_error(&error, "DescribeConfigs")),
        }
    }
    Ok(described)
}

impl Mirror {
    /// The topics of coordinators and of tiered storage begin with two underscores. Records need their schemas, so
    /// these follow whatever the patterns include, unless this cluster's registry has its own.
    pub(super) fn is_selected(&self, names: &NameMatcher, name: &str, topic: &SourceTopic) -> bool {
        let fills_registry = name == SCHEMAS_TOPIC
            && self.services.schemas.is_enabled()
            && !names.excludes(name)
            && self.image().topics.by_name(name).is_none();
        !topic.is_internal
            && !has_internal_name(name)
            && topic.error.is_none()
            && (names.matches(name) || fills_registry)
    }

    /// The topics that follow already, and those to add.
    pub(super) fn followed_topics(
        &self,
        all: &SourceTopics,
        findings: &mut SyncFindings,
    ) -> MirrorResult<SourceTopics> {
        let (definition, image, mut topics) = (self.definition()?, self.image(), all.clone());
        let names = definition.options.topics.matcher()?;
        topics.retain(|name, topic| {
            let local = image.topics.by_name(name);
            if let Some(link) =
                local.and_then(|it| it.mirror.as_ref()).filter(|link| link.mirror == self.name)
            {
                return is_following(link) && topic.error.is_none() && !link.is_replaced_by(topic.id);
            }
            let is_wanted =
                self.is_selected(&names, name, topic) && !definition.promoted_topics.contains(name);
            if is_wanted && local.is_some() {
                findings.topic_failed(
                    name,
                    "another topic with that name exists at the target; delete or exclude it".into(),
                );
            }
            is_wanted && local.is_none()
        });
        Ok(topics)
    }

    pub(super) async fn follow_topics(
        &self,
        source: &mut ClusterClient,
        topics: &SourceTopics,
        findings: &mut SyncFindings,
    ) -> MirrorResult<()> {
        let (described, mut edits) = (describe(source, &self.image(), topics, findings).await?, vec![]);
        let (definition, image) = (self.definition()?, self.image());
        for (name, described) in described {
            let SourceTopic { id, leaders, may_read, .. } = &topics[&name];
            let (partitions, local) = (leaders.len() as i32, image.topics.by_name(&name));
            let last =
                local.and_then(|it| it.mirror.as_ref()).map(|link| link.settings.clone()).unwrap_or_default();
            let resource = ConfigResource::topic(&name);
            let settings = self.next_copy(&definition.options, &resource, &described, &last);
            let effective = if settings == last { overrides(&image, &resource) } else { settings.clone() };
            if let Some(warning) = self.principal_warning(&effective) {
                findings.note(warning.into(), &name);
            }
            if let Err(why) =
                self.authorize(&definition.owner, TOPIC_OPERATIONS, AclResourceType::Topic, &name)
            {
                findings.topic_failed(&name, why.to_string());
            } else if let Some(local) = local {
                if local.partition_count() < partitions {
                    edits.push((name.clone(), MirrorEdit::Grow { topic: local.id, partitions }));
                }
                if settings != last {
                    edits.push((name, MirrorEdit::Configure { topic: local.id, settings }));
                }
            } else if *may_read {
                edits.push((
                    name.clone(),
                    MirrorEdit::AddTopic { name, source_topic: *id, partitions, settings },
                ));
            } else {
                findings.topic_failed(
                    &name,
                    source_error(ErrorCode::TopicAuthorizationFailed, "Read").to_string(),
                );
            }
        }
        let (names, edits): (Vec<_>, Vec<_>) = edits.into_iter().unzip();
        for (name, outcome) in names.iter().zip(self.edit(edits).await?) {
            outcome.unwrap_or_else(|error| findings.topic_failed(name, error.message));
        }
        Ok(())
    }
}
