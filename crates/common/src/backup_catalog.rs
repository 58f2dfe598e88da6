//! The cluster's own record of its backups, from which leaders learn which pins to release.
//!
//! ```text
//!   running ─► sealed ─► stored ─► removed ─► released
//!      └─► abandoned
//! ```
//! Numbers only rise. Times are in milliseconds since the epoch.

use crate::types::{BrokerId, Offset, Uuid};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;
/// Bounds the backups of the last hour if the interval is very short.
const MAX_RECENT: usize = 120;
/// The number of unpinned backups that never expire. The earlier ones are a fallback for a corrupt object.
pub(crate) const KEPT_UNPINNED: usize = 3;
/// Bounds the size of the catalog.
pub const MAX_CORRUPT: usize = 10_000;

/// Part of the metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupCatalog {
    /// A number up to this one that the catalog lacks will never be a backup.
    pub last_number: u64,
    pub running: Option<RunningBackup>,
    pub backups: BTreeMap<u64, (BackupStage, BackupRecord)>,
    /// Each with whether the store has it. Only then does it release objects.
    pub erasures: BTreeMap<BackupErasure, bool>,
    /// The topics that may still have pins, although their tiering was disabled.
    pub formerly_tiered: BTreeSet<Uuid>,
    /// The last takeover after which the backups in the store were adopted.
    pub takeover: Option<Uuid>,
    /// The cluster has never used its store below `drave.version` 7, so nobody relies on earlier deletion times.
    pub pins_by_default: bool,
    /// The backups that have failed their last verification.
    pub damaged: BTreeSet<u64>,
    /// The objects with the right size but wrong contents, by the random part of their names.
    pub corrupt: BTreeSet<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunningBackup {
    pub number: u64,
    pub broker: BrokerId,
    pub is_pinned: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupStage {
    /// Its object is being written.
    Sealed,
    Stored,
    /// Its object is deleted, but a restore may still hold it.
    Removed,
}

/// How long backups remain. `Duration::MAX` means no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackupRetention {
    /// For the first backup of each hour.
    pub hourly: Duration,
    /// For the first backup of each day, and for manual ones.
    pub daily: Duration,
}

impl BackupRetention {
    pub fn uniform(retention: Duration) -> BackupRetention {
        BackupRetention { hourly: retention, daily: retention }
    }
}

/// Backups store this type too.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupRecord {
    pub time: i64,
    pub is_complete: bool,
    /// It keeps its segments. Otherwise it keeps only its manifests.
    pub is_pinned: bool,
    /// A user has asked for it.
    pub is_manual: bool,
    /// The earlier backups whose manifests it uses for unavailable partitions.
    pub inherited: BTreeSet<u64>,
    /// The last verification that has found all its objects.
    pub verified_at: Option<i64>,
}

/// Removes a topic's records from all backups up to a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct BackupErasure {
    pub topic: Uuid,
    pub through: u64,
    /// In each partition. `Offset::MAX` for all records.
    pub before: Offset,
}

/// All events may be repeated. The sender reads the outcome from the catalog.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupEvent {
    /// Abandons the running backup. Ignored unless the number is new.
    Begun(RunningBackup),
    Abandoned(u64),
    /// Ignored unless the backup still runs, and its inherited manifests are still pinned.
    Sealed {
        number: u64,
        record: BackupRecord,
        untiered: Vec<Uuid>,
    },
    Stored(u64),
    /// The store has these backups, and no other unknown ones.
    Adopted {
        backups: Vec<(u64, BackupRecord)>,
        takeover: Option<Uuid>,
    },
    Verified {
        number: u64,
        time: i64,
    },
    Removed(u64),
    Released(Vec<u64>),
    /// The store has these erasures.
    Erased(Vec<BackupErasure>),
    /// The store no longer has these erasures.
    ErasuresEnded(Vec<BackupErasure>),
    Damaged(u64),
    /// Updates [`BackupCatalog::corrupt`].
    ObjectsChecked {
        corrupt: Vec<u64>,
        intact: Vec<u64>,
    },
}

