//! The columns that the tools for consumer, share and streams groups have in common. Their widths are Kafka's, which
//! differ among the tools.

use crate::kafka::columns::Columns;
use client::{ClusterClient, GroupConsumer, NamedPartition};

/// The first columns of a table with a row for each partition.
pub(crate) fn partition_columns<'a>(
    group: &str,
    places: impl Iterator<Item = &'a NamedPartition> + Clone,
) -> Columns {
    let mut columns = Columns::default();
    columns.add("GROUP", 15, places.clone().map(|_| group.to_owned()));
    columns.add("TOPIC", 15, places.clone().map(|(topic, _)| topic.clone()));
    columns.add("PARTITION", 10, places.map(|(_, partition)| partition.to_string()));
    columns
}

/// The first columns of a table with a row for each member. `count_width` is for the number of its partitions.
pub(crate) fn member_columns(group: &str, members: &[GroupConsumer], count_width: usize) -> Columns {
    let mut columns = Columns::default();
    columns.add("GROUP", 15, members.iter().map(|_| group.to_owned()));
    columns.add("CONSUMER-ID", 15, members.iter().map(|member| member.id.clone()));
    columns.add("HOST", 15, members.iter().map(|member| format!("/{}", member.host)));
    columns.add("CLIENT-ID", 15, members.iter().map(|member| member.client_id.clone()));
    columns.add("#PARTITIONS", count_width, members.iter().map(|member| member.partitions.len().to_string()));
    columns
}

/// The only row of `--describe --state`.
pub(crate) struct GroupStateRow(Columns);

impl GroupStateRow {
    /// `gap` stands between the address of the coordinator and its id.
    pub fn new(cluster: &ClusterClient, group: &str, coordinator: i32, gap: &str) -> GroupStateRow {
        let address = cluster.brokers.get(&coordinator).map(|broker| broker.address.to_string());
        let mut row = GroupStateRow(Columns::default());
        row.add("GROUP", 15, group);
        row.add("COORDINATOR (ID)", 25, format!("{}{gap}({coordinator})", address.unwrap_or_default()));
        row
    }

    pub fn add(&mut self, title: &str, width: usize, cell: impl ToString) {
        self.0.add(title, width, [cell.to_string()].into_iter());
    }

    /// Ends the row with the number of members.
    pub fn finish(mut self, members: usize) -> Columns {
        self.add("#MEMBERS", 0, members);
        self.0
    }
}
