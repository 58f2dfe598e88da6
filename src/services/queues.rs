//! Queues: topics that keep each record until some groups have finished it, and delete it then.
//!
//! The leader of a partition asks the coordinators for the progress of the groups in `drave.queue.groups`. A group that
//! does not exist has finished nothing. While a queue is full, producers get an error after which they try again.
//!
//! Aborted records and markers do not fill a queue, but they too stay until the groups have passed them: a consumer
//! whose position is deleted applies `auto.offset.reset`, and would skip the records behind them.

mod dead_letters;
mod due_headers;
mod expiry;
pub(crate) mod fifo;
mod mistakes;
mod offsets;

use super::Services;
use common::problems::{Problem, shell_word};
use common::seam;
use common::types::{LeaderEpoch, Offset, QueueProgress, SharePartitionKey, ShareStateSummary, counted};
pub use dead_letters::{count_dead_letters, letters_start, recover_merged_ranges};
pub use expiry::expire_records;
use fifo::ObservedFifo;
use futures_util::future::join_all;
use metadata::controller::SHARE_STATE_TOPIC;
use mistakes::QueueMistakes;
pub(crate) use offsets::is_queue_of;
pub use offsets::{start_in_queue, start_listed_groups};
use replication::partition::deletion::DeletionReason;
use replication::partition::features::FifoIdBudget;
use replication::partition::replica::{BatchSelection, Isolation, QueueBacklog, Replica};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use storage::sync::Mutex;
use tokio::time::{sleep, sleep_until, timeout, timeout_at};

const INTERVAL: Duration = Duration::from_secs(1);
/// The shortest time between two looks at a queue whose producers need room.
const MIN_INTERVAL: Duration = Duration::from_millis(10);
/// The longest wait for a coordinator. The next attempt follows soon.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The partitions whose groups are asked for at the same time.
const CONCURRENT_PARTITIONS: usize = 32;
/// The bytes whose batch headers one read visits.
const SCAN_BYTES: usize = 256 << 10;

/// A partition of a queue on its leader, at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObservedQueue {
    pub topic: Arc<str>,
    pub partition: i32,
    /// The group that has finished the fewest records.
    pub slowest: String,
    /// The records that it has not finished.
    pub unfinished: i64,
    pub is_full: bool,
    /// Settings with which a full queue has room again.
    pub raised_limits: Vec<String>,
    /// The first unfinished record belongs to an open transaction.
    pub awaits_transaction: bool,
    /// The first record whose dead letter does not contain it, and the group that has given it up.
    pub retained: Option<(Offset, String)>,
}

/// The partitions of queues that this broker leads.
#[derive(Default)]
pub struct Queues {
    observed: Mutex<Vec<ObservedQueue>>,
    fifo: Mutex<Vec<ObservedFifo>>,
    fifo_ids: OnceLock<Arc<FifoIdBudget>>,
    mistakes: Mutex<Vec<Problem>>,
    /// Of the queues whose share partitions this broker coordinates, wherever they are led.
    dead_letters: Mutex<Vec<Problem>>,
    /// The groups that a request has started since the last look at the listed groups. They may be deleted by the next.
    started: Mutex<BTreeSet<String>>,
}

impl Queues {
    pub fn observe(&self) -> Vec<ObservedQueue> {
        self.observed.lock().clone()
    }

    pub(crate) fn observe_fifo(&self) -> Vec<ObservedFifo> {
        self.fifo.lock().clone()
    }

    pub fn problems(&self) -> Vec<Problem> {
        let observed = self.observed.lock();
        let problems = observed.iter().flat_map(|queue| [queue.fullness(), queue.retention()]).flatten();
        let problems = problems.chain(self.observe_fifo().into_iter().filter_map(|queue| queue.throttling()));
        problems.chain(self.mistakes.lock().clone()).chain(self.dead_letters.lock().clone()).collect()
    }
}

