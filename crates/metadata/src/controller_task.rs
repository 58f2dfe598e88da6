//! The controller task: it decides on commands, and commits the resulting entries.
//!
//! One entry is in flight at a time. Commands that arrive meanwhile share the next one. So each decision is based on
//! applied state, and a lost entry needs no repair: if it is committed late, its predecessor is no longer the last
//! entry, and it has no effect.
//!
//! Deciding and applying happen on other threads, so the quorum's heartbeats go on meanwhile. They do not show that the
//! controller is stuck; it resigns instead.

use super::controller::{DistrustMetadata, Inputs};
use super::controller_env::ControllerEnv;
use super::decision_batch::{DecisionBatch, RejectedDecision};
use super::features::needs_lift;
use super::forward::{CommandOutcome, ErasedCommand, decode_answer};
use super::image::MetadataImage;
use super::machine::{APPLIED, PublishedImages};
use bytes::Bytes;
use common::metrics::{METADATA_COMMITS, UNCLEAN_ELECTIONS};
use common::seam::{self, catch_panic};
use common::types::{BrokerId, ErrorCode};
use raft::{LeaderLog, ProposeError, Quorum, QuorumStatus};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use storage::sync::Mutex;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep};

/// Commands that may wait for a decision.
const MAX_PENDING: usize = 1024;
/// A batch that takes longer is stuck. The loss of a rack takes about a second in the largest clusters.
const MAX_BATCH_TIME: Duration = Duration::from_secs(10);
const RESIGNATION_INTERVAL: Duration = Duration::from_secs(1);

/// A command that waits for its decision or commit.
pub(super) struct PendingCommand {
    command: Arc<dyn ErasedCommand>,
    answer: Result<Vec<u8>, ErrorCode>,
    reply: oneshot::Sender<CommandOutcome>,
}

impl PendingCommand {
    /// Also returns the receiver of the outcome.
    pub fn new(command: Arc<dyn ErasedCommand>) -> (PendingCommand, oneshot::Receiver<CommandOutcome>) {
        let (reply, answered) = oneshot::channel();
        (PendingCommand { command, answer: Err(ErrorCode::NotController), reply }, answered)
    }

    /// Decides on the basis of `image`, and keeps the answer for [`PendingCommand::finish`]. A panic fails only this
    /// command.
    fn decide(&mut self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Vec<super::Change> {
        // A decision modifies only the counters of the inputs, which stay valid after a panic.
        let decision = catch_panic(|| self.command.decide(image, inputs));
        let (changes, answer) = match decision.unwrap_or(Err(ErrorCode::UnknownServerError)) {
            Ok((changes, answer)) => (changes, Ok(answer)),
            Err(code) => (Vec::new(), Err(code)),
        };
        self.answer = answer;
        changes
    }

    /// `outcome` is the index of the first image with the changes, or the reason why they have no effect.
    fn finish(self, outcome: Result<u64, ErrorCode>) {
        let answered = outcome.and_then(|index| Ok((index, self.answer?.into())));
        // The caller may have timed out.
        let _ = self.reply.send(answered);
    }
}

/// The task's state. It has no metadata of its own: each batch starts from the newest image.
struct ControllerTask {
    /// Never contended: the lock lends it to the thread that decides.
    env: Arc<Mutex<ControllerEnv>>,
    quorum: Quorum,
    images: PublishedImages,
    status: watch::Receiver<QuorumStatus>,
    waiting: VecDeque<PendingCommand>,
    /// The last term in which this node has committed its election, and when.
    announced: Option<(u64, Instant)>,
    /// Whether the outcome of the last entry is unknown. A majority may be unreachable.
    is_outcome_unknown: bool,
    /// See [`super::Metadata::permit_lift`].
    may_lift: Arc<AtomicBool>,
}

/// Starts the task on the current runtime. It ends when the last sender is dropped.
pub(super) fn start(
    env: ControllerEnv,
    quorum: Quorum,
    images: PublishedImages,
    may_lift: Arc<AtomicBool>,
) -> mpsc::Sender<PendingCommand> {
    let (sender, commands) = mpsc::channel(MAX_PENDING);
    let task = ControllerTask {
        env: Arc::new(Mutex::new(env)),
        status: quorum.status(),
        quorum,
        images,
        waiting: VecDeque::new(),
        announced: None,
        is_outcome_unknown: false,
        may_lift,
    };
    seam::spawn(task.run(commands));
    sender
}

impl ControllerTask {
    async fn run(mut self, mut commands: mpsc::Receiver<PendingCommand>) {
        let (mut arrived, quorum) = (Vec::new(), self.quorum.clone());
        while self.wait_for_work(&mut commands, &mut arrived).await {
            self.waiting.extend(arrived.drain(..));
            tokio::select! {
                biased;
                () = self.process_batch() => {}
                () = resign_while_stuck(&quorum) => {}
            }
        }
    }

