//! The disk space of each broker, and the size and traffic of its replicas. Brokers exchange them as JSON.

use crate::services::Services;
use common::types::{BrokerId, Offset, TopicPartition, Uuid};
use futures_util::future::join_all;
use host::private_call::PrivateCall;
use metadata::MetadataImage;
use metadata::image::ReplicaPlacement;
use peer::LeaderRoute;
use placement::DiskSpace;
use replication::partition::replica::Replica;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use storage::dirs::LogDirs;
use transport::wire::tagged;

pub const LOAD_CALL: PrivateCall<LoadRequest, BrokerLoad> = PrivateCall::new(tagged::BROKER_LOAD);
const TIMEOUT: Duration = Duration::from_secs(5);

/// The partitions to measure. `None` for all.
pub type LoadRequest = Option<Vec<TopicPartition>>;

#[derive(Default)]
pub(super) struct ClusterLoad(pub BTreeMap<BrokerId, BrokerLoad>);

#[derive(Serialize, Deserialize)]
pub struct BrokerLoad {
    /// Only those that are online.
    pub(super) directories: Vec<DirectoryLoad>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct DirectoryLoad {
    pub id: Uuid,
    pub path: String,
    pub space: DiskSpace,
    pub replicas: Vec<ReplicaLoad>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct ReplicaLoad {
    pub at: TopicPartition,
    pub bytes: u64,
    pub end: Offset,
    pub rates: [u64; 2],
    /// 1 unless it is set: the default never exceeds the replicas.
    pub min_insync: usize,
    /// It is damaged, or a future replica.
    pub is_unsettled: bool,
}

impl BrokerLoad {
    pub fn measure(services: &Services, dirs: &LogDirs, only: &LoadRequest) -> BrokerLoad {
        let (table, window) = (&services.broker.replicas, services.activity.lock().traffic_window);
        let replicas = only
            .as_ref()
            .map_or_else(|| table.all(), |some| some.iter().flat_map(|at| table.get(*at)).collect());
        let load = |replica: &Replica| ReplicaLoad {
            at: replica.id(),
            bytes: replica.size(),
            end: replica.published_offsets().log_end,
            rates: replica.traffic().rates(window),
            min_insync: replica.min_insync().for_replicas(1),
            is_unsettled: !replica.damaged_ranges().is_empty(),
        };
        let futures = table.moves().futures().into_iter().map(|copy| {
            (
                copy.dir,
                ReplicaLoad {
                    bytes: copy.size,
                    end: 0,
                    rates: [0; 2],
                    is_unsettled: true,
                    ..load(&copy.replica)
                },
            )
        });
        let mut by_directory = BTreeMap::<_, Vec<_>>::new();
        for (directory, load) in
            replicas.iter().map(|replica| (replica.dir().id(), load(replica))).chain(futures)
        {
            by_directory.entry(directory).or_default().push(load);
        }
        let directories = dirs.all().iter().filter(|dir| dir.is_online()).map(|dir| DirectoryLoad {
            id: dir.id(),
            path: dir.path().display().to_string(),
            space: dir.space().measured().map_or_else(DiskSpace::default, |found| DiskSpace {
                total: found.volume.total,
                free: found.volume.free.saturating_sub(found.min_free),
            }),
            replicas: by_directory.remove(&dir.id()).unwrap_or_default(),
        });
        BrokerLoad { directories: directories.collect() }
    }
}

impl ClusterLoad {
    /// Omits the brokers that do not respond.
    pub async fn gather(services: &Services, dirs: &LogDirs, only: &LoadRequest) -> ClusterLoad {
        let ask = |id: BrokerId| async move {
            let load = match services
                .leaders
                .route(|image: &MetadataImage| image.brokers.is_alive(id).then_some(id))?
            {
                LeaderRoute::Local => BrokerLoad::measure(services, dirs, only),
                LeaderRoute::Remote(broker) => LOAD_CALL.send(&broker, only, TIMEOUT).await.ok()?.ok()?,
            };
            Some((id, load))
        };
        let brokers =
            Vec::from_iter(services.broker.metadata.image().brokers.alive().map(|broker| broker.id));
        ClusterLoad(join_all(brokers.into_iter().map(ask)).await.into_iter().flatten().collect())
    }

    pub fn directories(&self, broker: BrokerId) -> &[DirectoryLoad] {
        self.0.get(&broker).map_or(&[], |load| &load.directories)
    }

    pub fn directory(&self, place: ReplicaPlacement) -> Option<&DirectoryLoad> {
        self.directories(place.broker).iter().find(|directory| directory.id == place.directory)
    }

    pub fn replica(&self, at: TopicPartition, place: ReplicaPlacement) -> Option<&ReplicaLoad> {
        self.directory(place)?.replicas.iter().find(|replica| replica.at == at)
    }
}
