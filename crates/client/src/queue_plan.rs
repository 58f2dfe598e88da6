//! The settings of a safe queue: however long its workers fail, each job is waiting or can be redriven.

use crate::{ClientError, ClusterClient, ConfigOwner, Destination, PlannedResource};
use common::problems::{abridged, shell_word};
use common::types::{ErrorCode, counted};
use config::{
    DEAD_LETTER_TOPIC, FIFO, GroupSetting, MAX_RECEIVES, ORDER_BY_KEY, QUEUE_GROUPS, SHARE_FILTER,
    SHARE_LOCK, SHARE_ORDER, SHARE_RETRY, TopicPolicy, TopicSetting, dead_letter_name, is_fifo,
    sqs_dead_letter_name,
};
use std::time::Duration;
use tokio::time::timeout;
use transport::wire::queues::PartClaim;

const TAKES_LETTERS: &str = TopicSetting::DEAD_LETTER_GROUP_ENABLE.name;
const BACKOFF: &str = GroupSetting::SHARE_BACKOFF_MS.name;
const MAX_BACKOFF: &str = GroupSetting::SHARE_BACKOFF_MAX_MS.name;
const BREAKER: &str = GroupSetting::SHARE_BREAKER_MS.name;
const ISOLATION: &str = GroupSetting::SHARE_ISOLATION_LEVEL.name;
const MAX_MESSAGE_BYTES: &str = TopicSetting::MAX_MESSAGE_BYTES.name;
/// 14 days, which is AWS's longest retention period.
const SQS_DEAD_LETTER_MS: &str = "1209600000";
/// Bytes for the headers that a dead letter adds to its record.
const HEADER_ROOM: i32 = 64 << 10;
/// The end of a connection or session releases jobs at once, so the lock only has to catch a worker that hangs.
const LOCK: Duration = Duration::from_mins(30);
/// Listing groups needs every broker, but the command has to work while one hangs.
const LIST_TIMEOUT: Duration = Duration::from_secs(5);

/// A value of [`QueueSpec::retry_for`]: the attempts have no limit.
pub const FOREVER: Duration = Duration::MAX;

/// A new queue whose name ends so is a FIFO queue.
pub const FIFO_SUFFIX: &str = ".fifo";

/// The consumer group in which `drave group redrive` keeps its position for a share group.
pub fn redrive_group_name(group: &str) -> String {
    format!("{group}.redrive")
}

/// The wanted queue. `None` keeps the value of an existing queue, and gives a new one the default.
#[derive(Clone, Debug, Default)]
pub struct QueueSpec {
    pub topic: String,
    pub group: String,
    pub partitions: Option<i32>,
    pub replicas: Option<i16>,
    pub ttl: Option<Duration>,
    pub max_records: Option<i64>,
    pub max_bytes: Option<u64>,
    pub max_message_bytes: Option<i32>,
    pub retry_for: Option<Duration>,
    pub attempts: Option<u16>,
    pub lock: Option<Duration>,
    pub order: Option<String>,
    pub dead_letter_topic: Option<String>,
}

#[derive(Debug, thiserror::Error)]
pub enum QueuePlanError {
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The specification contradicts itself.
    #[error("{0}")]
    Usage(String),
    #[error("{0}")]
    Refused(String),
}

pub struct QueuePlan {
    pub dead_letters: PlannedResource,
    pub group: PlannedResource,
    pub queue: PlannedResource,
    /// The topic exists, and is not a queue yet.
    pub converts_topic: bool,
    pub warnings: Vec<String>,
}

