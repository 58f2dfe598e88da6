//! Limits the time for which a connection keeps its thread. Requests differ too much in their work to be counted.

use std::cell::Cell;
use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::time::Instant;

use super::load::RequestLoad;

/// The time after which a connection lets the other tasks run.
const TIME_SLICE: Duration = Duration::from_millis(2);

thread_local! {
    /// The time at which the running connection was resumed.
    static BEGUN: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// The task of a connection. Each time that it is resumed, a new slice begins.
pub(crate) fn timed(
    mut task: impl Future<Output = ()> + Unpin,
    load: Arc<RequestLoad>,
) -> impl Future<Output = ()> {
    poll_fn(move |cx| {
        BEGUN.set(Some(Instant::now()));
        load.note_activity();
        let polled = task.poll_unpin(cx);
        BEGUN.set(None);
        polled
    })
}

/// Whether the caller should yield before it begins more work. Always false outside the task of a connection.
pub fn is_used_up() -> bool {
    BEGUN.get().is_some_and(|begun| begun.elapsed() >= TIME_SLICE)
}
