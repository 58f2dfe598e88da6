//! Gathers the positions of mirrored partitions from their leaders.

use super::{Mirror, MirrorError, MirrorResult};
use crate::MirrorServices;
use common::mirror::{MirrorPosition, MirroredTopic};
use common::types::{BrokerId, TopicPartition, Uuid};
use futures_util::future::join_all;
use host::private_call::PrivateCall;
use metadata::MetadataImage;
use metadata::principals::without_principals;
use peer::LeaderRoute;
use replication::partition::replica::Replica;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use transport::wire::tagged;

pub const POSITIONS_CALL: PrivateCall<PositionsRequest, LedPositions> =
    PrivateCall::new(tagged::MIRROR_POSITIONS);
const TIMEOUT: Duration = Duration::from_secs(3);
/// Covers an election.
const SETTLE_TIME: Duration = Duration::from_secs(15);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

pub(super) type MirrorPositions = BTreeMap<TopicPartition, MirrorPosition>;

/// Asks a broker for the positions of the partitions that it leads in these topics.
#[derive(Serialize, Deserialize)]
pub struct PositionsRequest(pub BTreeSet<Uuid>);

pub type LedPositions = Vec<(TopicPartition, MirrorPosition)>;

/// A partition that this broker copies.
#[derive(Debug)]
pub struct ObservedMirror {
    pub mirror: String,
    pub topic: String,
    pub partition: i32,
    pub position: MirrorPosition,
}

pub fn observe(services: &MirrorServices) -> Vec<ObservedMirror> {
    let (image, mut observed) = (services.broker.metadata.image(), vec![]);
    for mirror in image.mirrors.keys().filter_map(|name| services.find(name)) {
        let partitions = mirror.partitions.lock().clone();
        observed.extend(partitions.into_iter().map(|(at, copied)| {
            let end = copied.replica.published_offsets().high_watermark;
            let position = with_status(services, &image, at, MirrorPosition { end, ..Default::default() });
            let (topic, partition) = copied.place.clone();
            ObservedMirror { mirror: mirror.name.clone(), topic, partition, position }
        }));
    }
    observed
}

/// For the partitions that this broker leads.
pub fn local_positions(services: &MirrorServices, topics: &BTreeSet<Uuid>) -> LedPositions {
    let (image, replicas) = (services.broker.metadata.image(), services.broker.replicas.all());
    let led = replicas.iter().filter(|it| topics.contains(&it.id().topic) && it.published_offsets().leads);
    led.map(|it| (it.id(), with_status(services, &image, it.id(), describe_log(services, &image, it))))
        .collect()
}

/// The part of a position that the leader's log determines.
fn describe_log(services: &MirrorServices, image: &MetadataImage, replica: &Replica) -> MirrorPosition {
    let (log, clock, at) = (replica.describe_for_mirror(), services.broker.clock, replica.id());
    let link = image.topics.by_id(at.topic).and_then(|topic| topic.mirror.as_deref());
    // After an earlier promotion, this replica has forgotten markers that others may have recovered.
    let rejoined_at =
        link.filter(|link| link.partition(at.partition).truncation.is_some()).map(|it| it.since);
    MirrorPosition {
        unseen_by_cleaner: Some(replica.unseen_by_cleaner()),
        local_start: Some(replica.local_log_start()),
        last_marker_at: log.last_marker_at.max(rejoined_at.unwrap_or(-1)),
        retained_from: replica.retained_from(clock.for_expiry(clock.now()).wall),
        ..log
    }
}