impl BackupErasure {
    /// The offset below which `erasures` remove the records from the manifests that were pinned for backup `number`.
    pub fn end(erasures: impl IntoIterator<Item = BackupErasure>, topic: Uuid, number: u64) -> Offset {
        let applying =
            erasures.into_iter().filter(|erasure| erasure.topic == topic && number <= erasure.through);
        applying.map(|erasure| erasure.before).max().unwrap_or(0)
    }
}

impl BackupCatalog {
    pub fn apply(&mut self, event: BackupEvent) {
        match event {
            BackupEvent::Begun(new) => {
                if new.number > self.last_number {
                    (self.last_number, self.running) = (new.number, Some(new));
                }
            }
            BackupEvent::Abandoned(number) => _ = self.running.take_if(|running| running.number == number),
            BackupEvent::Sealed { number, record, untiered } => {
                if self.is_running(number)
                    && record.inherited.iter().all(|earlier| self.is_used(*earlier, *earlier))
                {
                    self.running = None;
                    if record.verified_at.is_some() && self.damaged.is_empty() {
                        // No head names these objects any longer.
                        self.corrupt.clear();
                    }
                    self.backups.insert(number, (BackupStage::Sealed, record));
                    self.formerly_tiered.extend(untiered);
                }
            }
            BackupEvent::Stored(number) => self.mark_stored(number),
            BackupEvent::Adopted { backups, takeover } => {
                for (number, record) in backups {
                    self.backups.entry(number).or_insert((BackupStage::Sealed, record));
                    self.mark_stored(number);
                    self.last_number = self.last_number.max(number);
                }
                self.takeover = takeover;
            }
            BackupEvent::Verified { number, time } => {
                self.damaged.remove(&number);
                self.backups.entry(number).and_modify(|(_, record)| record.verified_at = Some(time));
            }
            BackupEvent::Damaged(number) => {
                if let Some((BackupStage::Stored, record)) = self.backups.get_mut(&number) {
                    record.verified_at = None;
                    self.damaged.insert(number);
                }
            }
            BackupEvent::ObjectsChecked { corrupt, intact } => {
                intact.iter().for_each(|object| _ = self.corrupt.remove(object));
                let known = std::mem::take(&mut self.corrupt).into_iter();
                let new = BTreeSet::from_iter(corrupt);
                self.corrupt = new
                    .iter()
                    .copied()
                    .chain(known.filter(|old| !new.contains(old)))
                    .take(MAX_CORRUPT)
                    .collect();
            }
            BackupEvent::Removed(number) => {
                self.damaged.remove(&number);
                self.backups.entry(number).and_modify(|(stage, _)| *stage = BackupStage::Removed);
            }
            BackupEvent::Released(numbers) => {
                self.backups
                    .retain(|number, (stage, _)| *stage != BackupStage::Removed || !numbers.contains(number));
            }
            BackupEvent::Erased(erasures) => {
                erasures.into_iter().for_each(|erasure| self.add_erasure(erasure, true))
            }
            BackupEvent::ErasuresEnded(ended) => self.erasures.retain(|erasure, _| !ended.contains(erasure)),
        }
    }

    fn mark_stored(&mut self, number: u64) {
        if let Some((stage, _)) = self.backups.get_mut(&number).filter(|entry| entry.0 == BackupStage::Sealed)
        {
            *stage = BackupStage::Stored;
        }
    }

    pub fn add_erasure(&mut self, erasure: BackupErasure, is_stored: bool) {
        self.last_number = self.last_number.max(erasure.through);
        self.erasures.insert(erasure, is_stored);
    }

    pub fn is_running(&self, number: u64) -> bool {
        self.running.is_some_and(|running| running.number == number)
    }

    pub fn stage(&self, number: u64) -> Option<BackupStage> {
        self.backups.get(&number).map(|(stage, _)| *stage)
    }

    /// The backups that can be restored, the latest first.
    pub fn stored(&self) -> impl Iterator<Item = (u64, &BackupRecord)> {
        let stored = self.backups.iter().rev().filter(|(_, (stage, _))| *stage == BackupStage::Stored);
        stored.map(|(number, (_, record))| (*number, record))
    }

