//! Lets the topics from which the source was promoted follow it in turn.

use super::compare::ComparisonScope;
use super::discard::ForkedTopic;
use super::supervisor::SyncFindings;
use super::topics::{SourceTopics, TOPIC_OPERATIONS};
use super::{Mirror, MirrorResult};
use client::ClusterClient;
use common::mirror::*;
use common::types::Uuid;
use config::Overrides;
use host::configs;
use metadata::change::{AclResourceType, Operation};
use metadata::controller::MirrorEdit;
use metadata::image::ConfigResource;
use metadata::principals::ConfigRequester;
use std::collections::BTreeMap;

/// The source's mirrored topics, by the ids of their originals.
pub(super) type SourceCopies = BTreeMap<Uuid, MirroredTopic>;

/// Only a failback needs a source that can describe its mirrors.
pub(super) async fn read_copies(source: &mut ClusterClient, is_failback: bool) -> MirrorResult<SourceCopies> {
    let described = source.mirror(&MirrorRequest::Describe).await;
    let copies = if is_failback { described? } else { described.unwrap_or_default() }.topics;
    Ok(copies.into_iter().map(|copy| (copy.link.source_topic, copy)).collect())
}

impl Mirror {
    /// Returns the topics that fail back, and refuses the other `topics` that exist here.
    pub(super) fn find_forked(
        &self,
        topics: &SourceTopics,
        mut copies: SourceCopies,
        owner: &ConfigRequester,
        is_failback: bool,
        findings: &mut SyncFindings,
    ) -> Vec<ForkedTopic> {
        let (image, mut forked) = (self.image(), vec![]);
        let operations = [TOPIC_OPERATIONS, is_failback.then_some(Operation::Delete).as_slice()].concat();
        for (name, topic) in topics {
            self.authorize(owner, &operations, AclResourceType::Topic, name)
                .unwrap_or_else(|why| findings.topic_failed(name, why.to_string()));
            let Some(local) = image.topics.by_name(name) else { continue };
            let own = local
                .mirror
                .as_deref()
                .filter(|link| link.state != MirrorState::Rejoining && link.source_topic == topic.id);
            let why = match copies.remove(&local.id) {
                _ if own
                    .is_some_and(|link| link.mirror == self.name && link.state == MirrorState::Following) =>
                {
                    continue;
                }
                None if own.is_some_and(|link| link.state.is_writable()) => {
                    "the target was promoted from the source; to keep the source's records, use drave mirror rejoin at the target; to keep the target's, fail back in the other direction"
                }
                None => "it exists at the target; delete it, or use --exclude-topic",
                Some(copy) if !copy.link.state.is_writable() => {
                    "the source still mirrors it from the target; promote it at the source, or use --exclude-topic"
                }
                Some(copy) if own.is_some_and(|link| link.since > copy.link.since) => {
                    "the target has mirrored it since; use drave mirror rejoin there, or fail back in the other direction"
                }
                Some(_) if !is_failback => {
                    "it exists at the target, and the source was promoted from it; to keep the source's records, use --failback; to keep the target's, run drave mirror rejoin at the source"
                }
                Some(copy) if copy.partition_count < local.partition_count() => {
                    "it has more partitions at the target; add them at the source"
                }
                Some(copy) => {
                    forked.push(ForkedTopic { local: local.clone(), link: copy.link, is_copy: false });
                    continue;
                }
            };
            findings.topic_failed(name, why.into());
        }
        forked
    }

    /// The local settings become the last copy, so that those of the source replace them.
    pub(super) async fn fail_back(
        &self,
        source: &mut ClusterClient,
        all: &SourceTopics,
        scope: &ComparisonScope,
        forked: &[ForkedTopic],
        confirmed: i64,
    ) -> MirrorResult<()> {
        let begin = |ForkedTopic { local, .. }: &ForkedTopic| MirrorEdit::BeginFailback {
            topic: local.id,
            source_topic: scope.topics[&local.name].id,
            settings: copied_settings(configs::overrides(&self.image(), &ConfigResource::topic(&local.name))),
        };
        self.edit_all(forked.iter().map(begin).collect()).await?;
        let plan = self.prepare_return(source, scope, forked, confirmed).await?;
        self.adopt_settings(&plan.ends.keys().copied().collect()).await?;
        self.follow_settings(source, all, &mut SyncFindings::default()).await?;
        self.edit_all(
            plan.ends.into_iter().map(|(topic, ends)| MirrorEdit::FailBack { topic, ends }).collect(),
        )
        .await
    }
}

fn copied_settings(mut own: Overrides) -> Overrides {
    own.retain(|key, value| {
        matches!(TopicSettingRule::of(key, value), TopicSettingRule::Copied | TopicSettingRule::Essential)
    });
    own
}