fn with_status(
    services: &MirrorServices,
    image: &MetadataImage,
    at: TopicPartition,
    log: MirrorPosition,
) -> MirrorPosition {
    let link = image
        .topics
        .by_id(at.topic)
        .filter(|topic| topic.is_read_only())
        .and_then(|topic| topic.mirror.as_ref());
    let copied = link.and_then(|link| services.find(&link.mirror)?.partitions.lock().get(&at).cloned());
    let Some((link, copied)) = link.zip(copied) else {
        return log;
    };
    let (status, is_paused) =
        (copied.status.lock(), image.mirrors.get(&link.mirror).is_some_and(|it| it.is_paused));
    let diverged = link.partition(at.partition).diverged_at.map(|offset| {
        format!("the source was truncated below offset {offset}; fail over to keep this copy, or delete the topic at the target to copy it again")
    });
    let now = services.broker.clock.now().wall;
    MirrorPosition {
        is_source_silent: status.is_source_silent(now),
        source_end: status.source_end.map(|(end, _)| end),
        lag_ms: Some(status.lag(log.end, now).as_millis() as u64),
        stopped_by: diverged.or(status.stopped_by().filter(|_| !is_paused)),
        ..log
    }
}

/// Omits the partitions whose current leaders do not respond.
pub(super) async fn positions(services: &MirrorServices, topics: &BTreeSet<Uuid>) -> MirrorPositions {
    let ask = |id: BrokerId| async move {
        match services
            .steps
            .leaders
            .route(|image: &MetadataImage| image.brokers.is_alive(id).then_some(id))?
        {
            LeaderRoute::Local => Some(local_positions(services, topics)),
            LeaderRoute::Remote(broker) => {
                POSITIONS_CALL.send(&broker, &PositionsRequest(topics.clone()), TIMEOUT).await.ok()?.ok()
            }
        }
    };
    let image = services.broker.metadata.image();
    let leaders = BTreeSet::from_iter(
        topics
            .iter()
            .flat_map(|id| image.topics.by_id(*id))
            .flat_map(|it| it.partitions())
            .flat_map(|it| it.leader),
    );
    let found = join_all(leaders.into_iter().map(ask)).await.into_iter().flatten().flatten();
    found
        .filter(|(at, found)| {
            image.topics.partition(*at).is_some_and(|it| it.leader_epoch <= found.leader_epoch)
        })
        .collect()
}

/// The topics of one mirror or of all, without positions.
pub(super) fn linked_topics(image: &MetadataImage, mirror: Option<&str>) -> Vec<MirroredTopic> {
    let topics = image.topics.iter().filter_map(|topic| {
        let mut link =
            topic.mirror.as_deref().filter(|link| mirror.is_none_or(|name| link.mirror == name))?.clone();
        link.settings = without_principals(&link.settings);
        let (name, partition_count) = (topic.name.clone(), topic.partition_count());
        Some(MirroredTopic { name, id: topic.id, link, partition_count, positions: BTreeMap::new() })
    });
    topics.collect()
}

pub(super) async fn gather(services: &MirrorServices, mirror: Option<&str>) -> Vec<MirroredTopic> {
    let mut topics = linked_topics(&services.broker.metadata.image(), mirror);
    let ids = BTreeSet::from_iter(topics.iter().map(|topic| topic.id));
    let mut found = positions(services, &ids).await;
    for MirroredTopic { id, partition_count, positions, .. } in &mut topics {
        let take = |partition| Some((partition, found.remove(&TopicPartition { topic: *id, partition })?));
        positions.extend((0..*partition_count).filter_map(take));
    }
    topics
}

impl Mirror {
    /// Waits until the leaders have reached their current epochs, and their followers have all records.
    pub(super) async fn settled(&self, ids: &BTreeSet<Uuid>) -> MirrorResult<Vec<MirroredTopic>> {
        let deadline = Instant::now() + SETTLE_TIME;
        loop {
            let mut topics = gather(&self.services, Some(&self.name)).await;
            topics.retain(|topic| ids.contains(&topic.id));
            let unsettled = topics.iter().find_map(|topic| {
                let index = (0..topic.partition_count)
                    .find(|index| topic.positions.get(index).is_none_or(|it| !it.is_replicated))?;
                Some(MirrorError::Unsettled(format!("{}-{index}", topic.name)))
            });
            match unsettled {
                None => return Ok(topics),
                Some(error) if Instant::now() >= deadline => return Err(error),
                Some(_) => sleep(RETRY_INTERVAL).await,
            }
        }
    }
}