    /// The numbers from `first` to `last` whose manifests a backup uses, each with whether that backup is pinned.
    fn uses(&self, first: u64, last: u64) -> impl Iterator<Item = (u64, bool)> {
        let later = self.backups.range(first..);
        let own = later.clone().take_while(move |(number, _)| **number <= last);
        let inherited = later.flat_map(|(_, (_, record))| {
            record.inherited.iter().map(move |number| (*number, record.is_pinned))
        });
        own.map(|(number, (_, record))| (*number, record.is_pinned))
            .chain(self.running.map(|running| (running.number, running.is_pinned)))
            .chain(inherited)
            .filter(move |(number, _)| (first..=last).contains(number))
    }

    /// Whether a manifest that was pinned for the numbers from `first` to `last` must remain.
    pub fn is_used(&self, first: u64, last: u64) -> bool {
        last > self.last_number || self.uses(first, last).next().is_some()
    }

    /// The offset from which the segments of such a manifest must remain. `Offset::MAX` if none must.
    pub fn kept_from(&self, topic: Uuid, first: u64, last: u64) -> Offset {
        if last > self.last_number {
            return 0;
        }
        let pinned = self.uses(first, last).filter(|(_, is_pinned)| *is_pinned);
        let mut kept_from = Offset::MAX;
        for (number, _) in pinned {
            kept_from = kept_from.min(self.erased_end(topic, number));
            if kept_from == 0 {
                break;
            }
        }
        kept_from
    }

    /// See [`BackupErasure::end`].
    pub fn erased_end(&self, topic: Uuid, number: u64) -> Offset {
        let bound = |through, before| BackupErasure { topic, through, before };
        let applying = self.erasures.range(bound(number, 0)..=bound(u64::MAX, Offset::MAX));
        BackupErasure::end(
            applying.filter(|(_, is_stored)| **is_stored).map(|(erasure, _)| *erasure),
            topic,
            number,
        )
    }

    /// The first backup of each period, preferably a complete and pinned one.
    fn first_of_each(&self, period_ms: i64) -> BTreeSet<u64> {
        let mut periods = BTreeMap::new();
        for (number, record) in self.stored() {
            let rank = (!record.is_complete, !record.is_pinned, number);
            let best = periods.entry(record.time / period_ms).or_insert(rank);
            *best = rank.min(*best);
        }
        BTreeSet::from_iter(periods.into_values().map(|(_, _, number)| number))
    }

