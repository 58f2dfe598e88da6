//! The leader's view of one follower: its offsets and its lag.

use super::{IsrReason, LagLimits, StreamContact};
use common::types::{BrokerEpoch, Mono, Offset};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use storage::sync::AtomicU64;

/// The time of a follower's last fetch, shared by its partitions. Fetches omit idle partitions (KIP-227).
#[derive(Debug, Default)]
pub(crate) struct LastFetch(AtomicU64);

impl LastFetch {
    pub fn note(&self, now: Mono) {
        self.0.store(now.ms(), Ordering::Relaxed);
    }

    pub fn at(&self) -> Mono {
        Mono::from_ms(self.0.load(Ordering::Relaxed))
    }
}

/// The state that a follower reports with a fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerFetch {
    /// The epoch of its broker's registration, or -1 if not given.
    pub broker_epoch: BrokerEpoch,
    /// The fetch offset, which acknowledges all records below it: durable, or with write caching appended.
    pub offset: Offset,
    pub log_start: Offset,
}

/// One follower in the current leader epoch.
///
/// Under constant load a follower never reaches the log end. So a fetch that reaches the log end at the time of the
/// previous fetch counts as caught up at that time. For a follower that is further behind, `lag` keeps
/// earlier log ends.
///
/// ```text
///   log end         10             14             17
///   fetches     ────┼──────────────┼──────────────┼───►
///   offset           8             10             14
///   caught up        -     at the 1st fetch   at the 2nd
/// ```
#[derive(Clone, Debug)]
pub(super) struct FollowerState {
    pub broker_epoch: BrokerEpoch,
    /// Its last fetch.
    pub acknowledged: Option<FollowerFetch>,
    /// Time of the last fetch, and the log end at that time.
    last_fetch: Option<(Mono, Offset)>,
    caught_up_at: Option<Mono>,
    /// When it last acknowledged further records, or was receiving some. A repeated fetch is no progress: the follower
    /// may be unable to append.
    progress_at: Mono,
    /// The first and the last check of the period in which it has been much slower than another follower.
    slower: (Mono, Mono),
    /// The reason why this leader has proposed to remove it from the ISR.
    pub removed_for: Option<IsrReason>,
    /// Set while it has every record, and omits this partition from its fetches: the time of these fetches.
    idle: Option<Arc<LastFetch>>,
    /// Set while its positions come from a replication stream.
    pub stream: Option<Arc<StreamContact>>,
    /// It was caught up a moment ago. The high watermark waits for it even outside the ISR: under constant
    /// load it could not join otherwise.
    pub is_keeping_up: bool,
    /// Set once it has begun a copy: the purged end of the compaction rounds since then.
    pub purged_during_copy: Option<Offset>,
}

impl FollowerState {
    /// A follower that has not fetched.
    pub fn new(broker_epoch: BrokerEpoch) -> FollowerState {
        FollowerState {
            broker_epoch,
            acknowledged: None,
            last_fetch: None,
            progress_at: Mono::MIN,
            slower: (Mono::MIN, Mono::MIN),
            removed_for: None,
            caught_up_at: None,
            idle: None,
            stream: None,
            is_keeping_up: false,
            purged_during_copy: None,
        }
    }

    /// An ISR member at the start of a leader epoch. It counts as caught up now.
    pub(crate) fn isr_member(broker_epoch: BrokerEpoch, log_end: Offset, now: Mono) -> FollowerState {
        let last_fetch = Some((now, log_end));
        FollowerState {
            last_fetch,
            caught_up_at: Some(now),
            is_keeping_up: true,
            ..FollowerState::new(broker_epoch)
        }
    }

