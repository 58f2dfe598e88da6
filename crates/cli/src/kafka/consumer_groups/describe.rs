//! `--describe`

use super::tables::{GroupStateRow, member_columns, partition_columns};
use crate::kafka::columns::{Columns, or_none, partition_list};
use crate::operations::groups::GroupLagRow;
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
pub fn offsets(
    name: &str,
    group: &ConsumerGroup,
    mut rows: Vec<GroupLagRow>,
    verbose: bool,
) -> Result<Columns, CommandError> {
    check_group(name, group)?;
    let order = |row: &GroupLagRow| match &row.owner {
        Some(owner) => (-(owner.partitions.len() as i64), owner.id.clone()),
        None => (0, String::new()),
    };
    rows.sort_by_key(order);
    if rows.is_empty() {
        return Ok(Columns::default());
    }
    let owner =
        |get: fn(&GroupConsumer) -> String| rows.iter().map(move |row| or_none(row.owner.as_ref().map(get)));
    let mut columns = partition_columns(name, rows.iter().map(|row| &row.place));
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

pub fn members(name: &str, group: &ConsumerGroup, verbose: bool) -> Result<Columns, CommandError> {
    check_group(name, group)?;
    let members = &group.members;
    let mut columns = member_columns(name, members, 15);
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

pub fn state(
    cluster: &ClusterClient,
    name: &str,
    group: &ConsumerGroup,
    verbose: bool,
) -> Result<Columns, CommandError> {
    check_group(name, group)?;
    let assignor = Some(&group.assignor).filter(|assignor| !assignor.is_empty());
    let mut row = GroupStateRow::new(cluster, name, group.coordinator, "  ");
    row.add("ASSIGNMENT-STRATEGY", 20, or_none(assignor));
    row.add("STATE", 20, &group.state);
    if verbose {
        row.add("GROUP-EPOCH", 15, or_none(group.epochs.map(|(epoch, _)| epoch)));
        row.add("TARGET-ASSIGNMENT-EPOCH", 25, or_none(group.epochs.map(|(_, target)| target)));
    }
    Ok(row.finish(group.members.len()))
}
