//! Tells a user who deletes records that Iceberg tables keep them.

use client::ClusterClient;
use common::problems::shell_word;
use common::types::counted;
use transport::wire::tables::{TablePhase, TableReport, TableRequest};

/// A warning for each table of these topics, and of deleted topics with the same names.
pub async fn table_warnings(cluster: &mut ClusterClient, topics: &[String]) -> Vec<String> {
    let is_affected =
        |it: &TableReport| it.id.is_some() && it.phase != TablePhase::Dropping && topics.contains(&it.topic);
    let mut tables = cluster.known_tables().await;
    if tables.iter().any(is_affected) {
        let listing = cluster.tables(&TableRequest::List { name: None, with_progress: true }).await;
        tables = listing.map_or(tables, |listing| listing.tables);
    }
    tables.iter().filter(|table| is_affected(table)).map(warning).collect()
}

fn warning(TableReport { name, progress, .. }: &TableReport) -> String {
    let rows = progress.as_ref().map_or("rows".into(), |progress| counted(progress.rows, "row"));
    let mut text =
        format!("warning: table {name} keeps its {rows} until `drave table drop {}`", shell_word(name));
    if let Some(lag @ 1..) = progress.as_ref().and_then(|progress| progress.lag) {
        text += &format!(
            ", but lacks the last {}; to include them, query it before you delete them",
            counted(lag, "offset")
        );
    }
    text
}
