//! `drave topic waiting` and `drave topic set-aside`: the records of a schedule topic that are not delivered yet.

mod set_aside;

pub(crate) use set_aside::SetAsideArgs;

use crate::operations::partitions::{PartitionChoice, leaders};
use crate::operations::schedules::{PendingRecords, ScheduleRole, schedule_role};
use crate::terminal::error::CommandError;
use crate::terminal::output::Table;
use crate::terminal::screen::Screen;
use client::{ClusterClient, NamedPartition};
use schedule::{DueRecord, SetAsideRecord};

/// Shows the pending and set-aside records, in the order of their due times.
pub async fn waiting(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    topic: &str,
) -> Result<(), CommandError> {
    let partitions = schedule_partitions(cluster, topic).await?;
    let read = async |lane: &mut ClusterClient, partition: (NamedPartition, i32)| {
        let (mut pending, mut found) = (PendingRecords::find(lane, &partition).await?, vec![]);
        while let Some(records) = pending.next(lane).await? {
            for (at, record) in records {
                let aside = SetAsideRecord::of(at.due, &record);
                let is_aside = aside.is_some();
                let (at, record) = aside.map_or((at, record), |aside| (aside.at, aside.record));
                found.push((at, partition.0.1, text(record.key.as_deref()), is_aside));
            }
        }
        Ok::<_, CommandError>(found)
    };
    let mut found = Vec::from_iter(cluster.in_lanes(partitions, read).await?.into_iter().flatten());
    found.sort();
    let set_aside = found.iter().filter(|(.., is_aside)| *is_aside).count();
    let mut table = Table::new(&["due", "partition", "offset", "key"]);
    for (DueRecord { due, offset }, partition, key, _) in found {
        table.push([due.into(), partition.into(), offset.into(), key.into()]);
    }
    screen.show(table)?;
    if set_aside > 0 {
        screen.warn(format!(
            "the target has rejected {set_aside} of these records: see drave topic set-aside {topic}"
        ))?;
    }
    Ok(())
}

/// The partitions of a schedule topic, with their leaders.
async fn schedule_partitions(
    cluster: &mut ClusterClient,
    topic: &str,
) -> Result<Vec<(NamedPartition, i32)>, CommandError> {
    let partitions = leaders(cluster, &[PartitionChoice::whole(topic)]).await?;
    if schedule_role(cluster, &partitions).await? == ScheduleRole::None {
        return Err(CommandError::Refused(format!(
            "topic {topic} is not a schedule: drave.schedule.target is not set"
        )));
    }
    Ok(partitions)
}

fn text(bytes: Option<&[u8]>) -> Option<String> {
    bytes.map(|bytes| String::from_utf8_lossy(bytes).into_owned())
}
