//! The scrubber's progress file in a log directory: `BEGAN LAST_PASS [TOPIC_ID PARTITION OFFSET]`. Times are in
//! milliseconds since the epoch, or -1.

use common::types::{Offset, TopicPartition, Wall};
use std::io;
use storage::dirs::{DirHandle, read_text};
use storage::disk::replace_file;

const NAME: &str = "scrub-progress";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScrubProgress {
    /// The start of the latest pass.
    pub began: Wall,
    /// The end of the last pass that could read everything.
    pub last_pass: Option<Wall>,
    /// `None` if the latest pass has ended.
    pub next: Option<(TopicPartition, Offset)>,
}

impl ScrubProgress {
    /// `None` if the file is missing or unusable, which only costs a new pass. Blocks.
    pub fn read(dir: &DirHandle, now: Wall) -> Option<ScrubProgress> {
        let text = dir.run(|disk| Ok(read_text(disk, &dir.path().join(NAME)).ok().flatten())).ok()??;
        ScrubProgress::parse(&text, now)
    }

    /// Blocks.
    pub fn write(&self, dir: &DirHandle) -> io::Result<()> {
        dir.run(|disk| replace_file(disk, &dir.path().join(NAME), self.text().as_bytes()))
    }

    fn text(&self) -> String {
        let next = self.next.map(|(id, offset)| format!(" {} {} {offset}", id.topic, id.partition));
        format!(
            "{} {}{}\n",
            self.began.unix_ms(),
            self.last_pass.map_or(-1, Wall::unix_ms),
            next.unwrap_or_default()
        )
    }

    fn parse(text: &str, now: Wall) -> Option<ScrubProgress> {
        let words: Vec<&str> = text.strip_suffix('\n')?.split(' ').collect();
        // A time in the future would postpone the next pass at every restart.
        let time = |word: &str| {
            word.parse::<i64>().ok().filter(|ms| (0..=now.unix_ms()).contains(ms)).map(Wall::from_unix_ms)
        };
        let next = match words[..] {
            [_, _] => None,
            [_, _, topic, partition, offset] => {
                let id = TopicPartition { topic: topic.parse().ok()?, partition: partition.parse().ok()? };
                Some((id, offset.parse().ok()?))
            }
            _ => return None,
        };
        Some(ScrubProgress { began: time(words[0])?, last_pass: time(words[1]), next })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::types::Uuid;

    #[test]
    fn progress_is_kept_unless_it_is_cut_off_or_from_the_future() {
        let [earlier, began, now] = [10, 20, 30].map(Wall::from_unix_ms);
        let next = Some((TopicPartition { topic: Uuid::from_u128(7), partition: 3 }, 500));
        for (last_pass, next) in [(None, next), (Some(now), None)] {
            let progress = ScrubProgress { began, last_pass, next };
            let text = progress.text();
            assert_eq!(ScrubProgress::parse(&text, now), Some(progress));
            assert_eq!(ScrubProgress::parse(&text, earlier), None);
            assert!((0..text.len()).all(|len| ScrubProgress::parse(&text[..len], now).is_none()));
        }
    }
}
