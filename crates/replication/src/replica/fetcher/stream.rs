//! Receives records as a stream, while they are all that the fetcher has to handle. [`LeaderStream`] is the other side.
//!
//! The follower confirms each frame once it is appended, so that the leader goes on sending, and acknowledges the
//! records when they are durable.
//!
//! A partition that starts or stops to follow, leaves the ISR, or has an error ends the stream, and so does a saturated
//! or stalled disk, or the end of the login. The connection closes then, because further frames may be on their way,
//! and all partitions are fetched again.
//!
//! [`LeaderStream`]: crate::replica::LeaderStream

use super::transfer::{InterruptedBy, Transfer};
use super::{Fetcher, RESPONSE_GRACE};
use crate::partition::changes::WakeUps;
use crate::partition::replica::{FetchPosition, FetchedAt, LeaderOffsets, Replica};
use crate::replica::leader_connection::{LeaderConnection, LeaderConnections};
use bytes::{Bytes, BytesMut};
use common::types::{LeaderEpoch, Offset, TopicPartition};
use std::sync::Arc;
use std::time::Duration;
use storage::disk::WritePriority;
use tokio::time::Instant;
use transport::wire::replica_fetch::ReplicaFetchTarget;
use transport::wire::replica_stream::{
    KEY, StreamAcknowledgement, StreamFrame, StreamPart, StreamRequest, StreamStart, StreamStartPartition,
    VERSION, encode_confirmation,
};

/// The time between two attempts to start a stream doubles within these limits, until a stream outlasts the longer one.
/// A start names all partitions, and the leader may refuse it.
const MIN_START_INTERVAL: Duration = Duration::from_millis(50);
const MAX_START_INTERVAL: Duration = Duration::from_secs(1);
/// The leader keeps a follower in the ISR while it receives frames, which one with a hanging disk must therefore stop.
const MAX_COMMIT_STALL: Duration = Duration::from_millis(500);

/// The end of a stream.
#[derive(Debug, PartialEq, Eq)]
enum StreamEnd {
    /// The partitions are to be fetched.
    Fetch,
    /// The leader did not respond.
    Failed,
}

/// A partition of the stream. The fetch session does not follow its position until the stream has ended.
struct ReceivedPartition {
    replica: Arc<Replica>,
    epoch: LeaderEpoch,
    /// Its number in the fetcher's notifier, by which the partitions of a stream are sorted.
    notifier_number: usize,
    /// The last position that the leader was sent.
    log_end: Offset,
    log_start: Offset,
    /// The log has further records, which are not durable yet.
    awaits_commit: bool,
}

impl<L: LeaderConnections> Fetcher<L> {
    /// Whether to ask the leader for a stream, which it has offered.
    pub(super) fn can_stream(&self) -> bool {
        self.session.has_stream_offer()
            && self.next_stream.is_none_or(|next| next <= Instant::now())
            && self.to_check.is_empty()
            && self.handover.has_only_replicas_in_sync()
            // The leader of a stream does not wait for more bytes.
            && self.context.settings.fetch_min_bytes <= 1
    }

    /// Receives a stream until it ends. Does nothing but return if the leader refuses it.
    pub(super) async fn stream(&mut self) {
        let begun = Instant::now();
        self.try_stream().await;
        self.start_interval = next_start_interval(self.start_interval, begun.elapsed());
        self.next_stream = Some(Instant::now() + self.start_interval);
    }

    async fn try_stream(&mut self) {
        let Some(mut connection) = self.connection.take() else { return };
        let (mut partitions, start) = self.stream_start();
        let timeout = self.context.settings.fetch_wait_max + RESPONSE_GRACE;
        let response =
            connection.call(KEY, VERSION, StreamRequest::Start(start).encode(), timeout, &|| ()).await;
        let end = match response.and_then(StreamFrame::decode) {
            Some(StreamFrame::Parts(_)) => self.receive(connection, &mut partitions, timeout).await,
            Some(StreamFrame::End) => {
                self.connection = Some(connection);
                return;
            }
            None => StreamEnd::Failed,
        };
        self.to_check.extend(partitions.iter().map(|partition| partition.replica.id()));
        self.session.reset();
        if end == StreamEnd::Failed {
            self.set_reachable(false);
            self.backoff.failed(self.context.settings.fetch_backoff_max);
        }
    }