    /// Waits for commands or a change of the quorum's state. False if neither will come.
    async fn wait_for_work(
        &mut self,
        commands: &mut mpsc::Receiver<PendingCommand>,
        arrived: &mut Vec<PendingCommand>,
    ) -> bool {
        if !self.waiting.is_empty() {
            return true;
        }
        tokio::select! {
            count = commands.recv_many(arrived, MAX_PENDING) => count > 0,
            changed = self.status.changed() => changed.is_ok(),
        }
    }

    /// Decides on the waiting commands that fit into one entry, commits it, and answers them.
    async fn process_batch(&mut self) {
        let Some(term) = self.term().await else {
            self.waiting.drain(..).for_each(|command| command.finish(Err(ErrorCode::NotController)));
            return;
        };
        match self.quorum.check_leader_log().await {
            LeaderLog::Complete => {
                let waiting = std::mem::take(&mut self.waiting);
                self.waiting = self.decide(term, waiting).await;
            }
            LeaderLog::Outdated if self.is_log_confirmed_by_brokers().await => {
                self.quorum.confirm_log();
                tracing::info!(
                    "the metadata log is a copy, and the brokers have confirmed that it lacks nothing"
                );
            }
            LeaderLog::Outdated => _ = self.distrust_metadata(term).await,
            LeaderLog::NeedsNewTerm => {}
        }
    }

    /// Asks every broker in an ISR or ELR. A broker with later entries that is in none reports them itself.
    async fn is_log_confirmed_by_brokers(&self) -> bool {
        let (image, status) = (self.images.images.load_full(), self.status.borrow().clone());
        let topics = image.topics.iter().chain(image.topics.restorable().map(|deleted| &deleted.topic));
        let partitions = topics.flat_map(|topic| topic.partitions());
        let brokers = BTreeSet::from_iter(partitions.flat_map(|it| it.isr.iter().chain(&it.elr)).copied());
        let member_of = |broker: &BrokerId| {
            let (start, mut members) = (format!("{broker}@"), status.voters.iter().chain(&status.learners));
            members.find(|(_, address)| address.starts_with(&start)).map(|(member, _)| *member)
        };
        let Some(members) = brokers.iter().map(member_of).collect::<Option<Vec<_>>>() else { return false };
        // The distrust after an earlier restore may have been interrupted.
        !members.is_empty()
            && image.brokers.awaited().next().is_none()
            && self.quorum.is_log_confirmed_by(&members).await
    }

    /// No other command is decided before this has succeeded.
    async fn distrust_metadata(&mut self, term: u64) -> Result<(), ErrorCode> {
        let mut next = Some(DistrustMetadata::Begin);
        while let Some(command) = next {
            let (command, answered) = PendingCommand::new(Arc::new(command));
            self.decide(term, VecDeque::from([command])).await;
            let (_, answer) = answered.await.map_err(|_| ErrorCode::NotController)??;
            next = decode_answer(&answer)?;
        }
        self.quorum.confirm_log();
        tracing::warn!(
            "the quorum has resumed from restored or incomplete metadata; partitions get leaders once all brokers \
             have compared their logs"
        );
        Ok(())
    }

    /// Returns the commands that wait for the next entry.
    async fn decide(&mut self, term: u64, waiting: VecDeque<PendingCommand>) -> VecDeque<PendingCommand> {
        let image = self.images.images.load_full();
        let announced = self.announced.filter(|(announced, _)| *announced == term);
        let term_age = announced.map(|(_, at)| at.elapsed());
        let (env, voters) = (self.env.clone(), self.status.borrow().voters.len());
        let decide = move || DecidedBatch::new(&mut env.lock(), image, term, term_age, voters, waiting);
        let Some(batch) = self.quorum.compute(decide).await else { return VecDeque::new() };
        let outcome = commit(&self.quorum, term, batch.base_index, batch.entry).await;
        if outcome.is_ok() {
            self.announced = announced.or(Some((term, Instant::now())));
            UNCLEAN_ELECTIONS.fetch_add(batch.unclean_elections as u64, Ordering::Relaxed);
        }
        self.is_outcome_unknown = outcome == Err(ErrorCode::RequestTimedOut);
        batch.decided.into_iter().for_each(|command| command.finish(outcome));
        batch.left
    }

