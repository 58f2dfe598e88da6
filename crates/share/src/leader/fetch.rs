//! A ShareFetch: takes records from several partitions, or waits for them.

use super::led_partition::{DeliveredRecords, FetchOutcome, FetchRoom, LedPartition};
use super::session::{FetchTurn, ShareSession};
use common::types::{ErrorCode, TopicPartition, Uuid};
use peer::SessionTurns;
use replication::partition::changes::ChangeNotifier;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The reads of a topic that has the turn, and in which the filter passes nothing, before the next topic stands in.
const MAX_WITHHELD_READS: usize = 16;

/// The records of a partition, or the reason why there are none.
pub type FetchResult = Result<DeliveredRecords, ErrorCode>;

/// A ShareFetch in progress.
pub struct ShareFetch {
    session: Arc<ShareSession>,
    /// A later request of the session takes over its idle partitions.
    turn: usize,
    /// `None` once a partition has its result, or is idle.
    partitions: Vec<Option<Arc<LedPartition>>>,
    room: FetchRoom,
    /// The bytes of each partition, as long as they are fewer than MinBytes.
    too_few: Vec<usize>,
    results: Vec<(TopicPartition, FetchResult)>,
    /// The partitions are ordered by the turns of their topics.
    takes_turns: bool,
    /// A topic that has had its turn and has more records. The remaining room does not go to later ones.
    backlogged: Option<Uuid>,
    /// Set if other brokers have records for the member.
    max_wait: Option<Duration>,
    /// The size of the poll follows the pace of the member.
    is_paced: bool,
}

impl ShareFetch {
    /// `failed` are partitions that cannot be fetched. The request still waits for records of the others: clients
    /// repeat it without a pause.
    pub fn new(
        session: Arc<ShareSession>,
        turn: &FetchTurn,
        partitions: Vec<Arc<LedPartition>>,
        failed: Vec<(TopicPartition, ErrorCode)>,
        mut room: FetchRoom,
    ) -> ShareFetch {
        let limits_records = partitions.first().is_some_and(|led| led.limits_records());
        let is_paced = limits_records && partitions.iter().any(|led| led.is_queue());
        if is_paced {
            room.records = session.poll_limit(room.records);
        }
        let too_few = vec![0; partitions.len()];
        let results = failed.into_iter().map(|(at, code)| (at, Err(code))).collect();
        let partitions = partitions.into_iter().map(Some).collect();
        ShareFetch {
            turn: turn.number,
            session,
            partitions,
            room,
            too_few,
            results,
            takes_turns: false,
            backlogged: None,
            max_wait: None,
            is_paced,
        }
    }

    pub fn group(&self) -> &str {
        &self.session.group
    }

    pub(super) fn member(&self) -> &str {
        &self.session.member
    }

    /// Selects and orders the partitions by priority, before any is read.
    pub(super) fn take_turn(&mut self, weight: impl Fn(Uuid) -> Option<u32>, others: &[SessionTurns]) {
        let mut all: BTreeMap<_, _> =
            self.partitions.drain(..).flatten().map(|led| (led.partition(), led)).collect();
        let turn = self.session.turns.lock().next(all.keys().copied(), weight, others);
        self.partitions = turn.partitions.iter().map(|at| all.remove(at)).collect();
        self.takes_turns = true;
        self.max_wait = turn.max_wait;
    }

    /// The number of partitions that it keeps in memory while it waits.
    pub fn partitions(&self) -> usize {
        self.partitions.iter().flatten().count() + self.results.len()
    }

    /// All partitions of its session.
    pub fn session_partitions(&self) -> Vec<TopicPartition> {
        self.session.fetched()
    }

    /// Whether waiting would not help.
    pub fn is_complete(&self) -> bool {
        let is_final =
            |(_, result): &(_, FetchResult)| matches!(result, Ok(_) | Err(ErrorCode::ShareSessionNotFound));
        let can_wait = match self.max_wait {
            Some(wait) => !wait.is_zero(),
            None => {
                self.partitions.iter().any(Option::is_some) || self.session.idle_notifier(self.turn).is_some()
            }
        };
        !can_wait || self.is_full() || self.results.iter().any(is_final)
    }

    pub fn into_results(self) -> Vec<(TopicPartition, FetchResult)> {
        if self.is_paced {
            let delivered = self.results.iter().filter_map(|(_, result)| result.as_ref().ok());
            self.session
                .poll_size
                .lock()
                .delivered(delivered.map(DeliveredRecords::count).sum(), Instant::now());
        }
        self.results
    }

