//! `drave topic`

mod copy;
mod existing;
mod restore;
mod waiting;

use crate::operations::backups::deletion_note;
use crate::operations::completion::topic_names;
use crate::operations::groups::ordered_readers;
use crate::operations::reassignment::rebalance::set_replication_factor;
use crate::operations::schedules::may_have_records;
use crate::operations::settings::SettingChanges;
use crate::operations::tables::table_warnings;
use crate::operations::target::ClusterArgs;
use crate::operations::topics::dependents::TopicDependents;
use crate::operations::topics::{
    TIMEOUT_MS, add_partitions, contents, creatable, create, delete, extended, read_only_notes,
    record_counts, show,
};
use crate::terminal::arguments::topic_id;
use crate::terminal::error::CommandError;
use crate::terminal::output::Table;
use crate::terminal::screen::Screen;
use crate::terminal::setting::setting;
use clap::{ArgGroup, Args, Subcommand};
use clap_complete::engine::ArgValueCompleter;
use client::{ClientError, ClusterClient, ClusterTopic, ConfigOwner, Destination, ItemOutcomes};
use common::types::{Uuid, counted};
use copy::CopyArgs;
use existing::WantedTopic;
use kafka_protocol::messages::CreateTopicsRequest;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use restore::restore;
use std::num::NonZeroUsize;
use waiting::{SetAsideArgs, waiting};

/// Stands for the high watermark in DeleteRecords.
const HIGH_WATERMARK: i64 = -1;
const RESTORE_HINT: &str = "`drave topic restore` can undo the deletion within drave.topic.restore.ms (one hour \
    by default), unless the disk space is needed earlier.";

#[derive(Clone, Debug, Args)]
pub struct TopicArgs {
    #[command(subcommand)]
    action: TopicAction,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Clone, Debug, Subcommand)]
enum TopicAction {
    /// Lists the topics
    List {
        /// Includes internal topics
        #[arg(long)]
        internal: bool,
    },
    /// Describes each partition: leader, replicas, in-sync replicas (ISR), and start and end offsets
    #[command(alias = "describe")]
    Show {
        /// The names of the topics
        #[arg(required = true, add = ArgValueCompleter::new(topic_names))]
        topics: Vec<String>,
    },
    /// Lists the pending records in a schedule topic, with their due times in ms
    Waiting {
        /// The name of the topic
        #[arg(add = ArgValueCompleter::new(topic_names))]
        topic: String,
    },
    /// Lists, resends or discards the scheduled records that the target topic rejected
    SetAside(SetAsideArgs),
    /// Creates topics
    Create {
        /// The names of the topics
        #[arg(required = true)]
        topics: Vec<String>,
        /// Partition count. Defaults to the controller's num.partitions
        #[arg(short, long, value_parser = clap::value_parser!(i32).range(1..))]
        partitions: Option<i32>,
        /// Replication factor. Defaults to default.replication.factor, or else to one per broker, up to 3
        #[arg(short, long, value_parser = clap::value_parser!(i16).range(1..))]
        replicas: Option<i16>,
        /// A topic-level setting; may be repeated
        #[arg(short, long = "config", value_name = "key=value", value_parser = setting)]
        configs: Vec<(String, String)>,
        /// Succeeds even if a topic already exists. It stays unchanged, with a warning if it differs from the options
        #[arg(long)]
        if_missing: bool,
    },
    /// Changes a topic's configuration or replication factor, or adds partitions
    #[command(
        group(ArgGroup::new("change").required(true).multiple(true)),
        override_usage = "drave topic set [OPTIONS] <TOPIC> <key=value|--reset <key>|--partitions <N>|--replicas <N>>..."
    )]
    Set {
        /// The name of the topic
        #[arg(add = ArgValueCompleter::new(topic_names))]
        topic: String,
        /// The settings to change, such as retention.ms=7d
        #[arg(value_name = "key=value", value_parser = setting, group = "change")]
        configs: Vec<(String, String)>,
        /// Resets a setting to its default; may be repeated
        #[arg(long, value_name = "key", group = "change")]
        reset: Vec<String>,
        /// How many partitions the topic should have. Adding partitions changes the mapping of keys to partitions
        #[arg(short, long, group = "change")]
        partitions: Option<i32>,
        /// The new replication factor. Waits until the replicas are added or removed
        #[arg(short, long, group = "change", conflicts_with_all = ["configs", "reset", "partitions"])]
        replicas: Option<NonZeroUsize>,
        /// Skips the confirmation prompt before a change that deletes records
        #[arg(short, long)]
        yes: bool,
    },
    /// Copies records to another topic, in the same or a different cluster
    Copy(Box<CopyArgs>),
    /// Purges topics: deletes all records, but keeps the topics
    Empty {
        /// The names of the topics
        #[arg(required = true, add = ArgValueCompleter::new(topic_names))]
        topics: Vec<String>,
        /// Skips the confirmation prompt
        #[arg(short, long)]
        yes: bool,
    },
    /// Deletes topics and their records. A topic can be restored within drave.topic.restore.ms (one hour by default)
    Delete {
        /// The names of the topics
        #[arg(required = true, add = ArgValueCompleter::new(topic_names))]
        topics: Vec<String>,
        /// Deletes permanently, even from backups, and frees the disk space immediately. Also works on deleted topics
        #[arg(long)]
        now: bool,
        /// Skips the confirmation prompt
        #[arg(short, long)]
        yes: bool,
    },
    /// Restores a deleted topic with its records, settings and committed offsets
    Restore {
        /// The name of the topic
        topic: String,
        /// The topic id to restore, if several deleted topics share the name
        #[arg(long, value_parser = topic_id, allow_hyphen_values = true)]
        id: Option<Uuid>,
        /// Deletes the newer topic that currently uses the name
        #[arg(long)]
        replace: bool,
        /// Skips the confirmation prompt before deleting the newer topic
        #[arg(short, long)]
        yes: bool,
    },
}

