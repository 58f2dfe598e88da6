//! Whether an active controller that misses most brokers hands over, or fences them. The fault may be its own, for
//! example a firewall, and only another controller can tell.

use common::types::Mono;
use metadata::broker_sessions::BrokerSilence;
use std::time::Duration;

/// A controller hands over at most once in this time, which exceeds the sessions of several successors.
const MIN_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct ControllerHandover {
    /// The member that was the active controller before this node, unless it has failed or stopped. So it has handed
    /// over.
    predecessor: Option<u64>,
    handed_over_at: Option<Mono>,
}

impl ControllerHandover {
    /// Another member has become the active controller.
    pub fn follows(&mut self, member: u64) {
        self.predecessor = Some(member);
    }

    pub fn disconnected(&mut self, member: u64) {
        self.predecessor.take_if(|predecessor| *predecessor == member);
    }

    pub fn predecessor_was_silent(&mut self) {
        self.predecessor = None;
    }

    /// Sessions have expired. Returns whether to hand over instead of fencing their brokers.
    pub fn decide(&mut self, silence: BrokerSilence, now: Mono) -> bool {
        let may_be_at_fault = match silence {
            BrokerSilence::OfFew => false,
            BrokerSilence::OfMost => true,
            BrokerSilence::OfMostSinceElection => self.predecessor.is_none(),
        };
        if !may_be_at_fault || self.handed_over_at.is_some_and(|at| now.since(at) < MIN_INTERVAL) {
            return false;
        }
        self.handed_over_at = Some(now);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use BrokerSilence::*;
    use common::testing::time;

    fn hands_over(silence: BrokerSilence, event: fn(&mut ControllerHandover)) -> bool {
        let mut handover = ControllerHandover::default();
        handover.follows(7);
        event(&mut handover);
        handover.decide(silence, time(0))
    }

    #[test]
    fn a_successor_that_hears_no_more_brokers_fences_them() {
        let silences = [OfFew, OfMost, OfMostSinceElection];
        assert_eq!(silences.map(|silence| hands_over(silence, |_| ())), [false, true, false]);
        assert!(!hands_over(OfMostSinceElection, |it| it.disconnected(8)));
    }

    #[test]
    fn a_predecessor_that_has_ended_says_nothing_about_the_brokers() {
        assert!(hands_over(OfMostSinceElection, |it| it.disconnected(7)));
        assert!(hands_over(OfMostSinceElection, ControllerHandover::predecessor_was_silent));
    }

    #[test]
    fn the_role_is_not_passed_round() {
        let mut handover = ControllerHandover::default();
        assert_eq!([0, 30_000, 60_000].map(|now| handover.decide(OfMost, time(now))), [true, false, true]);
    }
}
