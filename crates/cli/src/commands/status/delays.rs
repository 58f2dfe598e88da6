//! `drave status --delays`: why a cluster is slow.

use crate::terminal::error::CommandError;
use crate::terminal::output::Table;
use crate::terminal::screen::Screen;
use client::ClusterClient;
use serde_json::Value;
use transport::wire::tagged;

/// Shows the delays of each node, by cause.
pub async fn delays(cluster: &mut ClusterClient, screen: &mut Screen) -> Result<(), CommandError> {
    let mut table = Table::new(&["node", "time_to", "now_ms", "last_hour_ms", "most_affected"]);
    let mut silent = vec![];
    for node in cluster.brokers.keys().copied().collect::<Vec<_>>() {
        let report = cluster.report(node, tagged::DELAYS).await;
        if report.as_ref().is_err_and(|error| error.is_outage()) {
            silent.push(node);
            continue;
        }
        let Some(report) = report? else {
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
    screen.show_without(table, &silent)
}

#[cfg(test)]
mod tests {
    use super::*;
    use client::ClusterBroker;
    use client::scripted_broker::client_of;
    use config::HostPort;

    #[tokio::test(start_paused = true)]
    async fn an_unreachable_node_makes_the_output_incomplete() {
        let mut cluster = client_of(|_| None).await;
        let address = HostPort { host: "stopped".into(), port: 0 };
        cluster.brokers.insert(2, ClusterBroker { id: 2, address, rack: None });
        let mut screen = Screen::Page(Default::default());
        delays(&mut cluster, &mut screen).await.unwrap();
        let Screen::Page(page) = screen else { unreachable!() };
        assert!(page.tables.len() == 1 && page.lines[0].ends_with("not responding: 2"), "{page:?}");
    }
}