impl TopicArgs {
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
            TopicAction::List { internal } => screen.show(list(cluster, internal).await?)?,
            TopicAction::Show { topics } => describe(cluster, screen, &topics).await?,
            TopicAction::Waiting { topic } => {
                // It reads the whole topic.
                screen.need_terminal()?;
                waiting(cluster, screen, &topic).await?;
            }
            TopicAction::SetAside(args) => args.perform(cluster, screen).await?,
            TopicAction::Create { topics, partitions, replicas, configs, if_missing } => {
                warn_of_mistakes(cluster, screen, &configs).await?;
                if if_missing {
                    let wanted = WantedTopic { partitions, replicas, configs: &configs };
                    wanted.warn_of_differences(cluster, screen, &topics).await?;
                }
                let topics = topics.iter().map(|topic| creatable(topic, partitions, replicas, &configs));
                let topics = topics.collect();
                if screen.wants_plan() {
                    return plan_creation(cluster, screen, topics).await;
                }
                create(cluster, topics, if_missing).await?;
            }
            TopicAction::Set { topic, replicas: Some(factor), yes, .. } => {
                set_replication_factor(cluster, screen, &topic, factor.get(), yes).await?
            }
            TopicAction::Set { topic, configs, reset, partitions, replicas: None, yes } => {
                let changes = SettingChanges {
                    owner: ConfigOwner::Topic,
                    name: &topic,
                    values: &configs,
                    reset: &reset,
                };
                changes.warn_of_mistakes(cluster, screen).await?;
                changes.review(cluster, screen, yes).await?;
                if let Some(count) = partitions {
                    review_partitions(cluster, screen, &topic, count, yes).await?;
                }
                screen.announce("Change this topic?")?;
                set(cluster, changes, partitions).await?;
            }
            TopicAction::Copy(args) => {
                screen.need_terminal()?;
                args.run(cluster, &self.cluster).await?;
            }
            TopicAction::Empty { topics, yes } => {
                let found = cluster.topics(&topics).await?;
                plan(cluster, screen, &topics, &found).await?;
                screen.confirm(&format!("Delete all records in {}?", counted(found.len(), "topic")), yes)?;
                empty(cluster, &found).await?;
            }
            TopicAction::Delete { topics, now, yes } => {
                confirm_deletion(cluster, screen, &topics, now, yes).await?;
                delete(cluster, &topics, now).await?;
            }
            TopicAction::Restore { topic, id, replace, yes } => {
                restore(cluster, screen, &topic, id, replace, yes).await?
            }
        }
        Ok(())
    }
}

