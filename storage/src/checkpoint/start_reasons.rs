//! `drave-log-start-reasons` in a log directory: why each log starts where it does. Kafka and earlier releases ignore
//! the file.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use uuid::Uuid;

use super::{CheckpointError, Lines, table};
use crate::disk::{Disk, replace_file};
use crate::kafka_uuid;

const NAME: &str = "drave-log-start-reasons";

/// A log start offset and the name of its reason, by topic id and partition.
pub type StartReasonRows = BTreeMap<(Uuid, i32), (i64, String)>;

/// A missing file has no rows.
pub fn read_start_reasons(disk: &dyn Disk, dir: &Path) -> Result<StartReasonRows, CheckpointError> {
    let mut rows = StartReasonRows::new();
    let Some(lines) = Lines::read(disk, &dir.join(NAME))? else { return Ok(rows) };
    for (line, row) in lines.rows()? {
        let [topic, partition, offset, reason] = lines.words(line, row)?;
        let topic = kafka_uuid::decode(topic).ok_or_else(|| lines.malformed(line, "topic id is invalid"))?;
        let partition = lines.natural(line, "partition", partition)?;
        rows.insert((topic, partition), (lines.natural(line, "offset", offset)?, reason.to_owned()));
    }
    Ok(rows)
}

/// Replaces the file.
pub fn write_start_reasons(disk: &dyn Disk, dir: &Path, rows: &StartReasonRows) -> io::Result<()> {
    let rows = rows.iter().map(|((topic, partition), (offset, reason))| {
        format!("{} {partition} {offset} {reason}", kafka_uuid::encode(*topic))
    });
    replace_file(disk, &dir.join(NAME), table(rows.collect()).as_bytes())
}
