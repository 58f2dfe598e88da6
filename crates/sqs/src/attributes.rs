//! GetQueueAttributes and SetQueueAttributes. The attributes that can be set are settings of the queue's group,
//! except for those for sending and of FIFO queues, which belong to its topic.

use crate::call::{SqsCall, SqsReply, reply};
use crate::caller::{check_partition, offline};
use crate::error::{SqsCode, SqsError, SqsResult};
use crate::fifo::FifoAttributes;
use crate::message::{MAX_BYTES, MAX_DELAY_SECONDS};
use crate::queue::{DELAY, MAX_SIZE, SqsQueue, VISIBILITY_TIMEOUT, WAIT, arn_of, by_leader, topic_key};
use crate::redrive;
use crate::request::{SqsRequest, names, pairs};
use client::{ClientError, ClusterClient, ConfigOwner, PlannedResource};
use config::{GroupSetting, MAX_RECEIVES, RedrivePolicy, TopicSetting};
use metadata::change::Operation;
use metadata::features::records_queues;
use metadata::image::TopicImage;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use transport::wire::leases::{LeaseAction, LeaseRequest, MAX_DURATION_MS, MAX_WAIT_MS};
use transport::wire::queues::PartClaim;

const TTL: &str = GroupSetting::SHARE_TTL_MS.name;
const SIZE: &str = "MaximumMessageSize";
/// Each numeric attribute with its group setting, its values, and the setting's value for an attribute of 1.
const SETTINGS: [(&str, &str, RangeInclusive<u32>, usize); 5] = [
    ("DelaySeconds", DELAY, 0..=MAX_DELAY_SECONDS, 1000),
    (SIZE, MAX_SIZE, 1024..=MAX_BYTES as u32, 1),
    ("MessageRetentionPeriod", TTL, 60..=14 * 24 * 60 * 60, 1000),
    ("ReceiveMessageWaitTimeSeconds", WAIT, 0..=MAX_WAIT_MS / 1000, 1000),
    ("VisibilityTimeout", VISIBILITY_TIMEOUT, 0..=MAX_DURATION_MS / 1000, 1000),
];
const REDRIVE_POLICY: &str = "RedrivePolicy";
const VISIBLE: &str = "ApproximateNumberOfMessages";
const HIDDEN: &str = "ApproximateNumberOfMessagesNotVisible";
const DELAYED: &str = "ApproximateNumberOfMessagesDelayed";
const ARN: &str = "QueueArn";
const READ_ONLY: [&str; 6] = [VISIBLE, HIDDEN, DELAYED, ARN, "CreatedTimestamp", "LastModifiedTimestamp"];
/// The other attributes that AWS defines. Each has the value that asks for nothing, as an empty one does, and the way
/// to get the effect of the other values. They are not stored, and reading one returns nothing.
const NEUTRAL: [(&str, &str, &str); 5] = [
    ("KmsDataKeyReusePeriodSeconds", "300", NO_ENCRYPTION),
    ("KmsMasterKeyId", "", NO_ENCRYPTION),
    ("Policy", "{}", "use drave acl add instead"),
    (
        "RedriveAllowPolicy",
        r#"{"redrivePermission":"allowAll"}"#,
        "limit Write on the queue with drave acl add instead",
    ),
    ("SqsManagedSseEnabled", "false", NO_ENCRYPTION),
];
const NO_ENCRYPTION: &str = "encrypt the brokers' disks instead";
/// The bytes that a batch, a key and the headers of this package can add to a message without attributes.
const RECORD_OVERHEAD: usize = 512;

/// The valid attributes of a request, without the neutral ones.
#[derive(Clone, Default)]
pub(crate) struct QueueAttributes {
    /// Each name with its group setting and the value of that.
    numbers: Vec<(&'static str, &'static str, usize)>,
    /// `Some(None)` asks for no policy.
    pub redrive: Option<Option<RedrivePolicy>>,
    pub fifo: FifoAttributes,
}

