//! `--describe`

use crate::kafka::columns::{Columns, or_none, partition_list};
use crate::operations::groups::{GroupLagRow, lag};
use crate::terminal::error::CommandError;
use crate::terminal::output::tell_apart;
use client::{ClusterClient, ConsumerGroup, GroupConsumer, NamedPartition};

/// The protocol type of consumers.
const CONSUMER: &str = "consumer";

/// Refuses a group of another program, and tells the reader of the terminal why members are missing.
fn check_group(name: &str, group: &ConsumerGroup) -> Result<(), CommandError> {
    if !["", CONSUMER].contains(&&*group.protocol_type) {
        let kind = &group.protocol_type;
        return Err(CommandError::Refused(format!("GroupId {name} is not a consumer group ({kind}).")));
    }
    match &*group.state {
        "Stable" => Ok(()),
        _ if group.members.is_empty() => {
            Ok(tell_apart(&format!("Consumer group '{name}' has no active members."))?)
        }
        _ => Ok(tell_apart(&format!("Warning: Consumer group '{name}' is rebalancing."))?),
    }
}

/// The offsets of the group. First those of the members with the most partitions.
pub async fn offsets(
    cluster: &mut ClusterClient,
    name: &str,
    verbose: bool,
) -> Result<Columns, CommandError> {
    let (group, mut rows) = lag(cluster, name).await?;
    check_group(name, &group)?;
    let order = |row: &GroupLagRow| match &row.owner {
        Some(owner) => (-(owner.partitions.len() as i64), owner.id.clone()),
        None => (0, String::new()),
    };
    rows.sort_by_key(order);
    let mut columns = Columns::default();
    if rows.is_empty() {
        return Ok(columns);
    }
    let owner =
        |get: fn(&GroupConsumer) -> String| rows.iter().map(move |row| or_none(row.owner.as_ref().map(get)));
    columns.add("GROUP", 15, rows.iter().map(|_| name.to_owned()));
    columns.add("TOPIC", 15, rows.iter().map(|row| row.place.0.clone()));
    columns.add("PARTITION", 10, rows.iter().map(|row| row.place.1.to_string()));
    if verbose {
        let epoch = |row: &GroupLagRow| group.leader_epochs.get(&row.place).filter(|epoch| **epoch >= 0);
        columns.add("LEADER-EPOCH", 15, rows.iter().map(|row| or_none(epoch(row))));
    }
    columns.add("CURRENT-OFFSET", 15, rows.iter().map(|row| or_none(row.committed)));
    columns.add("LOG-END-OFFSET", 15, rows.iter().map(|row| or_none(row.end)));
    columns.add("LAG", 15, rows.iter().map(|row| or_none(row.lag())));
    columns.add("CONSUMER-ID", 15, owner(|member| member.id.clone()));
    columns.add("HOST", 15, owner(|member| format!("/{}", member.host)));
    columns.add("CLIENT-ID", 0, owner(|member| member.client_id.clone()));
    Ok(columns)
}

pub async fn members(
    cluster: &mut ClusterClient,
    name: &str,
    verbose: bool,
) -> Result<Columns, CommandError> {
    let group = cluster.group(name).await?;
    check_group(name, &group)?;
    let members = &group.members;
    let mut columns = Columns::default();
    columns.add("GROUP", 15, members.iter().map(|_| name.to_owned()));
    columns.add("CONSUMER-ID", 15, members.iter().map(|member| member.id.clone()));
    columns.add("HOST", 15, members.iter().map(|member| format!("/{}", member.host)));
    columns.add("CLIENT-ID", 15, members.iter().map(|member| member.client_id.clone()));
    columns.add("#PARTITIONS", 15, members.iter().map(|member| member.partitions.len().to_string()));
    if verbose {
        let target = |member: &GroupConsumer| or_none(member.target.as_deref().map(assignment));
        let epoch = |member: &GroupConsumer| or_none(member.epoch);
        let target_epoch = || or_none(group.epochs.map(|(_, target)| target));
        columns.add("CURRENT-EPOCH", 15, members.iter().map(epoch));
        columns.add("CURRENT-ASSIGNMENT", 20, members.iter().map(|member| assignment(&member.partitions)));
        columns.add("TARGET-EPOCH", 15, members.iter().map(|_| target_epoch()));
        columns.add("TARGET-ASSIGNMENT", 20, members.iter().map(target));
    } else {
        // Kafka ends these lines with a space.
        columns.add("", 0, members.iter().map(|_| String::new()));
    }
    Ok(columns)
}

fn assignment(partitions: &[NamedPartition]) -> String {
    or_none(Some(partition_list(partitions)).filter(|list| !list.is_empty()))
}

pub async fn state(cluster: &mut ClusterClient, name: &str, verbose: bool) -> Result<Columns, CommandError> {
    let group = cluster.group(name).await?;
    check_group(name, &group)?;
    let address = cluster.brokers.get(&group.coordinator).map(|broker| broker.address.to_string());
    let coordinator = format!("{}  ({})", address.unwrap_or_default(), group.coordinator);
    let assignor = Some(&group.assignor).filter(|assignor| !assignor.is_empty());
    let mut columns = Columns::default();
    let mut add = |title, width, cell: String| columns.add(title, width, [cell].into_iter());
    add("GROUP", 15, name.to_owned());
    add("COORDINATOR (ID)", 25, coordinator);
    add("ASSIGNMENT-STRATEGY", 20, or_none(assignor));
    add("STATE", 20, group.state.clone());
    if verbose {
        add("GROUP-EPOCH", 15, or_none(group.epochs.map(|(epoch, _)| epoch)));
        add("TARGET-ASSIGNMENT-EPOCH", 25, or_none(group.epochs.map(|(_, target)| target)));
    }
    add("#MEMBERS", 0, group.members.len().to_string());
    Ok(columns)
}
