//! Tells the controller which brokers this one cannot reach although they are not fenced, so that they hand over the
//! partitions on which they cannot commit.
//!
//! A failed fetch starts the probes of its leader. They go on until one succeeds, also after that broker has lost its
//! partitions. While all links work, nothing is sent.

use super::Services;
use common::problems::{Problem, ProblemEvidence};
use common::types::{BrokerEpoch, BrokerId};
use futures_util::future::join_all;
use host::metadata_wait::NO_TOPICS;
use metadata::MetadataImage;
use metadata::controller::ReportFailedLinks;
use peer::PeerUnreachable;
use replication::replica::LeaderReachability;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The pause before each round of probes. A crashed broker is fenced meanwhile, so its failover needs no report.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// Leaders wait for a report only for a few seconds more than this and the interval (`LagLimits`).
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// Without a controller, the probes go on after this time, so that their results stay current.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// The brokers whose last probe has failed.
pub type FailedLinks = BTreeMap<BrokerId, PeerUnreachable>;

pub async fn run(services: Arc<Services>, contact: Arc<LeaderReachability>, epoch: BrokerEpoch) {
    let (me, metadata) = (services.broker.id, &services.broker.metadata);
    let (mut images, mut suspects) = (metadata.watch(), BTreeSet::new());
    loop {
        // The metadata may have the report of an earlier process, or one that took effect after its timeout.
        let has_work = |image: &Arc<MetadataImage>| {
            !image.brokers.unreachable_from(me).is_empty()
                || suspects.iter().any(|id| image.brokers.is_alive(*id))
        };
        tokio::select! {
            biased;
            () = contact.probe_requested() => {}
            Ok(_) = images.wait_for(has_work) => {}
        }
        sleep(PROBE_INTERVAL).await;
        suspects.extend(contact.take_probe_requests());
        suspects.extend(metadata.image().brokers.unreachable_from(me));
        // While the whole network stands still, this waits. A probe that failed then would say nothing about its link.
        let hears_quorum = timeout(REPORT_TIMEOUT, metadata.submit_committed(NO_TOPICS)).await.is_ok();
        let failed = probe(&services, &mut suspects).await;
        let unreachable = failed.keys().copied().collect();
        *services.failed_links.lock() = failed;
        if hears_quorum {
            report(&services, epoch, unreachable).await;
        }
    }
}

/// Keeps only the suspects whose probe fails, and the fenced ones, which are probed after their return.
async fn probe(services: &Services, suspects: &mut BTreeSet<BrokerId>) -> FailedLinks {
    let image = services.broker.metadata.image();
    let probe = async |id: BrokerId| Some((id, services.brokers.probe(id, PROBE_TIMEOUT).await?));
    let alive = Vec::from_iter(suspects.iter().copied().filter(|id| image.brokers.is_alive(*id)));
    let failed: FailedLinks = join_all(alive.into_iter().map(probe)).await.into_iter().flatten().collect();
    suspects
        .retain(|id| failed.contains_key(id) || image.brokers.get(*id).is_some_and(|broker| broker.fenced));
    failed
}

/// The next round repeats a report that fails.
async fn report(services: &Services, broker_epoch: BrokerEpoch, unreachable: Vec<BrokerId>) {
    let (broker, metadata) = (services.broker.id, &services.broker.metadata);
    let image = metadata.image();
    if image.brokers.unreachable_from(broker) != unreachable {
        let command = ReportFailedLinks { broker, broker_epoch, unreachable };
        let result = timeout(REPORT_TIMEOUT, metadata.submit(command)).await;
        tracing::debug!(?result, "reported the unreachable brokers to the controller");
    }
}

pub fn problems(services: &Services) -> Vec<Problem> {
    let (me, image) = (services.broker.id, services.broker.metadata.image());
    let problem = |(id, PeerUnreachable { address, reason, .. }): (&BrokerId, &PeerUnreachable)| {
        Problem::new(
            format!("node {me} cannot reach node {id} at {address}: {reason}"),
            format!(
                "node {me} cannot replicate the partitions that node {id} leads, and transactions can stall"
            ),
            format!(
                "if node {id} is running, check its advertised.listeners and the firewalls between the nodes; \
                 stop it to move the partitions that it still leads"
            ),
        )
        .observing(ProblemEvidence::FailedLink { to: id.0 })
    };
    services.failed_links.lock().iter().filter(|(id, _)| image.brokers.is_alive(**id)).map(problem).collect()
}