    /// Records a fetch at the time of log end `log_end`. A higher broker epoch resets the state: the broker restarted.
    pub fn fetched(&mut self, fetch: FollowerFetch, log_end: Offset, now: Mono) {
        if fetch.broker_epoch > self.broker_epoch {
            *self = FollowerState::new(fetch.broker_epoch);
        }
        let reached = match self.last_fetch {
            _ if fetch.offset >= log_end => Some(now),
            Some((at, end)) if fetch.offset >= end => Some(at),
            _ => None,
        };
        self.is_keeping_up |= reached.is_some();
        self.was_caught_up(reached);
        if self.acknowledged.replace(fetch).is_none_or(|before| before.offset < fetch.offset) {
            self.progress_at = now;
        }
        self.last_fetch = Some((now, log_end));
        (self.idle, self.stream) = (None, None);
    }

    /// It has all records that the log had at that time.
    pub(crate) fn was_caught_up(&mut self, at: Option<Mono>) {
        self.caught_up_at = self.caught_up_at.max(at);
    }

    /// Records of some partition were arriving at that time.
    pub fn receives(&mut self, log_end: Offset, at: Mono) {
        self.progress_at = self.progress_at.max(at);
        self.was_caught_up(self.is_at_end(log_end).then_some(at));
    }

    /// It is proposed for the ISR.
    pub fn admit(&mut self, caught_up_at: Mono, now: Mono) {
        self.was_caught_up(Some(caught_up_at));
        (self.progress_at, self.removed_for) = (now, None);
    }

    /// Whether it was removed for its speed, and has not caught up since. It would be removed again at once.
    pub(crate) fn is_still_too_slow(&self) -> bool {
        matches!(self.removed_for, Some(IsrReason::Lagging | IsrReason::Slower)) && !self.is_keeping_up
    }

    /// It has every record, and stays caught up with each fetch that `last_fetch` records.
    pub fn set_idle(&mut self, last_fetch: Arc<LastFetch>) {
        self.idle = Some(last_fetch);
    }

    pub(super) fn is_idle_in(&self, last_fetch: &Arc<LastFetch>) -> bool {
        self.idle.as_ref().is_some_and(|idle| Arc::ptr_eq(idle, last_fetch))
    }

    /// Call this before records are appended at `log_end`, or when the follower has to fetch this partition again.
    pub(crate) fn set_active(&mut self, log_end: Offset) {
        if let Some(last) = self.idle.take().map(|last_fetch| last_fetch.at()) {
            self.was_caught_up(Some(last));
            self.last_fetch = Some((last, log_end));
        }
    }

    /// When it was last known to be caught up.
    pub(crate) fn caught_up_at(&self) -> Option<Mono> {
        self.caught_up_at.max(self.idle.as_ref().map(|last_fetch| last_fetch.at()))
    }

    /// `Mono::MIN` before the first fetch. On a stream, the time at which the last acknowledged frame was sent.
    pub(crate) fn last_fetch_at(&self) -> Mono {
        if let Some(stream) = &self.stream {
            return stream.followed_at();
        }
        let named = self.last_fetch.map_or(Mono::MIN, |(at, _)| at);
        self.idle.as_ref().map_or(named, |last_fetch| named.max(last_fetch.at()))
    }

    pub fn is_at_end(&self, log_end: Offset) -> bool {
        self.acknowledged.is_some_and(|acknowledged| acknowledged.offset >= log_end)
    }

    /// An upper bound for the age of the oldest record that it lacks.
    pub fn lag(&self, log_end: Offset, now: Mono) -> Duration {
        if self.is_at_end(log_end) {
            Duration::ZERO
        } else {
            self.caught_up_at.map_or(Duration::MAX, |at| now.since(at))
        }
    }

    /// For how long it has lacked records, and neither acknowledged nor received any.
    pub(super) fn silence(&self, log_end: Offset, now: Mono) -> Duration {
        self.lag(log_end, now).min(now.since(self.progress_at))
    }

    /// The time since it was last caught up, or made progress.
    pub(super) fn time_unheard(&self, now: Mono) -> Duration {
        now.since(self.caught_up_at().map_or(self.progress_at, |at| at.max(self.progress_at)))
    }

