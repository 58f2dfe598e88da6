//! Whether the leader is silent. Its silence counts only while this member runs and hears the other voters, which it
//! finds out by asking them.

use std::time::Duration;

use tokio::time::Instant;

use crate::gaps::{MAX_RESUME_TIME, MIN_RESUME_TIME, PeerGaps};
use crate::types::LeaderId;

/// The state of this member, as a query of the other voters has shown it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reception {
    /// A majority has responded promptly.
    HearsOthers,
    /// The network, or this process, stood still.
    CutOff,
    /// Connections were refused.
    Unknown,
}

/// The requests of the present leader.
#[derive(Debug)]
pub(crate) struct LeaderContact {
    gaps: PeerGaps,
    /// The timeout of a leader without gaps.
    base: Duration,
    leader: Option<LeaderId>,
    last_request: Instant,
    /// The last request, or a later time at which this member heard the other voters.
    heard_any: Instant,
    /// The last time since the last request at which this member was cut off.
    cut_off: Option<Instant>,
    /// Whether the leader has responded to a query since its last request. It runs, and its own connection is held up.
    has_responded: bool,
}

impl LeaderContact {
    pub fn new(gaps: PeerGaps, base: Duration) -> LeaderContact {
        let now = Instant::now();
        LeaderContact {
            gaps,
            base,
            leader: None,
            last_request: now,
            heard_any: now,
            cut_off: None,
            has_responded: false,
        }
    }

    /// A leader that restarts never leads the same term again, so equal ids mean the same process.
    pub(crate) fn note_request(&mut self, leader: LeaderId) {
        let now = Instant::now();
        let was_listening = self.cut_off.is_none() && now - self.heard_any <= self.base;
        let gap = (self.leader == Some(leader) && was_listening).then(|| now - self.last_request);
        self.gaps.note(leader.voted_for, gap, self.base);
        (self.leader, self.last_request, self.heard_any, self.cut_off) = (Some(leader), now, now, None);
        self.has_responded = false;
    }

    /// The leader has responded to a query that began at `asked`.
    pub(crate) fn note_response(&mut self, asked: Instant) {
        self.has_responded |= asked >= self.last_request;
    }

    /// Notes the outcome of a query that began at `asked`.
    pub(crate) fn note_query(&mut self, asked: Instant, reception: Reception) {
        let now = Instant::now();
        match reception {
            _ if asked < self.last_request => {}
            // Queries begin within `base`. So this process was paused since it last heard anybody.
            Reception::HearsOthers if asked.duration_since(self.heard_any) > self.base * 3 / 2 => {}
            Reception::HearsOthers => self.heard_any = now,
            Reception::CutOff => self.cut_off = Some(now),
            Reception::Unknown => {}
        }
    }

    /// The time since the last request of a leader.
    pub fn silence(&self) -> Duration {
        self.last_request.elapsed()
    }

    /// The silence that this leader has taught this member to tolerate.
    pub fn timeout(&self) -> Duration {
        self.leader.map_or(self.base, |leader| self.gaps.timeout(leader.voted_for, self.base))
    }

    /// The time that the connection of the leader still has to resume, after this member was cut off.
    pub fn time_to_resume(&self) -> Duration {
        let Some(cut_off) = self.cut_off else { return Duration::ZERO };
        // TCP doubles the time to its next retransmission.
        (cut_off - self.last_request + self.base).min(MAX_RESUME_TIME).saturating_sub(cut_off.elapsed())
    }

    /// Whether a stall may explain the silence. A query that the stall holds up has no outcome yet.
    pub fn may_be_cut_off(&self) -> bool {
        let is_unwitnessed = self.heard_any == self.last_request && self.silence() > self.base;
        is_unwitnessed || !self.time_to_resume().is_zero()
    }

    /// The time until the leader counts as silent; zero if it does.
    pub fn time_until_silent(&self) -> Duration {
        let timeout = if self.has_responded { self.timeout().max(MIN_RESUME_TIME) } else { self.timeout() };
        timeout.saturating_sub(self.silence()).max(self.time_to_resume())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Vote;
    use Reception::{CutOff, HearsOthers};
    use tokio::time::advance;

    const fn ms(time: u64) -> Duration {
        Duration::from_millis(time)
    }

    fn leader(term: u64) -> LeaderId {
        Vote::new(term, 7).leader_id
    }

    /// The contact at `end`, after a request at 0 and queries at these times. All times are in ms.
    async fn silent_until(end: u64, queries: &[(u64, Reception)]) -> LeaderContact {
        let mut contact = LeaderContact::new(PeerGaps::default(), ms(350));
        contact.note_request(leader(1));
        for &(time, reception) in queries {
            advance(ms(time) - contact.silence()).await;
            contact.note_query(Instant::now(), reception);
        }
        advance(ms(end) - contact.silence()).await;
        contact
    }

    async fn timeout_after(gap: u64, queries: &[(u64, Reception)], term: u64) -> Duration {
        let mut contact = silent_until(gap, queries).await;
        contact.note_request(leader(term));
        contact.timeout()
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_gap_of_the_leader_alone_raises_its_timeout() {
        let witnessed = [(370, HearsOthers), (490, HearsOthers), (610, HearsOthers)];
        assert_eq!(timeout_after(700, &witnessed, 1).await, ms(1400));
        assert_eq!(timeout_after(300, &[], 1).await, ms(600), "too short for a query");
        assert_eq!(timeout_after(700, &witnessed, 2).await, ms(350), "it may have restarted");
        assert_eq!(timeout_after(700, &[], 1).await, ms(350), "this process was paused");
        assert_eq!(timeout_after(1000, &[(990, HearsOthers)], 1).await, ms(350), "and has just resumed");
        assert_eq!(timeout_after(700, &[(550, CutOff), (690, HearsOthers)], 1).await, ms(350));
    }

    #[tokio::test(start_paused = true)]
    async fn a_silence_is_the_leaders_own_only_with_a_witness() {
        assert!(!silent_until(100, &[]).await.may_be_cut_off(), "it has resigned");
        assert!(!silent_until(1500, &[(370, HearsOthers)]).await.may_be_cut_off());
        assert!(silent_until(1500, &[]).await.may_be_cut_off());
        assert!(silent_until(700, &[(370, HearsOthers), (650, CutOff)]).await.may_be_cut_off());
    }

    #[tokio::test(start_paused = true)]
    async fn silence_counts_anew_after_this_member_was_cut_off() {
        assert_eq!(silent_until(400, &[(370, HearsOthers)]).await.time_until_silent(), ms(0));
        assert_eq!(
            silent_until(700, &[(550, CutOff), (690, HearsOthers)]).await.time_until_silent(),
            ms(750)
        );
        assert_eq!(silent_until(8000, &[(8000, CutOff)]).await.time_until_silent(), MAX_RESUME_TIME);
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_that_responds_after_an_unnoticed_stall_gets_time_to_retransmit() {
        let mut contact = silent_until(400, &[(320, HearsOthers)]).await;
        contact.note_response(Instant::now() - ms(450));
        assert_eq!(contact.time_until_silent(), ms(0), "the query is older than the last request");
        contact.note_response(Instant::now() - ms(80));
        assert_eq!(contact.time_until_silent(), ms(600));
        advance(ms(600)).await;
        contact.note_response(Instant::now());
        assert_eq!(contact.time_until_silent(), ms(0), "responses do not replace its requests");
    }
}
