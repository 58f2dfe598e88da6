//! `drave client`

use crate::operations::target::ClusterArgs;
use crate::terminal::error::CommandError;
use crate::terminal::output::Table;
use crate::terminal::screen::Screen;
use clap::{Args, Subcommand};
use futures_util::future::join_all;
use std::cmp::Reverse;

#[derive(Clone, Debug, Args)]
pub struct ClientArgs {
    #[command(subcommand)]
    action: ClientAction,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Clone, Copy, Debug, Subcommand)]
enum ClientAction {
    /// Lists the connections with the most traffic, sampled for one second on each node
    List {
        /// The number of connections to list
        #[arg(short = 'n', long, value_name = "connections", default_value = "20")]
        count: u32,
    },
}

impl ClientArgs {
    pub async fn run(self) -> Result<(), CommandError> {
        let ClientAction::List { count } = self.action;
        let mut cluster = self.cluster.connect().await?;
        let mut screen = Screen::Terminal(self.cluster.output);
        let mut clients = vec![];
        let mut silent = vec![];
        let (nodes, has_tables) = (Vec::from_iter(cluster.brokers.keys().copied()), screen.prints_tables());
        let mut asked = vec![];
        for &node in &nodes {
            let mut lane = cluster.lane();
            asked.push(async move { lane.busiest_connections(node, count, has_tables).await });
        }
        for (node, found) in nodes.into_iter().zip(join_all(asked).await) {
            if found.as_ref().is_err_and(|error| error.is_outage()) {
                silent.push(node);
                continue;
            }
            let Some(found) = found? else {
                return Err(CommandError::Refused(format!("node {node} does not report client traffic")));
            };
            clients.extend(found.into_iter().map(|client| (node, client)));
        }
        clients.sort_by_key(|(_, client)| Reverse((client.received + client.sent, client.requests)));
        let columns =
            &["node", "address", "user", "client", "software", "requests", "received_bytes", "sent_bytes"];
        let mut table = Table::new(columns);
        table.add_heading("traffic of clients in one second, as received and sent by the nodes".into());
        for (node, client) in clients.into_iter().take(count as usize) {
            let named = |text: String| Some(text).filter(|text| !text.is_empty());
            table.push([
                node.into(),
                client.address.into(),
                client.user.into(),
                named(client.client_id).into(),
                named(client.software).into(),
                client.requests.into(),
                client.received.into(),
                client.sent.into(),
            ]);
        }
        screen.show_without(table, &silent)
    }
}
