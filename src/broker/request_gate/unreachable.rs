//! Turns clients away while the controller answers this broker, but cannot or may not send it metadata. The broker is
//! fenced then, and would go on acting as a leader that can commit nothing. Without any controller, it keeps serving.

use super::RequestGate;
use common::problems::{Problem, ProblemRegistry};
use host::metadata_wait::NO_TOPICS;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// The time for a controller to answer, and then to send its next heartbeat. It may have been elected just now.
const CONTACT_TIME: Duration = Duration::from_secs(1);
/// For the response to the request that has taken this broker's permission.
const RESPONSE_TIME: Duration = Duration::from_millis(250);

impl RequestGate {
    /// Runs until the broker has stopped. `is_suspended` is that of its heartbeats.
    pub(crate) async fn close_while_unreachable(
        self: Arc<Self>,
        mut is_suspended: watch::Receiver<bool>,
        disconnect_clients: impl Fn(),
    ) {
        while is_suspended.wait_for(|is_suspended| *is_suspended).await.is_ok() {
            let answer = timeout(CONTACT_TIME, self.controller.metadata.submit_committed(NO_TOPICS)).await;
            sleep(CONTACT_TIME).await;
            if is_suspended.has_changed().unwrap_or(true) || !matches!(answer, Ok(Ok(_))) {
                continue;
            }
            self.is_unreachable.store(true, Ordering::Relaxed);
            disconnect_clients();
            // An error ends the loop too.
            let _ = is_suspended.changed().await;
            self.is_unreachable.store(false, Ordering::Relaxed);
        }
    }

    /// Never returns. A refused voter still receives metadata, so it sends clients to the others.
    pub(crate) async fn close_while_refused(self: Arc<Self>, disconnect_clients: impl Fn()) {
        let access = self.controller.quorum.node_access();
        loop {
            access.until_shut_out(true).await;
            self.is_unreachable.store(true, Ordering::Relaxed);
            sleep(RESPONSE_TIME).await;
            disconnect_clients();
            access.until_shut_out(false).await;
            self.is_unreachable.store(false, Ordering::Relaxed);
        }
    }

    /// `problems` is the broker's registry. That of the gate's own context is checked only on a dedicated controller.
    pub(crate) fn report_unreachable(&self, problems: &ProblemRegistry) {
        let (is_unreachable, metadata) = (self.is_unreachable.clone(), self.controller.metadata.clone());
        let me = self.controller.config.node_id;
        let refusal = self.controller.quorum.node_access().own_refusal();
        let problem = move || {
            let consequence = format!("node {me} receives no metadata, and serves no clients");
            if let Some(refusal) = &*refusal.borrow() {
                let summary = format!("the controller refuses node {me}: {refusal}");
                return Some(Problem::new(
                    summary,
                    consequence,
                    "grant the permission again, or stop the node",
                ));
            }
            let status = metadata.status().borrow().clone();
            let address = peer::MemberAddress::parse(status.address(status.node_id)?)?.at;
            Some(Problem::new(
                format!("the controller cannot reach node {me} at {address}"),
                consequence,
                "check its advertised.listeners and the firewalls between the nodes",
            ))
        };
        let check = move || Vec::from_iter(is_unreachable.load(Ordering::Relaxed).then(&problem).flatten());
        problems.register("address", Box::new(check));
    }
}
