//! The requests of one user at one address to the leaders of partitions.

use crate::error::{SqsCode, SqsResult};
use crate::fan_out::ProvenQueues;
use crate::host::{SqsBroker, SqsUser};
use crate::queue::leader_of;
use crate::recent::RecentValues;
use bytes::Bytes;
use client::{ClientConnection, ClientError};
use common::types::{BrokerEpoch, BrokerId, ErrorCode, millis};
use config::HostPort;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use kafka_protocol::messages::{DescribeClusterRequest, ProduceRequest};
use kafka_protocol::protocol::Request;
use metadata::image::TopicImage;
use metadata::{Metadata, MetadataImage};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use storage::sync::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep, timeout};
use transport::wire::leases::{LeaseAction, LeaseRequest, LeaseResponse};
use transport::wire::tagged;

/// For a leader's response, unless the request waits for records.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// A leader holds back the next request of a throttled producer, and still executes it later.
const PRODUCE_TIMEOUT: Duration = Duration::from_secs(45);
/// The requests to one broker at a time, each on its own connection.
const MAX_CONCURRENT: usize = 32;
/// A client that exceeds its quota for longer gets an error instead of a late response.
const MAX_THROTTLE: Duration = Duration::from_secs(10);

pub(crate) struct SqsCaller {
    /// Separate, so that a slow or throttled producer delays no deletion.
    pub sending: BrokerLinks,
    pub receiving: BrokerLinks,
    /// By the name of the group.
    pub groups: RecentValues<String, Mutex<Option<ProvenQueues>>>,
}

pub(crate) struct BrokerLinks {
    pub user: Arc<dyn SqsUser>,
    metadata: Metadata,
    /// By broker, and by its epoch: a restart has closed the earlier connections.
    pools: RecentValues<(i32, BrokerEpoch), Pool>,
    /// A permit for each idle connection of this node to another one.
    idle_room: Arc<Semaphore>,
    throttled_until: Mutex<Instant>,
}

struct Pool {
    turns: Semaphore,
    idle: Mutex<Vec<(Box<ClientConnection>, OwnedSemaphorePermit)>>,
}

impl SqsCaller {
    pub fn new(
        broker: &dyn SqsBroker,
        remote: SocketAddr,
        user: Option<&str>,
        idle_room: &Arc<Semaphore>,
    ) -> SqsCaller {
        let links = || BrokerLinks {
            user: broker.connect(remote, user),
            metadata: broker.metadata().clone(),
            pools: RecentValues::new(),
            idle_room: idle_room.clone(),
            throttled_until: Mutex::new(Instant::now()),
        };
        SqsCaller { sending: links(), receiving: links(), groups: RecentValues::new() }
    }

    /// Appends a batch with `acks=all`, in one attempt.
    pub async fn produce(
        &self,
        topic: &TopicImage,
        data: PartitionProduceData,
    ) -> Result<PartitionProduceResponse, ClientError> {
        let partition = data.index;
        let leader = leader_of(topic, partition).ok_or_else(|| offline(topic))?;
        let data = TopicProduceData::default().with_topic_id(topic.id).with_partition_data(vec![data]);
        let request = ProduceRequest::default().with_acks(-1).with_topic_data(vec![data]);
        let request = request.with_timeout_ms(RESPONSE_TIMEOUT.as_millis() as i32);
        let mut response = self.sending.call(leader, &request, Duration::ZERO).await?;
        self.sending.throttle(millis(response.throttle_time_ms));
        let appended = response.responses.pop().and_then(|mut topic| topic.partition_responses.pop());
        let appended = appended.ok_or_else(|| unreachable(leader, "its response lacks the partition"))?;
        check_partition(topic, partition, appended.error_code, appended.error_message.as_deref())?;
        Ok(appended)
    }

    /// Also returns the batch with the acquired records.
    pub async fn lease(
        &self,
        leader: i32,
        request: &LeaseRequest,
    ) -> Result<(LeaseResponse, Bytes), ClientError> {
        let wait = if let LeaseAction::Wait { max_ms } = request.action { max_ms } else { 0 };
        let field = serde_json::to_vec(request).unwrap_or_default().into();
        let call = DescribeClusterRequest::default().with_unknown_tagged_field(tagged::LEASES, field);
        let response = self.receiving.call(leader, &call, Duration::from_millis(wait.into())).await?;
        ClientError::check("the queue", response.error_code, response.error_message.as_deref())?;
        let field = response.unknown_tagged_fields.get(&tagged::LEASES).and_then(tagged::split_line);
        let decoded = field
            .and_then(|(line, batch)| Some((serde_json::from_slice::<LeaseResponse>(&line).ok()?, batch)));
        let (response, batch) = decoded.ok_or_else(|| unreachable(leader, "its response is malformed"))?;
        self.receiving.throttle(Duration::from_millis(response.throttle_ms.into()));
        Ok((response, batch))
    }
}

