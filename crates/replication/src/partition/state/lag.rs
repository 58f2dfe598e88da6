//! The rules by which a follower leaves the ISR. Its *lag* is the age of the oldest record that it lacks.
//!
//! | a follower that lacks records | leaves after |
//! |---|---|
//! | is silent: it neither acknowledges nor receives records | [`LagLimits::silence`] |
//! | lags far behind another follower, and `min.insync.replicas` does not need it | [`MAX_SLOWER_TIME`], unless the leader's disk is busy |
//! | receives records | a lag of [`LagLimits::lag`] |
//!
//! The ISR shrinks below `min.insync.replicas`, or loses all of several followers, only after [`REPORT_TIME`]. The
//! leader may be at fault: if its followers have reported their failing fetches by then, the controller elects one.

use super::follower::FollowerState;
use super::{IsrChange, IsrReason, State, StateUpdate};
use common::types::{BrokerEpoch, BrokerId, LeaderEpoch, Mono, Offset};
use config::BrokerConfig;
use std::collections::VecDeque;
use std::time::Duration;

/// Kafka's 30 s, less the time for the next check and the controller's decision.
const DEFAULT_MAX_LAG: Duration = Duration::from_secs(29);
/// The time for a follower's next fetch, after the last one has waited at the leader.
const FETCH_GRACE: Duration = Duration::from_secs(1);
/// The time for a follower to give up its fetch, to see further ones fail, and to report that to the controller.
const REPORT_TIME: Duration = Duration::from_millis(6500);
/// A leader refuses `acks=1` once all its in-sync followers have been silent for this time.
const MAX_UNSERVED: Duration = Duration::from_secs(2);
/// With the default settings, the checks coincide with the frames of idle replication streams.
const MAX_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Producers with few bytes in flight follow the pace of the slowest follower, so it would never reach the maximum lag.
pub(super) const MAX_SLOWER_TIME: Duration = Duration::from_secs(10);
/// The samples of a [`LogEndHistory`] that span the maximum lag.
const MAX_SAMPLES: u32 = 64;

/// The times after which a follower leaves the ISR.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LagLimits {
    pub silence: Duration,
    pub lag: Duration,
    /// For a follower that is much slower than another one.
    slower: Duration,
    /// The lower bound of `silence` and `lag` for followers that may take over from this leader.
    needed: Duration,
    /// [`MAX_UNSERVED`], or more if idle followers are heard less often.
    pub unserved: Duration,
}

impl LagLimits {
    pub fn of(config: &BrokerConfig) -> LagLimits {
        let settings = &config.replication;
        let needed = settings.fetch_wait_max + REPORT_TIME;
        let unserved = MAX_UNSERVED.max(settings.fetch_wait_max + FETCH_GRACE);
        if config.is_set("replica.lag.time.max.ms") {
            return LagLimits { needed, unserved, ..LagLimits::both(settings.lag_time_max) };
        }
        let silence = settings.lag_time_max.max(settings.fetch_wait_max + FETCH_GRACE);
        LagLimits { silence, lag: DEFAULT_MAX_LAG.max(silence), slower: MAX_SLOWER_TIME, needed, unserved }
    }

    /// The limits for an explicit `replica.lag.time.max.ms`.
    pub const fn both(limit: Duration) -> LagLimits {
        LagLimits {
            silence: limit,
            lag: limit,
            slower: MAX_SLOWER_TIME,
            needed: limit,
            unserved: MAX_UNSERVED,
        }
    }

    /// The limits while the leader's own disk is busy. All requests in flight queue at the slowest of equal disks, and
    /// the producers would gain little without it.
    pub(crate) fn on_busy_disk(self) -> LagLimits {
        LagLimits { slower: Duration::MAX, ..self }
    }

    /// The limits while the leader's own commits take this long. A follower with an equally slow disk completes the
    /// commit that it has begun, and then one with the awaited record.
    pub(crate) fn with_commit_time(self, time: Duration) -> LagLimits {
        let [silence, lag, unserved] = [self.silence, self.lag, self.unserved].map(|limit| limit + 2 * time);
        LagLimits { silence, lag, unserved, ..self }
    }

    fn for_needed_follower(self) -> LagLimits {
        LagLimits { silence: self.silence.max(self.needed), lag: self.lag.max(self.needed), ..self }
    }

    pub(crate) fn check_interval(self) -> Duration {
        (self.silence / 3).clamp(Duration::from_millis(1), MAX_CHECK_INTERVAL)
    }
}

