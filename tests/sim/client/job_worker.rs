//! A share consumer that processes jobs. It has a session with each leader of its partitions, and polls them in turn.

use super::leader_session::{LeaderSession, Subscriber};
use super::share_group::{LEAVE_EPOCH, Membership};
use super::share_session::outcome;
use super::wire::checked;
use super::{Client, RETRY_INTERVAL, committer};
use crate::invariants::jobs::{Conduct, Delivery, GroupRules, JobId, Ledger, SharedLedger, TOPICS, jobs_in};
use crate::invariants::shares::{ACCEPT, AnswerOutcome, REJECT, RELEASE};
use common::seam::Clock;
use common::types::Uuid;
use std::collections::BTreeMap;
use std::io;
use storage::batch::batches;
use tokio::time::sleep;
use transport::messages::share_fetch_response::PartitionData;

/// The acknowledgement type of an offset without a record.
const GAP: i8 = 0;
/// The longest wait for records in one round through all sessions.
const MAX_WAIT_MS: i32 = 250;
/// The longest time for the jobs of one partition in a response, ms.
const MAX_WORK: usize = 20;
const CRASH_ONE_IN: usize = 30;
/// One job in this many is released until it reaches the delivery limit.
const BAD_ONE_IN: usize = 11;

/// A client that works for a group of the ledger until the group is stopped.
#[derive(Clone)]
pub struct Worker {
    pub client: Client,
    pub ledger: SharedLedger,
    pub group: usize,
}

impl Worker {
    pub fn rules(&self) -> GroupRules {
        self.ledger.lock().groups[self.group].rules
    }

    pub fn conduct(&self) -> Conduct {
        self.ledger.lock().groups[self.group].conduct
    }

    pub async fn run_in_share_group(self, member: String) {
        let mut membership = Membership::default();
        while let Err(error) = self.take_part(&member, &mut membership).await {
            tracing::debug!(member, %error, "worker reconnects");
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Works until an error, or until it has left the group.
    async fn take_part(&self, member: &str, membership: &mut Membership) -> io::Result<()> {
        let group = self.rules().name;
        let mut coordinator = committer::coordinator(&self.client, group).await?;
        let (mut assigned, mut sessions) = (vec![], vec![]);
        while self.conduct() != Conduct::Stopped {
            membership.heartbeat(&mut coordinator, group, member, &TOPICS, membership.epoch).await?;
            if assigned != membership.assigned {
                assigned.clone_from(&membership.assigned);
                let subscriber = Subscriber { group, member, topics: &TOPICS };
                sessions = subscriber.connect(&self.client, &mut coordinator, &assigned).await?;
            }
            let count = sessions.len() as i32;
            if count == 0 {
                sleep(RETRY_INTERVAL).await;
            }
            for session in &mut sessions {
                self.poll(session, MAX_WAIT_MS / count).await?;
            }
        }
        if membership.epoch > 0 {
            membership.heartbeat(&mut coordinator, group, member, &TOPICS, LEAVE_EPOCH).await?;
        }
        Ok(())
    }

    async fn poll(&self, session: &mut LeaderSession, max_wait_ms: i32) -> io::Result<()> {
        let (requested, is_stuck) = (Clock::wall().unix_ms(), self.conduct() == Conduct::Stuck);
        let response = session.fetch(&self.client, max_wait_ms).await?;
        let mut seen = vec![];
        for (topic, data) in response.iter().filter(|(_, data)| !data.acquired_records.is_empty()) {
            seen.push((*topic, data, self.receive(data, requested, is_stuck)));
        }
        if is_stuck {
            seen.clear();
        }
        for (topic, data, deliveries) in seen {
            self.process(session, topic, data, &deliveries).await?;
        }
        response.iter().try_for_each(|(_, data)| checked(data.error_code))
    }

    /// Enters the acquired jobs in the ledger.
    fn receive(&self, data: &PartitionData, requested: i64, is_stuck: bool) -> Vec<Delivery> {
        let bytes = data.records.read().expect("records in memory");
        let received = Clock::wall().unix_ms();
        let delivery = |(offset, job)| {
            let mut ranges = data.acquired_records.iter();
            let count = ranges
                .find(|range| (range.first_offset..=range.last_offset).contains(&offset))?
                .delivery_count;
            Some(Delivery { job, place: (data.partition_index, offset), count, requested, received })
        };
        let jobs = batches(&bytes).flat_map(|batch| jobs_in(&batch.expect("a whole batch")));
        let deliveries: Vec<_> = jobs.filter_map(delivery).collect();
        let enter = if is_stuck { Ledger::unseen } else { Ledger::delivered };
        deliveries.iter().for_each(|delivery| enter(&mut self.ledger.lock(), self.group, *delivery));
        deliveries
    }

    async fn process(
        &self,
        session: &mut LeaderSession,
        topic: Uuid,
        data: &PartitionData,
        deliveries: &[Delivery],
    ) -> io::Result<()> {
        self.client.pause(MAX_WORK).await;
        if self.conduct() == Conduct::Mixed && self.client.below(CRASH_ONE_IN) == 0 {
            return Err(io::Error::other("the worker crashes"));
        }
        let offsets = data.acquired_records.iter().flat_map(|range| range.first_offset..=range.last_offset);
        let mut kinds: BTreeMap<i64, i8> = offsets.map(|offset| (offset, GAP)).collect();
        for delivery in deliveries {
            let kind = self.choose(delivery.job);
            self.ledger.lock().processed(self.group, delivery.job, kind);
            kinds.insert(delivery.place.1, kind);
        }
        let answer = session.acknowledge(topic, data.partition_index, &Vec::from_iter(kinds.clone())).await?;
        if matches!(outcome(&answer), AnswerOutcome::Written) {
            for delivery in deliveries {
                self.ledger.lock().confirmed(self.group, *delivery, kinds[&delivery.place.1]);
            }
        }
        checked(answer.error_code)
    }

    fn choose(&self, job: JobId) -> i8 {
        match (self.conduct(), self.client.below(8)) {
            (Conduct::Releasing, _) | (Conduct::Mixed, 0) => RELEASE,
            (Conduct::Mixed, _) if job.is_multiple_of(BAD_ONE_IN) => RELEASE,
            (Conduct::Mixed, 1) => REJECT,
            _ => ACCEPT,
        }
    }
}
