//! A copy of a share group on which one step works.

use super::ShareProtocolGroup;
use super::assignor;
use super::command::{ShareHeartbeat, ShareStateOutcome};
use super::records::*;
use super::states::ShareGroupStates;
use crate::group::consumer::JOIN_EPOCH;
use crate::group::consumer::assignor::Subscriber;
use crate::group::fields::PartitionSet;
use crate::group::membership::{changed_targets, was_just_assigned};
use crate::group::subscribed::{topic_ids, topics_hash};
use common::types::{ErrorCode, Mono, Uuid};
use config::ShareGroupSettings;
use metadata::MetadataImage;
use metadata::image::TopicImage;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

/// The copy, and the changes that lead from the group to it.
pub(super) struct ShareDraft<'a> {
    pub group: ShareProtocolGroup,
    pub changes: Vec<ShareGroupChange>,
    pub image: &'a MetadataImage,
    pub now: Mono,
    /// The shortest time between two target assignments.
    pub assignment_interval: Duration,
    pub settings: ShareGroupSettings,
    /// For the log: the topics of an ordered group that have more partitions than before.
    pub grown: Vec<String>,
}

impl ShareDraft<'_> {
    pub fn change(&mut self, change: ShareGroupChange) {
        self.group.apply(&change);
        self.changes.push(change);
    }

    /// A heartbeat of a member that stays. `max_size` limits the members of the group. Returns the assignment if the
    /// client must know it.
    pub fn heartbeat(
        &mut self,
        heartbeat: &ShareHeartbeat,
        max_size: usize,
    ) -> Result<Option<PartitionSet>, ErrorCode> {
        let id = &heartbeat.member;
        let before = self.group.current(id);
        self.check_member(heartbeat, max_size)?;
        let has_changed = self.subscribe(heartbeat);
        self.start_epoch(has_changed);
        self.assign();
        self.reconcile(id, has_changed);
        let current = self.group.current(id);
        // A client with an earlier epoch has missed the last response.
        let has_news = heartbeat.epoch != before.epoch
            || heartbeat.topics.is_some()
            || current.assigned != before.assigned;
        Ok(has_news.then(|| current.assigned.clone()))
    }

    /// Checks whether the sender is a member or may become one.
    fn check_member(&self, heartbeat: &ShareHeartbeat, max_size: usize) -> Result<(), ErrorCode> {
        let current = self.group.current(&heartbeat.member);
        let known_epochs = [JOIN_EPOCH, current.epoch, current.previous_epoch];
        match self.group.members.contains_key(&heartbeat.member) {
            true if known_epochs.contains(&heartbeat.epoch) => Ok(()),
            true => Err(ErrorCode::FencedMemberEpoch),
            false if heartbeat.epoch != JOIN_EPOCH => Err(ErrorCode::UnknownMemberId),
            false if self.group.members.size() >= max_size => Err(ErrorCode::GroupMaxSizeReached),
            false => Ok(()),
        }
    }

    /// Adds or updates a member. Returns whether its subscription has changed.
    fn subscribe(&mut self, heartbeat: &ShareHeartbeat) -> bool {
        let previous = self.group.members.get(&heartbeat.member).cloned();
        if previous.as_ref().is_some_and(|member| !heartbeat.changes(member)) {
            return false;
        }
        let known = previous.as_deref().cloned().unwrap_or_default();
        let member = ShareGroupMember {
            rack: heartbeat.rack.clone().or(known.rack),
            client_id: heartbeat.client_id.clone(),
            client_host: heartbeat.client_host.clone(),
            topics: heartbeat.topics.clone().map_or(known.topics, Into::into),
        };
        let has_changed = previous.is_none_or(|previous| previous.topics != member.topics);
        self.change(ShareGroupChange::Member(heartbeat.member.clone(), Some(member)));
        has_changed
    }

    /// Removes a member. The others get its partitions with their next heartbeats.
    pub fn remove(&mut self, id: &str) {
        self.change(ShareGroupChange::Current(id.to_owned(), None));
        self.change(ShareGroupChange::Target(id.to_owned(), None));
        self.change(ShareGroupChange::Member(id.to_owned(), None));
        self.start_epoch(true);
    }

    /// The subscribed topics of which each member needs partitions: those with a priority, or all.
    fn prioritized(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        let topics = self.settings.takes_turns().then(|| self.group.subscribed.existing(self.image));
        topics.into_iter().flatten().filter(|topic| {
            let weight = self.settings.priorities.as_ref().and_then(|weights| weights.weight(&topic.name));
            self.settings.shares_partitions() || weight.is_some()
        })
    }

    /// Starts the next group epoch if the members, the subscribed topics, their states or the topics with a priority
    /// have changed. New partitions then need states.
    pub(crate) fn start_epoch(&mut self, has_changed: bool) {
        // Each hash has 32 bits, and that of no topics is 0.
        let topics_hash = self.group.subscribed.hash(self.image) | (topics_hash(self.prioritized()) << 32);
        if !has_changed && topics_hash == self.group.epoch.topics_hash {
            return;
        }
        self.change(ShareGroupChange::Epoch(Some(self.group.epoch.next(topics_hash))));
        let mut states = (*self.group.states).clone();
        self.group.subscribed.existing(self.image).for_each(|topic| states.initialize(topic));
        if self.settings.order_lookahead.is_some() {
            let old = &self.group.states;
            let added = states.initializing.iter().filter(|(id, topic)| {
                old.initialized.contains_key(id) && old.initializing.get(id) != Some(topic)
            });
            self.grown.extend(added.map(|(_, topic)| topic.name.clone()));
        }
        self.set_states(states);
    }

    /// Takes over the outcome of work for the share coordinators.
    pub(crate) fn work_done(&mut self, outcome: &ShareStateOutcome) {
        let states = self.group.states.after(outcome);
        let has_new = states.initialized != self.group.states.initialized && !self.group.members.is_empty();
        // An earlier group with the same id left a state with a later epoch.
        let is_fenced = outcome.failed.values().any(|error| *error == ErrorCode::FencedStateEpoch);
        self.set_states(states);
        if has_new || is_fenced {
            self.start_epoch(true);
        }
    }

    pub(crate) fn set_states(&mut self, states: ShareGroupStates) {
        if states != *self.group.states {
            self.change(ShareGroupChange::States(Some(states).filter(|states| !states.is_empty())));
        }
    }

    /// Computes the target assignment for a new epoch.
    fn assign(&mut self) {
        let is_alone = self.group.members.size() == 1;
        let is_early =
            !is_alone && was_just_assigned(self.group.assigned_at, self.assignment_interval, self.now);
        let epoch = self.group.epoch.epoch;
        if epoch == self.group.target_epoch || is_early {
            return;
        }
        let partitions = self.group.assignable(self.image);
        // The first partitions must not wait because there were none before.
        self.group.assigned_at = (!partitions.is_empty()).then_some(self.now);
        let prioritized = self.prioritized().map(|topic| topic.id).collect();
        let targets = self.group.targets(&partitions, &prioritized, self.image);
        for (id, target) in changed_targets(&self.group.target, targets) {
            self.change(ShareGroupChange::Target(id, Some(target)));
        }
        self.change(ShareGroupChange::TargetEpoch(Some(epoch)));
    }

    /// Gives a member its target assignment.
    fn reconcile(&mut self, id: &str, subscription_changed: bool) {
        let current = self.group.current(id);
        let epoch = self.group.target_epoch;
        if current.epoch == epoch && !subscription_changed {
            return;
        }
        // The target may be older than the subscription.
        let topics = self.group.topics_of(id, self.image);
        let target = self.group.target.get(id).into_iter().flat_map(|target| target.iter());
        let assigned = target.filter(|at| topics.contains(&at.topic)).copied().collect();
        let previous_epoch = if current.epoch == epoch { current.previous_epoch } else { current.epoch };
        let next = ShareMemberAssignment { epoch, previous_epoch, assigned };
        if next != *current {
            self.change(ShareGroupChange::Current(id.to_owned(), Some(next)));
        }
    }

    /// The last heartbeat of a member.
    pub fn leave(&mut self, id: &str) -> Result<(), ErrorCode> {
        if !self.group.members.contains_key(id) {
            return Err(ErrorCode::UnknownMemberId);
        }
        self.remove(id);
        Ok(())
    }
}

