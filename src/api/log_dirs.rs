//! DescribeLogDirs and AlterReplicaLogDirs: the replicas in each log directory, and their moves between directories.

use super::authorizer::Resource;
use super::context::Context;
use super::{Api, ApiReply, Handled};
use common::seam;
use common::types::{ErrorCode, TopicPartition, Uuid};
use kafka_protocol::protocol::StrBytes;
use metadata::MetadataImage;
use metadata::change::Operation;
use replication::partition::moves::FutureReplica;
use replication::partition::replica::Replica;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use storage::dirs::{DirHandle, PartitionName};
use storage::disk::MeasuredSpace;
use transport::messages::alter_replica_log_dirs_response::*;
use transport::messages::describe_log_dirs_response::*;
use transport::messages::{
    AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, DescribeLogDirsRequest, DescribeLogDirsResponse,
    TopicName,
};
use transport::wire::tagged;

impl Api for DescribeLogDirsRequest {
    async fn handle(self, cx: Context) -> Handled<DescribeLogDirsResponse> {
        cx.authorize(Operation::Describe, Resource::Cluster)?;
        let image = cx.image();
        let requested = self.topics.as_ref().map(|topics| {
            let known =
                topics.iter().filter_map(|it| Some((image.topics.by_name(&it.topic)?.id, &it.partitions)));
            let places = known.flat_map(|(topic, all)| {
                all.iter().map(move |&partition| TopicPartition { topic, partition })
            });
            BTreeSet::from_iter(places)
        });
        let replicas = match &requested {
            Some(places) => places.iter().filter_map(|at| cx.node.replicas.get(*at).ok()).collect(),
            None => cx.node.replicas.all(),
        };
        // The directory is read once: the replica may move meanwhile, and would be listed twice or never.
        let replicas = Vec::from_iter(replicas.into_iter().map(|replica| (replica.dir().id(), replica)));
        let mut futures = cx.node.replicas.moves().futures();
        futures
            .retain(|future| requested.as_ref().is_none_or(|places| places.contains(&future.replica.id())));
        let services = &cx.node.services;
        let forecast =
            services.tiering.store.as_ref().and_then(|_| services.activity.lock().forecast(&cx.node.dirs));
        let window = services.activity.lock().traffic_window;
        let dirs = cx.node.dirs.all().iter().map(|dir| {
            let mut response = dir_response(dir, &replicas, &futures, window);
            response.is_cordoned = image.brokers.cordoned_dirs(cx.node.id).contains(&dir.id());
            if let Some((_, time)) = forecast.filter(|(fullest, _)| fullest.id() == dir.id()) {
                response
                    .unknown_tagged_fields
                    .insert(tagged::FULL_IN_MS, tagged::encode_numbers([time.as_millis() as i64]));
            }
            response
        });
        let failed = cx.node.dirs.broken_at_start().iter().map(|(path, _)| offline(path));
        let clock = tagged::encode_numbers([seam::Clock::wall().unix_ms()]);
        let response = DescribeLogDirsResponse::default()
            .with_results(dirs.chain(failed).collect())
            .with_unknown_tagged_field(tagged::CLOCK, clock);
        Ok(ApiReply::Now(response))
    }

    fn refuse(code: ErrorCode) -> DescribeLogDirsResponse {
        DescribeLogDirsResponse::default().with_error_code(code.code())
    }
}

fn offline(path: &Path) -> DescribeLogDirsResult {
    DescribeLogDirsResult::default()
        .with_error_code(ErrorCode::KafkaStorageError.code())
        .with_log_dir(StrBytes::from_string(path.display().to_string()))
}

fn dir_response(
    dir: &DirHandle,
    replicas: &[(Uuid, Arc<Replica>)],
    futures: &[FutureReplica],
    traffic_window: Duration,
) -> DescribeLogDirsResult {
    if !dir.is_online() {
        return offline(dir.path());
    }
    let mut topics: BTreeMap<&str, Vec<DescribeLogDirsPartition>> = BTreeMap::new();
    for (_, replica) in replicas.iter().filter(|(held_in, _)| *held_in == dir.id()) {
        topics.entry(replica.topic()).or_default().push(partition(replica, traffic_window));
    }
    for copy in futures.iter().filter(|copy| copy.dir == dir.id()) {
        topics.entry(copy.replica.topic()).or_default().push(future(copy));
    }
    let topic = |(name, partitions): (&str, Vec<DescribeLogDirsPartition>)| {
        DescribeLogDirsTopic::default()
            .with_name(TopicName(StrBytes::from_string(name.to_owned())))
            .with_partitions(partitions)
    };
    let unresponsive = tagged::encode_numbers([dir.space().unresponsive().as_millis() as i64]);
    let response = DescribeLogDirsResult::default()
        .with_log_dir(StrBytes::from_string(dir.path().display().to_string()))
        .with_topics(topics.into_iter().map(topic).collect())
        .with_unknown_tagged_field(tagged::UNRESPONSIVE_MS, unresponsive);
    let Some(MeasuredSpace { volume, min_free }) = dir.space().measured() else { return response };
    let bytes = |count: u64| i64::try_from(count).unwrap_or(i64::MAX);
    response
        .with_total_bytes(bytes(volume.total))
        .with_usable_bytes(bytes(volume.free))
        .with_unknown_tagged_field(tagged::MIN_FREE_BYTES, tagged::encode_numbers([bytes(min_free)]))
}

