//! Tells the controller from which brokers this one cannot fetch although they are not fenced, so that they hand over
//! the partitions whose followers they do not serve.
//!
//! Only failing fetches begin a report. A broker that has handed over has no partition left to fetch, so a trial fetch
//! shows when its report can end. While all links work, nothing is sent.

use super::Services;
use common::problems::{Problem, ProblemEvidence};
use common::types::{BrokerEpoch, BrokerId};
use futures_util::future::join_all;
use host::metadata_wait::NO_TOPICS;
use metadata::MetadataImage;
use metadata::controller::ReportFailedLinks;
use peer::PeerUnreachable;
use replication::replica::{FailingFetches, LeaderReachability};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// The pause before each round. A crashed broker is fenced meanwhile, so its failover needs no report.
const ROUND_INTERVAL: Duration = Duration::from_secs(1);
/// For this time, fetches must go on failing while the controller is reachable. Leaders wait for a report for about
/// two such rounds (`LagLimits`).
const FAILURE_TIME: Duration = raft::MAX_RESUME_TIME;
/// Without a controller, the rounds go on after this time, so that their results stay current.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// The brokers from which this one cannot fetch, with the error of the last trial fetch if that has failed too.
pub type FailedLinks = BTreeMap<BrokerId, Option<PeerUnreachable>>;

pub async fn run(services: Arc<Services>, contact: Arc<LeaderReachability>, epoch: BrokerEpoch) {
    let (me, metadata) = (services.broker.id, &services.broker.metadata);
    let mut images = metadata.watch();
    // Includes fenced brokers, whose links are tried after their return.
    let mut known = BTreeSet::new();
    loop {
        let is_failing = !contact.fetches.since(Instant::now()).is_empty();
        // The metadata may have the report of an earlier process, or one that took effect after its timeout.
        let has_work = |image: &Arc<MetadataImage>| {
            is_failing
                || !image.brokers.unreachable_from(me).is_empty()
                || known.iter().any(|id| image.brokers.is_alive(*id))
        };
        tokio::select! {
            biased;
            () = contact.fetches.begun() => {}
            Ok(_) = images.wait_for(has_work) => {}
        }
        sleep(ROUND_INTERVAL).await;
        known.extend(metadata.image().brokers.unreachable_from(me));
        // While the whole network stands still, this waits. A fetch that failed then says nothing about its link.
        let hears_quorum = timeout(REPORT_TIMEOUT, metadata.submit_committed(NO_TOPICS)).await.is_ok();
        let failed = check(&services, &contact.fetches, &known).await;
        let image = metadata.image();
        known.retain(|id| image.brokers.get(*id).is_some_and(|broker| broker.fenced));
        known.extend(failed.keys());
        let unreachable = failed.keys().copied().collect();
        *services.failed_links.lock() = failed;
        if hears_quorum {
            report(&services, epoch, unreachable).await;
        }
    }
}

/// The links whose fetches fail throughout [`FAILURE_TIME`], and the `known` ones whose trial fetch fails.
async fn check(services: &Services, fetches: &FailingFetches, known: &BTreeSet<BrokerId>) -> FailedLinks {
    let (me, begun) = (services.broker.id, Instant::now());
    let is_alive = |id: &BrokerId| services.broker.metadata.image().brokers.is_alive(*id);
    let suspects = Vec::from_iter(fetches.since(begun).union(known).copied().filter(is_alive));
    if suspects.is_empty() {
        return FailedLinks::new();
    }
    let trial = async |id: BrokerId| (id, services.brokers.try_fetch(me, id, FAILURE_TIME).await.err());
    let (mut trials, ()) = tokio::join!(join_all(suspects.into_iter().map(trial)), sleep(FAILURE_TIME));
    let failing = fetches.since(begun);
    trials.retain(|(id, error)| failing.contains(id) || known.contains(id) && error.is_some());
    trials.into_iter().filter(|(id, _)| is_alive(id)).collect()
}

/// The next round repeats a report that fails.
async fn report(services: &Services, broker_epoch: BrokerEpoch, unreachable: Vec<BrokerId>) {
    let (broker, metadata) = (services.broker.id, &services.broker.metadata);
    let image = metadata.image();
    if image.brokers.unreachable_from(broker) != unreachable {
        if !unreachable.is_empty() {
            tracing::warn!(brokers = ?unreachable, "fetches from these brokers keep failing, so they may have to hand over");
        }
        let command = ReportFailedLinks { broker, broker_epoch, unreachable };
        let result = timeout(REPORT_TIMEOUT, metadata.submit(command)).await;
        tracing::debug!(?result, "reported the unreachable brokers to the controller");
    }
}

pub fn problems(services: &Services) -> Vec<Problem> {
    let (me, image) = (services.broker.id, services.broker.metadata.image());
    let failed = services.failed_links.lock();
    let alive = failed.iter().filter(|(id, _)| image.brokers.is_alive(**id));
    alive.map(|(id, error)| problem(me, *id, error.as_ref())).collect()
}

fn problem(me: BrokerId, id: BrokerId, error: Option<&PeerUnreachable>) -> Problem {
    let (summary, causes) = match error {
        Some(PeerUnreachable { address, reason, .. }) => (
            format!("node {me} cannot reach node {id} at {address}: {reason}"),
            "its advertised.listeners, and the firewalls and the MTU between the nodes",
        ),
        None => (format!("node {id} does not answer the fetches of node {me}"), "its disks and its load"),
    };
    Problem::new(
        summary,
        format!("node {me} cannot replicate the partitions that node {id} leads, and transactions can stall"),
        format!(
            "if node {id} is running, check {causes}; stop it to move the partitions that it still leads"
        ),
    )
    .observing(ProblemEvidence::FailedLink { to: id.0 })
}
