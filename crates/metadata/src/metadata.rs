//! The handle on the metadata: reads the newest image, and submits commands to the controller.

use super::MetadataImage;
use super::controller::Command;
use super::controller_env::ControllerEnv;
use super::controller_task::{self, PendingCommand};
use super::features::OLDEST_LEVEL;
use super::forward::{self, CommandOutcome, ControllerChannel, ErasedCommand, NotSent};
use super::machine::PublishedImages;
use arc_swap::Guard;
use bytes::Bytes;
use common::retries::RetryBackoff;
use common::types::ErrorCode;
use raft::{Quorum, QuorumState, QuorumStatus};
use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

/// Limit for a command, including retries and the wait for a leader.
const SUBMIT_TIMEOUT: Duration = Duration::from_secs(30);
/// Limit for one attempt.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long to wait for the response of a controller after another one was elected.
const REPLACED_CONTROLLER_TIMEOUT: Duration = Duration::from_millis(200);
/// Between the first attempts, unless the state of the quorum changes first.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// The handle of all higher layers on the cluster's metadata. Cheap to clone, and usable from any thread and runtime.
#[derive(Clone)]
pub struct Metadata {
    images: PublishedImages,
    commands: mpsc::Sender<PendingCommand>,
    status: watch::Receiver<QuorumStatus>,
    channel: Arc<dyn ControllerChannel>,
    may_lift: Arc<AtomicBool>,
}

impl Metadata {
    /// Starts the controller task of `quorum`, whose machine publishes `images`. The task runs on the current runtime,
    /// which should be the quorum's own, separate from data I/O. `channel` forwards commands to other nodes that lead.
    pub fn start(
        quorum: Quorum,
        images: PublishedImages,
        env: ControllerEnv,
        channel: Arc<dyn ControllerChannel>,
    ) -> Metadata {
        let status = quorum.status();
        let may_lift = Arc::new(AtomicBool::new(false));
        let commands = controller_task::start(env, quorum, images.clone(), may_lift.clone());
        Metadata { images, commands, status, channel, may_lift }
    }

    /// Tells this node's controller that no release before the previous one is running. In a cluster that
    /// [needs the lift](super::features::needs_lift), it refuses all commands until then, and begins its next entry
    /// with the lift.
    pub fn permit_lift(&self) {
        self.may_lift.store(true, Ordering::Relaxed);
    }

    /// Returns once the cluster has a level at which this release serves. Never, if the quorum stops before that.
    pub async fn lifted(&self) {
        let is_lifted = |image: &Arc<MetadataImage>| image.drave_version() >= OLDEST_LEVEL;
        if self.watch().wait_for(is_lifted).await.is_err() {
            pending::<()>().await;
        }
    }

    /// The newest image. Hold it during one decision, so that the decision is based on one state.
    pub fn image(&self) -> Arc<MetadataImage> {
        self.images.images.load_full()
    }

    /// The newest image for a short look, without a change of its reference counter, which all requests share.
    pub fn peek(&self) -> Guard<Arc<MetadataImage>> {
        self.images.images.load()
    }

    /// Receives new images. May skip intermediate ones.
    pub fn watch(&self) -> watch::Receiver<Arc<MetadataImage>> {
        self.images.newest.clone()
    }

    /// The state of the quorum, as far as this node knows it.
    pub fn status(&self) -> watch::Receiver<QuorumStatus> {
        self.status.clone()
    }

    /// The error message to stop with, once the log contains an entry that this release cannot apply. No image follows.
    pub fn failure(&self) -> watch::Receiver<Option<String>> {
        self.images.failure.clone()
    }

    /// Submits `command` to the active controller, on whichever node it is. Returns once the result is committed and in
    /// this node's image. NOT_CONTROLLER if there was no controller in time; REQUEST_TIMED_OUT if the command may still
    /// take effect.
    pub async fn submit<C: Command>(&self, command: C) -> Result<C::Answer, ErrorCode> {
        let deadline = Instant::now() + SUBMIT_TIMEOUT;
        let (index, answer) = self.send_to_controller(command, deadline).await?;
        self.wait_for_image(index, deadline).await?;
        forward::decode_answer(&answer)
    }

