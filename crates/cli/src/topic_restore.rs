//! Checks the outcome of `drave topic restore`. The controller restores only the metadata: a partition has its records
//! once a leader has opened its log.

use super::error::CommandError;
use super::screen::Screen;
use crate::client::{ClientError, ClusterClient, OffsetAt};
use common::types::{ErrorCode, Uuid};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Includes the elections that replace leaders without a log.
const TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Waits until every partition of the restored topic can be read.
pub(super) async fn await_restored(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    topic: &str,
    id: Uuid,
) -> Result<(), CommandError> {
    let deadline = Instant::now() + TIMEOUT;
    while let Err(error) = check_logs(cluster, topic, id).await {
        if error.code() == Some(ErrorCode::TopicAuthorizationFailed) {
            let warning =
                format!("topic {topic} is restored; checking its records needs permission to describe it");
            return Ok(screen.warn(warning)?);
        }
        if Instant::now() >= deadline {
            return Err(CommandError::Refused(format!(
                "topic {topic} exists again, but not all of its records are available: {error}. Start the nodes that \
                 are down. If the nodes log that the partition is missing, an unclean election with \
                 kafka-leader-election continues with the records that are left"
            )));
        }
        sleep(RETRY_INTERVAL).await;
    }
    Ok(())
}

async fn check_logs(cluster: &mut ClusterClient, name: &str, id: Uuid) -> Result<(), ClientError> {
    let topics = cluster.topics(&[name.to_owned()]).await?;
    match topics.iter().find(|topic| topic.id == id) {
        Some(topic) => cluster.offsets(&topic.leaders()?, OffsetAt::Start).await.map(drop),
        // The broker still knows the topic that was replaced.
        None => ClientError::check(&format!("topic {name}"), ErrorCode::UnknownTopicId.code(), None),
    }
}
