//! Share groups as queues of their own. A message to the topic's queue reaches each of them, and whatever a client does
//! under a group's name affects that group alone.

use crate::call::SqsCall;
use crate::error::{SqsCode, SqsError, SqsResult};
use crate::queue::{SqsQueue, missing, share_groups};
use crate::request::is_plain_name;
use client::{ClusterClient, QueueRemoval};
use common::types::Uuid;
use metadata::MetadataImage;
use metadata::change::Operation;
use std::time::Duration;
use tokio::time::Instant;

/// For so long, a group's requests rely on the share coordinators' last answer about the topics that list it.
const PROOF_TIME: Duration = Duration::from_secs(5);

/// The topics that list a group, and the queue among them for which its name stands.
pub(crate) struct ProvenQueues {
    listing: Vec<Uuid>,
    queue: String,
    at: Instant,
}

fn is_listed_name(image: &MetadataImage, name: &str) -> bool {
    name.split('.').all(is_plain_name) && image.configs.queues_listing(name).next().is_some()
}

/// Whether only a group can have this name as a queue.
pub(crate) fn may_name_group(image: &MetadataImage, name: &str) -> bool {
    image.topics.by_name(name).is_none() && is_listed_name(image, name)
}

/// Whether the name means a topic to this user. One that is hidden from them takes no name from their group.
pub(crate) fn names_topic(call: &SqsCall<'_>, name: &str) -> bool {
    call.image().topics.by_name(name).is_some() && call.user().may_see(name)
}

/// The queue for which the name of a group stands, among those in which it has begun.
fn named_queue<'a>(image: &MetadataImage, group: &str, queues: &[&'a str]) -> Option<&'a str> {
    match queues {
        [only] => Some(only),
        _ => queues.iter().copied().find(|queue| image.configs.named_queue(group) == Some(queue)),
    }
}

/// The names under which SQS clients reach a group that has offsets in these topics.
pub fn queue_names(image: &MetadataImage, group: &str, topics: &[&str]) -> Vec<String> {
    let queues = Vec::from_iter(topics.iter().filter_map(|topic| SqsQueue::of_group(image, topic, group)));
    let by_topic = queues.iter().filter(|it| it.is_polled_group()).map(SqsQueue::topic_name);
    let named = named_queue(image, group, &Vec::from_iter(queues.iter().map(SqsQueue::topic_name)));
    let by_group = (named.is_some() && may_name_group(image, group)).then_some(group);
    by_topic.chain(by_group).map(str::to_owned).collect()
}

/// The group of this name, if the name stands for one of its queues, and the user may describe both.
pub async fn find(call: &SqsCall<'_>, group: &str) -> SqsResult<Option<SqsQueue>> {
    let image = call.image();
    if names_topic(call, group) || !is_listed_name(&image, group) || !call.user().may_see_group(group) {
        return Ok(None);
    }
    let topic = queue_of(call, &image, group).await?.filter(|topic| call.user().may_see(topic));
    Ok(topic.and_then(|topic| SqsQueue::of_group(&image, &topic, group)))
}

/// The error for a name that [`find`] has not found, if the user may know that topics list such a group.
pub fn refusal(call: &SqsCall<'_>, group: &str) -> Option<SqsError> {
    let why = ": a group is a queue only if it has begun in a queue topic, which the user may describe; see \
               drave queue list";
    (may_name_group(&call.image(), group) && call.user().may_see_group(group)).then(|| missing(group, why))
}

/// Listing a group needs no permission on it, so a topic's claim is not enough.
async fn queue_of(call: &SqsCall<'_>, image: &MetadataImage, group: &str) -> SqsResult<Option<String>> {
    let topics = Vec::from_iter(image.configs.queues_listing(group).flat_map(|it| image.topics.by_name(it)));
    let listing = Vec::from_iter(topics.iter().map(|topic| topic.id));
    let proven = call.caller.groups.get_or(group.to_owned(), Default::default);
    let is_current = |it: &&ProvenQueues| it.listing == listing && it.at.elapsed() < PROOF_TIME;
    if let Some(earlier) = proven.lock().as_ref().filter(is_current) {
        return Ok(Some(earlier.queue.clone()));
    }
    let mut queues = vec![];
    for topic in topics {
        queues.extend(call.is_queue_of(&topic.name, group).await?.then_some(topic.name.as_str()));
    }
    let queue = named_queue(image, group, &queues).map(str::to_owned);
    *proven.lock() = queue.clone().map(|queue| ProvenQueues { listing, queue, at: Instant::now() });
    Ok(queue)
}

/// The groups that are queues of their own, and that no topic's name leads to. An unavailable share coordinator hides
/// only its own groups, so that other workers still find their queues.
pub(crate) async fn further_groups(call: &SqsCall<'_>, prefix: &str) -> Vec<String> {
    let (image, mut names) = (call.image(), vec![]);
    let further = image.queues().flat_map(|(topic, _)| {
        let polled = image.configs.polled_group(&topic.name);
        share_groups(&image, &topic.name).filter(move |(group, _)| polled != Some(*group))
    });
    for (group, _) in Vec::from_iter(further.filter(|(group, _)| group.starts_with(prefix))) {
        let found = find(call, group).await.ok().flatten();
        names.extend(found.filter(|it| !it.is_polled_group()).map(|it| it.group));
    }
    names
}

/// The value of the header `RECIPIENT` for the messages that a client sends to this queue.
pub fn recipient(image: &MetadataImage, queue: &SqsQueue) -> SqsResult<Option<String>> {
    if queue.has_group_name() && queue.is_fifo() && queue.has_other_groups(image) {
        return Err(SqsCode::UnsupportedOperation.because(format!(
            "group {} cannot take messages of its own, because it shares the deduplication ids of FIFO queue {}: send \
             to that queue, which reaches all its groups",
            queue.group,
            queue.topic_name()
        )));
    }
    Ok(queue.has_group_name().then(|| queue.address()))
}

/// Removes a group from its topic, and deletes it unless it has another use. Its dead letters stay.
pub async fn delete(call: &SqsCall<'_>, queue: SqsQueue) -> SqsResult<()> {
    call.require_on_topic(Operation::AlterConfigs, queue.topic_name())?;
    call.require_on_group(Operation::Delete, &queue.group)?;
    call.require_on_group(Operation::AlterConfigs, &queue.group)?;
    call.catch_up().await?;
    let image = call.image();
    let queue = queue.renewed(&image)?;
    let (group, topic) = (&queue.group, queue.topic_name());
    if queue.is_polled_group() || !queue.has_other_groups(&image) {
        return Err(SqsCode::UnsupportedOperation.because(format!(
            "group {group} is the first or the last one of queue {topic}: delete that queue after its other groups"
        )));
    }
    crate::manage::refuse_protected(&image, topic)?;
    call.administer(async move |cluster: &mut ClusterClient| {
        let (group, topic) = (&queue.group, queue.topic_name());
        let inventory = crate::manage::inventory_without_claims(&image, &queue);
        let removal = QueueRemoval::prepare(cluster, &inventory, topic, group).await?;
        removal.unlist_group(cluster, topic).await?;
        crate::manage::delete_group(cluster, &removal).await
    })
    .await
}
