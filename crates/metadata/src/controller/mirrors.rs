//! Changes of mirrors and their topics. Brokers derive them from images that may be outdated, so each edit requires the
//! state that it was meant for.

use super::create_partitions::grow;
use super::create_topics::PlacementContext;
use super::draft::Draft;
use super::leadership::changed;
use super::topic_check::check_role;
use super::{
    ApiError, Command, CreateAcls, CreateTopics, Decision, Inputs, ItemResult, NewPartitions, NewTopic,
};
use crate::change::{
    AclBinding, Change, MirrorDefinition, MirrorFact, MirrorMemorySet, MirrorSet, PartitionMirrorSet,
    TopicMirrorSet,
};
use crate::image::{ConfigResource, MetadataImage, PartitionImage, TopicImage};
use crate::principals::{mirrored_principals, without_principals};
use common::mirror::{MirrorComparison, MirrorEnd, MirrorEvent, MirrorState, PartitionMirror, TopicMirror};
use common::types::{ErrorCode, LeaderEpoch, Offset, TopicPartition, Uuid};
use config::{Overrides, TopicFeature};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct EditMirror {
    pub name: String,
    pub edits: Vec<MirrorEdit>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum MirrorEdit {
    Define {
        old: Option<Box<MirrorDefinition>>,
        new: Option<Box<MirrorDefinition>>,
    },
    AddTopic {
        name: String,
        source_topic: Uuid,
        partitions: i32,
        settings: Overrides,
    },
    Grow {
        topic: Uuid,
        partitions: i32,
    },
    Configure {
        topic: Uuid,
        settings: Overrides,
    },
    Record {
        at: TopicPartition,
        leader_epoch: LeaderEpoch,
        event: MirrorEvent,
    },
    BeginPromotion {
        topic: Uuid,
    },
    CancelPromotion {
        topic: Uuid,
    },
    /// Each end comes with the leader epoch in which it was read.
    Promote {
        topic: Uuid,
        state: MirrorState,
        ends: Vec<(MirrorEnd, LeaderEpoch)>,
    },
    BeginFailback {
        topic: Uuid,
        source_topic: Uuid,
        settings: Overrides,
    },
    CancelFailback {
        topic: Uuid,
    },
    /// Truncates each partition to its offset.
    FailBack {
        topic: Uuid,
        ends: Vec<Offset>,
    },
    /// `CancelFailback` undoes it.
    BeginRejoin {
        topic: Uuid,
    },
    /// Truncates each partition to its offset.
    Rejoin {
        topic: Uuid,
        ends: Vec<Offset>,
    },
    RememberBrokers {
        cluster: String,
        brokers: Vec<String>,
    },
    RememberComparison(MirrorComparison),
    RememberAclsFollowedAt(Option<i64>),
    ConfigureGroup {
        group: String,
        settings: Overrides,
    },
    /// Makes the group's local settings the last copy.
    AdoptGroup(String),
    /// Removes the last copy of the group's settings.
    ForgetGroup(String),
    /// Also adds them to the last copy.
    AddAcls(CreateAcls),
    /// Also removes them from the last copy.
    RemoveAcls(Vec<AclBinding>),
}

impl Command for EditMirror {
    /// The result of each edit.
    type Answer = Vec<ItemResult<()>>;

    fn decide(&self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Decision<Self::Answer> {
        let (mut draft, mut answers, mut switched) = (Draft::new(image), vec![], vec![]);
        for edit in &self.edits {
            let outcome = MirrorEditor { name: &self.name, image: draft.image() }.apply(edit, inputs);
            if let (MirrorEdit::Promote { topic, .. } | MirrorEdit::Rejoin { topic, .. }, Ok(_)) =
                (edit, &outcome)
            {
                switched.push(*topic);
            }
            answers.push(outcome.map(|changes| draft.add(changes)));
        }
        if !switched.is_empty() {
            // The topics of a deleted mirror can still fail over.
            let changes = MirrorEditor { name: &self.name, image: draft.image() }.record_switches(&switched);
            draft.add(changes.unwrap_or_default());
        }
        Ok((draft.into_changes(), answers))
    }
}

pub(super) struct MirrorEditor<'a> {
    pub name: &'a str,
    pub image: &'a MetadataImage,
}

pub(super) type EditOutcome = ItemResult<Vec<Change>>;

impl MirrorEditor<'_> {
    fn apply(&self, edit: &MirrorEdit, inputs: &mut Inputs<'_>) -> EditOutcome {
        use MirrorState::*;
        match edit {
            MirrorEdit::Define { old, new } => self.define(old.as_deref(), new.as_deref()),
            MirrorEdit::AddTopic { name, source_topic, partitions, settings } => {
                self.add_topic(name, *partitions, self.link(*source_topic, settings, inputs), inputs)
            }
            MirrorEdit::Grow { topic, partitions } => {
                let topic = self.topic(*topic, &[Following])?.0.name.clone();
                let mut context = PlacementContext::new(self.image, inputs);
                grow(&NewPartitions { topic, count: *partitions, assignments: None }, &mut context)?;
                Ok(context.draft.into_changes())
            }
            MirrorEdit::Configure { topic, settings } => self.configure(*topic, settings, inputs),
            MirrorEdit::Record { at, leader_epoch, event } => {
                let (topic, link) = self.topic(at.topic, &[Following])?;
                require(topic.partition(at.partition).is_some_and(|it| it.leader_epoch == *leader_epoch))?;
                let mut state = link.partition(at.partition);
                state.apply(event, inputs.now.wall.unix_ms());
                Ok(vec![Change::PartitionMirrorSet(PartitionMirrorSet { at: *at, state })])
            }
            MirrorEdit::BeginPromotion { topic } => self.enter(*topic, Promoting),
            MirrorEdit::CancelPromotion { topic } => self.enter(*topic, Following),
            MirrorEdit::Promote { topic, state, ends } => {
                self.promote(*topic, *state, ends, inputs.now.wall.unix_ms())
            }
            MirrorEdit::BeginFailback { topic, source_topic, settings } => {
                let found = self.image.topics.by_id(*topic).ok_or(ErrorCode::UnknownTopicId)?;
                require(!found.is_read_only() || self.topic(*topic, &[Rejoining]).is_ok())?;
                check_role(&found.name, TopicFeature::Mirror, self.image)?;
                Ok(transition(
                    found,
                    Some(TopicMirror { state: Rejoining, ..self.link(*source_topic, settings, inputs) }),
                ))
            }
            MirrorEdit::CancelFailback { topic } => {
                let (topic, link) = self.topic(*topic, &[Rejoining])?;
                let was_promoted = link.partitions.values().any(|it| it.promotion.is_some());
                Ok(transition(topic, was_promoted.then(|| TopicMirror { state: FailedOver, ..link.clone() })))
            }
            MirrorEdit::FailBack { topic, ends } => self.follow_again(*topic, ends, None),
            MirrorEdit::BeginRejoin { topic } => {
                let (topic, link) = self.topic(*topic, &[Promoted, FailedOver, Rejoining])?;
                self.definition()?;
                check_role(&topic.name, TopicFeature::Mirror, self.image)?;
                Ok(transition(topic, Some(TopicMirror { state: Rejoining, ..link.clone() })))
            }
            MirrorEdit::Rejoin { topic, ends } => {
                self.follow_again(*topic, ends, Some(inputs.now.wall.unix_ms()))
            }
            MirrorEdit::RememberBrokers { cluster, brokers } => {
                require(self.definition()?.source_cluster == *cluster)?;
                self.remember(MirrorFact::Brokers(brokers.clone()))
            }
            MirrorEdit::RememberComparison(it) => self.remember(MirrorFact::Comparison(Some(it.clone()))),
            MirrorEdit::RememberAclsFollowedAt(time) => self.remember(MirrorFact::AclsFollowedAt(*time)),
            MirrorEdit::ConfigureGroup { group, settings } => self.configure_group(group, settings, inputs),
            MirrorEdit::AdoptGroup(group) => self.adopt_group(group),
            MirrorEdit::ForgetGroup(group) => self.remember(MirrorFact::Group(group.clone(), None)),
            MirrorEdit::AddAcls(create) => self.add_acls(create, inputs),
            MirrorEdit::RemoveAcls(acls) => self.remove_acls(acls),
        }
    }

    /// Truncates each partition to its end. In a rejoin, the records that remain are still the earlier copy, with its
    /// losses.
    fn follow_again(&self, id: Uuid, ends: &[Offset], rejoined_at: Option<i64>) -> EditOutcome {
        let (topic, link) = self.topic(id, &[MirrorState::Rejoining])?;
        require(ends.len() == topic.partitions().len())?;
        let partitions = topic.partitions().zip(ends).map(|(partition, end)| {
            let is_kept = rejoined_at.is_some() && *end > 0;
            let kept = if is_kept { link.partition(partition.index) } else { PartitionMirror::default() };
            let truncation = Some((*end, next_epoch(partition)));
            (partition.index, PartitionMirror { truncation, diverged_at: None, promotion: None, ..kept })
        });
        let (state, since) = (MirrorState::Following, rejoined_at.unwrap_or(link.since));
        let link = TopicMirror { state, since, partitions: partitions.collect(), ..link.clone() };
        Ok(transition(topic, Some(link)))
    }

    /// Updates the definition after these topics were promoted or have rejoined.
    fn record_switches(&self, topics: &[Uuid]) -> EditOutcome {
        self.redefine(|definition| {
            for topic in topics.iter().filter_map(|id| self.image.topics.by_id(*id)) {
                if topic.is_read_only() {
                    definition.promoted_topics.remove(&topic.name);
                    definition.has_ended = false;
                } else {
                    definition.promoted_topics.insert(topic.name.clone());
                }
            }
        })
    }

    pub(super) fn remember(&self, fact: MirrorFact) -> EditOutcome {
        self.definition()?;
        Ok(vec![Change::MirrorMemorySet(MirrorMemorySet { name: self.name.into(), fact })])
    }

    pub(super) fn redefine(&self, change: impl FnOnce(&mut MirrorDefinition)) -> EditOutcome {
        let old = self.definition()?;
        let mut new = Box::new(MirrorDefinition::clone(old));
        change(&mut new);
        if *new == **old {
            return Ok(vec![]);
        }
        let is_moved =
            new.source.bootstrap() != old.source.bootstrap() || new.source_cluster != old.source_cluster;
        let forgotten = self.image.mirror_memory(self.name).filter(|_| is_moved);
        let mut changes = forgotten.map_or(Ok(vec![]), |_| self.remember(MirrorFact::Brokers(vec![])))?;
        if new.source == old.source {
            new.source.0.clear();
        }
        changes.push(Change::MirrorSet(MirrorSet { name: self.name.into(), definition: Some(new) }));
        Ok(changes)
    }

    pub(super) fn definition(&self) -> ItemResult<&Arc<MirrorDefinition>> {
        self.image.mirrors.get(self.name).ok_or_else(outdated)
    }

    pub(super) fn topic(&self, id: Uuid, states: &[MirrorState]) -> ItemResult<(&TopicImage, &TopicMirror)> {
        let topic = self.image.topics.by_id(id).ok_or(ErrorCode::UnknownTopicId)?;
        let link =
            topic.mirror.as_deref().filter(|link| link.mirror == self.name && states.contains(&link.state));
        Ok((topic, link.ok_or_else(outdated)?))
    }

    fn link(&self, source_topic: Uuid, settings: &Overrides, inputs: &Inputs<'_>) -> TopicMirror {
        TopicMirror {
            mirror: self.name.into(),
            source_topic,
            state: MirrorState::Following,
            since: inputs.now.wall.unix_ms(),
            settings: settings.clone(),
            partitions: Default::default(),
        }
    }

    fn define(&self, old: Option<&MirrorDefinition>, new: Option<&MirrorDefinition>) -> EditOutcome {
        require([old, new].contains(&self.definition().ok().map(|present| &**present)))?;
        if let Some(new) = new.filter(|_| self.definition().is_ok()) {
            return self.redefine(|definition| definition.clone_from(new));
        }
        let topics = self.image.topics.mirrored_by(self.name);
        if let Some((topic, _)) = topics.iter().find(|(topic, _)| new.is_none() && topic.is_read_only()) {
            let message = format!(
                "topic {} is still read-only: promote the mirror, fail over, or pause it and delete its topics",
                topic.name
            );
            return Err(ApiError::new(ErrorCode::PolicyViolation, message));
        }
        Ok(vec![Change::MirrorSet(MirrorSet {
            name: self.name.into(),
            definition: new.cloned().map(Box::new),
        })])
    }

    fn add_topic(
        &self,
        name: &str,
        partitions: i32,
        link: TopicMirror,
        inputs: &mut Inputs<'_>,
    ) -> EditOutcome {
        if self.image.topics.by_name(name).is_some_and(|it| self.topic(it.id, &[link.state]).is_ok()) {
            return Ok(vec![]);
        }
        let definition = self.definition()?;
        require(
            !definition.has_ended && !definition.is_paused && !definition.promoted_topics.contains(name),
        )?;
        let topic = NewTopic {
            name: name.into(),
            partitions,
            replication_factor: definition.options.replicas.unwrap_or(-1),
            assignments: vec![],
            configs: as_values(without_principals(&link.settings)),
        };
        let create = CreateTopics {
            topics: vec![topic],
            validate_only: false,
            requester: Some(definition.owner.clone().into()),
        };
        let (mut changes, mut answers) = create.decide(self.image, inputs)?;
        inputs.seed = inputs.seed.wrapping_add(partitions as u64);
        let topic = answers.remove(0).1?.id;
        check_role(name, TopicFeature::Mirror, self.image)?;
        let none = Overrides::new();
        let principals = mirrored_principals(&link.settings, &none, &none, &link.settings);
        self.replace_principals(&ConfigResource::topic(name), &principals, &mut changes);
        changes.push(Change::TopicMirrorSet(TopicMirrorSet { topic, link: Some(link) }));
        Ok(changes)
    }

    fn enter(&self, id: Uuid, state: MirrorState) -> EditOutcome {
        let (topic, link) = self.topic(id, &[MirrorState::Following, MirrorState::Promoting])?;
        Ok(transition(topic, Some(TopicMirror { state, ..link.clone() })))
    }

    fn promote(
        &self,
        id: Uuid,
        state: MirrorState,
        ends: &[(MirrorEnd, LeaderEpoch)],
        since: i64,
    ) -> EditOutcome {
        let (topic, link) = self.topic(id, &[MirrorState::Promoting])?;
        require(topic.partitions().map(|it| it.leader_epoch).eq(ends.iter().map(|(_, epoch)| *epoch)))?;
        let mut link = TopicMirror { state, since, ..link.clone() };
        for (partition, (end, _)) in topic.partitions().zip(ends) {
            link.partitions.entry(partition.index).or_default().promotion =
                Some((*end, next_epoch(partition)));
        }
        Ok(transition(topic, Some(link)))
    }
}

/// Skips one epoch, in which replicas can truncate their logs without a leader.
fn next_epoch(partition: &PartitionImage) -> LeaderEpoch {
    partition.leader_epoch.next().next()
}

fn transition(topic: &TopicImage, link: Option<TopicMirror>) -> Vec<Change> {
    new_epochs(topic).chain([Change::TopicMirrorSet(TopicMirrorSet { topic: topic.id, link })]).collect()
}

/// Makes all replicas of a topic take their roles again.
pub(super) fn new_epochs(topic: &TopicImage) -> impl Iterator<Item = Change> {
    topic.partitions().map(|before| {
        let (leader_epoch, partition_epoch) = (next_epoch(before), before.partition_epoch.next());
        changed(topic.id, PartitionImage { leader_epoch, partition_epoch, ..(**before).clone() })
    })
}

pub(super) fn as_values(settings: Overrides) -> Vec<(String, Option<String>)> {
    settings.into_iter().map(|(key, value)| (key, Some(value))).collect()
}

fn require(condition: bool) -> ItemResult<()> {
    if condition { Ok(()) } else { Err(outdated()) }
}

fn outdated() -> ApiError {
    ApiError::new(ErrorCode::InvalidUpdateVersion, "the mirror or a leader changed at the same time: retry")
}
