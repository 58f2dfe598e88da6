//! HTTP: reads a request within limits, identifies its user, and passes it to its action.

use crate::acknowledge::{self, deletion, visibility};
use crate::call::{RETRY_INTERVAL, SqsCall, SqsReply, reply, timed_out};
use crate::caller::SqsCaller;
use crate::error::{SqsCode, SqsError, SqsResult};
use crate::host::SqsBroker;
use crate::metrics::PolledQueues;
use crate::producer::SqsProducers;
use crate::recent::RecentValues;
use crate::request::{self, SqsAction, SqsRequest, required};
use crate::signature::{RequestSignature, header};
use crate::watch::QueueWatch;
use crate::{attributes, audit, batch, manage, message, metrics, moves, receive, send, tags};
use bytes::Bytes;
use common::seam::Clock;
use common::types::Uuid;
use config::SqsSecurity;
use futures_util::future::BoxFuture;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, HeaderValue, ORIGIN};
use hyper::http::request::Parts;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response};
use hyper_util::rt::TokioIo;
use net::budget::{Charge, MemoryBudget};
use net::{ForeignConnection, ForeignProtocol};
use serde_json::json;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::slice;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use storage::sync::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};
use transport::tls::Stream;

const JSON: &str = "application/x-amz-json-1.0";
const MAX_HEAD_BYTES: usize = 32 << 10;
/// For a body without messages. Up to this size, a body is not charged to the memory budget.
const SMALL_BODY_BYTES: usize = 16 << 10;
/// JSON can take six bytes for one.
const MAX_BODY_BYTES: usize = 7 * message::MAX_BYTES;
/// Most clients read a response only after they have sent their whole request.
const MAX_DISCARDED_BYTES: usize = 64 << 20;
const BODY_TIMEOUT: Duration = Duration::from_secs(25);
/// A request waits for a starting broker, because an SDK would use up its attempts within seconds.
const START_TIMEOUT: Duration = Duration::from_secs(10);
/// Less than the 60 s after which boto3 gives up.
const ACTION_TIMEOUT: Duration = Duration::from_secs(50);
/// Each takes a thread.
const MAX_ADMIN_REQUESTS: usize = 8;
const XML_REFUSAL: &str = "<ErrorResponse><Error><Type>Sender</Type><Code>AWS.SimpleQueueService.UnsupportedOperation</Code>\
    <Message>Drave supports only SQS's JSON protocol, and no other service such as SNS. For SQS, upgrade the AWS SDK to \
    a release from 2024 or later, or send the header \
    Content-Type: application/x-amz-json-1.0</Message></Error></ErrorResponse>";

type BrokerSource = Box<dyn Fn() -> Option<Box<dyn SqsBroker>> + Send + Sync>;

pub struct SqsServerSettings {
    pub security: SqsSecurity,
    /// For the bodies of all requests. They have their own budget, because they are read before their signature.
    pub memory_bytes: usize,
    /// The connections to other brokers that stay open between requests.
    pub max_idle_connections: usize,
}

pub struct SqsServer {
    broker: BrokerSource,
    security: SqsSecurity,
    memory: MemoryBudget,
    idle_room: Arc<Semaphore>,
    admin_turns: Arc<Semaphore>,
    producers: Arc<SqsProducers>,
    /// By user and address, because some clients open a connection for each request.
    callers: RecentValues<(Option<String>, IpAddr), SqsCaller>,
    /// By user, topic and group.
    watches: RecentValues<(Option<String>, Uuid, String), tokio::sync::Mutex<QueueWatch>>,
    /// The random half of request ids, and the counted one.
    request_ids: (u64, AtomicU64),
}

struct Connection<'a> {
    server: &'a SqsServer,
    socket: &'a ForeignConnection,
    /// The user and the address of the last request. Only new ones are a login in the audit log.
    last_user: Mutex<Option<(String, SocketAddr)>>,
    polled: Mutex<PolledQueues>,
}

impl SqsServer {
    /// `broker` returns `None` while the broker serves no clients.
    pub fn new(settings: SqsServerSettings, broker: BrokerSource) -> SqsServer {
        SqsServer {
            broker,
            security: settings.security,
            memory: MemoryBudget::new(settings.memory_bytes),
            idle_room: Arc::new(Semaphore::new(settings.max_idle_connections.min(Semaphore::MAX_PERMITS))),
            admin_turns: Arc::new(Semaphore::new(MAX_ADMIN_REQUESTS)),
            producers: Arc::new(SqsProducers::new()),
            callers: RecentValues::new(),
            watches: RecentValues::new(),
            request_ids: (Uuid::new_v4().as_u64_pair().0, AtomicU64::new(0)),
        }
    }

    async fn serving_broker(&self) -> Box<dyn SqsBroker> {
        loop {
            match (self.broker)() {
                Some(broker) => return broker,
                None => tokio::time::sleep(RETRY_INTERVAL).await,
            }
        }
    }

