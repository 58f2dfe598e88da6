//! `drave queue`

mod activity;
mod delete;
mod list;
mod remove_group;
mod retries;
mod show;

use crate::operations::completion::{group_names, topic_names};
use crate::operations::target::ClusterArgs;
use crate::terminal::duration::parse_duration;
use crate::terminal::error::CommandError;
use crate::terminal::output::Table;
use crate::terminal::screen::Screen;
use crate::terminal::setting::{EXPECTED_SIZE, parse_size};
use clap::{Args, Subcommand};
use clap_complete::engine::ArgValueCompleter;
use client::{ClusterClient, FOREVER, PlannedResource, QueuePlan, QueueSpec};
use common::retries::RetryBackoff;
use common::types::ErrorCode;
use retries::QueueRetries;
use std::io;
use std::time::Duration;

/// A plan is outdated if somebody else creates one of its topics, or if a broker does not know a new topic yet.
const MAX_PLANS: usize = 10;
const KEPT: &str = "kept";
const RESUME: &str = "the queue may be incomplete: run the command again";

#[derive(Clone, Debug, Args)]
pub struct QueueArgs {
    #[command(subcommand)]
    action: QueueAction,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Clone, Debug, Subcommand)]
enum QueueAction {
    /// Lists the queue topics with their groups, workers and lag
    List,
    /// Describes a queue: its topic, groups, workers, delayed jobs and dead letters
    #[command(alias = "describe")]
    Show {
        /// The name of the queue's topic
        #[arg(add = ArgValueCompleter::new(topic_names))]
        topic: String,
    },
    /// Creates a queue topic and a dead-letter topic, and configures a share group with retries
    ///
    /// The command can be repeated. It keeps existing settings, except those that an option specifies.
    Create(Box<QueueOptions>),
    /// Removes one of a queue's groups, and deletes it unless something else uses it
    ///
    /// The command first says which jobs that gives up. The group's dead letters stay.
    RemoveGroup {
        /// The name of the queue's topic
        #[arg(add = ArgValueCompleter::new(topic_names))]
        topic: String,
        /// The name of the group
        #[arg(add = ArgValueCompleter::new(group_names))]
        group: String,
        /// Skips the confirmation prompt
        #[arg(short, long)]
        yes: bool,
    },
    /// Deletes a queue with its jobs, its group, its schedules and its dead letters
    ///
    /// It keeps a group or a dead-letter topic that something else uses, and refuses a queue that something else uses.
    Delete {
        /// The name of the queue's topic
        #[arg(add = ArgValueCompleter::new(topic_names))]
        topic: String,
        /// Skips the confirmation prompt
        #[arg(short, long)]
        yes: bool,
    },
}

#[derive(Clone, Debug, Args)]
struct QueueOptions {
    /// The topic for the jobs. A name that ends in .fifo makes a FIFO queue
    #[arg(add = ArgValueCompleter::new(topic_names))]
    topic: String,
    /// The share group of the workers
    #[arg(short, long, value_parser = group_name)]
    group: String,
    /// Partition count. Defaults to the controller's num.partitions
    #[arg(short, long, value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// Replication factor. Defaults to default.replication.factor, or else to one per broker, up to 3
    #[arg(short, long, value_parser = clap::value_parser!(i16).range(1..))]
    replicas: Option<i16>,
    /// The age at which a job is dead-lettered instead of delivered, such as 1h. By default, jobs never expire
    #[arg(long, value_name = "DURATION", value_parser = time_to_live)]
    ttl: Option<Duration>,
    /// The number of unsettled jobs per partition at which producers must wait. Unlimited by default
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i64).range(1..))]
    max_records: Option<i64>,
    /// The backlog per partition at which producers must wait, such as 10GiB. Unlimited by default
    #[arg(long, value_name = "SIZE", value_parser = size)]
    max_bytes: Option<u64>,
    /// How long a failing job is retried before it is dead-lettered, such as 6h, or `forever`. By default, about 15s
    #[arg(long, value_name = "DURATION", value_parser = retry_time, conflicts_with = "attempts")]
    retry_for: Option<Duration>,
    /// The delivery attempts after which a job is dead-lettered. Brokers default to 5, and allow 2 to 10
    #[arg(long, value_name = "N")]
    attempts: Option<u16>,
    /// How long a live worker may take for the jobs of one poll before they are redelivered. 30m for a new group
    #[arg(long, value_name = "DURATION", value_parser = at_least_a_second)]
    lock: Option<Duration>,
    /// With `key`, the jobs of each key are processed in order
    #[arg(long, value_parser = ["key", "none"])]
    order: Option<String>,
    /// Defaults to the group's current dead-letter topic, or else to dlq.<TOPIC>
    #[arg(long, value_name = "TOPIC")]
    dead_letter_topic: Option<String>,
    /// Skips the prompts, such as the one before an existing topic is converted to a queue
    #[arg(short, long)]
    yes: bool,
}

