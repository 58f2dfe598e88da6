//! Requests that arrive while the transaction coordinator is loading.

use crate::api::context::Context;
use crate::services::transactions::transaction_client::coordinator_of;
use host::metadata_wait::catch_up;
use metadata::controller::TRANSACTIONS_TOPIC;
use std::time::Duration;
use tokio::time::timeout;

/// How long a request waits until its coordinator knows of its election and has loaded the transactional id.
const LOAD_TIMEOUT: Duration = Duration::from_secs(1);

/// If this broker coordinates the transactional id, waits until it has loaded it. The client may know the new
/// coordinator from another broker before this one does.
pub async fn loaded(cx: &Context, id: &str) {
    let loaded = async {
        if cx.image().topics.by_name(TRANSACTIONS_TOPIC).is_none() {
            // If this fails, so does the request.
            let _ = catch_up(&cx.node.metadata).await;
        }
        if coordinator_of(&cx.image(), id) == Some(cx.node.id) {
            cx.node.services.transactions.wait_until_loaded(id, LOAD_TIMEOUT).await;
        }
    };
    // After the timeout the request gets the error of a coordinator that is still loading.
    let _ = timeout(LOAD_TIMEOUT, loaded).await;
}
