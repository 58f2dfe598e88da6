//! `drave group seek`

use super::redrive::skip_finished;
use crate::operations::groups::{SeekTarget, inactive_group, leaders_of, refuse_members};
use crate::operations::partitions::{PartitionChoice, leaders};
use crate::operations::position::{Position, shift};
use crate::terminal::error::CommandError;
use crate::terminal::local_time::local_text;
use crate::terminal::output::Table;
use crate::terminal::screen::Screen;
use crate::terminal::suggestion::suggestion;
use clap::ValueEnum;
use client::{ClusterClient, ConfigOwner, NamedPartition};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum NewGroupType {
    Consumer,
    Share,
}

/// New offsets of a group without members.
pub(crate) struct SeekPlan {
    group: StoppedGroup,
    to: SeekTarget,
    offsets: BTreeMap<NamedPartition, i64>,
}

/// A group without members, or a name for a new group.
struct StoppedGroup {
    exists: bool,
    is_shared: bool,
    /// The partitions that it has read, or will read.
    partitions: BTreeSet<NamedPartition>,
    /// The committed offsets, or the start offsets of a share group.
    committed: BTreeMap<NamedPartition, i64>,
}

/// Fails if the group has members.
async fn stopped_group(cluster: &mut ClusterClient, name: &str) -> Result<StoppedGroup, CommandError> {
    let Some(group) = cluster.share_group(name).await? else {
        let group = inactive_group(cluster, name).await?;
        let partitions = group.committed.keys().cloned().collect();
        let exists = !group.state.is_empty();
        return Ok(StoppedGroup { partitions, committed: group.committed, exists, is_shared: false });
    };
    refuse_members(name, &group.members)?;
    let offsets = cluster.complete_shared_offsets(name).await?;
    let partitions = offsets.keys().cloned().collect();
    let started = offsets.into_iter().filter_map(|(place, offsets)| Some((place, offsets.start?)));
    Ok(StoppedGroup { partitions, committed: started.collect(), exists: true, is_shared: true })
}

/// The broker refuses a reset or a deletion only while the group has members.
pub(crate) async fn warn_of_sqs_workers(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    group: &str,
) -> Result<(), CommandError> {
    let offsets = cluster.shared_offsets(group).await.unwrap_or_default();
    let leaders = leaders_of(cluster, &offsets.keys().collect()).await.unwrap_or_default();
    if cluster.has_sqs_workers(&leaders, group).await.unwrap_or(false) {
        screen.warn(sqs_warning(group))?;
    }
    Ok(())
}

pub(super) fn sqs_warning(group: &str) -> String {
    format!(
        "warning: group {group} has SQS workers, whose hidden and deleted messages can return: stop them first"
    )
}

/// Says that a group does not exist, and names a similar one.
async fn absence(cluster: &mut ClusterClient, name: &str) -> String {
    // The suggestion is optional, and needs every broker.
    let groups = cluster.groups().await.unwrap_or_default();
    format!("group {name} does not exist{}", suggestion(name, groups.iter().map(|group| &*group.group)))
}

async fn has_share_settings(cluster: &mut ClusterClient, name: &str) -> Result<bool, CommandError> {
    let described = match cluster.optional().configs(ConfigOwner::Group, &[name.to_owned()]).await {
        // A seek needs no permission for settings, and Kafka before 4.0 has none for groups.
        Err(error) if error.code().is_some() => return Ok(false),
        described => described?,
    };
    let configs = described.iter().flat_map(|(_, configs)| configs);
    let own = configs.filter(|config| config.source.is_own(ConfigOwner::Group, false));
    Ok(config::has_share_settings(&own.map(|config| (config.name.clone(), String::new())).collect()))
}

