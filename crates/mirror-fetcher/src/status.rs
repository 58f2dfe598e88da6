//! The lag of a partition, and the reason why it is not being copied.

use client::NamedPartition;
use common::types::{Offset, Wall};
use replication::partition::replica::Replica;
use std::sync::Arc;
use std::time::Duration;
use storage::sync::Mutex;
use tokio::time::Instant;

/// An election at either cluster takes less time.
pub const GRACE_TIME: Duration = Duration::from_secs(10);
/// Longer than a fetch waits for records. Without news from the source, the lag grows.
const SILENCE: Duration = Duration::from_secs(5);

pub struct CopiedPartition {
    pub place: NamedPartition,
    pub replica: Arc<Replica>,
    pub status: Mutex<CopyStatus>,
}

#[derive(Default)]
pub struct CopyStatus {
    /// The source's high watermark, and the time of that response.
    pub source_end: Option<(Offset, Wall)>,
    /// An earlier value that the copy has not reached yet.
    goal: Option<(Offset, Wall)>,
    /// All records that the source contained at this time are here.
    complete_at: Wall,
    /// No record here had lost a tombstone to the source's cleaner at this time.
    intact_at: Wall,
    /// With the time from which it is reported.
    failure: Option<(String, Instant)>,
}

impl CopyStatus {
    pub(crate) fn intact_until(&mut self, time: Wall) {
        self.intact_at = self.intact_at.max(time);
    }

    /// The time in which the source's cleaner may have aged tombstones that the copy needs.
    pub(crate) fn exposed_for(&self, now: Wall) -> Duration {
        now.since(self.intact_at)
    }

    pub fn complete_until(&mut self, time: Wall) {
        self.complete_at = self.complete_at.max(time);
    }

    pub(crate) fn observe(&mut self, source_end: Offset, own_end: Offset, now: Wall) {
        self.source_end = Some((source_end, now));
        for (_, time) in [self.goal, self.source_end].into_iter().flatten().filter(|(end, _)| *end <= own_end)
        {
            self.complete_until(time);
            self.intact_until(time);
        }
        self.goal = self.goal.filter(|(end, _)| *end > own_end).or(self.source_end);
    }

    pub fn is_source_silent(&self, now: Wall) -> bool {
        self.source_end.is_none_or(|(_, time)| now.since(time) >= SILENCE)
    }

    pub fn lag(&self, own_end: Offset, now: Wall) -> Duration {
        let is_current =
            !self.is_source_silent(now) && self.source_end.is_some_and(|(end, _)| end <= own_end);
        if is_current { Duration::ZERO } else { now.since(self.complete_at) }
    }

    /// Reports the failure if it lasts for `grace`.
    pub fn fail(&mut self, reason: String, grace: Duration) {
        let due = Instant::now() + grace;
        self.failure = Some((reason, self.failure.as_ref().map_or(due, |(_, earlier)| due.min(*earlier))));
    }

    pub(crate) fn recover(&mut self) {
        self.failure = None;
    }

    pub fn stopped_by(&self) -> Option<String> {
        self.failure.clone().filter(|(_, due)| *due <= Instant::now()).map(|(reason, _)| reason)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lag_is_the_age_of_the_last_source_end_that_was_reached() {
        let (mut status, at) = (CopyStatus::default(), |seconds: i64| Wall::from_unix_ms(1000 * seconds));
        for (time, source_end, own_end, lag) in
            [(1, 10, 10, 0), (2, 20, 10, 1), (3, 30, 15, 2), (4, 40, 25, 2), (5, 40, 40, 0)]
        {
            status.observe(source_end, own_end, at(time));
            assert_eq!(status.lag(own_end, at(time)).as_secs(), lag, "at {time}");
        }
        assert_eq!(status.lag(40, at(65)).as_secs(), 60, "the source is silent");
        assert_eq!([6, 65].map(|time| status.is_source_silent(at(time))), [false, true]);
    }
}
