//! Tells this broker's replicas how far their tables have got, so that retention and compaction can follow.

use super::{BrokerStep, TableServices};
use crate::iceberg::TablePosition;
use crate::jobs::{JobKey, committer_of};
use common::types::{BrokerId, Uuid};
use futures_util::future::join_all;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

const INTERVAL: Duration = Duration::from_secs(2);

/// Never returns.
pub(crate) async fn release_logs(tables: &Arc<TableServices>) {
    let (broker, mut known) = (&tables.broker, BTreeMap::<Uuid, Uuid>::new());
    let mut images = broker.metadata.watch();
    loop {
        // An error means that the node is stopping.
        let _ = images.wait_for(|image| image.table_topics().next().is_some()).await;
        let image = broker.metadata.image();
        let current = image.tables.values().filter(|table| !table.is_dropped);
        let current = BTreeMap::from_iter(current.map(|table| (table.topic, table.id)));
        let dropped = known.iter().filter(|(topic, table)| current.get(topic) != Some(table));
        for replicas in dropped.filter_map(|(topic, _)| broker.replicas.of_topic(*topic)) {
            replicas.iter().for_each(|replica| replica.table().set_committed(None));
        }
        known = current;
        let mut by_committer = BTreeMap::<_, Vec<_>>::new();
        for topic in image.table_topics() {
            let Some(replicas) = broker.replicas.of_topic(topic.id) else { continue };
            if replicas.iter().any(|it| it.table().first_needed() < it.published_offsets().last_stable)
                && let Some((table, committer)) = known.get(&topic.id).zip(committer_of(&image, topic.id))
            {
                by_committer.entry(committer).or_default().push((topic.id, *table));
            }
        }
        join_all(by_committer.into_iter().map(|(committer, held)| follow(tables, committer, held))).await;
        sleep(INTERVAL).await;
    }
}

/// `held` has the ids of topics and of their tables. After a failure, the replicas keep more than they need.
async fn follow(tables: &Arc<TableServices>, committer: BrokerId, held: Vec<(Uuid, Uuid)>) {
    let step = BrokerStep::Positions(held.iter().map(|(_, table)| *table).collect());
    let found: Vec<Vec<TablePosition>> = tables.ask(committer, step, INTERVAL).await.unwrap_or_default();
    for ((topic, _), positions) in held.into_iter().zip(found) {
        let Some(replicas) = tables.broker.replicas.of_topic(topic) else { continue };
        for replica in replicas.iter() {
            if let Some(TablePosition(end, epoch)) = positions.get(replica.id().partition as usize) {
                replica.table().set_committed(Some((*end, *epoch)));
            }
        }
    }
}

/// The committed positions by partition. They are empty for a table that this broker has not loaded.
pub(super) fn positions(tables: &TableServices, ids: &[Uuid]) -> Vec<Vec<TablePosition>> {
    let of = |id: &Uuid| Some(tables.jobs.get(JobKey::Keep(*id))?.version()?.progress.positions().to_vec());
    ids.iter().map(|id| of(id).unwrap_or_default()).collect()
}
