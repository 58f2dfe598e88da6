//! `drave backup delete` and `drave backup erase`.

use super::tables::restore_points;
use super::{check, run_job, show};
use crate::operations::tables::table_warnings;
use crate::terminal::error::CommandError;
use crate::terminal::output::visible;
use crate::terminal::screen::Screen;
use clap::Args;
use client::ClusterClient;
use transport::wire::backup::{BackupOperation, EraseOptions};

#[derive(Clone, Debug, Args)]
pub(super) struct BackupDeleteArgs {
    /// The backup, as `drave backup list --all` shows it
    #[arg(required_unless_present = "from")]
    number: Option<u64>,
    /// Deletes all backups and tiered records of the stopped cluster with this store id
    #[arg(long, value_name = "store id", allow_hyphen_values = true, conflicts_with = "number")]
    from: Option<String>,
    #[command(flatten)]
    consent: ErasureConsent,
}

#[derive(Clone, Debug, Args)]
pub(super) struct BackupEraseArgs {
    /// The topic, which may be deleted already
    #[arg(long, value_name = "topic")]
    topic: String,
    /// Erases only the records before this offset, in each partition
    #[arg(long, value_name = "offset", value_parser = clap::value_parser!(i64).range(1..))]
    before: Option<i64>,
    #[command(flatten)]
    consent: ErasureConsent,
}

#[derive(Clone, Debug, Args)]
struct ErasureConsent {
    /// Shows the affected backups, without any change
    #[arg(long)]
    dry_run: bool,
    /// Does not ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

impl BackupDeleteArgs {
    pub(super) async fn delete(
        self,
        cluster: &mut ClusterClient,
        screen: &mut Screen,
    ) -> Result<(), CommandError> {
        let Some(backup) = self.number else {
            let store_id = self.from.unwrap_or_default();
            let operation =
                |is_dry_run| BackupOperation::DeleteCluster { store_id: store_id.clone(), is_dry_run };
            let all = format!("all backups and tiered records of cluster {}", visible(&store_id));
            return self
                .consent
                .perform(cluster, screen, operation, &format!("Delete {all}?"), format!("deleted {all}"))
                .await;
        };
        let operation = |is_dry_run| BackupOperation::Delete { backup, is_dry_run };
        let question = format!("Delete backup {backup}, and the records that only it keeps?");
        self.consent.perform(cluster, screen, operation, &question, format!("deleted backup {backup}")).await
    }
}

impl BackupEraseArgs {
    pub(super) async fn erase(
        self,
        cluster: &mut ClusterClient,
        screen: &mut Screen,
    ) -> Result<(), CommandError> {
        let BackupEraseArgs { topic, before, consent } = self;
        let range =
            before.map_or(String::new(), |offset| format!(" before offset {offset} of each partition"));
        let records = format!("the records of topic {}{range} from all backups", visible(&topic));
        table_warnings(cluster, std::slice::from_ref(&topic))
            .await
            .into_iter()
            .try_for_each(|it| screen.warn(it))?;
        let operation =
            |is_dry_run| BackupOperation::Erase(EraseOptions { topic: topic.clone(), before, is_dry_run });
        consent
            .perform(cluster, screen, operation, &format!("Erase {records}?"), format!("erased {records}"))
            .await
    }
}

impl ErasureConsent {
    /// The argument of `operation` is true for the plan.
    async fn perform(
        &self,
        cluster: &mut ClusterClient,
        screen: &mut Screen,
        operation: impl Fn(bool) -> BackupOperation,
        question: &str,
        done: String,
    ) -> Result<(), CommandError> {
        let plan = run_job(cluster, screen, operation(true)).await?;
        let table = restore_points(&plan, screen);
        show(screen, &plan, table)?;
        check(screen, &plan, "nothing was changed")?;
        if self.dry_run {
            return Ok(screen.end_plan()?);
        }
        screen.confirm(question, self.yes)?;
        screen.on_interrupt("the broker continues; check the result with `drave backup list --all`");
        let report = run_job(cluster, screen, operation(false)).await?;
        if let Some(error) = report.error.as_ref().or(report.failures.first()) {
            return Err(CommandError::Refused(visible(error)));
        }
        for line in report.warnings.iter().filter(|line| !plan.warnings.contains(line)) {
            screen.warn(visible(line))?;
        }
        Ok(screen.tell(done)?)
    }
}
