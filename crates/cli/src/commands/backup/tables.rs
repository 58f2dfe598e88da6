//! The tables of `drave backup`.

use crate::terminal::local_time::local_text;
use crate::terminal::output::{OutputFormat, Table};
use crate::terminal::screen::Screen;
use common::problems::abridged;
use common::seam::Clock;
use serde_json::{Value, json};
use transport::wire::backup::{BackupReport, BackupSummary};

pub(super) fn backup_name(backup: &BackupSummary) -> String {
    format!("backup {} of {}", backup.details.number, local_text(backup.time))
}

/// Only JSON has all names.
fn topic_cell(names: &[String], screen: &Screen) -> Value {
    match screen {
        Screen::Terminal(Some(OutputFormat::Json)) => json!(names),
        _ if names.is_empty() => Value::Null,
        _ => abridged(names).into(),
    }
}

pub(super) fn backup_table(report: &BackupReport, screen: &Screen) -> Table {
    let columns = &[
        "store_id",
        "cluster_id",
        "this_cluster",
        "time",
        "topics",
        "groups",
        "complete",
        "one_instant",
        "number",
        "uncovered_topics",
    ];
    let mut table = Table::with_remarks(columns, 2);
    for backup in &report.backups {
        table.push([
            backup.store_id.clone().into(),
            backup.cluster_id.clone().into(),
            backup.is_own.into(),
            local_text(backup.time).into(),
            backup.topics.into(),
            backup.groups.into(),
            backup.is_complete.into(),
            backup.details.has_instant.into(),
            backup.details.number.into(),
            topic_cell(&backup.details.uncovered_topics, screen),
        ]);
    }
    table
}

/// The report has the latest backup first.
pub(super) fn restore_points(report: &BackupReport, screen: &Screen) -> Table {
    let columns = &[
        "number",
        "store_id",
        "this_cluster",
        "time",
        "size_bytes",
        "pinned",
        "verified",
        "expires",
        "complete",
        "one_instant",
        "uncovered_topics",
        "erased_topics",
    ];
    let mut table = Table::with_remarks(columns, 2);
    for backup in &report.backups {
        let details = &backup.details;
        table.push([
            details.number.into(),
            backup.store_id.clone().into(),
            backup.is_own.into(),
            local_text(backup.time).into(),
            details.bytes.into(),
            details.is_pinned.into(),
            details.verified_at.map(local_text).into(),
            details.expires_at.map(local_text).into(),
            backup.is_complete.into(),
            details.has_instant.into(),
            topic_cell(&details.uncovered_topics, screen),
            topic_cell(&details.erased_topics, screen),
        ]);
    }
    table.add_fact("latest", latest_figures(report).unwrap_or_default());
    table
}

/// For the console: the last complete backup of this cluster, and the last verification of any.
fn latest_figures(report: &BackupReport) -> Option<Value> {
    let own = || report.backups.iter().filter(|backup| backup.is_own);
    let latest = own().find(|backup| backup.is_complete)?;
    let details = &latest.details;
    let verified = own().filter_map(|backup| backup.details.verified_at).max();
    let age = |time: i64| Clock::wall().unix_ms().saturating_sub(time).max(0);
    Some(json!({
        "ageMs": age(latest.time),
        "verifiedAgeMs": verified.map(age),
        "topics": latest.topics,
        "uncovered": details.uncovered_topics.len(),
        "bytes": details.bytes,
        "backupOnlyBytes": details.backup_only_bytes,
    }))
}

pub(super) fn verified_table(report: &BackupReport) -> Table {
    let mut table = Table::new(&["topic", "partitions", "objects", "size_bytes", "faults"]);
    report.backups.iter().for_each(|backup| table.add_heading(backup_name(backup)));
    for row in &report.verified {
        table.push([
            row.topic.clone().into(),
            row.partitions.into(),
            row.objects.into(),
            row.bytes.into(),
            row.faults.into(),
        ]);
    }
    table
}

pub(super) fn partition_table(report: &BackupReport) -> Table {
    let mut table = Table::new(&[
        "topic",
        "partition",
        "start_offset",
        "end_offset",
        "size_bytes",
        "complete_until",
        "last_record",
    ]);
    for backup in &report.backups {
        table.add_heading(backup_name(backup));
    }
    for row in &report.partitions {
        table.push([
            row.topic.clone().into(),
            row.partition.into(),
            row.offsets.start.into(),
            row.offsets.end.into(),
            row.bytes.into(),
            row.complete_until.map(local_text).into(),
            row.last_record.map(local_text).into(),
        ]);
    }
    table
}