impl QueuePlan {
    /// Changes nothing, but fails if the cluster would refuse any step.
    pub async fn prepare(
        cluster: &mut ClusterClient,
        options: &QueueSpec,
    ) -> Result<QueuePlan, QueuePlanError> {
        require_drave(cluster).await?;
        refuse_consumer_group(cluster, &options.group).await?;
        let mut queue = PlannedResource::read(cluster, ConfigOwner::Topic, &options.topic).await?;
        let options = &plan_fifo(&mut queue, options)?;
        let adds_group = queue.own(QUEUE_GROUPS).is_none_or(|listed| !is_listed(listed, &options.group));
        if adds_group {
            refuse_name_of_queue(cluster, options).await?;
        }
        plan_queue(&mut queue, options);
        queue.check(cluster).await?;

        let mut group = PlannedResource::read(cluster, ConfigOwner::Group, &options.group).await?;
        let named = options.dead_letter_topic.as_deref().or(group.own(DEAD_LETTER_TOPIC));
        let name = named.map_or_else(|| dead_letter_name(&options.topic), str::to_owned);
        if name == options.topic {
            return Err(QueuePlanError::Usage(format!(
                "topic {name} cannot be its own dead-letter topic: choose another with --dead-letter-topic"
            )));
        }
        // Every earlier run of this command has set a dead-letter topic.
        let is_new = group.own(DEAD_LETTER_TOPIC).is_none() && !has_started(cluster, &options.group).await;
        plan_group(&mut group, options, &name);
        plan_timing(&mut group, options, is_new);
        let claim = PartClaim { queue: options.topic.clone(), group: Some(options.group.clone()) };
        (group.claim, group.has_new_claim) = (Some(claim.clone()), adds_group);
        group.check(cluster).await?;

        let mut warnings = adopt_layout(cluster, &mut queue).await?;
        let mut dead_letters = PlannedResource::read_part(cluster, &name, claim).await?;
        warnings.extend(queue_warnings(&queue, &options.group));
        warnings.extend(group_warnings(&group));
        // The dead-letter queue of a redrive policy is a queue of its own.
        if group.own(MAX_RECEIVES).and(dead_letters.own(QUEUE_GROUPS)).is_none() {
            plan_dead_letters(&mut dead_letters, &queue);
            dead_letters.check(cluster).await?;
            warnings.extend(shared_dead_letters(cluster, &dead_letters, &options.group).await);
            warnings.extend(dead_letter_warnings(&dead_letters, &queue, &options.group));
        }
        let converts_topic = queue.exists && queue.own(QUEUE_GROUPS).is_none();
        Ok(QueuePlan { dead_letters, group, queue, converts_topic, warnings })
    }

    /// The group's redrive policy would take precedence over these options, or be left half changed.
    pub fn refuse_override_of_policy(&self, options: &QueueSpec) -> Result<(), QueuePlanError> {
        let (group, named) = (&self.group, options.dead_letter_topic.as_deref());
        let changes_topic = named.is_some() && named != group.own(DEAD_LETTER_TOPIC);
        let changes_retries = options.attempts.is_some() || options.retry_for.is_some();
        if group.own(MAX_RECEIVES).is_none() || !(changes_topic || changes_retries) {
            return Ok(());
        }
        Err(QueuePlanError::Refused(format!(
            "the RedrivePolicy of group {} sets its attempts and its dead-letter queue: change or remove it with \
             SetQueueAttributes",
            group.name
        )))
    }

    /// The queue comes last, so that an interruption leaves no queue that drops failed jobs.
    pub fn steps(&self) -> [&PlannedResource; 3] {
        [&self.dead_letters, &self.group, &self.queue]
    }

    /// Plans only a dead-letter topic, for a queue that exists.
    pub async fn dead_letter_topic(
        cluster: &mut ClusterClient,
        claim: PartClaim,
        name: &str,
    ) -> Result<PlannedResource, QueuePlanError> {
        let mut queue = PlannedResource::read(cluster, ConfigOwner::Topic, &claim.queue).await?;
        adopt_layout(cluster, &mut queue).await?;
        let mut topic = PlannedResource::read_part(cluster, name, claim).await?;
        plan_dead_letters(&mut topic, &queue);
        topic.check(cluster).await?;
        Ok(topic)
    }

