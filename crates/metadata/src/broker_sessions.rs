//! The controller's sessions with the brokers. Pure: time is an argument.
//!
//! ```text
//!   heartbeat        ──► extends the session; the close of its connection reveals a dead broker at once
//!   half of the time ──► the broker is late: its clients wait for the next leaders
//!   no heartbeat     ──► the session expires. A broker that returns from a pause gets longer sessions
//!   most are silent  ──► a stall: the fault may be the network's or the controller's, so the sessions start anew
//!   no connection    ──► only the session timeout would reveal it: the controller dials the broker at intervals
//! ```

use super::MetadataImage;
use common::types::{BrokerEpoch, BrokerId, Mono};
use raft::{MAX_RESUME_TIME, MAX_TIMEOUT, MIN_RESUME_TIME, PeerGaps};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Between two attempts to dial a broker without a heartbeat connection.
const DIAL_INTERVAL: Duration = Duration::from_millis(300);
/// The shortest time for the first heartbeat. The broker may have to find the new controller.
const MIN_FIRST_SESSION: Duration = Duration::from_secs(1);
/// An expired session lasts this much longer, or as long as this process was delayed: its heartbeats may have arrived
/// and wait to be read.
const GRACE: Duration = Duration::from_millis(20);
/// A broker stays late this long after its session has expired. Until all brokers have applied its fencing, their
/// metadata still names it as a leader.
const FENCING_TIME: Duration = Duration::from_secs(1);
/// Between two checks whether a stall goes on.
const STALL_INTERVAL: Duration = Duration::from_millis(100);
/// The voters respond every 100 ms. If a majority is silent for longer than this, the controller is stalled.
const MAJORITY_LATE: Duration = Duration::from_millis(175);
/// Beyond this silence of a majority, there is no quorum. Otherwise it is only slow.
pub const MAJORITY_LOST: Duration = Duration::from_secs(1);

/// The brokers' sessions while this node is the active controller.
#[derive(Debug)]
pub struct BrokerSessions {
    session: Duration,
    brokers: BTreeMap<BrokerId, BrokerSession>,
    /// Broker epochs of the last heartbeats whose connections are still open. Includes fenced brokers.
    connected: BTreeMap<BrokerId, BrokerEpoch>,
    /// When sessions expired, for brokers that have sent no heartbeat since.
    expired: BTreeMap<BrokerId, Mono>,
    gaps: PeerGaps,
    /// The last heartbeats since the last stall. Includes fenced brokers.
    heard: BTreeMap<BrokerId, (BrokerEpoch, Mono)>,
    stall: Option<Stall>,
}

#[derive(Clone, Copy, Debug)]
struct Stall {
    noticed: Mono,
    checked: Mono,
}

/// The share of the unfenced brokers that the controller does not hear.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrokerSilence {
    /// At most half.
    OfFew,
    OfMost,
    /// Most have sent no heartbeat to this controller in its term.
    OfMostSinceElection,
}

/// The sender of a heartbeat, as a member of the quorum.
#[derive(Clone, Copy, Debug)]
pub struct HeartbeatSource {
    pub member: u64,
    /// The next heartbeat follows the response to this one, so the round trip comes on top of the timeout.
    pub round_trip: Duration,
}

#[derive(Clone, Copy, Debug)]
struct BrokerSession {
    epoch: BrokerEpoch,
    expires: Mono,
    /// The next heartbeat is late from then on.
    late_at: Mono,
    is_late: bool,
    /// A heartbeat has begun this session.
    was_heard: bool,
    /// The session has expired, and [`GRACE`] is running.
    is_suspected: bool,
    timeout: Duration,
    /// From then on the controller does not hear the broker. Unlike `late_at`, this time does not adapt.
    silent_at: Mono,
    /// Until then, the broker's distance or its earlier pauses may explain its silence.
    excused_until: Mono,
    /// The first stall since the last heartbeat, by the time at which it was noticed.
    first_stall: Option<Mono>,
    /// Stalls do not extend the session beyond this time while a quorum exists.
    limit: Mono,
    /// When to dial the broker next, if it has no heartbeat connection by then.
    next_dial: Mono,
}

