//! The parts of a producer's append that have to wait: for a thread that runs the codecs, and for schemas.

use crate::services::schemas::SchemaRegistry;
use common::seam;
use common::types::{ErrorCode, Now};
use replication::partition::replica::{
    AppendRejected, AppendResults, ProducerAppend, Replica, UnsentAppends,
};
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::sync::Semaphore;

/// Batches that need the codecs for so long are validated on a blocking thread. The switch costs a few percent of it.
const OFFLOAD_TIME: Duration = Duration::from_millis(1);
/// Limits the blocking threads that validate batches, because syncs use the same pool.
static OFFLOADED: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(validation_threads()));

/// One for each core. A small machine has more, because these threads also write, and may wait for a disk.
pub fn validation_threads() -> usize {
    std::thread::available_parallelism().map_or(0, usize::from).max(8)
}

/// Like [`Replica::append_batches`], but loads the schemas that the batches need. Sends `unsent` before it waits.
pub async fn append(
    schemas: &SchemaRegistry,
    replica: &Arc<Replica>,
    append: &ProducerAppend,
    now: Now,
    unsent: &mut UnsentAppends,
) -> AppendResults {
    let mut has_updated = false;
    loop {
        let results = if is_expensive(replica, append) {
            unsent.send();
            // Boxed, because other appends need no memory for it.
            Box::pin(append_offloaded(replica.clone(), append.clone(), now)).await
        } else {
            replica.append_batches(append, now, unsent)
        };
        if has_updated || !needs_schemas(&results) {
            return results;
        }
        unsent.send();
        schemas.update_accepted(replica).await;
        has_updated = true;
    }
}

/// Whether nothing was appended, because the replica's list of schemas may be outdated.
pub fn needs_schemas(results: &AppendResults) -> bool {
    results.first().is_some_and(|result| result.as_ref().is_err_and(AppendRejected::needs_schemas))
}

/// Whether validation takes too long for a thread that serves other connections.
pub(crate) fn is_expensive(replica: &Replica, append: &ProducerAppend) -> bool {
    replica.codec_time(&append.batches) >= OFFLOAD_TIME
}

async fn append_offloaded(replica: Arc<Replica>, append: ProducerAppend, now: Now) -> AppendResults {
    // The semaphore is never closed.
    let _permit = OFFLOADED.acquire().await;
    let count = append.batches.len();
    let appending = seam::blocking(move || {
        seam::catch_panic(|| replica.append_batches(&append, now, &mut UnsentAppends::default()))
    });
    let failed = || (0..count).map(|_| Err(ErrorCode::UnknownServerError.into())).collect();
    appending.await.ok().flatten().unwrap_or_else(failed)
}
