//! The file in which a log directory has the progress of its check after an upgrade.
//!
//! ```text
//!   CRC of the other lines
//!   BROKER_EPOCH PHASE [TOPIC_ID PARTITION OFFSET]
//!   TOPIC_ID PARTITION                                 for each transactional log
//! ```
//! `BROKER_EPOCH` is `-`, unless release 0.8.0 wrote the file below `drave.version` 10. Release 0.7.0 could then use
//! the directory again, and left the file alone. So such a file is valid only if the directory was last used in that
//! epoch.

use super::walk::LogPart;
use common::types::{Offset, TopicPartition};
use std::collections::BTreeSet;
use storage::dirs::DirHandle;
use storage::disk::{Disk, FileSlice, Open, replace_file};

const NAME: &str = "drave-upgrade-check";
/// Enough for a million transactional logs.
const MAX_BYTES: u64 = 64 << 20;

/// Whether the logs are transactional, and the part of them that is checked.
pub(crate) const PHASES: [(bool, LogPart); 4] =
    [(true, LogPart::Active), (true, LogPart::Sealed), (false, LogPart::Active), (false, LogPart::Sealed)];

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UpgradeProgress {
    /// The number of finished [`PHASES`].
    pub phase: usize,
    /// `None` at the beginning of a phase.
    pub next: Option<(TopicPartition, Offset)>,
    /// As of the beginning of the check. A log that changed its phases after a restart could miss both.
    pub transactional: BTreeSet<TopicPartition>,
}

impl UpgradeProgress {
    pub fn is_done(&self) -> bool {
        self.phase >= PHASES.len()
    }

    /// `None` if the file is missing, unusable or outdated, so that the check begins anew. Blocks.
    pub fn load(dir: &DirHandle) -> Option<UpgradeProgress> {
        let read = |disk: &dyn Disk| {
            let file = disk.open(&dir.path().join(NAME), Open::Read)?;
            FileSlice { len: file.len()?.min(MAX_BYTES) as usize, file, at: 0 }.read()
        };
        let bytes = dir.run(|disk| Ok(read(disk).ok())).ok()??;
        let text = str::from_utf8(&bytes).ok()?;
        let progress = UpgradeProgress::parse(text, dir.previous_broker_epoch())?;
        if text != progress.text() {
            // The file has a broker epoch, which would make it void at the next start.
            progress.save(dir);
        }
        Some(progress)
    }

    /// Blocks.
    pub fn save(&self, dir: &DirHandle) {
        if let Err(error) = dir.run(|disk| replace_file(disk, &dir.path().join(NAME), self.text().as_bytes()))
        {
            // Full and failed disks are reported by others. A restart repeats some work.
            tracing::debug!(%error, "failed to save the progress of the check after an upgrade");
        }
    }

    fn text(&self) -> String {
        let next = self.next.map(|(id, offset)| format!(" {} {} {offset}", id.topic, id.partition));
        let mut lines = format!("- {}{}\n", self.phase, next.unwrap_or_default());
        if !self.is_done() {
            lines.extend(self.transactional.iter().map(|id| format!("{} {}\n", id.topic, id.partition)));
        }
        format!("{}\n{lines}", crc32c::crc32c(lines.as_bytes()))
    }

    fn parse(text: &str, previous_epoch: Option<i64>) -> Option<UpgradeProgress> {
        let (_, lines) =
            text.split_once('\n').filter(|(crc, rest)| crc.parse() == Ok(crc32c::crc32c(rest.as_bytes())))?;
        let id = |topic: &str, partition: &str| {
            Some(TopicPartition { topic: topic.parse().ok()?, partition: partition.parse().ok()? })
        };
        let mut lines = lines.lines();
        let (epoch, phase, next) = match lines.next()?.split(' ').collect::<Vec<_>>()[..] {
            [epoch, phase] => (epoch, phase, None),
            [epoch, phase, topic, partition, offset] => {
                (epoch, phase, Some((id(topic, partition)?, offset.parse().ok()?)))
            }
            _ => return None,
        };
        if epoch != "-" && epoch.parse() != Ok(previous_epoch?) {
            return None;
        }
        let logs = lines.map(|line| line.split_once(' ').and_then(|(topic, partition)| id(topic, partition)));
        let transactional = logs.collect::<Option<Vec<_>>>()?.into_iter().collect();
        Some(UpgradeProgress { phase: phase.parse().ok()?, next, transactional })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::types::Uuid;

    fn unfinished() -> UpgradeProgress {
        let id = |partition| TopicPartition { topic: Uuid::from_u128(7), partition };
        UpgradeProgress { phase: 1, next: Some((id(3), 500)), transactional: [id(3), id(4)].into() }
    }

    #[test]
    fn progress_is_valid_in_any_later_broker_epoch() {
        for previous_epoch in [Some(12), None] {
            assert_eq!(UpgradeProgress::parse(&unfinished().text(), previous_epoch), Some(unfinished()));
        }
    }

    #[test]
    fn progress_with_a_broker_epoch_is_void_once_another_release_may_have_used_the_directory() {
        let text = format!("{}\n9 4\n", crc32c::crc32c(b"9 4\n"));
        assert!(UpgradeProgress::parse(&text, Some(9)).unwrap().is_done());
        assert_eq!(UpgradeProgress::parse(&text, Some(12)), None);
        assert_eq!(UpgradeProgress::parse(&text, None), None);
    }

    #[test]
    fn damaged_progress_is_void() {
        let text = unfinished().text();
        assert!((0..text.len()).all(|len| UpgradeProgress::parse(&text[..len], None).is_none()));
        assert_eq!(UpgradeProgress::parse(&text.replace("\n- 1 ", "\n- 3 "), None), None);
    }
}
