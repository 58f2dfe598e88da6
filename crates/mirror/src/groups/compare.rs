//! The differences between the progress of groups in two clusters.

use super::plan::{GroupPosition, LocalPosition};
use super::state::{GroupKey, ProgressState};
use crate::compare::{ComparisonScope, Differences};
use crate::merge::MergeStep;
use client::{NamedPartition, ShareBacklog};
use common::mirror::DifferenceEffect::{self, ChangesBehaviour, RepeatsRecords, SkipsRecords, Warning};
use common::mirror::{DifferenceKind, MirrorDifference};
use common::problems::abridged;
use common::types::{Offset, PortableProgress, counted};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A way in which a group's position in a partition differs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Deviation {
    /// The mirror wrote the offset, and the source was reset since.
    CopyAhead,
    CopyBehind,
    Missing,
    Removed,
    OwnAhead,
    OwnBehind,
    OnlyHere,
}

/// The groups with each deviation, and an abridged list of their partitions if the difference names them.
pub(super) type Deviations = BTreeMap<(Deviation, GroupKey), Option<String>>;

impl Deviation {
    /// `finished` counts the records that a share group has finished beyond the source's offset.
    fn of(source: Option<Offset>, finished: i64, local: Option<&LocalPosition>) -> Option<Deviation> {
        let Some(local) = local else { return source.map(|_| Deviation::Missing) };
        match (local.merge_with(source), source) {
            (MergeStep::Equal, _) => None,
            (MergeStep::Follow, None) => Some(Deviation::Removed),
            (MergeStep::KeepLocal, None) => Some(Deviation::OnlyHere),
            (MergeStep::Follow, Some(offset)) if local.offset < offset => Some(Deviation::CopyBehind),
            (MergeStep::Follow, Some(offset)) => {
                (local.offset > offset + finished).then_some(Deviation::CopyAhead)
            }
            (MergeStep::KeepLocal, Some(offset)) if local.offset < offset => Some(Deviation::OwnBehind),
            (MergeStep::KeepLocal, Some(_)) => Some(Deviation::OwnAhead),
        }
    }

    /// For a share group whose start offsets agree.
    fn beyond(source: &GroupPosition, local: &LocalPosition) -> Option<Deviation> {
        let finished = |beyond: &Option<Arc<PortableProgress>>, start| {
            beyond.clone().unwrap_or_default().finished_below(start).finished().collect::<Vec<_>>()
        };
        let (theirs, own) = (finished(&source.beyond, source.offset), finished(&local.beyond, local.offset));
        let is_covered = |(first, last): &(Offset, Offset)| {
            theirs[..theirs.partition_point(|run| run.0 <= *first)].last().is_some_and(|run| run.1 >= *last)
        };
        let is_copy = local.is_superseded() || local.is_copy() && !local.has_own_outcomes;
        (theirs != own).then(|| match (own.iter().all(is_covered), is_copy) {
            (true, true) => Deviation::CopyBehind,
            (true, false) => Deviation::OwnBehind,
            (false, true) => Deviation::CopyAhead,
            (false, false) => Deviation::OwnAhead,
        })
    }

    /// The effect, whether the mirror removes it, and the detail, which omits the ever-changing offsets.
    fn describe(self) -> (DifferenceEffect, bool, &'static str) {
        match self {
            Deviation::CopyAhead => (SkipsRecords, true, "its offset at the target is ahead of the source's"),
            Deviation::CopyBehind => (RepeatsRecords, true, "offsets at the target are behind the source's"),
            Deviation::Missing => (
                ChangesBehaviour,
                true,
                "offsets exist only at the source; without them, auto.offset.reset=latest skips records",
            ),
            Deviation::Removed => {
                (ChangesBehaviour, true, "offsets that the source lacks are removed at the target")
            }
            Deviation::OwnAhead => {
                (ChangesBehaviour, false, "it has read further at the target than at the source")
            }
            Deviation::OwnBehind => {
                (RepeatsRecords, false, "its own offset at the target is behind the source's")
            }
            Deviation::OnlyHere => (
                Warning,
                false,
                "offsets exist only at the target; if no consumer needs them, remove them with drave group delete",
            ),
        }
    }
}

