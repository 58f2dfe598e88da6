//! ConsumerGroupHeartbeat.

use super::draft::GroupDraft;
use super::records::*;
use super::{Assignor, ConsumerProtocolGroup, JOIN_EPOCH, PAUSE_EPOCH};
use crate::group::command::{ConsumerHeartbeat, SessionRenewal};
use crate::group::membership::{HeartbeatMember, MemberRules};
use common::types::ErrorCode;
use metadata::MetadataImage;

impl GroupDraft<'_> {
    /// Returns the assignment if the client must know it. `max_size` limits the members of the group.
    pub fn heartbeat(
        &mut self,
        heartbeat: &ConsumerHeartbeat,
        max_size: usize,
    ) -> Result<Option<PartitionSet>, ErrorCode> {
        let id = &heartbeat.member;
        let before = self.group.current(id);
        self.change_members(self.group.admit(heartbeat.sender(), heartbeat.owned.as_ref(), max_size)?);
        let has_changed = self.update(heartbeat);
        self.start_epoch(has_changed);
        self.assign();
        self.reconcile(id, heartbeat.owned.as_ref(), has_changed)?;
        let current = self.group.current(id);
        // Without news the client keeps its assignment.
        let has_news = heartbeat.epoch == JOIN_EPOCH
            || heartbeat.is_full()
            || !current.assigned.keys().eq(before.assigned.keys());
        Ok(has_news.then(|| current.assigned.keys().copied().collect()))
    }

    /// Adds or updates the member. Returns whether its subscription has changed.
    fn update(&mut self, heartbeat: &ConsumerHeartbeat) -> bool {
        let known = self.group.members.get(&heartbeat.member);
        if heartbeat.epoch != JOIN_EPOCH && known.is_some_and(|member| !heartbeat.changes(member)) {
            return false;
        }
        let member = known.map(|member| (**member).clone()).unwrap_or_default();
        self.subscribe(&heartbeat.member, heartbeat.updated(member), heartbeat.resolved.clone())
    }

    /// The last heartbeat of a member.
    pub fn leave(&mut self, heartbeat: &ConsumerHeartbeat) -> Result<(), ErrorCode> {
        let id = &heartbeat.member;
        self.group.check_leave(heartbeat.sender())?;
        if heartbeat.epoch == PAUSE_EPOCH {
            self.change(ConsumerGroupChange::Current(id.clone(), Some(self.group.paused(id))));
        } else {
            self.remove(std::slice::from_ref(id));
        }
        Ok(())
    }
}

impl ConsumerProtocolGroup {
    /// Whether a heartbeat of a member would change nothing, and get no assignment. A new client id or host of the
    /// member does not count; the next heartbeat with news records it. The caller checks that the member has a session.
    pub(crate) fn has_no_news_for(
        &self,
        renewal: &SessionRenewal<'_>,
        image: &MetadataImage,
        assignors: &[Assignor],
    ) -> bool {
        let hash = self.subscribed.known_hash(image).map(|hash| self.epoch_hash(hash, assignors));
        let is_holder =
            |instance| self.roster.member_of_instance(instance).is_some_and(|id| id == renewal.member);
        renewal.epoch == self.epoch.epoch
            && self.has_all_reconciled()
            && self.classic_members == 0
            && self.regexes.is_empty()
            && hash == Some(self.epoch.topics_hash)
            && renewal.instance.is_none_or(is_holder)
    }
}

impl ConsumerHeartbeat {
    fn sender(&self) -> HeartbeatMember<'_> {
        HeartbeatMember { member: &self.member, instance: self.instance.as_ref(), epoch: self.epoch }
    }

    /// Whether the request has all fields, as after an error of the client.
    fn is_full(&self) -> bool {
        let has_subscription = self.topics.is_some() || self.regex.is_some();
        self.rebalance_timeout_ms.is_some() && has_subscription && self.owned.is_some()
    }

    /// Whether the request has news about the member. Nearly all have none, and a member can have many topics.
    fn changes(&self, member: &ConsumerMember) -> bool {
        fn differs<T: PartialEq>(value: &Option<T>, known: &T) -> bool {
            value.as_ref().is_some_and(|value| value != known)
        }
        fn replaces(value: &Option<String>, known: &Option<String>) -> bool {
            value.is_some() && value != known
        }
        differs(&self.topics, &*member.topics)
            || differs(&self.regex, &member.regex)
            || differs(&self.rebalance_timeout_ms, &member.rebalance_timeout_ms)
            || replaces(&self.instance, &member.instance)
            || replaces(&self.rack, &member.rack)
            || replaces(&self.assignor, &member.assignor)
            || self.client_id != member.client_id
            || self.client_host != member.client_host
            || member.classic.is_some()
    }

    /// `member` with the fields that the request has.
    fn updated(&self, mut member: ConsumerMember) -> ConsumerMember {
        fn update<T: Clone>(field: &mut T, value: &Option<T>) {
            value.iter().for_each(|value| field.clone_from(value));
        }
        // A join is complete: a static member inherits no subscription or assignor from its previous process.
        if self.epoch == JOIN_EPOCH {
            member = ConsumerMember { instance: member.instance, ..ConsumerMember::default() };
        }
        member.topics = self.topics.clone().map_or(member.topics, Into::into);
        update(&mut member.regex, &self.regex);
        update(&mut member.rebalance_timeout_ms, &self.rebalance_timeout_ms);
        member.instance = self.instance.clone().or(member.instance);
        member.rack = self.rack.clone().or(member.rack);
        member.assignor = self.assignor.clone().or(member.assignor);
        member.client_id.clone_from(&self.client_id);
        member.client_host.clone_from(&self.client_host);
        member.classic = None;
        member
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn heartbeat() -> ConsumerHeartbeat {
        ConsumerHeartbeat {
            group: "g".to_owned(),
            member: "m".to_owned(),
            epoch: 1,
            instance: None,
            rack: None,
            client_id: "c".to_owned(),
            client_host: "/127.0.0.1".to_owned(),
            rebalance_timeout_ms: None,
            topics: None,
            regex: None,
            resolved: None,
            assignor: None,
            owned: None,
        }
    }

    #[test]
    fn a_heartbeat_has_news_if_it_updates_the_member() {
        let some = |value: &str| Some(value.to_owned());
        let heartbeats = [
            heartbeat(),
            ConsumerHeartbeat { instance: some("i"), ..heartbeat() },
            ConsumerHeartbeat { rack: some("r"), ..heartbeat() },
            ConsumerHeartbeat { client_id: "other".to_owned(), ..heartbeat() },
            ConsumerHeartbeat { client_host: "/::1".to_owned(), ..heartbeat() },
            ConsumerHeartbeat { rebalance_timeout_ms: Some(7), ..heartbeat() },
            ConsumerHeartbeat { topics: Some(["t".to_owned()].into()), ..heartbeat() },
            ConsumerHeartbeat { regex: some("t.*"), ..heartbeat() },
            ConsumerHeartbeat { assignor: some("range"), ..heartbeat() },
        ];
        let classic =
            ConsumerMember { classic: Some(ClassicProtocols::default()), ..ConsumerMember::default() };
        let mut members: Vec<_> =
            heartbeats.iter().map(|sent| sent.updated(ConsumerMember::default())).collect();
        members.push(classic);
        for member in &members {
            for sent in &heartbeats {
                let is_updated = sent.updated(member.clone()) != *member;
                assert_eq!(sent.changes(member), is_updated, "{sent:?} {member:?}");
            }
        }
    }
}
