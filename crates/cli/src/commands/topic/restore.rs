//! `drave topic restore`. The controller restores only the metadata: a partition has its records once a leader has
//! opened its log.

use crate::operations::topics::{TIMEOUT_MS, contents, creatable, record_count};
use crate::terminal::error::CommandError;
use crate::terminal::screen::Screen;
use bytes::Bytes;
use client::{ClientError, ClusterClient, Destination, OffsetAt};
use common::retries::RetryBackoff;
use common::types::{ErrorCode, Uuid};
use kafka_protocol::messages::CreateTopicsRequest;
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use std::time::Duration;
use tokio::time::Instant;
use transport::wire::queues::SavedQueue;
use transport::wire::tagged;

/// Includes the elections that replace leaders without a log.
const TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) async fn restore(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    topic: &str,
    id: Option<Uuid>,
    replaces: bool,
    yes: bool,
) -> Result<(), CommandError> {
    screen.need_terminal()?;
    if replaces && let Some(newer) = cluster.all_topics().await?.into_iter().find(|found| found.name == topic)
    {
        let loss = format!(
            "--replace deletes the current topic {}",
            contents(&newer, record_count(cluster, &newer).await)
        );
        screen.confirm_losses(&[loss], "Replace this topic?", yes)?;
    }
    // Repeating --replace would delete the restored topic.
    screen.on_interrupt(&format!("the topic may already be restored: check with drave topic show {topic}"));
    let (id, saved) = restore_metadata(cluster, topic, id, replaces).await?;
    let outcome = await_restored(cluster, screen, topic, id).await;
    let warnings =
        match client::finish_queue_restore(&mut cluster.optional(), (topic, id), &saved, replaces).await {
            Ok(warnings) => warnings,
            Err(error) => vec![format!("if {topic} is a queue, its deleted group was not restored: {error}")],
        };
    warnings.into_iter().try_for_each(|warning| screen.warn(warning))?;
    outcome
}

/// `id` chooses one of several deleted topics. With `replaces`, a newer topic of the same name is deleted.
/// Returns the id of the restored topic, and what was deleted with it.
async fn restore_metadata(
    cluster: &mut ClusterClient,
    topic: &str,
    id: Option<Uuid>,
    replaces: bool,
) -> Result<(Uuid, SavedQueue), CommandError> {
    let id = id.map(|id| Bytes::copy_from_slice(id.as_bytes()));
    let mut wanted = creatable(topic, None, None, &[]);
    wanted.unknown_tagged_fields.insert(tagged::RESTORE, id.unwrap_or_default());
    if replaces {
        wanted.unknown_tagged_fields.insert(tagged::REPLACE, Bytes::new());
    }
    // A cluster that cannot restore topics only checks whether it could create this one.
    let request = CreateTopicsRequest::default().with_validate_only(true);
    let request = request.with_topics(vec![wanted]).with_timeout_ms(TIMEOUT_MS);
    let response = cluster.call(Destination::Controller, i16::MAX, &request).await?;
    for result in &response.topics {
        let subject = format!("topic {topic}");
        ClientError::check(&subject, result.error_code, result.error_message.as_deref())?;
    }
    let restored = |result: &CreatableTopicResult| {
        let saved = serde_json::from_slice(result.unknown_tagged_fields.get(&tagged::RESTORE)?);
        Some((result.topic_id, saved.unwrap_or_default()))
    };
    let unsupported = || CommandError::Refused("this cluster does not support restoring topics".into());
    response.topics.iter().find_map(restored).ok_or_else(unsupported)
}

/// Waits until every partition of the restored topic can be read.
async fn await_restored(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    topic: &str,
    id: Uuid,
) -> Result<(), CommandError> {
    let deadline = Instant::now() + TIMEOUT;
    let backoff = RetryBackoff::new(Duration::from_millis(100));
    while let Err(error) = check_logs(&mut cluster.optional(), topic, id).await {
        if error.code() == Some(ErrorCode::TopicAuthorizationFailed) {
            let warning =
                format!("topic {topic} was restored; verifying its records requires Describe permission");
            return Ok(screen.warn(warning)?);
        }
        if Instant::now() >= deadline {
            return Err(CommandError::Refused(format!(
                "topic {topic} was restored, but not all of its records are available: {error}. Start any \
                 nodes that are down. If the node logs report a missing partition, run an unclean election \
                 with kafka-leader-election to continue with the remaining records"
            )));
        }
        backoff.wait().await;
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
