//! The gaps between the messages of a peer. They tell a peer that is slow, or whose machine pauses now and then, from
//! one that has failed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// No timeout grows beyond this, which leaves time to commit a fencing within Kafka's session timeout of 9 s.
pub const MAX_TIMEOUT: Duration = Duration::from_millis(8500);
/// After the network has stood still, a connection may resume this much later than another: TCP backs off, and a
/// connection that was given up has to be opened again.
pub const MAX_RESUME_TIME: Duration = Duration::from_secs(2);
/// The same after the shortest stall that matters. If TCP's first retransmission is lost too, the second one follows
/// 0.6 s after the message.
pub const MIN_RESUME_TIME: Duration = Duration::from_secs(1);
/// A pause of 3 s, with the time between two heartbeats. A longer gap is an outage, and teaches nothing.
const MAX_GAP: Duration = Duration::from_millis(3250);
/// How long a gap counts in full, and the time in which it then shrinks to nothing.
const MEMORY: Duration = Duration::from_secs(30);
const DECAY: Duration = Duration::from_secs(240);

/// Times are measured from any fixed point.
#[derive(Clone, Copy, Debug, Default)]
pub struct MessageGaps {
    last: Duration,
    longest: Duration,
    longest_at: Duration,
}

impl MessageGaps {
    /// Starts with a message at `now`.
    pub fn new(now: Duration) -> MessageGaps {
        MessageGaps { last: now, ..MessageGaps::default() }
    }

    /// A message has arrived. `timeout` is that of a peer without gaps.
    pub fn note(&mut self, now: Duration, timeout: Duration) {
        self.learn(now, self.silence(now), timeout);
    }

    fn learn(&mut self, now: Duration, gap: Duration, timeout: Duration) {
        self.last = now;
        if gap <= MAX_GAP.max(timeout) && gap >= self.remembered() {
            (self.longest, self.longest_at) = (gap, now);
        }
    }

    /// The remainder of the longest gap at the last message.
    fn remembered(&self) -> Duration {
        let left = DECAY.saturating_sub(self.last.saturating_sub(self.longest_at + MEMORY));
        self.longest * left.as_secs() as u32 / DECAY.as_secs() as u32
    }

    /// The time after a message at which the peer counts as silent: `timeout`, or twice the longest gap if that is
    /// more.
    pub fn timeout(&self, timeout: Duration) -> Duration {
        timeout.max(MAX_TIMEOUT.min(self.remembered() * 2))
    }

    /// The time since the last message.
    pub fn silence(&self, now: Duration) -> Duration {
        now.saturating_sub(self.last)
    }
}

/// The gaps of each member as this node has seen them, whether the member led the quorum or sent the heartbeats of a
/// broker. Clones share them.
#[derive(Clone, Debug)]
pub struct PeerGaps {
    started: Instant,
    members: Arc<Mutex<BTreeMap<u64, MessageGaps>>>,
}

impl Default for PeerGaps {
    fn default() -> PeerGaps {
        PeerGaps { started: Instant::now(), members: Arc::default() }
    }
}

impl PeerGaps {
    /// A message of `member` has arrived. `gap` is the time since the previous one, if the same process sent both and
    /// this node heard others meanwhile.
    pub fn note(&self, member: u64, gap: Option<Duration>, timeout: Duration) {
        let now = self.started.elapsed();
        self.members.lock().entry(member).or_default().learn(now, gap.unwrap_or_default(), timeout);
    }

    /// See [`MessageGaps::timeout`].
    pub fn timeout(&self, member: u64, timeout: Duration) -> Duration {
        self.members.lock().get(&member).map_or(timeout, |gaps| gaps.timeout(timeout))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = ms(350);

    const fn ms(time: u64) -> Duration {
        Duration::from_millis(time)
    }

    /// The timeout after a gap, and then after regular messages for a while. All times are in ms.
    fn timeout_after(gap: u64, regular: u64) -> u128 {
        let mut gaps = MessageGaps::new(ms(0));
        (gap..=gap + regular).step_by(100).for_each(|now| gaps.note(ms(now), TIMEOUT));
        gaps.timeout(TIMEOUT).as_millis()
    }

    #[test]
    fn a_pause_raises_the_timeout_and_an_outage_does_not() {
        assert_eq!([100, 300, 700, 3100, 4000].map(|gap| timeout_after(gap, 0)), [350, 600, 1400, 6200, 350]);
    }

    #[test]
    fn the_timeout_decays_within_minutes() {
        let times = [30_000, 150_000, 270_000];
        assert_eq!(times.map(|regular| timeout_after(3000, regular)), [6000, 3000, 350]);
    }

    #[test]
    fn a_configured_timeout_is_not_doubled_beyond_the_limit() {
        let mut gaps = MessageGaps::new(ms(0));
        gaps.note(ms(5000), ms(6000));
        assert_eq!((gaps.timeout(ms(6000)), gaps.timeout(ms(20_000))), (MAX_TIMEOUT, ms(20_000)));
    }

    #[test]
    fn a_restless_member_does_not_raise_the_timeout_of_another() {
        let gaps = PeerGaps::default();
        gaps.note(1, Some(ms(700)), TIMEOUT);
        gaps.note(2, None, TIMEOUT);
        assert_eq!([1, 2, 3].map(|member| gaps.timeout(member, TIMEOUT)), [ms(1400), TIMEOUT, TIMEOUT]);
    }
}
