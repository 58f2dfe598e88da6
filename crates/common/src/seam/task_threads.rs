//! A bounded number of threads for any number of tasks that may wait for the same disk.

use super::dedicated::{parent_runtime, share_this_thread, spawn_dedicated};
use futures_util::future::{BoxFuture, FutureExt};
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::sync::mpsc;

/// The first `limit` tasks each have a thread of their own. Further ones share up to `limit` more threads, and end when
/// this value is dropped.
pub struct TaskThreads {
    name: &'static str,
    limit: usize,
    dedicated: TaskCount,
    shared: Vec<(mpsc::UnboundedSender<BoxFuture<'static, ()>>, TaskCount)>,
}

#[derive(Default)]
struct TaskCount(Arc<()>);

impl TaskCount {
    fn get(&self) -> usize {
        Arc::strong_count(&self.0) - 1
    }

    fn counting<F: Future<Output = ()>>(&self, task: F) -> impl Future<Output = ()> + use<F> {
        let counted = self.0.clone();
        task.map(move |()| drop(counted))
    }
}

impl TaskThreads {
    pub fn new(name: &'static str, limit: usize) -> TaskThreads {
        TaskThreads { name, limit: limit.max(1), dedicated: TaskCount::default(), shared: vec![] }
    }

    pub fn spawn(&mut self, task: impl Future<Output = ()> + Send + 'static) {
        // The new thread must not end with that of the caller.
        let parent = parent_runtime();
        let _entered = parent.as_ref().map(Handle::enter);
        let task = task.boxed();
        if self.dedicated.get() < self.limit {
            return spawn_dedicated(self.name, self.dedicated.counting(task));
        }
        if self.shared.len() < self.limit {
            let (sender, mut tasks) = mpsc::unbounded_channel();
            spawn_dedicated(self.name, async move {
                share_this_thread();
                while let Some(task) = tasks.recv().await {
                    super::spawn(task);
                }
            });
            self.shared.push((sender, TaskCount::default()));
        }
        if let Some((thread, count)) = self.shared.iter().min_by_key(|(_, count)| count.get()) {
            // The thread ends early only with the runtime.
            let _ = thread.send(count.counting(task).boxed());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::seam::dedicated::has_own_thread;
    use std::collections::HashSet;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_task_outlives_the_dedicated_thread_that_has_spawned_it() {
        let (ask, mut asked) = mpsc::unbounded_channel::<()>();
        let (report, mut reports) = mpsc::unbounded_channel();
        let task = async move {
            asked.recv().await;
            report.send(has_own_thread()).unwrap();
        };
        crate::seam::run_dedicated("first", async { TaskThreads::new("second", 1).spawn(task) }).await;
        ask.send(()).unwrap();
        assert_eq!(reports.recv().await, Some(true));
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn ten_times_the_tasks_take_no_more_threads() {
        for tasks in [10, 100] {
            let (mut threads, (report, mut reports)) =
                (TaskThreads::new("test", 2), mpsc::unbounded_channel());
            for report in std::iter::repeat_n(report, tasks) {
                threads.spawn(async move {
                    report.send((std::thread::current().id(), has_own_thread())).unwrap();
                    report.closed().await;
                });
            }
            let mut seen = vec![];
            while seen.len() < tasks {
                seen.extend(reports.recv().await);
            }
            assert_eq!(HashSet::<_>::from_iter(seen.iter().map(|(thread, _)| thread)).len(), 4);
            assert_eq!(seen.iter().filter(|(_, may_block)| *may_block).count(), 2);
        }
    }
}