impl BrokerSessions {
    /// A new controller starts a session for every broker that is not fenced, as it has received no heartbeats yet.
    pub fn take_over(image: &MetadataImage, now: Mono, session: Duration) -> BrokerSessions {
        let mut sessions = BrokerSessions {
            session,
            brokers: BTreeMap::new(),
            connected: BTreeMap::new(),
            expired: BTreeMap::new(),
            gaps: PeerGaps::default(),
            heard: BTreeMap::new(),
            stall: None,
        };
        sessions.update(image, now);
        sessions
    }

    /// Uses and adds to what this node has learned about its peers in other roles and terms.
    pub fn with_gaps(self, gaps: PeerGaps) -> BrokerSessions {
        BrokerSessions { gaps, ..self }
    }

    /// Starts the missing sessions of unfenced brokers, and removes those of all others.
    pub fn update(&mut self, image: &MetadataImage, now: Mono) {
        self.brokers.retain(|broker, _| image.brokers.is_alive(*broker));
        let is_registered = |broker: &BrokerId, epoch: BrokerEpoch| {
            image.brokers.get(*broker).is_some_and(|registration| registration.epoch == epoch)
        };
        self.connected.retain(|broker, epoch| is_registered(broker, *epoch));
        self.heard.retain(|broker, (epoch, _)| is_registered(broker, *epoch));
        for broker in image.brokers.alive() {
            if self.brokers.get(&broker.id).is_none_or(|session| session.epoch < broker.epoch) {
                let timeout = self.session.max(MIN_FIRST_SESSION);
                let first = BrokerSession::new(broker.epoch, timeout, timeout, now);
                self.brokers.insert(broker.id, BrokerSession { late_at: first.expires, ..first });
            }
        }
    }

    /// A heartbeat has arrived. One from an older broker epoch does not extend the session. The next heartbeat follows
    /// the response to this one, so `round_trip` comes on top of the timeout.
    pub fn record_heartbeat_from(
        &mut self,
        broker: BrokerId,
        epoch: BrokerEpoch,
        HeartbeatSource { member, round_trip }: HeartbeatSource,
        now: Mono,
    ) {
        self.connected.insert(broker, epoch);
        let known = self.brokers.get(&broker).copied();
        if known.is_some_and(|known| known.epoch > epoch) {
            return;
        }
        let base = self.session + round_trip * 2;
        let previous = self.heard.insert(broker, (epoch, now)).filter(|(previous, _)| *previous == epoch);
        self.gaps.note(member, previous.map(|(_, at)| now.since(at)), base);
        let session = BrokerSession::new(epoch, self.session, self.gaps.timeout(member, base), now);
        let next_dial = known.map_or(now, |known| known.next_dial);
        self.brokers.insert(broker, BrokerSession { next_dial, was_heard: true, ..session });
        self.expired.remove(&broker);
    }

    /// Starts the sessions anew if this node does not hear most others. Call it before recording the heartbeats that
    /// have arrived, because they hide a stall that has just ended. `majority_silence` is `None` for the only voter.
    pub fn check_for_stall(&mut self, me: BrokerId, majority_silence: Option<Duration>, now: Mono) {
        if !self.hears_too_few(me, majority_silence, now) {
            self.stall = None;
            return;
        }
        let noticed = self.stall.map_or(now, |stall| stall.noticed);
        self.stall = Some(Stall { noticed, checked: now });
        self.heard.clear();
        let time_to_resume = (now.since(noticed) + MAJORITY_LATE).clamp(MIN_RESUME_TIME, MAX_RESUME_TIME);
        let has_quorum = majority_silence.is_none_or(|silence| silence < MAJORITY_LOST);
        for session in self.brokers.values_mut() {
            if !has_quorum {
                session.limit = now.plus(session.timeout.max(MAX_TIMEOUT));
            }
            // Others were heard between two stalls, and this broker was not. So later ones only postpone its fencing.
            let is_first = *session.first_stall.get_or_insert(noticed) == noticed || !has_quorum;
            let time = if is_first { session.timeout.max(time_to_resume) } else { STALL_INTERVAL * 3 / 2 };
            let anew = now.plus(time).min(session.limit);
            if anew > session.expires {
                (session.expires, session.is_suspected) = (anew, false);
            }
        }
    }