pub(crate) fn to_set(request: &SqsRequest) -> SqsResult<QueueAttributes> {
    let mut attributes = QueueAttributes::default();
    for (name, value) in pairs("Attributes", &request.attributes, 32)? {
        if let Some((name, key, range, unit)) = SETTINGS.into_iter().find(|(known, ..)| known == name) {
            let (least, most) = (range.start(), range.end());
            let invalid = || {
                SqsCode::InvalidAttributeValue
                    .because(format!("{name} must be from {least} to {most}, but is {value}"))
            };
            let number: u32 = value.parse().ok().filter(|it| range.contains(it)).ok_or_else(invalid)?;
            attributes.numbers.push((name, key, number as usize * unit));
        } else if name == REDRIVE_POLICY {
            attributes.redrive = Some(redrive::parse(value)?);
        } else if !attributes.fifo.add(name, value)? {
            require_neutral(name, value)?;
        }
    }
    Ok(attributes)
}

fn require_neutral(name: &str, value: &str) -> SqsResult<()> {
    if READ_ONLY.contains(&name) {
        return Err(SqsCode::InvalidAttributeName.because(format!("the attribute {name} is read-only")));
    }
    let (_, neutral, advice) =
        NEUTRAL.into_iter().find(|(known, ..)| *known == name).ok_or_else(|| unknown(name))?;
    // All neutral values are JSON, whose spacing varies. Python spells its flags with a capital.
    let meaning = |text: &str| text.to_ascii_lowercase().parse::<Value>().ok();
    if value.is_empty() || meaning(value).is_some_and(|it| Some(it) == meaning(neutral)) {
        return Ok(());
    }
    Err(SqsCode::InvalidAttributeValue
        .because(format!("cannot set the attribute {name} to this value: {advice}")))
}

fn unknown(name: &str) -> SqsError {
    SqsCode::InvalidAttributeName.because(format!("queues have no attribute {name:?}"))
}

impl QueueAttributes {
    /// The group settings. An attribute for sending is left out if it has its `present` value, so that it needs no
    /// permission on the topic.
    pub fn settings(&self, present: &dyn Fn(&str) -> usize) -> Vec<(&'static str, String)> {
        let is_new = |key, value| topic_key(key).is_none() || present(key) != value;
        let numbers = self.numbers.iter().filter(|(_, key, value)| is_new(*key, *value));
        let policy = self.redrive.iter().flatten().flat_map(redrive::settings);
        numbers.map(|(_, key, value)| (*key, value.to_string())).chain(policy).collect()
    }

    /// The name of an attribute for which the queue has another value.
    pub fn difference(&self, queue: &SqsQueue) -> Option<&'static str> {
        let number = self.numbers.iter().find(|(_, key, value)| queue.number(key) != *value);
        let has_other_policy = self.redrive.as_ref().is_some_and(|policy| *policy != queue.redrive_policy());
        let of_fifo = self.fifo.changes(&queue.topic_settings).first().map(|(name, ..)| *name);
        number.map(|(name, ..)| *name).or(has_other_policy.then_some(REDRIVE_POLICY)).or(of_fifo)
    }

    /// They belong to the topic, so a client can only repeat their values under the name of a group.
    fn remove_those_for_sending(&mut self, queue: &SqsQueue) -> SqsResult<()> {
        let numbers = self.numbers.extract_if(.., |(_, key, _)| topic_key(key).is_some()).collect();
        let for_sending = QueueAttributes { numbers, redrive: None, fifo: self.fifo.clone() };
        for_sending.difference(queue).map_or(Ok(()), |name| {
            let why = format!("{name} applies to all groups of queue {}: set it there", queue.topic_name());
            Err(SqsCode::InvalidAttributeName.because(why))
        })
    }

    pub fn has_delay(&self) -> bool {
        self.numbers.iter().any(|(_, key, ms)| *key == DELAY && *ms > 0)
    }

    fn size(&self) -> Option<usize> {
        self.numbers.iter().find(|(name, ..)| *name == SIZE).map(|(.., bytes)| *bytes)
    }
}

