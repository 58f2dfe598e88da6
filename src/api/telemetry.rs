//! GetTelemetrySubscriptions and PushTelemetry: clients send their own metrics (KIP-714). They are forwarded by OTLP
//! over HTTP, with attributes that tell the client. Both APIs are advertised only if there is a receiver.
//!
//! A subscription follows from the metadata and the client alone, so that any broker can serve any request of a client.

use super::context::Context;
use super::{Api, ApiReply, Handled};
use bytes::Bytes;
use common::seam;
use common::types::{ErrorCode, Uuid, whole_match};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::StrBytes;
use metadata::MetadataImage;
use metadata::image::ResourceKind;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use storage::compress::{Codec, decompress};
use storage::sync::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use transport::wire::{ClientInfo, otlp};

/// Selects all metrics.
const ALL: &str = "*";
/// The interval without a subscription. The client asks again after it.
const DEFAULT_INTERVAL_MS: i32 = 300_000;
/// Messages that wait to be forwarded. Further ones are refused, and the client sends new ones later.
const MAX_WAITING: usize = 64;
/// Bytes of metrics that are being decompressed or wait, likewise.
const ROOM: usize = 64 << 20;
/// Bytes of the largest decompressed message, so that there is room for it beside others that wait.
const MAX_BYTES: usize = ROOM / 2;
/// Decompressed metrics may have this many times `telemetry.max.bytes`.
const MAX_EXPANSION: usize = 16;

/// Metrics of clients on their way to the receiver.
#[derive(Debug)]
pub struct TelemetryQueue {
    sender: mpsc::Sender<WaitingMetrics>,
    receiver: Mutex<Option<TelemetryReceiver>>,
    /// A permit for each byte.
    room: Arc<Semaphore>,
    lacks_room: Arc<AtomicBool>,
}

/// The receiving side of [`TelemetryQueue`].
#[derive(Debug)]
pub struct TelemetryReceiver {
    messages: mpsc::Receiver<WaitingMetrics>,
    lacks_room: Arc<AtomicBool>,
}

impl TelemetryReceiver {
    pub async fn recv(&mut self) -> Option<WaitingMetrics> {
        self.messages.recv().await
    }

    /// Whether newer metrics are refused unless the oldest ones are given up.
    pub fn is_full(&self) -> bool {
        self.lacks_room.swap(false, Ordering::Relaxed) || self.messages.len() == self.messages.max_capacity()
    }
}

/// Metrics with their part of the memory limit.
#[derive(Debug)]
pub struct WaitingMetrics {
    pub body: Bytes,
    _room: OwnedSemaphorePermit,
}

impl Default for TelemetryQueue {
    fn default() -> TelemetryQueue {
        let (sender, messages) = mpsc::channel(MAX_WAITING);
        let lacks_room = Arc::<AtomicBool>::default();
        let receiver = TelemetryReceiver { messages, lacks_room: lacks_room.clone() };
        let room = Arc::new(Semaphore::new(ROOM));
        TelemetryQueue { sender, receiver: Mutex::new(Some(receiver)), room, lacks_room }
    }
}

impl TelemetryQueue {
    /// The receiving side, for the only task that forwards metrics.
    pub(crate) fn take_receiver(&self) -> Option<TelemetryReceiver> {
        self.receiver.lock().take()
    }

    /// Reserves memory for a message.
    fn reserve(&self, bytes: usize) -> Result<OwnedSemaphorePermit, ErrorCode> {
        self.room.clone().try_acquire_many_owned(bytes as u32).map_err(|_| {
            self.lacks_room.store(true, Ordering::Relaxed);
            ErrorCode::ThrottlingQuotaExceeded
        })
    }
}

/// The metrics that a client should send.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Subscription {
    /// Changes with the content.
    id: i32,
    interval_ms: i32,
    metrics: Vec<String>,
}

impl Subscription {
    /// Joins all subscriptions that match the client.
    fn of(image: &MetadataImage, has_deltas: bool, is_matching: impl Fn(&str) -> bool) -> Subscription {
        let mut interval_ms = DEFAULT_INTERVAL_MS;
        let mut metrics = BTreeSet::new();
        for (resource, values) in image.configs.iter() {
            let value = |key| values.get(key).map_or("", String::as_str);
            if resource.kind == ResourceKind::ClientMetrics && is_matching(value("match")) {
                interval_ms = interval_ms.min(value("interval.ms").parse().unwrap_or(DEFAULT_INTERVAL_MS));
                let names = value("metrics").split(',').map(str::trim).filter(|name| !name.is_empty());
                metrics.extend(names.map(str::to_owned));
            }
        }
        let metrics =
            if metrics.contains(ALL) { vec![ALL.to_owned()] } else { metrics.into_iter().collect() };
        // The id must be the same on all nodes, including those of the previous release.
        let temporality = if has_deltas { "" } else { " cumulative" };
        let content = format!("{interval_ms} {}{temporality}", metrics.join(","));
        Subscription { id: crc32c::crc32c(content.as_bytes()) as i32, interval_ms, metrics }
    }

