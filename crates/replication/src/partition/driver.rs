//! Runs the reconciler on each new metadata image.

use super::reconcile::{Confirmations, Reconciler};
use common::seam::{self, Clock};
use common::types::{BrokerEpoch, BrokerId, Uuid};
use metadata::Metadata;
use metadata::controller::{
    Command, ConfirmDeletions, ConfirmReleases, EndElectionWaits, LogsFailed, LogsMissing, ReportLogEnds,
};
use std::time::Duration;
use tokio::sync::watch;

/// Longest time until failed work is retried, unless a new image arrives first.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Applies each new image that contains the registration of this process (`incarnation`), until `stop` is set.
pub async fn run(
    mut reconciler: Reconciler,
    metadata: Metadata,
    me: BrokerId,
    incarnation: Uuid,
    clock: Clock,
    mut stop: watch::Receiver<bool>,
) {
    let mut images = metadata.watch();
    loop {
        let image = images.borrow_and_update().clone();
        let own = image.brokers.get(me).filter(|broker| broker.incarnation == incarnation);
        if let Some(epoch) = own.map(|broker| broker.epoch) {
            let now = clock.now();
            let reconciled = seam::run_blocking(move || {
                let confirmations = reconciler.reconcile(image, now);
                (reconciler, confirmations)
            });
            let confirmations;
            (reconciler, confirmations) = reconciled.await;
            confirm(&metadata, me, epoch, confirmations);
            if reconciler.has_more() && !*stop.borrow() {
                continue;
            }
        }
        loop {
            tokio::select! {
                changed = images.changed() => match changed {
                    Ok(()) => break,
                    Err(_) => return,
                },
                () = tokio::time::sleep_until(clock.next_tick(RETRY_INTERVAL)) => if reconciler.is_waiting() { break },
                _ = stop.wait_for(|stop| *stop) => return,
            }
        }
    }
}

/// Sends the confirmations to the controller. Rejected ones are repeated after the next image.
fn confirm(metadata: &Metadata, broker: BrokerId, broker_epoch: BrokerEpoch, confirmations: Confirmations) {
    let Confirmations { topics, replicas, failed: logs, missing, log_ends, overdue } = confirmations;
    if !log_ends.is_empty() {
        submit(metadata.clone(), ReportLogEnds { broker, broker_epoch, logs: log_ends });
    }
    if !overdue.is_empty() {
        submit(metadata.clone(), EndElectionWaits { broker, broker_epoch, partitions: overdue });
    }
    if !topics.is_empty() {
        submit(metadata.clone(), ConfirmDeletions { broker, broker_epoch, topics });
    }
    if !replicas.is_empty() {
        submit(metadata.clone(), ConfirmReleases { broker, broker_epoch, replicas });
    }
    if !missing.is_empty() {
        submit(metadata.clone(), LogsMissing { broker, broker_epoch, logs: missing });
    }
    if !logs.is_empty() {
        submit(metadata.clone(), LogsFailed { broker, broker_epoch, logs });
    }
}

fn submit<C: Command<Answer = ()>>(metadata: Metadata, command: C) {
    seam::spawn(async move {
        if let Err(code) = metadata.submit(command).await {
            tracing::debug!(
                ?code,
                "controller did not accept a log directory report; retrying after the next metadata update"
            );
        }
    });
}
