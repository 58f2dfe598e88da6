//! Awaits many futures at once. The functions of `futures_util` with these names compile a scheduler for each type of
//! future, which lengthens a release build. These share one, at the price of two allocations for each future.

use futures_util::FutureExt;
use futures_util::future::BoxFuture;

/// Returns the outputs in the order of the futures.
pub fn join_all<'a, F>(futures: impl IntoIterator<Item = F>) -> BoxFuture<'a, Vec<F::Output>>
where
    F: Future<Output: Send> + Send + 'a,
{
    outputs_while(boxed(futures), |_| true)
}

/// Like `join_all`, but an error cancels the other futures.
pub fn try_join_all<'a, T: Send + 'a, E: Send + 'a>(
    futures: impl IntoIterator<Item: Future<Output = Result<T, E>> + Send + 'a>,
) -> BoxFuture<'a, Result<Vec<T>, E>> {
    let outputs = outputs_while(boxed(futures), Result::is_ok);
    Box::pin(async { outputs.await.into_iter().collect() })
}

fn boxed<'a, F: Future + Send + 'a>(futures: impl IntoIterator<Item = F>) -> Vec<BoxFuture<'a, F::Output>> {
    let mut boxed = Vec::new();
    for future in futures {
        boxed.push(future.boxed());
    }
    boxed
}

/// The result lacks the outputs of cancelled futures.
fn outputs_while<'a, T: Send + 'a>(
    futures: Vec<BoxFuture<'a, T>>,
    goes_on: fn(&T) -> bool,
) -> BoxFuture<'a, Vec<T>> {
    Box::pin(async move {
        let mut outputs: Vec<Option<T>> = futures.iter().map(|_| None).collect();
        let mut tasks: Vec<Task<'_>> = Vec::with_capacity(futures.len());
        for (future, output) in futures.into_iter().zip(&mut outputs) {
            tasks.push(Box::pin(async move { goes_on(output.insert(future.await)).then_some(()).ok_or(()) }));
        }
        run(tasks).await;
        outputs.into_iter().flatten().collect()
    })
}

type Task<'a> = BoxFuture<'a, Result<(), ()>>;

fn run(tasks: Vec<Task<'_>>) -> BoxFuture<'_, ()> {
    futures_util::future::try_join_all(tasks).map(drop).boxed()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn futures_run_at_once_and_their_outputs_keep_their_order() {
        for count in [0, 3, 100] {
            let start = Instant::now();
            let wait = async |seconds| sleep(Duration::from_secs(seconds)).map(|()| seconds).await;
            assert_eq!(join_all((1..=count).rev().map(wait)).await, Vec::from_iter((1..=count).rev()));
            assert_eq!(start.elapsed().as_secs(), count);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_error_cancels_the_other_futures() {
        let start = Instant::now();
        let wait = async |seconds| {
            sleep(Duration::from_secs(seconds)).await;
            if seconds == 2 { Err("failed") } else { Ok(seconds) }
        };
        assert_eq!(try_join_all([1, 9, 2].map(wait)).await, Err("failed"));
        assert_eq!(start.elapsed().as_secs(), 2);
        assert_eq!(try_join_all([3, 1].map(wait)).await, Ok(vec![3, 1]));
    }
}
