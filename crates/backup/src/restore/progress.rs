//! The progress of a restore, its remaining time, and whether its backup lasts that long.

use crate::contents::ClusterBackup;
use common::backup_catalog::{BackupCatalog, BackupEvent, BackupRecord};
use common::seam::Clock;
use common::types::Wall;
use host::DEFAULT_BACKUP_RETENTION;
use std::time::Duration;
use tokio::time::Instant;

/// The first seconds show the latency of the store rather than its throughput.
const MIN_SAMPLE: Duration = Duration::from_secs(2);
/// A plan has measured no rate yet.
const ASSUMED_BYTES_PER_SECOND: u64 = 20 << 20;
/// For the user to confirm the plan, and for the clocks of the two clusters.
const EXPIRY_MARGIN: Duration = Duration::from_mins(5);
/// A cluster without a backup in this time has stopped, and expires none.
const MAX_SILENCE: Duration = Duration::from_hours(1);

/// The place of one topic in its restore.
pub(super) struct TopicStage {
    /// Such as "topic orders (1 of 3)".
    pub label: String,
    /// The size of the topics that follow.
    pub later_bytes: u64,
    /// When the backup may expire, if nothing holds it.
    pub expiry: Option<Wall>,
}

/// The progress of one run that copies or writes the records of a topic.
pub(super) struct TransferProgress<'a> {
    stage: &'a TopicStage,
    total: u64,
    begun: Instant,
}

impl<'a> TransferProgress<'a> {
    pub fn begin(stage: &'a TopicStage, total: u64) -> TransferProgress<'a> {
        TransferProgress { stage, total, begun: Instant::now() }
    }

    /// The topic lacks `missing` bytes, after this run has `moved` so many.
    pub fn describe(&self, missing: u64, moved: u64) -> String {
        let (TopicStage { label, later_bytes, expiry }, elapsed) = (self.stage, self.begun.elapsed());
        let mut line =
            format!("{label}: {} of {} MiB", self.total.saturating_sub(missing) >> 20, self.total >> 20);
        if moved > 0 && elapsed >= MIN_SAMPLE {
            let rest = elapsed.mul_f64((missing + later_bytes) as f64 / moved as f64);
            line += &format!(", about {} left", rounded(rest));
            if let Some(lifetime) = expiry.map(|time| time.since(Clock::wall())).filter(|it| *it < rest) {
                line += &format!(", but the backup may expire in {}", rounded(lifetime));
            }
        }
        line
    }
}

fn rounded(time: Duration) -> String {
    match time.as_secs() {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7200 => format!("{} min", seconds / 60),
        seconds => format!("{} h", seconds / 3600),
    }
}

/// When a running cluster with the default retention expires one of its backups, whose `numbers` are their times.
pub(super) fn expected_expiry(backup: &ClusterBackup, numbers: &[u64], now: Wall) -> Option<Wall> {
    let latest = *numbers.last()?;
    if !backup.record().is_pinned || now.since(Wall::from_unix_ms(latest as i64)) > MAX_SILENCE {
        return None;
    }
    let periodic = |number: u64| {
        (
            number,
            BackupRecord { time: number as i64, is_complete: true, is_pinned: true, ..Default::default() },
        )
    };
    // The latest backup remains only until the next one.
    let others = numbers.iter().copied().chain([latest + 1]).map(periodic);
    let backups = [(backup.number, backup.record())].into_iter().chain(others).collect();
    let mut catalog = BackupCatalog::default();
    catalog.apply(BackupEvent::Adopted { backups, takeover: None });
    catalog.expiry_times(DEFAULT_BACKUP_RETENTION, &[]).remove(&backup.number).map(Wall::from_unix_ms)
}

/// `None` unless a restore of so many bytes may outlast its backup.
pub(super) fn expiry_warning(number: u64, bytes: u64, lifetime: Duration) -> Option<String> {
    (lifetime < Duration::from_secs(bytes / ASSUMED_BYTES_PER_SECOND) + EXPIRY_MARGIN).then(|| {
        format!(
            "if the original cluster is still running, backup {number} may expire in {}, and this restore cannot hold \
             it: run `drave backup create` there, and pass that number to --backup",
            rounded(lifetime)
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::contents::BackupExtension;

    const MINUTE: u64 = 60_000;

    #[tokio::test(start_paused = true)]
    async fn the_remaining_time_covers_later_topics_and_ignores_an_earlier_run() {
        let mut stage = TopicStage { label: "t".into(), later_bytes: 500 << 20, expiry: None };
        let describe = async |stage: &TopicStage| {
            let transfer = TransferProgress::begin(stage, 1000 << 20);
            assert_eq!(transfer.describe(110 << 20, 0), "t: 890 of 1000 MiB");
            tokio::time::advance(Duration::from_secs(10)).await;
            transfer.describe(100 << 20, 10 << 20)
        };
        assert_eq!(describe(&stage).await, "t: 900 of 1000 MiB, about 10 min left");
        stage.expiry = Some(Clock::wall().plus(Duration::from_mins(5)));
        assert!(describe(&stage).await.contains("but the backup may expire in"));
    }

    #[test]
    fn only_an_ordinary_backup_of_a_running_cluster_expires_within_the_hour() {
        let numbers = [0, 5, 10].map(|minute| minute * MINUTE);
        for (story, minute, is_manual, now, expected) in [
            ("the latest", 10, false, 11, Some(70)),
            ("an earlier one", 5, false, 11, Some(65)),
            ("the first of its day", 0, false, 11, Some(7 * 24 * 60)),
            ("a manual one", 5, true, 11, Some(5 + 7 * 24 * 60)),
            ("its cluster has stopped", 5, false, 71, None),
        ] {
            let (number, time) = (minute * MINUTE, |minute| Wall::from_unix_ms((minute * MINUTE) as i64));
            let record = BackupRecord {
                time: number as i64,
                is_manual,
                is_pinned: true,
                is_complete: true,
                ..Default::default()
            };
            let extension = Some(BackupExtension { record, ..Default::default() });
            let backup = ClusterBackup { number, extension, ..Default::default() };
            assert_eq!(expected_expiry(&backup, &numbers, time(now)), expected.map(time), "{story}");
        }
    }

    #[test]
    fn a_plan_warns_only_if_the_restore_may_outlast_its_backup() {
        let warns = |bytes, minutes| expiry_warning(1, bytes, Duration::from_mins(minutes)).is_some();
        assert_eq!([warns(1 << 30, 55), warns(1 << 30, 3), warns(1 << 40, 55)], [false, true, true]);
    }
}
