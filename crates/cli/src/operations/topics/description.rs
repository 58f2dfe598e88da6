//! The table of `drave topic show`.

use crate::terminal::output::{Table, visible};
use client::{ClientError, ClusterClient, ClusterTopic, NamedPartition, OffsetAt};
use common::mirror::MirrorRequest;
use common::types::ErrorCode;
use std::collections::BTreeMap;
use std::slice;
use std::time::Duration;
use tokio::time::timeout;

/// The description of a topic must not depend on the broker that supervises the mirrors.
const MIRROR_TIMEOUT: Duration = Duration::from_secs(2);

/// A row for each partition, and a message if a storage error hides some of the offsets.
pub async fn show(
    cluster: &mut ClusterClient,
    topics: &[String],
) -> Result<(Table, Option<String>), ClientError> {
    let topics = cluster.topics(topics).await?;
    let with_leader: Vec<_> = topics.iter().flat_map(ClusterTopic::known_leaders).collect();
    let starts = readable_offsets(cluster, &with_leader, OffsetAt::Start).await?;
    let ends = readable_offsets(cluster, &with_leader, OffsetAt::End).await?;
    let mut table = Table::with_remark(&[
        "topic",
        "partition",
        "leader",
        "replicas",
        "in_sync",
        "start",
        "end",
        "start_reason",
    ]);
    for topic in &topics {
        for partition in &topic.partitions {
            let place = (topic.name.clone(), partition.index);
            let (start, reason) = starts.get(&place).cloned().unzip();
            table.push([
                topic.name.as_str().into(),
                partition.index.into(),
                partition.leader.into(),
                partition.replicas.clone().into(),
                partition.isr.clone().into(),
                start.into(),
                ends.get(&place).map(|(end, _)| *end).into(),
                reason.flatten().into(),
            ]);
        }
    }
    let failed = with_leader.iter().filter(|(place, _)| !ends.contains_key(place));
    let failed: Vec<String> = failed.map(|((topic, index), _)| format!("{topic}-{index}")).collect();
    let problem = (!failed.is_empty()).then(|| {
        format!(
            "cannot read the offsets of {} because of a storage error: see drave status",
            failed.join(", ")
        )
    });
    Ok((table, problem))
}

/// A line for each of the topics that a mirror makes read-only. Empty if the mirrors cannot be described.
pub(crate) async fn read_only_notes(cluster: &mut ClusterClient, topics: &[String]) -> Vec<String> {
    let Ok(Ok(mut report)) =
        timeout(MIRROR_TIMEOUT, cluster.optional().mirror(&MirrorRequest::Describe)).await
    else {
        return vec![];
    };
    report.topics.retain(|topic| topics.contains(&topic.name) && !topic.link.state.is_writable());
    let notes = report.topics.iter().map(|topic| {
        format!("topic {} is read-only: it belongs to mirror {}", topic.name, visible(&topic.link.mirror))
    });
    notes.collect()
}

/// Omits the partitions with a storage error.
async fn readable_offsets(
    cluster: &mut ClusterClient,
    partitions: &[(NamedPartition, i32)],
    at: OffsetAt,
) -> Result<BTreeMap<NamedPartition, (i64, Option<String>)>, ClientError> {
    let is_storage_error = |error: &ClientError| error.code() == Some(ErrorCode::KafkaStorageError);
    let all = cluster.offsets_with_reasons(partitions, at).await;
    if !all.as_ref().is_err_and(is_storage_error) {
        return all;
    }
    let mut offsets = BTreeMap::new();
    for partition in partitions {
        match cluster.offsets_with_reasons(slice::from_ref(partition), at).await {
            Err(error) if is_storage_error(&error) => {}
            found => offsets.extend(found?),
        }
    }
    Ok(offsets)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operations::topics::{contents, record_count};
    use bytes::Bytes;
    use client::scripted_broker::{ScriptedRequest, client_of};
    use transport::messages::ListOffsetsResponse;
    use transport::messages::list_offsets_response::{
        ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
    };

    fn respond_with(request: &ScriptedRequest, error: Option<ErrorCode>) -> Option<Bytes> {
        let partition = ListOffsetsPartitionResponse::default()
            .with_offset(7)
            .with_error_code(error.map_or(0, ErrorCode::code));
        let topic = ListOffsetsTopicResponse::default()
            .with_name(transport::wire::text("t").into())
            .with_partitions(vec![partition]);
        request.respond(&ListOffsetsResponse::default().with_topics(vec![topic]))
    }

    #[tokio::test(start_paused = true)]
    async fn offsets_are_retried_until_a_new_leader_knows_its_high_watermark() {
        let mut cluster =
            client_of(|it| respond_with(it, (it.number == 1).then_some(ErrorCode::OffsetNotAvailable))).await;
        assert_eq!(show(&mut cluster, &["t".to_owned()]).await.unwrap().1, None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_corrupt_topic_is_described_without_offsets() {
        let mut cluster =
            client_of(|request| respond_with(request, Some(ErrorCode::KafkaStorageError))).await;
        let (table, problem) = show(&mut cluster, &["t".to_owned()]).await.unwrap();
        assert_eq!(table.into_json()["rows"][0][0], "t");
        assert!(problem.unwrap().contains("t-0"));
        let topics = cluster.all_topics().await.unwrap();
        assert!(
            contents(&topics[0], record_count(&mut cluster, &topics[0]).await).contains("unknown number")
        );
    }
}
