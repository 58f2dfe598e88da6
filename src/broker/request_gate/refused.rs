//! Turns clients away while the controller refuses this broker, which lacks its permission. The broker is fenced then,
//! and would go on acting as a leader that can commit nothing.

use super::RequestGate;
use common::problems::{Problem, ProblemRegistry};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::sleep;

/// For the response to the request that has taken this broker's permission.
const RESPONSE_TIME: Duration = Duration::from_millis(250);

impl RequestGate {
    /// Never returns. A refused voter still receives metadata, so it sends clients to the others.
    pub(crate) async fn close_while_refused(self: Arc<Self>, disconnect_all: impl Fn()) {
        let access = self.controller.quorum.node_access();
        loop {
            access.until_shut_out(true).await;
            self.is_refused.store(true, Ordering::Relaxed);
            sleep(RESPONSE_TIME).await;
            disconnect_all();
            access.until_shut_out(false).await;
            self.is_refused.store(false, Ordering::Relaxed);
        }
    }

    /// `problems` is the broker's registry. That of the gate's own context is checked only on a dedicated controller.
    pub(crate) fn report_refusal(&self, problems: &ProblemRegistry) {
        let (is_refused, me) = (self.is_refused.clone(), self.controller.config.node_id);
        let refusal = self.controller.quorum.node_access().own_refusal();
        let problem = move || {
            Some(Problem::new(
                format!("the controller refuses node {me}: {}", refusal.borrow().as_ref()?),
                format!("node {me} receives no metadata, and serves no clients"),
                "grant the permission again, or stop the node",
            ))
        };
        let check = move || Vec::from_iter(is_refused.load(Ordering::Relaxed).then(&problem).flatten());
        problems.register("address", Box::new(check));
    }
}