    pub(super) fn has_progressed_since(&self, time: Mono) -> bool {
        self.progress_at >= time
    }

    pub(crate) fn exceeded_limit(&self, log_end: Offset, now: Mono, limits: LagLimits) -> Option<IsrReason> {
        if self.silence(log_end, now) > limits.silence {
            Some(IsrReason::Silent)
        } else {
            (self.lag(log_end, now) > limits.lag).then_some(IsrReason::Lagging)
        }
    }

    /// Records that it is much slower than another follower, and returns for how long. Short breaks do not count: a
    /// producer that waits for each burst lets it catch up.
    pub(crate) fn note_slower(&mut self, now: Mono, limits: LagLimits) -> Duration {
        let (first, last) = self.slower;
        let continues = last > Mono::MIN && now.since(last) <= 2 * limits.silence;
        self.slower = (if continues { first } else { now }, now);
        now.since(self.slower.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::testing::time;

    const LAG: Duration = Duration::from_millis(100);

    fn fetch(offset: Offset) -> FollowerFetch {
        FollowerFetch { broker_epoch: BrokerEpoch(1), offset, log_start: 0 }
    }

    fn is_keeping_up(follower: &FollowerState, log_end: Offset, now: u64) -> bool {
        follower.lag(log_end, time(now)) <= LAG
    }

    #[test]
    fn reaching_the_log_end_of_the_previous_fetch_counts_as_caught_up() {
        let mut follower = FollowerState::new(BrokerEpoch(1));
        follower.fetched(fetch(8), 10, time(0));
        assert!(!is_keeping_up(&follower, 10, 0));
        follower.fetched(fetch(10), 14, time(50));
        assert!(is_keeping_up(&follower, 14, 100));
        assert!(!is_keeping_up(&follower, 14, 101), "caught up at the first fetch, not at the second");
    }

    #[test]
    fn a_follower_at_the_log_end_never_lags() {
        let mut follower = FollowerState::new(BrokerEpoch(1));
        follower.fetched(fetch(10), 10, time(0));
        assert!(is_keeping_up(&follower, 10, 1_000_000));
        assert!(!is_keeping_up(&follower, 11, 1_000_000));
    }

    /// The follower fetches other partitions until 500. Then this log grows.
    #[test]
    fn an_idle_follower_is_caught_up_as_of_its_last_fetch() {
        let mut follower = FollowerState::new(BrokerEpoch(1));
        let last_fetch = Arc::<LastFetch>::default();
        follower.fetched(fetch(10), 10, time(0));
        last_fetch.note(time(0));
        follower.set_idle(last_fetch.clone());
        last_fetch.note(time(500));
        assert_eq!(follower.caught_up_at(), Some(time(500)));
        follower.set_active(10);
        last_fetch.note(time(900));
        assert!(is_keeping_up(&follower, 11, 600));
        assert!(!is_keeping_up(&follower, 11, 601), "later fetches of other partitions do not count");
        follower.fetched(fetch(10), 11, time(650));
        assert!(!is_keeping_up(&follower, 11, 650));
        follower.fetched(fetch(11), 12, time(660));
        assert!(is_keeping_up(&follower, 12, 750), "caught up at the previous fetch");
    }

    #[test]
    fn an_isr_member_has_the_maximum_lag_to_fetch_from_a_new_leader() {
        let follower = FollowerState::isr_member(BrokerEpoch(1), 10, time(1000));
        assert!(is_keeping_up(&follower, 10, 1100));
        assert!(!is_keeping_up(&follower, 10, 1101));
    }

    #[test]
    fn a_higher_broker_epoch_resets_the_follower() {
        let mut follower = FollowerState::isr_member(BrokerEpoch(1), 10, time(0));
        follower.fetched(FollowerFetch { broker_epoch: BrokerEpoch(2), ..fetch(3) }, 10, time(1));
        assert!(!is_keeping_up(&follower, 10, 2));
    }
}
