//! The lines about backups in the output of other commands.

use crate::terminal::local_time::local_text;
use common::problems::{abridged, coverage_warning};
use common::seam::Clock;
use config::has_internal_name;
use serde_json::{Value, json};
use transport::wire::backup::BackupOverview;

pub fn status_lines(overview: &BackupOverview) -> Vec<String> {
    let [complete, verified] =
        [overview.last_complete, overview.verified_at].map(|time| time.map_or("none".to_owned(), local_text));
    let mut lines = vec![format!("last complete backup: {complete}; last verification: {verified}")];
    lines.extend(coverage_warning(&overview.uncovered_topics));
    if overview.hidden_topics > 0 {
        lines.push(format!(
            "backups lack the records of topics that you may not describe: {}",
            overview.hidden_topics
        ));
    }
    lines
}

/// The same for the overview of the console.
pub fn status_figures(overview: &BackupOverview) -> Value {
    json!({
        "ageMs": overview.last_complete.map(|time| Clock::wall().unix_ms().saturating_sub(time).max(0)),
        "uncovered": overview.uncovered_topics.len() + overview.hidden_topics,
    })
}

/// The effect that the deletion of these topics has on backups.
pub fn deletion_note(overview: &BackupOverview, topics: &[String], is_permanent: bool) -> Option<String> {
    let mut covered = topics.to_vec();
    covered.retain(|name| !has_internal_name(name) && !overview.uncovered_topics.contains(name));
    if covered.is_empty() || !overview.keeps_deleted_records {
        return None;
    }
    let names = abridged(&covered);
    Some(if is_permanent {
        format!("warning: --now also erases the records of {names} from all backups")
    } else {
        format!(
            "backed-up records of {names} remain until their backups expire; `drave backup erase --topic <topic>` \
             removes them earlier"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn without_cache() -> BackupOverview {
        BackupOverview {
            keeps_deleted_records: true,
            uncovered_topics: vec!["cache".into()],
            ..BackupOverview::default()
        }
    }

    #[test]
    fn the_status_names_uncovered_topics_and_counts_the_hidden_ones() {
        let lines = status_lines(&BackupOverview { hidden_topics: 2, ..without_cache() });
        assert!(lines[1].contains("drave topic set cache remote.storage.enable=true"), "{lines:?}");
        assert!(lines[2].ends_with("may not describe: 2"), "{lines:?}");
    }

    #[test]
    fn a_deletion_promises_only_the_records_that_backups_keep() {
        let topics = ["cache", "orders"].map(String::from);
        assert!(deletion_note(&without_cache(), &topics, false).unwrap().contains("of orders remain"));
        assert!(
            deletion_note(&without_cache(), &topics, true).unwrap().contains("erases the records of orders")
        );
        assert_eq!(deletion_note(&without_cache(), &topics[..1], false), None);
        assert_eq!(deletion_note(&BackupOverview::default(), &topics, false), None);
    }
}