    fn hears_too_few(&self, me: BrokerId, majority_silence: Option<Duration>, now: Mono) -> bool {
        let is_excused = |session: &BrokerSession| (session.silent_at..session.excused_until).contains(&now);
        let others =
            || self.brokers.iter().filter(|(broker, session)| **broker != me && !is_excused(session));
        let silent = others().filter(|(_, session)| session.silent_at <= now).count();
        let hears_few_voters = match majority_silence {
            Some(silence) => silence > MAJORITY_LATE.max(self.session / 2),
            None => silent > 0 && silent == others().count(),
        };
        hears_few_voters || silent * 2 > others().count() + usize::from(self.brokers.contains_key(&me))
    }

    /// `None` unless [`BrokerSessions::due`] would return another broker than `me`.
    pub fn silence_at_expiry(&self, me: BrokerId, now: Mono) -> Option<BrokerSilence> {
        let others = || self.brokers.iter().filter(|(broker, _)| **broker != me).map(|(_, session)| session);
        if !others().any(|session| session.is_over(now)) {
            return None;
        }
        let silent = || others().filter(|session| session.silent_at <= now);
        // Without a stall, the sessions have had no grace, and only distance or pauses silence the other brokers.
        Some(if self.stall.is_none() || !self.is_most(silent().count()) {
            BrokerSilence::OfFew
        } else if self.is_most(silent().filter(|session| !session.was_heard).count()) {
            BrokerSilence::OfMostSinceElection
        } else {
            BrokerSilence::OfMost
        })
    }

    /// Whether a connection attempt that has timed out says something about the broker. It does not while a new
    /// controller has yet to hear most brokers.
    pub fn is_unreachable_alone(&self, broker: BrokerId, epoch: BrokerEpoch) -> bool {
        let unheard = self.brokers.values().filter(|session| !session.was_heard).count();
        self.stall.is_none() && !self.is_most(unheard) && self.connected.get(&broker) != Some(&epoch)
    }

    fn is_most(&self, brokers: usize) -> bool {
        brokers * 2 > self.brokers.len()
    }

    /// The broker's heartbeat connection has closed. It may have another one, which its next heartbeat will show.
    pub fn lost(&mut self, broker: BrokerId, epoch: BrokerEpoch, now: Mono) {
        if self.connected.get(&broker) == Some(&epoch) {
            self.connected.remove(&broker);
        }
        if let Some(session) = self.brokers.get_mut(&broker) {
            session.next_dial = now;
        }
    }

    /// The term has begun at the end of a stall, after which some connections resume later than others.
    pub fn allow_to_resume(&mut self, now: Mono) {
        let resumed = now.plus(MAX_RESUME_TIME);
        self.brokers.values_mut().for_each(|session| session.expires = session.expires.max(resumed));
    }

    /// The broker has already been silent for this time when its session began.
    pub fn was_silent(&mut self, broker: BrokerId, silence: Duration, now: Mono) {
        if let Some(session) = self.brokers.get_mut(&broker) {
            session.expires = now.plus(self.session.saturating_sub(silence));
            session.late_at = now;
            let heard_at = Mono::from_ms(now.ms().saturating_sub(silence.as_millis() as u64));
            self.heard.insert(broker, (session.epoch, heard_at));
        }
    }

    /// The brokers whose next heartbeat is late, or whose session has expired within [`FENCING_TIME`].
    pub fn late(&mut self, now: Mono) -> Vec<BrokerId> {
        self.brokers.values_mut().for_each(|session| session.is_late = session.late_at <= now);
        self.expired.retain(|_, expired_at| now.since(*expired_at) < FENCING_TIME);
        let late = self.brokers.iter().filter(|(_, session)| session.is_late).map(|(broker, _)| broker);
        let late: BTreeSet<BrokerId> = late.chain(self.expired.keys()).copied().collect();
        late.into_iter().collect()
    }