impl ShareHeartbeat {
    /// Whether the request has news about the member. Nearly all have none, and a member can have many topics.
    fn changes(&self, member: &ShareGroupMember) -> bool {
        self.rack.is_some() && self.rack != member.rack
            || self.client_id != member.client_id
            || self.client_host != member.client_host
            || self.topics.as_ref().is_some_and(|topics| *topics != *member.topics)
    }
}

impl ShareProtocolGroup {
    /// The partitions that have a state and a subscriber.
    fn assignable(&self, image: &MetadataImage) -> PartitionSet {
        let subscribed: BTreeSet<Uuid> = self.subscribed.existing(image).map(|topic| topic.id).collect();
        let initialized = self.states.assignable(&image.topics).into_iter();
        initialized.filter(|at| subscribed.contains(&at.topic)).collect()
    }

    /// The existing topics to which a member subscribes.
    fn topics_of(&self, id: &str, image: &MetadataImage) -> BTreeSet<Uuid> {
        let names = self.members.get(id).into_iter().flat_map(|member| member.topics.iter());
        topic_ids(names, image)
    }

    /// The next target assignment of each member.
    fn targets(
        &self,
        partitions: &PartitionSet,
        prioritized: &BTreeSet<Uuid>,
        image: &MetadataImage,
    ) -> Vec<(String, PartitionSet)> {
        let mut by_subscription: HashMap<_, Arc<BTreeSet<Uuid>>> = HashMap::new();
        let subscribers = self.members.iter().map(|(id, member)| {
            let topics = by_subscription.entry(member.topics.identity());
            let topics = topics.or_insert_with(|| Arc::new(self.topics_of(id, image))).clone();
            Subscriber { id, instance: None, topics, previous: self.target.get(id).map(|target| &**target) }
        });
        let subscribers: Vec<Subscriber<'_>> = subscribers.collect();
        let targets = if prioritized.is_empty() {
            assignor::assign(&subscribers, partitions)
        } else {
            assignor::assign_with_priorities(&subscribers, partitions, prioritized)
        };
        subscribers.iter().map(|subscriber| subscriber.id.to_owned()).zip(targets).collect()
    }
}