/// The log end at the times of recent checks, oldest first. Appends and acknowledgements cost nothing here.
#[derive(Debug, Default)]
pub(super) struct LogEndHistory(VecDeque<(Mono, Offset)>);

impl LogEndHistory {
    /// The last time at which the log had no record from `offset` on.
    fn complete_at(&self, offset: Offset) -> Option<Mono> {
        self.0.iter().take_while(|(_, end)| *end <= offset).last().map(|(at, _)| *at)
    }

    /// Adds a sample, and drops those that no in-sync replica can need.
    fn record(&mut self, log_end: Offset, high_watermark: Offset, now: Mono, max_lag: Duration) {
        self.0.retain(|(at, end)| *end > high_watermark && now.since(*at) <= max_lag);
        if log_end <= high_watermark {
            self.0.shrink_to_fit();
        } else if self.0.back().is_none_or(|(at, _)| now.since(*at) >= max_lag / MAX_SAMPLES) {
            self.0.push_back((now, log_end));
        }
    }
}

impl State {
    /// Checks for followers that have to leave the ISR.
    pub(crate) fn isr_tick(&mut self, now: Mono, limits: LagLimits) -> StateUpdate {
        if !self.leads() {
            return StateUpdate::default();
        }
        let lagging = self.check_followers(now, limits);
        let silences = self.in_sync_followers().map(|follower| follower.silence(self.extent.log_end, now));
        let is_unserved = silences.min().is_some_and(|silence| silence >= limits.unserved);
        self.unserved_at = is_unserved.then_some(now);
        self.history.record(self.extent.log_end, self.high_watermark, now, limits.lag);
        let isr_change = self.shrink(lagging, now, limits);
        StateUpdate { high_watermark: self.advance_high_watermark(), isr_change }
    }

    /// Whether [`State::isr_tick`] may have an effect without other input: this replica leads, and a follower that is
    /// in the ISR, or that the high watermark waits for, has not reached the log end.
    pub(crate) fn has_lagging_follower(&self) -> bool {
        let at_end = |follower: &FollowerState| follower.is_at_end(self.extent.log_end);
        let lacks = |member: &BrokerId| *member != self.me && !self.followers.get(member).is_some_and(at_end);
        let waited_for = |follower: &FollowerState| follower.is_keeping_up && !at_end(follower);
        self.leads() && (self.assignment.isr.iter().any(lacks) || self.followers.values().any(waited_for))
    }

    /// Whether the ISR has followers, and none of them has received anything for [`MAX_UNSERVED`]. The controller may
    /// then elect one of them.
    pub(crate) fn serves_no_follower(&self) -> bool {
        let Some(checked) = self.unserved_at else { return false };
        self.assignment.isr.len() > 1 && !self.in_sync_followers().any(|it| it.has_progressed_since(checked))
    }

    /// Whether the ISR has followers, and none of them has been heard for `limit`, although they lack no record.
    pub(crate) fn hears_no_follower(&self, limit: Duration, now: Mono) -> bool {
        let is_unheard = |follower: &FollowerState| {
            follower.is_at_end(self.extent.log_end) && follower.time_unheard(now) >= limit
        };
        self.assignment.isr.len() > 1 && self.in_sync_followers().all(is_unheard)
    }

    /// Whether the high watermark advances as the in-sync followers receive records.
    pub(crate) fn commits_with_followers(&self) -> bool {
        self.assignment.isr.len() >= self.required_isr().max(2)
    }

    fn in_sync_followers(&self) -> impl Iterator<Item = &FollowerState> {
        self.assignment.isr.iter().filter_map(|id| self.followers.get(id))
    }

    /// Whether this replica leads, all others in the ISR have records that it has not made durable, and they are enough
    /// without it.
    pub(crate) fn waits_only_for_own_disk(&self) -> bool {
        let isr = &self.assignment.isr;
        let is_ahead =
            |id: &BrokerId| *id == self.me || self.acknowledged_end(*id) > self.extent.promised_end;
        self.leads() && isr.len() > self.required_isr() && isr.iter().all(is_ahead)
    }

    pub(crate) fn note_handover(&mut self, epoch: LeaderEpoch, promised_end: Offset) {
        self.handover = Some((epoch, promised_end));
    }

    pub(crate) fn has_handed_over(&self) -> bool {
        self.handover == Some((self.assignment.leader_epoch, self.extent.promised_end))
    }

    /// The follower was receiving records at that time, on the connection that carries this partition. Unlike a fetch,
    /// this does not prove that it still follows this leader.
    pub fn follower_receives(&mut self, from: BrokerId, broker_epoch: BrokerEpoch, at: Mono) {
        if let Some(follower) = self.followers.get_mut(&from).filter(|it| it.broker_epoch == broker_epoch) {
            follower.receives(self.extent.log_end, at);
        }
    }

