//! The names of topics and groups that a shell offers as completions.

use super::target::ClusterArgs;
use crate::terminal::error::CommandError;
use clap_complete::engine::CompletionCandidate;
use client::{ClientError, ClusterClient};
use std::ffi::OsStr;
use std::time::Duration;
use tokio::time::timeout;

/// The longest time that the user waits for names.
const TIMEOUT: Duration = Duration::from_millis(300);

pub fn topic_names(prefix: &OsStr) -> Vec<CompletionCandidate> {
    candidates(prefix, async |cluster| {
        Ok(cluster.all_topics().await?.into_iter().map(|topic| topic.name).collect())
    })
}

pub fn group_names(prefix: &OsStr) -> Vec<CompletionCandidate> {
    candidates(prefix, async |cluster| {
        Ok(cluster.groups().await?.into_iter().map(|group| group.group).collect())
    })
}

/// The names that begin with `prefix`. None if the cluster does not respond in time.
fn candidates(
    prefix: &OsStr,
    names: impl AsyncFn(&mut ClusterClient) -> Result<Vec<String>, ClientError>,
) -> Vec<CompletionCandidate> {
    let Some(prefix) = prefix.to_str() else { return vec![] };
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else {
        return vec![];
    };
    let line: Vec<String> = std::env::args_os().filter_map(|word| word.into_string().ok()).collect();
    let found = async {
        let mut cluster = ClusterClient::connect(&ClusterArgs::in_line(&line).resolve()?.config).await?;
        Ok::<_, CommandError>(names(&mut cluster).await?)
    };
    let found = runtime.block_on(async { timeout(TIMEOUT, found).await });
    runtime.shutdown_background();
    let names = found.ok().and_then(Result::ok).unwrap_or_default();
    names.into_iter().filter(|name| name.starts_with(prefix)).map(CompletionCandidate::new).collect()
}
