//! The lease that lets only one of several clusters with the same store id write: the original, or a copy of its disks.
//!
//! 1. The object `owner` changes only by conditional writes. Each has a stamp that the metadata has recorded before, so
//!    an unknown stamp proves that another cluster has written. The lease is then lost until a takeover.
//! 2. Each member reads the object once per interval, and renews it unless another member has. It may write for one
//!    term, counted from a moment before the renewal.
//! 3. Members admit the brokers that start. Without a member, a broker acquires the lease once the object is released,
//!    or has stayed unchanged for longer than a term. A broker with copied directories never does.
//!
//! Each broker measures only durations, with its own clock.

#[cfg(test)]
mod tests;

use crate::encoding::encode;
use crate::error::TierError;
use crate::store::{RemoteStore, random};
use common::seam::bucket::{BucketError, ObjectVersion, PutCondition};
use common::store_lease::{LeaseEvent, LeaseStamp, StoreLease};
use common::types::{BrokerId, Uuid};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

pub(crate) const OWNER: &str = "owner";
/// Some stores allow one write per second and name.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// Bounds the pause after a crash of all brokers.
const MAX_INTERVAL: Duration = Duration::from_secs(10);
/// The part of a term that covers retries, and the election of a controller.
const RENEWAL_TIME: Duration = Duration::from_secs(4);

/// One broker's access to the cluster's metadata.
pub trait LeaseMetadata: Sync {
    /// The broker's id and incarnation.
    fn identity(&self) -> (BrokerId, Uuid);
    fn lease(&self) -> Arc<StoreLease>;
    /// The broker with this incarnation, unless it has stopped or restarted.
    fn running_broker(&self, incarnation: Uuid) -> Option<BrokerId>;
    /// Afterwards, [`LeaseMetadata::lease`] includes this event and all earlier ones.
    fn record(&self, event: LeaseEvent) -> impl Future<Output = Result<(), TierError>> + Send;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Owner {
    stamp: LeaseStamp,
    /// The writer's interval applies to all readers, whatever their settings are.
    interval_ms: u32,
    is_released: bool,
    nonce: u64,
}

type StoredOwner = Option<(Owner, ObjectVersion)>;

impl Owner {
    fn new(stamp: LeaseStamp, interval: Duration) -> Owner {
        Owner { stamp, interval_ms: interval.as_millis() as u32, is_released: false, nonce: random() }
    }

    fn interval(&self) -> Duration {
        Duration::from_millis(self.interval_ms.into()).clamp(MIN_INTERVAL, MAX_INTERVAL)
    }
}

fn term(interval: Duration) -> Duration {
    3 * interval + RENEWAL_TIME
}

/// The margin is for the last requests of the previous holder.
fn quiet_time(interval: Duration) -> Duration {
    term(interval) + 2 * interval
}

fn next_stamp(lease: &StoreLease, stored: &StoredOwner, writer: Uuid) -> LeaseStamp {
    let stored = stored.as_ref().map_or(0, |(owner, _)| owner.stamp.serial);
    LeaseStamp { serial: stored.max(lease.reached_serial()).saturating_add(1), writer }
}

/// Acquires and renews the lease for one broker.
pub struct LeaseKeeper<'a, M> {
    store: &'a RemoteStore,
    /// For the owner object.
    unqueued: RemoteStore,
    metadata: &'a M,
    /// The last known object, and a moment before any later write.
    seen: Option<(Owner, Instant)>,
    quiet: Option<QuietPeriod>,
    has_checked_store: bool,
}

struct QuietPeriod {
    /// The object, and the last stamp in the metadata.
    state: (Option<Owner>, Option<LeaseStamp>),
    since: Instant,
}

impl<'a, M: LeaseMetadata> LeaseKeeper<'a, M> {
    pub fn new(store: &'a RemoteStore, metadata: &'a M) -> Self {
        LeaseKeeper {
            store,
            unqueued: store.with_own_queue(),
            metadata,
            seen: None,
            quiet: None,
            has_checked_store: false,
        }
    }