    /// Like [`Metadata::submit`], for a command after which this node may get no more metadata. `cut_off` returns then.
    pub async fn submit_until<C: Command>(
        &self,
        command: C,
        cut_off: impl Future<Output = ()>,
    ) -> Result<C::Answer, ErrorCode> {
        let deadline = Instant::now() + SUBMIT_TIMEOUT;
        let (index, answer) = self.send_to_controller(command, deadline).await?;
        tokio::select! {
            biased;
            applied = self.wait_for_image(index, deadline) => applied?,
            () = cut_off => {}
        }
        forward::decode_answer(&answer)
    }

    /// Submits `command` to this node's controller, without retries. NOT_CONTROLLER if it is not the active one.
    pub async fn submit_here<C: Command>(&self, command: C) -> Result<C::Answer, ErrorCode> {
        let is_leader = self.status.borrow().is_leader();
        if !is_leader {
            return Err(ErrorCode::NotController);
        }
        let (_, answer) = self.decide_locally(Arc::new(command)).await?;
        forward::decode_answer(&answer)
    }

    /// Like [`Metadata::submit`], but does not wait for this node's image. For a node that stops.
    pub async fn submit_committed<C: Command>(&self, command: C) -> Result<C::Answer, ErrorCode> {
        let (_, answer) = self.send_to_controller(command, Instant::now() + SUBMIT_TIMEOUT).await?;
        forward::decode_answer(&answer)
    }

    fn send_to_controller<C: Command>(
        &self,
        command: C,
        deadline: Instant,
    ) -> impl Future<Output = CommandOutcome> {
        let request = forward::encode_request(&command);
        self.retry_until(Arc::new(command), request, deadline)
    }

    async fn retry_until(
        &self,
        command: Arc<dyn ErasedCommand>,
        request: Bytes,
        deadline: Instant,
    ) -> CommandOutcome {
        let (mut status, mut backoff) = (self.status.clone(), RetryBackoff::new(RETRY_INTERVAL));
        loop {
            // A change during the attempt counts too: a former controller refuses commands once it knows its successor.
            status.mark_unchanged();
            match self.attempt(command.clone(), request.clone()).await {
                Err(ErrorCode::NotController) if self.can_retry(deadline) => {
                    wait_to_retry(&mut status, &mut backoff, deadline).await
                }
                answered => return answered,
            }
        }
    }

    /// Decides on a command from another node. Returns the response to send back.
    pub async fn answer(&self, request: Bytes) -> Bytes {
        let answered = match forward::decode_request(request) {
            Ok(command) => self.decide_locally(command).await,
            Err(code) => Err(code),
        };
        forward::encode_response(answered)
    }

    async fn attempt(&self, command: Arc<dyn ErasedCommand>, request: Bytes) -> CommandOutcome {
        let status = self.status.borrow().clone();
        match status.leader {
            None => Err(ErrorCode::NotController),
            Some(leader) if leader == status.node_id => self.decide_locally(command).await,
            Some(leader) => {
                let address = status.leader_address().cloned().unwrap_or_default();
                self.decide_remotely(leader, address, request).await
            }
        }
    }

    async fn decide_remotely(&self, leader: u64, address: String, request: Bytes) -> CommandOutcome {
        tokio::select! {
            sent = self.channel.ask(leader, address, request, ATTEMPT_TIMEOUT) => match sent {
                Ok(Some(response)) => forward::decode_response(&response),
                Ok(None) => Err(ErrorCode::RequestTimedOut),
                Err(NotSent) => Err(ErrorCode::NotController),
            },
            () = self.wait_for_successor(leader) => Err(ErrorCode::RequestTimedOut),
        }
    }

    /// Returns [`REPLACED_CONTROLLER_TIMEOUT`] after another node became the leader. A response of `leader` has arrived
    /// by then, unless it is unreachable.
    async fn wait_for_successor(&self, leader: u64) {
        let mut status = self.status.clone();
        let other = |status: &QuorumStatus| status.leader.is_some_and(|now| now != leader);
        match status.wait_for(other).await.map(drop) {
            Ok(()) => sleep(REPLACED_CONTROLLER_TIMEOUT).await,
            Err(_) => pending().await,
        }
    }

    /// Without a majority, no decision is committed: this attempt and the one of a remote caller end after
    /// [`ATTEMPT_TIMEOUT`].
    async fn decide_locally(&self, command: Arc<dyn ErasedCommand>) -> CommandOutcome {
        let (pending, answered) = PendingCommand::new(command);
        let answered = async {
            self.commands.send(pending).await.map_err(|_| ErrorCode::NotController)?;
            answered.await.map_err(|_| ErrorCode::NotController)?
        };
        timeout(ATTEMPT_TIMEOUT, answered).await.unwrap_or(Err(ErrorCode::RequestTimedOut))
    }