    /// Has the coordinator start a group in its queue. Fails with UNKNOWN_TOPIC_OR_PARTITION until it knows the queue.
    pub async fn start_group(
        cluster: &mut ClusterClient,
        topic: &str,
        group: &str,
    ) -> Result<(), ClientError> {
        match cluster.start_in_queue(group, topic).await {
            // The coordinator does not know the queue yet.
            Err(error) if error.code() == Some(ErrorCode::NonEmptyGroup) => {}
            started => started?,
        }
        if cluster.shared_offsets(group).await?.keys().any(|(name, _)| name == topic) {
            return Ok(());
        }
        let (code, why) = (ErrorCode::UnknownTopicOrPartition, "its coordinator has not started it".into());
        Err(ClientError::Refused { subject: format!("group {group}"), code, why })
    }
}

async fn require_drave(cluster: &mut ClusterClient) -> Result<(), QueuePlanError> {
    if !cluster.features(Destination::Any).await?.is_drave() {
        return Err(QueuePlanError::Refused("queue topics require a Drave cluster".into()));
    }
    Ok(())
}

/// Skips the check if the groups cannot be listed.
async fn refuse_consumer_group(cluster: &mut ClusterClient, name: &str) -> Result<(), QueuePlanError> {
    let Ok(Ok(groups)) = timeout(LIST_TIMEOUT, cluster.consumer_groups()).await else { return Ok(()) };
    if groups.iter().any(|group| group.group == name) {
        return Err(QueuePlanError::Refused(format!(
            "group {name} is a consumer group, which share consumers cannot join: choose another name"
        )));
    }
    Ok(())
}

/// The group's SQS workers would take the jobs of the queue that has its name.
async fn refuse_name_of_queue(
    cluster: &mut ClusterClient,
    options: &QueueSpec,
) -> Result<(), QueuePlanError> {
    let name = &options.group;
    let Ok(topic) = PlannedResource::read(&mut cluster.optional(), ConfigOwner::Topic, name).await else {
        return Ok(());
    };
    if *name != options.topic && topic.own(QUEUE_GROUPS).is_some_and(|listed| !is_listed(listed, name)) {
        return Err(QueuePlanError::Refused(format!(
            "{name} is the name of another queue, so SQS workers would not reach this group: choose another name"
        )));
    }
    Ok(())
}

/// In doubt it has, so that the group keeps its behaviour.
async fn has_started(cluster: &mut ClusterClient, group: &str) -> bool {
    cluster.optional().share_group(group).await.map_or(true, |found| found.is_some())
}

async fn shared_dead_letters(
    cluster: &mut ClusterClient,
    topic: &PlannedResource,
    group: &str,
) -> Option<String> {
    let name = topic.exists.then_some(&topic.name)?;
    let mut others = cluster.dead_letter_writers().await.remove(name)?;
    others.retain(|other| other != group);
    (!others.is_empty()).then(|| {
        format!(
            "topic {} also keeps the dead letters of {}, so emptying it deletes their failed jobs too: give group \
             {group} its own with --dead-letter-topic",
            topic.name,
            abridged(&others)
        )
    })
}

fn is_listed(groups: &str, group: &str) -> bool {
    groups.split(',').any(|name| name.trim() == group)
}

/// Returns the options, with those that a FIFO queue implies. An existing topic keeps its kind.
fn plan_fifo(queue: &mut PlannedResource, options: &QueueSpec) -> Result<QueueSpec, QueuePlanError> {
    let name = &options.topic;
    match (name.ends_with(FIFO_SUFFIX), queue.exists, is_fifo(&queue.effective)) {
        (false, _, false) => return Ok(options.clone()),
        (true, true, false) => {
            return Err(QueuePlanError::Refused(format!(
                "topic {name} exists, and cannot become the FIFO queue that its name promises: choose another name"
            )));
        }
        _ => {}
    }
    if options.partitions > Some(1) || options.order.as_ref().is_some_and(|order| order != ORDER_BY_KEY) {
        return Err(QueuePlanError::Usage(format!(
            "FIFO queue {name} has one partition, and is ordered by key: omit --partitions and --order, or choose a \
             name without {FIFO_SUFFIX}"
        )));
    }
    queue.set(FIFO, "true".into());
    Ok(QueueSpec { partitions: Some(1), order: Some(ORDER_BY_KEY.into()), ..options.clone() })
}

