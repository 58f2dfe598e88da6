//! Warns while dead letters of a queue await a redrive. The share coordinator knows them even without workers.

use crate::services::Services;
use crate::services::share_groups::dead_letters::{count_span, letters_key};
use common::problems::{Problem, abridged, shell_word};
use common::types::{ErrorCode, GivenUpRange, Offset, SharePartitionKey, TopicPartition, counted};
use metadata::MetadataImage;
use metadata::image::ConfigResource;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use storage::sync::Mutex;
use tokio::time::sleep_until;

const INTERVAL: Duration = Duration::from_secs(5);
/// The time between two looks at the queues that retain records.
const RECOVERY_INTERVAL: Duration = Duration::from_secs(15);

/// A span that was cut, with its share partition and the log start offset of its dead letters.
type CutSpan = (SharePartitionKey, GivenUpRange, Offset);

/// The dead letters of a partition that await a redrive.
#[derive(Clone, Copy)]
struct LetterCount {
    records: i64,
    /// There may be more.
    is_partial: bool,
}

/// Runs until the broker stops.
pub async fn count_dead_letters(services: Arc<Services>) {
    let mut cut_spans = vec![];
    loop {
        sleep_until(services.broker.clock.next_tick(INTERVAL)).await;
        // While a shard is loading, the last known counts stand.
        if let Ok(counts) = awaiting_redrive(&services, &mut cut_spans).await {
            *services.queues.dead_letters.lock() = warnings(&services, counts);
        }
    }
}

/// Lets queues release the records of merged ranges, even without workers. Runs until the broker stops.
pub async fn recover_merged_ranges(services: Arc<Services>) {
    let mut tried = BTreeSet::new();
    loop {
        sleep_until(services.broker.clock.next_tick(RECOVERY_INTERVAL)).await;
        let (image, tried_before) = (services.broker.metadata.image(), std::mem::take(&mut tried));
        for queue in services.queues.observe() {
            if let Some(((offset, group), topic)) = queue.retained.zip(image.topics.by_name(&queue.topic))
                && let at = (TopicPartition { topic: topic.id, partition: queue.partition })
                && let Ok(replica) = services.broker.replicas.get(at)
            {
                // An attempt can read all dead letters, so it is not repeated while its outcome would be the same.
                let epoch = image.topics.partition(at).map(|it| it.leader_epoch);
                let settings = image.configs.of(&ConfigResource::group(&group)).cloned();
                let attempt = (at, epoch, offset, group.clone(), settings);
                if tried_before.contains(&attempt)
                    || services.share_leader.recover_merged(&group, replica).await
                {
                    tried.insert(attempt);
                }
            }
        }
    }
}

/// Leaves out the dead letters that are deleted. The coordinator learns of those only with the next dead letter.
/// `cut_spans` keeps their numbers of records, so that the dead letters of each are read once.
async fn awaiting_redrive(
    services: &Services,
    cut_spans: &mut Vec<(CutSpan, i64)>,
) -> Result<Vec<(SharePartitionKey, LetterCount)>, ErrorCode> {
    let used = Mutex::new(BTreeSet::new());
    let note_use = |at| {
        used.lock().insert(at);
        0
    };
    let mut found = services.share_coordinator.dead_lettered(note_use).await?;
    let (used, mut starts) = (std::mem::take(&mut *used.lock()), BTreeMap::new());
    for at in used {
        starts.insert(at, letters_start(services, at).await);
    }
    let start_of = |at| starts.get(&at).copied().unwrap_or(0);
    if starts.values().any(|start| *start > 0) {
        found = services.share_coordinator.dead_lettered(start_of).await?;
    }
    found.retain(|(key, _)| reported_queue(&services.broker.metadata.image(), key).is_some());
    let (known, mut counts) = (std::mem::take(cut_spans), vec![]);
    for (key, awaiting) in found {
        let mut count = LetterCount { records: awaiting.records, is_partial: awaiting.has_merged };
        for range in awaiting.cut_spans {
            let span = (key.clone(), range, range.letters().map_or(0, |letters| start_of(letters.at)));
            let records = match known.iter().find(|(known, _)| *known == span) {
                Some((_, records)) => Some(*records),
                None => count_span(&services.share_state, &key, range).await,
            };
            count.records += records.unwrap_or(0);
            count.is_partial |= records.is_none();
            cut_spans.extend(records.map(|records| (span, records)));
        }
        counts.extend((count.records > 0).then_some((key, count)));
    }
    Ok(counts)
}

/// The offset below which a partition of a dead-letter topic is known to be deleted.
pub async fn letters_start(services: &Services, at: TopicPartition) -> Offset {
    let assumed = if services.broker.metadata.image().topics.is_kept(at.topic) { 0 } else { Offset::MAX };
    services.share_state.bounds(letters_key(at), None).await.map_or(assumed, |(start, _)| start)
}

/// The name of the share partition's topic, if it is a queue of the group. The source of a mirror reports its own.
/// A dead-letter queue has workers and a lag of its own.
fn reported_queue<'a>(image: &'a MetadataImage, key: &SharePartitionKey) -> Option<&'a str> {
    let topic = image.topics.by_id(key.partition.topic).filter(|topic| !topic.is_read_only())?;
    let configs = &image.configs;
    (configs.is_queue_of(&topic.name, &key.group) && !configs.has_dead_letter_queue(&key.group))
        .then_some(&*topic.name)
}

/// One warning for each group and queue.
fn warnings(services: &Services, counts: Vec<(SharePartitionKey, LetterCount)>) -> Vec<Problem> {
    let image = services.broker.metadata.image();
    let mut queues = BTreeMap::<_, BTreeMap<i32, LetterCount>>::new();
    for (key, count) in counts {
        if let Some(topic) = reported_queue(&image, &key) {
            queues.entry((key.group, topic)).or_default().insert(key.partition.partition, count);
        }
    }
    queues.iter().map(|((group, topic), counts)| warning(group, topic, counts)).collect()
}

fn warning(group: &str, topic: &str, counts: &BTreeMap<i32, LetterCount>) -> Problem {
    let partitions = abridged(&Vec::from_iter(counts.keys().map(|index| format!("{topic}-{index}"))));
    let records: i64 = counts.values().map(|count| count.records).sum();
    let letters = counted(records, "dead letter that awaits|dead letters that await");
    let bound = if counts.values().any(|count| count.is_partial) { "at least " } else { "" };
    let problem = Problem::new(
        format!("share group {group} has {bound}{letters} a redrive, from {partitions}"),
        "these jobs have failed or expired, and are not processed",
        format!(
            "`drave group dead-letters {0}` shows why; then run `drave group redrive {0}` or `drave group discard {0}`",
            shell_word(group)
        ),
    );
    problem.group(group).topic(topic).warning()
}
