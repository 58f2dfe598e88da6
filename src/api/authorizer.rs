//! Authorisation: whether a client may perform an operation on a resource.
//!
//! Super users may do everything. Others need an ACL, unless `allow.everyone.if.no.acl.found` is set and the resource
//! has none. Until this node has received the ACLs, only super users are permitted.

use super::audit::audited_client;
use super::context::{Context, ControllerContext, ServingNode};
use super::routes::route;
use common::audit::AuditedClient;
use common::types::{BrokerId, ErrorCode, UserGroups};
use config::BrokerConfig;
use host::acls;
use host::lasting_work::{self, LastingWorkError};
use metadata::MetadataImage;
use metadata::change::{AclResourceType, Operation};
use metadata::controller::CLUSTER_NAME;
use metadata::image::{AclRequester, AclVerdict};
use metadata::principals::{ConfigRequester, PresentUser};
use peer::PeerPrincipal;
use std::fmt;
use std::sync::Arc;
use transport::messages::apis::name_or_key;
use transport::wire::ClientInfo;

/// A resource that a request concerns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource<'a> {
    Topic(&'a str),
    Group(&'a str),
    TransactionalId(&'a str),
    Cluster,
    DelegationToken(&'a str),
    /// A principal, as `User:name`.
    User(&'a str),
}

impl Resource<'_> {
    pub(crate) fn kind(&self) -> AclResourceType {
        match self {
            Resource::Topic(_) => AclResourceType::Topic,
            Resource::Group(_) => AclResourceType::Group,
            Resource::TransactionalId(_) => AclResourceType::TransactionalId,
            Resource::Cluster => AclResourceType::Cluster,
            Resource::DelegationToken(_) => AclResourceType::DelegationToken,
            Resource::User(_) => AclResourceType::User,
        }
    }

    pub(crate) fn name(&self) -> &str {
        match self {
            Resource::Topic(name)
            | Resource::Group(name)
            | Resource::TransactionalId(name)
            | Resource::DelegationToken(name)
            | Resource::User(name) => name,
            Resource::Cluster => CLUSTER_NAME,
        }
    }

    /// The error for a client without the necessary right.
    pub fn denied(&self) -> ErrorCode {
        match self {
            Resource::Topic(_) => ErrorCode::TopicAuthorizationFailed,
            Resource::Group(_) => ErrorCode::GroupAuthorizationFailed,
            Resource::TransactionalId(_) => ErrorCode::TransactionalIdAuthorizationFailed,
            Resource::Cluster => ErrorCode::ClusterAuthorizationFailed,
            Resource::DelegationToken(_) | Resource::User(_) => ErrorCode::DelegationTokenAuthorizationFailed,
        }
    }

    /// The operations that this type of resource has.
    pub fn operations(&self) -> &'static [Operation] {
        use Operation::*;
        match self {
            Resource::Topic(_) => {
                &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs]
            }
            Resource::Group(_) => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
            Resource::TransactionalId(_) => &[Write, Describe, TwoPhaseCommit],
            Resource::Cluster => {
                &[Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite]
            }
            Resource::DelegationToken(_) => &[Describe],
            Resource::User(_) => &[CreateTokens, DescribeTokens],
        }
    }
}

/// The form in the audit log, such as `Topic:orders`.
impl fmt::Display for Resource<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:?}:{}", self.kind(), self.name())
    }
}

/// Proof that the client's right was checked. Coordinators are called with one, so that no handler can forget the
/// check.
#[derive(Clone, Copy, Debug)]
pub struct Authorized(());

impl Authorized {
    /// For a list, from which the handler removes what the client may not see.
    pub(crate) fn for_filtered_list() -> Authorized {
        Authorized(())
    }
}

/// The value of `authorized_operations` if the client did not request them.
const NOT_REQUESTED: i32 = i32::MIN;

