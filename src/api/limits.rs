//! The quotas of a request's client: how long to wait before the next request (KIP-124, KIP-219, KIP-599).

use super::context::{Context, ServingNode};
use common::metrics::{REQUESTS, RequestKind};
use common::quota::{ClientLimits, ClientPace, QuotaBucket};
use kafka_protocol::messages::ApiKey;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use transport::wire::ClientInfo;

/// The longest wait because of `request_percentage`, as in Kafka.
const MAX_REQUEST_WAIT: Duration = Duration::from_secs(1);

impl<N: ServingNode> Context<N> {
    /// The quotas of the client. `None` if there is no quota in the cluster.
    pub fn limits(&self) -> Option<Arc<ClientLimits>> {
        let client_id = self.header.client_id.as_deref().unwrap_or_default();
        self.node.controller().quotas.limits(&self.peer.pace, || self.peer.principal(), client_id)
    }
}

/// Measures one request of a client that has quotas.
pub struct RequestMeter {
    limits: Arc<ClientLimits>,
    client: Arc<ClientInfo>,
    /// The time for which the handler has used its thread.
    busy: Duration,
}

impl RequestMeter {
    pub fn new(limits: Arc<ClientLimits>, client: Arc<ClientInfo>) -> RequestMeter {
        RequestMeter { limits, client, busy: Duration::ZERO }
    }

    /// Runs one step of the handler. Without a meter, the clock is not read.
    pub fn time<T>(meter: &mut Option<RequestMeter>, step: impl FnOnce() -> T) -> T {
        let timing = meter.as_mut().map(|meter| (meter, Instant::now()));
        let outcome = step();
        if let Some((meter, begun)) = timing {
            meter.busy += begun.elapsed();
        }
        outcome
    }

    /// Charges a request with this key and size, and pauses the connection if the client exceeds a quota. Returns the
    /// throttle time, or `None` if the client is exempt.
    #[inline(never)]
    pub fn charge(self, api_key: i16, bytes: usize) -> Option<Duration> {
        let RequestMeter { limits, client, busy } = self;
        let pace = &client.pace;
        if pace.is_exempt() {
            return None;
        }
        limits.request_time.iter().for_each(|bucket| bucket.take(busy.as_secs_f64()));
        let time_wait = pause(pace, &limits.request_time, MAX_REQUEST_WAIT);
        let other_wait = match ApiKey::try_from(api_key) {
            Ok(ApiKey::Produce) => {
                if !pace.take_counted() {
                    limits.produced_bytes.iter().for_each(|bucket| bucket.take(bytes as f64));
                }
                pause(pace, &limits.produced_bytes, Duration::MAX)
            }
            Ok(ApiKey::CreateTopics | ApiKey::DeleteTopics | ApiKey::CreatePartitions) => {
                pause(pace, &limits.mutations, Duration::MAX)
            }
            _ => Duration::ZERO,
        };
        let longest = time_wait.max(other_wait);
        REQUESTS.throttled(RequestKind::Api(api_key), longest);
        Some(longest)
    }
}

/// Pauses the client for at most `max` if it exceeds the quota. Returns for how long.
fn pause(pace: &ClientPace, quota: &Option<Arc<QuotaBucket>>, max: Duration) -> Duration {
    let Some(quota) = quota else { return Duration::ZERO };
    let wait = quota.wait().min(max);
    pace.pause(quota, wait);
    wait
}

/// The quota for creating and deleting partitions, in one request.
pub struct MutationQuota {
    /// `None` without a quota, or for a version of the API that has no error for it. The client then only has to wait.
    strict: Option<Arc<QuotaBucket>>,
    bucket: Option<Arc<QuotaBucket>>,
}

impl MutationQuota {
    /// `strict_since` is the first version of the API with THROTTLING_QUOTA_EXCEEDED.
    pub fn new(cx: &Context, strict_since: i16) -> MutationQuota {
        let bucket = cx.limits().and_then(|limits| limits.mutations.clone());
        MutationQuota { strict: bucket.clone().filter(|_| cx.version() >= strict_since), bucket }
    }

    /// Splits changes into admitted ones, whose partitions are counted, and others, which get
    /// THROTTLING_QUOTA_EXCEEDED. A change of any size is admitted while the quota is not used up.
    pub fn admit<T>(&self, changes: Vec<T>, partitions: impl Fn(&T) -> usize) -> (Vec<T>, Vec<T>) {
        changes.into_iter().partition(|change| {
            let is_admitted = !self.strict.as_ref().is_some_and(|bucket| bucket.is_exhausted());
            if is_admitted {
                self.bucket.iter().for_each(|bucket| bucket.take(partitions(change) as f64));
            }
            is_admitted
        })
    }

    /// Gives back the partitions of a change that failed.
    pub fn put_back(&self, partitions: usize) {
        self.bucket.iter().for_each(|bucket| bucket.put_back(partitions as f64));
    }
}
