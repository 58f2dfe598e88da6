//! `drave group delete`

use super::seek::warn_of_sqs_workers;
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
struct GroupProgress {
    is_shared: bool,
    partitions: usize,
    unread: i64,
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
            Some(Ok(progress)) => plan(cluster, screen, group, progress).await?,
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

async fn plan(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    group: &str,
    GroupProgress { is_shared, partitions, unread }: GroupProgress,
) -> Result<(), CommandError> {
    screen.tell(format!(
        "{group}: offsets in {}, {}",
        counted(partitions, "partition"),
        counted(unread, "unread record")
    ))?;
    if !is_shared {
        return Ok(());
    }
    warn_of_sqs_workers(cluster, screen, group).await?;
    if let count @ 1.. = awaiting_redrive(cluster, group).await {
        let letters = counted(count, "dead letter");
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
    for (group, offsets) in cluster.shared_offsets_of(&shared).await {
        let of_offsets = offsets.map(|offsets| GroupProgress {
            is_shared: true,
            partitions: offsets.len(),
            unread: offsets.values().filter_map(|it| it.lag).sum(),
        });
        progress.insert(group, of_offsets);
    }
    let described = cluster.describe_groups(&others).await;
    let ends = end_offsets(cluster, &described.values().flatten().flat_map(partitions).collect()).await;
    for (group, found) in described {
        let of_group = found.and_then(|found| {
            let ends = ends.as_ref().map_err(ClientError::clone)?;
            let lags =
                found.committed.iter().filter_map(|(place, offset)| Some((ends.get(place)? - offset).max(0)));
            Ok(GroupProgress { is_shared: false, partitions: partitions(&found).len(), unread: lags.sum() })
        });
        progress.insert(group, of_group);
    }
    progress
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
