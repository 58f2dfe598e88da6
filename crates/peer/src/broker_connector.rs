//! Connections to other brokers, by broker id.

use super::addressee::{Addressee, Addressees};
use super::console_user::introduce;
use super::fetch_connection::FetchConnection;
use super::peer_client::{PeerClient, PeerUnreachable};
use common::types::BrokerId;
use config::HostPort;
use metadata::Metadata;
use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use storage::sync::Mutex;
use transport::dialer::{Dialed, Dialer};
use transport::wire::replica_fetch::{self, ReplicaFetchRequest, ReplicaFetchResponse};

/// Connects to other brokers at their listeners for brokers.
pub struct BrokerConnector {
    metadata: Metadata,
    listener: String,
    dialer: Dialer,
    addressees: Addressees,
    /// The clients of [`BrokerConnector::client`], with the address of each.
    clients: Mutex<HashMap<BrokerId, (HostPort, Arc<PeerClient>)>>,
}

impl BrokerConnector {
    /// `listener` is `inter.broker.listener.name`.
    pub fn new(metadata: Metadata, listener: String, dialer: Dialer) -> BrokerConnector {
        BrokerConnector {
            metadata,
            listener,
            addressees: Addressees::new(&dialer),
            dialer,
            clients: Mutex::default(),
        }
    }

    /// A connector that shares no connection with this one.
    pub fn separate(&self) -> BrokerConnector {
        BrokerConnector::new(self.metadata.clone(), self.listener.clone(), self.dialer.clone())
    }

    /// A new connection to the present address of a broker. `None` if the broker is not registered.
    pub fn fetch_connection(&self, to: BrokerId) -> Option<FetchConnection> {
        Some(FetchConnection::new(self.address(to)?, self.dialer.clone()).meant_for(self.addressee(to)))
    }

    /// Whether a broker would serve the fetches of the broker `me`, if it led a partition.
    pub async fn try_fetch(
        &self,
        me: BrokerId,
        to: BrokerId,
        timeout: Duration,
    ) -> Result<(), PeerUnreachable> {
        let (Some(address), Some(mut connection)) = (self.address(to), self.fetch_connection(to)) else {
            return Err(PeerUnreachable::unsent(&format!("broker {to}"), "it is not registered"));
        };
        let request = ReplicaFetchRequest::trial(me.0).encode();
        let response =
            connection.call(replica_fetch::KEY, replica_fetch::VERSION, &request, timeout, &|| ()).await?;
        if ReplicaFetchResponse::decode(response).is_none_or(|response| response.is_refusal()) {
            return Err(PeerUnreachable::unsent(&address, "it refuses the fetches of this node"));
        }
        Ok(())
    }

    /// A new connection on which a broker serves the requests of a user of the console.
    pub async fn dial_for(
        &self,
        to: BrokerId,
        user: &metadata::principals::PresentUser,
    ) -> io::Result<Dialed> {
        let address = self.address(to).ok_or_else(|| io::Error::from(io::ErrorKind::NotFound))?;
        let mut dialed = self.dialer.dial(&address).await?;
        introduce(&mut dialed.stream, user, &self.addressee(to), &address).await?;
        Ok(dialed)
    }

    /// The shared connection to a broker, for small requests. `None` if the broker is not registered.
    pub fn client(&self, to: BrokerId) -> Option<Arc<PeerClient>> {
        let address = self.address(to)?;
        let mut clients = self.clients.lock();
        match clients.get(&to) {
            Some((known, client)) if *known == address => Some(client.clone()),
            _ => {
                let client = PeerClient::new(address.clone(), self.dialer.clone());
                let client = Arc::new(client.meant_for(self.addressee(to)));
                clients.insert(to, (address, client.clone()));
                Some(client)
            }
        }
    }

    fn addressee(&self, broker: BrokerId) -> Addressee {
        if let Some(cluster) = &self.metadata.image().cluster_id {
            self.addressees.set_cluster(cluster);
        }
        self.addressees.get(broker)
    }

    fn address(&self, of: BrokerId) -> Option<HostPort> {
        let image = self.metadata.image();
        let broker = image.brokers.get(of)?;
        let listener = broker.listener(&self.listener).or(broker.listeners.first())?;
        Some(HostPort { host: listener.host.clone(), port: listener.port })
    }
}