fn partition(replica: &Replica, traffic_window: Duration) -> DescribeLogDirsPartition {
    let marks = replica.published_offsets();
    let mut response = DescribeLogDirsPartition::default()
        .with_partition_index(replica.id().partition)
        .with_partition_size(i64::try_from(replica.size()).unwrap_or(i64::MAX))
        .with_offset_lag((marks.high_watermark - marks.log_end).max(0));
    let rates = replica.traffic().rates(traffic_window);
    if rates != [0; 2] {
        response
            .unknown_tagged_fields
            .insert(tagged::TRAFFIC, tagged::encode_numbers(rates.map(|rate| rate as i64)));
    }
    if !marks.leads || !replica.tiering().is_tiered() {
        return response;
    }
    let usage = replica.tiering().usage();
    let bytes = tagged::encode_numbers([usage.remote_bytes as i64, usage.lag_bytes as i64]);
    response.with_unknown_tagged_field(tagged::REMOTE_BYTES, bytes)
}

/// A future replica: the copy in another log directory that will replace the replica.
fn future(future: &FutureReplica) -> DescribeLogDirsPartition {
    DescribeLogDirsPartition::default()
        .with_partition_index(future.replica.id().partition)
        .with_partition_size(i64::try_from(future.size).unwrap_or(i64::MAX))
        .with_offset_lag(future.lag)
        .with_is_future_key(true)
}

impl Api for AlterReplicaLogDirsRequest {
    async fn handle(self, cx: Context) -> Handled<AlterReplicaLogDirsResponse> {
        if let Err(code) = cx.authorize(Operation::Alter, Resource::Cluster) {
            return Ok(ApiReply::Now(alter_all(&self, |_, _, _| Err(code))));
        }
        // Each move is written to disk before the response.
        let altered = seam::run_blocking(move || {
            let image = cx.image();
            alter_all(&self, |path, topic, index| alter(&cx, &image, topic, index, &find(&cx, path)?))
        });
        Ok(ApiReply::Now(altered.await))
    }
}

/// Calls `alter` for each partition with the path of its new directory.
fn alter_all(
    request: &AlterReplicaLogDirsRequest,
    alter: impl Fn(&str, &TopicName, i32) -> Result<(), ErrorCode>,
) -> AlterReplicaLogDirsResponse {
    let mut results: BTreeMap<TopicName, Vec<AlterReplicaLogDirPartitionResult>> = BTreeMap::new();
    for requested in &request.dirs {
        for topic in &requested.topics {
            let results = results.entry(topic.name.clone()).or_default();
            results.extend(topic.partitions.iter().map(|index| {
                let altered = alter(&requested.path, &topic.name, *index);
                AlterReplicaLogDirPartitionResult::default()
                    .with_partition_index(*index)
                    .with_error_code(altered.err().map_or(0, |code| code.code()))
            }));
        }
    }
    let result = |(name, partitions)| {
        AlterReplicaLogDirTopicResult::default().with_topic_name(name).with_partitions(partitions)
    };
    AlterReplicaLogDirsResponse::default().with_results(results.into_iter().map(result).collect())
}

/// The log directory with the path that DescribeLogDirs returns, if it is online.
fn find(cx: &Context, path: &str) -> Result<Arc<DirHandle>, ErrorCode> {
    let is_named = |known: &Path| known.display().to_string() == path;
    if let Some(dir) = cx.node.dirs.all().iter().find(|dir| is_named(dir.path())) {
        return if dir.is_online() { Ok(dir.clone()) } else { Err(ErrorCode::KafkaStorageError) };
    }
    let has_failed = cx.node.dirs.broken_at_start().iter().any(|(known, _)| is_named(known));
    Err(if has_failed { ErrorCode::KafkaStorageError } else { ErrorCode::LogDirNotFound })
}

/// Starts moving this broker's replica of a partition to `dir`. If the broker has no replica yet, a later one is
/// created there.
fn alter(
    cx: &Context,
    image: &MetadataImage,
    topic: &TopicName,
    partition: i32,
    dir: &Arc<DirHandle>,
) -> Result<(), ErrorCode> {
    let moves = cx.node.replicas.moves();
    let found = image.topics.by_name(topic).ok_or(ErrorCode::UnknownTopicOrPartition);
    let found = found.and_then(|topic| cx.replica(topic, partition)).map_err(|code| match code {
        ErrorCode::NotLeaderOrFollower => ErrorCode::ReplicaNotAvailable,
        code => code,
    });
    // A request for the replica's own directory cancels a move.
    let stays = found.as_ref().is_ok_and(|replica| replica.dir().id() == dir.id());
    if !stays && image.brokers.cordoned_dirs(cx.node.id).contains(&dir.id()) {
        return Err(ErrorCode::InvalidReplicaAssignment);
    }
    match &found {
        Ok(replica) => moves.ask(replica, dir).map_err(|_| ErrorCode::KafkaStorageError)?,
        Err(ErrorCode::KafkaStorageError) => {}
        Err(_) => moves.wish(PartitionName { topic: topic.to_string(), partition }, dir),
    }
    found.map(drop)
}