async fn list(cluster: &mut ClusterClient, with_internal: bool) -> Result<Table, ClientError> {
    let mut table = Table::new(&["topic", "partitions", "replicas"]);
    for topic in cluster.all_topics().await?.iter().filter(|topic| with_internal || !topic.is_internal) {
        let replicas = topic.partitions.iter().map(|partition| partition.replicas.len()).max();
        table.push([topic.name.as_str().into(), topic.partitions.len().into(), replicas.into()]);
    }
    Ok(table)
}

async fn confirm_deletion(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    topics: &[String],
    now: bool,
    yes: bool,
) -> Result<(), CommandError> {
    let found = if now {
        let mut existing = cluster.all_topics().await?;
        existing.retain(|topic| topics.contains(&topic.name));
        existing
    } else {
        cluster.topics(topics).await?
    };
    plan(cluster, screen, topics, &found).await?;
    if topics.iter().any(|name| name == schema::registry::SCHEMAS_TOPIC) {
        screen.warn("warning: without _schemas, records cannot be decoded and schema ids are reused; see drave schema export".into())?;
    }
    if screen.wants_plan() && !now {
        screen.tell(RESTORE_HINT.into())?;
    }
    if let Some(note) =
        cluster.backup_overview().await.and_then(|overview| deletion_note(&overview, topics, now))
    {
        screen.warn(note)?;
    }
    screen
        .confirm(&format!("Delete {} records?", counted(topics.len(), "topic and its|topics and their")), yes)
}

async fn describe(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    topics: &[String],
) -> Result<(), CommandError> {
    let (table, problem) = show(cluster, topics).await?;
    screen.show(table)?;
    read_only_notes(cluster, topics).await.into_iter().try_for_each(|note| screen.tell(note))?;
    problem.map_or(Ok(()), |why| screen.incomplete(why))
}

/// Checks the settings of topics that do not exist yet.
async fn warn_of_mistakes(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    values: &[(String, String)],
) -> Result<(), CommandError> {
    let settings = SettingChanges { owner: ConfigOwner::Topic, name: "", values, reset: &[] };
    Ok(settings.warn_of_mistakes(cluster, screen).await?)
}

async fn set(
    cluster: &mut ClusterClient,
    changes: SettingChanges<'_>,
    partitions: Option<i32>,
) -> Result<(), ClientError> {
    let SettingChanges { owner, name, values, reset } = changes;
    let mut outcomes = ItemOutcomes::default();
    if !values.is_empty() || !reset.is_empty() {
        cluster.set_configs(owner, name, values, reset).await?;
        outcomes.add("the settings".into(), Ok(()));
    }
    if let Some(count) = partitions {
        let extend = async |cluster: &mut ClusterClient, topic: &str| -> Result<(), ClientError> {
            if partition_count(cluster, topic).await? == count {
                return Ok(());
            }
            add_partitions(cluster, vec![extended(topic, count, None)]).await.into_values().collect()
        };
        let added = extend(cluster, name).await;
        let schedule = if added.is_ok() { smaller_sqs_schedule(cluster, name, count).await } else { None };
        outcomes.add("the partition count".into(), added);
        if let Some(schedule) = schedule {
            outcomes.add(format!("the partition count of {schedule}"), extend(cluster, &schedule).await);
        }
    }
    outcomes.finish("changed").map(drop)
}

/// The delayed messages of SQS clients reach the partition of their key only if their schedule grows with the queue.
async fn smaller_sqs_schedule(cluster: &mut ClusterClient, queue: &str, count: i32) -> Option<String> {
    let schedule = cluster.optional().topics(&[config::sqs_schedule_name(queue)]).await.ok()?.pop()?;
    (schedule.partitions.len() < count as usize).then_some(schedule.name)
}

/// Shows new topics, with the defaults of the brokers.
async fn plan_creation(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    topics: Vec<CreatableTopic>,
) -> Result<(), CommandError> {
    let request = CreateTopicsRequest::default()
        .with_topics(topics)
        .with_timeout_ms(TIMEOUT_MS)
        .with_validate_only(true);
    let response = cluster.call(Destination::Controller, i16::MAX, &request).await?;
    let mut table = Table::new(&["new_topic", "partitions", "replicas"]);
    for topic in &response.topics {
        let subject = format!("topic {}", topic.name.as_str());
        ClientError::check(&subject, topic.error_code, topic.error_message.as_deref())?;
        // Users who may not see the settings of the topic get -1.
        let known = |count: i32| Some(count).filter(|count| *count > 0);
        table.push([
            topic.name.as_str().into(),
            known(topic.num_partitions).into(),
            known(topic.replication_factor.into()).into(),
        ]);
    }
    screen.show(table)?;
    screen.announce("Create this topic?")
}

