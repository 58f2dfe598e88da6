//! The file in which a log directory has the progress of its check after an upgrade.
//!
//! ```text
//!   CRC of the other lines
//!   BROKER_EPOCH PHASE [TOPIC_ID PARTITION OFFSET]
//!   TOPIC_ID PARTITION                                 for each transactional log
//! ```
//! After a downgrade the check is due again, but release 0.7.0 leaves the file alone. So the file is valid only if its
//! broker epoch is the one in which the directory was last used. It has `-` there once no downgrade is possible.

use super::walk::LogPart;
use common::types::{Offset, TopicPartition};
use std::collections::BTreeSet;
use std::io;
use storage::dirs::DirHandle;
use storage::disk::{Disk, FileSlice, Open, replace_file};

const NAME: &str = "drave-upgrade-check";
/// Enough for a million transactional logs.
const MAX_BYTES: u64 = 64 << 20;

/// Whether the logs are transactional, and the part of them that is checked.
pub const PHASES: [(bool, LogPart); 4] =
    [(true, LogPart::Active), (true, LogPart::Sealed), (false, LogPart::Active), (false, LogPart::Sealed)];

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UpgradeProgress {
    pub allows_downgrade: bool,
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

    /// Whether the file never has to be written again.
    pub fn is_final(&self) -> bool {
        self.is_done() && !self.allows_downgrade
    }

    /// `None` if the file is missing, unusable or outdated, so that the check begins anew. Blocks.
    pub fn read(dir: &DirHandle) -> Option<UpgradeProgress> {
        let read = |disk: &dyn Disk| {
            let file = disk.open(&dir.path().join(NAME), Open::Read)?;
            FileSlice { len: file.len()?.min(MAX_BYTES) as usize, file, at: 0 }.read()
        };
        let bytes = dir.run(|disk| Ok(read(disk).ok())).ok()??;
        UpgradeProgress::parse(str::from_utf8(&bytes).ok()?, dir.broker_epochs()?.previous)
    }

    /// Blocks.
    pub fn write(&self, dir: &DirHandle) -> io::Result<()> {
        let text = self.text(dir.broker_epochs().map_or(-1, |epochs| epochs.current));
        dir.run(|disk| replace_file(disk, &dir.path().join(NAME), text.as_bytes()))
    }

    fn text(&self, broker_epoch: i64) -> String {
        let epoch = if self.allows_downgrade { broker_epoch.to_string() } else { "-".to_owned() };
        let next = self.next.map(|(id, offset)| format!(" {} {} {offset}", id.topic, id.partition));
        let mut lines = format!("{epoch} {}{}\n", self.phase, next.unwrap_or_default());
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
        let allows_downgrade = epoch != "-";
        if allows_downgrade && epoch.parse() != Ok(previous_epoch?) {
            return None;
        }
        let logs = lines.map(|line| line.split_once(' ').and_then(|(topic, partition)| id(topic, partition)));
        let transactional = logs.collect::<Option<Vec<_>>>()?.into_iter().collect();
        Some(UpgradeProgress { allows_downgrade, phase: phase.parse().ok()?, next, transactional })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::types::Uuid;

    fn unfinished(allows_downgrade: bool) -> UpgradeProgress {
        let id = |partition| TopicPartition { topic: Uuid::from_u128(7), partition };
        UpgradeProgress {
            allows_downgrade,
            phase: 1,
            next: Some((id(3), 500)),
            transactional: [id(3), id(4)].into(),
        }
    }

    #[test]
    fn progress_is_void_once_another_release_may_have_used_the_directory() {
        for (allows_downgrade, previous_epoch, is_valid) in
            [(true, Some(9), true), (true, Some(12), false), (true, None, false), (false, Some(12), true)]
        {
            let progress = unfinished(allows_downgrade);
            let read = UpgradeProgress::parse(&progress.text(9), previous_epoch);
            assert_eq!(read, is_valid.then_some(progress), "{previous_epoch:?}");
        }
    }

    #[test]
    fn damaged_progress_is_void() {
        let text = unfinished(false).text(9);
        assert!((0..text.len()).all(|len| UpgradeProgress::parse(&text[..len], None).is_none()));
        assert_eq!(UpgradeProgress::parse(&text.replace("\n- 1 ", "\n- 3 "), None), None);
    }
}
