//! Tells the user of a failed `produce` which lines are stored, which are not, and which may be.

use common::types::counted;
use std::collections::BTreeMap;

/// A record of the input. A tombstone can have the same mark in several partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LineMark {
    /// The number of records before it. Blank lines can have none.
    pub ordinal: u64,
    pub line: u64,
}

#[derive(Debug, Default)]
pub(super) struct WrittenLines {
    /// The last record that the writer has got.
    last: Option<LineMark>,
    highest_written: u64,
}

impl WrittenLines {
    pub fn next_mark(&mut self, line: u64) -> LineMark {
        *self.last.insert(LineMark { ordinal: self.last.map_or(0, |last| last.ordinal + 1), line })
    }

    pub fn note_written(&mut self, batch: &[LineMark]) {
        self.highest_written = self.highest_written.max(batch.last().map_or(0, |last| last.line));
    }

    /// `unwritten` has the records that are not acknowledged, and whether each may be stored nevertheless.
    pub fn advice(&self, unwritten: impl Iterator<Item = (LineMark, bool)>) -> String {
        let mut missing = BTreeMap::<LineMark, bool>::new();
        unwritten.for_each(|(mark, is_in_doubt)| *missing.entry(mark).or_default() |= is_in_doubt);
        let end = self.last.map(|last| LineMark { ordinal: last.ordinal + 1, line: last.line + 1 });
        let written = end.map_or(0, |end| end.ordinal) - missing.len() as u64;
        let mut text = format!("records written: {written}");
        let Some(gap) = missing.keys().next().copied().or(end) else { return text };
        if gap.ordinal > 0 {
            text += &format!("; continue at line {0} (tail -n +{0})", gap.line);
        }
        if written > gap.ordinal {
            let (lines, last) = (counted(written - gap.ordinal, "later line"), self.highest_written);
            text +=
                &format!("; {lines}, up to line {last}, went to other partitions and would be duplicated");
        }
        missing.retain(|_, is_in_doubt| *is_in_doubt);
        if let Some(((first, _), (last, _))) = missing.first_key_value().zip(missing.last_key_value()) {
            let lines = match missing.len() {
                1 => format!("line {} was", first.line),
                count => format!("{count} lines from line {} to {} were", first.line, last.line),
            };
            text += &format!("; {lines} not acknowledged, but may have been written too");
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each character is a line: written, not written, in doubt, or blank.
    fn advice(lines: &str) -> String {
        let (mut written, mut unwritten) = (WrittenLines::default(), vec![]);
        for (state, line) in lines.chars().zip(1..).filter(|(state, _)| *state != ' ') {
            let mark = written.next_mark(line);
            match state {
                '+' => written.note_written(&[mark]),
                _ => unwritten.push((mark, state == '?')),
            }
        }
        written.advice(unwritten.into_iter())
    }

    #[test]
    fn the_advice_separates_stored_missing_and_doubtful_lines() {
        assert_eq!(advice(""), "records written: 0");
        assert_eq!(advice("--"), "records written: 0");
        assert_eq!(advice("+ +"), "records written: 2; continue at line 4 (tail -n +4)");
        assert_eq!(
            advice("+ -+?+?-"),
            "records written: 3; continue at line 3 (tail -n +3); 2 later lines, up to line 6, went to other partitions \
             and would be duplicated; 2 lines from line 5 to 7 were not acknowledged, but may have been written too"
        );
        assert_eq!(
            advice("?"),
            "records written: 0; line 1 was not acknowledged, but may have been written too"
        );
    }
}