    /// Takes the records that are available now.
    pub async fn read(&mut self) {
        if self.session.ignores_min_bytes.load(Ordering::Relaxed) {
            self.room.min_bytes = 0;
        }
        self.read_partitions(0..self.partitions.len()).await;
        self.session.ignores_min_bytes.fetch_and(self.is_full(), Ordering::Relaxed);
        self.session.take_idle(self.turn, &mut self.partitions);
        self.count_turn();
    }

    /// Waits until there are records, or `deadline`.
    pub async fn wait(&mut self, deadline: Instant) {
        let deadline = self.max_wait.map_or(deadline, |wait| deadline.min(Instant::now() + wait));
        let notifier = Arc::<ChangeNotifier>::default();
        let numbered = self.partitions.iter().enumerate();
        let mut places: Vec<_> = numbered
            .filter_map(|(number, led)| Some((number, led.as_ref()?.wait(&self.session, &notifier, number))))
            .collect();
        while !self.is_complete() {
            // The records of a partition that has failed for this request must wake another one.
            places.retain(|(number, _)| self.partitions[*number].is_some());
            if timeout_at(deadline, self.changed(&notifier)).await.is_err() {
                self.take_few().await;
                break;
            }
            for led in self.session.activate_changed(self.turn) {
                let number = self.partitions.len();
                places.push((number, led.wait(&self.session, &notifier, number)));
                self.partitions.push(Some(led));
                self.too_few.push(0);
                notifier.mark_dirty(number);
            }
            self.read_partitions(notifier.take_dirty()).await;
        }
        self.count_turn();
    }

    /// Waits for a partition of this request, or an idle one of its session.
    async fn changed(&self, own: &ChangeNotifier) {
        let Some(idle) = self.session.idle_notifier(self.turn) else { return own.changed().await };
        tokio::select! {
            biased;
            () = own.changed() => {}
            () = idle.changed() => {}
        }
    }

    /// Charges the delivered records to their topics, once.
    fn count_turn(&mut self) {
        if !self.takes_turns {
            return;
        }
        let count = |(at, result): &(TopicPartition, FetchResult)| {
            Some((at.topic, result.as_ref().ok()?.count() as u64))
        };
        let records: Vec<_> = self.results.iter().filter_map(count).collect();
        if !records.is_empty() {
            self.takes_turns = false;
            let ready = self.session.ready_topics();
            self.session.turns.lock().delivered(&records, &ready);
        }
    }

    async fn read_partitions(&mut self, numbers: impl IntoIterator<Item = usize>) {
        for number in numbers {
            self.read_partition(number).await;
        }
        if self.too_few.iter().sum::<usize>() >= self.room.min_bytes {
            self.take_few().await;
        }
    }

    /// Takes the records that have fewer bytes than MinBytes in their partition.
    async fn take_few(&mut self) {
        self.room.min_bytes = 0;
        for number in 0..self.partitions.len() {
            if std::mem::take(&mut self.too_few[number]) > 0 {
                self.session.ignores_min_bytes.fetch_or(self.is_full(), Ordering::Relaxed);
                self.read_partition(number).await;
            }
        }
    }

    async fn read_partition(&mut self, number: usize) {
        if self.is_full() {
            return;
        }
        let Some(partition) = self.partitions[number].clone() else { return };
        let topic = partition.partition().topic;
        if self.backlogged.is_some_and(|earlier| earlier != topic) {
            return;
        }
        let result = match self.fetch_from(&partition).await {
            Ok(FetchOutcome::Nothing | FetchOutcome::Withheld) => return,
            Ok(FetchOutcome::TooFew(bytes)) => {
                self.too_few[number] = bytes;
                return;
            }
            Ok(FetchOutcome::Records(records)) => {
                self.session.is_in_mid_poll.store(false, Ordering::Relaxed);
                let left = i64::from(self.room.records) - records.count();
                self.room.records = if records.is_isolated { 0 } else { left.max(0) as i32 };
                self.room.joins_others = true;
                self.room.bytes = self.room.bytes.saturating_sub(records.batches.size());
                self.room.min_bytes = 0;
                if self.takes_turns && !self.is_full() && partition.has_records() {
                    self.backlogged = Some(topic);
                }
                Ok(records)
            }
            Err(code) => Err(code),
        };
        self.partitions[number] = None;
        self.results.push((partition.partition(), result));
    }

    async fn fetch_from(&self, partition: &Arc<LedPartition>) -> Result<FetchOutcome, ErrorCode> {
        let mut reads = if self.takes_turns { MAX_WITHHELD_READS } else { 1 };
        loop {
            reads -= 1;
            match partition.fetch(&self.session, self.room).await {
                Ok(FetchOutcome::Withheld) if reads > 0 => {}
                outcome => return outcome,
            }
        }
    }

    fn is_full(&self) -> bool {
        self.room.records <= 0 || self.room.bytes == 0
    }
}
