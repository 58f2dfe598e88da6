//! One request of an identified user, and the steps that its actions share.

use crate::caller::SqsCaller;
use crate::error::{SqsCode, SqsError, SqsResult};
use crate::fan_out;
use crate::host::{SqsBroker, SqsUser};
use crate::producer::SqsProducers;
use crate::queue::{ACCOUNT, SqsQueue, name_in_url};
use crate::request::{SqsAction, SqsRequest, required};
use client::{ClientError, ClusterClient};
use common::retries::RetryBackoff;
use common::seam;
use common::types::ErrorCode;
use metadata::MetadataImage;
use metadata::change::{AclResourceType, Operation};
use serde::Serialize;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

/// Longer than a change of the leader takes. The SDKs give up after a few quick attempts.
const RETRY_TIME: Duration = Duration::from_secs(15);
pub const RETRY_INTERVAL: Duration = Duration::from_millis(50);
const ADMIN_TIMEOUT: Duration = Duration::from_secs(40);

/// A body of JSON.
pub(crate) type SqsReply = SqsResult<Vec<u8>>;

pub(crate) struct SqsCall<'a> {
    pub broker: &'a dyn SqsBroker,
    pub caller: Arc<SqsCaller>,
    pub action: SqsAction,
    /// See [`SqsBroker::audited_address`]. `None` for work in the background.
    pub origin: Option<IpAddr>,
    /// The audit log has an event for a permission that this broker has found missing.
    pub has_logged_denial: AtomicBool,
    /// The scheme and the host that the client has used.
    pub endpoint: (&'static str, &'a str),
    pub begun: Instant,
    /// Begins with the first failure.
    pub backoff: OnceLock<RetryBackoff>,
    pub admin_turns: &'a Arc<Semaphore>,
    pub producers: &'a Arc<SqsProducers>,
}

pub fn reply(body: &impl Serialize) -> SqsReply {
    serde_json::to_vec(body).map_err(|error| SqsCode::ServiceUnavailable.because(error.to_string()))
}