impl ObservedQueue {
    fn fullness(&self) -> Option<Problem> {
        let ObservedQueue { topic, partition, slowest, unfinished, .. } = self.is_full.then_some(self)?;
        let cause = if self.awaits_transaction {
            "an open transaction blocks the".to_owned()
        } else {
            format!("group {slowest} has")
        };
        let problem = Problem::new(
            format!("queue {topic}-{partition} is full: {cause} {}", counted(unfinished, "unsettled record")),
            "producers are blocked, and fail when their delivery timeout expires",
            format!(
                "start or fix the consumers (see `drave group show {}`), or raise the limit: `drave topic \
                 set {topic} {}`; if the group does not exist, check its name in drave.queue.groups",
                shell_word(slowest),
                self.raised_limits.join(" ")
            ),
        );
        Some(problem.topic(topic).group(slowest))
    }

    fn retention(&self) -> Option<Problem> {
        let (ObservedQueue { topic, partition, .. }, (offset, group)) = (self, self.retained.as_ref()?);
        let problem = Problem::new(
            format!("queue {topic}-{partition} retains offset {offset} for a redrive of group {group}"),
            "later records are not deleted either, and count towards drave.queue.max.bytes",
            format!(
                "`drave group redrive {0} --all`; then, to drop the rest, `drave group discard {0}`",
                shell_word(group)
            ),
        );
        Some(problem.topic(topic).group(group).warning())
    }
}

/// Deletes the finished records of queues until the broker stops.
pub(crate) async fn delete_finished_records(services: Arc<Services>) {
    let mut mistakes = BTreeMap::new();
    loop {
        let tick = services.broker.clock.next_tick(INTERVAL);
        let mut limited = led_queues(&services);
        limited.retain(|replica| replica.queue().limits_records() || replica.queue().limits_bytes());
        let _ = timeout_at(tick, join_all(limited.into_iter().map(|replica| make_room(&services, replica))))
            .await;
        sleep_until(tick).await;
        let (mut observed, mut earlier) = (vec![], std::mem::take(&mut mistakes));
        let place = |replica: &Replica| (replica.topic().clone(), replica.id().partition);
        for replicas in led_queues(&services).chunks(CONCURRENT_PARTITIONS) {
            let looks = replicas.iter().map(|replica| {
                look_at(&services, replica, earlier.remove(&place(replica)).unwrap_or_default())
            });
            for (replica, (queue, found)) in replicas.iter().zip(join_all(Vec::from_iter(looks)).await) {
                observed.extend(queue);
                mistakes.insert(place(replica), found);
            }
        }
        *services.queues.observed.lock() = observed;
        *services.queues.fifo.lock() = fifo::observe(&services);
        let mut warnings = mistakes::warnings(&mistakes, services.broker.clock.mono());
        warnings.extend(name_collisions(&services));
        *services.queues.mistakes.lock() = warnings;
    }
}

/// The leader of a queue's first partition reports them, if it serves SQS.
fn name_collisions(services: &Services) -> Vec<Problem> {
    let image = services.broker.metadata.image();
    if services.broker.config.monitoring.sqs_listeners.0.is_empty() {
        return vec![];
    }
    let first = led_queues(services).into_iter().filter(|replica| replica.id().partition == 0);
    first.flat_map(|it| mistakes::name_collisions(&image, it.topic(), &it.queue().groups())).collect()
}

async fn look_at(
    services: &Services,
    replica: &Arc<Replica>,
    mut mistakes: QueueMistakes,
) -> (Option<ObservedQueue>, QueueMistakes) {
    let now = services.broker.clock.mono();
    let unseen = std::mem::replace(&mut mistakes.sampled, replica.published_offsets().high_watermark);
    if due_headers::has_any(replica, unseen).await {
        mistakes.due_header_at = Some(now);
    }
    let (queue, absent) = delete_finished_in(services, replica.clone()).await.unzip();
    mistakes.set_absent(absent.unwrap_or_default(), now);
    (queue, mistakes)
}

/// Follows the groups closely while producers need room, or the queue would pass only one limit per interval. Never
/// returns.
async fn make_room(services: &Services, replica: Arc<Replica>) {
    let mut pause = INTERVAL;
    loop {
        let is_wanted = timeout(pause, replica.queue().room_wanted()).await.is_ok();
        pause = if is_wanted { MIN_INTERVAL } else { INTERVAL.min(2 * pause) };
        if replica.queue().is_half_full() {
            delete_finished_in(services, replica.clone()).await;
            sleep(MIN_INTERVAL).await;
        }
    }
}

