//! The commands of `drave`, run against the simulated cluster.

use super::{Client, PORT};
use crate::net::address;
use cli::{ClusterClient, CommandError, ConsoleCommand};
use common::config::ClientConfig;
use serde_json::{Value, json};

/// Runs the words after `drave`, and returns the output as the console gets it.
pub async fn run(client: &Client, line: &str) -> Result<Value, CommandError> {
    let brokers: Vec<_> = client.brokers.iter().map(|broker| address(*broker, PORT).to_string()).collect();
    let bootstrap = ClientConfig::addresses(&brokers.join(",")).expect("valid addresses");
    let mut cluster = ClusterClient::connect(&ClientConfig { bootstrap, ..ClientConfig::default() }).await?;
    let command = json!({ "words": line.split_whitespace().collect::<Vec<_>>(), "input": "a record", "isConfirmed": true });
    let command: ConsoleCommand = serde_json::from_value(command).expect("a valid command");
    Ok(command.run(&mut cluster).await?.0)
}

/// A column of the first table in the output.
pub fn column<'a>(output: &'a Value, name: &str) -> Vec<&'a str> {
    let part = |part: &str| output["tables"][0][part].as_array().expect("a table").iter();
    let at = part("columns").position(|column| column == name).expect("a known column");
    part("rows").map(|row| row[at].as_str().unwrap_or_default()).collect()
}
