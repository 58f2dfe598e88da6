//! Appends that are repeated without duplicates, because their batches have sequence numbers.

use super::cluster::ClusterClient;
use super::error::ClientError;
use bytes::Bytes;
use common::retries::RetryBackoff;
use common::types::ErrorCode;
use common::types::NamedPartition;
use std::time::Duration;
use tokio::time::Instant;

/// Long enough for the restart of a broker.
const MAX_OUTAGE: Duration = Duration::from_secs(30);

impl ClusterClient {
    /// Appends a batch of an idempotent producer. Repeats the request while brokers restart, and updates `leader`.
    /// Returns the offset of the first record.
    pub async fn append_once(
        &mut self,
        place: &NamedPartition,
        leader: &mut i32,
        batch: Bytes,
    ) -> Result<i64, ClientError> {
        self.append_tagged_once(place, leader, batch, None).await
    }

    /// `tag` is that of an empty field of the partition in the request.
    pub async fn append_tagged_once(
        &mut self,
        place: &NamedPartition,
        leader: &mut i32,
        batch: Bytes,
        tag: Option<i32>,
    ) -> Result<i64, ClientError> {
        let begun = Instant::now();
        let backoff = RetryBackoff::new(Duration::from_millis(200));
        loop {
            match self.produce_tagged(place, *leader, batch.clone(), tag).await {
                Err(error) if can_pass(&error) && begun.elapsed() < MAX_OUTAGE => {
                    backoff.wait().await;
                    *leader = self.leader(place).await.unwrap_or(*leader);
                }
                outcome => return outcome,
            }
        }
    }
}

fn can_pass(error: &ClientError) -> bool {
    let codes = [
        ErrorCode::NotEnoughReplicas,
        ErrorCode::NotEnoughReplicasAfterAppend,
        ErrorCode::RequestTimedOut,
        ErrorCode::UnknownTopicOrPartition,
    ];
    error.is_outage() || error.is_transient() || error.code().is_some_and(|code| codes.contains(&code))
}
