//! Warnings for offset resets that aim beyond the end of a partition, and therefore skip its whole backlog.

use super::SeekTarget;
use crate::operations::position::Position;
use crate::terminal::local_time::local_text;
use client::NamedPartition;
use common::seam::Clock;
use std::collections::BTreeMap;

impl SeekTarget {
    /// A warning if the target is in the future, or beyond the new `offsets` to which it was resolved.
    pub(crate) fn overshoot(
        self,
        committed: &BTreeMap<NamedPartition, i64>,
        offsets: &BTreeMap<NamedPartition, i64>,
    ) -> Option<String> {
        match self {
            SeekTarget::To(Position::Time(ms)) if ms > Clock::wall().unix_ms() => Some(format!(
                "warning: {} is in the future, so this reset skips all records up to now; check the date and \
                 the time zone",
                local_text(ms)
            )),
            SeekTarget::To(Position::Offset(offset)) => beyond_end(offsets, |_| Some(offset)),
            SeekTarget::By(records @ 1..) => {
                beyond_end(offsets, |place| Some(committed.get(place)?.saturating_add(records)))
            }
            _ => None,
        }
    }
}

/// A warning if any of the new `offsets` is lower than the wanted one, because the partition ends there.
pub(crate) fn beyond_end(
    offsets: &BTreeMap<NamedPartition, i64>,
    wanted: impl Fn(&NamedPartition) -> Option<i64>,
) -> Option<String> {
    let mut clamped = offsets.iter().filter(|&(place, offset)| wanted(place) > Some(*offset));
    let ((topic, index), end) = clamped.next()?;
    let others = match clamped.count() {
        0 => String::new(),
        count => format!(" (other partitions affected: {count})"),
    };
    Some(format!(
        "warning: the requested offset is beyond the end offset {end} of {topic}-{index}, so this reset skips \
         to the end{others}"
    ))
}
