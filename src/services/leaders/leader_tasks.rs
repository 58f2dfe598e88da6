//! Tasks that run while this broker leads a partition.

use common::types::{LeaderEpoch, TopicPartition};
use futures_util::future::BoxFuture;
use std::collections::BTreeMap;
use storage::sync::Mutex;
use tokio::task::JoinSet;

/// Runs one task at a time for each partition, and cancels it when its leader epoch ends.
#[derive(Default)]
pub struct LeaderTasks(Mutex<BTreeMap<TopicPartition, LeaderTask>>);

struct LeaderTask {
    epoch: LeaderEpoch,
    /// A set of one task. Unlike a `JoinHandle`, it cancels the task when it is dropped.
    handle: JoinSet<()>,
}

impl LeaderTasks {
    /// Cancels the partition's task unless it belongs to `led_in`, the epoch in which this broker now leads.
    pub fn role_changed(&self, partition: TopicPartition, led_in: Option<LeaderEpoch>) {
        let mut tasks = self.0.lock();
        if led_in.is_none() {
            tasks.remove(&partition);
        } else if let Some(task) = tasks.get_mut(&partition).filter(|task| Some(task.epoch) != led_in) {
            task.handle.abort_all();
        }
    }

    /// Runs `task` once the partition's previous task has ended. Within one epoch, the log would accept writes of both.
    pub fn spawn(&self, partition: TopicPartition, epoch: LeaderEpoch, task: BoxFuture<'static, ()>) {
        let mut tasks = self.0.lock();
        let previous = tasks.remove(&partition);
        let mut handle = JoinSet::new();
        handle.spawn(async move {
            if let Some(mut previous) = previous {
                previous.handle.join_next().await;
            }
            task.await;
        });
        tasks.insert(partition, LeaderTask { epoch, handle });
    }

    pub fn cancel_all(&self) {
        self.0.lock().clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::types::Uuid;
    use std::time::Duration;
    use tokio::sync::oneshot;
    use tokio::time::timeout;

    const PARTITION: TopicPartition = TopicPartition { topic: Uuid::nil(), partition: 0 };

    /// Starts a task that runs until the returned sender is dropped.
    fn start(tasks: &LeaderTasks, epoch: i32) -> oneshot::Sender<()> {
        let epoch = LeaderEpoch(epoch);
        let (sender, receiver) = oneshot::channel();
        tasks.role_changed(PARTITION, Some(epoch));
        tasks.spawn(PARTITION, epoch, Box::pin(async move { _ = receiver.await }));
        sender
    }

    async fn has_ended(task: &mut oneshot::Sender<()>) -> bool {
        timeout(Duration::from_secs(1), task.closed()).await.is_ok()
    }

    #[tokio::test(start_paused = true)]
    async fn running_and_waiting_tasks_end_with_their_epoch() {
        let tasks = LeaderTasks::default();
        let (mut running, mut waiting) = (start(&tasks, 1), start(&tasks, 1));
        assert!(!has_ended(&mut running).await);
        let mut next = start(&tasks, 2);
        assert!(has_ended(&mut running).await && has_ended(&mut waiting).await);
        assert!(!has_ended(&mut next).await);
        tasks.role_changed(PARTITION, None);
        assert!(has_ended(&mut next).await);
    }

    #[tokio::test(start_paused = true)]
    async fn a_task_waits_for_its_predecessor() {
        let tasks = LeaderTasks::default();
        let first = start(&tasks, 1);
        let (mut second, receiver) = oneshot::channel();
        tasks.spawn(PARTITION, LeaderEpoch(1), Box::pin(async move { drop(receiver) }));
        assert!(!has_ended(&mut second).await);
        drop(first);
        assert!(has_ended(&mut second).await);
    }
}
