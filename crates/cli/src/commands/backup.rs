//! `drave backup`. A broker does the work, so the command needs no access to the object store.

mod take_over;

use crate::operations::target::ClusterArgs;
use crate::terminal::error::CommandError;
use crate::terminal::local_time::local_text;
use crate::terminal::output::{Table, visible};
use crate::terminal::progress::Progress;
use crate::terminal::screen::Screen;
use crate::terminal::setting::setting;
use clap::{Args, Subcommand};
use client::ClusterClient;
use common::types::ErrorCode;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use transport::wire::backup::{BackupOperation, BackupReport, BackupRequest, RestoreOptions};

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
    List,
    /// Backs up the cluster now, including the newest records of tiered topics
    Create,
    /// Restores a whole backup into an empty cluster, or one topic into any cluster
    Restore(RestoreArgs),
    /// Lets a cluster that was started from copied disks write to the object store, in place of the original
    TakeOver(take_over::TakeOverArgs),
}

#[derive(Clone, Debug, Args)]
struct RestoreArgs {
    /// The cluster whose backup is restored, as `drave backup list` shows it. Required if there are several
    #[arg(long, value_name = "store id", allow_hyphen_values = true)]
    from: Option<String>,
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

    pub async fn perform(self, cluster: &mut ClusterClient, screen: &mut Screen) -> Result<(), CommandError> {
        let (operation, failed) = match self.action {
            BackupAction::List => (BackupOperation::List, "some backups cannot be read"),
            BackupAction::Create => {
                screen.announce("Back up the cluster now?")?;
                (BackupOperation::Create, "the backup is incomplete")
            }
            BackupAction::TakeOver(args) => return args.take_over(cluster, screen).await,
            BackupAction::Restore(args) => return args.restore(cluster, screen).await,
        };
        let report = run_job(cluster, screen, operation.clone()).await?;
        let mut table = backup_table(&report);
        if let (Screen::Page(_), BackupOperation::List) = (&screen, operation) {
            let notes = report.error.into_iter().chain(report.failures).chain(report.warnings);
            notes.for_each(|note| table.add_heading(note));
            return Ok(screen.show(table)?);
        }
        show(screen, &report, table)?;
        check(&report, failed)
    }
}

impl RestoreArgs {
    async fn restore(self, cluster: &mut ClusterClient, screen: &mut Screen) -> Result<(), CommandError> {
        screen.need_terminal()?;
        let RestoreArgs { from, topic, new_name, replicas, configs, without_credentials, dry_run, yes } =
            self;
        let mut options = RestoreOptions {
            from,
            topic,
            new_name,
            replicas,
            configs,
            omits_credentials: without_credentials,
            is_dry_run: true,
            ..RestoreOptions::default()
        };
        let plan = run_job(cluster, screen, BackupOperation::Restore(options.clone())).await?;
        let mut warned = BTreeSet::new();
        if yes && !dry_run {
            // Errors are left to the restore itself, which may be running already.
            plan.warnings.iter().try_for_each(|line| screen.warn(visible(line)))?;
            warned.extend(plan.warnings);
        } else {
            show(screen, &plan, partition_table(&plan))?;
            if dry_run || plan.partitions.is_empty() {
                check(&plan, "the backup cannot be restored completely")?;
            }
            if dry_run {
                return Ok(());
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
        report.warnings.retain(|line| !warned.contains(line));
        show(screen, &report, partition_table(&report))?;
        check(&report, "the restore is incomplete; fix the causes, and repeat the command to continue")?;
        for backup in &report.backups {
            screen.tell(format!(
                "restored the backup that cluster {} took at {}",
                backup.store_id,
                local_text(backup.time)
            ))?;
        }
        Ok(())
    }
}

/// The broker that takes the periodic backups. In release 0.4.0, it is always the one with the lowest id.
async fn find_broker(cluster: &mut ClusterClient) -> i32 {
    let lowest = cluster.brokers.keys().copied().min().unwrap_or_default();
    let found =
        cluster.backup_report(lowest, &BackupRequest::FindBroker).await.ok().and_then(|report| report.broker);
    found.filter(|id| cluster.brokers.contains_key(id)).unwrap_or(lowest)
}

async fn run_job(
    cluster: &mut ClusterClient,
    screen: &Screen,
    operation: BackupOperation,
) -> Result<BackupReport, CommandError> {
    let node = find_broker(cluster).await;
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
    Ok(report)
}

fn show(screen: &mut Screen, report: &BackupReport, table: Table) -> Result<(), CommandError> {
    if let Some(error) = &report.error {
        return Err(CommandError::Refused(visible(error)));
    }
    screen.show(table)?;
    Ok(report.warnings.iter().chain(&report.failures).try_for_each(|line| screen.warn(visible(line)))?)
}

fn check(report: &BackupReport, failed: &str) -> Result<(), CommandError> {
    if report.failures.is_empty() { Ok(()) } else { Err(CommandError::Refused(failed.into())) }
}

fn backup_table(report: &BackupReport) -> Table {
    let mut table =
        Table::new(&["store_id", "cluster_id", "this_cluster", "time", "topics", "groups", "complete"]);
    let mut backups = report.backups.clone();
    backups.sort_by_key(|backup| Reverse(backup.time));
    for backup in backups {
        table.push([
            backup.store_id.into(),
            backup.cluster_id.into(),
            backup.is_own.into(),
            local_text(backup.time).into(),
            backup.topics.into(),
            backup.groups.into(),
            backup.is_complete.into(),
        ]);
    }
    table
}

fn partition_table(report: &BackupReport) -> Table {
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
        table.add_heading(format!("backup of {}, taken at {}", backup.store_id, local_text(backup.time)));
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