    /// A follower that joins has all committed records, so it lags no more than the slowest member.
    pub(super) fn admit(&mut self, id: BrokerId, now: Mono) {
        let members = self.assignment.isr.iter().filter_map(|id| self.followers.get(id));
        let slowest = members.filter_map(FollowerState::caught_up_at).min();
        if let Some(follower) = self.followers.get_mut(&id) {
            follower.admit(slowest.unwrap_or(now), now);
        }
    }

    /// Updates the lags. Returns the members of the ISR that exceed a limit.
    fn check_followers(&mut self, now: Mono, limits: LagLimits) -> Vec<(BrokerId, IsrReason)> {
        let log_end = self.extent.log_end;
        for (id, follower) in &mut self.followers {
            if let Some(acknowledged) = follower.acknowledged.filter(|_| self.assignment.isr.contains(id)) {
                follower.was_caught_up(self.history.complete_at(acknowledged.offset));
            }
            follower.is_keeping_up = follower.lag(log_end, now) <= limits.silence;
        }
        let exceeded = |id: &BrokerId| match self.followers.get(id) {
            Some(follower) => follower.exceeded_limit(log_end, now, limits),
            None => Some(IsrReason::Silent),
        };
        let members = self.assignment.isr.iter().filter(|id| **id != self.me);
        members.filter_map(|id| Some((*id, exceeded(id)?))).collect()
    }

    /// The slowest member that has been much slower than another one for too long, besides those that are `leaving`.
    fn find_slower(
        &mut self,
        leaving: &[(BrokerId, IsrReason)],
        now: Mono,
        limits: LagLimits,
    ) -> Option<BrokerId> {
        let log_end = self.extent.log_end;
        let stays = |id: &BrokerId| self.assignment.isr.contains(id) && leaving.iter().all(|it| it.0 != *id);
        let least = self.followers.iter().filter(|it| stays(it.0)).map(|it| it.1.lag(log_end, now)).min()?;
        let mut slowest = None;
        for (id, follower) in self.followers.iter_mut().filter(|it| stays(it.0)) {
            let lag = follower.lag(log_end, now);
            // Equally fast followers drift apart when both have a backlog.
            if lag > limits.silence + 2 * least && follower.note_slower(now, limits) >= limits.slower {
                slowest = slowest.max(Some((lag, *id)));
            }
        }
        slowest.map(|(_, id)| id).filter(|_| self.assignment.isr.len() - leaving.len() > self.min_isr())
    }

    /// Whether this leader may be at fault, and one of these followers may still report a failed link.
    fn awaits_report(&self, leaving: &[(BrokerId, IsrReason)], now: Mono, limits: LagLimits) -> bool {
        let are_needed = self.assignment.isr.len() - leaving.len() < self.min_isr();
        if !are_needed && !self.are_several_silent(now, limits) {
            return false;
        }
        let limits = limits.for_needed_follower();
        let mut followers = leaving.iter().filter_map(|(id, _)| self.followers.get(id));
        followers.any(|follower| follower.exceeded_limit(self.extent.log_end, now, limits).is_none())
    }

    /// Whether several followers are alive, and all of them are silent. One cause silences them at slightly different
    /// times, so half of the limit is enough.
    fn are_several_silent(&self, now: Mono, limits: LagLimits) -> bool {
        let alive = || self.assignment.epochs.keys().filter(|id| **id != self.me);
        let is_silent =
            |follower: &FollowerState| follower.silence(self.extent.log_end, now) > limits.silence / 2;
        alive().count() > 1 && alive().all(|id| self.followers.get(id).is_none_or(is_silent))
    }

    /// Proposes an ISR without these followers, and without one that holds back the others.
    fn shrink(
        &mut self,
        mut leaving: Vec<(BrokerId, IsrReason)>,
        now: Mono,
        limits: LagLimits,
    ) -> Option<IsrChange> {
        leaving.extend(self.find_slower(&leaving, now, limits).map(|id| (id, IsrReason::Slower)));
        if leaving.is_empty() || self.awaits_report(&leaving, now, limits) {
            return None;
        }
        let change = self.propose(|state, id| state.is_in_sync(id) && leaving.iter().all(|it| it.0 != id))?;
        for (id, reason) in leaving {
            self.followers.entry(id).and_modify(|follower| follower.removed_for = Some(reason));
        }
        Some(change)
    }
}
