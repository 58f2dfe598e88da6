//! The leader's side of a replication stream: a follower gets records as soon as they are appended.
//!
//! ```text
//!   follower   Start ─► Confirm ─────────────────► append ─► Confirm ─► ...
//!                 │        │                          ▲         │
//!   leader        ▼        ▼                          │         ▼
//!              compare   open the window ── append ── frame   high watermark
//!              the logs
//! ```
//! Fetch is for everything else: partitions outside the ISR, logs that diverge, data that is not in the page cache.
//! The stream ends with the first such case, and the follower fetches all its partitions again.
//!
//! The task of the connection sends a frame after an acknowledgement, a notification or a timeout. The task of a
//! producer sends its own records if the follower is waiting for them ([`InlineReader`]). Both do so under one lock.

mod flow;
mod partitions;
mod sender;
mod window;

use super::isr::IsrProposals;
use crate::partition::changes::{ChangeNotifier, InlineReader, Interest, WakeUps};
use crate::partition::replica::{FollowerEnd, FollowerRead, ReadPosition, Replica};
use crate::partition::session_changes::FollowerProcess;
use crate::partition::state::StreamContact;
use crate::partition::table::PartitionTable;
use common::seam::Clock;
use common::types::{BrokerEpoch, BrokerId, LeaderEpoch, Mono, millis};
use flow::Flow;
use partitions::{StreamedPartition, StreamedPartitions};
use sender::FrameSender;
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::task::{Poll, ready};
use std::time::Duration;
use storage::sync::Mutex;
use tokio::time::{Instant, sleep_until};
use transport::wire::replica_stream::{StreamAcknowledgement, StreamStart, StreamStartPartition};

pub use flow::{FrameConfirmation, UnsentFrames};
pub use sender::FollowerConnection;

/// Appended records wake the stream. Other changes are sent with them, or when a frame is due.
const INTEREST: Interest = Interest { appended: true, committed: false, other: true, once: false };

/// The partitions that a fetcher of a follower receives as a stream.
pub struct LeaderStream {
    follower: FollowerProcess,
    contact: Arc<StreamContact>,
    notifier: Arc<ChangeNotifier>,
    /// A frame is sent at least this often, so that the follower answers.
    max_wait: Duration,
    interest: Interest,
    sender: Mutex<FrameSender>,
}

impl LeaderStream {
    /// `None` if one of the partitions has to be fetched. A follower that `serves_consumers` is sent each high
    /// watermark at once (KIP-392).
    pub fn start(
        start: &StreamStart,
        serves_consumers: bool,
        table: &PartitionTable,
        isr: &IsrProposals,
        now: Mono,
    ) -> Option<Arc<LeaderStream>> {
        let interest = Interest { committed: serves_consumers, ..INTEREST };
        let stream = Arc::new_cyclic(|stream| LeaderStream::new(start, interest, table, stream.clone()));
        stream.contact.last_fetch.note(now);
        for wanted in &start.partitions {
            let replica = table.get(wanted.at).ok();
            let accepted = replica.as_ref().and_then(|replica| stream.add(wanted, replica, isr, now));
            if accepted.is_none() {
                // They are not idle any more. The follower's fetch session does not know that, and has to read them.
                let sender = stream.sender.lock();
                sender
                    .partitions
                    .replicas()
                    .chain(&replica)
                    .for_each(|replica| replica.published().mark_dirty());
                return None;
            }
        }
        stream.sender.lock().flow.accepted_at = Instant::now();
        Some(stream)
    }

    fn new(
        start: &StreamStart,
        interest: Interest,
        table: &PartitionTable,
        this: Weak<LeaderStream>,
    ) -> LeaderStream {
        let notifier = Arc::new(ChangeNotifier::with_inline_reader(this));
        let follower =
            FollowerProcess { id: BrokerId(start.replica), broker_epoch: BrokerEpoch(start.broker_epoch) };
        let (contact, max_bytes) = (Arc::<StreamContact>::default(), start.max_bytes.max(0) as usize);
        let (last_fetch, throttles) = (contact.last_fetch.clone(), table.shared_throttles());
        let partitions =
            StreamedPartitions::new(follower, last_fetch, max_bytes, notifier.clone(), throttles);
        LeaderStream {
            follower,
            contact: contact.clone(),
            notifier,
            max_wait: millis(start.max_wait_ms.max(1)),
            interest,
            sender: Mutex::new(FrameSender::new(partitions, Flow::new(contact, max_bytes))),
        }
    }

