//! `kafka-cluster.sh`

use super::broker_api_versions::print_api_versions;
use super::{ConnectionOptions, ToolOptions};
use crate::terminal::error::CommandError;
use crate::terminal::output::stdout;
use clap::{Parser, Subcommand};
use client::ClusterBroker;
use std::ffi::OsString;
use std::io::Write;

#[derive(Clone, Debug, Parser)]
#[command(name = "kafka-cluster.sh", about = "Shows the cluster id and unregisters brokers")]
pub(crate) struct ClusterOptions {
    #[command(subcommand)]
    action: ClusterAction,
}

#[derive(Clone, Debug, Subcommand)]
enum ClusterAction {
    /// Prints the cluster id
    ClusterId(ConnectionOptions),
    /// Lists the API versions that each broker supports
    ApiVersions(ConnectionOptions),
    /// Removes a decommissioned broker from the cluster metadata
    Unregister {
        #[command(flatten)]
        connection: ConnectionOptions,
        /// The decommissioned broker's node id
        #[arg(short, long)]
        id: i32,
    },
    /// Removes a stopped controller that is no longer a voter from the quorum's observers
    UnregisterController {
        #[command(flatten)]
        connection: ConnectionOptions,
        /// The controller's node id
        #[arg(short, long)]
        id: i32,
    },
    /// Shows each broker's host, port and rack
    ListEndpoints {
        #[command(flatten)]
        connection: ConnectionOptions,
        /// Includes fenced brokers, which do not serve clients
        #[arg(long)]
        include_fenced_brokers: bool,
    },
}

impl ToolOptions for ClusterOptions {
    const FAILURE: &'static str = "";

    /// Only this tool has these short forms. `--config` is an earlier name of `--command-config`.
    fn prepared(args: Vec<OsString>) -> Vec<OsString> {
        args.into_iter().map(long_form).collect()
    }

    async fn run(self) -> Result<(), CommandError> {
        match self.action {
            ClusterAction::ClusterId(connection) => {
                let cluster = connection.connect().await?;
                Ok(writeln!(stdout(), "Cluster ID: {}", cluster.cluster_id)?)
            }
            ClusterAction::ApiVersions(connection) => print_api_versions(connection).await,
            ClusterAction::Unregister { connection, id } => {
                connection.connect().await?.unregister(id).await?;
                Ok(writeln!(stdout(), "Broker {id} is no longer registered.")?)
            }
            ClusterAction::UnregisterController { connection, id } => {
                connection.connect().await?.unregister_controller(id).await?;
                Ok(writeln!(stdout(), "Controller {id} is no longer registered.")?)
            }
            ClusterAction::ListEndpoints { connection, include_fenced_brokers } => {
                let mut cluster = connection.connect().await?;
                let fenced = if include_fenced_brokers { cluster.fenced_brokers().await? } else { vec![] };
                let active = cluster.brokers.values().map(|broker| (broker, "unfenced"));
                let mut brokers: Vec<_> =
                    active.chain(fenced.iter().map(|broker| (broker, "fenced"))).collect();
                brokers.sort_by_key(|(broker, _)| broker.id);
                Ok(write!(stdout(), "{}", endpoints(&brokers))?)
            }
        }
    }
}

fn long_form(arg: OsString) -> OsString {
    let text = arg.to_string_lossy();
    let (option, value) = text.find('=').map_or((&*text, ""), |at| text.split_at(at));
    let long = match option {
        "-b" => "--bootstrap-server",
        "-C" => "--bootstrap-controller",
        "-c" | "--config" => "--command-config",
        _ => return arg,
    };
    format!("{long}{value}").into()
}

/// A line for each broker with its state, below the names of the columns.
fn endpoints(brokers: &[(&ClusterBroker, &str)]) -> String {
    let host_width = brokers.iter().map(|(broker, _)| broker.address.host.len()).max().unwrap_or(100);
    let racks = brokers.iter().filter_map(|(broker, _)| broker.rack.as_ref());
    let rack_width = racks.map(String::len).max().unwrap_or(10);
    let line = |[id, host, port, rack, state, kind]: [&str; 6]| {
        format!("{id:<10} {host:<host_width$} {port:<10} {rack:<rack_width$} {state:<10} {kind:<15}\n")
    };
    let mut text = line(["ID", "HOST", "PORT", "RACK", "STATE", "ENDPOINT_TYPE"]);
    for (broker, state) in brokers {
        let id = broker.id.to_string();
        let port = broker.address.port.to_string();
        let rack = broker.rack.as_deref().unwrap_or("null");
        text += &line([&id, &broker.address.host, &port, rack, state, "broker"]);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use config::HostPort;

    #[test]
    fn short_and_earlier_options_become_long_ones() {
        let long = ["-b", "--config=a=b", "--config=", "list"].map(|arg| long_form(arg.into()));
        assert_eq!(long, ["--bootstrap-server", "--command-config=a=b", "--command-config=", "list"]);
    }

    #[test]
    fn endpoints_are_columns() {
        let address = HostPort { host: "kafka1.example".into(), port: 9092 };
        let broker = ClusterBroker { id: 1, address, rack: None };
        let text = endpoints(&[(&broker, "fenced")]);
        let rows: Vec<Vec<&str>> = text.lines().map(|line| line.split_whitespace().collect()).collect();
        assert_eq!(rows[0], ["ID", "HOST", "PORT", "RACK", "STATE", "ENDPOINT_TYPE"]);
        assert_eq!(rows[1], ["1", "kafka1.example", "9092", "null", "fenced", "broker"]);
    }
}