impl QueueArgs {
    pub async fn run(self) -> Result<(), CommandError> {
        let mut cluster = self.cluster.connect().await?;
        let mut screen = Screen::Terminal(self.cluster.output);
        self.perform(&mut cluster, &mut screen).await
    }

    pub(crate) async fn perform(
        self,
        cluster: &mut ClusterClient,
        screen: &mut Screen,
    ) -> Result<(), CommandError> {
        match self.action {
            QueueAction::List => Ok(screen.show(list::list(cluster).await?)?),
            QueueAction::Show { topic } => show::show(cluster, screen, &topic).await,
            QueueAction::Create(options) => create(cluster, screen, options).await,
            QueueAction::RemoveGroup { topic, group, yes } => {
                remove_group::remove_group(cluster, screen, (&topic, &group), yes).await
            }
            QueueAction::Delete { topic, yes } => delete::delete(cluster, screen, &topic, yes).await,
        }
    }
}

async fn create(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    mut options: Box<QueueOptions>,
) -> Result<(), CommandError> {
    let mut may_offer = !options.yes;
    let backoff = RetryBackoff::new(Duration::from_millis(200));
    for _ in 0..MAX_PLANS {
        let plan = QueuePlan::prepare(cluster, &options.spec()).await?;
        plan.refuse_override_of_policy(&options.spec())?;
        let retries = QueueRetries::of(&plan.group);
        if let Some(question) = retries.offer().filter(|_| std::mem::take(&mut may_offer))
            && screen.offer(&question)?
        {
            options.retry_for = Some(retries::RECOMMENDED);
            continue;
        }
        review(&plan, &retries, screen, &options)?;
        screen.on_interrupt(RESUME);
        let applied = apply(&plan, cluster, screen).await;
        if applied.map_err(|error| error.with_advice(RESUME.into()))? {
            create_group(cluster, screen, &options).await?;
            show_result(&plan, screen)?;
            return Ok(screen.tell(retries.summary())?);
        }
        backoff.wait().await;
    }
    Err(CommandError::Refused(format!("the brokers disagree on whether a topic exists; {RESUME}")))
}

impl QueueOptions {
    fn spec(&self) -> QueueSpec {
        QueueSpec {
            topic: self.topic.clone(),
            group: self.group.clone(),
            partitions: self.partitions,
            replicas: self.replicas,
            ttl: self.ttl,
            max_records: self.max_records,
            max_bytes: self.max_bytes,
            max_message_bytes: None,
            retry_for: self.retry_for,
            attempts: self.attempts,
            lock: self.lock,
            order: self.order.clone(),
            dead_letter_topic: self.dead_letter_topic.clone(),
        }
    }
}

/// Returns false if the plan turns out to be outdated.
async fn apply(
    plan: &QueuePlan,
    cluster: &mut ClusterClient,
    screen: &mut Screen,
) -> Result<bool, CommandError> {
    for resource in plan.steps() {
        if !resource.apply(cluster).await? {
            return Ok(false);
        }
        if !resource.exists {
            screen.tell(format!("Created topic {}.", resource.name))?;
        }
    }
    Ok(true)
}

/// A person sees what has become of existing topics and groups. Programs get all settings.
fn show_result(plan: &QueuePlan, screen: &mut Screen) -> io::Result<()> {
    if !screen.prints_tables() {
        return screen.show(table(plan, |_, _| true));
    }
    let changes = table(plan, |resource, action| resource.has_own_settings() && action != KEPT);
    if changes.is_empty() { Ok(()) } else { screen.show(changes) }
}

