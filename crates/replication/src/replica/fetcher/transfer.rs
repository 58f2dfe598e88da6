//! The wait for one response, and the commands that arrive meanwhile.

use super::FetcherCommand;
use common::types::TopicPartition;
use std::time::Duration;
use storage::sync::Mutex;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::{Instant, sleep_until};

/// A new partition interrupts a fetch only after this time, so that fetches complete under a stream of commands.
const MIN_FETCH_TIME: Duration = Duration::from_millis(20);

/// The commands that end the wait, unless a long response is arriving: it would have to be sent again.
#[derive(Clone, Copy)]
pub(super) enum InterruptedBy {
    Nothing,
    NewPartition,
    AnyCommand,
}

#[derive(Default)]
pub(super) struct Transfer(Mutex<TransferState>);

#[derive(Default)]
struct TransferState {
    is_long: bool,
    new_partitions: Vec<TopicPartition>,
}

impl Transfer {
    /// Records that a long response is arriving. Returns the new partitions that wait for its end.
    pub(crate) fn progressed(&self) -> Vec<TopicPartition> {
        let mut state = self.0.lock();
        state.is_long = true;
        state.new_partitions.clone()
    }

    /// Defers commands until one interrupts the wait, or the fetcher has to stop.
    pub async fn interrupted(
        &self,
        by: InterruptedBy,
        commands: &mut UnboundedReceiver<FetcherCommand>,
        deferred: &mut Vec<FetcherCommand>,
    ) {
        let earliest = matches!(by, InterruptedBy::NewPartition).then(|| Instant::now() + MIN_FETCH_TIME);
        while let Some(command) = commands.recv().await {
            let new = match &command {
                FetcherCommand::Follow { replica, .. } => Some(replica.id()),
                FetcherCommand::Unfollow(_) => None,
            };
            deferred.push(command);
            self.0.lock().new_partitions.extend(new);
            let is_long = self.0.lock().is_long;
            match (by, earliest) {
                _ if is_long => {}
                (InterruptedBy::AnyCommand, _) => return,
                (_, Some(earliest)) if new.is_some() => return sleep_until(earliest).await,
                _ => {}
            }
        }
    }
}
