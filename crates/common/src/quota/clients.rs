//! The quotas of the clients of this node. Each quota applies to each broker by itself, as in Kafka.

use super::bucket::{BucketLimits, TokenBucket};
use super::pace::ClientPace;
use super::rules::{QuotaKind, QuotaRules, QuotaShare};
use crate::types::Mono;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use storage::sync::Mutex;
use tokio::time::Instant;

/// Unused buckets are removed whenever their number has doubled, and at least this large.
const MIN_CLEANUP: usize = 1_000;
/// An unused bucket keeps its debt, so that a new connection does not escape it, while there are fewer than this.
const MAX_BUCKETS: usize = 100_000;
/// A client may fetch this part of a second's bytes at once.
const FETCHES_PER_SECOND: f64 = 10.0;
/// The longest delay of a refused connection, as in Kafka.
const MAX_REFUSAL_DELAY: Duration = Duration::from_secs(1);
/// The longest wait. Times beyond it could not be added to a clock.
const FOREVER: Duration = Duration::from_secs(3600 * 24 * 365);

/// The units that the clients of one share may use.
#[derive(Debug)]
pub struct QuotaBucket {
    since: Instant,
    bucket: Mutex<TokenBucket>,
}

/// The quotas of one client.
#[derive(Debug, Default)]
pub struct ClientLimits {
    pub produced_bytes: Option<Arc<QuotaBucket>>,
    pub consumed_bytes: Option<Arc<QuotaBucket>>,
    /// In seconds of one thread.
    pub request_time: Option<Arc<QuotaBucket>>,
    /// In partitions.
    pub mutations: Option<Arc<QuotaBucket>>,
}

/// The quotas of all clients.
#[derive(Debug, Default)]
pub struct ClientQuotas {
    /// Counts the changes. 0 while there has been no quota.
    revision: AtomicU64,
    table: Mutex<Table>,
}

#[derive(Debug, Default)]
struct Table {
    rules: Arc<QuotaRules>,
    buckets: HashMap<QuotaShare, Arc<QuotaBucket>>,
    cleanup_at: usize,
}

/// Clients that share a quota and have to wait. A name is empty if the quota does not depend on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WaitingClients {
    pub quota: QuotaKind,
    pub user: String,
    pub client_id: String,
    pub wait: Duration,
}

impl QuotaBucket {
    fn new(kind: QuotaKind, quota: f64) -> QuotaBucket {
        let bucket = TokenBucket::new(limits(kind), Some(rate(kind, quota)), Mono::MIN);
        QuotaBucket { since: Instant::now(), bucket: Mutex::new(bucket) }
    }

    fn now(&self) -> Mono {
        Mono::from_ms(self.since.elapsed().as_millis() as u64)
    }

    fn set_rate(&self, rate: Option<f64>) {
        self.bucket.lock().set_rate(rate, self.now());
    }

    pub fn take(&self, units: f64) {
        self.bucket.lock().take(units, self.now());
    }

    /// Gives back units that were taken and not used.
    pub fn put_back(&self, units: f64) {
        self.bucket.lock().put_back(units);
    }

    /// The time until units may be taken again.
    pub fn wait(&self) -> Duration {
        self.bucket.lock().wait(self.now()).map_or(FOREVER, |wait| wait.min(FOREVER))
    }

    pub fn is_exhausted(&self) -> bool {
        !self.wait().is_zero()
    }

    /// Takes units whose turn comes after this time.
    pub fn reserve(&self, units: f64) -> Duration {
        let mut bucket = self.bucket.lock();
        let now = self.now();
        let wait = bucket.wait(now).unwrap_or(FOREVER);
        bucket.take(units, now);
        wait
    }

    /// The largest response to a fetch, in bytes. With large responses, a few clients would use up what all of them
    /// share.
    pub fn max_fetch_bytes(&self) -> usize {
        self.bucket.lock().rate().map_or(usize::MAX, |rate| (rate / FETCHES_PER_SECOND).max(1.0) as usize)
    }
}

/// Bytes are limited strictly. Other units may be used in bursts as in Kafka, whose windows have about ten seconds.
fn limits(kind: QuotaKind) -> BucketLimits {
    match kind {
        QuotaKind::ProducerBytes | QuotaKind::ConsumerBytes => {
            BucketLimits { burst: 1.0, max_debt: f64::INFINITY }
        }
        QuotaKind::RequestTime => BucketLimits { burst: 10.0, max_debt: 10.0 },
        QuotaKind::ControllerMutations => BucketLimits { burst: 11.0, max_debt: f64::INFINITY },
        QuotaKind::Connections => BucketLimits { burst: 10.0, max_debt: 10.0 },
    }
}

/// Units per second for a configured quota.
fn rate(kind: QuotaKind, quota: f64) -> f64 {
    if kind == QuotaKind::RequestTime { quota / 100.0 } else { quota }
}