fn table(plan: &QueuePlan, is_shown: impl Fn(&PlannedResource, &str) -> bool) -> Table {
    let mut table = Table::with_remark(&["resource", "setting", "value", "action", "previous"]);
    for resource in plan.steps().into_iter().rev() {
        for (key, value) in resource.settings() {
            let (action, previous) = match resource.own(key) {
                own if value.is_none() => ("removed", own),
                None => ("set", None),
                own if own == value => (KEPT, None),
                own => ("changed", own),
            };
            if is_shown(resource, action) {
                table.push([
                    resource.subject().into(),
                    key.into(),
                    value.into(),
                    action.into(),
                    previous.into(),
                ]);
            }
        }
    }
    table
}

fn review(
    plan: &QueuePlan,
    retries: &QueueRetries,
    screen: &mut Screen,
    options: &QueueOptions,
) -> Result<(), CommandError> {
    let QueueOptions { topic, group, yes, .. } = options;
    plan.warnings
        .iter()
        .chain(&retries.warning())
        .try_for_each(|warning| screen.warn(format!("warning: {warning}")))?;
    if screen.wants_plan() {
        screen.show(table(plan, |_, _| true))?;
        screen.tell(retries.summary())?;
    }
    let conversion = plan.converts_topic.then(|| format!("the conversion of the existing topic {topic}"));
    screen.bind_consent(conversion.into_iter().collect())?;
    if !plan.converts_topic {
        return screen.announce("Create this queue?");
    }
    let question = format!(
        "Convert the existing topic {topic} to a queue? It will delete the records that group {group} has \
         completed or skipped, even if other groups have not consumed them."
    );
    screen.confirm(&question, *yes)
}

/// Waits until the broker has started the group, so that the next command finds it. The queue is safe without that,
/// so a failure is only a warning.
async fn create_group(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    QueueOptions { topic, group, .. }: &QueueOptions,
) -> Result<(), CommandError> {
    let started =
        cluster.retry_for_new_topic(async |cluster| QueuePlan::start_group(cluster, topic, group).await);
    let Err(error) = started.await else { return Ok(()) };
    let consequence = match error.code() {
        Some(ErrorCode::NonEmptyGroup) => return Ok(()),
        Some(ErrorCode::TopicAuthorizationFailed) => {
            "Dead letters are written on behalf of the user who set the dead-letter topic: unless that user has \
             Read on the queue, the first failed job stops delivery"
        }
        _ => "It may show no lag, and no job may expire, until a worker starts or you run the command again",
    };
    Ok(screen.warn(format!("warning: group {group} has no offsets for {topic}: {error}. {consequence}"))?)
}

/// `drave.queue.groups` is a list with commas, whose items are trimmed.
fn group_name(text: &str) -> Result<String, &'static str> {
    let is_listable = !text.is_empty() && text == text.trim() && !text.contains(',');
    let expected = "expected the name of one group, without commas or surrounding spaces";
    is_listable.then(|| text.to_owned()).ok_or(expected)
}

fn time_to_live(text: &str) -> Result<Duration, String> {
    let ttl = Some(parse_duration(text)?).filter(|ttl| !ttl.is_zero());
    ttl.ok_or_else(|| "every job would expire immediately: omit --ttl for no limit".into())
}

fn retry_time(text: &str) -> Result<Duration, String> {
    if text == "forever" { Ok(FOREVER) } else { at_least_a_second(text) }
}

fn at_least_a_second(text: &str) -> Result<Duration, String> {
    let duration = Some(parse_duration(text)?).filter(|duration| duration.as_secs() > 0);
    duration.ok_or_else(|| "expected a duration of at least 1s".into())
}

fn size(text: &str) -> Result<u64, &'static str> {
    let bytes = text.parse().ok().or_else(|| parse_size(text)).ok_or(EXPECTED_SIZE)?;
    Some(bytes)
        .filter(|bytes| *bytes > 0)
        .ok_or("the queue would always be full: omit --max-bytes for no limit")
}
