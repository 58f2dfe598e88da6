//! The commands of `drave`, run against the simulated cluster.

use super::lossy;
use super::{Client, PORT, RETRY_INTERVAL};
use crate::net::address;
use crate::setup::PLAIN_MODULE;
use ::client::ClusterClient;
use cli::{CommandError, ConsoleCommand};
use common::mirror::{MirrorChangeRequest, MirrorCreation, MirrorOptions, MirrorRequest, MirrorSource};
use config::{ClientConfig, Overrides};
use serde_json::{Value, json};
use std::io;
use tokio::time::sleep;
use transport::wire::backup::{BackupOperation, BackupReport, BackupRequest};

/// Runs the words after `drave`, and returns the output as the console gets it.
pub async fn run(client: &Client, line: &str) -> Result<Value, CommandError> {
    let mut cluster = connect(client).await?;
    let command = json!({ "words": line.split_whitespace().collect::<Vec<_>>(), "input": "a record", "isConfirmed": true });
    let command: ConsoleCommand = serde_json::from_value(command).expect("a valid command");
    Ok(command.run(&mut cluster).await?.0)
}

/// Does what `drave mirror create --from-config` does. The console cannot run that, because it reads no files.
pub async fn create_mirror(client: &Client, name: &str, source: &Client) -> Result<(), CommandError> {
    // A mirror rightly stops at records that its source has lost.
    let mut options = MirrorOptions::default();
    options.topics.exclude = [lossy::UNCLEAN, lossy::UNSYNCED].map(str::to_owned).into();
    let creation =
        MirrorCreation { source: mirror_source(source), options, is_failback: false, confirmed: Some(0) };
    let request = MirrorRequest::Change {
        name: name.to_owned(),
        order: Box::new(MirrorChangeRequest::Create(creation)),
    };
    connect(client).await?.mirror(&request).await?;
    Ok(())
}

pub fn mirror_source(client: &Client) -> MirrorSource {
    let mut properties = client.user.map(login).unwrap_or_default();
    properties.insert("bootstrap.servers".to_owned(), bootstrap(client));
    MirrorSource(properties)
}

/// Runs a job of `drave backup`, and fails if any part does. The console cannot restore.
pub async fn backup_job(client: &Client, operation: BackupOperation) -> io::Result<BackupReport> {
    let report = follow_job(client, operation).await.map_err(|error| io::Error::other(error.to_string()))?;
    let failure = report.error.as_ref().or(report.failures.first()).cloned();
    failure.map_or(Ok(report), |failure| Err(io::Error::other(failure)))
}

async fn follow_job(client: &Client, operation: BackupOperation) -> Result<BackupReport, CommandError> {
    let mut cluster = connect(client).await?;
    let lowest = cluster.brokers.keys().copied().min().unwrap_or_default();
    let node = cluster.backup_report(lowest, &BackupRequest::FindBroker).await?.broker.unwrap_or(lowest);
    let mut report = cluster.backup_report(node, &BackupRequest::Start(operation)).await?;
    while !report.is_done {
        sleep(RETRY_INTERVAL).await;
        report = cluster.backup_report(node, &BackupRequest::Poll { job: report.job }).await?;
    }
    Ok(report)
}

pub async fn connect(client: &Client) -> Result<ClusterClient, CommandError> {
    let bootstrap = ClientConfig::addresses(&bootstrap(client)).expect("valid addresses");
    let config = client.user.map(|user| ClientConfig::read(&login(user)).expect("valid properties"));
    Ok(ClusterClient::connect(&ClientConfig { bootstrap, ..config.unwrap_or_default() }).await?)
}

pub fn bootstrap(client: &Client) -> String {
    Vec::from_iter(client.brokers.iter().map(|id| address(*id, PORT).to_string())).join(",")
}

fn login(user: &str) -> Overrides {
    let jaas = format!(r#"{PLAIN_MODULE} required username="{user}" password="{user}";"#);
    let properties =
        [("security.protocol", "SASL_PLAINTEXT"), ("sasl.mechanism", "PLAIN"), ("sasl.jaas.config", &jaas)];
    properties.map(|(key, value)| (key.to_owned(), value.to_owned())).into()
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
