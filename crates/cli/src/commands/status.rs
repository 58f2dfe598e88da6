//! `drave status`

mod delays;

use crate::operations::backups::{status_figures, status_lines};
use crate::operations::health::{StatusRow, conclusions, problems, report, survey, table};
use crate::operations::target::ClusterArgs;
use crate::terminal::duration::parse_duration;
use crate::terminal::error::CommandError;
use crate::terminal::output::{OutputFormat, stdout, tell, visible};
use crate::terminal::screen::Screen;
use clap::Args;
use client::ClusterClient;
use delays::delays;
use std::io::Write;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Args)]
pub struct StatusArgs {
    /// How long to wait for all problems to clear
    #[arg(long, value_name = "duration", default_value = "0s", value_parser = parse_duration)]
    wait: Duration,
    /// Shows each node's write latency, fsync latency and wait times, compared with the last hour
    #[arg(long, conflicts_with = "wait")]
    delays: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl StatusArgs {
    pub async fn run(self) -> Result<(), CommandError> {
        if self.delays {
            let mut screen = Screen::Terminal(self.cluster.output);
            return delays(&mut self.cluster.connect().await?, &mut screen).await;
        }
        let end = Instant::now() + self.wait;
        let (found, tiers) = loop {
            let found = self.find_problems().await;
            let is_healthy =
                matches!(&found, Ok((problems, _)) if problems.iter().all(StatusRow::is_warning));
            if is_healthy || Instant::now() >= end {
                break found?;
            }
            sleep(INTERVAL).await;
        };
        let is_report = OutputFormat::or_default(self.cluster.output) == OutputFormat::Table;
        let found = if is_report { conclusions(&found) } else { found };
        let errors = found.iter().filter(|problem| !problem.is_warning()).count();
        let notes = || tiers.iter().try_for_each(|line| tell(line));
        let printed = if is_report {
            let gap = if found.is_empty() || tiers.is_empty() { "" } else { "\n" };
            write!(stdout(), "{}{gap}", report(&found, stdout().width())).and_then(|()| notes())
        } else {
            notes().and_then(|()| table(&found).print(self.cluster.output))
        };
        // The problems decide the exit status, even if the output has failed.
        match errors {
            0 if is_report => Ok(printed?),
            0 if found.is_empty() => Ok(printed.and_then(|()| tell("no problems found"))?),
            0 => Ok(printed.and_then(|()| tell(&format!("warnings: {}", found.len())))?),
            _ if is_report && stdout().is_terminal() => Err(CommandError::Reported),
            count => Err(CommandError::Refused(format!("problems: {count}"))),
        }
    }

    /// The problems, or the delays, without a wait.
    pub(crate) async fn perform(
        self,
        cluster: &mut ClusterClient,
        screen: &mut Screen,
    ) -> Result<(), CommandError> {
        if self.delays {
            return delays(cluster, screen).await;
        }
        let mut second = cluster.fork();
        let (found, overview) = tokio::join!(problems(cluster), second.backup_overview());
        let mut table = table(&found?);
        table.add_fact("backups", overview.as_ref().map(status_figures).into());
        Ok(screen.show(table)?)
    }

    async fn find_problems(&self) -> Result<(Vec<StatusRow>, Vec<String>), CommandError> {
        let mut cluster = self.cluster.connect_promptly().await?;
        let mut second = cluster.fork();
        let (surveyed, overview) = tokio::join!(survey(&mut cluster), second.backup_overview());
        let (found, mut tiers) = surveyed?;
        if let Some(overview) = overview {
            tiers.extend(status_lines(&overview).iter().map(|line| visible(line)));
        }
        Ok((found, tiers))
    }
}
