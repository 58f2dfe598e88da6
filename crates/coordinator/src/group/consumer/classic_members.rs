//! Members that use the classic protocol in a group of the consumer protocol, while its clients are upgraded one by
//! one.
//!
//! JoinGroup returns at once, with the member's epoch as the generation, and SyncGroup returns the assignment of the
//! coordinator. Heartbeat tells the member to join again when it must revoke partitions or can get more.

use super::ConsumerProtocolGroup;
use super::draft::GroupDraft;
use super::records::*;
use crate::group::classic::{GroupMember, as_millis};
use crate::group::command::{Heartbeat, JoinGroup, JoinedGroup, SyncGroup, SyncedMember};
use crate::group::membership::MemberRules;
use crate::group::subscription::{self, CONSUMER, ConsumerSubscription, NamedPartitions};
use bytes::Bytes;
use common::types::{ErrorCode, Mono, TopicPartition, millis};
use metadata::MetadataImage;
use std::collections::HashSet;
use std::sync::Arc;

impl GroupDraft<'_> {
    /// `id` is the member's id, which may be new.
    pub fn join(&mut self, join: &JoinGroup, id: &str, max_size: usize) -> Result<JoinedGroup, ErrorCode> {
        let protocol = join.protocols.first().filter(|_| self.group.supports(join, id));
        let (protocol, metadata) = protocol.ok_or(ErrorCode::InconsistentGroupProtocol)?;
        let subscription =
            ConsumerSubscription::parse(metadata).ok_or(ErrorCode::InconsistentGroupProtocol)?;
        self.admit_classic(join, id, max_size)?;
        let owned = with_ids(&subscription.owned, self.image);
        let member = ConsumerMember::classic(&GroupMember::new(join.clone()), subscription);
        let has_changed = self.subscribe(id, member, None);
        self.start_epoch(has_changed);
        self.assign();
        self.reconcile(id, Some(&owned), has_changed)?;
        Ok(JoinedGroup {
            member: id.to_owned(),
            generation: self.group.current(id).epoch,
            protocol_type: Some(CONSUMER.to_owned()),
            protocol: Some(protocol.clone()),
            // No member is the leader, so that none assigns.
            leader: String::new(),
            skip_assignment: false,
            members: Vec::new(),
        })
    }

    /// Like `admit`, but a static member needs no permission to take the place of its previous process.
    fn admit_classic(&mut self, join: &JoinGroup, id: &str, max_size: usize) -> Result<(), ErrorCode> {
        match self.group.holder(id, join.instance.as_ref()) {
            Some(holder) if holder == id => Ok(()),
            Some(holder) if join.member.is_empty() => {
                self.change_members(self.group.replacement(&holder, id));
                Ok(())
            }
            Some(_) => Err(ErrorCode::FencedInstanceId),
            None if join.instance.is_some() && !join.member.is_empty() => Err(ErrorCode::UnknownMemberId),
            None if self.group.members.size() >= max_size => Err(ErrorCode::GroupMaxSizeReached),
            None => Ok(()),
        }
    }
}

impl ConsumerProtocolGroup {
    /// Whether all other members of the classic protocol support one of the client's protocols.
    fn supports(&self, join: &JoinGroup, id: &str) -> bool {
        let others = self.members.iter().filter(|(other, _)| *other != id);
        let mut common: HashSet<&String> = join.protocols.iter().map(|(name, _)| name).collect();
        for classic in others.filter_map(|(_, member)| member.classic.as_ref()) {
            let supported = classic.protocols.iter().map(|(name, _)| name);
            common = supported.filter(|name| common.contains(name)).collect();
        }
        join.protocol_type == CONSUMER && !common.is_empty()
    }

    /// The member of a request of the classic protocol, if it is in this generation.
    fn classic_member(
        &self,
        id: &str,
        instance: Option<&String>,
        generation: i32,
    ) -> Result<(Arc<ConsumerMember>, Arc<CurrentAssignment>), ErrorCode> {
        if let Some(instance) = instance {
            let holder = self.roster.member_of_instance(instance).ok_or(ErrorCode::UnknownMemberId)?;
            if holder != id {
                return Err(ErrorCode::FencedInstanceId);
            }
        }
        let member = self.members.get(id).filter(|member| member.classic.is_some());
        let member = member.ok_or(ErrorCode::UnknownMemberId)?;
        let current = self.current(id);
        if current.epoch == generation {
            Ok((member.clone(), current))
        } else {
            Err(ErrorCode::IllegalGeneration)
        }
    }