    fn can_retry(&self, deadline: Instant) -> bool {
        self.status.borrow().state == QuorumState::Running && Instant::now() < deadline
    }

    /// Fails once no image follows, because the quorum has failed or stopped. A request must not keep this node from
    /// exiting.
    async fn wait_for_image(&self, index: u64, deadline: Instant) -> Result<(), ErrorCode> {
        let mut newest = self.images.newest.clone();
        let mut status = self.status.clone();
        tokio::select! {
            biased;
            Ok(_) = newest.wait_for(|image| image.applied.index >= index) => Ok(()),
            Ok(_) = status.wait_for(|status| status.state != QuorumState::Running) => Err(ErrorCode::RequestTimedOut),
            () = sleep_until(deadline) => Err(ErrorCode::RequestTimedOut),
        }
    }
}

/// Waits until a retry may succeed.
async fn wait_to_retry(
    status: &mut watch::Receiver<QuorumStatus>,
    backoff: &mut RetryBackoff,
    deadline: Instant,
) {
    let until = deadline.min(Instant::now() + backoff.interval());
    match timeout_at(until, status.changed()).await {
        Ok(Ok(())) => backoff.restart(),
        // The quorum has stopped, and its state no longer changes.
        Ok(Err(_)) => sleep_until(until).await,
        Err(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MetadataMachine;
    use crate::controller::UnregisterBroker;
    use common::types::BrokerId;
    use futures_util::FutureExt;
    use futures_util::future::BoxFuture;

    #[tokio::test(start_paused = true)]
    async fn a_blocked_controller_causes_a_timeout() {
        let (_machine, images) = MetadataMachine::new();
        let (commands, _blocked) = mpsc::channel(1);
        let (_tell, status) = watch::channel(QuorumStatus { leader: Some(0), ..QuorumStatus::default() });
        let metadata = Metadata {
            images,
            commands,
            status,
            channel: Arc::new(forward::SingleController),
            may_lift: Arc::default(),
        };
        for _ in 0..3 {
            let refused = metadata.submit(UnregisterBroker { id: BrokerId(1) }).await;
            assert_eq!(refused, Err(ErrorCode::RequestTimedOut));
        }
    }

    /// A controller that never responds.
    struct Silent;

    impl ControllerChannel for Silent {
        fn ask(
            &self,
            _: u64,
            _: String,
            _: Bytes,
            _: Duration,
        ) -> BoxFuture<'static, Result<Option<Bytes>, NotSent>> {
            pending().boxed()
        }
    }

    /// The controller has decided, but the quorum's log on this node fails before it has the decision.
    #[tokio::test(start_paused = true)]
    async fn a_request_ends_when_the_quorum_fails() {
        let (_machine, images) = MetadataMachine::new();
        let (commands, _idle) = mpsc::channel(1);
        let (status_sender, status) = watch::channel(QuorumStatus::default());
        let metadata =
            Metadata { images, commands, status, channel: Arc::new(Silent), may_lift: Arc::default() };
        let begun = Instant::now();
        let waiting = tokio::spawn(async move { metadata.wait_for_image(1, begun + SUBMIT_TIMEOUT).await });
        tokio::task::yield_now().await;
        status_sender.send_modify(|status| status.state = QuorumState::Failed("the disk is full".into()));
        assert_eq!(waiting.await.unwrap(), Err(ErrorCode::RequestTimedOut));
        assert_eq!(begun.elapsed(), Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_controller_is_abandoned_once_another_is_elected() {
        let (_machine, images) = MetadataMachine::new();
        let (commands, _idle) = mpsc::channel(1);
        let (status_sender, status) =
            watch::channel(QuorumStatus { leader: Some(1), ..QuorumStatus::default() });
        let metadata =
            Metadata { images, commands, status, channel: Arc::new(Silent), may_lift: Arc::default() };
        let sent = tokio::spawn(async move { metadata.submit(UnregisterBroker { id: BrokerId(1) }).await });
        tokio::task::yield_now().await;
        let replaced = Instant::now();
        status_sender.send_modify(|status| status.leader = Some(2));
        assert_eq!(sent.await.unwrap(), Err(ErrorCode::RequestTimedOut));
        assert_eq!(replaced.elapsed(), REPLACED_CONTROLLER_TIMEOUT);
    }
}
