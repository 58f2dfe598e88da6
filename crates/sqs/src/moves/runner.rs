//! Runs a move task. A message is deleted only once its destination has it, so a failure loses none.

use super::{MoveStatus, MoveTask, TASKS, store_as_broker, store_task, tasks_of, tasks_with};
use crate::attributes::count;
use crate::call::{SqsCall, timed_out};
use crate::caller::SqsCaller;
use crate::dead_letters::{origin_of, push_moved};
use crate::error::{SqsCode, SqsResult};
use crate::host::SqsBroker;
use crate::message::{SOURCE, own_header};
use crate::producer::SqsProducers;
use crate::queue::{SqsQueue, grouped};
use crate::request::SqsAction;
use crate::{acknowledge, receive, send};
use client::ClientError;
use client::letter_headers::own_text;
use common::retries::RetryBackoff;
use common::seam::Clock;
use common::types::TopicPartition;
use metadata::MetadataImage;
use std::sync::Arc;
use std::time::Duration;
use storage::batch::{BatchBuilder, Record};
use storage::compress::Compression;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{Instant, sleep_until};
use transport::wire::leases::{LeaseAction, LeaseChange, LeaseReceipt, MAX_RECORDS};

/// Outlasts a change of the destination's leader. After a crash, the messages of one round stay hidden for so long.
const LEASE_MS: u32 = 60_000;
/// Each report is a record in the metadata log.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_secs(1);

pub(crate) struct MoveRunner {
    broker: Box<dyn SqsBroker>,
    caller: Arc<SqsCaller>,
    admin_turns: Arc<Semaphore>,
    producers: Arc<SqsProducers>,
    source: SqsQueue,
    destination: Option<SqsQueue>,
}

impl MoveRunner {
    pub fn new(
        call: &SqsCall<'_>,
        broker: Box<dyn SqsBroker>,
        source: SqsQueue,
        destination: Option<SqsQueue>,
    ) -> MoveRunner {
        MoveRunner {
            broker,
            caller: call.caller.clone(),
            admin_turns: call.admin_turns.clone(),
            producers: call.producers.clone(),
            source,
            destination,
        }
    }

    /// Returns once the task is stored. It runs even if the client disconnects before that.
    pub async fn start(self, task: MoveTask) -> SqsResult<()> {
        let (sender, stored) = oneshot::channel();
        tokio::spawn(async move {
            let _ = sender.send(store_task(&self.call(), &self.source, &task).await);
            // After a timeout, the controller may have stored the task all the same.
            self.broker.catch_up().await;
            self.run(task).await;
        });
        stored.await.unwrap_or_else(|_| Err(timed_out()))
    }

