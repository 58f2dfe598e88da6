//! Assigns the mirrored partitions that this broker leads to fetchers, by their leaders at the source.

use super::{Mirror, MirrorError, MirrorResult, check_cluster, source_error};
use client::{ClusterClient, SourceTopic};
use common::mirror::{MirrorState, TopicMirror};
use common::types::{LeaderEpoch, TopicPartition, Wall};
use futures_util::future::{BoxFuture, FutureExt};
use metadata::change::{AclResourceType, MirrorDefinition, Operation};
use metadata::controller::{ItemResult, MirrorEdit};
use mirror_fetcher::{
    CopiedPartition, CopyStatus, FetchingMirror, GRACE_TIME, MirrorFailure, MirrorFetchers, SourceError,
    SourceRoute,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use storage::sync::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

const INTERVAL: Duration = Duration::from_secs(2);
const MIN_INTERVAL: Duration = Duration::from_millis(200);
/// Long enough to try further bootstrap servers after one that hangs.
const TIMEOUT: Duration = Duration::from_secs(25);

type Led = Vec<(Arc<CopiedPartition>, Arc<TopicMirror>)>;
type Routes = BTreeMap<i32, Vec<SourceRoute>>;

pub(super) async fn run(mirror: Arc<Mirror>) {
    let mut roles = mirror.services.roles.subscribe();
    let shared = Arc::new(MirrorFetchers::new(mirror.clone(), mirror.services.broker.clone()));
    let (mut source, mut fetchers) = (None, BTreeMap::<i32, (watch::Sender<_>, JoinSet<()>)>::new());
    loop {
        roles.mark_unchanged();
        let led = led_partitions(&mirror);
        let routes = timeout(TIMEOUT, route(&mirror, &led, &mut source)).await;
        match routes.unwrap_or(Err(MirrorError::SilentSource)) {
            Ok(routes) => {
                fetchers.retain(|broker, _| routes.contains_key(broker));
                for (broker, routes) in routes {
                    let (assigned, _) = fetchers.entry(broker).or_insert_with(|| {
                        let ((sender, assigned), mut task) = (watch::channel(vec![]), JoinSet::new());
                        task.spawn(shared.clone().run(broker, assigned));
                        (sender, task)
                    });
                    assigned.send_replace(routes);
                }
            }
            Err(error) => led.iter().for_each(|(it, _)| it.status.lock().fail(error.to_string(), GRACE_TIME)),
        }
        sleep(MIN_INTERVAL).await;
        tokio::select! {
            biased;
            _ = roles.changed() => {}
            () = shared.outdated.notified() => {}
            () = sleep(INTERVAL) => {}
        }
    }
}

impl FetchingMirror for Mirror {
    fn definition(&self) -> Result<Arc<MirrorDefinition>, MirrorFailure> {
        Ok(Mirror::definition(self)?)
    }

    fn connect(&self, known: Option<ClusterClient>) -> BoxFuture<'_, Result<ClusterClient, MirrorFailure>> {
        async { Ok(Mirror::connect(self, known).await?) }.boxed()
    }

    fn edit(&self, edits: Vec<MirrorEdit>) -> BoxFuture<'_, Result<Vec<ItemResult<()>>, MirrorFailure>> {
        async { Ok(Mirror::edit(self, edits).await?) }.boxed()
    }
}

fn led_partitions(mirror: &Mirror) -> Led {
    let (Mirror { services, name, partitions, .. }, image, mut led) = (mirror, mirror.image(), vec![]);
    let mut all = partitions.lock();
    let mut known = std::mem::take(&mut *all);
    for (topic, link) in image.topics.mirrored_by(name).into_iter().filter(|(topic, _)| topic.is_read_only())
    {
        for at in topic.partitions().map(|it| TopicPartition { topic: topic.id, partition: it.index }) {
            let replica = services.broker.replicas.get(at).ok().filter(|it| it.published_offsets().leads);
            let Some(replica) = replica else { continue };
            let copied =
                known.remove(&at).filter(|it| Arc::ptr_eq(&it.replica, &replica)).unwrap_or_else(|| {
                    let (mut status, place) = (CopyStatus::default(), (topic.name.clone(), at.partition));
                    status.complete_until(Wall::from_unix_ms(link.since));
                    Arc::new(CopiedPartition { place, replica, status: Mutex::new(status) })
                });
            all.insert(at, copied.clone());
            led.extend((link.state == MirrorState::Following).then(|| (copied, link.clone())));
        }
    }
    led
}

async fn route(mirror: &Mirror, led: &Led, known: &mut Option<ClusterClient>) -> MirrorResult<Routes> {
    let (definition, mut routes) = (mirror.definition()?, Routes::new());
    if led.is_empty() {
        return Ok(routes);
    }
    let names = BTreeSet::from_iter(led.iter().map(|(partition, _)| partition.place.0.clone()));
    let mut source = mirror.connect(known.take()).await?;
    let topics = source.source_topics(Some(Vec::from_iter(names))).await?;
    check_cluster(&definition, known.insert(source))?;
    for (partition, link) in led {
        let (name, index) = &partition.place;
        let permitted =
            mirror.authorize(&definition.owner, &[Operation::Write], AclResourceType::Topic, name);
        match permitted.and_then(|()| leader(topics.get(name), link, *index)) {
            Ok((broker, leader_epoch)) => {
                let route =
                    SourceRoute { partition: partition.clone(), topic_id: link.source_topic, leader_epoch };
                routes.entry(broker).or_default().push(route);
            }
            Err(error) if topics.get(name).is_some_and(|it| link.is_replaced_by(it.id)) => {
                partition.status.lock().fail(error.to_string(), Duration::ZERO)
            }
            Err(error) => partition.status.lock().fail(error.to_string(), GRACE_TIME),
        }
    }
    Ok(routes)
}

/// The leader of a partition at the source, with its epoch.
pub(super) fn leader(
    topic: Option<&SourceTopic>,
    link: &TopicMirror,
    index: i32,
) -> MirrorResult<(i32, LeaderEpoch)> {
    let topic = topic.ok_or(SourceError::OriginalDeleted)?;
    if let Some(code) = topic.error {
        return Err(source_error(code, "Describe"));
    }
    if link.is_replaced_by(topic.id) {
        return Err(MirrorError::OriginalReplaced);
    }
    let leader = topic.leaders.get(index as usize).ok_or(SourceError::OriginalDeleted)?;
    let (broker, epoch) = leader.ok_or_else(|| MirrorError::OfflineAtSource("it".into()))?;
    // The shorter log of a deposed leader would look like a truncation.
    if epoch.known().is_some() && Some(epoch) < link.partition(index).source_epoch {
        return Err(MirrorError::EpochDecreased);
    }
    Ok((broker, epoch))
}
