//! The metadata thread: quorum, controller and private APIs, on a runtime of their own.

use super::denied_nodes;
use super::error::MetadataRuntimeError;
use super::metadata_setup::MetadataSetup;
use super::restore_guard::CopyMarker;
use crate::api::{self, ControllerContext, Node};
use crate::services::access::node_security::NodeSecurity;
use common::seam;
use common::types::Wall;
use config::HostPort;
use futures_util::future::BoxFuture;
use metadata::{Metadata, MetadataMachine, features, finish_deletions, rebalance_leaders};
use net::server::RequestHandler;
use net::{BindError, BoundListener, NodeCheck, Server};
use peer::{
    Bootstrap, FailureDetector, MembershipTask, PeerEvent, PeerService, PiggybackedHeartbeats, QuorumAdmin,
    QuorumClient, QuorumTransport, RestoredCopy, keep_reverse_connections, keep_vote, keep_voters_known,
    replace_silent_leaders, report_higher_levels, take_snapshot_of_lower_levels,
};
use raft::{Quorum, QuorumState, QuorumStatus};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use transport::wire::header::PEER_KEYS;
use transport::wire::node_identity::NodeIdentity;
use transport::wire::{ClientInfo, Outgoing, RequestFrame};

/// Events that wait for the failure detector.
const EVENT_QUEUE: usize = 1024;
/// Longest wait of a stop for responses to other nodes.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(200);

/// Access to the thread from the rest of the node.
#[derive(Clone)]
pub struct MetadataHandles {
    pub metadata: Metadata,
    pub quorum: Quorum,
    pub client: QuorumClient,
    pub service: PeerService,
    /// The events of this node's own failure detector.
    pub events: mpsc::Sender<PeerEvent>,
    /// For work that must never wait for produce and fetch requests.
    pub runtime: Handle,
}

/// Gets the handles once the thread has started, or the reason why it did not.
pub type StartReply = oneshot::Sender<Result<MetadataHandles, MetadataRuntimeError>>;

/// Runs until `stopped`, or until the quorum fails. Then all connections close at once, so that other nodes notice.
/// `bootstrap_failed` gets the reason if this node can join no cluster and form none.
pub async fn run(
    setup: MetadataSetup,
    started: StartReply,
    bootstrap_failed: oneshot::Sender<MetadataRuntimeError>,
    stopped: oneshot::Receiver<()>,
) {
    let bootstrap = setup.bootstrap.clone();
    let copy_marker = setup.copy_marker.clone();
    let auto_join = setup.auto_join;
    let server = Server::within(setup.server.clone(), setup.descriptors.clone());
    let handles = match start(setup, &server).await {
        Ok(handles) => handles,
        Err(error) => return drop(started.send(Err(error))),
    };
    // Fails only while the process ends.
    let _ = started.send(Ok(handles.clone()));
    if auto_join {
        let PeerService { me, quorum, admin, metadata, .. } = handles.service.clone();
        seam::spawn(async move {
            // Beside an older release, this node exits, and must not leave a dead voter behind.
            metadata.lifted().await;
            keep_vote(me.address, quorum, admin).await;
        });
    }
    seam::spawn(stay_in_cluster(bootstrap, copy_marker, handles.clone(), bootstrap_failed));
    tokio::select! {
        _ = stopped => {}
        _ = failure(&handles) => {}
    }
    server.stop(DRAIN_TIMEOUT).await;
    handles.quorum.shutdown().await;
}

