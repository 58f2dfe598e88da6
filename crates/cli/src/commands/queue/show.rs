//! `drave queue show`

use super::activity::{GroupInQueue, QueueActivity};
use super::retries::QueueRetries;
use crate::operations::groups::given_up::awaiting_redrive;
use crate::operations::topics::records_before;
use crate::terminal::duration::duration_text;
use crate::terminal::error::CommandError;
use crate::terminal::output::Table;
use crate::terminal::screen::Screen;
use client::{ClientError, ClusterClient, ConfigOwner, OffsetAt, PlannedResource, QueueInventory};
use common::types::counted;
use config::{GroupSetting, ORDER_BY_KEY, SHARE_ORDER, is_fifo};
use std::collections::BTreeMap;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PartKind {
    Topic,
    Group,
    Schedule,
    DeadLetters,
}

/// A topic or a group of a queue.
pub(super) struct PartRow {
    pub kind: PartKind,
    pub name: String,
    /// The stored records, the lag or the pending records. `None` if the number is unknown.
    pub jobs: Option<i64>,
    pub details: Vec<String>,
}

impl PartKind {
    pub fn name(self) -> &'static str {
        match self {
            PartKind::Topic => "topic",
            PartKind::Group => "group",
            PartKind::Schedule => "schedule",
            PartKind::DeadLetters => "dead letters",
        }
    }
}

pub(super) async fn show(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    queue: &str,
) -> Result<(), CommandError> {
    let inventory = inventory_with(cluster, queue).await?;
    let mut table = Table::new(&["part", "name", "jobs", "details"]);
    for PartRow { kind, name, jobs, details } in rows(cluster, &inventory, queue).await? {
        table.push([kind.name().into(), name.into(), jobs.into(), details.join(", ").into()]);
    }
    screen.show(table)?;
    if inventory.gap.is_some() {
        screen.tell("Topics and groups whose settings you may not describe are omitted.".into())?;
    }
    Ok(())
}

/// Fails unless the topic is a queue.
pub(super) async fn inventory_with(
    cluster: &mut ClusterClient,
    queue: &str,
) -> Result<QueueInventory, CommandError> {
    // This request has the error for a topic that is missing or forbidden.
    cluster.configs(ConfigOwner::Topic, &[queue.to_owned()]).await?;
    let inventory = QueueInventory::read(&mut cluster.optional()).await?;
    if inventory.groups_of(queue).is_empty() {
        return Err(CommandError::NotFound(format!(
            "topic {queue} is not a queue: drave queue list shows the queues"
        )));
    }
    Ok(inventory)
}

pub(super) async fn rows(
    cluster: &mut ClusterClient,
    inventory: &QueueInventory,
    queue: &str,
) -> Result<Vec<PartRow>, CommandError> {
    let activity = QueueActivity::read(cluster).await;
    let (partitions, jobs) = size_of(cluster, queue).await?;
    let sources = inventory.redrive_sources(queue).into_iter().map(|it| format!("dead-letter queue of {it}"));
    let is_fifo = inventory.topics.get(queue).is_some_and(|own| is_fifo(own));
    let fifo = if is_fifo { Some(fifo_details(cluster, queue).await) } else { None };
    let details = [counted(partitions, "partition")].into_iter().chain(fifo).chain(sources).collect();
    let mut rows = vec![PartRow { kind: PartKind::Topic, name: queue.to_owned(), jobs, details }];
    let groups = Vec::from_iter(inventory.groups_of(queue).into_iter().map(str::to_owned));
    for mut row in group_rows(cluster, &activity, queue, groups).await? {
        if inventory.is_further_sqs_queue(queue, &row.name) {
            row.details.push(format!("SQS queue {}", row.name));
        }
        rows.push(row);
    }
    for name in inventory.schedules_of(queue) {
        let jobs = activity.pending.get(name).map(|pending| *pending as i64);
        rows.push(PartRow {
            kind: PartKind::Schedule,
            name: name.to_owned(),
            jobs,
            details: vec!["delayed jobs".into()],
        });
    }
    let dead_letters = inventory.dead_letter_topics_of(queue);
    let writers =
        Vec::from_iter(dead_letters.iter().flat_map(|name| inventory.writers_of(name)).map(str::to_owned));
    let awaiting = awaiting_redrive(cluster, &writers).await;
    let size = async |lane: &mut ClusterClient, name: String| size_of(lane, &name).await;
    let sizes = cluster.in_lanes(dead_letters.iter().map(|name| name.to_string()).collect(), size).await?;
    for (name, (_, jobs)) in dead_letters.into_iter().zip(sizes) {
        let detail = if inventory.redrive_sources(name).contains(&queue) {
            "the queue that the RedrivePolicy names".to_owned()
        } else {
            let awaiting: i64 = inventory.writers_of(name).filter_map(|group| awaiting.get(group)).sum();
            format!("{awaiting} not yet redriven")
        };
        rows.push(PartRow {
            kind: PartKind::DeadLetters,
            name: name.to_owned(),
            jobs,
            details: vec![detail],
        });
    }
    Ok(rows)
}

