//! `drave status --delays`: why a cluster is slow.

use super::error::CommandError;
use super::output::Table;
use crate::client::ClusterClient;
use serde_json::Value;
use transport::wire::tagged;

/// The delays of each node, by cause.
pub async fn delays(cluster: &mut ClusterClient) -> Result<Table, CommandError> {
    let mut table = Table::new(&["node", "time_to", "now_ms", "last_hour_ms", "most_affected"]);
    for node in cluster.brokers.keys().copied().collect::<Vec<_>>() {
        let Some(report) = cluster.report(node, tagged::DELAYS).await? else {
            return Err(CommandError::Refused(format!("node {node} does not report its delays")));
        };
        for line in report.lines() {
            let fields: Vec<&str> = line.split('\t').collect();
            let [cause, now, hour, affected] = fields[..] else { continue };
            let ms = |text: &str| text.parse::<f64>().map_or(Value::Null, Value::from);
            let affected = Some(affected).filter(|affected| *affected != "-");
            table.push([node.into(), cause.into(), ms(now), ms(hour), affected.into()]);
        }
    }
    Ok(table)
}
