//! `drave.sqs.listeners`

use super::components::BrokerComponents;
use super::request_gate::RequestGate;
use crate::http::{SQS_LISTENER, SqsHost};
use config::SqsSecurity;
use net::{BindError, BoundListener, ConnectionSettings, Server};
use sqs::{SqsBroker, SqsServer, SqsServerSettings};
use std::io;
use std::sync::Arc;

const KEY: &str = "drave.sqs.listeners";

pub struct SqsListeners {
    bound: Vec<BoundListener>,
    settings: SqsServerSettings,
}

impl SqsListeners {
    /// `None` if this node does not serve SQS.
    pub fn bind(
        components: &BrokerComponents,
        limits: &ConnectionSettings,
    ) -> io::Result<Option<SqsListeners>> {
        let config = &components.config;
        let addresses = &config.monitoring.sqs_listeners.0;
        if addresses.is_empty() || !config.roles.broker {
            return Ok(None);
        }
        let security = SqsSecurity::of(config).map_err(|why| io::Error::other(format!("{KEY}: {why}")))?;
        let mut bound = vec![];
        for address in addresses {
            let listener =
                BoundListener::bind(SQS_LISTENER, &address.host, address.port, config.sockets.listen_backlog);
            let listener = listener.map_err(|error| {
                let cause = match error {
                    BindError::Unresolved { source, .. } | BindError::Failed { source, .. } => source,
                    BindError::Busy { .. } => io::ErrorKind::AddrInUse.into(),
                };
                io::Error::other(format!("{KEY}: cannot listen on {address}: {cause}; correct the address"))
            })?;
            tracing::info!("the SQS endpoint is {}://{}", security.scheme(), listener.local_addr()?);
            bound.push(listener.secured_by(components.security.of(&security.listener)));
        }
        let settings = SqsServerSettings {
            security,
            memory_bytes: limits.queued_max_request_bytes / 4,
            // Half of the descriptors that are reserved for outgoing connections.
            max_idle_connections: components.descriptors.usage().descriptors / 32,
        };
        Ok(Some(SqsListeners { bound, settings }))
    }

    pub fn serve(self, server: &Server, gate: Arc<RequestGate>) {
        let listener = Arc::<str>::from(&*self.settings.security.listener);
        let broker = move || -> Option<Box<dyn SqsBroker>> {
            Some(Box::new(SqsHost { node: gate.serving()?.clone(), listener: listener.clone() }))
        };
        let protocol = Arc::new(SqsServer::new(self.settings, Box::new(broker)));
        self.bound.into_iter().for_each(|listener| server.serve_foreign(listener, protocol.clone()));
    }
}
