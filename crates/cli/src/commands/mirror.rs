//! `drave mirror`

mod check;
mod differences;
mod options;
mod tables;
mod transitions;
mod verify;

use crate::operations::outages::retry_outages;
use crate::operations::target::ClusterArgs;
use crate::terminal::error::CommandError;
use crate::terminal::output::visible;
use crate::terminal::screen::Screen;
use clap::{Args, Subcommand};
use client::ClusterClient;
use common::mirror::*;
use options::{MirrorOptionArgs, MirrorSourceArgs};

#[derive(Clone, Debug, Args)]
pub struct MirrorArgs {
    #[command(subcommand)]
    action: MirrorAction,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Clone, Debug, Subcommand)]
enum MirrorAction {
    /// Examines a Kafka cluster before a move, and lists what would not work on Drave or is not mirrored
    Check(MirrorSourceArgs),
    /// Makes this cluster follow another one
    Create {
        /// The name of the mirror
        name: String,
        #[command(flatten)]
        source: MirrorSourceArgs,
        #[command(flatten)]
        options: MirrorOptionArgs,
        /// Takes over the topics from which the source was promoted, and discards the records that it lacks
        #[arg(long)]
        failback: bool,
        /// Skips the confirmation prompt
        #[arg(short, long)]
        yes: bool,
    },
    /// Lists the mirrors with their lag
    List,
    /// Shows the offsets and the lag of each partition, and why it has stopped
    Show {
        /// The name of the mirror
        name: String,
    },
    /// Lists the differences from the source, and exits with 1 for any beyond lag and warnings
    Verify {
        /// The name of the mirror
        name: String,
        /// Also reads all records of both clusters, and compares them
        #[arg(long)]
        deep: bool,
    },
    /// Changes the given options. Patterns replace the earlier ones, and apply to topics that are not mirrored yet
    Set {
        /// The name of the mirror
        name: String,
        #[command(flatten)]
        source: MirrorSourceArgs,
        #[command(flatten)]
        options: MirrorOptionArgs,
        /// Adds the patterns to the earlier ones
        #[arg(long)]
        add: bool,
        /// Skips the confirmation prompt
        #[arg(short, long)]
        yes: bool,
    },
    /// Stops copying. The topics stay read-only
    Pause {
        /// The name of the mirror
        name: String,
    },
    /// Continues after a pause, and undoes an interrupted promotion, failback or rejoin
    Resume {
        /// The name of the mirror
        name: String,
    },
    /// Completes a planned move: verifies that nothing is missing, and makes the topics writable
    Promote(TransitionArgs),
    /// Makes the topics writable without the source. Records that have not arrived are missing
    Failover(TransitionArgs),
    /// Ends a drill: discards what the target cluster received since the failover or promotion, and resumes mirroring
    Rejoin(TransitionArgs),
    /// Deletes a mirror and its credentials after the promotion. The topics stay
    Delete {
        /// The name of the mirror
        name: String,
    },
}

#[derive(Clone, Debug, Args)]
struct TransitionArgs {
    /// The name of the mirror
    name: String,
    /// Only the topics that match this regular expression; may be repeated
    #[arg(long, value_name = "pattern")]
    topic: Vec<String>,
    /// Skips the confirmation prompt
    #[arg(short, long)]
    yes: bool,
}

/// A command for one mirror.
struct MirrorCommand<'a> {
    cluster: &'a mut ClusterClient,
    screen: &'a mut Screen,
    name: String,
}

impl MirrorArgs {
    pub async fn run(self) -> Result<(), CommandError> {
        let mut screen = Screen::Terminal(self.cluster.output);
        if let MirrorAction::Check(source) = &self.action {
            return check::check(&source.require(&screen)?, &mut screen).await;
        }
        let mut cluster = self.cluster.connect().await?;
        self.perform(&mut cluster, &mut screen).await
    }

