//! `drave consume --share`: prints records that a share group delivers, and acknowledges them.

use super::{Printer, RecordSink, closed_output};
use crate::operations::schemas::decoder::RecordDecoder;
use crate::terminal::error::CommandError;
use crate::terminal::interruption::Interruption;
use crate::terminal::output::warn;
use crate::terminal::record_format::RecordFormat;
use client::{AcknowledgeType, ClientError, ClusterClient, ShareMembership, SharedRecords};
use std::pin::pin;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// The longest time without a heartbeat, or a look at the other leaders.
pub(super) const WAIT: Duration = Duration::from_millis(500);
/// The most records that are locked at once, as in Java clients.
const MAX_RECORDS: u64 = 500;
/// Without a record for this time, a partition that the group has never read has none for it.
const SETTLED: Duration = Duration::from_secs(2);

/// The records to receive.
pub(crate) struct SharedSelection<'a> {
    pub group: &'a str,
    pub topics: &'a [String],
    /// Ends when the group has finished all records.
    pub until_end: bool,
    /// Ends after this number of records.
    pub count: Option<u64>,
    /// Ends after this time without a record.
    pub max_silence: Option<Duration>,
    /// For records that were printed.
    pub acknowledgement: AcknowledgeType,
    /// Rejects a record that does not have the expected type, and goes on.
    pub rejects_unreadable: bool,
    pub decoder: Option<&'a RecordDecoder>,
}

impl SharedSelection<'_> {
    /// Whether the group has finished all records, and that ends the selection. Other members may still have some.
    pub(super) async fn is_complete(
        &self,
        cluster: &mut ClusterClient,
        quiet_since: Instant,
    ) -> Result<bool, ClientError> {
        if !self.until_end {
            return Ok(false);
        }
        let offsets = cluster.shared_offsets(self.group).await?;
        let mut own = offsets.iter().filter(|((topic, _), _)| self.topics.contains(topic));
        let is_settled = quiet_since.elapsed() >= SETTLED;
        Ok(own.all(|(_, offsets)| offsets.lag.map_or(is_settled, |lag| lag == 0)))
    }
}

/// Prints records until the selection is complete or a signal stops the command. Returns their number.
pub(crate) async fn consume_shared(
    cluster: &mut ClusterClient,
    selection: &SharedSelection<'_>,
    format: &RecordFormat,
) -> Result<u64, CommandError> {
    if let Some(decoder) = selection.decoder {
        decoder.check_registry(cluster).await?;
    }
    let mut consumer = SharedConsumption {
        cluster,
        selection,
        member: ShareMembership::new(selection.group, selection.topics),
        last_record: Instant::now(),
        quiet_since: Instant::now(),
        count: 0,
        is_unacknowledged: false,
    };
    let mut printer = Printer::start(format.clone(), selection.rejects_unreadable)?;
    let mut stop = Interruption::listen()?;
    let outcome = consumer.run(&mut printer, &mut stop).await;
    let left = stop.finish(consumer.cluster.leave_share_group(&consumer.member)).await;
    let advice = format!("records printed: {}; run the same command again to continue", consumer.count);
    match outcome {
        Err(CommandError::Interrupted) if !selection.until_end && selection.count.is_none() => {}
        Err(error) if error.is_closed_pipe() => return Err(closed_output()),
        Err(error) if consumer.count > 0 || stop.is_received() => return Err(error.with_advice(advice)),
        // With `until_end`, the group has finished them in a later delivery.
        Ok(()) if consumer.is_unacknowledged && !selection.until_end => {
            return Err(CommandError::Refused(
                "some printed records were not acknowledged, and will be delivered again".into(),
            ));
        }
        outcome => outcome?,
    }
    left.transpose()?;
    Ok(consumer.count)
}

/// The state of a running `consume --share`.
struct SharedConsumption<'a> {
    cluster: &'a mut ClusterClient,
    selection: &'a SharedSelection<'a>,
    member: ShareMembership,
    last_record: Instant,
    /// The time since which the member has partitions and gets no record of them.
    quiet_since: Instant,
    count: u64,
    /// The acknowledgement of printed records has failed.
    is_unacknowledged: bool,
}

impl SharedConsumption<'_> {
    async fn run(&mut self, printer: &mut Printer, stop: &mut Interruption) -> Result<(), CommandError> {
        while !stop.is_received() {
            // If the request were cancelled at once, the broker could still lock records for this member.
            let received = stop.finish(self.receive()).await.ok_or(CommandError::Interrupted)??;
            let Some(mut received) = received else { return Ok(()) };
            // Records that are not printed are released.
            let printed =
                if stop.is_received() { Ok(()) } else { self.print(&mut received, printer, stop).await };
            let acknowledged = stop.finish(self.cluster.acknowledge(&mut self.member, &received)).await;
            if let Err(error) = acknowledged.ok_or(CommandError::Interrupted)? {
                warn(&format!("{error}: the last records may be redelivered"));
                self.is_unacknowledged = true;
            }
            printed?;
        }
        Err(CommandError::Interrupted)
    }

    /// The next records, or none after a while. `None` if the selection is complete.
    async fn receive(&mut self) -> Result<Option<SharedRecords>, ClientError> {
        let left = self.selection.count.map_or(MAX_RECORDS, |limit| limit.saturating_sub(self.count));
        let max_silence = self.selection.max_silence;
        if left == 0 || max_silence.is_some_and(|limit| self.last_record.elapsed() >= limit) {
            return Ok(None);
        }
        let wait = max_silence.unwrap_or(WAIT).min(WAIT);
        let received = self.cluster.receive(&mut self.member, left.min(MAX_RECORDS) as i32, wait).await?;
        if !received.ranges.is_empty() || !self.member.has_partitions() {
            self.quiet_since = Instant::now();
        } else if self.selection.is_complete(self.cluster, self.quiet_since).await? {
            return Ok(None);
        }
        Ok(Some(received))
    }

    /// Sends heartbeats while `work` waits, such as for a slow reader of the output.
    async fn as_member<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        loop {
            if let Ok(outcome) = timeout(self.member.heartbeat_interval(), &mut work).await {
                return outcome;
            }
            self.cluster.keep_membership(&mut self.member).await;
        }
    }

    /// Prints the records, and notes their acknowledgements.
    async fn print(
        &mut self,
        received: &mut SharedRecords,
        printer: &mut Printer,
        stop: &mut Interruption,
    ) -> Result<(), CommandError> {
        let left = self.selection.count.map_or(usize::MAX, |limit| (limit - self.count) as usize);
        if let Some(decoder) = self.selection.decoder {
            for shared in received.iter_mut().take(left) {
                let (record, types) = stop
                    .cancel(decoder.decoded(self.cluster, &shared.record))
                    .await
                    .ok_or(CommandError::Interrupted)??;
                shared.record = record;
                printer.expect_types(types);
            }
        }
        let mut printed = vec![];
        let formatted = received
            .iter_mut()
            .take(left)
            .try_for_each(|shared| printer.push(&shared.record).map(|is_printed| printed.push(is_printed)));
        // After a failure, the reader may have got none of them.
        stop.finish(self.as_member(printer.print())).await.ok_or(CommandError::Interrupted)??;
        for (shared, is_printed) in received.iter_mut().zip(printed) {
            shared.acknowledgement =
                if is_printed { self.selection.acknowledgement } else { AcknowledgeType::Reject };
            self.count += 1;
            self.last_record = Instant::now();
        }
        Ok(formatted?)
    }
}