    async fn read_body(&self, mut body: Incoming, limit: usize, charge: &mut Charge) -> SqsResult<Vec<u8>> {
        let (mut bytes, mut size) = (vec![], 0);
        while size < MAX_DISCARDED_BYTES
            && let Some(frame) = body.frame().await
        {
            let data = frame.map_err(|_| incomplete_body())?.into_data().unwrap_or_default();
            size += data.len();
            if size <= limit {
                self.memory.raise(charge, size.saturating_sub(SMALL_BODY_BYTES)).await;
                bytes.extend_from_slice(&data);
            }
        }
        let too_large =
            || SqsCode::InvalidParameterValue.because(format!("the request exceeds {limit} bytes"));
        (size <= limit).then_some(bytes).ok_or_else(too_large)
    }
}

impl ForeignProtocol for SqsServer {
    fn requires_login(&self) -> bool {
        self.security.requires_login
    }

    fn serve<'a>(&'a self, stream: Stream, socket: &'a ForeignConnection) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let connection =
                Connection { server: self, socket, last_user: Mutex::default(), polled: Mutex::default() };
            let service = service_fn(|request| connection.respond(request));
            let http = http1::Builder::new()
                .max_buf_size(MAX_HEAD_BYTES)
                .serve_connection(TokioIo::new(stream), service);
            let mut http = pin!(http);
            // A client that disconnects is no fault of this node. That drops its request, and so ends its poll.
            tokio::select! {
                biased;
                () = socket.stopping() => http.as_mut().graceful_shutdown(),
                _ = &mut http => return,
            }
            let _ = http.await;
        })
    }
}

