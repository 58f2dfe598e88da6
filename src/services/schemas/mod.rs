//! The built-in schema registry. Each broker replays the committed records of `_schemas`, and its leader writes them.
//!
//! ```text
//!   request ─► catch up with the leader ─► decide ─► records? ─► leader: catch up, decide again, append, commit
//! ```
//! A known id needs no catching up. Without a leader, a broker still serves what it knows, but never says "not found".
//! The same holds while a producer has an open transaction in the topic.

mod audit;
mod log;
mod parse;
mod problems;
mod replay;
mod validation;
mod write;

pub use log::{SCHEMA_LOG_CALL, SchemaLogChunk, SchemaLogPosition};
pub use problems::RegistryStatus;
pub use write::SCHEMA_CHANGE_CALL;

use common::audit::AuditedClient;
use common::retries::RetryBackoff;
use common::seam;
use common::types::{BrokerId, ErrorCode, TopicPartition, Uuid};
use futures_util::future::{BoxFuture, FutureExt};
use host::LocalBroker;
use host::acls;
use host::metadata_wait::MetadataWait;
use metadata::MetadataImage;
use metadata::change::{AclResourceType, Operation};
use metadata::principals::PresentUser;
use mirror::LocalRegistry;
use peer::LeaderClient;
use replay::ReplayedLog;
use replication::partition::replica::Replica;
use schema::registry::*;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use storage::sync::Mutex;
use tokio::sync::{Notify, RwLock, Semaphore};

/// The quick requests that may be decided at the same time.
const MAX_DECISIONS: usize = 2;
/// The same for the slow ones that compare schemas, and again for the lookups that parse much text.
const MAX_SLOW_DECISIONS: usize = 2;
/// The HTTP status of a denial.
const FORBIDDEN: u16 = 403;
const DISABLED: &str = "The built-in schema registry is disabled: set drave.schema.registry.listeners on all brokers, \
                        or run drave schema --registry URL for another one";

pub type UserRequest = (RegistryRequest, PresentUser);

pub struct SchemaRegistry {
    broker: LocalBroker,
    replayed: Arc<RwLock<ReplayedLog>>,
    catching_up: MetadataWait,
    replaying: tokio::sync::Mutex<()>,
    decisions: Arc<Semaphore>,
    slow_decisions: Arc<Semaphore>,
    large_lookups: Arc<Semaphore>,
    writing: tokio::sync::Mutex<()>,
    /// Separate connections, because a change waits for replicas.
    readers: LeaderClient,
    writers: LeaderClient,
    /// The replicas that hold lists of accepted ids.
    validating: Mutex<BTreeMap<TopicPartition, Weak<Replica>>>,
    first_validation: Notify,
    status: Mutex<RegistryStatus>,
}

struct Decision {
    response: RegistryResponse,
    records: Vec<SchemaRecord>,
    /// The end of the records on which it rests. `None` while they are being loaded.
    position: Option<log::SchemaLogPosition>,
}

impl Decision {
    fn new((response, records): (RegistryResponse, Vec<SchemaRecord>), replayed: &ReplayedLog) -> Decision {
        Decision { response, records, position: replayed.is_loaded.then_some(replayed.position) }
    }
}

impl LocalRegistry for SchemaRegistry {
    fn is_enabled(&self) -> bool {
        SchemaRegistry::is_enabled(self)
    }

    fn ids(&self) -> BoxFuture<'_, Result<BTreeMap<i32, Uuid>, ErrorCode>> {
        SchemaRegistry::ids(self).boxed()
    }
}

impl SchemaRegistry {
    pub fn new(broker: LocalBroker, client: impl Fn() -> LeaderClient) -> SchemaRegistry {
        SchemaRegistry {
            broker,
            replayed: Arc::default(),
            catching_up: MetadataWait::new(Duration::ZERO),
            decisions: Arc::new(Semaphore::new(MAX_DECISIONS)),
            slow_decisions: Arc::new(Semaphore::new(MAX_SLOW_DECISIONS)),
            large_lookups: Arc::new(Semaphore::new(MAX_SLOW_DECISIONS)),
            replaying: Default::default(),
            writing: Default::default(),
            readers: client(),
            writers: client(),
            validating: Mutex::default(),
            first_validation: Notify::new(),
            status: Mutex::default(),
        }
    }

    pub fn is_enabled(&self) -> bool {
        self.broker.config.monitoring.schema_registry.is_built_in()
    }

    /// The GUID of each schema id.
    pub async fn ids(&self) -> Result<BTreeMap<i32, Uuid>, ErrorCode> {
        self.catch_up().await?;
        Ok(self.replayed.read().await.state.ids().collect())
    }

    /// Has every schema that was registered before this call.
    pub(super) async fn current_state(self: Arc<Self>) -> Result<Arc<RegistryState>, ErrorCode> {
        self.catch_up().await?;
        let replayed = self.replayed.read().await;
        replayed.is_loaded.then(|| replayed.state.clone()).ok_or(ErrorCode::CoordinatorLoadInProgress)
    }

    /// ACLs apply to `user`. Behind a proxy, `client` has another address.
    pub(crate) async fn serve_from(
        self: &Arc<Self>,
        request: RegistryRequest,
        user: PresentUser,
        client: Arc<AuditedClient>,
    ) -> RegistryResponse {
        let request = (request, user);
        let response = self.try_serve(&request, &client).await.unwrap_or_else(Into::into);
        if response.status == FORBIDDEN {
            audit::log_denial(client, &request.0, &response);
        }
        self.status.lock().count(&response);
        response
    }

