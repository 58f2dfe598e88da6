//! A check of several logs, one after the other, in short bursts.

use common::quota::disk_turn;
use common::seam;
use common::types::{Offset, TopicPartition};
use replication::partition::replica::Replica;
use replication::partition::table::PartitionTable;
use std::collections::VecDeque;
use std::sync::Arc;
use storage::dirs::PartitionName;
use storage::disk::{DiskShare, MOST_LOADED, WritePriority};
use storage::log::{Finding, LogCheck};

/// The least cost of a step, in bytes. It spreads out the work for many small logs.
const MIN_STEP_COST: u64 = 32 << 10;

/// The segments of each log that a walk checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogPart {
    Whole,
    Active,
    Sealed,
}

impl LogPart {
    fn check(self, replica: &Replica, from: Offset) -> LogCheck {
        match self {
            LogPart::Whole => replica.check(from),
            LogPart::Active => replica.check(replica.log_view().active_base_offset()),
            LogPart::Sealed => replica.check(from).of_sealed_segments(),
        }
    }

    fn cost(self, replica: &Replica, from: Offset) -> u64 {
        let view = replica.log_view();
        let (rest, active) = (view.size_from(from), view.size_from(view.active_base_offset()));
        let bytes = match self {
            LogPart::Whole => rest,
            LogPart::Active => active,
            LogPart::Sealed => rest.saturating_sub(active),
        };
        bytes + 2 * MIN_STEP_COST
    }
}

pub struct LogWalk {
    table: Arc<PartitionTable>,
    part: LogPart,
    /// The remaining logs with their remaining cost. The first one is being checked.
    queue: VecDeque<(TopicPartition, u64)>,
    cost_left: u64,
    /// The position in the first log.
    offset: Offset,
    open: Option<(Arc<Replica>, LogCheck)>,
    /// The reads bypass the page cache, and so take bandwidth from writers.
    disk_share: DiskShare,
}

#[derive(Default)]
pub struct WalkBurst {
    pub bytes: u64,
    /// At least `bytes`.
    pub cost: u64,
    /// Deleted and offline replicas are skipped, and never appear here.
    pub finished: Vec<WalkedLog>,
}

pub struct WalkedLog {
    pub id: TopicPartition,
    pub name: PartitionName,
    pub outcome: Result<Vec<Finding>, String>,
}

impl LogWalk {
    /// Walks `replicas` in the order of their ids, from a [`LogWalk::position`] on.
    pub fn new(
        table: Arc<PartitionTable>,
        replicas: &[Arc<Replica>],
        from: Option<(TopicPartition, Offset)>,
    ) -> LogWalk {
        LogWalk::of_part(table, replicas, from, LogPart::Whole)
    }

    pub(crate) fn of_part(
        table: Arc<PartitionTable>,
        replicas: &[Arc<Replica>],
        from: Option<(TopicPartition, Offset)>,
        part: LogPart,
    ) -> LogWalk {
        let offset = |id| from.filter(|(first, _)| *first == id).map_or(0, |(_, offset)| offset);
        let mut queue: Vec<_> = replicas.iter().map(|it| (it.id(), part.cost(it, offset(it.id())))).collect();
        queue.retain(|(id, _)| from.is_none_or(|(first, _)| *id >= first));
        queue.sort();
        LogWalk {
            table,
            part,
            offset: queue.first().map_or(0, |(id, _)| offset(*id)),
            cost_left: queue.iter().map(|(_, cost)| *cost).sum(),
            queue: queue.into(),
            open: None,
            disk_share: DiskShare::default(),
        }
    }

    /// `None` at the end.
    pub fn position(&self) -> Option<(TopicPartition, Offset)> {
        self.queue.front().map(|(id, _)| (*id, self.offset))
    }

    /// An estimate, from the sizes of the logs when the walk began.
    pub(crate) fn cost_left(&self) -> u64 {
        self.cost_left
    }

    pub(crate) fn has_open_log(&self) -> bool {
        self.open.is_some()
    }

    /// Reads until the cost reaches `budget`. `None` if the runtime shuts down.
    pub async fn advance(mut self, budget: u64) -> Option<(LogWalk, WalkBurst)> {
        disk_turn(&self.disk_share).await;
        let work = move || {
            let mut burst = WalkBurst::default();
            while let Some((id, _)) = self.position().filter(|_| burst.cost < budget) {
                let read = self.step(id, &mut burst.finished);
                let bytes = read.unwrap_or(0);
                let cost = bytes.max(MIN_STEP_COST);
                burst.bytes += bytes;
                burst.cost += cost;
                if read.is_some() { self.pay(cost) } else { self.next_log() }
            }
            (self, burst)
        };
        // A low priority needs a new thread, which delays requests more than a single read does.
        if budget > MOST_LOADED as u64 { seam::background(work) } else { seam::blocking(work) }.await.ok()
    }

    /// Returns the bytes read, or `None` if the log needs no more steps.
    fn step(&mut self, id: TopicPartition, finished: &mut Vec<WalkedLog>) -> Option<u64> {
        let open = self.open.take();
        let replica = self.table.get(id).ok().filter(|replica| replica.dir().is_online())?;
        let mut check = match open {
            Some((known, check)) if Arc::ptr_eq(&known, &replica) => check,
            // The log was opened again, and may not know of the findings so far.
            Some(_) => self.part.check(&replica, 0),
            None => self.part.check(&replica, self.offset),
        };
        let known = check.findings().len();
        let mut stepped = check.step().map_err(|error| error.to_string());
        if check.findings().len() > known {
            stepped = stepped.and_then(|bytes| self.store_missing_aborts(&replica).map(|()| bytes));
        }
        let outcome = match stepped {
            Ok(Some(bytes)) => {
                replica.charge(&self.disk_share, WritePriority::Background, bytes as usize);
                self.offset = check.position();
                self.open = Some((replica, check));
                return Some(bytes);
            }
            Ok(None) => match replica.correct_epochs(check.wrong_epochs()) {
                Ok(_) => Ok(check.findings().to_vec()),
                Err(code) => {
                    Err(format!("the leader epoch history is wrong, and cannot be corrected: {code}"))
                }
            },
            Err(error) => Err(error),
        };
        if self.table.get(id).is_ok() {
            finished.push(WalkedLog { id, name: replica.partition_name(), outcome });
        }
        None
    }

    /// The position must not pass aborted transactions that a restart would forget.
    fn store_missing_aborts(&self, replica: &Replica) -> Result<(), String> {
        let cause = match self.table.repairs().add_missing_aborts(replica) {
            Ok(()) if !replica.log_view().has_missing_aborts() => return Ok(()),
            Ok(()) => "the file is unreadable".to_owned(),
            Err(error) => error.to_string(),
        };
        Err(format!("a transaction index lacks aborted transactions, and cannot be corrected: {cause}"))
    }

    fn pay(&mut self, cost: u64) {
        if let Some((_, left)) = self.queue.front_mut() {
            let paid = cost.min(*left);
            *left -= paid;
            self.cost_left -= paid;
        }
    }

    fn next_log(&mut self) {
        self.cost_left -= self.queue.pop_front().map_or(0, |(_, left)| left);
        self.offset = 0;
    }
}