/// More partitions move keys. No group orders records across partitions, and no tombstone cancels them there.
async fn confirm_moved_keys(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    topic: &str,
    yes: bool,
) -> Result<(), CommandError> {
    let overtaken = |group| {
        format!(
            "share group {group} is ordered by key, and new records of a key that moves can overtake its older \
             ones: stop the producers and wait for a lag of 0 before you add partitions"
        )
    };
    let mut risks = Vec::from_iter(ordered_readers(cluster, topic).await.into_iter().map(overtaken));
    if may_have_pending(cluster, topic).await.unwrap_or(false) {
        risks.push(format!(
            "schedule {topic} has pending records, and a tombstone that is partitioned by key can no longer cancel \
             them: until they are due, send each cancellation to every partition, as drave produce does"
        ));
    }
    screen.confirm_losses(&risks, "Add the partitions?", yes)
}

/// Whether the topic is a schedule whose log still has records.
async fn may_have_pending(cluster: &mut ClusterClient, topic: &str) -> Result<bool, ClientError> {
    let found = cluster.topics(&[topic.to_owned()]).await?;
    let partitions = found.iter().map(ClusterTopic::leaders).collect::<Result<Vec<_>, _>>()?.concat();
    let Some(first) = partitions.first() else { return Ok(false) };
    if !cluster.is_schedule(first).await? {
        return Ok(false);
    }
    let check = async |lane: &mut ClusterClient, partition| may_have_records(lane, &partition).await;
    Ok(cluster.in_lanes(partitions, check).await?.contains(&true))
}

/// Shows the effect of a new number of partitions.
async fn review_partitions(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    topic: &str,
    count: i32,
    yes: bool,
) -> Result<(), CommandError> {
    let present = partition_count(cluster, topic).await?;
    let has = format!("topic {topic} already has {}", counted(present, "partition"));
    if count < present {
        return Err(CommandError::Refused(format!("{has}, and partitions cannot be removed")));
    }
    if count == present {
        return Ok(screen.tell(has)?);
    }
    confirm_moved_keys(cluster, screen, topic, yes).await?;
    if screen.wants_plan() {
        screen.tell(format!("Topic {topic} will grow from {present} to {count} partitions."))?;
        screen.tell("New records with an existing key may be assigned to a different partition.".into())?;
    }
    Ok(())
}

async fn partition_count(cluster: &mut ClusterClient, topic: &str) -> Result<i32, ClientError> {
    Ok(cluster.topics(&[topic.to_owned()]).await?.iter().map(|topic| topic.partitions.len() as i32).sum())
}

/// Names the topics that a command is about to empty or delete. `given` can also name deleted ones.
async fn plan(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    given: &[String],
    topics: &[ClusterTopic],
) -> Result<(), CommandError> {
    let names = Vec::from_iter(topics.iter().map(|topic| topic.name.clone()));
    let dependents = TopicDependents::find(cluster, &names).await;
    for (topic, count) in topics.iter().zip(record_counts(cluster, topics).await) {
        screen.tell(contents(topic, count))?;
        for warning in dependents.warnings(&topic.name, count == Some(0)) {
            screen.warn(format!("warning: {warning}"))?;
        }
    }
    Ok(table_warnings(cluster, given).await.into_iter().try_for_each(|it| screen.warn(it))?)
}

/// Deletes the records below the high watermarks.
async fn empty(cluster: &mut ClusterClient, topics: &[ClusterTopic]) -> Result<(), ClientError> {
    let leaders = topics.iter().map(ClusterTopic::leaders).collect::<Result<Vec<_>, _>>()?.concat();
    let offsets = leaders.into_iter().map(|(place, _)| (place, HIGH_WATERMARK)).collect();
    cluster.delete_records(&offsets).await.map(drop)
}