/// Removes the attributes for sending from the settings of a group, and returns them as those of the topic.
pub(crate) fn take_topic_settings(values: &mut Vec<(&'static str, String)>) -> Vec<(&'static str, String)> {
    let taken = values.extract_if(.., |(key, _)| topic_key(key).is_some());
    taken.filter_map(|(key, value)| Some((topic_key(key)?, value))).collect()
}

fn owned(values: Vec<(&str, String)>) -> Vec<(String, String)> {
    values.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
}

pub async fn set(call: &SqsCall<'_>, queue: SqsQueue, request: &SqsRequest) -> SqsResult<()> {
    let mut wanted = to_set(request)?;
    if request.attributes.as_ref().is_none_or(|attributes| attributes.0.is_empty()) {
        return Err(SqsCode::MissingParameter.because("Attributes is required, and cannot be empty"));
    }
    call.require_on_group(Operation::AlterConfigs, &queue.group)?;
    call.catch_up().await?;
    let (mut queue, has_topic_keys) = (queue.renewed(&call.image())?, records_queues(&call.image()));
    if wanted.redrive.is_some() || wanted.numbers.iter().any(|(_, key, _)| topic_key(key).is_none()) {
        queue = queue.with_group()?;
    }
    wanted.fifo.check(queue.is_fifo(), &queue.topic_settings, wanted.has_delay())?;
    if queue.has_group_name() {
        wanted.remove_those_for_sending(&queue)?;
    }
    if let Some(Some(policy)) = &wanted.redrive {
        redrive::check(call, (queue.topic_name(), queue.is_fifo()), &queue.group, policy).await?;
    }
    call.administer(async move |cluster| {
        if let Some(size) = wanted.size()
            && size > max_size_in(cluster, queue.topic_name()).await?
        {
            return Err(SqsCode::InvalidAttributeValue.because(format!(
                "{SIZE} needs a max.message.bytes of {} on the topics of queue {}: raise it with drave topic set",
                size + RECORD_OVERHEAD,
                queue.topic_name()
            )));
        }
        let mut values = wanted.settings(&|key| queue.number(key));
        let mut of_topic = if has_topic_keys { take_topic_settings(&mut values) } else { vec![] };
        of_topic.extend(wanted.fifo.changes(&queue.topic_settings).into_iter().map(|(_, key, value)| (key, value)));
        if !of_topic.is_empty() {
            cluster.set_configs(ConfigOwner::Topic, queue.topic_name(), &owned(of_topic), &[]).await?;
        }
        if wanted.redrive == Some(None) && queue.redrive_policy().is_some() {
            let claim = PartClaim { queue: queue.topic_name().to_owned(), group: Some(queue.group.clone()) };
            values.push(redrive::own_dead_letter_topic(cluster, &claim).await?);
            return Ok(cluster.set_claiming(&claim, &owned(values), &[MAX_RECEIVES.to_owned()]).await?);
        }
        Ok(cluster.set_configs(ConfigOwner::Group, &queue.group, &owned(values), &[]).await?)
    })
    .await
}

pub async fn get(call: &SqsCall<'_>, queue: SqsQueue, request: &SqsRequest) -> SqsReply {
    let wanted = names("AttributeNames", &request.attribute_names)?;
    let stored = || SETTINGS.iter().map(|(name, ..)| *name).chain([REDRIVE_POLICY]);
    let known = || {
        stored()
            .chain(READ_ONLY)
            .chain(NEUTRAL.map(|(name, ..)| name))
            .chain(FifoAttributes::names())
            .chain(["All"])
    };
    if let Some(name) = wanted.iter().find(|name| known().all(|known| known != *name)) {
        return Err(unknown(name));
    }
    let is_wanted = |name: &str| wanted.iter().any(|it| it == name || it == "All");
    let mut values = BTreeMap::from_iter([(ARN, arn_of(queue.name()))]);
    values.extend(FifoAttributes::of(&queue.topic_settings));
    // Senders may read these two without a permission on the group, as long as the queue has no redrive policy.
    let needs_group =
        |name: &&str| *name != SIZE && (*name != REDRIVE_POLICY || queue.redrive_policy().is_some());
    if stored().filter(needs_group).any(is_wanted) {
        call.require_on_group(Operation::DescribeConfigs, &queue.group)?;
        // Without a TTL, a queue has no retention period.
        let present = SETTINGS.iter().filter(|(_, key, ..)| *key != TTL || queue.number(TTL) > 0);
        values.extend(present.map(|(name, key, _, unit)| (*name, (queue.number(key) / unit).to_string())));
        values.extend(queue.redrive_policy().map(|policy| (REDRIVE_POLICY, redrive::text(&policy))));
    }
    if is_wanted(VISIBLE) || is_wanted(HIDDEN) {
        let (visible, hidden) = count(call, &queue, LeaseAction::Count).await?;
        values.extend([(VISIBLE, visible.to_string()), (HIDDEN, hidden.to_string())]);
    }
    // In a mirror, no broker tracks the pending records.
    if is_wanted(DELAYED) && !queue.schedule(&call.image()).is_some_and(|topic| topic.is_read_only()) {
        values.insert(DELAYED, count(call, &queue, LeaseAction::CountScheduled).await?.0.to_string());
    }
    if is_wanted(SIZE) {
        let limit = queue.number(MAX_SIZE);
        let room =
            call.administer(async move |cluster| max_size_in(cluster, queue.topic_name()).await).await?;
        values.insert(SIZE, room.min(limit).to_string());
    }
    values.retain(|name, _| is_wanted(name));
    reply(&if values.is_empty() { json!({}) } else { json!({ "Attributes": values }) })
}

/// The size of the largest message that fits into a topic.
async fn max_size_in(cluster: &mut ClusterClient, topic: &str) -> SqsResult<usize> {
    Ok(max_batch_bytes(cluster, topic).await?.saturating_sub(RECORD_OVERHEAD))
}

/// `max.message.bytes` of a topic.
pub async fn max_batch_bytes(cluster: &mut ClusterClient, topic: &str) -> Result<usize, SqsError> {
    let settings = PlannedResource::read(cluster, ConfigOwner::Topic, topic).await?.effective;
    let bytes =
        settings.get(TopicSetting::MAX_MESSAGE_BYTES.name).and_then(|bytes| bytes.trim().parse().ok());
    bytes.ok_or_else(|| SqsCode::QueueDoesNotExist.because(format!("queue {topic} was deleted")))
}

/// The waiting and the locked records of all partitions.
pub async fn count(call: &SqsCall<'_>, queue: &SqsQueue, action: LeaseAction) -> SqsResult<(i64, i64)> {
    loop {
        let topic = match action {
            LeaseAction::CountScheduled => queue.schedule(&call.image()),
            _ => Some(queue.renewed(&call.image())?.topic),
        };
        let Some(topic) = topic else { return Ok((0, 0)) };
        match count_once(call, &queue.group, &topic, &action).await {
            Ok(counts) => return Ok(counts),
            Err(error) => call.prepare_retry(queue, error).await?,
        }
    }
}

async fn count_once(
    call: &SqsCall<'_>,
    group: &str,
    topic: &TopicImage,
    action: &LeaseAction,
) -> Result<(i64, i64), ClientError> {
    if topic.partitions().any(|partition| partition.leader.is_none()) {
        return Err(offline(topic));
    }
    let (mut waiting, mut locked) = (0, 0);
    for (leader, partitions) in by_leader(topic, 0) {
        let request =
            LeaseRequest { group: group.to_owned(), topic: topic.id, partitions, action: action.clone() };
        let (response, _) = call.caller.lease(leader, &request).await?;
        let mut codes = request.partitions.iter().zip(response.errors);
        codes.try_for_each(|(index, code)| check_partition(topic, *index, code, None))?;
        (waiting, locked) = (waiting + response.waiting, locked + response.locked);
    }
    Ok((waiting, locked))
}
