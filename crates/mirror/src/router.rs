//! Assigns the mirrored partitions that this broker leads to fetchers, by their leaders at the source.

use super::status::{CopiedPartition, CopyStatus, GRACE_TIME};
use super::{Mirror, MirrorError, MirrorResult, check_cluster, fetcher, source_error};
use client::{ClusterClient, SourceTopic};
use common::btree::btree_set;
use common::mirror::{MirrorState, TopicMirror};
use common::quota::Throttle;
use common::seam;
use common::types::{LeaderEpoch, TopicPartition, Uuid, Wall};
use metadata::change::{AclResourceType, Operation};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use storage::sync::Mutex;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

const INTERVAL: Duration = Duration::from_secs(2);
const MIN_INTERVAL: Duration = Duration::from_millis(200);
/// Long enough to try further bootstrap servers after one that hangs.
const TIMEOUT: Duration = Duration::from_secs(25);

#[derive(Clone)]
pub(super) struct SourceRoute {
    pub partition: Arc<CopiedPartition>,
    pub topic_id: Uuid,
    pub leader_epoch: LeaderEpoch,
}

/// Shared by the fetchers of a mirror.
pub(super) struct MirrorRouter {
    pub mirror: Arc<Mirror>,
    pub throttle: Throttle,
    /// A fetch has failed.
    pub outdated: Notify,
}

type Led = Vec<(Arc<CopiedPartition>, Arc<TopicMirror>)>;
type Routes = BTreeMap<i32, Vec<SourceRoute>>;

pub(super) async fn run(mirror: Arc<Mirror>) {
    let mut roles = mirror.services.roles.subscribe();
    let router = Arc::new(MirrorRouter { mirror, throttle: Throttle::default(), outdated: Notify::new() });
    let (mut source, mut fetchers) = (None, BTreeMap::<i32, (watch::Sender<_>, JoinSet<()>)>::new());
    loop {
        roles.mark_unchanged();
        let led = router.led();
        let routes = timeout(TIMEOUT, router.route(&led, &mut source)).await;
        match routes.unwrap_or(Err(MirrorError::SilentSource)) {
            Ok(routes) => {
                fetchers.retain(|broker, _| routes.contains_key(broker));
                for (broker, routes) in routes {
                    let (assigned, _) = fetchers.entry(broker).or_insert_with(|| {
                        let ((sender, assigned), mut task) = (watch::channel(vec![]), JoinSet::new());
                        task.spawn(seam::run_dedicated(
                            "mirror",
                            fetcher::run(router.clone(), broker, assigned),
                        ));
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
            () = router.outdated.notified() => {}
            () = sleep(INTERVAL) => {}
        }
    }
}

impl MirrorRouter {
    fn led(&self) -> Led {
        let (Mirror { services, name, partitions, .. }, image, mut led) =
            (&*self.mirror, self.mirror.image(), vec![]);
        let mut all = partitions.lock();
        let mut known = std::mem::take(&mut *all);
        for (topic, link) in
            image.topics.mirrored_by(name).into_iter().filter(|(topic, _)| topic.is_read_only())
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

    async fn route(&self, led: &Led, known: &mut Option<ClusterClient>) -> MirrorResult<Routes> {
        let (definition, mut routes) = (self.mirror.definition()?, Routes::new());
        if led.is_empty() {
            return Ok(routes);
        }
        let names = btree_set(led.iter().map(|(partition, _)| partition.place.0.clone()));
        let mut source = self.mirror.connect(known.take()).await?;
        let topics = source.source_topics(Some(Vec::from_iter(names))).await?;
        check_cluster(&definition, known.insert(source))?;
        for (partition, link) in led {
            let (name, index) = &partition.place;
            let permitted =
                self.mirror.authorize(&definition.owner, &[Operation::Write], AclResourceType::Topic, name);
            match permitted.and_then(|()| leader(topics.get(name), link, *index)) {
                Ok((broker, leader_epoch)) => {
                    let route = SourceRoute {
                        partition: partition.clone(),
                        topic_id: link.source_topic,
                        leader_epoch,
                    };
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
}

/// The leader of a partition at the source, with its epoch.
pub(super) fn leader(
    topic: Option<&SourceTopic>,
    link: &TopicMirror,
    index: i32,
) -> MirrorResult<(i32, LeaderEpoch)> {
    let topic = topic.ok_or(MirrorError::OriginalDeleted)?;
    if let Some(code) = topic.error {
        return Err(source_error(code, "Describe"));
    }
    if link.is_replaced_by(topic.id) {
        return Err(MirrorError::OriginalReplaced);
    }
    let leader = topic.leaders.get(index as usize).ok_or(MirrorError::OriginalDeleted)?;
    let (broker, epoch) = leader.ok_or_else(|| MirrorError::OfflineAtSource("it".into()))?;
    // The shorter log of a deposed leader would look like a truncation.
    if epoch.known().is_some() && Some(epoch) < link.partition(index).source_epoch {
        return Err(MirrorError::EpochDecreased);
    }
    Ok((broker, epoch))
}
