//! Brings back the group of a restored queue, from what the broker has saved at its deletion.

use crate::{ClientError, ClusterClient, ConfigOwner, OffsetAt, PlannedResource};
use base64::prelude::{BASE64_STANDARD_NO_PAD, Engine};
use common::problems::shell_word;
use common::types::{ErrorCode, PortableProgress, Uuid};
use config::QUEUE_GROUPS;
use std::collections::BTreeMap;
use std::slice::from_ref;
use storage::kafka_uuid;
use transport::wire::queues::{QueueRequest, SavedGroup, SavedQueue};

/// The progress comes first: SQS workers find the queue as soon as its group has settings. Returns the warnings.
async fn restore(
    cluster: &mut ClusterClient,
    saved: &SavedGroup,
    (queue, id): (&str, Uuid),
    has_progress: bool,
) -> Result<Vec<String>, ClientError> {
    let request = |validate_only| QueueRequest::RestoreGroup { queue: id, validate_only };
    cluster.change_queue(&request(true)).await?;
    if !has_progress {
        restore_progress(cluster, saved, queue).await?;
    }
    cluster.change_queue(&request(false)).await?;
    Ok(if has_progress { vec![] } else { gaps(saved) })
}

async fn restore_progress(
    cluster: &mut ClusterClient,
    saved: &SavedGroup,
    queue: &str,
) -> Result<(), ClientError> {
    let (mut starts, mut beyond) = (BTreeMap::new(), BTreeMap::new());
    for topic in cluster.topics(&[queue.to_owned()]).await? {
        let leaders = topic.leaders()?;
        let first = cluster.offsets(&leaders, OffsetAt::Start).await?;
        for (place, end) in cluster.offsets(&leaders, OffsetAt::End).await? {
            let bytes = saved.progress.get(&place.1).and_then(|it| BASE64_STANDARD_NO_PAD.decode(it).ok());
            let progress =
                bytes.and_then(|it| PortableProgress::decode(&it)).unwrap_or_default().within(0..end);
            let start = progress.first_unfinished(first.get(&place).copied().unwrap_or(0));
            beyond.insert(place.1, progress.encode());
            starts.insert(place, start);
        }
    }
    cluster
        .retry_for_new_topic(async |it| it.set_share_progress(&saved.name, &starts, beyond.clone()).await)
        .await
}

/// The parts of the progress that a restore lacks.
fn gaps(saved: &SavedGroup) -> Vec<String> {
    let (name, copy) = (&saved.name, "copy them from the dead-letter topic with drave topic copy");
    let cut = format!(
        "the progress of group {name} was too scattered to save: it repeats the finished jobs behind its oldest \
         waiting one"
    );
    let letters =
        format!("`drave group redrive` cannot return the earlier dead letters of group {name}: {copy}");
    let redriven =
        format!("the redriven jobs of group {name} ({}) were not restored: {copy}", saved.redriven);
    let all = [(saved.is_cut, cut), (saved.has_dead_letters, letters), (saved.redriven > 0, redriven)];
    all.into_iter().filter_map(|(applies, warning)| applies.then_some(warning)).collect()
}

/// The remains of a queue's group.
enum GroupRemains {
    None,
    /// Share consumers were running, so the deletion has removed only the settings.
    Progress,
    InUse,
}

impl GroupRemains {
    async fn of(cluster: &mut ClusterClient, group: &str, queue: &str) -> Result<GroupRemains, ClientError> {
        if PlannedResource::read(cluster, ConfigOwner::Group, group).await?.has_own_settings() {
            return Ok(GroupRemains::InUse);
        }
        let Some(listed) = cluster.groups().await?.into_iter().find(|listed| listed.group == group) else {
            return Ok(GroupRemains::None);
        };
        let reads_only_queue =
            listed.is_share() && cluster.shared_offsets(group).await?.keys().all(|(topic, _)| topic == queue);
        Ok(if reads_only_queue { GroupRemains::Progress } else { GroupRemains::InUse })
    }
}

/// Brings back the group of a restored queue. Returns a warning for each thing that is missing. If the topic
/// `has_replaced` a newer one, its groups may be those of that topic.
pub async fn finish_queue_restore(
    cluster: &mut ClusterClient,
    (queue, id): (&str, Uuid),
    saved: &SavedQueue,
    has_replaced: bool,
) -> Result<Vec<String>, ClientError> {
    let topic = PlannedResource::read(cluster, ConfigOwner::Topic, queue).await?;
    let mut warnings = vec![];
    for (name, id) in &saved.parts {
        warnings.extend(missing_part(cluster, name, *id).await);
    }
    let listed = topic.own(QUEUE_GROUPS).into_iter().flat_map(|groups| groups.split(',')).map(str::trim);
    for group in listed.filter(|group| !group.is_empty() && !group.ends_with(".redrive")) {
        let saved = saved.group.as_ref().filter(|saved| saved.name == group);
        let why = match (GroupRemains::of(cluster, group, queue).await, saved) {
            (Ok(GroupRemains::InUse | GroupRemains::Progress), None) if !has_replaced => continue,
            (Ok(GroupRemains::InUse), _) => "a group of that name is in use".to_owned(),
            (Ok(_), None) => "no deletion has saved the group".to_owned(),
            (Ok(remains), Some(saved)) => {
                match restore(cluster, saved, (queue, id), matches!(remains, GroupRemains::Progress)).await {
                    Ok(gaps) => {
                        warnings.extend(gaps);
                        continue;
                    }
                    Err(error) => error.to_string(),
                }
            }
            (Err(error), _) => error.to_string(),
        };
        let remedy = match saved {
            Some(_) => {
                format!("Once that is resolved, run drave topic delete {queue}, and restore the topic again")
            }
            None => format!("A backup has both: see drave backup restore --topic {queue}"),
        };
        warnings.push(format!(
            "the progress and the attributes of group {group} were not restored, so it may repeat finished jobs: {why}. \
             {remedy}"
        ));
    }
    Ok(warnings)
}

/// The broker restores a queue's other topics with it, as far as it can.
async fn missing_part(cluster: &mut ClusterClient, name: &String, id: Uuid) -> Option<String> {
    let why = match cluster.topics(from_ref(name)).await {
        Ok(found) if found.iter().any(|topic| topic.id == id) => return None,
        Ok(_) => "a newer topic has its name. Once that one is empty, delete it, and run",
        Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
            "you lack the permission, or it is gone. An administrator can try"
        }
        Err(_) => "for the reason, run",
    };
    let (name, id) = (shell_word(name), kafka_uuid::encode(id));
    Some(format!("the queue's topic {name} was not restored: {why} drave topic restore {name} --id={id}"))
}
