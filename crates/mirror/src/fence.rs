//! Ends this cluster's own transactions before their topics follow another cluster.
//!
//! A mirrored partition accepts no marker of this cluster. A later commit would succeed without its records.

use super::{Mirror, MirrorError, MirrorResult};
use common::retries::RetryBackoff;
use common::types::Uuid;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

/// Covers the election of a coordinator.
const TIMEOUT: Duration = Duration::from_secs(15);

impl Mirror {
    /// The topics must be read-only already, so that no new transaction writes to them.
    pub(super) async fn fence_transactions(&self, topics: &BTreeSet<Uuid>) -> MirrorResult<()> {
        let (image, deadline) = (self.image(), Instant::now() + TIMEOUT);
        let names = topics.iter().filter_map(|id| Some(image.topics.by_id(*id)?.name.clone())).collect();
        let backoff = RetryBackoff::new(Duration::from_millis(100));
        while let Err(code) = self.services.transactions.abort(&names).await {
            if Instant::now() >= deadline {
                return Err(MirrorError::OpenTransactions(code));
            }
            backoff.wait().await;
        }
        Ok(())
    }
}
