//! The results in which Apache Kafka is better than Drave.

use super::compare::{Rounds, is_latency};
use crate::record::Record;
use crate::work::{Bed, DRAVE, KAFKA, TUNED_KAFKA, Work};

/// Columns that describe the conditions of a round, and have no better or worse.
const CONDITIONS: &[&str] = &["round trip ms", "status names disk", "controller killed"];

/// A list item for each workload with such results. It links to the figures in `page` instead of repeating them.
pub fn list(record: &Record, beds: &[Bed], page: &str) -> String {
    let item = |work: &Work| {
        let rounds = Rounds::of(record, work.id);
        let named = |column: &&str| match [KAFKA, TUNED_KAFKA].map(|kafka| leads(&rounds, kafka, column)) {
            [true, _] => Some((*column).to_owned()),
            [false, true] => Some(format!("{column} (when tuned)")),
            [false, false] => None,
        };
        let columns: Vec<String> = work.columns.iter().filter_map(named).collect();
        let link = format!("[{}]({page}#{})", work.title, anchor(work.title));
        (!columns.is_empty()).then(|| format!("- {link}: {}\n", columns.join(", ")))
    };
    beds.iter().flat_map(|bed| bed.works).filter_map(item).collect()
}

/// A lower latency is no lead if Kafka served a lower rate.
fn leads(rounds: &Rounds<'_>, kafka: &str, column: &str) -> bool {
    if CONDITIONS.contains(&column) || is_latency(column) && rounds.load_of(kafka).is_lt() {
        return false;
    }
    let Some(kafka) = rounds.figure(kafka, column) else { return false };
    let Some(drave) = rounds.figure(DRAVE, column) else { return rounds.failed(DRAVE).is_some() };
    if higher_is_better(column) { kafka.median > drave.median } else { kafka.median < drave.median }
}

/// Rates, and their ratios to what the hardware allows. The other columns are costs, delays and failures.
fn higher_is_better(column: &str) -> bool {
    ["/s", "per CPU s", "÷ volume", "÷ raw disk", "÷ raw fsync rate"].iter().any(|end| column.ends_with(end))
}

/// The anchor of a Markdown heading.
fn anchor(heading: &str) -> String {
    let is_kept = |letter: &char| letter.is_alphanumeric() || matches!(letter, ' ' | '-' | '_');
    heading.to_lowercase().chars().filter(is_kept).collect::<String>().replace(' ', "-")
}