impl SqsCall<'_> {
    pub fn image(&self) -> Arc<MetadataImage> {
        self.broker.metadata().image()
    }

    pub fn user(&self) -> &dyn SqsUser {
        &*self.caller.receiving.user
    }

    pub(crate) fn url_of(&self, queue: &str) -> String {
        format!("{}://{}/{ACCOUNT}/{queue}", self.endpoint.0, self.endpoint.1)
    }

    pub async fn queue(&self, request: &SqsRequest) -> SqsResult<SqsQueue> {
        self.queue_named(name_in_url(required("QueueUrl", &request.queue_url)?)).await
    }

    pub(crate) async fn queue_named(&self, name: &str) -> SqsResult<SqsQueue> {
        if !fan_out::names_topic(self, name)
            && let Some(queue) = Box::pin(self.group_named(name)).await?
        {
            return Ok(queue);
        }
        self.require_on_topic(Operation::Describe, name)?;
        if let Ok(queue) = SqsQueue::find(&self.image(), name) {
            return Ok(queue);
        }
        self.catch_up().await?;
        SqsQueue::find(&self.image(), name)
    }

    async fn group_named(&self, name: &str) -> SqsResult<Option<SqsQueue>> {
        match fan_out::find(self, name).await? {
            None if self.user().may_see_group(name) => {
                self.catch_up().await?;
                match fan_out::find(self, name).await? {
                    None => fan_out::refusal(self, name).map_or(Ok(None), Err),
                    found => Ok(found),
                }
            }
            found => Ok(found),
        }
    }

    /// See [`SqsBroker::is_queue_of`].
    pub async fn is_queue_of(&self, topic: &str, group: &str) -> SqsResult<bool> {
        let why = "the share coordinator is not responding: see drave status";
        self.broker.is_queue_of(topic, group).await.ok_or_else(|| SqsCode::ServiceUnavailable.because(why))
    }

    /// Whether the group has another queue than `topic`. That includes one without workers that this user could serve.
    pub(crate) async fn has_other_queue(&self, group: &str, topic: &str) -> SqsResult<bool> {
        let image = self.image();
        for name in Vec::from_iter(image.configs.queues_listing(group).filter(|it| *it != topic)) {
            if self.user().may_read(name) || self.is_queue_of(name, group).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The client's last request may have changed a queue through another broker.
    pub async fn catch_up(&self) -> SqsResult<()> {
        let why = "the controller is not responding: see drave status";
        if self.broker.catch_up().await { Ok(()) } else { Err(SqsCode::ServiceUnavailable.because(why)) }
    }

    fn permits(&self, operation: Operation, kind: AclResourceType, name: &str) -> bool {
        let is_permitted =
            self.user().permits_action((self.action.name(), self.origin), operation, kind, name);
        if !is_permitted {
            self.has_logged_denial.store(true, Ordering::Relaxed);
        }
        is_permitted
    }

    pub(crate) fn require_on_topic(&self, operation: Operation, topic: &str) -> SqsResult<()> {
        if self.permits(operation, AclResourceType::Topic, topic) {
            Ok(())
        } else {
            Err(denied(operation, "topic", topic))
        }
    }

    pub(crate) fn require_on_group(&self, operation: Operation, group: &str) -> SqsResult<()> {
        if self.permits(operation, AclResourceType::Group, group) {
            Ok(())
        } else {
            Err(denied(operation, "group", group))
        }
    }

    /// Prepares another attempt after a leader's error. Returns the error if none can succeed in time.
    pub(crate) async fn prepare_retry(&self, queue: &SqsQueue, error: ClientError) -> SqsResult<()> {
        if !can_pass(&error) || self.begun.elapsed() >= RETRY_TIME {
            return Err(error.into());
        }
        self.recover(queue, &error).await
    }

    /// Pauses after an error that can pass. Starts the group if it has no offset, as the heartbeat of a member would.
    pub async fn recover(&self, queue: &SqsQueue, error: &ClientError) -> SqsResult<()> {
        self.backoff.get_or_init(retry_backoff).wait().await;
        let queue = queue.renewed(&self.image())?;
        if error.code() != Some(ErrorCode::GroupIdNotFound) {
            return Ok(());
        }
        self.administer(async move |cluster| {
            match cluster.start_in_queue(&queue.group, queue.topic_name()).await {
                Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => {
                    Err(SqsCode::UnsupportedOperation.because(format!(
                        "group {} is not a share group: add one to the queue with drave queue create",
                        queue.group
                    )))
                }
                Err(error) if !can_pass(&error) && error.code() != Some(ErrorCode::NonEmptyGroup) => {
                    Err(error.into())
                }
                _ => Ok(()),
            }
        })
        .await
    }

    /// Runs administrative requests as the user. They continue if the client disconnects, and have a thread of their
    /// own because the futures of [`ClusterClient`] cannot change threads.
    pub async fn administer<T: Send + 'static>(
        &self,
        work: impl AsyncFnOnce(&mut ClusterClient) -> SqsResult<T> + Send + 'static,
    ) -> SqsResult<T> {
        let turn = self.admin_turns.clone().acquire_owned().await;
        let (user, runtime) = (self.caller.receiving.user.clone(), Handle::current());
        let outcome = seam::run_blocking(move || {
            let _turn = turn;
            let connected = async { work(&mut ClusterClient::within(user).await?).await };
            runtime.block_on(timeout(ADMIN_TIMEOUT, Box::pin(connected)))
        });
        outcome.await.unwrap_or_else(|_| Err(timed_out()))
    }
}

/// A client waits for each attempt, so the interval stays short.
pub(crate) fn retry_backoff() -> RetryBackoff {
    RetryBackoff::between(RETRY_INTERVAL, 4 * RETRY_INTERVAL)
}

pub fn timed_out() -> SqsError {
    SqsCode::ServiceUnavailable.because("the cluster has not completed the request in time: repeat it")
}

/// Whether a leader or a coordinator is moving, or does not know the queue yet.
pub fn can_pass(error: &ClientError) -> bool {
    use ErrorCode::*;
    let codes = [
        GroupIdNotFound,
        ReplicaNotAvailable,
        RequestTimedOut,
        ShareSessionNotFound,
        UnknownTopicId,
        UnknownTopicOrPartition,
    ];
    error.is_transient() || error.code().is_none_or(|code| codes.contains(&code))
}

fn denied(operation: Operation, kind: &str, name: &str) -> SqsError {
    SqsCode::AccessDenied
        .because(format!("this action requires the {operation:?} permission on {kind} {name}"))
}
