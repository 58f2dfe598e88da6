//! The entry of requests. Other nodes are served at once, clients once this broker is unfenced.

mod offline;
mod refused;

use super::denied_nodes;
use crate::api::{self, BrokerContext, ControllerContext, Node};
use futures_util::future::BoxFuture;
use kafka_protocol::messages::ApiKey;
use net::server::RequestHandler;
use peer::{
    PeerService, RepairRefusal, RepairRequest, serve_console_user, serve_repair_read, serve_share_state,
    serve_share_turns,
};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;
use transport::wire::header::{
    ACT_FOR_USER, BROKER_KEYS, FETCH_PROGRESS, PEER_KEYS, REPAIR_READ, REPLICA_STREAM, SHARE_TURNS,
};
use transport::wire::node_identity::NodeIdentity;
use transport::wire::{ClientInfo, Outgoing, RequestFrame};

/// Longest wait of a client's request for the start of the broker. A client that disconnects meanwhile goes unnoticed.
const START_TIMEOUT: Duration = Duration::from_secs(5);

const NOT_A_NODE: &str = "the API is private, and this connection is for clients only; a node must be in super.users or \
                          have the ClusterAction permission on the cluster, and must use the inter-broker or \
                          controller listener";
const STARTING: &str = "the broker is still starting";
const REFUSED: &str = "the controller refuses this broker, so its metadata is outdated";

const LOGIN_KEYS: [i16; 2] = [ApiKey::SaslHandshake as i16, ApiKey::SaslAuthenticate as i16];

pub struct RequestGate {
    peers: PeerService,
    /// Serves logins before the broker has started: controllers send it metadata at this listener.
    controller: Arc<ControllerContext>,
    context: OnceLock<Arc<BrokerContext>>,
    is_open: watch::Sender<bool>,
    /// See [`refused`].
    is_refused: Arc<AtomicBool>,
}

impl RequestGate {
    pub fn new(peers: PeerService, controller: Arc<ControllerContext>) -> RequestGate {
        let is_open = watch::Sender::new(false);
        RequestGate { peers, controller, context: OnceLock::new(), is_open, is_refused: Arc::default() }
    }

    /// Starts serving clients.
    pub fn open(&self, context: Arc<BrokerContext>) {
        offline::warn(&context);
        if self.context.set(context).is_ok() {
            self.is_open.send_replace(true);
        }
    }

    /// The broker, while it serves clients.
    pub fn serving(&self) -> Option<&Arc<BrokerContext>> {
        self.context.get().filter(|_| !self.is_refused.load(Ordering::Relaxed))
    }

    /// Unlike the APIs of the quorum, brokers use these among themselves, also on nodes that are controllers too.
    async fn serve_broker(&self, peer: Arc<ClientInfo>, frame: RequestFrame) -> Outgoing {
        if !self.is_broker(&peer) {
            return self.refuse(&peer, &frame);
        }
        if frame.header.api_key == ACT_FOR_USER {
            return serve_console_user(&peer, &frame);
        }
        match self.wait_for_start().await {
            Some(context) if frame.header.api_key == REPLICA_STREAM => {
                api::serve_stream(context, peer, &frame)
            }
            Some(context) if frame.header.api_key == FETCH_PROGRESS => api::serve_progress(&context, &frame),
            Some(context) if frame.header.api_key == SHARE_TURNS => {
                serve_share_turns(&frame, |group, member| context.services.share_leader.turns(group, member))
            }
            Some(context) if frame.header.api_key == REPAIR_READ => {
                let read = move |RepairRequest { partition, offsets }| {
                    context
                        .replicas
                        .get(partition)
                        .map_err(|_| RepairRefusal::Offline)?
                        .read_for_repair(offsets)
                };
                serve_repair_read(&frame, Box::new(read))
            }
            Some(context) => serve_share_state(context.services.share_coordinator.clone(), frame),
            None => Outgoing::Close(STARTING),
        }
    }

    fn refuse(&self, peer: &ClientInfo, frame: &RequestFrame) -> Outgoing {
        if peer.is_identified() {
            let is_starting = self.context.get().is_none();
            denied_nodes::log(&self.controller, peer, frame, is_starting);
        }
        Outgoing::Close(NOT_A_NODE)
    }

    fn is_broker(&self, peer: &ClientInfo) -> bool {
        self.controller.is_broker(peer) && peer.permits_requests()
    }

    async fn wait_for_start(&self) -> Option<Arc<BrokerContext>> {
        if let Some(context) = self.context.get() {
            return Some(context.clone());
        }
        let mut is_open = self.is_open.subscribe();
        timeout(START_TIMEOUT, is_open.wait_for(|is_open| *is_open)).await.ok()?.ok()?;
        self.context.get().cloned()
    }
}

impl RequestHandler for RequestGate {
    fn identity(&self) -> Option<NodeIdentity> {
        Some(self.peers.identity())
    }

    fn is_node(&self, peer: &ClientInfo) -> bool {
        self.is_broker(peer)
    }

    fn call_at_once(&self, peer: &Arc<ClientInfo>, frame: &RequestFrame) -> Option<Outgoing> {
        api::serve_usual(self.serving()?, peer, frame)
    }

    fn call(&self, peer: Arc<ClientInfo>, frame: RequestFrame) -> BoxFuture<'_, Outgoing> {
        Box::pin(async move {
            if PEER_KEYS.contains(&frame.header.api_key) {
                peer.traffic.mark_as_node();
                if BROKER_KEYS.contains(&frame.header.api_key) {
                    return self.serve_broker(peer, frame).await;
                }
                return if self.controller.is_peer(&peer) && peer.permits_requests() {
                    // This node leads if it is a voter that has lost its role as a controller.
                    self.controller.quorum.node_access().note_permitted(&peer, &frame);
                    self.peers.serve(peer, frame)
                } else {
                    self.refuse(&peer, &frame)
                };
            }
            if LOGIN_KEYS.contains(&frame.header.api_key) {
                return api::serve(Node::Controller(self.controller.clone()), peer, frame).await;
            }
            if self.is_refused.load(Ordering::Relaxed) {
                return Outgoing::Close(REFUSED);
            }
            match self.wait_for_start().await {
                Some(context) => api::serve(Node::Broker(context), peer, frame).await,
                None => Outgoing::Close(STARTING),
            }
        })
    }
}
