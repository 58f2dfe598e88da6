//! Round trips to the other members. All timeouts between members include them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// For a member that has not responded yet.
const DEFAULT_ROUND_TRIP: Duration = Duration::from_millis(500);
/// Longest round trip that timeouts allow for.
const MAX_ROUND_TRIP: Duration = Duration::from_secs(1);
/// Extra time for the next measurement after a timeout. It doubles with each timeout.
const MIN_EXTRA: Duration = Duration::from_millis(50);
/// A heartbeat confirms a round trip if its response has taken at most this much longer.
const TOLERANCE: Duration = Duration::from_millis(2);
/// A measurement that exceeds the expected time by this much has met a stall, unless the next one soon confirms it.
const OUTLIER: Duration = Duration::from_millis(100);
const CONFIRMATION_TIME: Duration = Duration::from_secs(3);

/// The round trips from this member. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct RoundTrips(Arc<Mutex<BTreeMap<u64, RoundTrip>>>);

#[derive(Clone, Copy, Debug, Default)]
struct RoundTrip {
    /// Rises quickly and falls slowly.
    estimate: Option<Duration>,
    /// Falls at once and rises slowly, so that busy processors hardly affect it.
    shortest: Duration,
    extra: Duration,
    /// The time until the response to the last heartbeat, if there was one since the last measurement.
    heartbeat: Option<Duration>,
    outlier_at: Option<Instant>,
    responded: Option<Instant>,
}

impl RoundTrips {
    /// The timeout of a request that would have `limit` without a network.
    pub fn timeout(&self, member: u64, limit: Duration) -> Duration {
        limit + self.of(member) * 2
    }

    /// The same for a request that measures the round trip, which may have grown.
    pub(crate) fn probe_timeout(&self, member: u64, limit: Duration) -> Duration {
        let extra = self.0.lock().get(&member).map_or(Duration::ZERO, |known| known.extra);
        self.timeout(member, limit) + extra
    }

    pub fn of(&self, member: u64) -> Duration {
        self.0.lock().get(&member).and_then(|known| known.estimate).unwrap_or(DEFAULT_ROUND_TRIP)
    }

    /// Like [`RoundTrips::of`], but a member without a measurement is taken to be as far as the farthest other one.
    fn expected(&self, member: u64) -> Duration {
        let estimate = self.0.lock().get(&member).and_then(|known| known.estimate);
        estimate.unwrap_or_else(|| self.longest())
    }

    /// The part of the round trip that the network needs. Without a measurement, that of the farthest other member.
    pub fn distance(&self, member: u64) -> Duration {
        let known = self.0.lock();
        let own = known.get(&member).filter(|known| known.estimate.is_some()).map(|known| known.shortest);
        own.or_else(|| known.values().map(|known| known.shortest).max()).unwrap_or_default()
    }

    /// Whether `member` was measured, and is clearly farther away than `other`.
    pub(crate) fn seems_farther(&self, member: u64, other: u64) -> bool {
        let limit = self.distance(other) + OUTLIER / 10;
        self.0.lock().get(&member).is_some_and(|known| known.shortest > limit)
    }

    /// Only of members that have responded.
    pub fn longest(&self) -> Duration {
        self.0.lock().values().filter_map(|known| known.estimate).max().unwrap_or_default()
    }

    pub fn record(&self, member: u64, time: Duration) {
        let expected = self.expected(member);
        let mut known = self.0.lock();
        let is_outlier = known.values().any(|known| known.estimate.is_some()) && time > expected + OUTLIER;
        let known = known.entry(member).or_default();
        if is_outlier && known.outlier_at.is_none_or(|at| at.elapsed() > CONFIRMATION_TIME) {
            (known.outlier_at, known.heartbeat) = (Some(Instant::now()), None);
            return;
        }
        let fallen = known.estimate.map_or(Duration::ZERO, |before| before - before.saturating_sub(time) / 8);
        let estimate = Some(time.min(MAX_ROUND_TRIP).max(fallen));
        let is_new = is_outlier || known.estimate.is_none();
        let shortest =
            if is_new { time } else { time.min(known.shortest + time.saturating_sub(known.shortest) / 16) };
        *known = RoundTrip { estimate, shortest, responded: known.responded, ..RoundTrip::default() };
    }

