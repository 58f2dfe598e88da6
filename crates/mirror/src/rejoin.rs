//! Ends a drill: promoted topics discard their own records and offsets, and follow their source again.

use super::compare::{ComparisonScope, chosen_topics};
use super::discard::ForkedTopic;
use super::supervisor::SyncFindings;
use super::topics::{SourceTopics, TOPIC_OPERATIONS};
use super::{Mirror, MirrorResult};
use client::{ClusterClient, SourceTopic};
use common::mirror::*;
use metadata::change::{AclResourceType, Operation};
use metadata::controller::MirrorEdit;
use metadata::principals::PresentUser;

impl Mirror {
    pub(super) async fn rejoin(
        &self,
        request: MirrorRejoin,
        user: &PresentUser,
        report: &mut MirrorReport,
    ) -> MirrorResult<()> {
        let (definition, chosen, image) = (self.definition()?, chosen_topics(&request.topics)?, self.image());
        let linked = image.topics.mirrored_by(&self.name).into_iter().map(|(topic, _)| &topic.name);
        self.check_patterns(&request.topics, &Vec::from_iter(linked.chain(&definition.promoted_topics)))?;
        let (mut source, mut findings) = (self.connect(None).await?, SyncFindings::default());
        let all = source.source_topics(None).await?;
        let forked = self.find_promoted(&mut source, &all, &chosen, user, &mut findings).await;
        let topics = forked.iter().map(|it| (it.local.name.clone(), all[&it.local.name].clone()));
        let scope = ComparisonScope::new(&definition.options, topics.collect())?;
        let (scope, plan) = self.plan_return(&mut source, scope, &forked, &mut findings).await?;
        for name in
            all.keys().filter(|name| chosen.matches(name) && definition.promoted_topics.contains(*name))
        {
            if image.topics.by_name(name).is_none() {
                findings.note("it was deleted at the target, and is copied again".into(), name);
            }
        }
        if !forked.is_empty() {
            let text = "their offsets at the target are replaced by those of the source; settings and ACLs that you changed at the target stay";
            findings.note(text.into(), "groups");
        }
        (report.plan, report.differences) = (plan.topics, plan.differences);
        (report.notes, report.errors) = (findings.notes(), findings.errors());
        let Some(confirmed) = request.confirmed.filter(|_| report.errors.is_empty()) else { return Ok(()) };
        let _switchover = self.switchover.lock().await;
        let outcome = async {
            let writable = forked.iter().filter(|it| !it.local.is_read_only());
            self.edit_all(writable.map(|it| MirrorEdit::BeginRejoin { topic: it.local.id }).collect())
                .await?;
            let plan = self.prepare_return(&mut source, &scope, &forked, confirmed).await?;
            self.redefine(|it| {
                it.promoted_topics.retain(|name| !chosen.matches(name));
                (it.has_ended, it.is_paused) = (false, false);
            })
            .await?;
            self.follow_settings(&mut source, &all, &mut findings).await?;
            self.edit_all(
                plan.ends.into_iter().map(|(topic, ends)| MirrorEdit::Rejoin { topic, ends }).collect(),
            )
            .await
        };
        let outcome = outcome.await;
        self.undo_returns(|name| scope.topics.contains_key(name)).await.and(outcome)?;
        self.undo_promotions(|name| chosen.matches(name)).await.map(drop)
    }

    /// The `chosen` topics that were promoted here, also those of an interrupted rejoin.
    async fn find_promoted(
        &self,
        source: &mut ClusterClient,
        all: &SourceTopics,
        chosen: &NameMatcher,
        user: &PresentUser,
        findings: &mut SyncFindings,
    ) -> Vec<ForkedTopic> {
        let copies = source.mirror(&MirrorRequest::Describe).await.unwrap_or_default().topics;
        let (image, operations, mut found) =
            (self.image(), [TOPIC_OPERATIONS, &[Operation::Delete]].concat(), vec![]);
        for (local, link) in image.topics.mirrored_by(&self.name) {
            if !chosen.matches(&local.name) || link.partition(0).promotion.is_none() {
                continue;
            }
            let copy = copies.iter().map(|copy| &copy.link).find(|copy| copy.source_topic == local.id);
            let resource = (AclResourceType::Topic, local.name.as_str());
            let denial = self.authorize_member(&user.alone(), &user.groups, &operations, resource).err();
            let obstacle = obstacle(link, local.partition_count(), all.get(&local.name), copy);
            match denial.map(|error| error.to_string()).or(obstacle.map(String::from)) {
                None => {
                    found.push(ForkedTopic { local: local.clone(), link: (**link).clone(), is_copy: true })
                }
                Some(why) => findings.topic_failed(&local.name, why),
            }
        }
        found
    }
}

/// The reason why a topic cannot follow again. `copy` is the source's link to it, if the source has ever followed it.
fn obstacle(
    link: &TopicMirror,
    partitions: i32,
    source: Option<&SourceTopic>,
    copy: Option<&TopicMirror>,
) -> Option<&'static str> {
    match (source.filter(|topic| topic.error.is_none()), copy) {
        (None, _) => Some(
            "the source no longer contains it; delete it at the target, or choose the other topics with --topic",
        ),
        (Some(topic), _) if link.is_replaced_by(topic.id) => {
            Some("the source topic was created again; delete it at the target to copy the new one")
        }
        (_, Some(copy)) if !copy.state.is_writable() => {
            Some("the source has failed back, and follows this cluster; promote it at the source first")
        }
        (_, Some(copy)) if copy.since > link.since => {
            Some("the source has followed the target since; use drave mirror create --failback at the target")
        }
        (Some(topic), _) if topic.leaders.len() < partitions as usize => {
            Some("it has more partitions at the target; delete it at the target to copy it again")
        }
        _ => None,
    }
}