    /// When the next heartbeat will be late.
    pub fn next_late(&self) -> Option<Mono> {
        self.brokers.values().filter(|session| !session.is_late).map(|session| session.late_at).min()
    }

    /// Removes the sessions that have expired without a heartbeat since, and returns their brokers and broker epochs.
    pub fn due(&mut self, now: Mono) -> Vec<(BrokerId, BrokerEpoch)> {
        let mut due = vec![];
        self.brokers.retain(|broker, session| {
            let is_over = session.is_over(now);
            due.extend(is_over.then_some((*broker, session.epoch)));
            !is_over
        });
        self.expired.extend(due.iter().map(|(broker, _)| (*broker, now)));
        for session in self.brokers.values_mut().filter(|session| session.expires <= now) {
            session.is_suspected = true;
            session.expires = now.plus(now.since(session.expires).clamp(GRACE, self.session.max(GRACE)));
        }
        due
    }

    /// The brokers to dial now, with their broker epochs: they have no heartbeat connection.
    pub fn to_dial(&mut self, now: Mono) -> Vec<(BrokerId, BrokerEpoch)> {
        let connected = &self.connected;
        let is_disconnected = |(broker, session): &(&BrokerId, &mut BrokerSession)| {
            session.next_dial <= now && connected.get(broker) != Some(&session.epoch)
        };
        let untied = self.brokers.iter_mut().filter(is_disconnected);
        let dial = |(broker, session): (&BrokerId, &mut BrokerSession)| {
            session.next_dial = now.plus(DIAL_INTERVAL);
            (*broker, session.epoch)
        };
        untied.map(dial).collect()
    }

    /// When the next session expires, the next broker is to be dialled, or a stall is to be checked again.
    pub fn next_deadline(&self) -> Option<Mono> {
        let next = |(broker, session): (&BrokerId, &BrokerSession)| match self.connected.get(broker) {
            Some(epoch) if *epoch == session.epoch => session.expires,
            _ => session.expires.min(session.next_dial),
        };
        let next_check = self.stall.map(|stall| stall.checked.plus(STALL_INTERVAL));
        self.brokers.iter().map(next).chain(next_check).min()
    }
}

impl BrokerSession {
    fn is_over(&self, now: Mono) -> bool {
        self.expires <= now && self.is_suspected
    }

