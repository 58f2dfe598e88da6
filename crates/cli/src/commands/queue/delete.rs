//! `drave queue delete`

use super::show::{PartKind, PartRow, inventory_with, rows};
use crate::operations::backups::deletion_note;
use crate::operations::tables::table_warnings;
use crate::operations::topics;
use crate::terminal::error::CommandError;
use crate::terminal::output::Table;
use crate::terminal::screen::Screen;
use client::{ClientError, ClusterClient, QueueInventory, QueueRemoval, redrive_group_name};
use common::problems::shell_word;
use common::types::ErrorCode::{
    ClusterAuthorizationFailed, GroupAuthorizationFailed, TopicAuthorizationFailed,
};
use std::io;

pub(super) async fn delete(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    queue: &str,
    yes: bool,
) -> Result<(), CommandError> {
    let (inventory, removal) = prepare(cluster, queue).await?;
    let mut parts = rows(cluster, &inventory, queue).await?;
    let redrive_group = deleted_redrive_group(cluster, &removal).await?;
    parts.extend(redrive_group.clone().map(|name| PartRow {
        kind: PartKind::Group,
        name,
        jobs: None,
        details: vec!["the position of redrives".into()],
    }));
    let deleted = Vec::from_iter(parts.iter().filter(|part| other_use(&removal, part).is_none()));
    let topics = deleted.iter().filter(|part| part.kind != PartKind::Group).map(|part| part.name.clone());
    let topics = Vec::from_iter(topics);
    screen.show(plan(&removal, &parts))?;
    warn_of_gap(&inventory, screen)?;
    if let Some(topic) = inventory.replaced_dead_letter_topic(queue) {
        screen.warn(format!(
            "topic {topic} stays, because the queue does not use it now. If you no longer need its records, \
             delete it with drave topic delete {topic}"
        ))?;
    }
    if let Some(note) = cluster.backup_overview().await.and_then(|it| deletion_note(&it, &topics, false)) {
        screen.warn(note)?;
    }
    table_warnings(cluster, &topics).await.into_iter().try_for_each(|it| screen.warn(it))?;
    screen.bind_consent(deleted.iter().map(|part| format!("the deletion of {}", part.name)).collect())?;
    screen.confirm(&format!("Delete queue {queue} with its jobs, as listed?"), yes)?;
    // A person can take any time to answer.
    if prepare(cluster, queue).await?.1 != removal
        || deleted_redrive_group(cluster, &removal).await? != redrive_group
    {
        return Err(CommandError::Refused(
            "nothing was changed, because the plan is out of date: run the command again".into(),
        ));
    }
    let advice = format!(
        "check that topics {} and group {} are deleted",
        topics.join(", "),
        shell_word(&removal.group.name)
    );
    if let Err(error) = removal.save(cluster, &inventory, queue).await {
        screen.warn(format!(
            "drave topic restore will bring back only the queue's topic, without its group: {error}"
        ))?;
    }
    screen.on_interrupt(&advice);
    let deletion = async {
        topics::delete(cluster, &topics, false).await?;
        removal.delete_group(cluster).await
    };
    deletion.await.map_err(|error| CommandError::from(error).with_advice(advice))?;
    if let Some(name) = redrive_group
        && let Err(error) = cluster.delete_group(&name).await
    {
        screen.warn(format!("the queue is deleted, but the position of its redrives remains: {error}"))?;
    }
    Ok(())
}

/// `None` if the group does not exist, or outlives the queue.
pub(super) async fn deleted_redrive_group(
    cluster: &mut ClusterClient,
    removal: &QueueRemoval,
) -> Result<Option<String>, ClientError> {
    let name = redrive_group_name(&removal.group.name);
    let exists = cluster.groups().await?.iter().any(|listed| listed.group == name);
    Ok((exists && removal.group.other_use.is_none()).then_some(name))
}