    /// Adds a partition. `None` if the follower has to fetch it.
    fn add(
        &self,
        wanted: &StreamStartPartition,
        replica: &Arc<Replica>,
        isr: &IsrProposals,
        now: Mono,
    ) -> Option<()> {
        let target = wanted.target;
        let read = FollowerRead {
            from: self.follower.id,
            broker_epoch: self.follower.broker_epoch,
            wanted: ReadPosition {
                offset: target.offset,
                current_epoch: LeaderEpoch(target.leader_epoch.max(0)),
                last_epoch: LeaderEpoch(target.last_epoch),
            },
            log_start: target.log_start,
            max_bytes: 0,
            at_least_one: false,
            is_throttled: false,
        };
        let step = replica.begin_stream(&read, now);
        step.isr_change.into_iter().for_each(|change| isr.propose(replica.clone(), change));
        let seen = step.accepted?;
        replica.set_follower_stream(self.follower.id, &self.contact);
        let partitions = &mut self.sender.lock().partitions;
        let subscription =
            replica.published().subscribe(&seen, self.interest, &self.notifier, partitions.len());
        partitions.push(StreamedPartition::new(replica.clone(), wanted, &seen, subscription));
        Some(())
    }

    /// Records the log ends of the follower, and the frames that it confirms. The stream ends if a log end is
    /// refused, or the follower left the ISR. [`LeaderStream::send_frames`] must be polled afterwards.
    pub fn acknowledge(
        &self,
        ends: &[StreamAcknowledgement],
        confirmation: FrameConfirmation,
        isr: &IsrProposals,
        now: Mono,
    ) -> Result<(), UnsentFrames> {
        self.contact.last_fetch.note(now);
        // Dropped last, so that consumers and producers find all partitions committed, and the stream unlocked.
        let mut wake_ups = WakeUps::default();
        let mut sender = self.sender.lock();
        if ends
            .iter()
            .try_for_each(|end| self.record_end(&sender.partitions, end, isr, now, &mut wake_ups))
            .is_none()
        {
            sender.end();
        }
        if let Some(delay) = sender.flow.confirm(confirmation)? {
            sender.partitions.records_arrived(delay, now);
        }
        Ok(())
    }

    /// `None` if the follower has to fetch.
    fn record_end(
        &self,
        partitions: &StreamedPartitions,
        end: &StreamAcknowledgement,
        isr: &IsrProposals,
        now: Mono,
        wake_ups: &mut WakeUps,
    ) -> Option<()> {
        let StreamAcknowledgement { number, log_end, log_start } = *end;
        let partition = partitions.get(number as usize).filter(|partition| log_end <= partition.sent_end)?;
        let end = FollowerEnd { follower: self.follower, epoch: partition.epoch, log_end, log_start };
        let step = partition.replica.acknowledge(end, &self.contact, now, wake_ups).ok()?;
        step.isr_change.into_iter().for_each(|change| isr.propose(partition.replica.clone(), change));
        step.accepted
    }

    /// Sends frames until the connection fails. The follower closes it once the stream has ended.
    pub async fn send_frames(&self, connection: FollowerConnection, clock: Clock) -> io::Error {
        self.sender.lock().connect(connection, clock);
        let mut tick = pin!(sleep_until(clock.next_tick(self.max_wait)));
        let mut changed = pin!(self.notifier.changed());
        poll_fn(|cx| {
            let mut sender = self.sender.lock();
            loop {
                if let Err(error) = ready!(sender.poll_send(cx)) {
                    return Poll::Ready(error);
                }
                // Changes and timeouts wait for the next confirmation, so that a silent follower costs nothing.
                if !sender.may_send() {
                    return Poll::Pending;
                }
                if tick.as_mut().poll(cx).is_ready() {
                    sender.set_due();
                    tick.as_mut().reset(clock.next_tick(self.max_wait));
                } else if self.contact.take_frame_request(cx) {
                    sender.set_due();
                } else {
                    ready!(changed.as_mut().poll(cx));
                    changed.set(self.notifier.changed());
                }
            }
        })
        .await
    }
}

impl InlineReader for LeaderStream {
    fn read_inline(&self) -> bool {
        self.sender.try_lock().is_some_and(|mut sender| sender.send_inline())
    }
}
