//! `drave partition resolve-conflict`

use crate::operations::replicas::assignments;
use crate::terminal::error::CommandError;
use crate::terminal::screen::Screen;
use client::{ClusterClient, NamedPartition};

pub async fn resolve_conflict(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    place: NamedPartition,
    yes: bool,
) -> Result<(), CommandError> {
    let name = format!("{}-{}", place.0, place.1);
    let topics = cluster.topics(std::slice::from_ref(&place.0)).await?;
    let topic = topics.first().map(|topic| topic.id).unwrap_or_default();
    let replicas = assignments(topics).remove(&place);
    let replicas =
        replicas.ok_or_else(|| CommandError::NotFound(format!("partition {name} does not exist")))?;
    let leader = cluster.leader(&place).await?;
    let question =
        format!("Replace node {leader} as the leader of {name}? Records that only it has will be lost.");
    screen.confirm(&question, yes)?;
    // The controller prefers the replicas in this order too.
    for follower in replicas.into_iter().filter(|node| *node != leader) {
        if cluster.brokers.contains_key(&follower)
            && let Some(next) = cluster.resolve_conflict(follower, topic, place.1).await?
        {
            return Ok(screen.tell(format!("node {next} leads {name} now"))?);
        }
    }
    let why = "no running follower in the ISR or ELR is in conflict with the leader; see drave status";
    Err(CommandError::Refused(format!("nothing was changed in {name}: {why}")))
}