    /// The request for a stream of all partitions, and these in the order of their numbers in it.
    fn stream_start(&self) -> (Vec<ReceivedPartition>, StreamStart) {
        let partition = |(at, target): (&TopicPartition, &ReplicaFetchTarget)| {
            let followed = self.partitions.get(at)?;
            let high_watermark = followed.replica.published_offsets().high_watermark;
            let received = ReceivedPartition {
                replica: followed.replica.clone(),
                epoch: LeaderEpoch(target.leader_epoch),
                notifier_number: followed.number,
                log_end: target.offset,
                log_start: target.log_start,
                awaits_commit: false,
            };
            // The limit for catching up must not outlast it.
            let target = ReplicaFetchTarget { max_bytes: self.context.settings.fetch_max_bytes, ..*target };
            Some((received, StreamStartPartition { at: *at, target, high_watermark }))
        };
        let mut all: Vec<_> = self.session.targets().filter_map(partition).collect();
        all.sort_unstable_by_key(|(received, _)| received.notifier_number);
        let (received, partitions) = all.into_iter().unzip();
        let start = StreamStart {
            replica: self.context.me.0,
            broker_epoch: self.context.broker_epoch.0,
            session_id: self.session.id(),
            max_wait_ms: self.context.settings.fetch_wait_max.as_millis() as i32,
            max_bytes: self.context.settings.fetch_response_max_bytes,
            partitions,
        };
        (received, start)
    }

    async fn receive(
        &mut self,
        mut connection: L::Connection,
        partitions: &mut [ReceivedPartition],
        timeout: Duration,
    ) -> StreamEnd {
        let mut ends = vec![];
        let mut request = BytesMut::new();
        let (mut frames, mut awaited) = (0, 0);
        loop {
            request.clear();
            encode_confirmation(&mut request, frames, &ends);
            ends.clear();
            if !connection.send(KEY, VERSION, &request, timeout).await {
                return StreamEnd::Fetch;
            }
            frames = 0;
            while frames == 0 && ends.is_empty() {
                frames = match self.receive_frames(&mut connection, partitions, awaited > 0, timeout).await {
                    Ok(frames) => frames,
                    Err(end) => return end,
                };
                // This also finds new roles. The leader relies on that for its proof that it still leads.
                if !self.deferred.is_empty()
                    || self.acknowledge_changes(partitions, &mut ends, &mut awaited).await.is_none()
                {
                    return StreamEnd::Fetch;
                }
            }
        }
    }

    /// Waits for a frame, or else for a commit if it `awaits_commit`. Appends the frames that have arrived together,
    /// which one packet confirms, and returns their number.
    async fn receive_frames(
        &mut self,
        connection: &mut L::Connection,
        partitions: &[ReceivedPartition],
        awaits_commit: bool,
        timeout: Duration,
    ) -> Result<u32, StreamEnd> {
        let mut frames = 0;
        while frames == 0 || connection.has_response() {
            let transfer = Transfer::default();
            let report =
                || (self.reporter)(self.context.progress(&self.session, &self.partitions, &transfer));
            let response = tokio::select! {
                biased;
                () = transfer.interrupted(InterruptedBy::AnyCommand, &mut self.commands, &mut self.deferred) => {
                    return Err(StreamEnd::Fetch);
                }
                () = self.notifier.changed(), if awaits_commit && frames == 0 => return Ok(0),
                response = connection.receive(timeout, !awaits_commit, &report) => response,
            };
            match response.and_then(StreamFrame::decode) {
                Some(StreamFrame::Parts(parts)) => {
                    self.append_parts(partitions, &parts).ok_or(StreamEnd::Fetch)?
                }
                Some(StreamFrame::End) => return Err(StreamEnd::Fetch),
                None => return Err(StreamEnd::Failed),
            }
            frames += 1;
        }
        Ok(frames)
    }

