//! `drave mirror`

mod check;
mod options;
mod tables;

use crate::operations::outages::retry_outages;
use crate::operations::target::ClusterArgs;
use crate::terminal::duration::duration_text;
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
        name: String,
        #[command(flatten)]
        source: MirrorSourceArgs,
        #[command(flatten)]
        options: MirrorOptionArgs,
        /// Takes over the topics from which the source was promoted, and discards the records that it lacks
        #[arg(long)]
        failback: bool,
        /// Skips the confirmation prompt
        #[arg(long)]
        yes: bool,
    },
    /// Lists the mirrors with their lag
    List,
    /// Shows the offsets and the lag of each partition, and why it has stopped
    Show { name: String },
    /// Changes the given options. Patterns replace the earlier ones, and apply to topics that are not mirrored yet
    Set {
        name: String,
        #[command(flatten)]
        source: MirrorSourceArgs,
        #[command(flatten)]
        options: MirrorOptionArgs,
    },
    /// Stops copying. The topics stay read-only
    Pause { name: String },
    /// Continues after a pause, and undoes an interrupted promotion or failback
    Resume { name: String },
    /// Completes a planned move: verifies that nothing is missing, and makes the topics writable
    Promote(PromotionArgs),
    /// Makes the topics writable without the source. Records that have not arrived are missing
    Failover(PromotionArgs),
    /// Deletes a mirror and its credentials after the promotion. The topics stay
    Delete { name: String },
}

#[derive(Clone, Debug, Args)]
struct PromotionArgs {
    name: String,
    /// Only the topics that match this regular expression; may be repeated
    #[arg(long, value_name = "pattern")]
    topic: Vec<String>,
    /// Skips the confirmation prompt
    #[arg(long)]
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

    pub async fn perform(self, cluster: &mut ClusterClient, screen: &mut Screen) -> Result<(), CommandError> {
        use MirrorAction::*;
        let name = match &self.action {
            Check(_) => return screen.need_terminal(),
            List => {
                return Ok(screen.show(tables::mirrors(&cluster.mirror(&MirrorRequest::Show(None)).await?))?);
            }
            Promote(args) | Failover(args) => args.name.clone(),
            Create { name, .. }
            | Show { name }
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
            Promote(args) => return command.promote(args, false).await,
            Failover(args) => return command.promote(args, true).await,
            Set { source, options, .. } => (
                MirrorChangeRequest::Set {
                    source: source.read(command.screen)?,
                    options: options.apply(present),
                },
                "Change this mirror?",
            ),
            Pause { .. } => (MirrorChangeRequest::Pause, "Stop copying until the mirror is resumed?"),
            Resume { .. } => (MirrorChangeRequest::Resume, "Continue copying?"),
            Delete { .. } => (MirrorChangeRequest::Delete, "Delete this mirror? Its topics stay."),
            _ => return command.show().await,
        };
        command.screen.announce(question)?;
        check_errors(&command.send(request).await?)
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
        Ok(self
            .cluster
            .mirror(&MirrorRequest::Change { name: self.name.clone(), order: Box::new(request) })
            .await?)
    }

    fn tell_all(&mut self, lines: &[String]) -> Result<(), CommandError> {
        Ok(lines.iter().try_for_each(|line| self.screen.tell(visible(line)))?)
    }

    async fn show(&mut self) -> Result<(), CommandError> {
        let report = self.cluster.mirror(&MirrorRequest::Show(Some(self.name.clone()))).await?;
        let mut table = tables::partitions(&report);
        report
            .mirrors
            .iter()
            .filter(|it| it.name == self.name)
            .flat_map(tables::heading)
            .for_each(|line| table.add_heading(line));
        self.screen.show(table)?;
        self.tell_all(&report.notes)
    }

    async fn create(&mut self, creation: MirrorCreation, yes: bool) -> Result<(), CommandError> {
        let plan = self.send(MirrorChangeRequest::Create(creation.clone())).await?;
        self.tell_all(&plan.notes)?;
        check_errors(&plan)?;
        self.screen.show(tables::plan(&plan))?;
        let discarded = plan.plan.iter().map(|planned| planned.to_discard).sum();
        let question = match discarded {
            0 => "Mirror these topics, read-only?".into(),
            _ => format!("Discard {discarded} records of this cluster for good, and mirror these topics?"),
        };
        self.screen.confirm(&question, yes)?;
        self.screen.on_interrupt("the mirror may exist already: see drave mirror list");
        check_errors(
            &self
                .send(MirrorChangeRequest::Create(MirrorCreation { confirmed: Some(discarded), ..creation }))
                .await?,
        )?;
        Ok(self
            .screen
            .tell(format!("the mirror is running: follow it with drave mirror show {}", self.name))?)
    }

    async fn promote(
        &mut self,
        PromotionArgs { topic: topics, yes, .. }: PromotionArgs,
        is_failover: bool,
    ) -> Result<(), CommandError> {
        let request = |is_confirmed| {
            MirrorChangeRequest::Promote(MirrorPromotion {
                topics: topics.clone(),
                is_failover,
                is_confirmed,
            })
        };
        let is_confirmed =
            if matches!(self.screen, Screen::Page(_)) { self.screen.is_confirmed() } else { yes };
        if !is_confirmed {
            let plan = self.send(request(false)).await?;
            check_errors(&plan)?;
            self.show_promotion(&plan, is_failover)?;
            let risk = if is_failover {
                "Records that have not arrived stay missing."
            } else {
                "All records have arrived."
            };
            self.screen.confirm(
                &format!("{risk} Stop mirroring these topics for good, and make them writable?"),
                yes,
            )?;
        }
        self.screen.on_interrupt(&format!(
            "the topics may be writable already: see drave mirror show {}",
            self.name
        ));
        let mut report = self.send(request(true)).await?;
        report.topics.retain(|topic| topic.link.state.is_writable());
        if !report.topics.is_empty() || report.errors.is_empty() {
            self.show_promotion(&report, is_failover)?;
            self.screen.tell(format!("topics made writable: {}", report.topics.len()))?;
        }
        check_errors(&report)
    }

    fn show_promotion(&mut self, report: &MirrorReport, is_failover: bool) -> Result<(), CommandError> {
        self.screen.show(tables::ends(report))?;
        let lag =
            report.topics.iter().flat_map(|topic| topic.positions.values()).filter_map(|it| it.lag_ms).max();
        if let Some(ms) =
            lag.filter(|ms| *ms > 0 && is_failover && matches!(self.screen, Screen::Terminal(_)))
        {
            self.screen
                .tell(format!("any number of records from the last {} can be missing", duration_text(ms)))?;
        }
        self.tell_all(&[tables::warnings(report), report.notes.clone()].concat())
    }
}

fn check_errors(report: &MirrorReport) -> Result<(), CommandError> {
    let errors = Vec::from_iter(report.errors.iter().map(|error| visible(error)));
    if errors.is_empty() { Ok(()) } else { Err(CommandError::Refused(errors.join("\n"))) }
}
