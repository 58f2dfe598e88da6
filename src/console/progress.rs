//! The progress of a group over the last hour, as sums over its topics.

use super::error::ConsoleError;
use client::{ClusterClient, ProgressSample};
use serde::{Deserialize, Serialize};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WantedProgress {
    group: String,
}

/// Sums over the partitions of a group.
#[derive(Serialize)]
struct SampleRow {
    at: i64,
    consumed: String,
    end: String,
}

impl SampleRow {
    fn new(sample: ProgressSample) -> SampleRow {
        let ProgressSample { at, consumed, end } = sample;
        SampleRow { at, consumed: consumed.to_string(), end: end.to_string() }
    }
}

/// One sample for each minute, the oldest first.
pub async fn read(
    cluster: &mut ClusterClient,
    wanted: WantedProgress,
) -> Result<impl Serialize, ConsoleError> {
    let samples = cluster.group_progress(&wanted.group).await?;
    Ok(samples.into_iter().map(SampleRow::new).collect::<Vec<_>>())
}