impl ClientQuotas {
    /// Applies changed quotas, also to clients that are waiting.
    pub fn update(&self, rules: &Arc<QuotaRules>) {
        let mut table = self.table.lock();
        // All images without quotas have equal tables.
        if Arc::ptr_eq(&table.rules, rules) || table.rules.is_empty() && rules.is_empty() {
            return;
        }
        table.rules = rules.clone();
        for (share, bucket) in &table.buckets {
            bucket.set_rate(rules.of_share(share).map(|quota| rate(share.kind(), quota)));
        }
        self.revision.fetch_add(1, Ordering::Relaxed);
    }

    /// The quotas of the client of a connection. `None` if there is no quota in the cluster, and
    /// for other nodes.
    pub fn limits(
        &self,
        pace: &ClientPace,
        principal: impl FnOnce() -> Arc<str>,
        client_id: &str,
    ) -> Option<Arc<ClientLimits>> {
        match self.revision.load(Ordering::Relaxed) {
            0 => None,
            _ if pace.is_exempt() => None,
            revision => Some(
                pace.limits(revision, principal(), client_id, |principal| self.find(principal, client_id)),
            ),
        }
    }

    fn find(&self, principal: &str, client_id: &str) -> ClientLimits {
        let user = principal.split_once(':').map_or(principal, |(_, name)| name);
        let mut table = self.table.lock();
        let mut bucket = |kind| {
            let (share, quota) = table.rules.of_client(kind, user, client_id)?;
            Some(table.bucket(share, quota))
        };
        ClientLimits {
            produced_bytes: bucket(QuotaKind::ProducerBytes),
            consumed_bytes: bucket(QuotaKind::ConsumerBytes),
            request_time: bucket(QuotaKind::RequestTime),
            mutations: bucket(QuotaKind::ControllerMutations),
        }
    }

    /// The clients that have to wait now, those with the longest waits first.
    pub fn waiting(&self) -> Vec<WaitingClients> {
        let table = self.table.lock();
        let waiting = table.buckets.iter().filter_map(|(share, bucket)| match share {
            QuotaShare::Client { kind, user, client_id } if bucket.is_exhausted() => Some(WaitingClients {
                quota: *kind,
                user: user.clone().unwrap_or_default(),
                client_id: client_id.clone().unwrap_or_default(),
                wait: bucket.wait(),
            }),
            _ => None,
        });
        let mut waiting: Vec<_> = waiting.collect();
        waiting.sort_by_key(|clients| std::cmp::Reverse(clients.wait));
        waiting
    }

    /// Counts a new connection. If the address has opened too many, returns how long to delay the refusal.
    pub fn admit_connection(&self, from: IpAddr) -> Result<(), Duration> {
        if self.revision.load(Ordering::Relaxed) == 0 {
            return Ok(());
        }
        let mut table = self.table.lock();
        let Some(quota) = table.rules.of_address(from) else { return Ok(()) };
        let bucket = table.bucket(QuotaShare::Ip(from), quota);
        drop(table);
        match bucket.wait() {
            Duration::ZERO => {
                bucket.take(1.0);
                Ok(())
            }
            wait => Err(wait.min(MAX_REFUSAL_DELAY)),
        }
    }
}