    /// The time at which each backup expires. It lacks those that remain until a later one replaces them, or for ever.
    /// Backups do not age during the `pauses`, which are in ascending order.
    pub fn expiry_times(&self, retention: BackupRetention, pauses: &[Range<i64>]) -> BTreeMap<u64, i64> {
        let ms = |duration: Duration| i64::try_from(duration.as_millis()).unwrap_or(i64::MAX);
        let latest = self.stored().next().map_or(0, |(number, _)| number);
        let complete = self.stored().find(|(_, record)| record.is_complete).map(|(number, _)| number);
        let intact =
            self.stored().find(|(number, record)| record.is_complete && !self.damaged.contains(number));
        let kept = [Some(latest), complete, intact.map(|(number, _)| number)];
        let (hourly, daily) = (self.first_of_each(HOUR_MS), self.first_of_each(DAY_MS));
        let unwritten = self.backups.range(..latest).filter(|(_, (stage, _))| *stage == BackupStage::Sealed);
        let mut times = BTreeMap::from_iter(unwritten.map(|(number, (_, record))| (*number, record.time)));
        for (nth, (number, record)) in self.stored().enumerate() {
            if kept.contains(&Some(number)) || (!record.is_pinned && nth < KEPT_UNPINNED) {
                continue;
            }
            let lifetime = if record.is_manual || daily.contains(&number) {
                ms(retention.daily)
            } else if hourly.contains(&number) {
                ms(retention.hourly)
            } else if nth < MAX_RECENT {
                ms(retention.hourly).min(HOUR_MS)
            } else {
                0
            };
            let postponed = |end: i64, pause: &Range<i64>| {
                let start = pause.start.max(record.time);
                if start < end { end.saturating_add((pause.end - start).max(0)) } else { end }
            };
            let end = pauses.iter().fold(record.time.saturating_add(lifetime), postponed);
            times.extend((end < i64::MAX).then_some((number, end)));
        }
        times
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOPIC: Uuid = Uuid::max();

    fn begun(number: u64) -> BackupEvent {
        BackupEvent::Begun(RunningBackup { number, broker: BrokerId(1), is_pinned: true })
    }

    fn complete() -> BackupRecord {
        BackupRecord { is_complete: true, is_pinned: true, ..BackupRecord::default() }
    }

    /// The number is also its time in minutes.
    fn add(catalog: &mut BackupCatalog, number: u64, record: BackupRecord) {
        let record = BackupRecord { time: number as i64 * 60_000, ..record };
        catalog.apply(begun(number));
        catalog.apply(BackupEvent::Sealed { number, record, untiered: vec![] });
        catalog.apply(BackupEvent::Stored(number));
    }

    #[test]
    fn a_damaged_backup_keeps_its_predecessor_and_is_known_until_it_is_removed() {
        let mut catalog = BackupCatalog::default();
        add(&mut catalog, 1, complete());
        add(&mut catalog, 2, complete());
        catalog.apply(BackupEvent::Damaged(2));
        catalog.apply(BackupEvent::ObjectsChecked { corrupt: vec![7], intact: vec![] });
        assert!(catalog.expiry_times(BackupRetention::uniform(Duration::ZERO), &[]).is_empty());
        catalog.apply(BackupEvent::Removed(2));
        assert_eq!((catalog.damaged.len(), catalog.corrupt.len()), (0, 1));
        add(&mut catalog, 3, BackupRecord { verified_at: Some(3), ..complete() });
        assert!(catalog.corrupt.is_empty());
    }

    #[test]
    fn of_two_brokers_only_the_later_one_completes_its_backup() {
        let mut catalog = BackupCatalog::default();
        catalog.apply(begun(1));
        catalog.apply(begun(2));
        add(&mut catalog, 1, complete());
        assert_eq!([1, 2, 3].map(|number| catalog.is_used(number, number)), [false, true, true]);
    }

    #[test]
    fn an_inherited_manifest_outlives_its_backup_but_not_an_erasure() {
        let mut catalog = BackupCatalog::default();
        add(&mut catalog, 1, complete());
        add(&mut catalog, 2, BackupRecord { inherited: [1].into(), ..complete() });
        catalog.apply(BackupEvent::Removed(1));
        catalog.apply(BackupEvent::Released(vec![1]));
        let erasure = BackupErasure { topic: TOPIC, through: 2, before: 7 };
        catalog.add_erasure(erasure, false);
        assert_eq!(catalog.kept_from(TOPIC, 1, 1), 0);
        catalog.apply(BackupEvent::Erased(vec![erasure]));
        add(&mut catalog, 3, complete());
        assert_eq!([1, 3].map(|last| catalog.kept_from(TOPIC, 1, last)), [7, 0]);
    }

    #[test]
    fn hourly_and_manual_backups_last_for_the_retention_and_the_latest_complete_one_remains() {
        let mut catalog = BackupCatalog::default();
        for number in [5, 10, 15, 65, 70, 75] {
            add(
                &mut catalog,
                number,
                BackupRecord { is_manual: number == 15, is_complete: number < 70, ..complete() },
            );
        }
        let times = catalog.expiry_times(BackupRetention::uniform(Duration::from_secs(1000 * 60)), &[]);
        let minutes = Vec::from_iter(times.into_iter().map(|(number, time)| (number, time / 60_000)));
        assert_eq!(minutes, [(5, 1005), (10, 70), (15, 1015), (70, 130)]);
    }

    #[test]
    fn daily_backups_outlast_hourly_ones_and_downtime_ages_neither() {
        let mut catalog = BackupCatalog::default();
        [0, 60, 1440, 1500].into_iter().for_each(|number| add(&mut catalog, number + 1, complete()));
        let retention =
            BackupRetention { hourly: Duration::from_mins(100), daily: Duration::from_mins(5000) };
        let minutes = |pauses: &[Range<i64>]| {
            Vec::from_iter(catalog.expiry_times(retention, pauses).values().map(|time| time / 60_000))
        };
        assert_eq!(minutes(&[]), [5001, 161, 6441]);
        assert_eq!(
            minutes(&[200 * 60_000..210 * 60_000, 1501 * 60_000..9501 * 60_000]),
            [13_011, 161, 14_441]
        );
        assert!(catalog.expiry_times(BackupRetention::uniform(Duration::MAX), &[]).is_empty());
    }
}
