//! The nodes of a cluster.

use super::replicas::assignments;
use crate::terminal::error::CommandError;
use crate::terminal::output::Table;
use client::ClusterClient;

/// Refuses a node that is not registered, has no replicas and is no controller.
pub(crate) async fn check_nodes(cluster: &mut ClusterClient, nodes: &[i32]) -> Result<(), CommandError> {
    for node in nodes {
        let exists = cluster.brokers.contains_key(node)
            || cluster.fenced_brokers().await?.iter().any(|broker| broker.id == *node)
            || assignments(cluster.all_topics().await?).values().any(|replicas| replicas.contains(node))
            || cluster
                .quorum()
                .await
                .is_ok_and(|quorum| quorum.voters.iter().any(|voter| voter.node == *node));
        if !exists {
            return Err(CommandError::NotFound(format!("node {node} does not exist: see drave node list")));
        }
    }
    Ok(())
}

pub async fn list(cluster: &mut ClusterClient) -> Result<Table, CommandError> {
    let topics = cluster.all_topics().await?;
    let fenced = cluster.fenced_brokers().await?;
    let draining = cluster.stored_balancer_state().await.draining;
    // A broker that stops between the two requests is in both.
    let is_fenced = |id: i32| fenced.iter().any(|broker| broker.id == id);
    let active = cluster.brokers.values().filter(|broker| !is_fenced(broker.id));
    let active =
        active.map(|broker| (broker, if draining.contains(&broker.id) { "draining" } else { "active" }));
    let mut brokers: Vec<_> = active.chain(fenced.iter().map(|broker| (broker, "fenced"))).collect();
    brokers.sort_by_key(|(broker, _)| broker.id);
    let partitions = || topics.iter().flat_map(|topic| &topic.partitions);
    let mut table = Table::new(&["node", "address", "rack", "partitions", "leading", "state"]);
    for (broker, state) in brokers {
        let hosted = partitions().filter(|partition| partition.replicas.contains(&broker.id)).count();
        let led = partitions().filter(|partition| partition.leader == Some(broker.id)).count();
        table.push([
            broker.id.into(),
            broker.address.to_string().into(),
            broker.rack.clone().into(),
            hosted.into(),
            led.into(),
            state.into(),
        ]);
    }
    Ok(table)
}