async fn start(setup: MetadataSetup, server: &Server) -> Result<MetadataHandles, MetadataRuntimeError> {
    let MetadataSetup {
        settings,
        disk,
        controller,
        bootstrap,
        copy_marker,
        is_in_doubt,
        listeners,
        backlog,
        broker_listener,
        session,
        rebalance_interval,
        late,
        dialers,
        security,
        ..
    } = setup;
    let listeners = bind(&listeners, backlog, &security)?;
    let (machine, images) = MetadataMachine::new();
    let clock = controller.clock;
    let features = features::supported();
    let machine = machine.supporting(features.clone());
    let config = Arc::new(controller.policy.config.clone());
    let client = QuorumClient::new(settings.node_id, dialers);
    let restrict = || RestoredCopy::restrict(bootstrap.clone(), client.clone());
    let copy = (settings.is_restored || copy_marker.may_have_moved()).then(restrict);
    let (events, queue) = mpsc::channel(EVENT_QUEUE);
    let transport = QuorumTransport::new(client.clone(), late.clone(), events.clone());
    let quorum = Quorum::start(settings, disk, Box::new(machine), transport.clone()).await?;
    if is_in_doubt {
        quorum.doubt_log(clock.now().wall.since(Wall::from_unix_ms(0)));
    }
    copy.map(|copy| copy_marker.keep_during(copy, quorum.clone())).transpose()?;
    let metadata = Metadata::start(quorum.clone(), images, controller, Arc::new(client.clone()));
    let admin = QuorumAdmin::new(quorum.clone(), client.with_own_connections(), clock, features);
    // Brokers enforce the quotas of clients.
    let quotas = Arc::default();
    let context = ControllerContext::new(config, metadata.clone(), admin.clone(), quotas, security);
    let context = Arc::new(context);
    seam::spawn(crate::api::revocation::close_revoked(context.clone(), server.login_disconnector()));
    let service = PeerService {
        me: bootstrap.me.clone(),
        quorum: quorum.clone(),
        admin,
        client: client.clone(),
        pledge: bootstrap.pledge.clone(),
        metadata: metadata.clone(),
        events: events.clone(),
        late: late.clone(),
        transport,
        piggybacked: PiggybackedHeartbeats::default(),
    };
    authorize_peers(&service, &context, &bootstrap);
    listeners.into_iter().for_each(|listener| serve(server, listener, &service, &context));
    let detector = FailureDetector {
        node: bootstrap.me.address.node,
        quorum: quorum.clone(),
        metadata: metadata.clone(),
        client: client.clone(),
        listener: broker_listener,
        session,
        clock,
        late,
        verified_term: Arc::default(),
        logged_fences: Arc::default(),
    };
    seam::spawn(detector.run(queue));
    spawn_tasks(&service, &context, rebalance_interval);
    Ok(MetadataHandles { metadata, quorum, client, events, service, runtime: Handle::current() })
}

fn authorize_peers(service: &PeerService, context: &Arc<ControllerContext>, bootstrap: &Bootstrap) {
    if context.config.security.authorizer.is_some() {
        context.authorize_peers();
        if service.me.address.is_controller {
            seam::spawn(keep_voters_known(service.clone(), bootstrap.controllers.clone()));
            seam::spawn(context.clone().log_own_denials());
        }
    }
}

fn spawn_tasks(service: &PeerService, context: &ControllerContext, rebalance_interval: Option<Duration>) {
    let PeerService { quorum, admin, metadata, .. } = service;
    seam::spawn(keep_reverse_connections(service.clone()));
    seam::spawn(replace_silent_leaders(quorum.clone()));
    seam::spawn(report_higher_levels(admin.clone(), metadata.clone()));
    let supported = admin.supported_features().to_vec();
    seam::spawn(take_snapshot_of_lower_levels(quorum.clone(), supported, metadata.clone()));
    seam::spawn(finish_deletions(metadata.clone(), context.config.topics.restore_time, admin.clock()));
    if let Some(interval) = rebalance_interval {
        seam::spawn(rebalance_leaders(metadata.clone(), interval));
    }
}

fn bind(
    listeners: &[(String, HostPort)],
    backlog: i32,
    security: &NodeSecurity,
) -> Result<Vec<BoundListener>, BindError> {
    let bind = |(name, at): &(String, HostPort)| {
        Ok(BoundListener::bind(name, &at.host, at.port, backlog)?.secured_by(security.of(name)))
    };
    listeners.iter().map(bind).collect()
}

