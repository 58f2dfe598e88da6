//! `drave queue remove-group`

use super::delete::{deleted_redrive_group, inventory_for_deletion, warn_of_gap};
use super::show::{PartKind, rows};
use crate::terminal::error::CommandError;
use crate::terminal::screen::Screen;
use client::{ClusterClient, QueueInventory, QueueRemoval};
use common::problems::shell_word;
use common::types::counted;
use config::TopicSetting;

pub(super) async fn remove_group(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    (queue, group): (&str, &str),
    yes: bool,
) -> Result<(), CommandError> {
    let inventory = inventory_for_deletion(cluster, queue).await?;
    let removal = prepare(cluster, &inventory, queue, group).await?;
    let parts = rows(cluster, &inventory, queue).await?;
    let lag =
        parts.iter().find(|part| part.kind == PartKind::Group && part.name == group).and_then(|it| it.jobs);
    let consequences = consequences(&inventory, &removal, queue, lag);
    consequences.iter().try_for_each(|line| screen.tell(line.clone()))?;
    warn_of_gap(&inventory, screen)?;
    screen.bind_consent([format!("the removal of group {group} from {queue}")].into())?;
    screen.confirm(&format!("Remove group {group} from queue {queue}?"), yes)?;
    let advice = format!("the queue may no longer list the group: check with drave queue show {queue}");
    screen.on_interrupt(&advice);
    let redrive_group = deleted_redrive_group(cluster, &removal).await?;
    removal.unlist_group(cluster, queue).await?;
    removal.delete_group(cluster).await.map_err(|error| CommandError::from(error).with_advice(advice))?;
    if let Some(name) = redrive_group
        && let Err(error) = cluster.optional().delete_group(&name).await
    {
        screen.warn(format!("the group is removed, but the position of its redrives remains: {error}"))?;
    }
    Ok(())
}

async fn prepare(
    cluster: &mut ClusterClient,
    inventory: &QueueInventory,
    queue: &str,
    group: &str,
) -> Result<QueueRemoval, CommandError> {
    let listed = inventory.groups_of(queue);
    if !listed.contains(&group) {
        let listed = listed.join(", ");
        return Err(CommandError::NotFound(format!("queue {queue} has no group {group}, but {listed}")));
    }
    if listed.iter().all(|other| *other == group) {
        return Err(CommandError::Refused(format!(
            "group {group} is the last one of queue {queue}: add another one first, or run drave queue delete {queue}"
        )));
    }
    let removal = QueueRemoval::prepare(cluster, inventory, queue, group).await?;
    let has_members = cluster.share_group(group).await?.is_some_and(|found| !found.members.is_empty());
    if has_members && removal.group.other_use.is_none() {
        return Err(CommandError::Refused(format!("group {group} still has workers: stop them first")));
    }
    Ok(removal)
}

fn consequences(
    inventory: &QueueInventory,
    removal: &QueueRemoval,
    queue: &str,
    lag: Option<i64>,
) -> Vec<String> {
    let group = removal.group.name.as_str();
    let jobs =
        lag.map_or("its unsettled jobs".into(), |lag| format!("at most {}", counted(lag, "unsettled job")));
    let mut lines = vec![format!(
        "Group {group} gives up {jobs}. Jobs that were sent to it alone, also delayed ones, reach no other group."
    )];
    lines.push(match &removal.group.other_use {
        Some(why) => format!("The group stays, because {why}. The queue no longer keeps jobs for it."),
        None => "The group is deleted with its settings. This cannot be undone.".into(),
    });
    if let Some(letters) = inventory.dead_letter_topic(group).filter(|_| removal.group.other_use.is_none()) {
        lines.push(format!("Its dead letters stay in {letters}, but can no longer be redriven."));
    }
    if inventory.polled_group(queue) == Some(group) {
        let other = inventory.groups_of(queue).into_iter().find(|other| *other != group).unwrap_or_default();
        lines.push(format!(
            "SQS workers that poll the name {queue} are refused from now on. To hand them the jobs of another group, \
             run drave topic set {queue} {}={}",
            TopicSetting::QUEUE_SQS_GROUP.name,
            shell_word(other)
        ));
    }
    lines
}
