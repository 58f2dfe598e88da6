//! `drave partition resolve-conflict`

use crate::operations::replicas::assignments;
use crate::terminal::error::CommandError;
use crate::terminal::screen::Screen;
use client::{ClusterClient, NamedPartition};
use common::types::ErrorCode;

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
    let refused = |why: String| CommandError::Refused(format!("nothing was changed in {name}: {why}"));
    for follower in replicas.into_iter().filter(|node| *node != leader) {
        if !cluster.brokers.contains_key(&follower) {
            continue;
        }
        match cluster.resolve_conflict(follower, topic, place.1).await {
            Ok(Some(next)) => return Ok(screen.tell(format!("node {next} leads {name} now"))?),
            Ok(None) => {}
            Err(error) if error.code() == Some(ErrorCode::EligibleLeadersNotAvailable) => {
                return Err(refused(format!(
                    "no other replica has all committed records; restart node {leader}"
                )));
            }
            Err(error) => return Err(error.into()),
        }
    }
    Err(refused("no running follower is in conflict with its leader; see drave status".into()))
}