fn led_queues(services: &Services) -> Vec<Arc<Replica>> {
    let image = services.broker.metadata.image();
    let replicas = image
        .queues()
        .flat_map(|(topic, _)| topic.partition_ids())
        .flat_map(|at| services.broker.replicas.get(at));
    replicas.filter(|replica| replica.published_offsets().leads && !replica.is_read_only()).collect()
}

/// Also returns the groups without an offset. `None` if the topic is no longer a queue, or has changed meanwhile.
async fn delete_finished_in(
    services: &Services,
    replica: Arc<Replica>,
) -> Option<(ObservedQueue, Vec<String>)> {
    let (epoch, groups) = (replica.published_offsets().leader_epoch, replica.queue().groups());
    let (mut progress, mut absent, mut is_answered) = (vec![], vec![], true);
    for group in &groups {
        let answer = progress_of(services, group, &replica).await;
        is_answered &= answer.is_some();
        absent.extend((answer == Some(None)).then(|| group.clone()));
        let known = answer.flatten();
        progress.push((known, completed_count(services, group, &replica, known).await, group));
    }
    let offsets = replica.published_offsets();
    if offsets.leader_epoch != epoch || replica.queue().groups() != groups {
        return None;
    }
    let epoch_end = |epoch| replica.epoch_end(epoch).map(|(_, end)| end);
    let ends = progress.iter().map(|(progress, completed, group)| {
        let finished = progress.map_or(0, |known| finished_end(known, epoch_end, offsets.log_end));
        let is_valid = progress.is_some_and(|known| known.finished == finished);
        (finished, completed.filter(|_| is_valid).unwrap_or(0).max(finished), *group)
    });
    let (finished, _, furthest_back) = ends.clone().min_by_key(|(finished, ..)| *finished)?;
    let (_, completed, busiest) = ends.min_by_key(|(_, completed, _)| *completed)?;
    let retained = progress
        .iter()
        .filter_map(|(progress, _, group)| Some(((*progress)?.retained?, (*group).clone())))
        .min();
    // A new leader may not know yet that all of them are committed.
    let finished = finished.min(offsets.high_watermark).max(offsets.log_start);
    let deletable = retained.as_ref().map_or(finished, |(first, _)| finished.min(*first));
    let unneeded = deletable.min(fifo::needed_from(services, &replica).await);
    if unneeded > offsets.log_start
        && !services.broker.clock.holds_all()
        && let Err(code) = replica.delete_before(DeletionReason::QueueConsumed, epoch, unneeded)
    {
        tracing::debug!(partition = %replica.name(), %code, "finished records cannot be deleted yet");
    }
    let records_from = first_record(&replica, finished).await;
    let bytes_from = if retained.is_some() { deletable } else { records_from };
    let completed = completed.min(offsets.high_watermark).max(records_from);
    let position = position_of(&replica, bytes_from).await;
    // Without a response, the whole log counts. That of a FIFO queue has five minutes of finished records.
    if is_answered || !replica.fifo().is_enabled() {
        let backlog = QueueBacklog { epoch, finished, records_from, completed, bytes_from, position };
        replica.queue().set_backlog(backlog);
    }
    let queue = ObservedQueue {
        topic: replica.topic().clone(),
        partition: replica.id().partition,
        slowest: if replica.queue().lacks_bytes() { furthest_back } else { busiest }.clone(),
        unfinished: (offsets.log_end - completed).max(0),
        is_full: replica.queue().is_full(),
        raised_limits: replica.queue().raised_limits(),
        awaits_transaction: (offsets.last_stable..offsets.high_watermark).contains(&records_from),
        retained,
    };
    Some((queue, absent))
}

/// `None` if the partition is empty, or if the coordinators do not respond. `Some(None)` if the group has no progress.
async fn progress_of(services: &Services, group: &str, replica: &Replica) -> Option<Option<QueueProgress>> {
    let offsets = Some(replica.published_offsets()).filter(|offsets| offsets.log_start < offsets.log_end)?;
    let key = SharePartitionKey { group: group.to_owned(), partition: replica.id() };
    timeout(RESPONSE_TIMEOUT, services.share_state.progress(key, offsets.log_start)).await.ok()?.ok()
}