/// Whether the offsets are those of a share group. Warns of a new group that the user has not asked for.
async fn is_share_group(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    name: &str,
    group: &StoppedGroup,
    create: Option<NewGroupType>,
) -> Result<bool, CommandError> {
    match create.map(|wanted| wanted == NewGroupType::Share) {
        Some(is_shared) if group.exists && is_shared != group.is_shared => {
            Err(CommandError::Refused(format!(
                "group {name} exists with another type: omit --create, or run drave group delete {name} first"
            )))
        }
        Some(is_shared) => Ok(is_shared),
        None if group.exists => Ok(group.is_shared),
        None => {
            let is_shared = has_share_settings(cluster, name).await?;
            let created = if is_shared {
                "a share group, because it has share group settings"
            } else {
                "a consumer group, which share consumers cannot join"
            };
            let absence = absence(cluster, name).await;
            screen.warn(format!(
                "warning: {absence}: this creates {created}. Choose with --create consumer or --create share"
            ))?;
            Ok(is_shared)
        }
    }
}

/// The new offsets of the chosen partitions, or else of all topics that the group has read.
pub(crate) async fn plan_seek(
    cluster: &mut ClusterClient,
    name: &str,
    to: SeekTarget,
    mut chosen: Vec<PartitionChoice>,
) -> Result<SeekPlan, CommandError> {
    let mut group = stopped_group(cluster, name).await?;
    if chosen.is_empty() {
        chosen = match to {
            // The group begins there in partitions that it has not read yet, too.
            SeekTarget::To(_) => {
                group.partitions.iter().map(|(topic, _)| PartitionChoice::whole(topic)).collect()
            }
            SeekTarget::By(_) | SeekTarget::Committed => {
                group.committed.keys().map(PartitionChoice::single).collect()
            }
        };
    }
    if chosen.is_empty() {
        return Err(CommandError::NotFound(if group.exists {
            format!("group {name} has no offsets: specify --topic")
        } else {
            format!("{}: to create it, pass --topic and --create", absence(cluster, name).await)
        }));
    }
    let partitions = leaders(cluster, &chosen).await?;
    if group.is_shared && matches!(to, SeekTarget::By(_)) {
        skip_finished(cluster, name, &mut group.committed, &partitions).await?;
    }
    let mut offsets = to.resolve(cluster, &group.committed, &partitions).await?;
    // Kafka's tools share `resolve`, and must keep clamping and counting offsets.
    match to {
        SeekTarget::To(position) => position.check(cluster, &partitions).await?,
        SeekTarget::By(records) => {
            offsets = shift(cluster, &partitions, &group.committed, records, false).await?
        }
        SeekTarget::Committed => {}
    }
    Ok(SeekPlan { group, to, offsets })
}

pub async fn seek(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    name: &str,
    plan: SeekPlan,
    create: Option<NewGroupType>,
    yes: bool,
) -> Result<(), CommandError> {
    let is_shared = is_share_group(cluster, screen, name, &plan.group, create).await?;
    if plan.group.is_shared {
        warn_of_sqs_workers(cluster, screen, name).await?;
    }
    let mut table = Table::new(&["topic", "partition", "offset", "new_offset"]);
    if let SeekTarget::To(Position::Time(ms)) = plan.to {
        table.add_heading(format!("to the first records at or after {}", local_text(ms)));
    }
    for (place, offset) in &plan.offsets {
        let old = plan.group.committed.get(place).copied();
        table.push([place.0.as_str().into(), place.1.into(), old.into(), (*offset).into()]);
    }
    screen.show(table)?;
    if let Some(warning) = plan.to.overshoot(&plan.group.committed, &plan.offsets) {
        screen.warn(warning)?;
    }
    screen.confirm(&format!("Reset the offsets of group {name}?"), yes)?;
    screen.on_interrupt(&format!(
        "the offsets may already have been reset: check with drave group show {name}"
    ));
    if is_shared {
        Ok(cluster.set_shared_offsets(name, &plan.offsets).await?)
    } else {
        Ok(cluster.commit(name, &plan.offsets).await?)
    }
}
