//! `drave backup`. A broker does the work, so the command needs no access to the object store.

mod erasure;
mod tables;
mod take_over;

use crate::operations::position::Position;
use crate::operations::target::ClusterArgs;
use crate::terminal::error::CommandError;
use crate::terminal::output::{Table, visible};
use crate::terminal::progress::Progress;
use crate::terminal::screen::Screen;
use crate::terminal::setting::setting;
use clap::{Args, Subcommand};
use client::ClusterClient;
use common::problems::{abridged, coverage_note};
use common::types::ErrorCode;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;
use tables::{backup_name, backup_table, partition_table, restore_points, verified_table};
use tokio::time::{Instant, sleep};
use transport::wire::backup::{
    BackupOperation, BackupReport, BackupRequest, BackupVerifyOptions, RestoreOptions,
};

const TIMES: &str = "a local time such as \"yesterday 14:00\", a time with a zone such as 2026-12-21T14:00Z, 2h for \
                     two hours ago, or @1700000000000 for a timestamp in ms";
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Shorter operations show no progress.
const QUIET_TIME: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, Args)]
pub struct BackupArgs {
    #[command(subcommand)]
    action: BackupAction,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Clone, Debug, Subcommand)]
enum BackupAction {
    /// Lists the latest backup of each cluster that has used the object store
    List {
        /// Lists all backups that can be restored, with their numbers
        #[arg(long)]
        all: bool,
        /// Lists only the cluster with this store id, or reads the store at this URL instead
        #[arg(long, value_name = "store id or URL", allow_hyphen_values = true)]
        from: Option<String>,
    },
    /// Backs up the cluster now
    Create,
    /// Restores a whole backup into an empty cluster, or one topic into any cluster
    Restore(RestoreArgs),
    /// Checks that the object store has all records of a backup. Exits with status 1 if it finds a fault
    Verify {
        /// The cluster whose backup is checked, as `drave backup list` shows it, or the URL of another store
        #[arg(long, value_name = "store id or URL", allow_hyphen_values = true)]
        from: Option<String>,
        /// The backup, as `drave backup list --all` shows it. Defaults to the latest
        #[arg(long, value_name = "number")]
        backup: Option<u64>,
        /// Checks every backup of the cluster
        #[arg(long, conflicts_with = "backup")]
        all: bool,
        /// Downloads and checks all records, not only the index of each object
        #[arg(long)]
        deep: bool,
    },
    /// Deletes a backup of this cluster, or the whole directory of a stopped cluster
    Delete(erasure::BackupDeleteArgs),
    /// Removes the records of a topic from all backups of this cluster
    Erase(erasure::BackupEraseArgs),
    /// Lets a cluster that was started from copied disks write to the object store, in place of the original
    TakeOver(take_over::TakeOverArgs),
}

#[derive(Clone, Debug, Args)]
struct RestoreArgs {
    /// The store id of the cluster, if several have backups; or the URL of a store, which is only read, such as
    /// s3://bucket/prefix or file:///directory. Append /STORE_ID if that store has several clusters
    #[arg(long, value_name = "store id or URL", allow_hyphen_values = true)]
    from: Option<String>,
    /// Restores exactly this backup from `drave backup list --all`, without later records
    #[arg(long, value_name = "number", conflicts_with_all = ["at", "live"])]
    backup: Option<u64>,
    /// Restores exactly the last backup up to this time, such as "yesterday 14:00", 2026-12-21T14:00Z or 2h
    #[arg(long, value_name = "time", value_parser = restore_time, conflicts_with = "live")]
    at: Option<i64>,
    /// Restores the records that the topics have in the object store now, instead of those of the backup
    #[arg(long)]
    live: bool,
    /// Restores what remains of partitions that lack backed-up records
    #[arg(long)]
    accept_loss: bool,
    /// Restores only this topic, and the progress of its groups
    #[arg(long, value_name = "topic")]
    topic: Option<String>,
    /// Restores the topic under another name, without groups
    #[arg(long = "as", value_name = "name", requires = "topic")]
    new_name: Option<String>,
    /// The replication factor. Defaults to that of each original topic
    #[arg(long, value_name = "count", value_parser = clap::value_parser!(i16).range(1..))]
    replicas: Option<i16>,
    /// Overrides a setting of each restored topic, such as retention.ms=-1
    #[arg(short, long = "config", value_name = "key=value", value_parser = setting)]
    configs: Vec<(String, String)>,
    /// Omits users and passwords, for example because the encryption key is lost
    #[arg(long, conflicts_with = "topic")]
    without_credentials: bool,
    /// Checks the backup and shows the plan, without any change
    #[arg(long)]
    dry_run: bool,
    /// Does not ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

impl BackupArgs {
    pub async fn run(self) -> Result<(), CommandError> {
        let mut cluster = self.cluster.connect_after_start().await?;
        let mut screen = Screen::Terminal(self.cluster.output);
        self.perform(&mut cluster, &mut screen).await
    }

