//! Connections beyond the [`DescriptorBudget`].
//!
//! Nodes may share a listener with clients, and only a request tells them apart. So a listener goes on accepting, and
//! keeps a few surplus connections. Their first request decides: a node gets a reserved descriptor, and a client is
//! disconnected. The `drave` commands are served as surplus connections, so that `drave status` can name the problem.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use kafka_protocol::messages::ApiKey;
use storage::sync::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::close::CloseReason;
use super::descriptors::{ConnectionDescriptor, DescriptorBudget};
use super::registry::{ConnectionControl, ConnectionSlot};
use super::server::RequestHandler;
use transport::wire::header::COMMAND_CLIENT_ID;
use transport::wire::{ClientInfo, RequestHeader};

/// The part of the budget that a connection uses until it is dropped.
pub(super) enum ConnectionClass {
    Regular { _descriptor: ConnectionDescriptor },
    Node { _descriptor: OwnedSemaphorePermit },
    Surplus(Box<SurplusConnection>),
}

/// The surplus connections of one listener.
pub(super) struct SurplusConnections {
    budget: Arc<DescriptorBudget>,
    room: Arc<Semaphore>,
    /// By connection id, so the oldest comes first.
    open: Mutex<BTreeMap<u64, (Origin, Arc<ConnectionControl>)>>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Origin {
    address: IpAddr,
    is_command: bool,
}

pub(super) struct SurplusConnection {
    all: Arc<SurplusConnections>,
    id: u64,
    address: IpAddr,
    _room: OwnedSemaphorePermit,
}

impl SurplusConnections {
    pub fn new(budget: Arc<DescriptorBudget>) -> Arc<SurplusConnections> {
        let room = Arc::new(Semaphore::new(budget.surplus_per_listener));
        Arc::new(SurplusConnections { budget, room, open: Mutex::default() })
    }

    /// Admits a new connection. If necessary, it closes a surplus one, and waits until that has freed its descriptor.
    pub async fn admit(self: &Arc<Self>, slot: &ConnectionSlot, address: IpAddr) -> Option<ConnectionClass> {
        if let Some(_descriptor) = self.budget.take(address) {
            return Some(ConnectionClass::Regular { _descriptor });
        }
        if self.room.available_permits() == 0 {
            self.evict();
        }
        let _room = self.room.clone().acquire_owned().await.ok()?;
        self.open.lock().insert(slot.id, (Origin { address, is_command: false }, slot.control.clone()));
        Some(ConnectionClass::Surplus(Box::new(SurplusConnection {
            all: self.clone(),
            id: slot.id,
            address,
            _room,
        })))
    }

    /// Closes the oldest connection of the busiest origin, so that a leak cannot interrupt the handshakes of others.
    fn evict(&self) {
        let open = self.open.lock();
        let mut counts: BTreeMap<Origin, usize> = BTreeMap::new();
        open.values().for_each(|(origin, _)| *counts.entry(*origin).or_default() += 1);
        if let Some((_, control)) = open.values().min_by_key(|(origin, _)| Reverse(counts[origin])) {
            self.budget.count_rejection();
            control.close();
        }
    }
}

impl ConnectionClass {
    /// Decides whether the connection may continue with this request.
    pub fn check(
        &mut self,
        client: &ClientInfo,
        header: &RequestHeader,
        service: &dyn RequestHandler,
    ) -> Result<(), CloseReason> {
        let ConnectionClass::Surplus(surplus) = self else { return Ok(()) };
        let SurplusConnections { budget, open, .. } = &*surplus.all;
        // Nodes send no client id, and do not negotiate versions.
        let may_be_node = header.client_id.is_none() && header.api_key != ApiKey::ApiVersions as i16;
        if let Some(_descriptor) = budget.take(surplus.address) {
            *self = ConnectionClass::Regular { _descriptor };
        } else if header.client_id.as_deref() == Some(COMMAND_CLIENT_ID) {
            open.lock().entry(surplus.id).and_modify(|(origin, _)| origin.is_command = true);
        } else if may_be_node && !client.is_identified() {
            // The first request after the login decides.
        } else if may_be_node
            && service.is_node(client)
            && let Some(_descriptor) = budget.take_for_node()
        {
            *self = ConnectionClass::Node { _descriptor };
        } else {
            budget.count_rejection();
            return Err(CloseReason::NoDescriptor);
        }
        Ok(())
    }
}

impl Drop for SurplusConnection {
    fn drop(&mut self) {
        self.all.open.lock().remove(&self.id);
    }
}
