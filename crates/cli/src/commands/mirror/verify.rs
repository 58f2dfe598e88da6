//! `drave mirror verify`

use super::differences::DifferenceStatus;
use super::{MirrorCommand, check_errors, differences};
use crate::operations::outages::retry_outages;
use crate::terminal::error::CommandError;
use crate::terminal::output::stdout;
use crate::terminal::progress::Progress;
use common::mirror::*;
use common::types::Offset;

impl MirrorCommand<'_> {
    pub(super) async fn verify(&mut self, is_deep: bool) -> Result<(), CommandError> {
        if is_deep {
            self.screen.need_terminal()?;
        }
        let mut report = self.ask(&MirrorRequest::Verify(self.name.clone())).await?;
        if is_deep && report.errors.is_empty() {
            self.compare_records(&mut report).await?;
        }
        // The mirror removes lag by itself, so a person sees only its count.
        let is_abridged = self.screen.may_abridge(stdout());
        let mut listed = report.differences.clone();
        listed.retain(|it| !(is_abridged && DifferenceStatus::Lag.includes(it)));
        if !listed.is_empty() {
            let (table, rest) = differences::table(&listed, is_abridged);
            self.screen.show(table)?;
            self.tell_all(rest.as_slice())?;
        }
        self.tell_all(&[differences::ages(&report), report.notes.clone()].concat())?;
        self.screen
            .tell("broker settings are neither mirrored nor compared; see drave mirror check".into())?;
        check_errors(&report)?;
        let (name, mut counts) = (&self.name, differences::counts(&report.differences));
        match report.missing_records {
            Some(1) => counts += "; 1 record has not arrived",
            Some(missing @ 2..) => counts += &format!("; {missing} records have not arrived"),
            _ => {}
        }
        if report.differences.iter().any(MirrorDifference::fails_verification) {
            self.screen.incomplete(format!("mirror {name} differs from its source ({counts})"))
        } else {
            let scope = if is_deep { "including the records" } else { "without comparing the records" };
            Ok(self.screen.tell(format!("mirror {name} has no mismatch, {scope} ({counts})"))?)
        }
    }

    /// Adds the differences between the records, and an error for each partition that was not compared to its end.
    async fn compare_records(&mut self, report: &mut MirrorReport) -> Result<(), CommandError> {
        let topics = std::mem::take(&mut report.topics);
        let total: i32 = topics.iter().map(|topic| topic.partition_count).sum();
        let mut progress = Progress::without_hint();
        for (done, (topic, partition, log)) in topics.iter().flat_map(super::tables::each).enumerate() {
            let place = format!("{}-{partition}", topic.name);
            // Records that arrive meanwhile must not prolong the comparison. The broker waits for a missing leader.
            let offsets = log.map_or(0..Offset::MAX, |log| log.start..log.end);
            let mut next = Some(offsets.start);
            while let Some(offset) = next.filter(|offset| *offset < offsets.end) {
                let (nth, end) = (done + 1, log.map_or(String::new(), |log| format!(" of {}", log.end)));
                progress.show_line(&format!("partition {nth} of {total}: {place}, offset {offset}{end}"))?;
                let from = RecordPosition { topic: topic.name.clone(), partition, offset };
                next = self.compare_part(from, report).await?;
            }
        }
        report.differences.sort();
        report.differences.dedup();
        Ok(progress.end()?)
    }

    /// Returns the offset at which the comparison continues.
    async fn compare_part(
        &mut self,
        from: RecordPosition,
        report: &mut MirrorReport,
    ) -> Result<Option<Offset>, CommandError> {
        let request = MirrorRequest::CompareRecords { name: self.name.clone(), from: from.clone() };
        let mut part = retry_outages(async || self.cluster.mirror(&request).await).await?;
        let RecordPosition { topic, partition, offset } = from;
        if part.errors.is_empty() && part.next_offset.is_some_and(|next| next <= offset) {
            part.errors.push("the comparison made no progress; repeat the command".into());
        }
        let failed = |why| format!("{topic}-{partition} was not compared from offset {offset} on: {why}");
        report.errors.extend(part.errors.iter().map(failed));
        report.differences.extend(part.differences);
        Ok(part.next_offset.filter(|_| part.errors.is_empty()))
    }
}
