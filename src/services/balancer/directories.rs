//! Carries out the balancer's moves between the log directories of this broker.

use crate::services::Services;
use common::seam;
use common::types::{TopicPartition, Uuid};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use storage::dirs::LogDirs;
use tokio::time::sleep;

const RETRY_INTERVAL: Duration = Duration::from_millis(200);

pub async fn move_between_directories(services: Arc<Services>, dirs: Arc<LogDirs>) {
    let (broker, mut images, mut begun) =
        (&services.broker, services.broker.metadata.watch(), BTreeSet::new());
    loop {
        let image = images.borrow_and_update().clone();
        let local =
            image.balancer.moves.iter().filter_map(|(at, running)| Some((*at, running.within_broker()?)));
        let wanted = BTreeSet::from_iter(
            local.filter(|(_, to)| to.broker == broker.id).map(|(at, to)| (at, to.directory)),
        );
        for (at, directory) in &begun - &wanted {
            let assigned = image.topics.partition(at).and_then(|partition| partition.replica_on(broker.id));
            if let Some(assigned) = assigned.filter(|assigned| assigned.directory != directory) {
                redirect(&services, &dirs, at, Some(directory), assigned.directory).await;
            }
            begun.remove(&(at, directory));
        }
        for (at, directory) in &wanted - &begun {
            // The reconciler opens the replica, and applies the throttle.
            if broker.replicas.get(at).is_ok_and(|replica| replica.is_balancer_copy()) {
                redirect(&services, &dirs, at, None, directory).await;
                begun.insert((at, directory));
            }
        }
        if begun != wanted {
            sleep(RETRY_INTERVAL).await;
        } else if images.changed().await.is_err() {
            return;
        }
    }
}

/// Does nothing unless the replica's present destination is the `expected` one: another one is an operator's.
async fn redirect(services: &Services, dirs: &LogDirs, at: TopicPartition, expected: Option<Uuid>, to: Uuid) {
    let table = services.broker.replicas.clone();
    let Some((replica, dir)) = table.get(at).ok().zip(dirs.by_id(to).cloned()) else { return };
    if table.moves().futures().iter().find(|copy| copy.replica.id() == at).map(|copy| copy.dir) != expected {
        return;
    }
    let partition = replica.name();
    if let Err(error) = seam::run_blocking(move || table.moves().ask(&replica, &dir)).await {
        tracing::warn!(%partition, %error, "the balancer cannot move a replica to another log directory");
    }
}
