//! Committed records that this broker has lost in a truncation, or from the object store after an unclean election.
//!
//! The log shows no trace of them afterwards. A file in the log directory keeps the latest loss of each partition, so
//! that it is still reported after a restart. Each line has the topic id, the partition, the first and the end offset,
//! and the time in milliseconds.

use common::types::{Offset, TopicPartition, Uuid, Wall};
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::Path;
use storage::dirs::DirHandle;
use storage::disk::{Disk, Open, replace_file};
use storage::kafka_uuid;
use storage::sync::Mutex;

const FILE: &str = "drave-data-loss";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataLoss {
    pub partition: TopicPartition,
    pub offsets: Range<Offset>,
    pub time: Wall,
}

#[derive(Debug, Default)]
pub struct DataLosses {
    /// By the id of the log directory.
    known: Mutex<BTreeMap<Uuid, Vec<DataLoss>>>,
    /// Separate from `known`, so that readers never wait for a disk.
    writing: Mutex<()>,
}

impl DataLosses {
    pub fn all(&self) -> Vec<DataLoss> {
        self.known.lock().values().flatten().cloned().collect()
    }

    /// Reads the losses of earlier runs. Blocks.
    pub fn load(&self, disk: &dyn Disk, dir: &DirHandle) {
        let path = dir.path().join(FILE);
        match read(disk, &path) {
            Ok(losses) => drop(self.known.lock().insert(dir.id(), losses)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => {
                tracing::error!(path = %path.display(), %error, "earlier data loss cannot be reported");
            }
        }
    }

    /// Blocks.
    pub(super) fn record(&self, dir: &DirHandle, loss: DataLoss) {
        let _one_writer = self.writing.lock();
        let text = add(self.known.lock().entry(dir.id()).or_default(), loss);
        let path = dir.path().join(FILE);
        if let Err(error) = dir.run(|disk| replace_file(disk, &path, text.as_bytes())) {
            tracing::error!(path = %path.display(), %error, "data loss is reported only until the next restart");
        }
    }
}

/// Returns the new content of the file.
fn add(losses: &mut Vec<DataLoss>, mut loss: DataLoss) -> String {
    if let Some(index) = losses.iter().position(|known| known.partition == loss.partition) {
        let earlier = losses.remove(index);
        // A follower truncates one leader epoch at a time.
        if earlier.offsets.start == loss.offsets.end {
            loss.offsets.end = earlier.offsets.end;
        }
    }
    losses.push(loss);
    losses.iter().map(line).collect()
}

fn line(DataLoss { partition, offsets, time }: &DataLoss) -> String {
    let topic = kafka_uuid::encode(partition.topic);
    format!("{topic} {} {} {} {}\n", partition.partition, offsets.start, offsets.end, time.unix_ms())
}

/// Later releases may add fields.
fn parse(line: &str) -> Option<DataLoss> {
    let mut fields = line.split(' ');
    let topic = kafka_uuid::decode(fields.next()?)?;
    let partition = TopicPartition { topic, partition: fields.next()?.parse().ok()? };
    let mut number = || fields.next()?.parse::<i64>().ok();
    Some(DataLoss { partition, offsets: number()?..number()?, time: Wall::from_unix_ms(number()?) })
}

fn read(disk: &dyn Disk, path: &Path) -> io::Result<Vec<DataLoss>> {
    let file = disk.open(path, Open::Read)?;
    let mut bytes = vec![0; file.len()? as usize];
    file.read_exact_at(&mut bytes, 0)?;
    let losses: Option<_> = String::from_utf8_lossy(&bytes).lines().map(parse).collect();
    losses.ok_or_else(|| io::Error::other("malformed line"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_steps_of_a_truncation_are_stored_as_one_loss() {
        let partition = TopicPartition { topic: Uuid::from_u128(7), partition: 3 };
        let loss = |offsets| DataLoss { partition, offsets, time: Wall::from_unix_ms(5) };
        let text = add(&mut vec![loss(20..30)], loss(10..20));
        assert_eq!(text.lines().map(parse).collect::<Vec<_>>(), [Some(loss(10..30))]);
    }
}