impl BrokerLinks {
    fn throttle(&self, duration: Duration) {
        if !duration.is_zero() {
            let mut until = self.throttled_until.lock();
            *until = (*until).max(Instant::now() + duration);
        }
    }

    pub(crate) fn throttle_time(&self) -> Duration {
        *self.throttled_until.lock() - Instant::now()
    }

    /// Waits for the throttle time of the last responses, as a Kafka client does (KIP-219).
    pub(crate) async fn obey_quota(&self, begun: Instant) -> SqsResult<()> {
        while let Some(time) = Some(self.throttle_time()).filter(|time| !time.is_zero()) {
            if begun.elapsed() + time > MAX_THROTTLE {
                let why = format!("the user exceeds a quota: retry in {} s", time.as_secs() + 1);
                return Err(SqsCode::RequestThrottled.because(why));
            }
            sleep(time).await;
        }
        Ok(())
    }

    /// Gives up as soon as the broker is fenced: a frozen one never responds, but soon has a successor.
    async fn call<R: Request>(
        &self,
        to: i32,
        request: &R,
        wait: Duration,
    ) -> Result<R::Response, ClientError> {
        let epoch_in =
            |image: &MetadataImage| Some(image.brokers.get(BrokerId(to)).filter(|it| !it.fenced)?.epoch);
        let epoch = epoch_in(&self.metadata.peek()).ok_or_else(|| unreachable(to, "it is fenced"))?;
        let pool = self
            .pools
            .get_or((to, epoch), || Pool { turns: Semaphore::new(MAX_CONCURRENT), idle: Mutex::default() });
        let exchange = Box::pin(async {
            // There is only one waiting request for each queue, and it must not hold up others.
            let _turn = if wait.is_zero() { pool.turns.acquire().await.ok() } else { None };
            let mut connection = match pool.take() {
                Some(connection) => connection,
                None => Box::pin(self.open(to)).await?,
            };
            // The idle connections have probably failed too.
            let response =
                connection.call(i16::MAX, request).await.inspect_err(|_| pool.idle.lock().clear())?;
            let room = self.idle_room.clone().try_acquire_many_owned((to != self.user.id()).into());
            pool.idle.lock().extend(room.map(|permit| (connection, permit)));
            Ok(response)
        });
        let fenced =
            async { drop(self.metadata.watch().wait_for(|image| epoch_in(image) != Some(epoch)).await) };
        let limit = if R::KEY == ProduceRequest::KEY { PRODUCE_TIMEOUT } else { wait + RESPONSE_TIMEOUT };
        tokio::select! {
            biased;
            response = timeout(limit, exchange) => {
                response.unwrap_or_else(|_| Err(unreachable(to, "it is not responding")))
            }
            () = fenced => Err(unreachable(to, "it is fenced")),
        }
    }

    async fn open(&self, to: i32) -> Result<Box<ClientConnection>, ClientError> {
        let image = self.metadata.image();
        let listener = image.brokers.get(BrokerId(to)).and_then(|broker| broker.listeners.first());
        let listener = listener.ok_or_else(|| unreachable(to, "it is not registered"))?;
        let address = HostPort { host: listener.host.clone(), port: listener.port };
        ClientConnection::within(self.user.clone(), to, &address).await.map(Box::new)
    }
}

impl Pool {
    fn take(&self) -> Option<Box<ClientConnection>> {
        let mut idle = self.idle.lock();
        // The oldest one comes first, and would otherwise stay open while the others are enough.
        if idle.first().is_some_and(|(oldest, _)| oldest.is_stale()) {
            drop(idle.remove(0));
        }
        std::iter::from_fn(|| idle.pop())
            .map(|(connection, _)| connection)
            .find(|connection| !connection.is_stale())
    }
}

fn unreachable(broker: i32, why: &str) -> ClientError {
    ClientError::Unreachable { address: format!("broker {broker}"), why: why.into() }
}

pub fn check_partition(
    topic: &TopicImage,
    partition: i32,
    code: i16,
    message: Option<&str>,
) -> Result<(), ClientError> {
    if code == 0 {
        Ok(())
    } else {
        ClientError::check(&format!("partition {}-{partition}", topic.name), code, message)
    }
}

pub fn offline(topic: &TopicImage) -> ClientError {
    let why = "a partition has no leader: see drave status".into();
    ClientError::Refused {
        subject: format!("topic {}", topic.name),
        code: ErrorCode::LeaderNotAvailable,
        why,
    }
}