    /// The term in which this node may decide. Waits until a new leader has caught up. If the outcome of the last entry
    /// is unknown, a majority must confirm the leader first: otherwise the number of entries with unknown outcome could
    /// grow.
    async fn term(&mut self) -> Option<u64> {
        let is_settled = |status: &QuorumStatus| !status.is_leader() || status.leader_ready;
        let leads =
            self.status.wait_for(is_settled).await.ok().map(|status| (status.leader_ready, status.term));
        let term = leads.and_then(|(is_ready, term)| is_ready.then_some(term))?;
        if needs_lift(&self.images.images.load()) && !self.may_lift.load(Ordering::Relaxed) {
            return None;
        }
        if self.is_outcome_unknown {
            self.quorum.confirm(term).await.ok()?;
        }
        Some(term)
    }
}

/// Never returns. A sole voter has no successor, and goes on leading.
async fn resign_while_stuck(quorum: &Quorum) {
    sleep(MAX_BATCH_TIME).await;
    tracing::warn!(
        "the controller has not finished a decision in {MAX_BATCH_TIME:?}; another voter will take over if possible"
    );
    loop {
        quorum.hand_over().await;
        sleep(RESIGNATION_INTERVAL).await;
    }
}

/// The decisions that share an entry.
struct DecidedBatch {
    /// `None` without changes.
    entry: Option<Bytes>,
    base_index: u64,
    unclean_elections: usize,
    decided: Vec<PendingCommand>,
    /// The commands that wait for the next entry.
    left: VecDeque<PendingCommand>,
}

impl DecidedBatch {
    /// A decision that does not fit after others waits for the next entry. It is refused only if it does not fit there
    /// either. `term_age` is `None` until this node has announced its election.
    fn new(
        env: &mut ControllerEnv,
        image: Arc<MetadataImage>,
        term: u64,
        term_age: Option<Duration>,
        voters: usize,
        mut left: VecDeque<PendingCommand>,
    ) -> DecidedBatch {
        let (mut batch, mut decided) = (DecisionBatch::new(image.clone(), term), Vec::new());
        batch.term_age = term_age.unwrap_or_default();
        batch.voters = voters;
        if term_age.is_none() {
            batch.announce(env.node);
        }
        if needs_lift(&image) {
            batch.lift(&env.policy.config);
        }
        while !batch.is_full()
            && let Some(mut command) = left.pop_front()
        {
            match batch.decide(env, |image, inputs| command.decide(image, inputs)) {
                Ok(()) => decided.push(command),
                Err(RejectedDecision::TooLarge(_)) if !decided.is_empty() => {
                    left.push_front(command);
                    break;
                }
                Err(error) => {
                    tracing::error!("controller dropped a decision: {error}");
                    command.finish(Err(error_code(&error)));
                }
            }
        }
        let (base_index, unclean_elections) = (batch.base_index(), batch.unclean_elections(&image));
        let entry = batch.into_entry().map(|entry| Bytes::from(entry.encode()));
        DecidedBatch { entry, base_index, unclean_elections, decided, left }
    }
}

fn error_code(dropped: &RejectedDecision) -> ErrorCode {
    match dropped {
        RejectedDecision::Inconsistent(_) => ErrorCode::UnknownServerError,
        RejectedDecision::TooLarge(_) => ErrorCode::PolicyViolation,
    }
}

/// Returns the index of the first image with the batch's changes. NOT_CONTROLLER if they will never have an effect;
/// REQUEST_TIMED_OUT if that is unknown.
async fn commit(quorum: &Quorum, term: u64, base_index: u64, entry: Option<Bytes>) -> Result<u64, ErrorCode> {
    let Some(entry) = entry else {
        // An answer without changes is valid only if no other leader has changed the image meanwhile.
        return quorum.confirm(term).await.map(|()| base_index).map_err(|_| ErrorCode::NotController);
    };
    let begun = Instant::now();
    let committed = quorum.propose(entry).await;
    METADATA_COMMITS.record(begun.elapsed());
    match committed {
        Ok(committed) if committed.answer == APPLIED => Ok(committed.at.index),
        Ok(_) => Err(ErrorCode::NotController),
        Err(error @ (ProposeError::NotLeader { .. } | ProposeError::TooLarge(_))) => {
            tracing::info!("metadata entry was not committed: {error}");
            Err(ErrorCode::NotController)
        }
        Err(error @ (ProposeError::Unknown | ProposeError::Stopped)) => {
            tracing::info!("metadata entry may or may not be committed: {error}");
            Err(ErrorCode::RequestTimedOut)
        }
    }
}