/// `None` for a consumer group, and if it is unknown.
async fn share_summary(services: &Services, group: &str, replica: &Replica) -> Option<ShareStateSummary> {
    // The request would create the topic.
    services.broker.metadata.image().topics.by_name(SHARE_STATE_TOPIC)?;
    let key = SharePartitionKey { group: group.to_owned(), partition: replica.id() };
    timeout(RESPONSE_TIMEOUT, services.share_state.summary(key)).await.ok()?.ok()?
}

/// The number of offsets from 0 on that a share group has completed, in any order. `None` if `progress` has to serve.
async fn completed_count(
    services: &Services,
    group: &str,
    replica: &Replica,
    progress: Option<QueueProgress>,
) -> Option<i64> {
    progress.filter(|known| {
        replica.queue().limits_records() && known.finished < replica.published_offsets().log_end
    })?;
    let summary = share_summary(services, group, replica).await?;
    Some(summary.start_offset? + i64::from(summary.delivery_complete_count.max(0)))
}

/// The position of the batch with `first` in its segment. Only a queue with a limit for bytes reads its log for that.
async fn position_of(replica: &Arc<Replica>, first: Offset) -> Option<u64> {
    let (known, offsets) = (replica.queue().backlog(), replica.published_offsets());
    if known.bytes_from == first && known.position.is_some() {
        return known.position;
    }
    if !replica.queue().limits_bytes()
        || !(replica.local_log_start()..offsets.high_watermark).contains(&first)
    {
        return None;
    }
    let (epoch, isolation) = (offsets.leader_epoch, Isolation::ReadUncommitted);
    let (wanted, replica) =
        (BatchSelection { epoch, first, last: first, max_bytes: 1, isolation }, replica.clone());
    seam::run_blocking(move || Some(replica.read_batches(&wanted).ok()?.slice?.at)).await
}

/// The offset below which a group has finished all records of this log. After an unclean election, its progress can
/// refer to lost records, whose offsets others have taken.
fn finished_end(
    progress: QueueProgress,
    epoch_end: impl Fn(LeaderEpoch) -> Option<Offset>,
    log_end: Offset,
) -> Offset {
    let end = progress.epoch.and_then(epoch_end).filter(|end| *end < log_end);
    let finished = end.map_or(progress.finished, |end| end.min(progress.finished));
    if finished > log_end { 0 } else { finished }
}

/// The first offset from `finished` on that is neither aborted nor a marker. Only a full queue reads its log for that.
async fn first_record(replica: &Arc<Replica>, finished: Offset) -> Offset {
    let known = replica.queue().backlog();
    let first = if known.finished <= finished { known.records_from.max(finished) } else { finished };
    if !replica.queue().is_full() {
        return first;
    }
    let replica = replica.clone();
    seam::run_blocking(move || skip_unreadable(&replica, first, SCAN_BYTES)).await
}

/// Passes markers and aborted batches, in reads of `max_bytes`. Blocks.
pub(super) fn skip_unreadable(replica: &Replica, mut first: Offset, max_bytes: usize) -> Offset {
    let (epoch, isolation) = (replica.published_offsets().leader_epoch, Isolation::ReadCommitted);
    loop {
        let wanted = BatchSelection { epoch, first, last: Offset::MAX, max_bytes, isolation };
        let batches = replica.read_batches(&wanted).unwrap_or_default().batches;
        match batches.iter().take_while(|batch| batch.is_aborted || batch.is_control).last() {
            Some(batch) => first = batch.last + 1,
            None => return first,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_ends_with_its_leader_epoch() {
        let epoch_end = |LeaderEpoch(epoch)| [10, 160].get(epoch as usize).copied();
        let end = |finished, epoch: Option<i32>| {
            finished_end(
                QueueProgress { finished, epoch: epoch.map(LeaderEpoch), retained: None },
                epoch_end,
                160,
            )
        };
        assert_eq!(
            [end(7, Some(0)), end(110, Some(0)), end(110, Some(1)), end(110, None)],
            [7, 10, 110, 110]
        );
        assert_eq!([end(161, Some(1)), end(161, None)], [0, 0], "an offset beyond the log is invalid");
    }
}