    /// Each step has the time of a request for its retries.
    fn call(&self) -> SqsCall<'_> {
        SqsCall {
            broker: &*self.broker,
            caller: self.caller.clone(),
            action: SqsAction::StartMessageMoveTask,
            origin: None,
            has_logged_denial: false.into(),
            endpoint: ("", ""),
            begun: Instant::now(),
            backoff: Default::default(),
            admin_turns: &self.admin_turns,
            producers: &self.producers,
        }
    }

    /// The source queue and the status of the task. `None` once it has ended, or its queue is deleted.
    fn state(&self, task: &MoveTask) -> Option<(SqsQueue, MoveStatus)> {
        let image = self.broker.metadata().image();
        let source =
            self.source.renewed_with_group(&image).ok().filter(|it| it.topic.id == self.source.topic.id)?;
        let stored = tasks_of(&image, &source).into_iter().find(|it| it.id == task.id && it.is_active())?;
        Some((source, stored.status))
    }

    async fn run(&self, mut task: MoveTask) {
        match self.move_all(&mut task).await {
            Ok(status) => task.status = status,
            Err(error) => (task.status, task.failure) = (MoveStatus::Failed, Some(error.message)),
        }
        let backoff = RetryBackoff::new(PAUSE);
        loop {
            // The task may have failed while this broker was frozen.
            if self.broker.catch_up().await {
                let Some((source, _)) = self.state(&task) else { return };
                let tasks = tasks_with(&self.broker.metadata().image(), &source, &task);
                if store_as_broker(&*self.broker, &source, TASKS, tasks).await {
                    return;
                }
            }
            backoff.wait().await;
        }
    }

    async fn move_all(&self, task: &mut MoveTask) -> SqsResult<MoveStatus> {
        let (mut reported, mut next_round) = (Instant::now(), Instant::now());
        while task.moved < task.total {
            sleep_until(next_round).await;
            let (source, call) = match self.state(task) {
                Some((source, MoveStatus::Running)) => (source, self.call()),
                Some(_) => return Ok(MoveStatus::Cancelled),
                None => return Err(SqsCode::ServiceUnavailable.because("the task was interrupted")),
            };
            if reported.elapsed() >= REPORT_INTERVAL {
                // Messages move without a controller too.
                if self.broker.catch_up().await
                    && self.state(task).is_some()
                    && let Err(error) = store_task(&call, &source, task).await
                    && error.code.is_sender_fault()
                {
                    return Err(error);
                }
                reported = Instant::now();
                continue;
            }
            next_round = call.begun
                + match self.round(&call, &source, task).await {
                    // Other workers have taken the rest.
                    Ok(0) if count(&call, &source, LeaseAction::Count).await?.0 == 0 => break,
                    Ok(0) => PAUSE,
                    Ok(moved) => task.rate.map_or(Duration::ZERO, |rate| Duration::from_secs(moved) / rate),
                    Err(error) if error.code == SqsCode::RequestThrottled => PAUSE,
                    Err(error) => return Err(error),
                };
        }
        Ok(MoveStatus::Completed)
    }

    /// Moves the messages of one poll in their order, and returns their number. After a failure, it releases the rest.
    async fn round(&self, call: &SqsCall<'_>, source: &SqsQueue, task: &mut MoveTask) -> SqsResult<u64> {
        call.caller.sending.obey_quota(call.begun).await?;
        let wanted =
            (task.total - task.moved).min(task.rate.map_or(i64::MAX, i64::from)).min(MAX_RECORDS as i64);
        let Some((receipts, messages)) =
            receive::take(call, source.clone(), wanted as usize, LEASE_MS).await?
        else {
            return Ok(0);
        };
        let (mut outcome, mut moved) = (Ok(()), 0);
        for (record, receipt) in messages.iter().map_while(Result::ok).zip(&receipts) {
            outcome = self.forward(*receipt, &record).await;
            if outcome.is_err() {
                break;
            }
            moved += 1;
        }
        task.moved += moved as i64;
        let changes = receipts.iter().enumerate().map(|(nth, receipt)| {
            (
                receipt.partition,
                (*receipt, if nth < moved { LeaseChange::Accept } else { LeaseChange::EndIn(0) }),
            )
        });
        for (partition, changes) in grouped(changes) {
            let applied = acknowledge::apply_in(&self.call(), source, partition, changes).await;
            outcome = outcome.and(applied.into_iter().collect());
        }
        outcome.map(|()| moved as u64)
    }

    async fn forward(&self, receipt: LeaseReceipt, record: &Record<'_>) -> SqsResult<()> {
        let call = self.call();
        let image = call.image();
        let destination = self.destination_of(&image, record)?;
        let is_addressed = destination.has_group_name() && destination.has_other_groups(&image);
        let recipient = is_addressed.then(|| destination.address());
        let at = TopicPartition { topic: self.source.topic.id, partition: receipt.partition };
        let (mut batch, record) =
            (BatchBuilder::new(Compression::NONE), Record { offset: receipt.offset, ..*record });
        push_moved(&mut batch, at, &record, recipient.as_deref(), Clock::wall());
        let batch = batch.finish().map_err(ClientError::unwritable)?;
        send::forward(&call, &destination, record.key, batch).await
    }

    /// A dead letter that returns to its topic reaches only the group in which it has failed. A producer can forge its
    /// source, so without a destination, only a group whose policy names this queue qualifies.
    fn destination_of(&self, image: &MetadataImage, record: &Record<'_>) -> SqsResult<SqsQueue> {
        let origin = own_header(record, SOURCE).and_then(|_| origin_of(image, record));
        if let Some(named) = &self.destination {
            let named = named.renewed(image)?;
            let returns =
                own_header(record, SOURCE).and(own_text(record.headers, "topic")) == Some(named.topic_name());
            return match origin.filter(|_| returns) {
                None if returns && !named.has_group_name() && named.has_other_groups(image) => {
                    Err(SqsCode::InvalidParameterValue.because(
                        "a message has failed in a group that its queue no longer lists: name one group as the DestinationArn",
                    ))
                }
                origin => Ok(origin.unwrap_or(named)),
            };
        }
        let names_source =
            |it: &SqsQueue| it.redrive_policy().is_some_and(|it| it.queue == self.source.topic_name());
        origin.filter(names_source).ok_or_else(|| {
            SqsCode::InvalidParameterValue.because(
                "a message is not from a queue whose RedrivePolicy names this one: start a task with a DestinationArn",
            )
        })
    }
}
