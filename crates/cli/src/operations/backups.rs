//! The lines about backups in the output of other commands.

use crate::terminal::duration::duration_text;
use crate::terminal::local_time::local_text;
use client::{ClusterClient, ConfigOwner};
use common::problems::{abridged, coverage_note};
use common::seam::Clock;
use config::{BACKUP_RETENTION, is_coordinator_topic};
use serde_json::{Value, json};
use transport::wire::backup::{BackupOverview, VERSIONS_REMAIN};

const DAY_MS: u64 = 86_400_000;

pub(crate) fn status_lines(overview: &BackupOverview) -> Vec<String> {
    let [complete, verified] =
        [overview.last_complete, overview.verified_at].map(|time| time.map_or("none".to_owned(), local_text));
    let mut lines = vec![format!("last complete backup: {complete}; last verification: {verified}")];
    lines.extend(coverage_note(&overview.uncovered_topics, overview.covers_all_topics));
    if overview.hidden_topics > 0 {
        lines.push(format!(
            "backups lack the records of topics that you may not describe: {}",
            overview.hidden_topics
        ));
    }
    lines
}

/// The warning for a change that shortens the retention of backups.
pub(crate) async fn shortened_retention(
    cluster: &mut ClusterClient,
    values: &[(String, String)],
    reset: &[String],
) -> Option<String> {
    let new = values.iter().find(|(key, _)| key == BACKUP_RETENTION).map(|(_, value)| value.as_str());
    let new = new.or(reset.iter().any(|key| key == BACKUP_RETENTION).then_some("-2"))?;
    let overview = cluster.backup_overview().await.filter(|it| it.last_complete.is_some())?;
    let node = cluster.brokers.keys().next()?.to_string();
    let (_, configs) = cluster.configs(ConfigOwner::Node, &[node]).await.ok()?.pop()?;
    let old = configs.into_iter().find(|config| config.name == BACKUP_RETENTION)?.value?;
    // The retention of hourly backups, and that of daily and manual ones.
    let limits = |value: &str| match value.trim().parse::<i64>().ok()? {
        -1 => Some([u64::MAX; 2]),
        ms @ 0.. => Some([ms.unsigned_abs(); 2]),
        _ if overview.covers_all_topics => Some([DAY_MS, 7 * DAY_MS]),
        _ => Some([if overview.keeps_deleted_records { DAY_MS } else { 0 }; 2]),
    };
    let (limit, _) = limits(new)?.into_iter().zip(limits(&old)?).find(|(new, old)| new < old)?;
    Some(format!("backups older than {} will be deleted, apart from the latest", duration_text(limit)))
}

/// The status of the backups for the overview of the console.
pub(crate) fn status_figures(overview: &BackupOverview) -> Value {
    json!({
        "ageMs": overview.last_complete.map(|time| Clock::wall().unix_ms().saturating_sub(time).max(0)),
        "uncovered": overview.uncovered_topics.len() + overview.hidden_topics,
    })
}

/// The effect that the deletion of these topics has on backups.
pub(crate) fn deletion_note(
    overview: &BackupOverview,
    topics: &[String],
    is_permanent: bool,
) -> Option<String> {
    let mut covered = topics.to_vec();
    covered.retain(|name| !is_coordinator_topic(name) && !overview.uncovered_topics.contains(name));
    if covered.is_empty() || !overview.keeps_deleted_records {
        return None;
    }
    let names = abridged(&covered);
    Some(if is_permanent {
        let versions = if overview.is_versioned { format!("; {VERSIONS_REMAIN}") } else { String::new() };
        format!(
            "warning: --now also erases the records of {names} from all backups, if you may erase backups{versions}"
        )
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
        assert!(lines[1].contains("drave.backup.all.topics.enable=true"), "{lines:?}");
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