/// The counts are unknown while the partition is offline.
async fn fifo_details(cluster: &mut ClusterClient, queue: &str) -> String {
    let counts = async {
        let topic = cluster.topics(&[queue.to_owned()]).await.ok()?.pop()?;
        cluster.fifo_counts(&topic.leaders().ok()?).await.ok()?
    };
    counts.await.map_or("FIFO".into(), |(ids, duplicates)| {
        format!("FIFO, {}, {} dropped", counted(ids, "deduplication id"), counted(duplicates, "duplicate"))
    })
}

/// The numbers of partitions and of records. The second is unknown while a partition is offline.
async fn size_of(cluster: &mut ClusterClient, topic: &str) -> Result<(usize, Option<i64>), CommandError> {
    let Some(topic) = cluster.topics(&[topic.to_owned()]).await?.pop() else { return Ok((0, None)) };
    let records = async { records_before(cluster, &topic.leaders()?, OffsetAt::End).await };
    Ok((topic.partitions.len(), records.await.ok()))
}

async fn group_rows(
    cluster: &mut ClusterClient,
    activity: &QueueActivity,
    queue: &str,
    groups: Vec<String>,
) -> Result<Vec<PartRow>, ClientError> {
    // A user who may describe a group need not be allowed to read its settings.
    let settings = cluster.optional().each_config(ConfigOwner::Group, &groups).await.unwrap_or_default();
    let mut settings = BTreeMap::from_iter(settings);
    let pairs = Vec::from_iter(groups.into_iter().map(|group| (queue.to_owned(), group)));
    let states = GroupInQueue::read(cluster, activity, &pairs).await?;
    let row = |pair @ (_, group): &(String, String)| {
        let configs = settings.remove(group).and_then(Result::ok);
        let settings = configs.map(|configs| PlannedResource::of(ConfigOwner::Group, group.clone(), configs));
        group_row(group, states.get(pair), settings)
    };
    Ok(pairs.iter().map(row).collect())
}

fn group_row(group: &str, state: Option<&GroupInQueue>, settings: Option<PlannedResource>) -> PartRow {
    let mut row = PartRow { kind: PartKind::Group, name: group.to_owned(), jobs: None, details: vec![] };
    let Some(state) = state else {
        row.details.push("see drave group show".into());
        return row;
    };
    row.jobs = state.lag;
    let through_sqs =
        if state.sqs_workers > 0 { format!(" ({} through SQS)", state.sqs_workers) } else { String::new() };
    row.details.push(counted(state.members + state.sqs_workers, "worker") + &through_sqs);
    if let Some(settings) = settings {
        let ttl = settings.own(GroupSetting::SHARE_TTL_MS.name).and_then(|ms| ms.parse().ok());
        row.details.push(QueueRetries::of(&settings).brief());
        row.details.extend(ttl.map(|ms| format!("TTL {}", duration_text(ms))));
        row.details
            .extend((settings.own(SHARE_ORDER) == Some(ORDER_BY_KEY)).then(|| "ordered by key".into()));
    }
    row
}
