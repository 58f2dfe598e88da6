//! Groups whose offsets expire during the absence of a node. `offsets.retention.minutes` is too coarse for that, so
//! each commit names its own retention time.

use super::wire::checked;
use super::{Client, Phase, RETRY_INTERVAL, committer};
use kafka_protocol::messages::offset_commit_request::OffsetCommitRequestPartition;
use std::io;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The last version with a retention time.
const COMMIT_VERSION: i16 = 4;
const RETENTION_MS: i64 = 1_000;
/// The longest time between two groups, ms.
const MAX_PAUSE: usize = 500;
/// The longest time until an offset has expired in a cluster without faults.
const TIMEOUT: Duration = Duration::from_secs(20);

/// A wrong clock may postpone the expiry beyond the end of the run.
pub async fn run(client: Client, topic: &str, has_right_clocks: bool) {
    let mut groups = vec![];
    while client.phase() == Phase::Work {
        let group = format!("visitors-{}", groups.len());
        client.until_done(|| commit(&client, &group, topic)).await;
        groups.push(group);
        client.pause(MAX_PAUSE).await;
    }
    while !client.is_healthy() {
        sleep(RETRY_INTERVAL).await;
    }
    if has_right_clocks {
        for group in &groups {
            if timeout(TIMEOUT, client.until_done(|| check_expired(&client, group, topic))).await.is_err() {
                client.history.violated(format!("the offset of {group} does not expire"));
            }
        }
    }
    client.history.finished();
}

async fn commit(client: &Client, group: &str, topic: &str) -> io::Result<()> {
    let request = committer::commit_request(group, topic, OffsetCommitRequestPartition::default())
        .with_retention_time_ms(RETENTION_MS);
    let answer = committer::coordinator(client, group).await?.call(COMMIT_VERSION, &request).await?;
    checked(answer.topics[0].partitions[0].error_code)
}

async fn check_expired(client: &Client, group: &str, topic: &str) -> io::Result<()> {
    let mut coordinator = committer::coordinator(client, group).await?;
    let (offset, _) = committer::committed(&mut coordinator, group, topic, 0).await?;
    if offset < 0 { Ok(()) } else { Err(io::ErrorKind::AlreadyExists.into()) }
}