    pub(crate) async fn perform(
        self,
        cluster: &mut ClusterClient,
        screen: &mut Screen,
    ) -> Result<(), CommandError> {
        use MirrorAction::*;
        let name = match &self.action {
            Check(_) => return screen.need_terminal(),
            List => {
                return Ok(screen.show(tables::mirrors(&cluster.mirror(&MirrorRequest::Show(None)).await?))?);
            }
            Promote(args) | Failover(args) | Rejoin(args) => args.name.clone(),
            Create { name, .. }
            | Show { name }
            | Verify { name, .. }
            | Set { name, .. }
            | Pause { name }
            | Resume { name }
            | Delete { name } => name.clone(),
        };
        let mut command = MirrorCommand { cluster, screen, name };
        if let Create { source, options, failback, yes, .. } = self.action {
            let (source, options) =
                (source.require(command.screen)?, options.apply(MirrorOptions::default()));
            return command
                .create(MirrorCreation { source, options, is_failback: failback, confirmed: None }, yes)
                .await;
        }
        let present = command.options().await?;
        let (request, question) = match self.action {
            Verify { deep, .. } => return command.verify(deep).await,
            Promote(args) => return command.promote(args, false).await,
            Failover(args) => return command.promote(args, true).await,
            Rejoin(args) => return command.rejoin(args).await,
            Set { source, options, add, yes, .. } => {
                let options = if add { options.added_to(&present) } else { options };
                let source = source.read(command.screen)?;
                return command.set(source, &present, options.apply(present.clone()), yes).await;
            }
            Pause { .. } => (MirrorChangeRequest::Pause, "Stop copying until the mirror is resumed?"),
            Resume { .. } => (MirrorChangeRequest::Resume, "Continue copying?"),
            Delete { .. } => (MirrorChangeRequest::Delete, "Delete this mirror? Its topics stay."),
            _ => return command.show().await,
        };
        command.change(request, question).await
    }
}

impl MirrorCommand<'_> {
    /// Fails if neither the mirror nor a read-only topic of it exists.
    async fn options(&mut self) -> Result<MirrorOptions, CommandError> {
        let MirrorReport { mirrors, topics, .. } =
            retry_outages(async || self.cluster.mirror(&MirrorRequest::Describe).await).await?;
        let has_topics = topics.iter().any(|it| it.link.mirror == self.name && !it.link.state.is_writable());
        let options = mirrors.into_iter().find(|it| it.name == self.name).map(|it| it.options);
        let missing =
            || CommandError::NotFound(format!("mirror {} does not exist: see drave mirror list", self.name));
        options.or(has_topics.then(MirrorOptions::default)).ok_or_else(missing)
    }

    async fn send(&mut self, request: MirrorChangeRequest) -> Result<MirrorReport, CommandError> {
        self.ask(&MirrorRequest::Change { name: self.name.clone(), order: Box::new(request) }).await
    }

    async fn ask(&mut self, request: &MirrorRequest) -> Result<MirrorReport, CommandError> {
        Ok(self.cluster.mirror(request).await?)
    }

    fn tell_all(&mut self, lines: &[String]) -> Result<(), CommandError> {
        Ok(lines.iter().try_for_each(|line| self.screen.tell(visible(line)))?)
    }

    async fn show(&mut self) -> Result<(), CommandError> {
        let report = self.cluster.mirror(&MirrorRequest::Show(Some(self.name.clone()))).await?;
        let mut table = tables::partitions(&report);
        if let Some(mirror) = report.mirrors.iter().find(|it| it.name == self.name) {
            tables::heading(mirror, &report.topics).into_iter().for_each(|line| table.add_heading(line));
            table.add_fact("state", tables::state(mirror).into());
        }
        self.screen.show(table)?;
        self.tell_all(&report.notes)
    }

    async fn set(
        &mut self,
        source: Option<MirrorSource>,
        present: &MirrorOptions,
        options: MirrorOptions,
        yes: bool,
    ) -> Result<(), CommandError> {
        if (&options.topics, &options.groups) != (&present.topics, &present.groups) {
            options.topics.compile().and(options.groups.compile()).map_err(CommandError::Refused)?;
            self.show_selection(present, &options).await?;
            self.screen.confirm_on_terminal("Change the topics and groups that this mirror selects?", yes)?;
        }
        self.change(MirrorChangeRequest::Set { source, options }, "Change this mirror?").await
    }

    /// The lack of a plan does not prevent the change, which may be the one that restores the link to the source.
    async fn show_selection(&mut self, old: &MirrorOptions, new: &MirrorOptions) -> Result<(), CommandError> {
        let plan = match self.send(MirrorChangeRequest::PlanSet(new.clone())).await {
            Err(CommandError::Refused(why)) => MirrorReport { errors: vec![why], ..MirrorReport::default() },
            plan => plan?,
        };
        self.tell_all(&plan.notes)?;
        if !plan.errors.is_empty() {
            let why = plan.errors.join("; ");
            self.tell_all(&[
                format!("warning: cannot list the topics and groups that start or stop following: {why}"),
                format!("until now: {}", tables::selection(old)),
                format!("from now on: {}", tables::selection(new)),
            ])?;
        }
        Ok(())
    }

    async fn change(&mut self, request: MirrorChangeRequest, question: &str) -> Result<(), CommandError> {
        self.screen.announce(question)?;
        let report = self.send(request).await?;
        self.tell_all(&report.notes)?;
        check_errors(&report)
    }
}

fn check_errors(report: &MirrorReport) -> Result<(), CommandError> {
    if report.errors.is_empty() { Ok(()) } else { Err(CommandError::Refused(report.errors.join("\n  "))) }
}