    fn for_client(cx: &Context, instance: Uuid) -> Subscription {
        let client_id = cx.header.client_id.as_deref().unwrap_or_default();
        let has_deltas = cx.node.config.telemetry.has_deltas();
        Subscription::of(&cx.image(), has_deltas, |patterns| matches(patterns, &cx.peer, client_id, instance))
    }
}

/// Whether a client matches all patterns: `client_id=shop-.*,client_software_name=librdkafka`.
fn matches(patterns: &str, client: &ClientInfo, client_id: &str, instance: Uuid) -> bool {
    let mut patterns = patterns.split(',').map(str::trim).filter(|pattern| !pattern.is_empty());
    patterns.all(|pattern| {
        let Some((name, pattern)) = pattern.split_once('=') else { return false };
        // A malformed pattern matches no client.
        let pattern = whole_match(pattern.trim());
        let value = attribute(name.trim(), client, client_id, instance);
        pattern.is_ok_and(|pattern| value.is_some_and(|value| pattern.is_match(&value)))
    })
}

fn attribute(name: &str, client: &ClientInfo, client_id: &str, instance: Uuid) -> Option<String> {
    let (software, version) = client.software().unwrap_or_default();
    Some(match name {
        "client_instance_id" => storage::kafka_uuid::encode(instance),
        "client_id" => client_id.to_owned(),
        "client_software_name" => software.to_owned(),
        "client_software_version" => version.to_owned(),
        "client_source_address" => client.host().to_owned(),
        "client_source_port" => client.remote.port().to_string(),
        _ => return None,
    })
}

impl Api for GetTelemetrySubscriptionsRequest {
    async fn handle(self, cx: Context) -> Handled<GetTelemetrySubscriptionsResponse> {
        let telemetry = &cx.node.config.telemetry;
        if telemetry.receiver.is_none() {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let instance =
            if self.client_instance_id.is_nil() { Uuid::new_v4() } else { self.client_instance_id };
        let Subscription { id, interval_ms, metrics } = Subscription::for_client(&cx, instance);
        let codecs = [Codec::Zstd, Codec::Lz4, Codec::Gzip, Codec::Snappy];
        let response = GetTelemetrySubscriptionsResponse::default()
            .with_client_instance_id(instance)
            .with_subscription_id(id)
            .with_accepted_compression_types(codecs.map(|codec| codec.id() as i8).into())
            .with_push_interval_ms(interval_ms)
            .with_telemetry_max_bytes(telemetry.max_bytes as i32)
            .with_delta_temporality(telemetry.has_deltas());
        Ok(ApiReply::Now(
            response.with_requested_metrics(metrics.into_iter().map(StrBytes::from_string).collect()),
        ))
    }

    fn refuse(code: ErrorCode) -> GetTelemetrySubscriptionsResponse {
        GetTelemetrySubscriptionsResponse::default().with_error_code(code.code())
    }
}

impl Api for PushTelemetryRequest {
    async fn handle(self, cx: Context) -> Handled<PushTelemetryResponse> {
        Ok(ApiReply::Now(match push(self, &cx).await {
            Ok(()) => PushTelemetryResponse::default(),
            Err(code) => Self::refuse(code),
        }))
    }

