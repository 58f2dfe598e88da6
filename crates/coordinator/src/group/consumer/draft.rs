//! A copy of a group on which one step works.

use super::ConsumerProtocolGroup;
use super::assignor::{Assignor, assign};
use super::reconcile::Reconciliation;
use super::records::*;
use crate::group::membership::{MemberChange, MemberRules, changed_targets};
use crate::group::subscribed::topic_ids;
use common::types::{ErrorCode, Now, TopicPartition, Uuid};
use metadata::MetadataImage;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The copy, and the changes that lead from the group to it.
pub(super) struct GroupDraft<'a> {
    pub group: ConsumerProtocolGroup,
    pub changes: Vec<ConsumerGroupChange>,
    pub image: &'a MetadataImage,
    /// The first one assigns if the members have no preference.
    pub assignors: &'a [Assignor],
    pub now: Now,
}

impl<'a> GroupDraft<'a> {
    pub fn new(
        group: ConsumerProtocolGroup,
        image: &'a MetadataImage,
        assignors: &'a [Assignor],
        now: Now,
    ) -> Self {
        GroupDraft { group, changes: Vec::new(), image, assignors, now }
    }

    pub fn change(&mut self, change: ConsumerGroupChange) {
        self.group.apply(&change);
        self.changes.push(change);
    }

    pub(crate) fn change_members(&mut self, changes: Vec<MemberChange<ConsumerMember>>) {
        changes.into_iter().for_each(|change| self.change(change.into()));
    }

    /// Adds or updates a member. `resolved` has the topics that match its regular expression, if it brings one. Returns
    /// whether its subscription has changed.
    pub fn subscribe(&mut self, id: &str, member: ConsumerMember, resolved: Option<ResolvedRegex>) -> bool {
        let previous = self.group.members.get(id).cloned();
        if previous.as_deref() == Some(&member) {
            return false;
        }
        let previous = previous.unwrap_or_default();
        let has_changed = (&previous.topics, &previous.regex) != (&member.topics, &member.regex);
        let regex = member.regex.clone();
        self.change(ConsumerGroupChange::Member(id.to_owned(), Some(member)));
        if let Some(resolved) = resolved.filter(|_| !regex.is_empty())
            && !self.group.regexes.contains_key(&regex)
        {
            self.change(ConsumerGroupChange::Regex(regex, Some(resolved)));
        }
        self.drop_unused_regex(&previous.regex);
        has_changed
    }

    fn drop_unused_regex(&mut self, regex: &str) {
        if self.group.regexes.contains_key(regex) && !self.group.regex_members.contains_key(regex) {
            self.change(ConsumerGroupChange::Regex(regex.to_owned(), None));
        }
    }

    /// Removes members. The others get their partitions with their next heartbeats.
    pub fn remove(&mut self, ids: &[String]) {
        for id in ids {
            let regex = self.group.members.get(id).map(|member| member.regex.clone());
            self.change_members(self.group.removal(id));
            self.drop_unused_regex(&regex.unwrap_or_default());
        }
        self.start_epoch(!ids.is_empty());
    }

    /// Starts the next group epoch if the members, the subscribed topics or the assignor have changed.
    pub(crate) fn start_epoch(&mut self, members_changed: bool) {
        let is_new = self.group.epoch.epoch == 0;
        let topics_hash = self.group.subscribed.hash(self.image);
        let topics_hash = self.group.epoch_hash(topics_hash, self.assignors);
        if !members_changed && !is_new && topics_hash == self.group.epoch.topics_hash {
            return;
        }
        let empty_since = self.group.members.is_empty().then_some(self.now.wall);
        let next = GroupEpoch { empty_since, ..self.group.epoch.next(topics_hash) };
        self.change(ConsumerGroupChange::Epoch(Some(next)));
    }

    /// Computes the target assignment for a new epoch.
    pub fn assign(&mut self) {
        let epoch = self.group.next_target_epoch(self.now.mono);
        if epoch == self.group.target_epoch {
            return;
        }
        self.group.assigned_at = Some(self.now.mono);
        let targets = assign(&self.group, self.image, self.assignors);
        for (id, target) in changed_targets(&self.group.roster.target, targets) {
            self.change(ConsumerGroupChange::Target(id, Some(target)));
        }
        self.change(ConsumerGroupChange::TargetEpoch(Some(epoch)));
    }

    /// Moves a member towards its target. `owned` is as in [`Reconciliation`].
    pub fn reconcile(
        &mut self,
        id: &str,
        owned: Option<&PartitionSet>,
        subscription_changed: bool,
    ) -> Result<(), ErrorCode> {
        let current = self.group.current(id);
        let target_epoch = self.group.target_epoch;
        if current.has_reached(target_epoch) && !subscription_changed {
            return Ok(());
        }
        let topics = self.group.topics_of(id, self.image);
        let target = self.group.target(id);
        let is_subscribed = |at: &TopicPartition| topics.contains(&at.topic);
        let is_free = |at: &TopicPartition| self.group.owner_count(at) == usize::from(current.holds(at));
        let reconciliation = Reconciliation {
            current: &current,
            target_epoch,
            target: &target,
            is_subscribed: &is_subscribed,
            owned,
            is_free: &is_free,
        };
        let next = reconciliation.next(subscription_changed)?;
        if next != *current {
            self.change(ConsumerGroupChange::Current(id.to_owned(), Some(next)));
        }
        Ok(())
    }
}

impl ConsumerProtocolGroup {
    /// The existing topics to which a member subscribes, by name or by its regular expression.
    pub(super) fn topics_of(&self, id: &str, image: &MetadataImage) -> BTreeSet<Uuid> {
        let member = self.members.get(id).cloned().unwrap_or_default();
        let resolved: Arc<ResolvedRegex> = self.regexes.get(&member.regex).cloned().unwrap_or_default();
        topic_ids(member.topics.iter().chain(&resolved.topics), image)
    }
}
