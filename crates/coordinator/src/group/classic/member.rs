//! One member of a classic group.

use crate::group::command::{JoinGroup, JoinReply, MemberDescription, SyncReply};
use crate::group::records::MemberMetadata;
use crate::group::step::GroupStep;
use crate::machine::Ticket;
use bytes::Bytes;
use common::types::{ErrorCode, Mono, millis};
use std::time::Duration;

/// Limit for a new member that waits for its first generation. Without an id it cannot send heartbeats.
pub(crate) const NEW_MEMBER_TIMEOUT: Duration = Duration::from_secs(5 * 60);

/// Approximate memory of a member without its strings and metadata, in bytes.
pub(crate) const MEMBER_OVERHEAD_BYTES: usize = 512;
/// The same for each protocol.
const PROTOCOL_OVERHEAD_BYTES: usize = 128;
/// Number of places that store a member id or a protocol name.
pub(crate) const NAME_COPIES: usize = 2;
/// Number of places that store an instance id: the member, and both sides of the index by instance id.
const INSTANCE_COPIES: usize = 3;

#[derive(Clone, Debug)]
pub struct GroupMember {
    /// Set for static members (KIP-345).
    pub instance: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub session_timeout: Duration,
    pub rebalance_timeout: Duration,
    /// Name and metadata in order of preference, without repeated names.
    pub protocols: Vec<(String, Bytes)>,
    pub assignment: Bytes,
    /// The member has not been in a generation yet.
    pub is_new: bool,
    /// The pending JoinGroup request.
    pub join: Option<Ticket<JoinReply>>,
    /// The pending SyncGroup request.
    pub sync: Option<Ticket<SyncReply>>,
    /// When the session expires. `None` while a request is pending, which proves that the member is alive.
    pub session: Option<Mono>,
}

impl GroupMember {
    pub fn new(join: JoinGroup) -> Self {
        GroupMember {
            instance: join.instance,
            client_id: join.client_id,
            client_host: join.client_host,
            session_timeout: join.session_timeout,
            rebalance_timeout: join.rebalance_timeout,
            protocols: join.protocols,
            assignment: Bytes::new(),
            is_new: true,
            join: None,
            sync: None,
            session: None,
        }
    }

    /// A member from the log, which contains only the metadata for the group's selected `protocol`.
    pub fn recorded(metadata: &MemberMetadata, protocol: &str) -> Self {
        GroupMember {
            instance: metadata.instance.clone(),
            client_id: metadata.client_id.clone(),
            client_host: metadata.client_host.clone(),
            session_timeout: millis(metadata.session_timeout_ms),
            rebalance_timeout: millis(metadata.rebalance_timeout_ms),
            protocols: vec![(protocol.to_owned(), metadata.subscription.clone())],
            assignment: metadata.assignment.clone(),
            is_new: false,
            join: None,
            sync: None,
            session: None,
        }
    }

    pub fn record(&self, member: &str, protocol: &str, assignment: Bytes) -> MemberMetadata {
        MemberMetadata {
            member: member.to_owned(),
            instance: self.instance.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            rebalance_timeout_ms: as_millis(self.rebalance_timeout),
            session_timeout_ms: as_millis(self.session_timeout),
            subscription: self.metadata(protocol),
            assignment,
        }
    }

    pub fn describe(&self, member: &str, protocol: Option<&str>) -> MemberDescription {
        MemberDescription {
            member: member.to_owned(),
            instance: self.instance.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            metadata: protocol.map(|protocol| self.metadata(protocol)).unwrap_or_default(),
            assignment: self.assignment.clone(),
        }
    }

    /// The metadata for `protocol`, empty if the member does not support it.
    pub fn metadata(&self, protocol: &str) -> Bytes {
        let found = self.protocols.iter().find(|(name, _)| name == protocol);
        found.map(|(_, metadata)| metadata.clone()).unwrap_or_default()
    }

    /// Approximate memory of the client's data, in bytes.
    pub(crate) fn heap_size(&self) -> usize {
        let instance = self.instance.as_ref().map_or(0, String::len);
        self.client_id.len()
            + self.client_host.len()
            + INSTANCE_COPIES * instance
            + protocols_heap_size(&self.protocols)
    }

    pub(crate) fn protocol_names(&self) -> impl Iterator<Item = &str> {
        self.protocols.iter().map(|(name, _)| name.as_str())
    }

    /// Takes over the protocols and timeouts of a new request to join.
    pub fn update(&mut self, join: &JoinGroup) {
        self.protocols.clone_from(&join.protocols);
        self.session_timeout = join.session_timeout;
        self.rebalance_timeout = join.rebalance_timeout;
    }

    /// Stores the ticket of a JoinGroup. An older pending request fails with an error that makes its sender retry.
    pub(crate) fn await_join(&mut self, ticket: Ticket<JoinReply>, step: &mut GroupStep<'_>) {
        if let Some(previous) = self.join.replace(ticket) {
            step.refuse_join(previous, ErrorCode::RebalanceInProgress, "");
        }
    }

    pub(crate) fn await_sync(&mut self, ticket: Ticket<SyncReply>, step: &mut GroupStep<'_>) {
        if let Some(previous) = self.sync.replace(ticket) {
            step.refuse_sync(previous, ErrorCode::RebalanceInProgress);
        }
    }

    /// Fails the pending requests.
    pub(crate) fn fail_requests(&mut self, error: ErrorCode, member: &str, step: &mut GroupStep<'_>) {
        if let Some(ticket) = self.join.take() {
            step.refuse_join(ticket, error, member);
        }
        if let Some(ticket) = self.sync.take() {
            step.refuse_sync(ticket, error);
        }
    }

    /// Restarts the session timeout.
    pub fn renew_session(&mut self, step: &mut GroupStep<'_>) {
        self.session = Some(step.deadline(self.session_timeout));
    }

    pub fn is_expired(&self, step: &GroupStep<'_>) -> bool {
        self.session.is_some_and(|session| session <= step.now.mono)
    }

    /// Whether a pending request proves that the member is alive. A request of a new member does not: its client may
    /// have disconnected long ago.
    pub(crate) fn is_alive_by_request(&self) -> bool {
        !self.is_new && (self.join.is_some() || self.sync.is_some())
    }
}

impl JoinGroup {
    /// Approximate memory of the member that results, in bytes.
    pub(crate) fn heap_size(&self) -> usize {
        let instance = self.instance.as_ref().map_or(0, String::len);
        self.client_id.len()
            + self.client_host.len()
            + INSTANCE_COPIES * instance
            + protocols_heap_size(&self.protocols)
    }
}

fn protocols_heap_size(protocols: &[(String, Bytes)]) -> usize {
    let heap_size = |(name, metadata): &(String, Bytes)| {
        PROTOCOL_OVERHEAD_BYTES + NAME_COPIES * name.len() + metadata.len()
    };
    MEMBER_OVERHEAD_BYTES + protocols.iter().map(heap_size).sum::<usize>()
}

/// A duration as records have it.
pub fn as_millis(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}
