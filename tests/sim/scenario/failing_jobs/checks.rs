//! The invariants of order, isolation, progress and the counters. Each check returns its violations.
//!
//! A replaced leader may deliver a complete job again until it learns of its successor. It cannot complete a job, so
//! even its deliveries must wait for their predecessors.

use super::history::{JobHistory, Nature, Place, Report};
use crate::invariants::shares::ACCEPT;
use common::types::ShareOutcomes;

impl JobHistory {
    /// A job is delivered only after all earlier ones with its key are complete, and these do not return.
    pub fn disorder(&self, group: &str) -> Vec<String> {
        let check = |place: &Place| {
            let (earlier, fault) = self
                .predecessors(*place)
                .find_map(|earlier| Some((earlier, self.order_fault(group, earlier, *place)?)))?;
            Some(format!("{}\n{fault} {}", self.describe(group, *place), self.describe(group, earlier)))
        };
        self.groups[group].attempts.keys().filter_map(check).collect()
    }

    fn order_fault(&self, group: &str, earlier: Place, later: Place) -> Option<&'static str> {
        let (before, after) = (self.attempts(group, earlier), self.attempts(group, later));
        let received = after.first()?.poll.received;
        if self.earliest_end(group, earlier).is_none_or(|end| end > received) {
            Some("has overtaken")
        } else if before.iter().any(|it| after.iter().any(|other| it.poll.received == other.poll.received)) {
            Some("shares a poll with")
        } else if before.iter().any(|it| it.poll.requested > received && !it.has_replaced_leader) {
            Some("is followed by")
        } else {
            None
        }
    }

    /// A last attempt is alone in its poll, so that no other job decides its outcome. No expired job is delivered.
    pub fn wrong_deliveries(&self, group: &str) -> Vec<String> {
        let mut wrong = vec![];
        for (place, attempts) in &self.groups[group].attempts {
            if attempts.iter().any(|it| it.count >= self.delivery_limit && it.poll.size > 1) {
                wrong.push(format!("a last attempt is not alone: {}", self.describe(group, *place)));
            }
            if self.jobs[place].nature == Nature::Expired {
                wrong.push(format!("delivered after its TTL: {}", self.describe(group, *place)));
            }
        }
        wrong
    }

    /// Every job has a reason to be complete, and each good one is accepted. Only a fault of a node or the network may
    /// take the last attempt from a good job, or the confirmation from its worker.
    pub fn neglected(&self, group: &str, had_faults: bool) -> Vec<String> {
        let is_neglected = |place: &Place| {
            let is_owed = self.jobs[place].nature == Nature::Good && !had_faults;
            // A worker cannot tell whether a late acceptance has had an effect.
            let is_accepted = self.is_confirmed(group, *place, ACCEPT)
                || self.is_queue && self.may_be_accepted(group, *place)
                || self.stays_complete(group, *place);
            is_owed && !is_accepted || self.earliest_end(group, *place).is_none()
        };
        let neglected = self.jobs.keys().copied().filter(is_neglected);
        neglected.map(|place| format!("never accepted: {}", self.describe(group, place))).collect()
    }

    /// The counters of a partition claim no more outcomes than it has records, and no acceptance without a worker.
    pub fn overcount(&self, group: &str, partition: i32, counters: ShareOutcomes) -> Option<String> {
        let (records, acceptable) = (self.end(partition), self.acceptable(group, partition));
        (total(counters) > records || counters.accepted > acceptable).then(|| {
            format!(
                "{group} claims {counters:?} in partition {partition}: {acceptable} of {records} are accepted"
            )
        })
    }

    fn acceptable(&self, group: &str, partition: i32) -> i64 {
        let elsewhere = &self.groups[group].completed_elsewhere;
        let is_acceptable = |place: &Place| elsewhere.contains(place) || self.may_be_accepted(group, *place);
        self.places(partition).filter(is_acceptable).count() as i64
    }

    /// A group that has finished all records in one cluster has counted each of them.
    pub fn undercounts(&self, group: &str) -> Vec<String> {
        let mut wrong = vec![];
        for (partition, Report { counters, .. }) in &self.groups[group].final_reports {
            let places = || self.places(*partition);
            let accepted = places().filter(|it| self.is_confirmed(group, *it, ACCEPT)).count() as i64;
            let expired = places().filter(|it| self.jobs[it].nature == Nature::Expired).count() as i64;
            let records = self.end(*partition);
            let is_complete = counters.accepted + counters.dead_lettered + counters.dropped == records;
            if !is_complete || counters.accepted < accepted || counters.expired != expired {
                let known = format!("{records} records, {accepted} accepted, {expired} expired");
                wrong.push(format!("{group} counts {counters:?} in partition {partition}: {known}"));
            }
        }
        wrong
    }
}

fn total(it: ShareOutcomes) -> i64 {
    it.accepted + it.filtered + it.skipped + it.dead_lettered + it.dropped
}
