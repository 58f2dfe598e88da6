//! Brokers that have recently become unavailable: unreachable leaders, brokers with late heartbeats, and fenced
//! brokers.
//!
//! Clients that lose their leader ask for the new one at once, before the controller has elected it. If the response
//! names the old leader again, most of them stay with it for a second.

use super::FailingFetches;
use common::types::BrokerId;
use metadata::image::Brokers;
use peer::LateBrokers;
use std::collections::{BTreeSet, HashMap};
use std::time::Duration;
use storage::sync::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

/// How long a leader that this broker cannot reach counts as unavailable, although the metadata says otherwise. After
/// that, this broker may be the one that is cut off.
const UNREACHABLE_TIME: Duration = Duration::from_secs(1);
/// How long a broker counts as recently gone.
const RECENT_TIME: Duration = Duration::from_secs(4);

/// Combines the results of this broker's fetchers with the metadata.
#[derive(Debug, Default)]
pub struct LeaderReachability {
    unreachable: Mutex<HashMap<BrokerId, Instant>>,
    fenced: Mutex<HashMap<BrokerId, Instant>>,
    reachable_again: Notify,
    /// Unlike `unreachable`, these last for as long as the failures do.
    pub fetches: FailingFetches,
    pub late: LateBrokers,
}

impl LeaderReachability {
    /// The leader has stopped answering.
    pub(crate) fn set_unreachable(&self, leader: BrokerId) {
        self.unreachable.lock().insert(leader, Instant::now());
    }

    pub(crate) fn set_reachable(&self, leader: BrokerId) {
        self.unreachable.lock().remove(&leader);
        self.reachable_again.notify_waiters();
    }

    /// Waits until [`LeaderReachability::suspected`] may have changed after this call.
    pub fn found(&self) -> impl Future<Output = ()> {
        let reachable = self.reachable_again.notified();
        let late = self.late.changed();
        async {
            tokio::select! {
                () = reachable => {}
                () = late => {}
            }
        }
    }

    /// Leaders that may be replaced soon: the lost ones, and those whose heartbeats are late.
    pub fn suspected(&self) -> Vec<BrokerId> {
        let mut suspected = self.lost();
        suspected.extend(self.late.get());
        suspected
    }

    /// Leaders that became unreachable within [`UNREACHABLE_TIME`].
    pub fn lost(&self) -> Vec<BrokerId> {
        within(UNREACHABLE_TIME, &self.unreachable)
    }

    /// Records brokers that were fenced between two images. After a controlled shutdown no follower notices that the
    /// broker is gone.
    pub fn record_fenced(&self, before: &Brokers, after: &Brokers) {
        let fenced = before.alive().filter(|broker| !after.is_alive(broker.id));
        self.fenced.lock().extend(fenced.map(|broker| (broker.id, Instant::now())));
    }

    /// Brokers that became unreachable or were fenced within [`RECENT_TIME`].
    pub fn recently_gone(&self) -> BTreeSet<BrokerId> {
        [&self.unreachable, &self.fenced].into_iter().flat_map(|gone| within(RECENT_TIME, gone)).collect()
    }
}

fn within(time: Duration, gone: &Mutex<HashMap<BrokerId, Instant>>) -> Vec<BrokerId> {
    let gone = gone.lock();
    gone.iter().filter(|(_, since)| since.elapsed() < time).map(|(broker, _)| *broker).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use metadata::MetadataImage;
    use metadata::change::{BrokerFencingChanged, Change};
    use metadata::image::BrokerRegistration;

    #[tokio::test(start_paused = true)]
    async fn a_leader_is_unreachable_until_it_answers_or_for_a_second() {
        let contact = LeaderReachability::default();
        assert!(contact.lost().is_empty());
        contact.set_unreachable(BrokerId(1));
        contact.set_unreachable(BrokerId(2));
        let found = contact.found();
        contact.set_reachable(BrokerId(2));
        assert_eq!(found.now_or_never(), Some(()));
        assert_eq!(contact.lost(), [BrokerId(1)]);
        tokio::time::advance(UNREACHABLE_TIME).await;
        assert!(contact.lost().is_empty(), "this broker may be the one that is cut off");
        assert_eq!(contact.recently_gone(), [BrokerId(1)].into());
        tokio::time::advance(RECENT_TIME - UNREACHABLE_TIME).await;
        assert!(contact.recently_gone().is_empty());
        contact.set_unreachable(BrokerId(1));
        assert_eq!(contact.lost(), [BrokerId(1)], "it is unreachable again");
    }

    #[tokio::test(start_paused = true)]
    async fn a_fenced_broker_is_recently_gone_but_not_unreachable() {
        let contact = LeaderReachability::default();
        let mut image = MetadataImage::default();
        image.apply_all(&[1, 2].map(|id| Change::BrokerRegistered(BrokerRegistration::example(id)))).unwrap();
        let before = image.brokers.clone();
        let fenced = BrokerFencingChanged { broker: BrokerId(1), fenced: true, shutting_down: true };
        image.apply_all(&[Change::BrokerFencingChanged(fenced)]).unwrap();
        contact.record_fenced(&before, &image.brokers);
        tokio::time::advance(RECENT_TIME / 2).await;
        contact.record_fenced(&image.brokers, &image.brokers);
        assert_eq!((contact.lost(), contact.recently_gone()), (vec![], [BrokerId(1)].into()));
        tokio::time::advance(RECENT_TIME / 2).await;
        assert!(contact.recently_gone().is_empty(), "it was fenced long ago");
    }
}
