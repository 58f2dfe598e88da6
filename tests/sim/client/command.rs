//! The commands of `drave`, run against the simulated cluster.

use super::{Client, PORT};
use crate::net::address;
use crate::setup::PLAIN_MODULE;
use cli::{ClusterClient, CommandError, ConsoleCommand};
use common::config::ClientConfig;
use serde_json::{Value, json};
use std::io;

/// Runs the words after `drave`, and returns the output as the console gets it.
pub async fn run(client: &Client, line: &str) -> Result<Value, CommandError> {
    let brokers: Vec<_> = client.brokers.iter().map(|broker| address(*broker, PORT).to_string()).collect();
    let bootstrap = ClientConfig::addresses(&brokers.join(",")).expect("valid addresses");
    let mut cluster =
        ClusterClient::connect(&ClientConfig { bootstrap, ..client.user.map(login).unwrap_or_default() })
            .await?;
    let command = json!({ "words": line.split_whitespace().collect::<Vec<_>>(), "input": "a record", "isConfirmed": true });
    let command: ConsoleCommand = serde_json::from_value(command).expect("a valid command");
    Ok(command.run(&mut cluster).await?.0)
}

fn login(user: &str) -> ClientConfig {
    let jaas = format!(r#"{PLAIN_MODULE} required username="{user}" password="{user}";"#);
    let properties =
        [("security.protocol", "SASL_PLAINTEXT"), ("sasl.mechanism", "PLAIN"), ("sasl.jaas.config", &jaas)];
    ClientConfig::read(&properties.map(|(key, value)| (key.to_owned(), value.to_owned())).into())
        .expect("valid properties")
}

/// A column of the first table in the output.
pub fn column<'a>(output: &'a Value, name: &str) -> Vec<&'a str> {
    let part = |part: &str| output["tables"][0][part].as_array().expect("a table").iter();
    let at = part("columns").position(|column| column == name).expect("a known column");
    part("rows").map(|row| row[at].as_str().unwrap_or_default()).collect()
}

/// Repeats a command until it succeeds.
pub async fn perform(client: &Client, line: &str) {
    let attempt = || async { run(client, line).await.map_err(|error| io::Error::other(error.to_string())) };
    client.until_done(attempt).await;
}