impl ProgressState {
    pub(crate) fn compare(
        source: &ProgressState,
        local: &ProgressState,
        _scope: &ComparisonScope,
        found: &mut Differences,
    ) {
        found.extend(differences(source, local));
    }
}

fn differences(source: &ProgressState, local: &ProgressState) -> Differences {
    // The members, transactions and permissions matter only to `active_groups`.
    let ProgressState {
        groups: _,
        digests: _,
        deviations,
        backlogs,
        whole,
        logs: _,
        redriven: _,
        given_up: _,
        with_members: _,
        with_sqs_workers: _,
        in_transaction: _,
        forbidden: _,
        unknown,
        incomplete,
    } = source;
    let (mut found, mut shared) = (vec![], BTreeMap::<_, Vec<String>>::new());
    for ((deviation, (group, is_share)), places) in deviations {
        let (effect, is_lag, text) = deviation.describe();
        let kind = if *is_share { DifferenceKind::ShareState } else { DifferenceKind::Offset };
        if let Some(places) = places {
            let detail = format!("{text} in {places}; compare them with drave group show");
            found.push(MirrorDifference::new(effect, kind, group, detail).lag_if(is_lag));
        } else {
            shared.entry((effect, kind, is_lag, text.to_owned())).or_default().push(group.clone());
        }
    }
    let mut warn = |kind, group: &str, detail| {
        shared.entry((Warning, kind, false, detail)).or_default().push(group.into())
    };
    for (group, why) in unknown {
        warn(DifferenceKind::Offset, group, format!("the source's offsets are unknown: {why}"));
    }
    for (cluster, why) in [("the source's", incomplete), ("this cluster's", &local.incomplete)] {
        why.iter().for_each(|why| {
            warn(DifferenceKind::Offset, "groups", format!("{cluster} offsets are unknown: {why}"))
        });
    }
    for (group, backlog) in backlogs {
        let copied = local.given_up.get(group).copied().unwrap_or(0);
        found.extend(share_differences(group, backlog, copied, whole.contains(group)));
        if backlog.values().any(|partition| partition.history.is_none()) {
            let detail = "the source reports no delivery counts and earlier failures; at the target, the counts restart, and the \
                failures cannot be redriven";
            warn(DifferenceKind::ShareState, group, detail.into());
        }
    }
    for (group, count) in local.redriven.iter().filter(|(_, count)| **count > 0) {
        let detail = format!(
            "{} only at the target, and will be dropped; let the group finish first",
            counted(count, "redriven record waits|redriven records wait")
        );
        found.push(MirrorDifference::new(SkipsRecords, DifferenceKind::ShareState, group, detail));
    }
    found.extend(shared.into_iter().map(|((effect, kind, is_lag, detail), groups)| {
        MirrorDifference::new(effect, kind, abridged(&groups), detail).lag_if(is_lag)
    }));
    found
}

pub(super) fn deviations(source: &ProgressState, local: &ProgressState) -> Deviations {
    if local.incomplete.is_some() {
        return Deviations::new();
    }
    let mut found = BTreeMap::<_, Vec<_>>::new();
    let both = source.groups.iter().chain(&local.groups);
    let places = BTreeSet::from_iter(both.flat_map(|(key, all)| all.keys().map(move |place| (key, place))));
    for (key, place) in places {
        let [theirs, own] = [source, local].map(|state| state.groups.get(key)?.get(place));
        if theirs.is_none() && (source.incomplete.is_some() || source.unknown.contains_key(&key.0)) {
            continue;
        }
        // The comparison of the logs reports the records that are missing here, and the partitions that are offline.
        let Some(log) = local.logs.get(place) else { continue };
        let finished = source.backlogs.get(&key.0).and_then(|all| all.get(place)).map_or(0, |it| it.finished);
        let theirs = theirs.map(|it| {
            GroupPosition { offset: it.offset, metadata: String::new(), beyond: it.beyond.clone() }
                .within(log)
        });
        let beyond = || Deviation::beyond(theirs.as_ref()?, own.filter(|_| source.whole.contains(&key.0))?);
        if let Some(deviation) =
            Deviation::of(theirs.as_ref().map(|it| it.offset), finished, own).or_else(beyond)
        {
            found.entry((deviation, key)).or_default().push(place);
        }
    }
    let summary = |((deviation, key), places): ((Deviation, &GroupKey), Vec<&NamedPartition>)| {
        let is_named = matches!(deviation, Deviation::CopyAhead | Deviation::OwnAhead | Deviation::OwnBehind);
        let labels = places.iter().map(|(topic, index)| format!("{topic}-{index}"));
        ((deviation, key.clone()), is_named.then(|| abridged(&Vec::from_iter(labels))))
    };
    found.into_iter().map(summary).collect()
}

