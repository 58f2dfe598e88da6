//! A Kafka client within this broker, for the console and for SQS. It has the rights of the user who has logged in.

use crate::api::{self, BrokerContext, Node};
use client::{HostAnswer, HostBroker};
use common::types::BrokerId;
use hyper::body::Bytes;
use std::fmt;
use std::io;
use std::sync::Arc;
use tokio::time::{Instant, sleep_until};
use transport::dialer::Dialed;
use transport::wire::header::COMMAND_CLIENT_ID;
use transport::wire::{ClientInfo, Outgoing, RecordChunks, RequestFrame};

/// Requests of a user, as if they had arrived on a connection to this broker.
pub struct UserConnection {
    pub(super) node: Arc<BrokerContext>,
    pub(super) client: Arc<ClientInfo>,
    pub(super) client_id: &'static str,
}

impl UserConnection {
    pub fn new(node: Arc<BrokerContext>, client: Arc<ClientInfo>) -> UserConnection {
        UserConnection { node, client, client_id: COMMAND_CLIENT_ID }
    }

    async fn answer(&self, request: Bytes) -> io::Result<Bytes> {
        // The next request of a connection waits too if the user exceeds a quota.
        while let Some(until) = self.client.pace.paused_until() {
            sleep_until(until).await;
        }
        let request =
            RequestFrame::read(request, Instant::now()).map_err(|error| aborted(&error.to_string()))?;
        match api::serve(Node::Broker(self.node.clone()), self.client.clone(), request).await {
            Outgoing::Now(response) => read(RecordChunks(response.0)),
            Outgoing::Later(response) => read(RecordChunks(response.await.0)),
            Outgoing::Close(reason) => Err(aborted(reason)),
            Outgoing::Nothing | Outgoing::Group(_) | Outgoing::Stream(..) => {
                Err(aborted("the request produced no response"))
            }
        }
    }

    async fn connect(&self, to: BrokerId) -> io::Result<Dialed> {
        self.node.services.brokers.dial_for(to, &api::present_user(&self.client)).await
    }
}

/// The response without its length. Reads records from their files.
fn read(response: RecordChunks) -> io::Result<Bytes> {
    let frame = response.read()?;
    // A response that could not be encoded is empty.
    if frame.is_empty() { Err(aborted("the response could not be encoded")) } else { Ok(frame.slice(4..)) }
}

fn aborted(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionAborted, reason)
}

impl fmt::Debug for UserConnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("UserConnection").field(&self.client.principal()).finish()
    }
}

impl HostBroker for UserConnection {
    fn id(&self) -> i32 {
        self.node.id.0
    }

    fn client_id(&self) -> &'static str {
        self.client_id
    }

    fn serve(&self, request: Bytes) -> HostAnswer<'_, Bytes> {
        Box::pin(self.answer(request))
    }

    fn dial(&self, to: i32) -> HostAnswer<'_, Dialed> {
        Box::pin(self.connect(BrokerId(to)))
    }
}