    async fn try_serve(
        self: &Arc<Self>,
        request: &UserRequest,
        client: &Arc<AuditedClient>,
    ) -> Result<RegistryResponse, RegistryError> {
        if !self.is_enabled() {
            return Err(RegistryCode::NotPermitted.because(DISABLED));
        }
        if request.0.body.len() + request.0.target.len() > MAX_BODY_BYTES {
            return Err(too_large());
        }
        if request.0.is_lookup_by_id() || request.0.is_constant() {
            let replayed = self.replayed.read().await;
            let (response, _) =
                self.as_user(&request.1, |context| replayed.state.respond(&request.0, context));
            if response.is_success() || request.0.is_constant() {
                return Ok(response);
            }
        }
        // Boxed, because lookups by id need no memory for it.
        Box::pin(self.serve_current(request, client)).await
    }

    async fn serve_current(
        self: &Arc<Self>,
        request: &UserRequest,
        client: &Arc<AuditedClient>,
    ) -> Result<RegistryResponse, RegistryError> {
        let caught_up = self.catch_up().await;
        let Decision { response, records, position } = self.decide(request).await.map_err(unavailable)?;
        match caught_up {
            _ if records.is_empty() && position.is_some() && response.is_success() => Ok(response),
            Ok(()) if records.is_empty() && position.is_some() => Ok(response),
            _ if !records.is_empty() => audit::record_change(client, &request.0, self.change(request)).await,
            outcome => Err(unavailable(outcome.err().unwrap_or(ErrorCode::CoordinatorLoadInProgress))),
        }
    }

    /// A slow decision works on a snapshot and has a queue of its own, so it delays no lookup and no replay.
    async fn decide(self: &Arc<Self>, request: &UserRequest) -> Result<Decision, ErrorCode> {
        let turn = self.decisions.clone().acquire_owned().await;
        let replayed = self.replayed.clone().read_owned().await;
        let quick = self.on_thread(request, move |request, context| {
            let _turn = turn;
            Some(Decision::new(replayed.state.respond_quickly(request, context)?, &replayed))
        });
        if let Some(decision) = quick.await? {
            return Ok(decision);
        }
        let queue = if request.0.may_compare() { &self.slow_decisions } else { &self.large_lookups };
        let turn = queue.clone().acquire_owned().await;
        let snapshot = ReplayedLog::clone(&*self.replayed.read().await);
        let slow = self.on_thread(request, move |request, context| {
            let _turn = turn;
            Decision::new(snapshot.state.respond(request, context), &snapshot)
        });
        slow.await
    }

    async fn on_thread<T: Send + 'static>(
        self: &Arc<Self>,
        request: &UserRequest,
        work: impl FnOnce(&RegistryRequest, &RegistryContext<'_>) -> T + Send + 'static,
    ) -> Result<T, ErrorCode> {
        let (registry, (request, user)) = (self.clone(), request.clone());
        let done = seam::blocking(move || {
            seam::catch_panic(|| registry.as_user(&user, |context| work(&request, context)))
        });
        done.await.ok().flatten().ok_or(ErrorCode::UnknownServerError)
    }

    fn as_user<T>(&self, user: &PresentUser, work: impl FnOnce(&RegistryContext<'_>) -> T) -> T {
        let image = self.broker.metadata.image();
        let permits = |permission, topic: Option<&str>| {
            let operation = match permission {
                SubjectPermission::Read => Operation::Read,
                SubjectPermission::Write => Operation::Write,
                SubjectPermission::Delete => Operation::Delete,
                SubjectPermission::AlterConfigs => Operation::AlterConfigs,
            };
            let (kind, name) =
                topic.map_or((AclResourceType::Cluster, "kafka-cluster"), |it| (AclResourceType::Topic, it));
            acls::refusal(&self.broker.config, &image, user.asking(operation), kind, name).is_none()
        };
        let permits =
            self.broker.config.security.authorizer.is_some().then_some::<SubjectAuthorizer<'_>>(&permits);
        let cluster_id = image.cluster_id.as_deref().unwrap_or_default();
        let is_protected = |topic: &str| image.configs.is_protected(topic);
        work(&RegistryContext { cluster_id, copy: copy_id(&image), permits, is_protected: &is_protected })
    }
}

/// For requests that wait for a leader of the topic.
fn leader_backoff() -> RetryBackoff {
    RetryBackoff::new(Duration::from_millis(20))
}

fn leader(image: &MetadataImage) -> Option<BrokerId> {
    image.topics.by_name(SCHEMAS_TOPIC)?.partition(0)?.leader
}

/// Differs after each restore, promotion and failover.
fn copy_id(image: &MetadataImage) -> Option<Uuid> {
    let topic = image.topics.by_name(SCHEMAS_TOPIC)?;
    let time =
        topic.mirror.as_ref().map(|link| link.since).or(topic.origin.as_ref().map(|it| it.backup_time))?;
    Some(Uuid::from_u128(topic.id.as_u128() ^ time as u128))
}

pub fn too_large() -> RegistryError {
    RegistryCode::SchemaTooLarge.because(format!("The request exceeds {} MiB", MAX_BODY_BYTES >> 20))
}

fn unavailable(cause: ErrorCode) -> RegistryError {
    let code = match cause {
        ErrorCode::LeaderNotAvailable | ErrorCode::NotLeaderOrFollower => RegistryCode::NoLeader,
        ErrorCode::RequestTimedOut => RegistryCode::Timeout,
        ErrorCode::BrokerNotAvailable => RegistryCode::Forwarding,
        ErrorCode::ConcurrentTransactions => {
            return RegistryCode::Store
                .because(format!("Topic {SCHEMAS_TOPIC} has an open transaction: retry once it has ended"));
        }
        _ => RegistryCode::Store,
    };
    code.because(format!("Topic {SCHEMAS_TOPIC} is unavailable ({cause}): retry, or see drave status"))
}
