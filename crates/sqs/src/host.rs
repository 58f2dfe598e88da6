//! The broker, as this package needs it.

use client::HostBroker;
use common::audit::AuditedClient;
use futures_util::future::BoxFuture;
use hyper::HeaderMap;
use metadata::Metadata;
use metadata::change::{AclResourceType, Operation};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

pub trait SqsBroker: Send + Sync {
    fn metadata(&self) -> &Metadata;

    /// Waits until the metadata has all that the controller has decided. Returns false if that fails.
    fn catch_up(&self) -> BoxFuture<'_, bool>;

    /// The secret access key of a user. `None` if there is no such user.
    fn secret(&self, user: &str) -> Option<String>;

    /// Records a login, with the reason if it has failed. A failure is delayed as on the Kafka listeners.
    fn record_login(
        &self,
        remote: SocketAddr,
        user: Option<&str>,
        failure: Option<&str>,
    ) -> BoxFuture<'_, ()>;

    /// The client's address in the audit log, which is not `peer` behind a trusted proxy. ACLs apply to `peer`.
    fn audited_address(&self, peer: SocketAddr, _headers: &HeaderMap) -> SocketAddr {
        peer
    }

    /// Whether a topic that lists a share group is a queue of that group. With an authorizer, the group must have begun
    /// in the topic, because listing it needs no permission on it. `None` if that is unknown at the moment.
    fn is_queue_of<'a>(&'a self, _topic: &'a str, _group: &'a str) -> BoxFuture<'a, Option<bool>> {
        Box::pin(std::future::ready(Some(true)))
    }

    /// A client with the permissions of this user, or of `ANONYMOUS`.
    fn connect(&self, remote: SocketAddr, user: Option<&str>) -> Arc<dyn SqsUser>;
}

pub trait SqsUser: HostBroker {
    /// A denial is logged.
    fn permits_on_topic(&self, operation: Operation, topic: &str) -> bool;
    fn permits_on_group(&self, operation: Operation, group: &str) -> bool;

    /// Like the two methods above. The event of a denial names the action, and the address from which it came.
    fn permits_action(
        &self,
        _action: (&str, Option<IpAddr>),
        operation: Operation,
        kind: AclResourceType,
        name: &str,
    ) -> bool {
        match kind {
            AclResourceType::Group => self.permits_on_group(operation, name),
            _ => self.permits_on_topic(operation, name),
        }
    }

    /// The user as the audit log names it. `origin` replaces its address.
    fn audited(&self, _origin: Option<IpAddr>) -> AuditedClient {
        AuditedClient::default()
    }

    /// Whether a list may include the topic.
    fn may_see(&self, topic: &str) -> bool;

    /// Whether the user has Describe on the group. Nothing is logged.
    fn may_see_group(&self, _group: &str) -> bool {
        false
    }

    /// Whether the user has Read on the topic. Nothing is logged.
    fn may_read(&self, topic: &str) -> bool {
        self.may_see(topic)
    }
}