    fn refuse(code: ErrorCode) -> PushTelemetryResponse {
        PushTelemetryResponse::default().with_error_code(code.code())
    }
}

async fn push(request: PushTelemetryRequest, cx: &Context) -> Result<(), ErrorCode> {
    let telemetry = &cx.node.config.telemetry;
    if telemetry.receiver.is_none() {
        return Err(ErrorCode::UnsupportedVersion);
    }
    if request.subscription_id != Subscription::for_client(cx, request.client_instance_id).id {
        return Err(ErrorCode::UnknownSubscriptionId);
    }
    let codec = u8::try_from(request.compression_type).ok().and_then(Codec::from_id);
    let codec = codec.ok_or(ErrorCode::UnsupportedCompressionType)?;
    let max_bytes = telemetry.max_bytes;
    if request.metrics.len() > max_bytes {
        return Err(ErrorCode::TelemetryTooLarge);
    }
    let limit = max_bytes.saturating_mul(MAX_EXPANSION).min(MAX_BYTES);
    let mut room = cx.node.telemetry.reserve(limit)?;
    let client = cx.peer.clone();
    let header = cx.header.clone();
    let broker = cx.node.id.to_string();
    let forwarded = seam::blocking(move || {
        let metrics = decompress(codec, request.metrics, limit).ok()?;
        let instance = storage::kafka_uuid::encode(request.client_instance_id);
        let (software, version) = client.software().unwrap_or_default();
        let attributes = [
            ("client_id", header.client_id.as_deref().unwrap_or_default()),
            ("client_instance_id", &*instance),
            ("client_software_name", software),
            ("client_software_version", version),
            ("client_source_address", client.host()),
            ("principal", &*client.principal()),
            ("broker_id", &*broker),
        ];
        otlp::with_attributes(&metrics, &attributes, limit)
    });
    let body = forwarded.await.map_err(|_| ErrorCode::UnknownServerError)?.ok_or(ErrorCode::InvalidRecord)?;
    if body.is_empty() {
        return Ok(());
    }
    // The rest of the room is free again.
    let room = room.split(body.len()).ok_or(ErrorCode::ThrottlingQuotaExceeded)?;
    let waiting = WaitingMetrics { body, _room: room };
    cx.node.telemetry.sender.try_send(waiting).map_err(|_| ErrorCode::ThrottlingQuotaExceeded)
}

#[cfg(test)]
mod tests {
    use super::*;
    use metadata::change::{Change, ConfigResource, ConfigSet};

    fn subscribe(image: &mut MetadataImage, name: &str, values: &[(&str, &str)]) {
        let resource = ConfigResource { kind: ResourceKind::ClientMetrics, name: name.into() };
        let changes = values.iter().map(|(key, value)| {
            let resource = resource.clone();
            let key = (*key).to_owned();
            let value = (*value).to_owned();
            Change::ConfigSet(ConfigSet { resource, key, value })
        });
        image.apply_all(&changes.collect::<Vec<_>>()).unwrap();
    }

    #[test]
    fn matching_subscriptions_are_joined() {
        let mut image = MetadataImage::default();
        subscribe(&mut image, "a", &[("match", "x"), ("metrics", "m.b,m.a"), ("interval.ms", "1000")]);
        subscribe(&mut image, "b", &[("match", "x"), ("metrics", "m.c")]);
        subscribe(&mut image, "c", &[("match", "y"), ("metrics", "*,m.d")]);
        let of = |wanted: &str| Subscription::of(&image, true, |patterns| patterns == wanted);
        assert_eq!((of("x").interval_ms, of("x").metrics.join(" ")), (1000, "m.a m.b m.c".into()));
        assert_eq!((of("y").interval_ms, of("y").metrics.join(" ")), (DEFAULT_INTERVAL_MS, "*".into()));
        assert_eq!(of("z").metrics, Vec::<String>::new());
        assert!(of("x").id != of("y").id && of("y").id != of("z").id);
        assert!(Subscription::of(&image, false, |patterns| patterns == "x").id != of("x").id);
    }

    /// Bytes can be short long before 64 messages wait.
    #[tokio::test]
    async fn the_oldest_metrics_make_room_for_newer_ones() {
        let queue = TelemetryQueue::default();
        let mut receiver = queue.take_receiver().unwrap();
        let send = |bytes| {
            let waiting = WaitingMetrics { body: Bytes::new(), _room: queue.reserve(bytes)? };
            queue.sender.try_send(waiting).map_err(|_| ErrorCode::ThrottlingQuotaExceeded)
        };
        assert_eq!(
            (send(1), send(MAX_BYTES)),
            (Ok(()), Ok(())),
            "a small message does not block the next one"
        );
        assert!(!receiver.is_full());
        assert_eq!(send(MAX_BYTES), Err(ErrorCode::ThrottlingQuotaExceeded));
        assert!(receiver.is_full() && !receiver.is_full());
        drop(receiver.recv().await);
        assert_eq!(send(MAX_BYTES), Ok(()));
    }

    #[test]
    fn all_patterns_must_match_the_whole_attribute() {
        let client = ClientInfo::new(1, "10.0.0.1:5000".parse().unwrap(), "PLAINTEXT".into());
        client.count_software("librdkafka", "2.0");
        let is_match = |patterns| matches(patterns, &client, "shop-1", Uuid::nil());
        for patterns in ["", "client_id=shop-.*", "client_software_name=librdkafka, client_source_port=5000"]
        {
            assert!(is_match(patterns), "{patterns}");
        }
        for patterns in ["client_id=shop", "client_id=shop-.*,client_software_version=3.*", "name=x", "x"] {
            assert!(!is_match(patterns), "{patterns}");
        }
    }
}