/// Unless the progress `is_whole`, only the start offset is mirrored, and the failures below it. `copied` counts these.
fn share_differences(
    group: &str,
    backlog: &BTreeMap<NamedPartition, ShareBacklog>,
    copied: i64,
    is_whole: bool,
) -> Differences {
    let sum = |count: fn(&ShareBacklog) -> i64| backlog.values().map(count).sum::<i64>();
    let redriven = sum(|it| it.redriven);
    let finished = if is_whole { 0 } else { sum(|it| it.finished) };
    let attempted = if is_whole { 0 } else { sum(|it| it.history.map_or(0, |history| history.attempted)) };
    let given_up = sum(|it| it.history.map_or(0, |history| history.given_up)) - copied;
    let all = [
        (
            SkipsRecords,
            redriven,
            format!(
                "{} at the source, and cannot be delivered by this cluster; let the group finish there",
                counted(redriven, "redriven record waits|redriven records wait")
            ),
        ),
        (
            Warning,
            finished,
            format!(
                "up to {} delivered again at the target, unless it drains its topics first",
                counted(finished, "settled record is|settled records are")
            ),
        ),
        (
            Warning,
            attempted,
            format!("the delivery counts of {} restart at the target", counted(attempted, "waiting record")),
        ),
        (
            Warning,
            given_up,
            format!("{} can be redriven only at the source", counted(given_up, "dead-lettered record")),
        ),
    ];
    let known = all.into_iter().filter(|(_, count, _)| *count > 0);
    known
        .map(|(effect, _, detail)| MirrorDifference::new(effect, DifferenceKind::ShareState, group, detail))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use client::ShareHistoryCounts;
    use common::types::{LeaderEpoch, ShareState, ShareStateBatch, StoredDeliveryState};
    use coordinator::mirrored::LastCopy;

    fn place() -> NamedPartition {
        ("t".into(), 0)
    }

    fn state(offset: Option<Offset>, last_copy: Option<Offset>) -> ProgressState {
        let last_copy = last_copy.map(LastCopy::Copied);
        let group = |offset| {
            (
                ("g".to_owned(), false),
                [(place(), LocalPosition { offset, last_copy, ..LocalPosition::default() })].into(),
            )
        };
        let groups = offset.map(group).into_iter().collect();
        ProgressState { groups, logs: [(place(), 2..100)].into(), ..ProgressState::default() }
    }

    fn effects(mut source: ProgressState, mut local: ProgressState) -> Vec<(DifferenceEffect, bool)> {
        source.end_slice(&mut local);
        differences(&source, &local).iter().map(|it| (it.effect, it.is_lag)).collect()
    }

    #[test]
    fn only_an_offset_that_the_mirror_wrote_can_skip_records() {
        for (story, source, local, last_copy, expected) in [
            ("equal", Some(5), Some(5), None, None),
            ("both at the log start", Some(0), Some(2), Some(2), None),
            ("reset at the source", Some(3), Some(5), Some(5), Some((SkipsRecords, true))),
            ("lagging", Some(9), Some(5), Some(5), Some((RepeatsRecords, true))),
            ("new at the source", Some(9), None, None, Some((ChangesBehaviour, true))),
            ("deleted at the source", None, Some(5), Some(5), Some((ChangesBehaviour, true))),
            ("consumed here", Some(5), Some(9), Some(5), Some((ChangesBehaviour, false))),
            ("reset here", Some(5), Some(3), Some(5), Some((RepeatsRecords, false))),
            ("only here", None, Some(5), None, Some((Warning, false))),
        ] {
            assert_eq!(
                effects(state(source, None), state(local, last_copy)),
                Vec::from_iter(expected),
                "{story}"
            );
        }
    }

    #[test]
    fn jobs_that_were_finished_here_before_a_failback_are_only_lag() {
        let state = StoredDeliveryState::Acknowledged;
        let batches = vec![ShareStateBatch { first: 7, last: 7, state, delivery_count: 1 }];
        let (leader_epoch, start_offset) = (LeaderEpoch(0), Some(5));
        let stored =
            ShareState { state_epoch: 1, leader_epoch, start_offset, delivery_complete_count: 1, batches };
        let GroupPosition { offset, beyond, .. } = GroupPosition::of_share(&PortableProgress::of(&stored), 0);
        let own = LocalPosition { offset, beyond, has_own_outcomes: true, ..LocalPosition::default() };
        let deviation = |last_copy| {
            let source = GroupPosition { offset, ..GroupPosition::default() };
            Deviation::beyond(&source, &LocalPosition { last_copy: Some(last_copy), ..own.clone() })
        };
        assert_eq!(deviation(LastCopy::Superseded(None)), Some(Deviation::CopyAhead));
        assert_eq!(deviation(LastCopy::Copied(5)), Some(Deviation::OwnAhead));
    }

    #[test]
    fn unknown_offsets_are_neither_equal_nor_removed() {
        let hidden = ProgressState { unknown: [("g".into(), "denied".into())].into(), ..state(None, None) };
        let offline = || ProgressState { incomplete: Some("offline".into()), ..state(None, None) };
        let known = || state(Some(5), Some(5));
        for (source, local) in [(hidden, known()), (offline(), known()), (known(), offline())] {
            assert_eq!(effects(source, local), [(Warning, false)]);
        }
    }

    #[test]
    fn redriven_records_block_a_promotion_and_other_share_state_warns() {
        let history = Some(ShareHistoryCounts { attempted: 2, given_up: 0 });
        let backlog = [(place(), ShareBacklog { redriven: 5, finished: 0, history })].into();
        let source =
            ProgressState { backlogs: [("workers".into(), backlog)].into(), ..ProgressState::default() };
        let found = differences(&source, &ProgressState::default());
        assert_eq!(Vec::from_iter(found.iter().map(|it| it.effect)), [SkipsRecords, Warning]);
        assert!(
            found[0].subject == "workers" && found[0].detail.starts_with("5 redriven") && !found[0].is_lag
        );
    }

    #[test]
    fn a_failback_lists_the_redriven_records_of_this_cluster() {
        let local = ProgressState { redriven: [("workers".into(), 5)].into(), ..ProgressState::default() };
        assert_eq!(effects(ProgressState::default(), local), [(SkipsRecords, false)]);
    }

    #[test]
    fn a_group_is_active_while_it_commits_without_members() {
        let read = |mut source: ProgressState| {
            source.end_slice(&mut ProgressState::default());
            source
        };
        let active = |now| read(now).active_groups(&read(state(Some(5), None))).pop().map(|(_, why)| why);
        assert_eq!(active(state(Some(5), None)), None);
        assert!(active(state(Some(6), None)).unwrap().contains("still move"));
        let in_transaction = ["g".to_owned()].into();
        assert!(
            active(ProgressState { in_transaction, ..state(Some(5), None) }).unwrap().contains("transaction")
        );
        let with_members = ["g".to_owned()].into();
        assert!(active(ProgressState { with_members, ..state(Some(6), None) }).unwrap().contains("members"));
        let unknown = || ProgressState { unknown: [("g".into(), "why".into())].into(), ..Default::default() };
        assert_eq!(active(unknown()).as_deref(), Some("why"));
        assert_eq!(
            active(ProgressState { forbidden: ["g".into()].into(), ..unknown() }),
            None,
            "only a warning"
        );
    }
}
