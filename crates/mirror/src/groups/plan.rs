//! Decides which offsets change, from the source's, the local ones and their last copies.

use super::within;
use crate::merge::{MergeStep, merge};
use common::types::{Offset, PortableProgress, RangeValues, TopicPartition};
use coordinator::mirrored::LastCopy;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PositionKey {
    pub group: String,
    pub is_share: bool,
    pub at: TopicPartition,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct GroupPosition {
    pub offset: Offset,
    pub metadata: String,
    /// The progress of a share group from `offset` on. `None` if it is empty or unknown.
    pub beyond: Option<Arc<PortableProgress>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct LocalPosition {
    pub offset: Offset,
    pub metadata: String,
    pub last_copy: Option<LastCopy>,
    /// In milliseconds since the epoch.
    pub changed_at: i64,
    /// As in [`GroupPosition`]. It is read only if the source reports its own.
    pub beyond: Option<Arc<PortableProgress>>,
    /// Workers of this cluster have finished some of those records.
    pub has_own_outcomes: bool,
    /// SQS workers of this cluster have received some. They are no members, so nothing else protects their leases.
    pub has_leases: bool,
}

pub(super) type LocalPositions = BTreeMap<PositionKey, LocalPosition>;
/// Offsets of the source whose preceding records have all arrived.
pub(super) type SafeOffsets = BTreeMap<PositionKey, GroupPosition>;
pub(crate) type LogRanges = BTreeMap<TopicPartition, Range<Offset>>;
pub(super) type PositionChanges = BTreeMap<PositionKey, PositionChange>;

#[derive(Default)]
pub(super) struct SourceProgress {
    pub positions: BTreeMap<PositionKey, GroupPosition>,
    /// The groups for which their coordinator has answered, each with whether it is a share group. They have no other
    /// positions in `partitions`.
    pub complete: BTreeSet<(String, bool)>,
    /// The partitions whose positions were read. One that had no leader here is missing, but may have one by now.
    pub partitions: BTreeSet<TopicPartition>,
    /// The share partitions for which the source has reported its whole progress.
    pub whole: BTreeSet<PositionKey>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum PositionChange {
    /// The position also becomes the last copy.
    Copy(GroupPosition),
    /// The last copy stays, as after the commit of a client.
    Move(GroupPosition),
    /// Only the last copy changes.
    Remember(Option<LastCopy>),
    Remove,
}

#[derive(Default)]
pub(super) struct Plan {
    pub changes: PositionChanges,
    /// The groups that keep progress of their own.
    pub kept: BTreeSet<String>,
}

impl SourceProgress {
    /// Whether the source is known to have no such position.
    fn lacks(&self, key: &PositionKey) -> bool {
        !self.positions.contains_key(key)
            && self.partitions.contains(&key.at)
            && self.complete.contains(&(key.group.clone(), key.is_share))
    }
}

impl GroupPosition {
    /// The first unfinished record from `from` on, and the progress beyond it.
    pub fn of_share(progress: &PortableProgress, from: Offset) -> GroupPosition {
        let offset = progress.first_unfinished(from);
        let beyond = Some(progress.within(offset..Offset::MAX)).filter(|it| it.run_count() > 0);
        GroupPosition { offset, metadata: String::new(), beyond: beyond.map(Arc::new) }
    }

    pub fn within(self, log: &Range<Offset>) -> GroupPosition {
        let offset = within(self.offset, log);
        match &self.beyond {
            Some(beyond) => GroupPosition::of_share(&beyond.within(log.clone()), offset),
            None => GroupPosition { offset, ..self },
        }
    }
}

impl LocalPosition {
    /// Whether the source's progress replaces it in any direction.
    pub fn is_copy(&self) -> bool {
        match self.last_copy {
            Some(LastCopy::Copied(offset)) => offset == self.offset,
            Some(LastCopy::Superseded(_)) => true,
            None => false,
        }
    }

    /// A rejoin passes the time of the promotion, and also gives up the offsets that were committed since.
    pub(crate) fn superseded(&self, promoted_at: Option<i64>) -> LastCopy {
        let is_from_drill = promoted_at.is_some_and(|time| self.changed_at >= time);
        let safe = match self.last_copy {
            Some(LastCopy::Copied(offset)) => Some(offset),
            Some(LastCopy::Superseded(offset)) => offset,
            None => None,
        };
        LastCopy::Superseded(safe.map(|offset| offset.min(self.offset)).or(is_from_drill.then_some(0)))
    }

    /// A group that has moved here keeps its progress, also while its members restart, until the source overtakes it.
    pub(crate) fn merge_with(&self, source: Option<Offset>) -> MergeStep {
        let last = match self.last_copy {
            Some(LastCopy::Copied(offset)) => Some(offset),
            Some(LastCopy::Superseded(Some(_))) => Some(self.offset),
            Some(LastCopy::Superseded(None)) => source.and(Some(self.offset)),
            None => None,
        };
        match merge(source.as_ref(), Some(&self.offset), last.as_ref()) {
            MergeStep::Follow if last != Some(self.offset) && source < Some(self.offset) => {
                MergeStep::KeepLocal
            }
            step => step,
        }
    }

    /// For a share group whose start offset agrees with the source's.
    fn takes_progress_of(&self, source: &GroupPosition) -> bool {
        let [own, theirs] = [&self.beyond, &source.beyond].map(|it| it.iter().flat_map(|it| it.finished()));
        !self.has_own_outcomes && if self.has_leases { !own.eq(theirs) } else { self.beyond != source.beyond }
    }

    pub fn is_superseded(&self) -> bool {
        matches!(self.last_copy, Some(LastCopy::Superseded(_)))
    }
}

impl Plan {
    /// Only the partitions of `logs` change.
    pub fn new(
        source: &SourceProgress,
        safe: &SafeOffsets,
        local: &LocalPositions,
        logs: &LogRanges,
    ) -> Plan {
        let mut plan = Plan::default();
        for (key, newest) in &source.positions {
            let (Some(log), own) = (logs.get(&key.at), local.get(key)) else { continue };
            if let Some(wanted) = wanted(newest, safe.get(key), own) {
                plan.follow(key, wanted.within(log), own);
            }
        }
        let followed = || local.iter().filter(|(key, _)| logs.contains_key(&key.at));
        // A group that has moved here also needs the offsets of its idle partitions.
        let moved =
            BTreeSet::from_iter(followed().filter(|(_, own)| !own.is_copy()).map(|(key, _)| &key.group));
        for (key, own) in followed().filter(|(_, own)| own.last_copy.is_some()) {
            if source.lacks(key) {
                let is_removed = own.merge_with(None) == MergeStep::Follow
                    && (own.is_superseded() || !moved.contains(&key.group));
                plan.changes.insert(
                    key.clone(),
                    if is_removed { PositionChange::Remove } else { PositionChange::Remember(None) },
                );
            }
        }
        plan
    }

    fn follow(&mut self, key: &PositionKey, wanted: GroupPosition, own: Option<&LocalPosition>) {
        let Some(own) = own else {
            self.changes.insert(key.clone(), PositionChange::Copy(wanted));
            return;
        };
        let (step, last_copy) = (own.merge_with(Some(wanted.offset)), Some(LastCopy::Copied(wanted.offset)));
        if step == MergeStep::KeepLocal {
            self.kept.insert(key.group.clone());
        }
        // A share group can have finished records beyond an equal start offset.
        let differs = own.metadata != wanted.metadata || own.takes_progress_of(&wanted);
        let is_stale = own.is_copy() && differs || key.is_share && own.is_superseded();
        if step == MergeStep::Follow || step == MergeStep::Equal && is_stale {
            self.changes.insert(key.clone(), PositionChange::Copy(wanted));
        } else if own.last_copy != last_copy {
            self.changes.insert(key.clone(), PositionChange::Remember(last_copy));
        }
    }
}

/// The source's position, as far as it is known to skip nothing. A group without any starts at the log start, where
/// `auto.offset.reset=latest` would skip the whole log. `None` leaves the group as it is.
fn wanted(
    newest: &GroupPosition,
    safe: Option<&GroupPosition>,
    own: Option<&LocalPosition>,
) -> Option<GroupPosition> {
    let plain = |offset| GroupPosition { offset, ..GroupPosition::default() };
    let earlier = match own.map(|own| (own, own.last_copy)) {
        None => Some(plain(0)),
        Some((_, Some(LastCopy::Superseded(offset)))) => Some(plain(offset.unwrap_or(0))),
        Some((own, Some(LastCopy::Copied(offset)))) => {
            Some(GroupPosition { offset, metadata: own.metadata.clone(), beyond: own.beyond.clone() })
        }
        Some((own, None)) => {
            (newest.offset <= own.offset).then(|| GroupPosition { beyond: None, ..newest.clone() })
        }
    };
    let vouched = Vec::from_iter(earlier.iter().chain(safe));
    let limit = *vouched.iter().max_by_key(|position| position.offset)?;
    if vouched.iter().chain([&newest]).all(|position| position.beyond.is_none()) {
        return Some(if newest.offset <= limit.offset { newest } else { limit }.clone());
    }
    // A record counts as finished if it still is at the source, and was so before its output had to arrive.
    let mut finished = RangeValues::default();
    let runs = vouched.iter().filter_map(|it| it.beyond.as_ref()).flat_map(|it| it.finished());
    runs.chain([(0, limit.offset - 1)]).filter(|(first, last)| first <= last).for_each(|(first, last)| {
        finished.insert(first, last, ());
    });
    let at_source = newest.beyond.clone().unwrap_or_default().finished_below(newest.offset);
    Some(GroupPosition::of_share(&at_source.finished_only_in(&finished), 0))
}

/// See `Mirror::clamp_groups`.
pub(super) fn clamped(local: LocalPositions, ranges: &LogRanges, resets_shares: bool) -> PositionChanges {
    let change = |(key, own): (PositionKey, LocalPosition)| {
        let offset = match own.last_copy {
            Some(LastCopy::Superseded(safe)) if !resets_shares => safe.unwrap_or(0).min(own.offset),
            _ => own.offset,
        };
        let is_reset = key.is_share && (resets_shares || own.is_superseded());
        let beyond = own.beyond.clone().filter(|_| !is_reset);
        let position = GroupPosition { offset, metadata: own.metadata, beyond }.within(ranges.get(&key.at)?);
        let is_changed = (position.offset, &position.beyond) != (own.offset, &own.beyond);
        (is_changed || is_reset).then_some((key, PositionChange::Move(position)))
    };
    local.into_iter().filter_map(change).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use LastCopy::{Copied, Superseded};
    use common::types::{LeaderEpoch, ShareState, ShareStateBatch, StoredDeliveryState, Uuid};

    fn key() -> PositionKey {
        PositionKey {
            group: "g".into(),
            is_share: false,
            at: TopicPartition { topic: Uuid::nil(), partition: 0 },
        }
    }

    fn at(offset: Offset) -> GroupPosition {
        GroupPosition { offset, ..GroupPosition::default() }
    }

    fn copy(offset: Offset) -> Option<PositionChange> {
        Some(PositionChange::Copy(at(offset)))
    }

    fn remember(offset: Option<Offset>) -> Option<PositionChange> {
        Some(PositionChange::Remember(offset.map(Copied)))
    }

    type Own = Option<(Offset, Option<LastCopy>)>;

    fn local(own: Own) -> LocalPositions {
        let position =
            |(offset, last_copy)| (key(), LocalPosition { offset, last_copy, ..LocalPosition::default() });
        own.map(position).into_iter().collect()
    }

    fn logs() -> LogRanges {
        [(key().at, 2..100)].into()
    }

    /// The source has answered for the group, in the partition of [`key`].
    fn answered() -> SourceProgress {
        let (complete, partitions) = ([("g".into(), false)].into(), [key().at].into());
        SourceProgress { complete, partitions, ..SourceProgress::default() }
    }

    fn change(source: Option<Offset>, safe: Option<Offset>, own: Own) -> Option<PositionChange> {
        let keyed = |offset: Option<Offset>| BTreeMap::from_iter(offset.map(|offset| (key(), at(offset))));
        let source = SourceProgress { positions: keyed(source), ..answered() };
        Plan::new(&source, &keyed(safe), &local(own), &logs()).changes.remove(&key())
    }

    #[test]
    fn only_the_mirrors_own_offsets_are_moved_back_or_removed() {
        for (story, source, own, expected) in [
            ("new", Some(5), None, copy(5)),
            ("below the log", Some(1), None, copy(2)),
            ("unchanged", Some(5), Some((5, Some(Copied(5)))), None),
            ("reset at the source", Some(3), Some((5, Some(Copied(5)))), copy(3)),
            ("deleted at the source", None, Some((5, Some(Copied(5)))), Some(PositionChange::Remove)),
            ("consumed here", Some(5), Some((9, Some(Copied(5)))), None),
            ("consumed in both", Some(7), Some((9, Some(Copied(5)))), remember(Some(7))),
            ("overtaken", Some(11), Some((9, Some(Copied(5)))), copy(11)),
            ("reset here", Some(5), Some((2, Some(Copied(5)))), None),
            ("moved here, and deleted there", None, Some((9, Some(Copied(5)))), remember(None)),
            ("copied by 0.4.0", Some(5), Some((5, None)), remember(Some(5))),
            ("copied by 0.4.0, and advanced", Some(9), Some((5, None)), copy(9)),
            ("of unknown origin", Some(5), Some((9, None)), remember(Some(5))),
            ("only here", None, Some((9, None)), None),
            ("failed back", Some(5), Some((9, Some(Superseded(None)))), copy(5)),
            ("never reached the standby", None, Some((9, Some(Superseded(None)))), remember(None)),
            ("began in a drill", None, Some((9, Some(Superseded(Some(0))))), Some(PositionChange::Remove)),
        ] {
            assert_eq!(change(source, source, own), expected, "{story}");
        }
    }

    #[test]
    fn an_offset_advances_only_as_far_as_its_records_have_arrived() {
        for (story, safe, own, expected) in [
            ("a new group starts at the log start", None, None, copy(2)),
            ("nothing has arrived", None, Some((5, Some(Copied(5)))), None),
            ("an earlier offset is safe", Some(20), Some((5, Some(Copied(5)))), copy(20)),
            ("a reset needs no records", None, Some((70, Some(Copied(70)))), copy(50)),
            ("a reset overtakes an earlier offset", Some(80), Some((5, Some(Copied(5)))), copy(50)),
            ("no last copy", None, Some((5, None)), None),
            ("a failback", None, Some((50, Some(Superseded(None)))), copy(2)),
            ("a rejoin", None, Some((50, Some(Superseded(Some(7))))), copy(7)),
        ] {
            assert_eq!(change(Some(50), safe, own), expected, "{story}");
        }
    }

    /// One character for each record: `x` is finished, `.` waits, and a digit counts failed deliveries.
    fn jobs(picture: &str) -> GroupPosition {
        let batch = |(first, symbol): (Offset, char)| ShareStateBatch {
            first,
            last: first,
            state: if symbol == 'x' {
                StoredDeliveryState::Acknowledged
            } else {
                StoredDeliveryState::Available
            },
            delivery_count: symbol.to_digit(10).unwrap_or(0) as i16,
        };
        let (batches, leader_epoch) = ((0..).zip(picture.chars()).map(batch).collect(), LeaderEpoch(0));
        let state = ShareState {
            state_epoch: 1,
            leader_epoch,
            start_offset: Some(0),
            delivery_complete_count: 0,
            batches,
        };
        GroupPosition::of_share(&PortableProgress::of(&state), 0)
    }

    #[test]
    fn a_job_is_finished_once_its_output_has_arrived_and_while_the_source_agrees() {
        let (key, logs) = (PositionKey { is_share: true, ..key() }, [(key().at, 0..6)].into());
        for (story, source, safe, own, is_moved, expected) in [
            ("one job waits", "x2xxx", Some("x2xxx"), "x", false, Some("x2xxx")),
            ("unchanged", "x.xxx", None, "x.xxx", false, None),
            ("the output of later jobs is missing", "xxxxx", Some("x.xx"), "x", false, Some("x.xx")),
            ("nothing more has arrived", "xxxxx", None, "x.x", false, None),
            ("the records have not arrived", "x.xxxxxx", Some("x.xxxxxx"), "x", false, Some("x.xxxx")),
            ("a reset to the same start", "x", Some("x.xx"), "x.xx", false, Some("x")),
            ("a redrive", "x.x.x", Some("x.xxx"), "x.xxx", false, Some("x.x.x")),
            ("the workers have moved here", "x.x", Some("x.x"), "x.xxx", true, None),
        ] {
            let GroupPosition { offset, beyond, .. } = jobs(own);
            let last_copy = Some(Copied(offset));
            let own =
                LocalPosition { offset, beyond, last_copy, has_own_outcomes: is_moved, ..Default::default() };
            let source = SourceProgress { positions: [(key.clone(), jobs(source))].into(), ..answered() };
            let safe = safe.map(|safe| (key.clone(), jobs(safe))).into_iter().collect();
            let change = Plan::new(&source, &safe, &[(key.clone(), own)].into(), &logs).changes.remove(&key);
            assert_eq!(change, expected.map(|it| PositionChange::Copy(jobs(it))), "{story}");
        }
    }

    #[test]
    fn the_leases_of_this_cluster_give_way_only_to_finished_jobs() {
        let own = LocalPosition { beyond: jobs("3.x").beyond, has_leases: true, ..Default::default() };
        assert_eq!(["..x", "..xx"].map(|source| own.takes_progress_of(&jobs(source))), [false, true]);
    }

    #[test]
    fn a_group_without_an_answer_keeps_its_offsets() {
        let own = local(Some((5, Some(Copied(5)))));
        let source = SourceProgress { complete: BTreeSet::new(), ..answered() };
        assert!(Plan::new(&source, &SafeOffsets::new(), &own, &logs()).changes.is_empty());
    }

    #[test]
    fn a_partition_whose_leader_returns_during_a_pass_keeps_its_offsets() {
        let own = local(Some((5, Some(Copied(5)))));
        let source = SourceProgress { partitions: BTreeSet::new(), ..answered() };
        assert!(Plan::new(&source, &SafeOffsets::new(), &own, &logs()).changes.is_empty());
    }

    #[test]
    fn a_group_that_has_moved_here_keeps_its_idle_partitions() {
        let (mut own, mut logs) = (local(Some((5, Some(Copied(5))))), logs());
        let busy = PositionKey { at: TopicPartition { partition: 1, ..key().at }, ..key() };
        logs.insert(busy.at, 0..100);
        own.insert(busy, LocalPosition { offset: 9, ..own[&key()].clone() });
        assert_eq!(
            Plan::new(&answered(), &SafeOffsets::new(), &own, &logs).changes.remove(&key()),
            remember(None)
        );
    }

    #[test]
    fn a_rejoin_spares_a_group_that_has_only_read_the_standby() {
        let own = LocalPosition { offset: 9, changed_at: 1000, ..LocalPosition::default() };
        let found = [Some(2000), Some(500), None].map(|promoted_at| own.superseded(promoted_at));
        assert_eq!(found, [Superseded(None), Superseded(Some(0)), Superseded(None)]);
    }

    #[test]
    fn a_failover_does_not_revive_superseded_progress() {
        let moved = |last_copy| clamped(local(Some((50, last_copy))), &logs(), false).remove(&key());
        assert_eq!(moved(Some(Superseded(Some(7)))), Some(PositionChange::Move(at(7))));
        assert_eq!(moved(Some(Superseded(None))), Some(PositionChange::Move(at(2))));
        assert_eq!(moved(Some(Copied(7))), None);
    }
}