    /// Appends the records of a frame. `None` if a partition has to be fetched.
    fn append_parts(&mut self, partitions: &[ReceivedPartition], parts: &[StreamPart<Bytes>]) -> Option<()> {
        let now = self.context.clock.now();
        // Dropped last, so that one commit covers the frame.
        let mut wake_ups = WakeUps::default();
        for &StreamPart { number, log_end, high_watermark, log_start, ref records } in parts {
            let ReceivedPartition { replica, epoch, .. } = partitions.get(number as usize)?;
            self.context.charge_throttle(replica, records.len());
            let fetched_at = FetchedAt { epoch: *epoch, offset: log_end };
            let offsets = LeaderOffsets { high_watermark, log_start };
            if let Err(code) = replica.append_streamed(fetched_at, records, offsets, now, &mut wake_ups) {
                self.back_off(replica.id(), code);
                return None;
            }
        }
        // The partitions of a fetcher share their log directory.
        let Some(part) = parts.first() else { return Some(()) };
        let replica = &partitions[part.number as usize].replica;
        let takes_turns = replica.dir().space().write_back().is_rationed(WritePriority::InSyncReplica);
        (!takes_turns && replica.commit_stall() < MAX_COMMIT_STALL).then_some(())
    }

    /// Adds the partitions with a new position to `ends`, and updates the number of those whose commit is `awaited`.
    /// `None` if a partition has to be fetched.
    async fn acknowledge_changes(
        &mut self,
        partitions: &mut [ReceivedPartition],
        ends: &mut Vec<StreamAcknowledgement>,
        awaited: &mut usize,
    ) -> Option<()> {
        let mut new_starts = vec![];
        for dirty in self.notifier.drain_dirty() {
            let found = partitions.binary_search_by_key(&dirty, |partition| partition.notifier_number);
            let Ok(number) = found else { continue };
            let position = partitions[number].position()?;
            if position.is_log_start_checkpointed {
                ends.extend(partitions[number].move_to(position, number, awaited));
            } else {
                new_starts.push(number);
            }
        }
        if new_starts.is_empty() {
            return Some(());
        }
        let ids: Vec<_> = new_starts.iter().map(|number| partitions[*number].replica.id()).collect();
        self.store_log_starts(&ids).await;
        for number in new_starts {
            let position = partitions[number].position()?;
            if !position.is_log_start_checkpointed {
                // It is checked again after the next frame.
                partitions[number].replica.published().mark_dirty();
            }
            ends.extend(partitions[number].move_to(position, number, awaited));
        }
        Some(())
    }
}

impl ReceivedPartition {
    fn position(&self) -> Option<FetchPosition> {
        self.replica.position(self.epoch).ok()
    }

    /// The acknowledgement of `position`, unless the leader has it.
    fn move_to(
        &mut self,
        position: FetchPosition,
        number: usize,
        awaited: &mut usize,
    ) -> Option<StreamAcknowledgement> {
        let FetchPosition { offset, promised_end: log_end, log_start, .. } = position;
        *awaited -= usize::from(self.awaits_commit);
        self.awaits_commit = log_end < offset;
        *awaited += usize::from(self.awaits_commit);
        let is_new = (log_end, log_start) != (self.log_end, self.log_start);
        (self.log_end, self.log_start) = (log_end, log_start);
        is_new.then_some(StreamAcknowledgement { number: number as u32, log_end, log_start })
    }
}

fn next_start_interval(last: Duration, streamed: Duration) -> Duration {
    let doubled = if streamed < MAX_START_INTERVAL { 2 * last } else { Duration::ZERO };
    doubled.clamp(MIN_START_INTERVAL, MAX_START_INTERVAL)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_restarts_soon_unless_the_last_ones_were_short() {
        let mut interval = Duration::ZERO;
        let intervals = [0, 0, 500, 0, 0, 0, 0, 5000].map(|streamed| {
            interval = next_start_interval(interval, Duration::from_millis(streamed));
            interval.as_millis()
        });
        assert_eq!(intervals, [50, 100, 200, 400, 800, 1000, 1000, 50]);
    }
}