/// Serves the requests of nodes and clients on the controller listeners.
struct ControllerService {
    peers: PeerService,
    context: Arc<ControllerContext>,
}

impl RequestHandler for ControllerService {
    fn identity(&self) -> Option<NodeIdentity> {
        Some(self.peers.identity())
    }

    fn is_node(&self, peer: &ClientInfo) -> bool {
        self.context.quorum.node_access().admits(peer)
    }

    fn call(&self, peer: Arc<ClientInfo>, frame: RequestFrame) -> BoxFuture<'_, Outgoing> {
        if !PEER_KEYS.contains(&frame.header.api_key) {
            Box::pin(api::serve(Node::Controller(self.context.clone()), peer, frame))
        } else {
            Box::pin(std::future::ready(self.serve_peer(peer, frame)))
        }
    }
}

impl ControllerService {
    fn serve_peer(&self, peer: Arc<ClientInfo>, frame: RequestFrame) -> Outgoing {
        if !peer.permits_requests() {
            return Outgoing::Close("a node's authenticated session has expired");
        }
        match self.context.quorum.node_access().check(&peer, &frame) {
            Ok(()) => self.peers.serve(peer, frame),
            Err(refusal) => {
                let may_be_behind = !self.context.metadata.status().borrow().leader_ready;
                denied_nodes::log(&self.context, &peer, &frame, may_be_behind);
                self.peers.refuse(&frame, &refusal)
            }
        }
    }
}

fn serve(server: &Server, listener: BoundListener, service: &PeerService, context: &Arc<ControllerContext>) {
    let access = context.quorum.node_access().clone();
    let nodes = NodeCheck::new(move |client| access.admits(client));
    let service = ControllerService { peers: service.clone(), context: context.clone() };
    server.serve(listener.for_peers(nodes), Arc::new(service));
}

async fn stay_in_cluster(
    bootstrap: Bootstrap,
    copy_marker: CopyMarker,
    handles: MetadataHandles,
    bootstrap_failed: oneshot::Sender<MetadataRuntimeError>,
) {
    let MetadataHandles { metadata, quorum, client, .. } = handles;
    if let Err(error) = obtain_log(&bootstrap, copy_marker, &quorum, &client).await {
        // Fails only while the process ends.
        return drop(bootstrap_failed.send(error));
    }
    let Bootstrap { me, controllers, .. } = bootstrap;
    MembershipTask::new(me, controllers, quorum, metadata, client).run().await;
}

/// The cluster that this node joins may consist of restored copies, so the node is restricted like one.
async fn obtain_log(
    bootstrap: &Bootstrap,
    copy_marker: CopyMarker,
    quorum: &Quorum,
    client: &QuorumClient,
) -> Result<(), MetadataRuntimeError> {
    if bootstrap.run_until_unrestricted_join(quorum, client).await? {
        copy_marker.keep_during(RestoredCopy::restrict(bootstrap.clone(), client.clone()), quorum.clone())?;
        bootstrap.run(quorum, client).await?;
    }
    Ok(())
}

/// Returns once this node receives no more metadata, with the reason.
pub async fn failure(MetadataHandles { metadata, quorum, .. }: &MetadataHandles) -> MetadataRuntimeError {
    let mut status = metadata.status();
    let mut failure = metadata.failure();
    let has_failed = |status: &QuorumStatus| matches!(status.state, QuorumState::Failed(_));
    let failed = async {
        tokio::select! {
            Ok(status) = status.wait_for(has_failed) => match &status.state {
                QuorumState::Failed(reason) => MetadataRuntimeError::Failed(reason.clone()),
                _ => MetadataRuntimeError::Failed("it stopped".into()),
            },
            Ok(reason) = failure.wait_for(|failure| failure.is_some()) => {
                MetadataRuntimeError::Failed(reason.clone().unwrap_or_default())
            }
            else => MetadataRuntimeError::Failed("its thread exited".into()),
        }
    };
    tokio::select! {
        biased;
        () = quorum.divergence() => MetadataRuntimeError::Restored,
        error = failed => error,
    }
}