    pub(crate) fn note_response(&self, member: u64) {
        self.0.lock().entry(member).or_default().responded = Some(Instant::now());
    }

    /// The time since the last response of a member. Its distance is no excuse: a near member would be fenced before
    /// the silence of a far one reveals that the network stands still.
    pub fn silence(&self, member: u64) -> Duration {
        let responded = self.0.lock().get(&member).and_then(|known| known.responded);
        responded.map_or(Duration::MAX, |at| at.elapsed())
    }

    /// Notes the time until the response to a heartbeat; `None` without a response.
    pub(crate) fn note_heartbeat(&self, member: u64, time: Option<Duration>) {
        self.0.lock().entry(member).or_default().heartbeat = time;
    }

    /// Takes the last heartbeat as a measurement, unless it was slower than expected: it may have waited for a disk.
    /// Returns whether it was taken.
    pub(crate) fn confirm_by_heartbeat(&self, member: u64) -> bool {
        let known = self.0.lock().get(&member).copied().unwrap_or_default();
        let is_expected =
            |time: &Duration| known.estimate.is_some_and(|estimate| *time <= estimate + TOLERANCE);
        known.heartbeat.filter(is_expected).map(|time| self.record(member, time)).is_some()
    }

    pub fn timed_out(&self, member: u64) {
        let mut known = self.0.lock();
        let known = known.entry(member).or_default();
        known.extra = (known.extra * 2).clamp(MIN_EXTRA, MAX_ROUND_TRIP);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(time: u64) -> Duration {
        Duration::from_millis(time)
    }

    #[test]
    fn timeouts_follow_the_measured_round_trips() {
        let trips = RoundTrips::default();
        assert_eq!(trips.timeout(1, ms(100)), ms(1100), "not measured yet");
        trips.record(1, ms(1));
        assert_eq!(trips.timeout(1, ms(100)), ms(102));
        trips.timed_out(1);
        trips.timed_out(1);
        assert_eq!(trips.probe_timeout(1, ms(100)), ms(202), "the round trip may have grown");
        trips.record(1, ms(200));
        assert_eq!(
            (trips.of(1), trips.probe_timeout(1, ms(100))),
            (ms(1), ms(202)),
            "it may have been a pause"
        );
        trips.record(1, ms(200));
        assert_eq!((trips.of(1), trips.timeout(1, ms(100))), (ms(200), ms(500)));
        (0..100).for_each(|_| trips.record(1, ms(1)));
        assert!(trips.of(1) < ms(2));
        (0..100).for_each(|_| trips.timed_out(1));
        assert!(trips.probe_timeout(1, ms(100)) < ms(1200));
    }

    #[tokio::test(start_paused = true)]
    async fn stalls_do_not_make_a_member_seem_far() {
        let trips = RoundTrips::default();
        trips.record(1, ms(1));
        for _ in 0..3 {
            trips.record(2, ms(900));
            tokio::time::advance(CONFIRMATION_TIME + ms(1)).await;
        }
        assert_eq!((trips.expected(2), trips.distance(2)), (ms(1), ms(1)));
        trips.record(1, ms(81));
        assert_eq!((trips.of(1), trips.distance(1)), (ms(81), ms(6)), "a busy processor");
        (0..2).for_each(|_| trips.record(2, ms(400)));
        assert_eq!((trips.expected(2), trips.distance(2)), (ms(400), ms(400)));
        assert!(trips.seems_farther(2, 1) && !trips.seems_farther(1, 2) && !trips.seems_farther(3, 1));
        trips.record(2, ms(1));
        assert!(!trips.seems_farther(2, 1), "both measurements have met one stall");
        trips.note_response(2);
        tokio::time::advance(ms(200)).await;
        assert_eq!(trips.silence(2), ms(200));
    }

    #[test]
    fn a_heartbeat_replaces_one_measurement_unless_it_is_slow() {
        let trips = RoundTrips::default();
        let confirms = |time| {
            trips.note_heartbeat(1, time);
            trips.confirm_by_heartbeat(1)
        };
        assert!(!confirms(Some(ms(9))), "not measured yet");
        trips.record(1, ms(9));
        assert!(!confirms(Some(ms(50))) && !confirms(None));
        assert!(confirms(Some(ms(1))) && !trips.confirm_by_heartbeat(1));
        assert_eq!(trips.of(1), ms(8));
    }
}
