//! `drave group delete`

use super::seek::sqs_warning;
use crate::operations::groups::given_up::awaiting_redrive;
use crate::operations::groups::leaders_of;
use crate::terminal::error::CommandError;
use crate::terminal::screen::Screen;
use client::{
    ClientError, ClusterClient, ConsumerGroup, GroupOutcomes, ItemOutcomes, NamedPartition, OffsetAt,
};
use common::types::counted;
use std::collections::{BTreeMap, BTreeSet};

/// The progress that is lost with a group.
#[derive(Default)]
struct GroupProgress {
    partitions: usize,
    unread: i64,
    has_sqs_workers: bool,
    /// The dead letters that a redrive would return.
    dead_letters: i64,
}

pub(super) async fn delete(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    groups: &[String],
    yes: bool,
) -> Result<(), CommandError> {
    let mut progress = progress_of(cluster, groups).await;
    for group in groups {
        match progress.remove(group) {
            Some(Ok(progress)) => plan(screen, group, &progress)?,
            Some(Err(error)) if error.is_outage() || error.is_transient() => {
                screen.warn(format!("warning: the progress of group {group} is unknown: {error}"))?;
            }
            // The deletion itself reports a group that is missing or forbidden.
            _ => {}
        }
    }
    screen.confirm(&format!("Delete the offsets of {}?", groups.join(", ")), yes)?;
    let (mut deleted, mut outcomes) = (cluster.delete_groups(groups).await, ItemOutcomes::default());
    for (group, outcome) in groups.iter().filter_map(|group| deleted.remove_entry(group)) {
        outcomes.add(format!("group {group}"), outcome);
    }
    Ok(outcomes.finish("deleted").map(drop)?)
}

fn plan(screen: &mut Screen, group: &str, progress: &GroupProgress) -> Result<(), CommandError> {
    let (partitions, unread) =
        (counted(progress.partitions, "partition"), counted(progress.unread, "unread record"));
    screen.tell(format!("{group}: offsets in {partitions}, {unread}"))?;
    if progress.has_sqs_workers {
        screen.warn(sqs_warning(group))?;
    }
    if progress.dead_letters > 0 {
        let letters = counted(progress.dead_letters, "dead letter");
        screen.warn(format!("warning: {letters} of group {group} can no longer be redriven afterwards"))?;
    }
    Ok(())
}

async fn progress_of(cluster: &mut ClusterClient, groups: &[String]) -> GroupOutcomes<GroupProgress> {
    let (mut progress, mut shared, mut others) = (GroupOutcomes::new(), vec![], vec![]);
    for (group, described) in cluster.describe_share_groups(groups).await {
        match described {
            Ok(Some(_)) => shared.push(group),
            Ok(None) => others.push(group),
            Err(error) => _ = progress.insert(group, Err(error)),
        }
    }
    progress.extend(shared_progress_of(cluster, &shared).await);
    let described = cluster.describe_groups(&others).await;
    let ends = end_offsets(cluster, &described.values().flatten().flat_map(partitions).collect()).await;
    for (group, found) in described {
        let of_group = found.and_then(|found| {
            let ends = ends.as_ref().map_err(ClientError::clone)?;
            let lags =
                found.committed.iter().filter_map(|(place, offset)| Some((ends.get(place)? - offset).max(0)));
            Ok(GroupProgress {
                partitions: partitions(&found).len(),
                unread: lags.sum(),
                ..GroupProgress::default()
            })
        });
        progress.insert(group, of_group);
    }
    progress
}

async fn shared_progress_of(cluster: &mut ClusterClient, groups: &[String]) -> GroupOutcomes<GroupProgress> {
    if groups.is_empty() {
        return GroupOutcomes::new();
    }
    let offsets = cluster.shared_offsets_of(groups).await;
    let mut readers = BTreeMap::<&NamedPartition, Vec<&str>>::new();
    for (group, offsets) in &offsets {
        offsets
            .iter()
            .flat_map(BTreeMap::keys)
            .for_each(|place| readers.entry(place).or_default().push(group));
    }
    let leaders = leaders_of(cluster, &readers.keys().copied().collect()).await.unwrap_or_default();
    let readers =
        leaders.into_iter().map(|led| (readers[&led.0].clone(), led)).map(|(groups, led)| (led, groups));
    let served = cluster.served_through_sqs(readers.collect()).await.unwrap_or_default();
    let served = BTreeSet::from_iter(served.into_iter().map(|(_, group)| group));
    let awaiting = awaiting_redrive(cluster, groups).await;
    let progress = offsets.into_iter().map(|(group, offsets)| {
        let progress = offsets.map(|offsets| GroupProgress {
            partitions: offsets.len(),
            unread: offsets.values().filter_map(|it| it.lag).sum(),
            has_sqs_workers: served.contains(&group),
            dead_letters: awaiting.get(&group).copied().unwrap_or(0),
        });
        (group, progress)
    });
    progress.collect()
}

/// The partitions that the group has read, or that are assigned to a member.
fn partitions(group: &ConsumerGroup) -> BTreeSet<&NamedPartition> {
    group.committed.keys().chain(group.members.iter().flat_map(|member| &member.partitions)).collect()
}

async fn end_offsets(
    cluster: &mut ClusterClient,
    partitions: &BTreeSet<&NamedPartition>,
) -> Result<BTreeMap<NamedPartition, i64>, ClientError> {
    if partitions.is_empty() {
        return Ok(BTreeMap::new());
    }
    let leaders = leaders_of(cluster, partitions).await?;
    cluster.offsets(&leaders, OffsetAt::End).await
}
