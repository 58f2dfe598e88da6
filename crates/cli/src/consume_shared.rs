//! `drave consume --share`: prints records that a share group delivers, and acknowledges them.

use super::error::CommandError;
use super::format::RecordFormat;
use super::stop_signals::StopSignals;
use crate::client::{AcknowledgeType, ClientError, ClusterClient, ShareMembership, SharedRecords};
use std::io::{BufWriter, ErrorKind, Write, stderr, stdout};
use std::pin::pin;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// The longest time without a heartbeat, or a look at the other leaders.
const WAIT: Duration = Duration::from_millis(500);
/// The time that a request for records has after a signal. If it were given up at once, the broker could still lock
/// records for this member, and nobody would get them.
const LAST_WAIT: Duration = Duration::from_secs(1);
/// The most records that are locked at once, as in Java clients.
const MAX_RECORDS: u64 = 500;
/// Without a record for this time, a partition that the group has never read has none for it.
const SETTLED: Duration = Duration::from_secs(2);

/// The records to receive.
pub(super) struct SharedSelection<'a> {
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
}

/// Prints records until the selection is complete or a signal stops the command. Returns their number.
pub(super) async fn consume_shared(
    cluster: &mut ClusterClient,
    selection: &SharedSelection<'_>,
    format: &RecordFormat,
) -> Result<u64, CommandError> {
    let mut consumer = SharedConsumption {
        cluster,
        selection,
        member: ShareMembership::new(selection.group, selection.topics),
        last_record: Instant::now(),
        quiet_since: Instant::now(),
        count: 0,
    };
    let outcome = consumer.run(format).await;
    let left = consumer.cluster.leave_share_group(&consumer.member).await;
    outcome?;
    left?;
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
}

impl SharedConsumption<'_> {
    async fn run(&mut self, format: &RecordFormat) -> Result<(), CommandError> {
        let mut stop = StopSignals::listen()?;
        let mut is_stopped = false;
        while !is_stopped {
            let received = {
                let mut receiving = pin!(self.receive());
                tokio::select! {
                    received = &mut receiving => received?,
                    () = stop.received() => {
                        is_stopped = true;
                        timeout(LAST_WAIT, receiving).await.unwrap_or(Ok(None))?
                    }
                }
            };
            let Some(mut received) = received else { return Ok(()) };
            // Records that are not printed are released.
            let printed = if is_stopped { Ok(()) } else { self.print(&mut received, format) };
            if let Err(error) = self.cluster.acknowledge(&mut self.member, &received).await {
                writeln!(stderr(), "drave: {error}: the last records can be delivered again")?;
            }
            printed?;
        }
        Ok(())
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
        } else if self.selection.until_end && self.has_finished().await? {
            return Ok(None);
        }
        Ok(Some(received))
    }

    /// Whether the group has finished all records of its partitions. Other members may still have some.
    async fn has_finished(&mut self) -> Result<bool, ClientError> {
        let offsets = self.cluster.shared_offsets(self.selection.group).await?;
        let own = offsets.iter().filter(|((topic, _), _)| self.selection.topics.contains(topic));
        let lags: Vec<Option<i64>> = own.map(|(_, offsets)| offsets.lag).collect();
        let is_settled = self.quiet_since.elapsed() >= SETTLED;
        Ok(lags.iter().all(|lag| lag.map_or(is_settled, |lag| lag == 0)))
    }

    /// Prints the records, and notes their acknowledgements.
    fn print(&mut self, received: &mut SharedRecords, format: &RecordFormat) -> Result<(), CommandError> {
        let left = self.selection.count.map_or(usize::MAX, |limit| (limit - self.count) as usize);
        let mut out = BufWriter::new(stdout().lock());
        let mut outcome = Ok(());
        for shared in received.iter_mut().take(left) {
            shared.acknowledgement = match format.write(&shared.record, &mut out) {
                Ok(()) => self.selection.acknowledgement,
                Err(error) if self.selection.rejects_unreadable && error.kind() == ErrorKind::InvalidData => {
                    AcknowledgeType::Reject
                }
                Err(error) => {
                    outcome = Err(error);
                    break;
                }
            };
            self.count += 1;
            self.last_record = Instant::now();
        }
        if let Err(error) = out.flush() {
            // The reader may have got none of them.
            received.iter_mut().for_each(|shared| shared.acknowledgement = AcknowledgeType::Release);
            return Err(error.into());
        }
        Ok(outcome?)
    }
}
