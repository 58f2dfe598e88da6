//! FIFO queues on their leader: loads their deduplication ids, and reports them.

use super::{RESPONSE_TIMEOUT, led_queues};
use crate::services::Services;
use bytes::Bytes;
use common::problems::Problem;
use common::types::{ErrorCode, Offset};
use replication::partition::features::{FifoCounts, FifoIdBudget, load_fifo_ids};
use replication::partition::replica::{AppendOutcome, AppendRejected, Replica, UnsentAppends};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// The time for which a refused sender is reported.
const THROTTLE_MEMORY: Duration = Duration::from_mins(1);

/// A FIFO queue on its leader, at one moment.
#[derive(Clone, Debug)]
pub(crate) struct ObservedFifo {
    pub topic: Arc<str>,
    pub counts: FifoCounts,
}

impl ObservedFifo {
    pub(super) fn throttling(&self) -> Option<Problem> {
        let (topic, (_, limit)) = (&self.topic, self.counts.throttled?);
        let remedy = if limit == "drave.fifo.broker.max.ids" {
            format!("raise {limit} on the brokers, and restart them")
        } else {
            format!("raise the limit: `drave topic set {topic} {limit}={}`", 2 * self.counts.ids.max(10))
        };
        let problem = Problem::new(
            format!("the deduplication ids of FIFO queue {topic} have reached {limit}"),
            "its senders are throttled until earlier ids expire",
            remedy,
        );
        Some(problem.topic(topic))
    }
}

pub(super) fn observe(services: &Services) -> Vec<ObservedFifo> {
    let now = services.broker.clock.mono();
    let observed = |replica: Arc<Replica>| {
        let mut counts = replica.fifo().counts()?;
        counts.throttled.take_if(|(at, _)| now.since(*at) >= THROTTLE_MEMORY);
        Some(ObservedFifo { topic: replica.topic().clone(), counts })
    };
    led_queues(services).into_iter().filter_map(observed).collect()
}

/// Like [`Replica::append_deduplicated`], but loads the ids and the schemas that the batch needs.
pub(crate) async fn append_deduplicated(
    services: &Services,
    replica: &Arc<Replica>,
    batch: &Bytes,
) -> Result<AppendOutcome, AppendRejected> {
    load(services, replica).await?;
    // A new leader counts the finished records too, until their groups respond. The listener waits after this error.
    if replica.queue().backlog().epoch != replica.published_offsets().leader_epoch
        && replica.queue().is_full()
    {
        return Err(ErrorCode::CoordinatorLoadInProgress.into());
    }
    // A load can take seconds, which must not shorten the five minutes.
    let now = services.broker.clock.now();
    match replica.append_deduplicated(batch, now, &mut UnsentAppends::default()) {
        Err(rejected) if rejected.needs_schemas() => services.schemas.update_accepted(replica).await,
        result => return result,
    }
    replica.append_deduplicated(batch, now, &mut UnsentAppends::default())
}

/// The offset from which a queue must keep even its finished records, because their ids still count.
pub(super) async fn needed_from(services: &Services, replica: &Arc<Replica>) -> Offset {
    if replica.fifo().is_enabled() {
        // A failure postpones the deletion.
        let _ = timeout(RESPONSE_TIMEOUT, load(services, replica)).await;
    }
    replica.fifo().needed_from(services.broker.clock.mono())
}

async fn load(services: &Services, replica: &Arc<Replica>) -> Result<(), ErrorCode> {
    if replica.fifo().is_loaded() {
        return Ok(());
    }
    if replica.is_read_only() {
        return Err(ErrorCode::PolicyViolation);
    }
    let budget = || Arc::new(FifoIdBudget::new(max_ids(&services.broker.config, config::available_memory())));
    load_fifo_ids(replica, services.queues.fifo_ids.get_or_init(budget), services.broker.clock.now()).await
}

/// Fits the default into a quarter of the broker's `memory`, at up to 120 bytes per id.
fn max_ids(config: &config::BrokerConfig, memory: usize) -> usize {
    let limit = config.topics.max_fifo_ids;
    if config.is_set("drave.fifo.broker.max.ids") { limit } else { limit.min(memory / 4 / 120) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_limit_of_ids_follows_a_small_memory_limit() {
        let limits = [256 << 20, 4 << 30].map(|memory| max_ids(&config::BrokerConfig::default(), memory));
        assert_eq!(limits, [559_240, 4_000_000]);
    }
}
