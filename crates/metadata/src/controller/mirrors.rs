//! Changes of mirrors and their topics. Brokers derive them from images that may be outdated, so each edit requires the
//! state that it was meant for.

use super::create_partitions::grow;
use super::create_topics::PlacementContext;
use super::draft::Draft;
use super::leadership::changed;
use super::topic_check::check_role;
use super::{
    ApiError, Command, CreateTopics, Decision, Inputs, ItemResult, NewPartitions, NewTopic, ReplaceConfigs,
    ResourceValues,
};
use crate::change::{Change, MirrorDefinition, MirrorSet, PartitionMirrorSet, TopicMirrorSet};
use crate::features::has_format_4;
use crate::image::{ConfigResource, MetadataImage, PartitionImage, TopicImage};
use crate::principals::without_principals;
use common::mirror::{MirrorEnd, MirrorEvent, MirrorState, PartitionMirror, TopicMirror};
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
}

impl Command for EditMirror {
    /// The result of each edit.
    type Answer = Vec<ItemResult<()>>;

    fn decide(&self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Decision<Self::Answer> {
        if !has_format_4(image) {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let (mut draft, mut answers, mut promoted) = (Draft::new(image), vec![], vec![]);
        for edit in &self.edits {
            let outcome = MirrorEditor { name: &self.name, image: draft.image() }.apply(edit, inputs);
            if let (MirrorEdit::Promote { topic, .. }, Ok(_)) = (edit, &outcome) {
                promoted.extend(image.topics.by_id(*topic).map(|topic| topic.name.clone()));
            }
            answers.push(outcome.map(|changes| draft.add(changes)));
        }
        if let Some(old) = draft.image().mirrors.get(&self.name).filter(|_| !promoted.is_empty()) {
            let mut new = Box::new(MirrorDefinition::clone(old));
            new.promoted_topics.extend(promoted);
            draft.add(vec![Change::MirrorSet(MirrorSet { name: self.name.clone(), definition: Some(new) })]);
        }
        Ok((draft.into_changes(), answers))
    }
}

struct MirrorEditor<'a> {
    name: &'a str,
    image: &'a MetadataImage,
}

type Changes = ItemResult<Vec<Change>>;

impl MirrorEditor<'_> {
    fn apply(&self, edit: &MirrorEdit, inputs: &mut Inputs<'_>) -> Changes {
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
            MirrorEdit::CancelFailback { topic } => Ok(transition(self.topic(*topic, &[Rejoining])?.0, None)),
            MirrorEdit::FailBack { topic, ends } => {
                let (topic, link) = self.topic(*topic, &[Rejoining])?;
                require(ends.len() == topic.partitions().len())?;
                let partitions = topic.partitions().zip(ends).map(|(partition, end)| {
                    (
                        partition.index,
                        PartitionMirror {
                            truncation: Some((*end, next_epoch(partition))),
                            ..Default::default()
                        },
                    )
                });
                Ok(transition(
                    topic,
                    Some(TopicMirror { state: Following, partitions: partitions.collect(), ..link.clone() }),
                ))
            }
        }
    }

    fn definition(&self) -> ItemResult<&Arc<MirrorDefinition>> {
        self.image.mirrors.get(self.name).ok_or_else(outdated)
    }

    fn topic(&self, id: Uuid, states: &[MirrorState]) -> ItemResult<(&TopicImage, &TopicMirror)> {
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

    fn define(&self, old: Option<&MirrorDefinition>, new: Option<&MirrorDefinition>) -> Changes {
        require([old, new].contains(&self.definition().ok().map(|present| &**present)))?;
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

    fn add_topic(&self, name: &str, partitions: i32, link: TopicMirror, inputs: &mut Inputs<'_>) -> Changes {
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
            configs: as_values(link.settings.clone()),
        };
        let create = CreateTopics {
            topics: vec![topic],
            validate_only: false,
            requester: Some(definition.owner.clone()),
        };
        let (mut changes, mut answers) = create.decide(self.image, inputs)?;
        inputs.seed = inputs.seed.wrapping_add(partitions as u64);
        let topic = answers.remove(0).1?.id;
        check_role(name, TopicFeature::Mirror, self.image)?;
        changes.push(Change::TopicMirrorSet(TopicMirrorSet { topic, link: Some(link) }));
        Ok(changes)
    }

    fn configure(&self, id: Uuid, settings: &Overrides, inputs: &mut Inputs<'_>) -> Changes {
        let (topic, link) = self.topic(id, &[MirrorState::Following, MirrorState::Promoting])?;
        let resource = ConfigResource::topic(&topic.name);
        let mut values =
            self.image.configs.of(&resource).map(|own| without_principals(own)).unwrap_or_default();
        values.retain(|key, _| settings.contains_key(key) || !link.settings.contains_key(key));
        values.extend(
            settings.clone().into_iter().filter(|(key, value)| link.settings.get(key) != Some(value)),
        );
        let replace = ReplaceConfigs {
            resources: vec![ResourceValues { resource, values: as_values(values) }],
            validate_only: false,
            requester: Some(self.definition()?.owner.clone()),
        };
        let (mut changes, mut answers) = replace.decide(self.image, inputs)?;
        answers.remove(0).1?;
        let link = Some(TopicMirror { settings: settings.clone(), ..link.clone() });
        changes.push(Change::TopicMirrorSet(TopicMirrorSet { topic: id, link }));
        Ok(changes)
    }

    fn enter(&self, id: Uuid, state: MirrorState) -> Changes {
        let (topic, link) = self.topic(id, &[MirrorState::Following, MirrorState::Promoting])?;
        Ok(transition(topic, Some(TopicMirror { state, ..link.clone() })))
    }

    fn promote(
        &self,
        id: Uuid,
        state: MirrorState,
        ends: &[(MirrorEnd, LeaderEpoch)],
        since: i64,
    ) -> Changes {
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
    let partitions = topic.partitions().map(|before| {
        let (leader_epoch, partition_epoch) = (next_epoch(before), before.partition_epoch.next());
        changed(topic.id, PartitionImage { leader_epoch, partition_epoch, ..(**before).clone() })
    });
    partitions.chain([Change::TopicMirrorSet(TopicMirrorSet { topic: topic.id, link })]).collect()
}

fn as_values(settings: Overrides) -> Vec<(String, Option<String>)> {
    settings.into_iter().map(|(key, value)| (key, Some(value))).collect()
}

fn require(condition: bool) -> ItemResult<()> {
    if condition { Ok(()) } else { Err(outdated()) }
}

fn outdated() -> ApiError {
    ApiError::new(ErrorCode::InvalidUpdateVersion, "the mirror or a leader changed at the same time: retry")
}