fn plan_queue(queue: &mut PlannedResource, options: &QueueSpec) {
    let group = &options.group;
    let groups = match queue.own(QUEUE_GROUPS) {
        Some(listed) if is_listed(listed, group) => listed.to_owned(),
        Some(listed) => format!("{listed},{group}"),
        None => group.clone(),
    };
    queue.set(QUEUE_GROUPS, groups);
    queue.set_option(TopicSetting::QUEUE_MAX_RECORDS.name, options.max_records);
    queue.set_option(TopicSetting::QUEUE_MAX_BYTES.name, options.max_bytes);
    if let Some(bytes) = options.max_message_bytes {
        queue.set(MAX_MESSAGE_BYTES, bytes.to_string());
    }
    (queue.partitions, queue.replicas) = (options.partitions, options.replicas);
}

fn plan_group(group: &mut PlannedResource, options: &QueueSpec, dead_letter_topic: &str) {
    group.set(DEAD_LETTER_TOPIC, dead_letter_topic.to_owned());
    group.set_default(GroupSetting::DEAD_LETTER_COPY_RECORD_ENABLE.name, "true");
    group.set_default(GroupSetting::SHARE_AUTO_OFFSET_RESET.name, "earliest");
    group.set_default(BACKOFF, "1000");
    if options.retry_for.is_some() {
        // The attempts outlast an outage, so no retry has to wait for another job.
        group.set(BREAKER, "0".into());
    } else if options.attempts.is_some() && group.own(SHARE_RETRY.0).is_some() {
        group.set(BREAKER, "1000".into());
    } else {
        group.set_default(BREAKER, "1000");
    }
    // The maximum bounds the time to recover from an outage, but must not cut short the pauses that a user has chosen.
    let is_tuned = [BACKOFF, MAX_BACKOFF, BREAKER].iter().any(|key| group.own(key).is_some());
    group.set_option(MAX_BACKOFF, (!is_tuned).then_some(60_000));
    group.set_default(GroupSetting::SHARE_RECORD_LIMIT_ENABLE.name, "true");
    group.set_option(GroupSetting::SHARE_TTL_MS.name, options.ttl.map(|ttl| ttl.as_millis()));
    group.set_option(SHARE_ORDER, options.order.as_ref());
}

/// An existing group gets only what an option specifies.
fn plan_timing(group: &mut PlannedResource, options: &QueueSpec, is_new: bool) {
    let ms = |duration: Option<Duration>| {
        duration.map(|it| if it == FOREVER { -1 } else { it.as_millis() as i128 })
    };
    group.set_either([
        (SHARE_RETRY.0, ms(options.retry_for)),
        (SHARE_RETRY.1, options.attempts.map(i128::from)),
    ]);
    let needs_lock = is_new && group.own(SHARE_LOCK.0).or(group.own(SHARE_LOCK.1)).is_none();
    let lock = options.lock.or(needs_lock.then_some(LOCK));
    group.set_either([(SHARE_LOCK.0, ms(lock)), (SHARE_LOCK.1, None)]);
    group.set_option(ISOLATION, (is_new && group.own(ISOLATION).is_none()).then_some("read_committed"));
}

/// The copy in a dead letter is all that is left of a failed job, so it is as durable as the job was.
fn plan_dead_letters(topic: &mut PlannedResource, queue: &PlannedResource) {
    topic.set(TAKES_LETTERS, "true".into());
    // SQS deletes the messages that expire, and its users may never look at this topic.
    let expires = !topic.exists && topic.name.starts_with(&sqs_dead_letter_name(""));
    topic.set_default(TopicSetting::RETENTION_MS.name, if expires { SQS_DEAD_LETTER_MS } else { "-1" });
    topic.set_default(TopicSetting::RETENTION_BYTES.name, "-1");
    if let Some(bytes) = max_message_bytes(queue) {
        topic.set_default(MAX_MESSAGE_BYTES, &bytes.saturating_add(HEADER_ROOM).to_string());
    }
    (topic.partitions, topic.replicas) = (queue.partitions, queue.replicas);
}