impl Table {
    fn bucket(&mut self, share: QuotaShare, quota: f64) -> Arc<QuotaBucket> {
        if let Some(known) = self.buckets.get(&share) {
            return known.clone();
        }
        if self.buckets.len() >= self.cleanup_at.max(MIN_CLEANUP) {
            let keeps_debts = self.buckets.len() < MAX_BUCKETS;
            let is_used = |bucket: &Arc<QuotaBucket>| {
                Arc::strong_count(bucket) > 1 || keeps_debts && bucket.is_exhausted()
            };
            self.buckets.retain(|_, bucket| is_used(bucket));
            self.cleanup_at = 2 * self.buckets.len();
        }
        let bucket = Arc::new(QuotaBucket::new(share.kind(), quota));
        self.buckets.insert(share, bucket.clone());
        bucket
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quota::rules::{EntityName, QuotaEntity};
    use tokio::time::advance;

    const MB: f64 = 1e6;

    /// Every user may produce this number of bytes per second.
    fn quotas(rate: f64) -> ClientQuotas {
        let quotas = ClientQuotas::default();
        quotas.update(&rules(QuotaKind::ProducerBytes, rate));
        quotas
    }

    fn rules(kind: QuotaKind, rate: f64) -> Arc<QuotaRules> {
        let mut rules = QuotaRules::default();
        let entity = match kind {
            QuotaKind::Connections => QuotaEntity::Ip(EntityName::Default),
            _ => QuotaEntity::Client { user: Some(EntityName::Default), client_id: None },
        };
        rules.set(&entity, kind, rate);
        Arc::new(rules)
    }

    fn producer(quotas: &ClientQuotas, pace: &ClientPace, user: &str) -> Arc<QuotaBucket> {
        let limits = quotas.limits(pace, || format!("User:{user}").into(), "app").unwrap();
        limits.produced_bytes.clone().unwrap()
    }

    /// Connections that always have a request to send, for half a minute. Returns the bytes that were received.
    async fn produce(connections: usize, request: f64) -> f64 {
        let quotas = Arc::new(quotas(10.0 * MB));
        let end = Instant::now() + Duration::from_secs(30);
        let tasks: Vec<_> =
            (0..connections).map(|_| tokio::spawn(produce_until(end, quotas.clone(), request))).collect();
        let mut received = 0.0;
        for task in tasks {
            received += task.await.unwrap();
        }
        received
    }

    /// Sends requests of this size over one connection. Returns the bytes that were received.
    async fn produce_until(end: Instant, quotas: Arc<ClientQuotas>, request: f64) -> f64 {
        let pace = ClientPace::default();
        let mut received = 0.0;
        loop {
            let bucket = producer(&quotas, &pace, "alice");
            while let Some(until) = pace.paused_until() {
                tokio::time::sleep_until(until).await;
            }
            if let Some(turn) = pace.admit(request as usize) {
                tokio::time::sleep_until(turn).await;
            }
            if Instant::now() >= end {
                return received;
            }
            received += request;
            pace.pause(&bucket, bucket.wait());
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn any_number_of_connections_keeps_a_quota_of_bytes() {
        for (connections, request) in [(1, 16_000.0), (1, MB), (100, 16_000.0), (100, MB)] {
            let received = produce(connections, request).await / (300.0 * MB);
            assert!(
                (0.95..=1.05).contains(&received),
                "{connections} connections, {request} bytes: {received}"
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_smallest_quota_pauses_a_connection() {
        let quotas = quotas(f64::MIN_POSITIVE);
        let pace = ClientPace::default();
        let bucket = producer(&quotas, &pace, "alice");
        bucket.take(1e6);
        pace.pause(&bucket, bucket.wait());
        assert!(pace.paused_until().is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn a_changed_quota_applies_to_waiting_clients() {
        let quotas = quotas(1_000.0);
        let pace = ClientPace::default();
        let bucket = producer(&quotas, &pace, "alice");
        bucket.take(1e6);
        pace.pause(&bucket, bucket.wait());
        advance(Duration::from_secs(1)).await;
        assert!(pace.paused_until().is_some());
        quotas.update(&rules(QuotaKind::ProducerBytes, 1e9));
        advance(Duration::from_millis(1)).await;
        assert_eq!(pace.paused_until(), None);
        quotas.update(&Arc::default());
        let limits = quotas.limits(&pace, || "User:alice".into(), "app").unwrap();
        assert!(limits.produced_bytes.is_none());
        quotas.update(&rules(QuotaKind::ProducerBytes, 1.0));
        pace.exempt();
        assert!(quotas.limits(&pace, || "User:alice".into(), "app").is_none(), "nodes have no quotas");
    }

    #[tokio::test(start_paused = true)]
    async fn users_do_not_share_the_default_quota_but_their_clients_do() {
        let quotas = quotas(1_000.0);
        let paces = [(); 3].map(|()| ClientPace::default());
        let [first, same, other] = [(&paces[0], "alice"), (&paces[1], "alice"), (&paces[2], "bob")]
            .map(|(pace, user)| producer(&quotas, pace, user));
        first.take(5_000.0);
        assert!(same.is_exhausted() && !other.is_exhausted());
        let quota = QuotaKind::ProducerBytes;
        let wait = Duration::from_secs(4);
        let alice = WaitingClients { quota, user: "alice".into(), client_id: String::new(), wait };
        assert_eq!(quotas.waiting(), [alice]);
        drop(paces);
        drop((first, same, other));
        let pace = ClientPace::default();
        for user in 0..MIN_CLEANUP {
            producer(&quotas, &pace, &user.to_string());
        }
        assert!(quotas.table.lock().buckets.len() < 10, "unused buckets are removed");
        assert!(producer(&quotas, &pace, "alice").is_exhausted(), "debts remain");
    }

    #[tokio::test(start_paused = true)]
    async fn an_address_may_open_connections_in_bursts() {
        let quotas = ClientQuotas::default();
        let from = IpAddr::from([10, 0, 0, 1]);
        assert_eq!(quotas.admit_connection(from), Ok(()));
        quotas.update(&rules(QuotaKind::Connections, 2.0));
        let admitted = (0..100).filter(|_| quotas.admit_connection(from).is_ok()).count();
        assert_eq!(admitted, 21, "ten seconds at the rate, and one more");
        assert_eq!(quotas.admit_connection(from), Err(Duration::from_millis(500)));
        advance(Duration::from_millis(500)).await;
        assert_eq!(quotas.admit_connection(from), Ok(()));
    }
}