impl ControllerContext {
    /// Why the client may not perform the operation; `None` if it may.
    pub(crate) fn refusal(
        &self,
        image: &MetadataImage,
        client: &ClientInfo,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Option<AclVerdict> {
        // The lookup of the principal takes a lock.
        self.config.security.authorizer.as_ref()?;
        let (principal, groups) = client.user();
        let requester =
            AclRequester { principal: &principal, groups: &groups, host: client.host(), operation };
        acls::refusal(&self.config, image, requester, resource.kind(), resource.name())
    }

    /// Whether a client may act as a node of this cluster: as a follower, a controller or a member of the quorum.
    pub fn is_node(&self, client: &ClientInfo) -> bool {
        self.config.security.authorizer.is_none()
            || self
                .refusal(&self.metadata.peek(), client, Operation::ClusterAction, Resource::Cluster)
                .is_none()
    }

    /// Makes the quorum ask for the permission of its peers.
    pub(crate) fn authorize_peers(&self) {
        let (config, metadata) = (self.config.clone(), self.metadata.watch());
        let permits = move |principal: &str, groups: &UserGroups, host: &str| {
            node_refusal(&config, &metadata.borrow(), (principal, groups), host).is_none()
        };
        self.quorum.node_access().enforce(Box::new(permits), self.metadata.status());
    }

    /// Logs the denials of the active controller's own broker, whose heartbeats pass no listener. Never returns.
    pub(crate) async fn log_own_denials(self: Arc<Self>) {
        let mut refusals = self.quorum.node_access().own_refusal();
        while refusals.changed().await.is_ok() {
            let refusal = refusals.borrow().clone().filter(|_| self.metadata.status().borrow().is_leader());
            let Some(PeerPrincipal { principal, host }) = refusal.map(|it| it.sender) else { continue };
            if let Some(verdict) =
                node_refusal(&self.config, &self.metadata.peek(), (&principal, UserGroups::none()), &host)
            {
                log_node_denial(
                    acls::absent_client(&ConfigRequester { principal, host }),
                    "heartbeat",
                    verdict,
                );
            }
        }
    }

    /// Notes the refusal of a request in the name of `node`. The result logs the denial, unless the client has the
    /// permission by then. `None` if it has it now, or has just been denied.
    pub(crate) fn deny_node(
        &self,
        client: &ClientInfo,
        api_key: i16,
        node: Option<BrokerId>,
    ) -> Option<impl FnOnce() + use<>> {
        if self.is_node(client) || !self.quorum.node_access().note_refused(client, node) {
            return None;
        }
        let (principal, groups) = client.user();
        let (config, metadata, client) = (self.config.clone(), self.metadata.clone(), client.audited(None));
        Some(move || {
            let refusal = node_refusal(&config, &metadata.peek(), (&principal, &groups), &client.address);
            if let Some(verdict) = refusal {
                log_node_denial(client.into(), &name_or_key(api_key), verdict);
            }
        })
    }
}

/// Why a principal may not act as a node now; `None` if it may. Every listener, stream and reverse connection asks this
/// for each request.
fn node_refusal(
    config: &BrokerConfig,
    image: &MetadataImage,
    (principal, groups): (&str, &UserGroups),
    host: &str,
) -> Option<AclVerdict> {
    let requester = AclRequester { principal, groups, host, operation: Operation::ClusterAction };
    acls::refusal(config, image, requester, AclResourceType::Cluster, CLUSTER_NAME)
}

fn log_node_denial(client: Arc<AuditedClient>, request: &str, verdict: AclVerdict) {
    acls::log_refusal(
        client,
        Operation::ClusterAction,
        AclResourceType::Cluster,
        CLUSTER_NAME,
        request,
        verdict,
    );
}

/// The client, for checks on other threads and nodes. For a delegation token that is its owner.
pub(crate) fn present_user(client: &ClientInfo) -> PresentUser {
    let (principal, groups) = client.user();
    PresentUser { principal: principal.to_string(), host: client.host().to_owned(), groups }
}

impl<N: ServingNode> Context<N> {
    /// Whether the client may perform the operation. A denial is logged.
    pub fn permits(&self, image: &MetadataImage, operation: Operation, resource: Resource<'_>) -> bool {
        let refusal = self.node.controller().refusal(image, &self.peer, operation, resource);
        if let Some(verdict) = refusal {
            self.log_denial(operation, resource, verdict);
        }
        refusal.is_none()
    }

