//! The parts of a producer's append that have to wait: for a thread that validates large batches, and for schemas.

use crate::services::schemas::SchemaRegistry;
use common::seam;
use common::types::{ErrorCode, Now};
use replication::partition::replica::{
    AppendRejected, AppendResults, ProducerAppend, Replica, UnsentAppends,
};
use std::sync::Arc;
use storage::batch::BatchHeader;
use storage::compress::Codec;
use tokio::sync::Semaphore;

/// Compressed batches from this size on are validated on a blocking thread; the switch costs little compared with
/// decompression.
const OFFLOAD_BYTES: usize = 256 << 10;
/// Limits the blocking threads that validate batches, because syncs use the same pool.
static OFFLOADED: Semaphore = Semaphore::const_new(8);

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
        let results = if append.batches.iter().any(|batch| is_expensive(batch)) {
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

/// Whether decompression takes too long for a thread that serves other connections.
fn is_expensive(batch: &[u8]) -> bool {
    let is_compressed = |header: BatchHeader| header.attributes.codec() != Some(Codec::None);
    batch.len() >= OFFLOAD_BYTES && BatchHeader::parse(batch).is_ok_and(is_compressed)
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