    /// `base` is the timeout of a near broker without gaps.
    fn new(epoch: BrokerEpoch, base: Duration, timeout: Duration, now: Mono) -> BrokerSession {
        BrokerSession {
            epoch,
            expires: now.plus(timeout),
            late_at: now.plus(timeout / 2),
            is_late: false,
            was_heard: false,
            is_suspected: false,
            timeout,
            silent_at: now.plus(base / 2),
            excused_until: now.plus(timeout - base / 2),
            first_stall: None,
            limit: now.plus(timeout.max(MAX_TIMEOUT)),
            next_dial: now,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::testing::time;

    const SESSION: Duration = Duration::from_millis(100);
    const GRACE_MS: u64 = GRACE.as_millis() as u64;

    fn empty() -> BrokerSessions {
        BrokerSessions::take_over(&MetadataImage::default(), time(0), SESSION)
    }

    fn heartbeat(sessions: &mut BrokerSessions, broker: i32, epoch: i64, now: u64) {
        record_heartbeat(sessions, broker, epoch, Duration::ZERO, now);
    }

    fn record_heartbeat(
        sessions: &mut BrokerSessions,
        broker: i32,
        epoch: i64,
        round_trip: Duration,
        now: u64,
    ) {
        let source = HeartbeatSource { member: broker as u64, round_trip };
        sessions.record_heartbeat_from(BrokerId(broker), BrokerEpoch(epoch), source, time(now));
    }

    fn late(sessions: &mut BrokerSessions, now: u64) -> Vec<i32> {
        sessions.late(time(now)).into_iter().map(|broker| broker.0).collect()
    }

    fn due(sessions: &mut BrokerSessions, now: u64) -> Vec<(i32, i64)> {
        sessions.due(time(now)).into_iter().map(|(broker, epoch)| (broker.0, epoch.0)).collect()
    }

    fn to_dial(sessions: &mut BrokerSessions, now: u64) -> Vec<(i32, i64)> {
        sessions.to_dial(time(now)).into_iter().map(|(broker, epoch)| (broker.0, epoch.0)).collect()
    }

    #[test]
    fn a_session_expires_once_and_after_a_grace_period() {
        let mut sessions = empty();
        heartbeat(&mut sessions, 1, 5, 0);
        heartbeat(&mut sessions, 2, 6, 50);
        assert_eq!(sessions.next_deadline(), Some(time(100)));
        assert_eq!((due(&mut sessions, 99), due(&mut sessions, 100)), (vec![], vec![]));
        assert_eq!(sessions.next_deadline(), Some(time(100 + GRACE_MS)));
        assert_eq!(due(&mut sessions, 100 + GRACE_MS), [(1, 5)]);
        assert_eq!(due(&mut sessions, 100 + GRACE_MS), []);
        assert_eq!(due(&mut sessions, 150), []);
        heartbeat(&mut sessions, 2, 6, 151);
        assert_eq!(due(&mut sessions, 200), [], "it was suspected, and is alive");
    }

    #[test]
    fn a_broker_is_late_after_half_of_its_session() {
        let mut sessions = empty();
        heartbeat(&mut sessions, 1, 5, 0);
        heartbeat(&mut sessions, 2, 5, 20);
        assert_eq!((sessions.next_late(), late(&mut sessions, 49)), (Some(time(50)), vec![]));
        assert_eq!((late(&mut sessions, 50), sessions.next_late()), (vec![1], Some(time(70))));
        heartbeat(&mut sessions, 1, 5, 60);
        assert_eq!(late(&mut sessions, 70), [2]);
        sessions.was_silent(BrokerId(1), Duration::ZERO, time(70));
        assert_eq!(late(&mut sessions, 70), [1, 2], "it led the quorum, and was silent");
    }

    /// Otherwise waiting clients would get the old leaders just before the new ones are elected.
    #[test]
    fn a_broker_stays_late_after_its_session_has_expired() {
        let mut sessions = empty();
        let expired_at = 100 + GRACE_MS;
        let fenced_by = expired_at + FENCING_TIME.as_millis() as u64;
        [1, 2].into_iter().for_each(|broker| heartbeat(&mut sessions, broker, 5, 0));
        assert_eq!((due(&mut sessions, 100), due(&mut sessions, expired_at)), (vec![], vec![(1, 5), (2, 5)]));
        assert_eq!(late(&mut sessions, expired_at), [1, 2]);
        heartbeat(&mut sessions, 2, 5, fenced_by - 1);
        assert_eq!(late(&mut sessions, fenced_by - 1), [1], "broker 2 is back");
        assert!(late(&mut sessions, fenced_by).is_empty());
    }

    #[test]
    fn a_controller_that_was_suspended_waits_for_heartbeats() {
        let mut sessions = empty();
        heartbeat(&mut sessions, 1, 5, 0);
        assert_eq!(due(&mut sessions, 10_000), []);
        assert_eq!(due(&mut sessions, 10_000 + SESSION.as_millis() as u64 - 1), []);
        heartbeat(&mut sessions, 1, 5, 10_099);
        assert_eq!(due(&mut sessions, 10_100), []);
    }

    #[test]
    fn late_heartbeats_and_round_trips_extend_sessions() {
        let mut sessions = empty();
        heartbeat(&mut sessions, 1, 5, 0);
        heartbeat(&mut sessions, 1, 5, 90);
        assert_eq!(sessions.next_deadline(), Some(time(90 + 180)));
        record_heartbeat(&mut sessions, 2, 5, Duration::from_millis(10), 100);
        assert_eq!(sessions.next_deadline(), Some(time(100 + 120)));
    }

    /// Runs the controller of broker 1 for 20 s, with default sessions and `brokers` in all. Each sends a heartbeat
    /// every 100 ms unless it `is_silent`. Returns the brokers whose sessions have expired, with the times.
    fn fencings(
        brokers: i32,
        is_silent: impl Fn(i32, u64) -> bool,
        majority_silence: impl Fn(u64) -> u64,
    ) -> Vec<(i32, u64)> {
        let mut sessions = BrokerSessions { session: Duration::from_millis(350), ..empty() };
        let mut fenced = vec![];
        for now in (0..20_000).step_by(10) {
            let silence = Duration::from_millis(majority_silence(now));
            sessions.check_for_stall(BrokerId(1), Some(silence), time(now));
            let heard = (1..=brokers).filter(|broker| now % 100 == 0 && !is_silent(*broker, now));
            heard.for_each(|broker| heartbeat(&mut sessions, broker, 5, now));
            fenced.extend(due(&mut sessions, now).into_iter().map(|(broker, _)| (broker, now)));
        }
        fenced
    }

    #[test]
    fn a_stall_fences_nobody_and_teaches_nothing() {
        for end in [1_500, 4_000, 9_000, 13_000] {
            // The connection of broker 3 resumes later, and broker 2 fails in the end.
            let is_silent = |broker, now| match broker {
                2 => (1_001..end).contains(&now) || now > 19_000,
                _ => broker == 3 && (1_001..end + 200).contains(&now),
            };
            let silence = |now| if (1_000..end).contains(&now) { now - 1_000 } else { 0 };
            assert_eq!(fencings(3, is_silent, silence), [(2, 19_370)], "{end}");
        }
    }

    #[test]
    fn a_short_stall_fences_no_broker_whose_first_retransmission_was_lost() {
        let is_silent =
            |broker, now| broker > 1 && (1_001..if broker == 2 { 1_300 } else { 1_720 }).contains(&now);
        let silence = |now| if (1_000..1_250).contains(&now) { now - 1_000 } else { 0 };
        assert_eq!(fencings(3, is_silent, silence), []);
    }

    #[test]
    fn brokers_that_stay_silent_are_fenced_within_nine_seconds_even_if_they_are_most() {
        let is_silent = |broker, now| broker > 1 && now > 1_000;
        assert_eq!(fencings(3, is_silent, |_| 0), [(2, 9_520), (3, 9_520)]);
    }

    #[test]
    fn a_restless_node_does_not_keep_a_failed_one_alive() {
        // Brokers 2 and 3 have failed, and 4 pauses most of the time.
        let is_silent = |broker, now| match broker {
            2 | 3 => now > 10_000,
            _ => broker == 4 && now % 900 > 300,
        };
        assert_eq!(fencings(5, is_silent, |_| 0), [(4, 670), (2, 10_370), (3, 10_370)]);
        let restless_voter = |now| now % 500;
        let fenced = fencings(3, |broker, now| broker == 2 && now > 1_000, restless_voter);
        assert!(matches!(fenced[..], [(2, ..2_700)]), "{fenced:?}");
    }

    #[test]
    fn a_timeout_counts_against_a_broker_only_once_the_controller_has_heard_others() {
        let mut sessions = empty();
        let first = BrokerSession::new(BrokerEpoch(5), SESSION, SESSION, time(0));
        sessions.brokers.extend([1, 2, 3].map(|broker| (BrokerId(broker), first)));
        let counts = [1, 2].map(|heard| {
            heartbeat(&mut sessions, heard, 5, 10);
            sessions.is_unreachable_alone(BrokerId(3), BrokerEpoch(5))
        });
        assert_eq!(counts, [false, true]);
    }

    #[test]
    fn a_far_broker_does_not_hide_a_stall() {
        let mut sessions = empty();
        heartbeat(&mut sessions, 2, 5, 0);
        record_heartbeat(&mut sessions, 3, 5, Duration::from_millis(500), 0);
        for now in (0..2_000).step_by(10) {
            sessions.check_for_stall(BrokerId(1), Some(Duration::ZERO), time(now));
            assert_eq!(due(&mut sessions, now), []);
        }
    }

    #[test]
    fn only_the_first_pause_of_a_broker_fences_it() {
        let is_silent = |broker, now| match broker {
            2 => now % 2_000 > 1_300,
            _ => broker == 3 && now > 19_000,
        };
        assert_eq!(fencings(5, is_silent, |_| 0), [(2, 1_670), (3, 19_370)]);
    }

    #[test]
    fn the_next_term_knows_the_pauses_of_a_broker_and_a_restart_is_none() {
        let mut first = empty();
        [(1, 5, 0), (2, 5, 0), (1, 5, 700), (2, 6, 700)]
            .into_iter()
            .for_each(|(broker, epoch, now)| heartbeat(&mut first, broker, epoch, now));
        let mut next = empty().with_gaps(first.gaps);
        heartbeat(&mut next, 1, 5, 1_000);
        assert_eq!(next.next_deadline(), Some(time(2_400)));
        heartbeat(&mut next, 2, 6, 1_000);
        assert_eq!(next.next_deadline(), Some(time(1_100)));
    }

    #[test]
    fn earlier_silence_shortens_a_session() {
        let mut sessions = empty();
        [1, 2, 3].into_iter().for_each(|broker| heartbeat(&mut sessions, broker, 5, 1000));
        sessions.was_silent(BrokerId(1), Duration::from_millis(60), time(1000));
        sessions.was_silent(BrokerId(2), Duration::from_millis(160), time(1000));
        sessions.was_silent(BrokerId(9), SESSION, time(1000));
        assert_eq!(due(&mut sessions, 1000), []);
        assert_eq!(due(&mut sessions, 1000 + GRACE_MS), [(2, 5)]);
        assert_eq!(due(&mut sessions, 1040), []);
        assert_eq!(due(&mut sessions, 1040 + GRACE_MS), [(1, 5)]);
        assert_eq!(sessions.next_deadline(), Some(time(1100)));
    }

    #[test]
    fn brokers_without_a_heartbeat_connection_are_dialled() {
        let mut sessions = empty();
        let interval = DIAL_INTERVAL.as_millis() as u64;
        sessions.session = DIAL_INTERVAL * 10;
        heartbeat(&mut sessions, 1, 5, 0);
        sessions.lost(BrokerId(1), BrokerEpoch(5), time(0));
        assert_eq!(sessions.next_deadline(), Some(time(0)));
        assert_eq!(to_dial(&mut sessions, 0), [(1, 5)]);
        assert_eq!(to_dial(&mut sessions, interval - 1), []);
        assert_eq!(to_dial(&mut sessions, interval), [(1, 5)]);
        heartbeat(&mut sessions, 1, 4, interval);
        assert_eq!(to_dial(&mut sessions, 2 * interval), [(1, 5)], "a heartbeat of the previous process");
        heartbeat(&mut sessions, 1, 5, 2 * interval);
        assert_eq!(to_dial(&mut sessions, 3 * interval), []);
        assert_eq!(sessions.next_deadline(), Some(time(12 * interval)), "its session");
        sessions.lost(BrokerId(1), BrokerEpoch(4), time(4 * interval));
        assert_eq!(to_dial(&mut sessions, 4 * interval), []);
        sessions.lost(BrokerId(1), BrokerEpoch(5), time(4 * interval));
        assert_eq!(to_dial(&mut sessions, 4 * interval), [(1, 5)]);
    }

    #[test]
    fn an_older_broker_epoch_does_not_extend_a_session() {
        let mut sessions = empty();
        heartbeat(&mut sessions, 1, 7, 0);
        heartbeat(&mut sessions, 1, 5, 90);
        assert_eq!((due(&mut sessions, 100), due(&mut sessions, 100 + GRACE_MS)), (vec![], vec![(1, 7)]));
    }
}