    pub fn sync(&self, sync: &SyncGroup, image: &MetadataImage) -> Result<SyncedMember, ErrorCode> {
        let (member, current) = self.classic_member(&sync.member, sync.instance.as_ref(), sync.generation)?;
        let (name, metadata) = member.protocol().ok_or(ErrorCode::UnknownMemberId)?;
        let is_other_type = sync.protocol_type.as_ref().is_some_and(|requested| requested != CONSUMER);
        if is_other_type || sync.protocol.as_ref().is_some_and(|requested| requested != name) {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        // A member that revokes partitions has joined already. It joins again once it has revoked them.
        if self.target_epoch > current.epoch && current.state != ReconciliationState::Revoking {
            return Err(ErrorCode::RebalanceInProgress);
        }
        Ok(SyncedMember {
            protocol_type: sync.protocol_type.clone(),
            protocol: sync.protocol.clone(),
            assignment: serialised(&current.assigned, metadata, image),
        })
    }

    /// Returns `RebalanceInProgress` if the member must join again.
    pub(crate) fn classic_heartbeat(&self, heartbeat: &Heartbeat, now: Mono) -> Result<(), ErrorCode> {
        let Heartbeat { member: id, instance, generation, .. } = heartbeat;
        let (_, current) = self.classic_member(id, instance.as_ref(), *generation)?;
        let must_join = match current.state {
            _ if self.next_target_epoch(now) > current.epoch => true,
            ReconciliationState::Revoking => true,
            ReconciliationState::Waiting => self.gets_partitions(id, &current),
            ReconciliationState::Stable | ReconciliationState::Unknown => false,
        };
        if must_join { Err(ErrorCode::RebalanceInProgress) } else { Ok(()) }
    }

    /// Whether all partitions for which the member waits are free.
    fn gets_partitions(&self, id: &str, current: &CurrentAssignment) -> bool {
        let target = self.roster.target.get(id).into_iter().flat_map(|target| target.iter());
        target.filter(|at| !current.assigned.contains_key(at)).all(|at| !self.owners.contains_key(at))
    }
}

impl ConsumerMember {
    /// A member of the classic protocol.
    pub(super) fn classic(member: &GroupMember, subscription: ConsumerSubscription) -> Self {
        ConsumerMember {
            instance: member.instance.clone(),
            rack: subscription.rack,
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            topics: subscription.topics.into(),
            regex: String::new(),
            rebalance_timeout_ms: as_millis(member.rebalance_timeout),
            assignor: None,
            classic: Some(ClassicProtocols {
                session_timeout_ms: as_millis(member.session_timeout),
                protocols: member.protocols.clone(),
            }),
        }
    }

    /// The same member in a classic group. `None` if it uses the consumer protocol.
    pub(super) fn as_classic(&self, assignment: Bytes) -> Option<GroupMember> {
        let classic = self.classic.as_ref()?;
        Some(GroupMember {
            instance: self.instance.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            session_timeout: millis(classic.session_timeout_ms),
            rebalance_timeout: millis(self.rebalance_timeout_ms),
            protocols: classic.protocols.clone(),
            assignment,
            is_new: false,
            join: None,
            sync: None,
            session: None,
        })
    }

    /// The name and metadata of the classic protocol that the member uses.
    pub(super) fn protocol(&self) -> Option<&(String, Bytes)> {
        self.classic.as_ref()?.protocols.first()
    }
}

/// The partitions that exist.
pub(crate) fn with_ids(partitions: &NamedPartitions, image: &MetadataImage) -> PartitionSet {
    let topics = partitions.iter().filter_map(|(name, list)| Some((image.topics.by_name(name)?, list)));
    let existing = topics.flat_map(|(topic, list)| {
        let known = list.iter().filter(|partition| topic.partition(**partition).is_some());
        known.map(|&partition| TopicPartition { topic: topic.id, partition })
    });
    existing.collect()
}

/// The assignment in the version of the member's subscription.
pub(super) fn serialised(assigned: &PartitionEpochs, metadata: &Bytes, image: &MetadataImage) -> Bytes {
    let version = ConsumerSubscription::parse(metadata).map_or(0, |subscription| subscription.version);
    let topics = numbers_by_topic(assigned.keys()).into_iter();
    let topics =
        topics.filter_map(|(id, partitions)| Some((image.topics.by_id(id)?.name.clone(), partitions)));
    subscription::assignment(version, topics.collect())
}
