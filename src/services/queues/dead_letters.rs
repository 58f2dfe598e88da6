//! Warns while dead letters of a queue await a redrive. The share coordinator knows them even without workers.

use crate::services::Services;
use common::problems::{Problem, abridged, shell_word};
use common::types::{ErrorCode, Offset, SharePartitionKey, TopicPartition, counted};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use storage::sync::Mutex;
use tokio::time::sleep_until;

const INTERVAL: Duration = Duration::from_secs(5);

/// Runs until the broker stops.
pub async fn count_dead_letters(services: Arc<Services>) {
    loop {
        sleep_until(services.broker.clock.next_tick(INTERVAL)).await;
        // While a shard is loading, the last known counts stand.
        if let Ok(counts) = awaiting_redrive(&services).await {
            *services.queues.dead_letters.lock() = warnings(&services, counts);
        }
    }
}

/// Leaves out the dead letters that are deleted. The coordinator learns of those only with the next dead letter.
async fn awaiting_redrive(services: &Services) -> Result<Vec<(SharePartitionKey, i64)>, ErrorCode> {
    let used = Mutex::new(BTreeSet::new());
    let note_use = |at| {
        used.lock().insert(at);
        0
    };
    let counts = services.share_coordinator.awaiting_redrive(note_use).await?;
    let (used, mut starts) = (std::mem::take(&mut *used.lock()), BTreeMap::new());
    for at in used {
        starts.insert(at, letters_start(services, at).await);
    }
    if starts.values().all(|start| *start == 0) {
        return Ok(counts);
    }
    services.share_coordinator.awaiting_redrive(|at| starts.get(&at).copied().unwrap_or(0)).await
}

/// The offset below which a partition of a dead-letter topic is known to be deleted.
pub async fn letters_start(services: &Services, at: TopicPartition) -> Offset {
    let assumed = if services.broker.metadata.image().topics.is_kept(at.topic) { 0 } else { Offset::MAX };
    let key = SharePartitionKey { group: String::new(), partition: at };
    services.share_state.bounds(key, None).await.map_or(assumed, |(start, _)| start)
}

/// One warning for each group and queue.
fn warnings(services: &Services, counts: Vec<(SharePartitionKey, i64)>) -> Vec<Problem> {
    let image = services.broker.metadata.image();
    let mut queues = BTreeMap::<_, BTreeMap<i32, i64>>::new();
    for (SharePartitionKey { group, partition: at }, count) in counts {
        // The source of a mirror reports its own.
        if let Some(topic) = image.topics.by_id(at.topic).filter(|topic| !topic.is_read_only())
            && image.configs.is_queue_of(&topic.name, &group)
        {
            queues.entry((group, &topic.name)).or_default().insert(at.partition, count);
        }
    }
    queues.iter().map(|((group, topic), counts)| warning(group, topic, counts)).collect()
}

fn warning(group: &str, topic: &str, counts: &BTreeMap<i32, i64>) -> Problem {
    let partitions = abridged(&Vec::from_iter(counts.keys().map(|index| format!("{topic}-{index}"))));
    let letters = counted(counts.values().sum::<i64>(), "dead letter that awaits|dead letters that await");
    let problem = Problem::new(
        format!("share group {group} has {letters} a redrive, from {partitions}"),
        "these jobs have failed or expired, and are not processed",
        format!(
            "`drave group dead-letters {0}` shows why; then run `drave group redrive {0}` or `drave group discard {0}`",
            shell_word(group)
        ),
    );
    problem.group(group).topic(topic).warning()
}