impl Connection<'_> {
    async fn respond(&self, request: Request<Incoming>) -> hyper::http::Result<Response<Full<Bytes>>> {
        let (head, body) = request.into_parts();
        let action = action_of(&head);
        let outcome = self.answer(&head, action.clone(), body).await;
        metrics::count(action.ok(), outcome.as_ref().map_or_else(|error| error.code.status(), |_| 200));
        let (random, counted) = &self.server.request_ids;
        let id = Uuid::from_u64_pair(*random, counted.fetch_add(1, Ordering::Relaxed));
        let response = Response::builder().header("x-amzn-requestid", id.to_string());
        if header(&head, "content-type").starts_with("application/x-www-form-urlencoded") {
            return response.status(400).header(CONTENT_TYPE, "text/xml").body(XML_REFUSAL.into());
        }
        let response = response.header(CONTENT_TYPE, HeaderValue::from_static(JSON));
        let SqsError { code, message } = match outcome {
            Ok(body) => return response.body(body.into()),
            Err(error) => error,
        };
        let fault = if code.is_sender_fault() { "Sender" } else { "Receiver" };
        let body = json!({ "__type": format!("com.amazonaws.sqs#{code:?}"), "message": message });
        let response = response.header("x-amzn-query-error", format!("{};{fault}", code.query_code()));
        response.status(code.status()).body(body.to_string().into())
    }

    async fn answer(&self, head: &Parts, action: SqsResult<SqsAction>, body: Incoming) -> SqsReply {
        let (server, remote, mut charge) = (self.server, self.socket.remote, Charge::default());
        let limit =
            if action.as_ref().is_ok_and(|it| it.has_messages()) { MAX_BODY_BYTES } else { SMALL_BODY_BYTES };
        let body = timeout(BODY_TIMEOUT, server.read_body(body, limit, &mut charge)).await;
        let (action, body) = (action?, body.map_err(|_| incomplete_body())??);
        let why = "this broker is starting, or the controller refuses it: retry, or use another broker";
        let broker = timeout(START_TIMEOUT, server.serving_broker())
            .await
            .map_err(|_| SqsCode::ServiceUnavailable.because(why))?;
        let origin = broker.audited_address(remote, &head.headers);
        let user = self.identify(&*broker, origin, head, &body).await?;
        self.socket.request_admitted(ACTION_TIMEOUT);
        let request = request::parse(&body)?;
        drop(body);
        let new_caller = || SqsCaller::new(&*broker, remote, user, &server.idle_room);
        // Behind a proxy that ends TLS, the URLs of queues must lead to that proxy.
        let scheme =
            if header(head, "x-forwarded-proto") == "https" { "https" } else { server.security.scheme() };
        let call = SqsCall {
            broker: &*broker,
            caller: server.callers.get_or((user.map(str::to_owned), remote.ip()), new_caller),
            action,
            origin: Some(origin.ip()),
            has_logged_denial: false.into(),
            endpoint: (scheme, header(head, "host")),
            begun: Instant::now(),
            backoff: Default::default(),
            admin_turns: &server.admin_turns,
            producers: &server.producers,
        };
        let resource = audit::resource(&call, &request);
        let reply = timeout(ACTION_TIMEOUT, self.perform(&call, user, action, &request)).await;
        let reply = reply.unwrap_or_else(|_| Err(timed_out()));
        audit::record(&call, resource, &reply);
        reply
    }

    /// The user who has signed the request. `None` in a cluster without logins.
    async fn identify<'a>(
        &self,
        broker: &dyn SqsBroker,
        remote: SocketAddr,
        head: &'a Parts,
        body: &[u8],
    ) -> SqsResult<Option<&'a str>> {
        if !self.server.security.requires_login {
            return Ok(None);
        }
        let signature = RequestSignature::of(head);
        let user = signature.as_ref().ok().map(|signature| signature.user);
        let outcome =
            signature.and_then(|it| it.verify(broker.secret(it.user).as_deref(), body, Clock::wall()));
        let failure = outcome.as_ref().err().map(|error| error.message.as_str());
        let is_known = self
            .last_user
            .lock()
            .as_ref()
            .is_some_and(|(last, at)| user == Some(last.as_str()) && *at == remote);
        if failure.is_some() || !is_known {
            *self.last_user.lock() = user.filter(|_| failure.is_none()).map(|user| (user.to_owned(), remote));
            broker.record_login(remote, user, failure).await;
        }
        outcome.map(|()| user)
    }

    /// The large futures are boxed, so that a waiting poll has no memory for them.
    async fn perform(
        &self,
        call: &SqsCall<'_>,
        user: Option<&str>,
        action: SqsAction,
        request: &SqsRequest,
    ) -> SqsReply {
        let (queue, single, done) = (|| call.queue(request), slice::from_ref(request), |()| b"{}".to_vec());
        let group = async || queue().await?.with_group();
        match action {
            SqsAction::ReceiveMessage => {
                let queue = group().await?;
                self.polled.lock().add(queue.topic.id, &queue.group);
                let key = (user.map(str::to_owned), queue.topic.id, queue.group.clone());
                let watch = self.server.watches.get_or(key, Default::default);
                receive::receive(call, queue, request, &watch, self.socket.stopping()).await
            }
            SqsAction::SendMessage => reply(
                &send::send(call, &queue().await?, single, SqsCode::InvalidParameterValue)
                    .await?
                    .remove(0)?,
            ),
            SqsAction::SendMessageBatch => {
                let (queue, entries) = (queue().await?, batch::entries(request)?);
                batch::respond(
                    entries,
                    send::send(call, &queue, entries, SqsCode::BatchRequestTooLong).await?,
                )
            }
            SqsAction::DeleteMessage | SqsAction::ChangeMessageVisibility => {
                let change = if action == SqsAction::DeleteMessage { deletion } else { visibility };
                acknowledge::apply(call, &group().await?, single, change).await.remove(0).map(done)
            }
            SqsAction::DeleteMessageBatch | SqsAction::ChangeMessageVisibilityBatch => {
                let change = if action == SqsAction::DeleteMessageBatch { deletion } else { visibility };
                let (queue, entries) = (group().await?, batch::entries(request)?);
                batch::respond(entries, acknowledge::apply(call, &queue, entries, change).await)
            }
            SqsAction::GetQueueUrl => {
                let queue = call.queue_named(required("QueueName", &request.queue_name)?).await?;
                reply(&json!({ "QueueUrl": call.url_of(queue.name()) }))
            }
            SqsAction::StartMessageMoveTask => {
                Box::pin(async { moves::start(call, self.server.serving_broker().await, request).await })
                    .await
            }
            SqsAction::ListMessageMoveTasks => Box::pin(moves::list(call, request)).await,
            SqsAction::CancelMessageMoveTask => Box::pin(moves::cancel(call, request)).await,
            SqsAction::ListDeadLetterSourceQueues => {
                Box::pin(manage::list_sources(call, queue().await?, request)).await
            }
            SqsAction::ListQueueTags => Box::pin(tags::list(call, group().await?)).await,
            SqsAction::TagQueue => Box::pin(tags::add(call, group().await?, request)).await.map(done),
            SqsAction::UntagQueue => Box::pin(tags::remove(call, group().await?, request)).await.map(done),
            SqsAction::CreateQueue => Box::pin(manage::create(call, request)).await,
            SqsAction::ListQueues => manage::list(call, request).await,
            SqsAction::PurgeQueue => Box::pin(manage::purge(call, group().await?)).await.map(done),
            SqsAction::DeleteQueue => Box::pin(manage::delete(call, queue().await?)).await.map(done),
            SqsAction::GetQueueAttributes => Box::pin(attributes::get(call, queue().await?, request)).await,
            SqsAction::SetQueueAttributes => {
                Box::pin(attributes::set(call, queue().await?, request)).await.map(done)
            }
        }
    }
}

pub(crate) fn action_of(head: &Parts) -> SqsResult<SqsAction> {
    // Browsers send it with every POST, also to a host name that a page has pointed at this broker.
    if head.headers.contains_key(ORIGIN) {
        return Err(SqsCode::AccessDenied
            .because("web pages cannot use this listener: the request has the header Origin"));
    }
    // The limit of a host name also bounds the list of queue URLs.
    let has_host = (1..=260).contains(&header(head, "host").len());
    if head.method != Method::POST || !has_host || !header(head, "content-type").starts_with(JSON) {
        return Err(SqsCode::InvalidAction.because(format!(
            "this port serves only SQS: expected a POST with a Host and Content-Type: {JSON}"
        )));
    }
    SqsAction::of(header(head, "x-amz-target"))
}

fn incomplete_body() -> SqsError {
    SqsCode::ServiceUnavailable.because("the body of the request was not received completely, or not in time")
}
