//! `drave backup take-over`.

use super::run_job;
use crate::terminal::error::CommandError;
use crate::terminal::output::visible;
use crate::terminal::screen::Screen;
use clap::Args;
use client::ClusterClient;
use transport::wire::backup::BackupOperation;

const QUESTION: &str = "The cluster from whose disks this one was copied will stop its uploads and backups, and can lose \
                        its records in the object store. Take over the store?";

#[derive(Clone, Debug, Args)]
pub(super) struct TakeOverArgs {
    /// Does not ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

impl TakeOverArgs {
    pub(super) async fn take_over(
        self,
        cluster: &mut ClusterClient,
        screen: &mut Screen,
    ) -> Result<(), CommandError> {
        screen.need_terminal()?;
        screen.confirm(QUESTION, self.yes)?;
        screen.on_interrupt("the takeover continues; follow it with `drave status`");
        let report = run_job(cluster, screen, BackupOperation::TakeOver).await?;
        if let Some(error) = &report.error {
            return Err(CommandError::Refused(visible(error)));
        }
        report.warnings.iter().try_for_each(|warning| screen.warn(visible(warning)))?;
        Ok(screen.tell("this cluster writes to the object store".into())?)
    }
}
