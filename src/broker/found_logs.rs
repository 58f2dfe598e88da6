//! Has the controller correct the metadata where it differs from the disks of this starting broker.

use super::error::BrokerError;
use super::registration::submit_until_decided;
use common::types::{BrokerEpoch, BrokerId, ErrorCode};
use futures_util::future::join_all;
use metadata::Metadata;
use metadata::controller::{AssignDirectory, ConfirmReleases, Released, ReportLostTails};
use replication::partition::reconcile::{Adoption, Reconciler, adoptions, unexpected_logs};

/// The commands that wait for the controller at the same time.
const MAX_IN_FLIGHT: usize = 256;

/// Before the registration: shows outdated metadata where partitions have moved since.
pub async fn report(reconciler: &Reconciler, metadata: &Metadata) -> Result<(), BrokerError> {
    let Some(report) = unexpected_logs(reconciler, &metadata.image()) else { return Ok(()) };
    submit_until_decided(metadata, report).await.map_err(BrokerError::Refused)
}

/// After the registration: adopts the logs that were moved between log directories. They may be older copies, so they
/// count as restored. After a crash, the next start repeats the steps that are left.
pub async fn adopt(
    reconciler: &mut Reconciler,
    metadata: &Metadata,
    broker: BrokerId,
    broker_epoch: BrokerEpoch,
) -> Result<(), BrokerError> {
    for batch in adoptions(reconciler, &metadata.image())?.chunks(MAX_IN_FLIGHT) {
        let partitions = batch.iter().map(|log| log.at).collect();
        let restored = ReportLostTails { broker, broker_epoch, partitions };
        submit_until_decided(metadata, restored).await.map_err(BrokerError::Refused)?;
        let assigned = join_all(batch.iter().map(|log| assign(metadata, broker, broker_epoch, *log))).await;
        assigned.into_iter().collect::<Result<(), _>>().map_err(BrokerError::Refused)?;
        // The former directory has no log now. One that turns up there is not to be deleted.
        let released = |log: &Adoption| Released {
            topic: log.at.topic,
            partition: log.at.partition,
            directory: log.from,
        };
        let confirmed =
            ConfirmReleases { broker, broker_epoch, replicas: batch.iter().map(released).collect() };
        submit_until_decided(metadata, confirmed).await.map_err(BrokerError::Refused)?;
    }
    Ok(())
}

async fn assign(
    metadata: &Metadata,
    broker: BrokerId,
    broker_epoch: BrokerEpoch,
    Adoption { at, to: directory, .. }: Adoption,
) -> Result<(), ErrorCode> {
    while let Some(partition_epoch) = metadata.image().topics.partition(at).map(|it| it.partition_epoch) {
        let (topic, partition) = (at.topic, at.partition);
        let command = AssignDirectory { broker, broker_epoch, topic, partition, partition_epoch, directory };
        // After other errors, the replica or its topic is gone.
        if submit_until_decided(metadata, command).await? != Err(ErrorCode::InvalidUpdateVersion) {
            break;
        }
    }
    Ok(())
}