    /// The time between two steps.
    pub fn interval(&self) -> Duration {
        self.seen.map_or(self.store.lease_interval(), |(owner, _)| owner.interval())
    }

    /// Extends the time for which this broker may write. May be cancelled.
    pub async fn step(&mut self) -> Result<(), TierError> {
        // A failed or slow read restarts the wait: the outage may have kept the holder from renewing.
        let (begun, quiet) = (Instant::now(), self.quiet.take());
        let stored = self.read().await?;
        let (lease, (id, me)) = (self.metadata.lease(), self.metadata.identity());
        let found = stored.as_ref().map(|(owner, _)| *owner);
        let own = found.filter(|owner| lease.stamps.contains(&owner.stamp));
        let is_first = lease.members.is_empty() && lease.stamps.iter().all(|stamp| stamp.writer == me);
        let continues = match own {
            Some(owner) => lease.members.contains(&me) || owner.stamp.writer == me,
            None => found.is_none() && (is_first || self.store.check_writable().is_ok()),
        };
        if !continues {
            self.quiet = quiet.filter(|_| begun.elapsed() < RENEWAL_TIME);
            self.check_vacant(&lease, found, own.is_some())?;
        }
        if !self.has_checked_store {
            self.store.register(id).await?;
            self.has_checked_store = true;
        }
        self.store.set_takeovers(&lease.takeovers);
        if continues && own.is_some_and(|owner| self.follow_renewal(owner, begun)) {
            return Ok(());
        }
        let next = Owner::new(next_stamp(&lease, &stored, me), self.store.lease_interval());
        let sent = Instant::now();
        self.unqueued.replace_owner(self.metadata, &lease, stored, next).await?;
        if !lease.members.contains(&me) {
            self.metadata.record(LeaseEvent::Admitted { by: me }).await?;
        }
        self.store.allow_writes(term(next.interval()).saturating_sub(sent.elapsed()));
        self.seen = Some((next, sent));
        Ok(())
    }

    /// Fails if the lease is lost.
    async fn read(&self) -> Result<StoredOwner, TierError> {
        if !self.metadata.lease().is_lost {
            let stored: StoredOwner = self.unqueued.get_decoded(OWNER).await?;
            let stamp = stored.as_ref().map(|(owner, _)| owner.stamp);
            if let Some(unknown) = stamp.filter(|stamp| !self.metadata.lease().stamps.contains(stamp)) {
                // Only the controller can tell: this broker's metadata may lag.
                self.metadata.record(LeaseEvent::Found(unknown)).await?;
            }
            if !self.metadata.lease().is_lost {
                return Ok(stored);
            }
        }
        self.store.forbid_writes();
        Err(TierError::OtherCluster(self.store.path(OWNER)?))
    }

    /// Returns whether another member has renewed the lease recently enough. The read of `owner` began at `read`.
    fn follow_renewal(&mut self, owner: Owner, read: Instant) -> bool {
        let Some((before, since)) = self.seen.replace((owner, read)) else { return false };
        let (age, interval) = (since.elapsed(), owner.interval());
        let is_renewed = before.stamp.serial < owner.stamp.serial && !owner.is_released && age < 2 * interval;
        if is_renewed {
            self.store.allow_writes(term(interval) - age);
        }
        is_renewed
    }