/// It may lack only what the user may not describe.
pub(super) async fn inventory_for_deletion(
    cluster: &mut ClusterClient,
    queue: &str,
) -> Result<QueueInventory, CommandError> {
    let mut inventory = inventory_with(cluster, queue).await?;
    let is_denial = |gap: &ClientError| {
        matches!(
            gap.code(),
            Some(ClusterAuthorizationFailed | TopicAuthorizationFailed | GroupAuthorizationFailed)
        )
    };
    inventory.gap.take_if(|gap| !is_denial(gap)).map_or(Ok(()), Err)?;
    Ok(inventory)
}

pub(super) fn warn_of_gap(inventory: &QueueInventory, screen: &mut Screen) -> io::Result<()> {
    let warning = "warning: topics and groups that you may not describe were not checked for other uses";
    inventory.gap.iter().try_for_each(|_| screen.warn(warning.into()))
}

/// Fails if something else uses the queue.
async fn prepare(
    cluster: &mut ClusterClient,
    queue: &str,
) -> Result<(QueueInventory, QueueRemoval), CommandError> {
    let refused = |why: String| Err(CommandError::Refused(format!("queue {queue} was not deleted: {why}")));
    let inventory = inventory_for_deletion(cluster, queue).await?;
    if let Some(why) = objection(&inventory, queue) {
        return refused(why);
    }
    let group = inventory.groups_of(queue)[0];
    let mut removal = QueueRemoval::prepare(cluster, &inventory, queue, group).await?;
    let readers = removal.keep_read_topics(cluster, |_| false).await?;
    for topic in inventory.schedules_of(queue).into_iter().chain([queue]) {
        if let Some(reader) = readers.get(topic) {
            return refused(format!(
                "group {reader} also reads {topic}; delete that group or its offsets first"
            ));
        }
    }
    let has_members = cluster.share_group(group).await?.is_some_and(|found| !found.members.is_empty());
    if has_members && removal.group.other_use.is_none() {
        return refused(format!("group {group} still has workers; stop them first"));
    }
    Ok((inventory, removal))
}

/// A reason against the deletion that the settings show.
fn objection(inventory: &QueueInventory, queue: &str) -> Option<String> {
    if let Some(source) = inventory.redrive_sources(queue).first() {
        return Some(format!(
            "the RedrivePolicy of queue {source} names it; delete that queue or its policy first"
        ));
    }
    let groups = inventory.groups_of(queue);
    if let Some(writer) = inventory.writers_of(queue).find(|writer| !groups.contains(writer)) {
        return Some(format!(
            "it is the dead-letter topic of group {writer}; give that group another one first"
        ));
    }
    if groups.len() > 1 {
        let groups = groups.join(", ");
        return Some(format!(
            "it keeps its jobs for the groups {groups}; remove all but one with drave queue remove-group first"
        ));
    }
    let mut topics = inventory.schedules_of(queue).into_iter().chain([queue]);
    topics
        .find(|topic| inventory.is_protected(topic))
        .map(|it| format!("topic {it} has drave.deletion.protection=true"))
}

fn other_use<'a>(removal: &'a QueueRemoval, row: &PartRow) -> Option<&'a str> {
    match row.kind {
        PartKind::Topic | PartKind::Schedule => None,
        PartKind::Group => removal.group.other_use.as_deref(),
        PartKind::DeadLetters => {
            removal.dead_letters.iter().find(|it| it.name == row.name)?.other_use.as_deref()
        }
    }
}

fn plan(removal: &QueueRemoval, parts: &[PartRow]) -> Table {
    let mut table = Table::new(&["part", "name", "jobs", "action", "details"]);
    for part in parts {
        let (action, details) = match other_use(removal, part) {
            Some(why) => ("keep", why.to_owned()),
            None => ("delete", part.details.join(", ")),
        };
        table.push([
            part.kind.name().into(),
            part.name.as_str().into(),
            part.jobs.into(),
            action.into(),
            details.into(),
        ]);
    }
    table
}