    /// Like [`Context::permits`], for a choice among resources or rights. Nothing is logged.
    pub fn may(&self, image: &MetadataImage, operation: Operation, resource: Resource<'_>) -> bool {
        self.node.controller().refusal(image, &self.peer, operation, resource).is_none()
    }

    /// Fails with the error for the resource unless the client may perform the operation.
    pub fn authorize(&self, operation: Operation, resource: Resource<'_>) -> Result<Authorized, ErrorCode> {
        let image = self.node.controller().metadata.image();
        if !self.permits(&image, operation, resource) {
            return Err(resource.denied());
        }
        if operation == Operation::ClusterAction {
            self.peer.pace.exempt();
        }
        Ok(Authorized(()))
    }

    /// For work that outlives the client's token: fails if only a group has the permission. A refusal is logged.
    pub(crate) fn authorize_alone(
        &self,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Result<(), LastingWorkError> {
        let (node, needed) = (self.node.controller(), (operation, resource.kind(), resource.name()));
        let outcome = lasting_work::check_alone(
            &node.config,
            &node.metadata.image(),
            &present_user(&self.peer),
            needed,
        );
        outcome.inspect_err(|why| self.log_lasting_work(operation, resource, why))
    }

    /// For work on `resource` that outlives the client's token: fails if it would escape the Deny of a group on a
    /// permission that it `needs`. A refusal is logged.
    pub(crate) fn check_group_denials(
        &self,
        (operation, resource): (Operation, Resource<'_>),
        needs: impl Fn(AclResourceType, Operation) -> bool,
    ) -> Result<(), LastingWorkError> {
        let (node, user) = (self.node.controller(), present_user(&self.peer));
        let outcome = lasting_work::check_denials(&node.config, &node.metadata.image(), &user, needs);
        outcome.inspect_err(|why| self.log_lasting_work(operation, resource, why))
    }

    fn log_lasting_work(&self, operation: Operation, resource: Resource<'_>, why: &LastingWorkError) {
        let denial = acls::Denial {
            client: audited_client(self),
            request: route(self.header.api_key).map_or("", |route| route.name),
            operation: &format!("{operation:?}"),
            resource: resource.to_string(),
            action: format_args!("{operation:?} on {:?}:LITERAL:{}", resource.kind(), resource.name()),
            why: &why.to_string(),
        };
        denial.log();
    }

    /// Splits names of groups into those on which the client may perform the operation, and others.
    pub(crate) fn authorize_groups(
        &self,
        operation: Operation,
        names: Vec<String>,
    ) -> (Authorized, Vec<String>, Vec<String>) {
        let image = self.node.controller().metadata.image();
        let is_permitted = |name: &String| self.permits(&image, operation, Resource::Group(name));
        let (permitted, denied) = names.into_iter().partition(is_permitted);
        (Authorized(()), permitted, denied)
    }

    /// Whether the client may perform the operation on at least one topic.
    pub(crate) fn may_on_any_topic(&self, operation: Operation) -> bool {
        let node = self.node.controller();
        acls::permits_any_topic(
            &node.config,
            &node.metadata.image(),
            present_user(&self.peer).asking(operation),
        )
    }

    /// The operations that the client may perform, as responses carry them: bit `n` is the operation with number `n`
    /// (KIP-430).
    pub fn authorized_operations(
        &self,
        image: &MetadataImage,
        is_requested: bool,
        resource: Resource<'_>,
    ) -> i32 {
        if !is_requested {
            return NOT_REQUESTED;
        }
        let may = |operation: &&Operation| self.may(image, **operation, resource);
        resource.operations().iter().filter(may).fold(0, |all, operation| all | 1 << *operation as i32)
    }

    fn log_denial(&self, operation: Operation, resource: Resource<'_>, verdict: AclVerdict) {
        let api = route(self.header.api_key).map_or("", |route| route.name);
        acls::log_refusal(audited_client(self), operation, resource.kind(), resource.name(), api, verdict);
    }
}
