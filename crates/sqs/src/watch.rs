//! The wait for records in one queue.
//!
//! The long polls of a user form a line, and only the first one uses the watch. So a record wakes one poll, and the
//! number of polls adds no request between brokers.

use crate::call::RETRY_INTERVAL;
use crate::caller::SqsCaller;
use crate::queue::{LeaderPartitions, SqsQueue, by_leader};
use common::seam;
use futures_util::future::select_all;
use std::sync::Arc;
use tokio::task::JoinHandle;
use tokio::time::sleep;
use transport::wire::leases::{LeaseAction, LeaseRequest, MAX_WAIT_MS};

/// A waiting request for each leader with its partitions. It outlasts the poll that has sent it, because cancelling it
/// would close its connection.
#[derive(Default)]
pub(crate) struct QueueWatch(Vec<(LeaderPartitions, JoinHandle<()>)>);

impl QueueWatch {
    /// The next leader that may have records.
    pub async fn next_leader(&mut self, caller: &Arc<SqsCaller>, queue: &SqsQueue) -> i32 {
        let leaders = by_leader(&queue.topic, 0);
        self.0.extract_if(.., |(led, _)| !leaders.contains(led)).for_each(|(_, task)| task.abort());
        for led in leaders {
            if !self.0.iter().any(|(known, _)| *known == led) {
                let action = LeaseAction::Wait { max_ms: MAX_WAIT_MS };
                let request = LeaseRequest {
                    group: queue.group.clone(),
                    topic: queue.topic.id,
                    partitions: led.1.clone(),
                    action,
                };
                let task = seam::spawn(wait(caller.clone(), led.0, request));
                self.0.push((led, task));
            }
        }
        if self.0.is_empty() {
            return std::future::pending().await;
        }
        let first = select_all(self.0.iter_mut().map(|(_, task)| task));
        let (_, nth, _) = first.await;
        self.0.remove(nth).0.0
    }
}

/// The poll learns of a failure when it tries to acquire records.
async fn wait(caller: Arc<SqsCaller>, leader: i32, request: LeaseRequest) {
    let outcome = caller.lease(leader, &request).await;
    if !outcome.is_ok_and(|(response, _)| response.errors.iter().all(|code| *code == 0)) {
        sleep(RETRY_INTERVAL).await;
    }
}