    /// Whether this broker may acquire the lease. Unless `is_current`, the object is missing or outdated.
    fn check_vacant(
        &mut self,
        lease: &StoreLease,
        found: Option<Owner>,
        is_current: bool,
    ) -> Result<(), TierError> {
        let ((id, _), state) = (self.metadata.identity(), (found, lease.last_stamp()));
        let since = self
            .quiet
            .take()
            .filter(|quiet| quiet.state == state)
            .map_or_else(Instant::now, |quiet| quiet.since);
        // During an outage of the right store no broker has access, but the last writer still uses that store.
        let last_writer = lease.last_stamp().and_then(|stamp| self.metadata.running_broker(stamp.writer));
        let mut users = lease.with_access.iter().copied().chain(last_writer);
        if !is_current && let Some(other) = users.find(|other| *other != id) {
            return Err(TierError::NotShared(other));
        }
        if lease.unproven.contains(&id) {
            return Err(TierError::CopiedDirectories);
        }
        self.quiet = Some(QuietPeriod { state, since });
        let wait = match found.filter(|_| is_current) {
            Some(owner) if owner.is_released => Duration::ZERO,
            Some(owner) => quiet_time(owner.interval()),
            // This may be the wrong store, so a broker that sees the object goes first.
            None => 2 * quiet_time(self.store.lease_interval()),
        };
        let left = wait.saturating_sub(since.elapsed());
        if left.is_zero() { Ok(()) } else { Err(TierError::AwaitsLease(left)) }
    }
}

impl RemoteStore {
    fn lease_interval(&self) -> Duration {
        self.settings.task_interval.clamp(MIN_INTERVAL, MAX_INTERVAL)
    }

    /// Makes all other clusters lose the lease. This one acquires it like any other, after their term.
    pub async fn take_over(&self, metadata: &impl LeaseMetadata) -> Result<(), TierError> {
        let stored: StoredOwner = self.get_decoded(OWNER).await?;
        let (lease, previous) = (metadata.lease(), stored.as_ref().map(|(owner, _)| *owner));
        let mut stamp = next_stamp(&lease, &stored, Uuid::new_v4());
        // With a gap, a delayed report of the replaced stamp counts as outdated.
        stamp.serial = stamp.serial.saturating_add(1);
        let mut next = Owner::new(stamp, previous.map_or(self.lease_interval(), |owner| owner.interval()));
        next.is_released = previous.is_some_and(|owner| owner.is_released);
        if let Some(previous) = previous {
            // If the write fails, the gap must not hide that another cluster has the lease.
            metadata.record(LeaseEvent::Found(previous.stamp)).await?;
        }
        self.replace_owner(metadata, &lease, stored, next).await?;
        metadata.record(LeaseEvent::TakenOver(stamp)).await
    }

    /// Spares the next start its wait. No other broker may hold the lease, and the keeper must have stopped.
    pub async fn release(&self, metadata: &impl LeaseMetadata) -> Result<(), TierError> {
        self.check_writable()?;
        self.forbid_writes();
        let stored: StoredOwner = self.get_decoded(OWNER).await?;
        let lease = metadata.lease();
        if !stored.as_ref().is_some_and(|(owner, _)| lease.stamps.contains(&owner.stamp)) {
            return Ok(());
        }
        let held = Owner::new(next_stamp(&lease, &stored, metadata.identity().1), self.lease_interval());
        self.replace_owner(metadata, &lease, stored, Owner { is_released: true, ..held }).await
    }

    /// `lease` is the state from which the stamp of `next` was derived.
    async fn replace_owner(
        &self,
        metadata: &impl LeaseMetadata,
        lease: &StoreLease,
        stored: StoredOwner,
        next: Owner,
    ) -> Result<(), TierError> {
        let conflict = TierError::from(BucketError::Conflict(self.path(OWNER)?));
        metadata.record(LeaseEvent::Writing { stamp: next.stamp, after: lease.last_stamp() }).await?;
        if !metadata.lease().stamps.contains(&next.stamp) {
            return Err(conflict);
        }
        let condition =
            stored.map_or(PutCondition::IfAbsent, |(_, version)| PutCondition::IfUnchanged(version));
        let response = self.put(OWNER, encode(&next), condition).await;
        let written: StoredOwner = self.get_decoded(OWNER).await?;
        if written.is_some_and(|(owner, _)| owner == next) { Ok(()) } else { response.and(Err(conflict)) }
    }
}
