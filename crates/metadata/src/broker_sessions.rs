//! The controller's sessions with the brokers. Pure: time is an argument.
//!
//! ```text
//!   heartbeat        ──► extends the session; the close of its connection reveals a dead broker at once
//!   half of the time ──► the broker is late: its clients wait for the next leaders
//!   no heartbeat     ──► the session expires. Broker machines that are slow get longer sessions
//!   no connection    ──► only the session timeout would reveal it: the controller dials the broker at intervals
//! ```

use super::MetadataImage;
use common::btree::IntoBTree;
use common::types::{BrokerEpoch, BrokerId, Mono};
use raft::MessageGaps;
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

/// The brokers' sessions while this node is the active controller.
#[derive(Debug)]
pub struct BrokerSessions {
    session: Duration,
    brokers: BTreeMap<BrokerId, BrokerSession>,
    /// Broker epochs of the last heartbeats whose connections are still open. Includes fenced brokers.
    connected: BTreeMap<BrokerId, BrokerEpoch>,
    /// When sessions expired, for brokers that have sent no heartbeat since.
    expired: BTreeMap<BrokerId, Mono>,
}

#[derive(Clone, Copy, Debug)]
struct BrokerSession {
    epoch: BrokerEpoch,
    expires: Mono,
    /// The next heartbeat is late from then on.
    late_at: Mono,
    is_late: bool,
    /// The session has expired, and [`GRACE`] is running.
    is_suspected: bool,
    /// `None` until the first heartbeat.
    gaps: Option<MessageGaps>,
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
        };
        sessions.update(image, now);
        sessions
    }

    /// Starts the missing sessions of unfenced brokers, and removes those of all others.
    pub fn update(&mut self, image: &MetadataImage, now: Mono) {
        self.brokers.retain(|broker, _| image.brokers.is_alive(*broker));
        self.connected.retain(|broker, epoch| {
            image.brokers.get(*broker).is_some_and(|registration| registration.epoch == *epoch)
        });
        for broker in image.brokers.alive() {
            if self.brokers.get(&broker.id).is_none_or(|session| session.epoch < broker.epoch) {
                let expires = now.plus(self.session.max(MIN_FIRST_SESSION));
                let first = BrokerSession {
                    epoch: broker.epoch,
                    expires,
                    late_at: expires,
                    is_late: false,
                    is_suspected: false,
                    gaps: None,
                    next_dial: now,
                };
                self.brokers.insert(broker.id, first);
            }
        }
    }

    /// A heartbeat has arrived. One from an older broker epoch does not extend the session. The next heartbeat follows
    /// the response to this one, so `round_trip` comes on top of the timeout.
    pub fn record_heartbeat(
        &mut self,
        broker: BrokerId,
        epoch: BrokerEpoch,
        round_trip: Duration,
        now: Mono,
    ) {
        self.connected.insert(broker, epoch);
        let timeout = self.session + round_trip * 2;
        let time = now.since(Mono::MIN);
        let known = self.brokers.get(&broker).copied();
        if known.is_some_and(|known| known.epoch > epoch) {
            return;
        }
        let mut gaps = known.filter(|known| known.epoch == epoch).and_then(|known| known.gaps);
        let gaps = gaps.get_or_insert_with(|| MessageGaps::new(time));
        gaps.note(time, timeout);
        let session = BrokerSession {
            epoch,
            expires: now.plus(gaps.timeout(timeout)),
            late_at: now.plus(gaps.timeout(timeout) / 2),
            is_late: false,
            is_suspected: false,
            gaps: Some(*gaps),
            next_dial: known.map_or(now, |known| known.next_dial),
        };
        self.brokers.insert(broker, session);
        self.expired.remove(&broker);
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

    /// The broker has already been silent for this time when its session began.
    pub fn was_silent(&mut self, broker: BrokerId, silence: Duration, now: Mono) {
        if let Some(session) = self.brokers.get_mut(&broker) {
            session.expires = now.plus(self.session.saturating_sub(silence));
            session.late_at = now;
        }
    }

    /// The brokers whose next heartbeat is late, or whose session has expired within [`FENCING_TIME`].
    pub fn late(&mut self, now: Mono) -> Vec<BrokerId> {
        self.brokers.values_mut().for_each(|session| session.is_late = session.late_at <= now);
        self.expired.retain(|_, expired_at| now.since(*expired_at) < FENCING_TIME);
        let late = self.brokers.iter().filter(|(_, session)| session.is_late).map(|(broker, _)| broker);
        let late: BTreeSet<BrokerId> = late.chain(self.expired.keys()).copied().into_btree();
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
            let is_over = session.expires <= now && session.is_suspected;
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

    /// When the next session expires, or the next broker is to be dialled.
    pub fn next_deadline(&self) -> Option<Mono> {
        let next = |(broker, session): (&BrokerId, &BrokerSession)| match self.connected.get(broker) {
            Some(epoch) if *epoch == session.epoch => session.expires,
            _ => session.expires.min(session.next_dial),
        };
        self.brokers.iter().map(next).min()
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
        sessions.record_heartbeat(BrokerId(broker), BrokerEpoch(epoch), Duration::ZERO, time(now));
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
        sessions.record_heartbeat(BrokerId(2), BrokerEpoch(5), Duration::from_millis(10), time(100));
        assert_eq!(sessions.next_deadline(), Some(time(100 + 120)));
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