    pub(crate) async fn perform(
        self,
        cluster: &mut ClusterClient,
        screen: &mut Screen,
    ) -> Result<(), CommandError> {
        match self.action {
            BackupAction::List { all, from } => list(cluster, screen, all, from).await,
            BackupAction::Create => {
                screen.announce("Back up the cluster now?")?;
                let report = run_job(cluster, screen, BackupOperation::Create).await?;
                let table = backup_table(&report, screen);
                show(screen, &report, table)?;
                let is_complete = report.backups.iter().any(|backup| backup.is_complete);
                check(
                    screen,
                    &report,
                    if is_complete { "the backup is not of one instant" } else { "the backup is incomplete" },
                )
            }
            BackupAction::Verify { from, backup, all, deep } => {
                verify(cluster, screen, BackupVerifyOptions { from, backup, is_deep: deep, is_all: all })
                    .await
            }
            BackupAction::Delete(args) => args.delete(cluster, screen).await,
            BackupAction::Erase(args) => args.erase(cluster, screen).await,
            BackupAction::TakeOver(args) => args.take_over(cluster, screen).await,
            BackupAction::Restore(args) => args.restore(cluster, screen).await,
        }
    }
}

async fn list(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    all: bool,
    from: Option<String>,
) -> Result<(), CommandError> {
    let operation = match from {
        Some(from) => BackupOperation::ListFrom { from, is_all: all },
        None if all => BackupOperation::ListAll,
        None => BackupOperation::List,
    };
    let report = run_job(cluster, screen, operation).await?;
    let mut table = if all { restore_points(&report, screen) } else { backup_table(&report, screen) };
    if matches!(screen, Screen::Page(_)) {
        let notes = report.error.into_iter().chain(report.failures).chain(report.warnings);
        notes.for_each(|note| table.add_heading(note));
        return Ok(screen.show(table)?);
    }
    show(screen, &report, table)?;
    check(screen, &report, "some backups cannot be read")
}

async fn verify(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    options: BackupVerifyOptions,
) -> Result<(), CommandError> {
    screen.announce("Compare the backup with the object store?")?;
    let scope = if options.is_deep { "" } else { "; --deep also reads the records" };
    let report = run_job(cluster, screen, BackupOperation::Verify(options)).await?;
    show(screen, &report, verified_table(&report))?;
    check(
        screen,
        &report,
        "the backup cannot be restored completely; take a new one with `drave backup create`",
    )?;
    for backup in &report.backups {
        screen.tell(format!("no faults found in {}{scope}", backup_name(backup)))?;
    }
    Ok(())
}

impl RestoreArgs {
    async fn restore(self, cluster: &mut ClusterClient, screen: &mut Screen) -> Result<(), CommandError> {
        screen.need_terminal()?;
        let (dry_run, yes) = (self.dry_run, self.yes);
        let mut options = RestoreOptions {
            from: self.from,
            topic: self.topic,
            new_name: self.new_name,
            replicas: self.replicas,
            configs: self.configs,
            omits_credentials: self.without_credentials,
            is_dry_run: true,
            backup: self.backup,
            at: self.at,
            is_live: self.live,
            accepts_loss: self.accept_loss,
            plan: None,
        };
        let plan = run_job(cluster, screen, BackupOperation::Restore(options.clone())).await?;
        options.plan = plan.plan.clone();
        if yes && !dry_run {
            // Errors are left to the restore itself, which may be running already.
            plan.warnings.iter().try_for_each(|line| screen.warn(visible(line)))?;
            screen.end_plan()?;
        } else {
            show(screen, &plan, partition_table(&plan))?;
            if dry_run || (plan.partitions.is_empty() && !self.accept_loss) {
                check(screen, &plan, "the backup cannot be restored completely")?;
            }
            if dry_run {
                return Ok(screen.end_plan()?);
            }
            screen.confirm("Restore this backup?", yes)?;
        }
        options.is_dry_run = false;
        let advice =
            "the restore continues while its broker runs; repeat the command to follow or complete it";
        screen.on_interrupt(advice);
        let report = run_job(cluster, screen, BackupOperation::Restore(options)).await;
        let mut report = report.map_err(|error| {
            if matches!(&error, CommandError::Client(cause) if cause.is_outage()) {
                error.with_advice(advice.to_owned())
            } else {
                error
            }
        })?;
        let warned = BTreeSet::from_iter(&plan.warnings);
        report.warnings.retain(|line| !warned.contains(line));
        show(screen, &report, partition_table(&report))?;
        let failed = if self.accept_loss {
            "the restore lacks the parts named above"
        } else {
            "the restore is incomplete; if you can fix the causes, repeat the command to continue"
        };
        check(screen, &report, failed)?;
        let scope = if self.live { "the current records of the topics in " } else { "" };
        for backup in &report.backups {
            screen.tell(format!("restored {scope}{}", backup_name(backup)))?;
        }
        Ok(())
    }
}

/// The broker that takes the periodic backups. Another one stands in for a broker that has crashed, but is not fenced
/// yet.
async fn find_broker(cluster: &mut ClusterClient) -> i32 {
    let ids = Vec::from_iter(cluster.brokers.keys().copied());
    for (nth, &asked) in ids.iter().enumerate() {
        match cluster.backup_report(asked, &BackupRequest::FindBroker).await {
            Err(error) if error.is_outage() => {}
            Ok(report) => return report.broker.filter(|id| ids[nth..].contains(id)).unwrap_or(asked),
            Err(_) => break,
        }
    }
    ids.first().copied().unwrap_or_default()
}

async fn run_job(
    cluster: &mut ClusterClient,
    screen: &Screen,
    operation: BackupOperation,
) -> Result<BackupReport, CommandError> {
    let node = find_broker(cluster).await;
    let shows_coverage = match &operation {
        BackupOperation::Restore(options) => options.topic.is_none(),
        BackupOperation::Delete { .. }
        | BackupOperation::DeleteCluster { .. }
        | BackupOperation::Erase(_) => false,
        _ => true,
    };
    let mut report = match cluster.backup_report(node, &BackupRequest::Start(operation)).await {
        Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => {
            return Err(CommandError::from(error)
                .with_advice("backups require the Alter permission on the cluster".into()));
        }
        started => started?,
    };
    let (begun, mut progress) = (Instant::now(), None);
    while !report.is_done {
        if matches!(screen, Screen::Terminal(_)) && begun.elapsed() > QUIET_TIME {
            progress.get_or_insert_with(Progress::without_hint).show_line(&visible(&report.progress))?;
        }
        sleep(POLL_INTERVAL).await;
        report = cluster.backup_report(node, &BackupRequest::Poll { job: report.job }).await?;
    }
    progress.map_or(Ok(()), Progress::end)?;
    report.backups.sort_by_key(|backup| Reverse(backup.time));
    if shows_coverage {
        add_coverage(&mut report);
    }
    Ok(report)
}

fn show(screen: &mut Screen, report: &BackupReport, table: Table) -> Result<(), CommandError> {
    if let Some(error) = &report.error {
        return Err(CommandError::Refused(visible(error)));
    }
    screen.show(table)?;
    Ok(report.warnings.iter().chain(&report.failures).try_for_each(|line| screen.warn(visible(line)))?)
}

fn check(screen: &Screen, report: &BackupReport, failed: &str) -> Result<(), CommandError> {
    match screen {
        _ if report.failures.is_empty() => Ok(()),
        Screen::Terminal(_) => Err(CommandError::Refused(failed.into())),
        // A page shows nothing but the error.
        Screen::Page(_) => Err(CommandError::Refused(format!("{failed}: {}", abridged(&report.failures)))),
    }
}

/// Adds the topics that the latest reported backup of each cluster lacks, unless the broker has done so.
fn add_coverage(report: &mut BackupReport) {
    let mut clusters = BTreeSet::new();
    for backup in report.backups.iter().filter(|backup| clusters.insert(backup.store_id.clone())) {
        let warning = coverage_note(&backup.details.uncovered_topics, backup.details.covers_all_topics);
        match warning {
            Some(line) if !backup.is_own => {
                report.warnings.push(format!("cluster {}: {line}", backup.store_id))
            }
            Some(line) if !report.warnings.contains(&line) => report.warnings.push(line),
            _ => {}
        }
    }
}

fn restore_time(text: &str) -> Result<i64, String> {
    match text.parse::<Position>().ok() {
        // Lists omit the milliseconds, and a listed time must select its own backup.
        Some(Position::Time(ms)) if !text.contains(['@', '.', ',']) => Ok(ms + 999),
        position => position.and_then(Position::time).ok_or_else(|| format!("expected {TIMES}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::terminal::local_time::local_text;
    use transport::wire::backup::{BackupDetails, BackupSummary};

    #[test]
    fn a_listed_time_selects_its_backup_and_a_number_is_no_time() {
        assert_eq!(restore_time(&local_text(1_700_000_000_250)), Ok(1_700_000_000_999));
        assert_eq!(restore_time("@1700000000000"), Ok(1_700_000_000_000));
        for text in ["1700000000000", "latest", "-10", ""] {
            assert!(restore_time(text).is_err(), "{text}");
        }
    }

    #[test]
    fn the_uncovered_topics_of_each_cluster_are_named_once() {
        let topics = vec!["cache".to_owned()];
        let backup = |id: &str| BackupSummary {
            store_id: id.into(),
            cluster_id: id.into(),
            is_own: id == "own",
            time: 0,
            topics: 1,
            groups: 0,
            is_complete: true,
            details: BackupDetails { uncovered_topics: topics.clone(), ..BackupDetails::default() },
        };
        let line = coverage_note(&topics, false).unwrap();
        let backups = ["own", "other", "other"].map(backup).to_vec();
        let mut report = BackupReport { backups, warnings: vec![line.clone()], ..BackupReport::default() };
        add_coverage(&mut report);
        assert_eq!(report.warnings, [line.clone(), format!("cluster other: {line}")]);
    }
}
