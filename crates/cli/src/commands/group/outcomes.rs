//! The account in `drave group show`: what has become of the records of a share group.

use crate::terminal::output::{Table, time_text};
use common::types::ShareOutcomes;
use serde_json::Value;

/// The last columns of the table. Kafka has no values for them.
pub(crate) const OUTCOME_COLUMNS: usize = 8;

const NAMES: [&str; OUTCOME_COLUMNS - 1] =
    ["accepted", "filtered", "dead-lettered", "dropped", "expired", "redriven", "skipped"];

fn counts(it: &ShareOutcomes) -> [i64; OUTCOME_COLUMNS - 1] {
    [it.accepted, it.filtered, it.dead_lettered, it.dropped, it.expired, it.redriven, it.skipped]
}

pub(crate) fn outcome_cells(outcomes: Option<ShareOutcomes>) -> [Value; OUTCOME_COLUMNS] {
    std::array::from_fn(|nth| match outcomes {
        Some(it) => counts(&it).get(nth).map_or_else(|| time_text(it.since).into(), |count| (*count).into()),
        None => Value::Null,
    })
}

/// Adds a line with the sums of all partitions.
pub(crate) fn add_outcomes(table: &mut Table, partitions: &[ShareOutcomes]) {
    let Some(since) = partitions.iter().map(|it| it.since).min().and_then(time_text) else { return };
    let sum = |nth: usize| partitions.iter().map(|it| counts(it)[nth]).fold(0, i64::saturating_add);
    let sums: Vec<_> = NAMES.iter().enumerate().map(|(nth, name)| format!("{} {name}", sum(nth))).collect();
    let line = format!("records since {since}: {}", sums.join(", "));
    table.add_fact("activity", vec![line.clone()].into());
    table.add_heading(line);
}