fn max_message_bytes(topic: &PlannedResource) -> Option<i32> {
    topic.effective.get(MAX_MESSAGE_BYTES)?.trim().parse().ok()
}

/// An existing topic keeps its partitions and replicas. Returns warnings about the options that ask for others.
async fn adopt_layout(
    cluster: &mut ClusterClient,
    queue: &mut PlannedResource,
) -> Result<Vec<String>, QueuePlanError> {
    if !queue.exists {
        return Ok(vec![]);
    }
    let found = cluster.topics(std::slice::from_ref(&queue.name)).await?;
    let all = || found.iter().flat_map(|topic| &topic.partitions);
    let partitions = all().count() as i32;
    // A reassignment adds replicas for a while.
    let replicas = all().map(|partition| partition.replicas.len() as i16).min().unwrap_or(1);
    let counts = [
        ("partitions", queue.partitions.replace(partitions), partitions),
        ("replicas", queue.replicas.replace(replicas).map(i32::from), i32::from(replicas)),
    ];
    let name = &queue.name;
    let warning = |(option, wanted, present): (&str, Option<i32>, i32)| {
        let wanted = wanted.filter(|wanted| *wanted != present)?;
        let present = counted(present, option.trim_end_matches('s'));
        Some(format!(
            "topic {name} keeps its {present}: change the number with drave topic set {name} --{option} {wanted}"
        ))
    };
    Ok(counts.into_iter().filter_map(warning).collect())
}

fn queue_warnings(queue: &PlannedResource, group: &str) -> Vec<String> {
    let name = &queue.name;
    let mut warnings = vec![];
    match queue.own(QUEUE_GROUPS) {
        Some(listed) if !is_listed(listed, group) => warnings.push(format!(
            "queue {name} already has {QUEUE_GROUPS}={listed}, and will keep each job until group {group} has \
             completed it too: to undo this, run drave queue remove-group {name} {}",
            shell_word(group)
        )),
        None if queue.own(TAKES_LETTERS) == Some("true") => warnings.push(format!(
            "topic {name} is a dead-letter topic: the dead letters that group {group} completes are deleted, and \
             can no longer be redriven"
        )),
        _ => {}
    }
    warnings
}

fn group_warnings(group: &PlannedResource) -> Vec<String> {
    let name = &group.name;
    let mut warnings = vec![];
    if let Some(filter) = group.own(SHARE_FILTER) {
        warnings.push(format!(
            "group {name} has {SHARE_FILTER}={filter}: the queue deletes jobs that do not match"
        ));
    }
    if group.has_own_settings() && group.is_changed() {
        warnings.push(format!("the changes to group {name} apply to every topic that it consumes"));
    }
    warnings
}

/// The ways in which the settings that a topic keeps put failed jobs at risk.
fn dead_letter_warnings(topic: &PlannedResource, queue: &PlannedResource, group: &str) -> Vec<String> {
    let name = &topic.name;
    let retention = TopicPolicy::of_values(&topic.effective).retention;
    let mut warnings = vec![];
    if retention.ms.is_some() || retention.bytes.is_some() {
        warnings.push(format!(
            "failed jobs are lost once retention deletes their dead letters: keep them with drave topic set {name} \
             retention.ms=-1 retention.bytes=-1"
        ));
    }
    let redrive = redrive_group_name(group);
    if topic.own(QUEUE_GROUPS).is_some_and(|listed| !is_listed(listed, &redrive)) {
        warnings.push(format!(
            "topic {name} is a queue, and deletes dead letters before they are redriven: add {redrive} to its \
             {QUEUE_GROUPS}"
        ));
    }
    if max_message_bytes(topic).zip(max_message_bytes(queue)).is_some_and(|(letter, job)| letter <= job) {
        warnings.push(format!(
            "a failed job that is too large for topic {name} stays in the queue with all later jobs: raise that \
             topic's {MAX_MESSAGE_BYTES} above the queue's"
        ));
    }
    warnings
}
