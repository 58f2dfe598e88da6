//! Reads the records of one partition in small parts, so that large records and long logs cost little.

use super::COUNT;
use super::rows::{ReadOrder, RecordRow, RowReader};
use crate::console::error::ConsoleError;
use client::{ClusterClient, NamedPartition};
use common::types::Offset;
use tokio::time::Instant;

/// The log of a partition, up to its high watermark.
pub struct PartitionScan {
    pub place: NamedPartition,
    pub leader: i32,
    pub start: Offset,
    pub end: Offset,
    /// The search began here, and continues at `position`: below these offsets, or from them on.
    pub begun: Offset,
    pub position: Offset,
}

impl PartitionScan {
    /// The number of offsets that are left to scan.
    pub fn remaining(&self, order: ReadOrder) -> Offset {
        match order {
            ReadOrder::NewestFirst => self.position - self.start,
            ReadOrder::OldestFirst => (self.end - self.position).max(0),
        }
    }

    /// Reads up to [`COUNT`] records, and advances at least once. `rows` and the position match at every `await` and
    /// after an error.
    pub async fn read(
        &mut self,
        cluster: &mut ClusterClient,
        reader: &RowReader<'_>,
        rows: &mut Vec<RecordRow>,
        until: Instant,
    ) -> Result<(), ConsoleError> {
        let mut window = COUNT as Offset;
        while self.remaining(reader.order) > 0
            && rows.len() < COUNT
            && (self.position == self.begun || Instant::now() < until)
        {
            let range = match reader.order {
                ReadOrder::NewestFirst => (self.position - window).max(self.start)..self.position,
                ReadOrder::OldestFirst => self.position..self.end,
            };
            let mut batches = cluster.fetch_marked(self.leader, &self.place, range.start).await?;
            let reached =
                batches.last().map_or(range.end, |(last, _)| last.header.next_offset().min(range.end));
            batches.retain(|(batch, _)| batch.header.base_offset < range.end);
            if reader.order == ReadOrder::NewestFirst {
                if reached < range.end {
                    // A single batch always fits.
                    window = (reached - range.start).min(window / 2).max(1);
                    continue;
                }
                window = window.saturating_add(window / 4 + 1);
                batches.reverse();
            }
            for (batch, state) in &batches {
                reader.learn_schemas(cluster, batch, &range).await;
                rows.extend(reader.read(batch, *state, &range, COUNT - rows.len())?);
                let last = rows.get(COUNT - 1).map(|row| row.offset);
                self.position = match reader.order {
                    ReadOrder::NewestFirst => last.unwrap_or(batch.header.base_offset),
                    ReadOrder::OldestFirst => {
                        last.unwrap_or(batch.header.last_offset()).min(range.end - 1) + 1
                    }
                }
                .max(range.start);
                if last.is_some() {
                    return Ok(());
                }
            }
            self.position = if reader.order == ReadOrder::NewestFirst { range.start } else { reached };
        }
        Ok(())
    }
}
