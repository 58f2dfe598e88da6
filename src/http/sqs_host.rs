//! Gives the SQS listeners the users, the permissions and the request handlers of this broker.

use super::forwarded::audited_address;
use super::login::{Visitor, context, new_client};
use super::user_connection::UserConnection;
use crate::api::authorizer::Resource;
use crate::api::{self, BrokerContext, Node};
use crate::services::queues::is_queue_of;
use common::audit::AuditedClient;
use common::metrics::CONNECTIONS;
use futures_util::future::BoxFuture;
use host::acls::log_refused_action;
use host::metadata_wait::catch_up;
use hyper::HeaderMap;
use kafka_protocol::messages::ApiKey;
use metadata::Metadata;
use metadata::change::{AclResourceType, Operation};
use sqs::{SqsBroker, SqsUser};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use transport::wire::ClientInfo;

/// The name of the SQS listeners in the metrics of connections.
pub const SQS_LISTENER: &str = "SQS";
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

pub struct SqsHost {
    pub node: Arc<BrokerContext>,
    /// See [`config::SqsSecurity::listener`].
    pub listener: Arc<str>,
}

impl SqsHost {
    fn client(&self, remote: SocketAddr, user: Option<&str>) -> Arc<ClientInfo> {
        Arc::new(new_client(remote, &self.listener).identified_by(None, user.map(str::to_owned)))
    }
}

impl SqsBroker for SqsHost {
    fn metadata(&self) -> &Metadata {
        &self.node.metadata
    }

    fn catch_up(&self) -> BoxFuture<'_, bool> {
        let now = || self.node.clock.mono();
        let refresh = self.node.metadata_wait.refresh_since(now(), now, catch_up(&self.node.metadata));
        Box::pin(async { timeout(CATCH_UP_TIMEOUT, refresh).await == Ok(Ok(())) })
    }

    fn secret(&self, user: &str) -> Option<String> {
        api::sqs_secret(&self.node, user)
    }

    fn record_login(
        &self,
        remote: SocketAddr,
        user: Option<&str>,
        failure: Option<&str>,
    ) -> BoxFuture<'_, ()> {
        let (client, has_failed) = (self.client(remote, user), failure.is_some());
        CONNECTIONS.login(&SQS_LISTENER.into(), !has_failed);
        Visitor::plain(remote).record_login("Sqs", "signature", user, failure.map_or(Ok(&*client), Err));
        Box::pin(async move {
            if has_failed {
                api::delay_refusal(&context(
                    Node::Broker(self.node.clone()),
                    &client,
                    ApiKey::SaslAuthenticate,
                ))
                .await;
            }
        })
    }

    fn audited_address(&self, peer: SocketAddr, headers: &HeaderMap) -> SocketAddr {
        let proxies = &self.node.config.monitoring.remote_console.trusted_proxies;
        audited_address(proxies, peer, headers)
    }

    fn is_queue_of<'a>(&'a self, topic: &'a str, group: &'a str) -> BoxFuture<'a, Option<bool>> {
        Box::pin(async move { is_queue_of(&self.node.services, topic, group).await.ok() })
    }

    fn connect(&self, remote: SocketAddr, user: Option<&str>) -> Arc<dyn SqsUser> {
        Arc::new(UserConnection {
            node: self.node.clone(),
            client: self.client(remote, user),
            client_id: "sqs",
        })
    }
}

impl SqsUser for UserConnection {
    fn permits_on_topic(&self, operation: Operation, topic: &str) -> bool {
        permits(self, (None, None), operation, Resource::Topic(topic))
    }

    fn permits_on_group(&self, operation: Operation, group: &str) -> bool {
        permits(self, (None, None), operation, Resource::Group(group))
    }

    fn permits_action(
        &self,
        action: (&str, Option<IpAddr>),
        operation: Operation,
        kind: AclResourceType,
        name: &str,
    ) -> bool {
        let resource =
            if kind == AclResourceType::Group { Resource::Group(name) } else { Resource::Topic(name) };
        permits(self, (Some(action.0), action.1), operation, resource)
    }

    fn audited(&self, origin: Option<IpAddr>) -> AuditedClient {
        let address = origin.map_or_else(|| self.client.host().to_owned(), |origin| origin.to_string());
        AuditedClient { address, ..self.client.audited(Some(self.client_id)) }
    }

    fn may_see(&self, topic: &str) -> bool {
        may(self, Operation::Describe, Resource::Topic(topic))
    }

    fn may_see_group(&self, group: &str) -> bool {
        may(self, Operation::Describe, Resource::Group(group))
    }

    fn may_read(&self, topic: &str) -> bool {
        may(self, Operation::Read, Resource::Topic(topic))
    }
}

fn may(user: &UserConnection, operation: Operation, resource: Resource<'_>) -> bool {
    user.node.refusal(&user.node.metadata.peek(), &user.client, operation, resource).is_none()
}

fn permits(
    user: &UserConnection,
    (action, origin): (Option<&str>, Option<IpAddr>),
    operation: Operation,
    resource: Resource<'_>,
) -> bool {
    let refusal = user.node.refusal(&user.node.metadata.peek(), &user.client, operation, resource);
    if let Some(verdict) = refusal {
        let client = user.audited(origin).into();
        log_refused_action(client, operation, resource.kind(), resource.name(), ("Sqs", action), verdict);
    }
    refusal.is_none()
}
