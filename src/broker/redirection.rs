//! Sends the clients of a broker that may have been replaced to other brokers for metadata.
//!
//! A broker that is cut off cannot tell whether it has successors, or the other nodes are down. So it goes on serving
//! committed records, and redirects its clients only for a moment in each period:
//!
//! ```text
//!   proof overdue ─► 1 s ─► disconnect clients; for 1.5 s, name itself as no leader or coordinator ─► 2.5 s ─┐
//!                     ▲                                                                                      │
//!                     └──────────────────────────────────────────────────────────────────────────────────────┘
//! ```
//! A client that reaches another broker learns of the successor. One that does not comes back.

use crate::api::BrokerContext;
use common::problems::Problem;
use host::metadata_wait::NO_TOPICS;
use peer::MemberAddress;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

/// The time for a controller that has just been elected to confirm this broker.
const CONTACT_TIME: Duration = Duration::from_secs(1);
/// Longer than a client's backoff between two requests for metadata, which is at most 1.2 s by default.
const REDIRECT_TIME: Duration = Duration::from_millis(1500);
/// With the other two times, this gives a client two chances within 15 s of a cut.
const SERVING_TIME: Duration = Duration::from_millis(2500);

pub struct Redirection<D> {
    pub node: Arc<BrokerContext>,
    /// See [`peer::HeartbeatSender::is_suspended`].
    pub is_suspended: watch::Receiver<bool>,
    pub disconnect_clients: D,
}

impl<D: Fn()> Redirection<D> {
    /// Runs until the broker has stopped. `is_overdue` is the state of its [proof](super::leader_proof).
    pub async fn run(mut self, mut is_overdue: watch::Receiver<bool>) {
        let lacks_metadata = Arc::<AtomicBool>::default();
        self.register_problem(lacks_metadata.clone());
        while is_overdue.wait_for(|is_overdue| *is_overdue).await.is_ok() {
            tokio::select! {
                biased;
                _ = is_overdue.wait_for(|is_overdue| !*is_overdue) => {}
                _ = self.repeat(&lacks_metadata) => {}
            }
            lacks_metadata.store(false, Ordering::Relaxed);
            self.node.is_redirecting.store(false, Ordering::Relaxed);
        }
    }

    async fn repeat(&mut self, lacks_metadata: &AtomicBool) -> Infallible {
        let mut is_logged = false;
        loop {
            sleep(CONTACT_TIME).await;
            let redirects = lacks_metadata.load(Ordering::Relaxed) || is_deserted(&self.node);
            self.node.is_redirecting.store(redirects, Ordering::Relaxed);
            if redirects {
                (self.disconnect_clients)();
            }
            if redirects && !std::mem::replace(&mut is_logged, true) {
                tracing::warn!(
                    "no controller confirms this broker, so it may have been replaced; until one does, it disconnects \
                     its clients every 5 s, so that they ask other brokers"
                );
            }
            sleep(REDIRECT_TIME).await;
            self.node.is_redirecting.store(false, Ordering::Relaxed);
            let question = timeout(SERVING_TIME, self.node.metadata.submit_committed(NO_TOPICS));
            let (answer, ()) = tokio::join!(question, sleep(SERVING_TIME));
            let is_suspended = *self.is_suspended.borrow();
            lacks_metadata.store(is_suspended && matches!(answer, Ok(Ok(_))), Ordering::Relaxed);
        }
    }

    /// `lacks_metadata`: a controller answers this broker, but sends it nothing.
    fn register_problem(&self, lacks_metadata: Arc<AtomicBool>) {
        let (me, metadata) = (self.node.id, self.node.metadata.clone());
        let problem = move || {
            let status = metadata.status().borrow().clone();
            let address = MemberAddress::parse(status.address(status.node_id)?)?.at;
            Some(Problem::new(
                format!("the controller cannot reach node {me} at {address}"),
                format!("node {me} receives no metadata, and is fenced"),
                "check its advertised.listeners, and the firewalls and the MTU between the nodes",
            ))
        };
        let check = move || Vec::from_iter(lacks_metadata.load(Ordering::Relaxed).then(&problem).flatten());
        self.node.problems.register("address", Box::new(check));
    }
}

/// Whether a follower or a leader of this broker is missing too. Otherwise no partition of it has another leader.
fn is_deserted(node: &BrokerContext) -> bool {
    let now = node.clock.mono();
    !node.contact.fetches.since(Instant::now()).is_empty()
        || node.replicas.all().iter().any(|replica| replica.may_have_successor(now))
}
