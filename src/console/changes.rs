//! Performs and logs confirmed changes.

use super::error::ConsoleError;
use super::user_connection::UserConnection;
use super::workers::{self, TIMEOUT};
use cli::{ConsoleClient, ConsoleCommand};
use client::NamedPartition;
use config::{Scope, ValueType, keys};
use serde_json::Value;
use std::sync::Arc;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use transport::wire::ClientInfo;

/// Each reassignment is followed by a thread until it is complete.
static REASSIGNMENTS: Semaphore = Semaphore::const_new(32);
const LINE_BYTES: usize = 2_000;

pub async fn perform(
    connection: Arc<UserConnection>,
    client: &ClientInfo,
    command: ConsoleCommand,
) -> Result<Value, ConsoleError> {
    let (user, words) = (client.principal(), without_secrets(&command.words));
    // Beforehand and in full, so that neither a crash nor padding hides a change.
    for part in parts(&words) {
        tracing::info!(name: common::USER_ACTION, "change by {user:?} from {} begins: {part}", client.host());
    }
    let attempt = async { ConsoleClient::within(connection.clone()).await?.run(command).await };
    let outcome = timeout(TIMEOUT, attempt).await.map_err(|_| ConsoleError::Unfinished);
    let outcome = outcome.and_then(|outcome| Ok(outcome?));
    // The text of an error can quote a secret.
    let result = match &outcome {
        Ok(_) => "succeeded".into(),
        Err(ConsoleError::Unfinished) => "timed out".into(),
        Err(error) => format!("failed ({})", error.status()),
    };
    tracing::info!(name: common::USER_ACTION, "change by {user:?} from {} {result}: drave {words:.LINE_BYTES$}", client.host());
    let (shown, reassigned) = outcome?;
    if !reassigned.is_empty() {
        elect_when_moved(connection, reassigned).map_err(|_| ConsoleError::UnfollowedReassignment)?;
    }
    Ok(shown)
}

fn elect_when_moved(connection: Arc<UserConnection>, moved: Vec<NamedPartition>) -> Result<(), ConsoleError> {
    let permit = REASSIGNMENTS.try_acquire().map_err(|_| ConsoleError::Busy)?;
    workers::spawn(async move || {
        let elected = async { ConsoleClient::within(connection).await?.elect_when_moved(&moved).await };
        if let Err(error) = elected.await {
            tracing::warn!(
                name: common::USER_ACTION,
                "cannot elect the leaders of reassigned partitions: {error}; run drave partition elect"
            );
        }
        drop(permit);
    })
}

fn parts(mut text: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let part;
        (part, text) = text.split_at(text.floor_char_boundary(LINE_BYTES));
        Some(part).filter(|part| !part.is_empty())
    })
}

/// Pages send the passwords of users, and records, as input instead of words.
fn without_secrets(words: &[String]) -> String {
    let is_public = |name: &str| {
        let known = keys::find(Scope::Broker, name).is_some_and(|key| key.kind != ValueType::Password);
        known || name.starts_with("--")
    };
    let configures_node = words.iter().any(|word| word == "node");
    let shown = |word: &String| match word.split_once('=') {
        Some((name, _)) if configures_node && !is_public(name) => format!("{}=[hidden]", name.escape_debug()),
        _ if word.contains(' ') => format!("{word:?}"),
        _ => word.escape_debug().to_string(),
    };
    words.iter().map(shown).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_command_is_logged_in_full() {
        let command = format!("group delete {} payroll", "ö".repeat(LINE_BYTES));
        assert!(parts(&command).all(|part| part.len() <= LINE_BYTES));
        assert_eq!(parts(&command).collect::<String>(), command);
    }

    #[test]
    fn the_log_contains_neither_secrets_nor_forged_lines() {
        for (line, expected) in [
            ("topic set t retention.ms=7d", "topic set t retention.ms=7d"),
            ("config set node 1 log.retention.ms=5", "config set node 1 log.retention.ms=5"),
            ("config set node 1 ssl.key.password=a=b", "config set node 1 ssl.key.password=[hidden]"),
            ("config set node 1 plugin.token=a", "config set node 1 plugin.token=[hidden]"),
            ("group delete a\nINFO", r"group delete a\nINFO"),
        ] {
            assert_eq!(without_secrets(&line.split(' ').map(str::to_owned).collect::<Vec<_>>()), expected);
        }
    }
}
