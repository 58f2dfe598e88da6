//! Lets the restore of a deleted queue's topic bring back its group.
//!
//! The deletion stores the group in a setting of the topic, so that it lasts as long as the topic can be restored, and
//! a new queue of the same name knows nothing of it. Both steps are ordinary requests of their user.

use crate::queue_plan::{dead_letter_name, sqs_dead_letter_name};
use crate::{ClientError, ClusterClient, ConfigOwner, OffsetAt, PlannedResource, QueueInventory};
use base64::prelude::{BASE64_STANDARD_NO_PAD, Engine};
use common::problems::shell_word;
use common::types::{ErrorCode, Offset, PortableProgress, RangeValues, Uuid};
use config::{DEAD_LETTER_TOPIC, Overrides, QUEUE_GROUPS, TopicSetting};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::slice::from_ref;

const SAVED_GROUP: &str = TopicSetting::QUEUE_SAVED_GROUP.name;
/// The longest value of a setting.
const MAX_BYTES: usize = i16::MAX as usize;

/// The value of [`SAVED_GROUP`], in JSON.
#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
struct SavedGroup {
    /// A copy of the setting in another topic does not apply.
    topic: Uuid,
    name: String,
    settings: Overrides,
    /// By partition, in Base64.
    progress: BTreeMap<i32, String>,
    /// The progress ends at the oldest unfinished record, because the rest did not fit.
    is_cut: bool,
    has_dead_letters: bool,
    /// The waiting jobs that only their dead letters contain.
    redriven: i64,
    /// The queue's schedules and dead-letter topics.
    other_topics: Vec<String>,
}

pub(crate) async fn save(
    cluster: &mut ClusterClient,
    inventory: &QueueInventory,
    queue: &str,
    group: &str,
) -> Result<(), ClientError> {
    let found = cluster.share_progress(group, &BTreeSet::from_iter([queue])).await?;
    let topics = cluster.source_topics(Some(vec![queue.to_owned()])).await?;
    let backlogs = cluster.share_backlogs(group, &topics).await?;
    let mut settings = inventory.groups.get(group).map_or_else(Overrides::new, |own| (**own).clone());
    settings.retain(|key, _| is_setting(key));
    let others = inventory.schedules_of(queue).into_iter().chain(inventory.dead_letter_topics_of(queue));
    let mut saved = SavedGroup {
        topic: topics.get(queue).map_or(Uuid::nil(), |topic| topic.id),
        name: group.to_owned(),
        settings,
        has_dead_letters: backlogs.values().filter_map(|it| it.history).any(|it| it.given_up > 0),
        redriven: backlogs.values().map(|it| it.redriven).sum(),
        other_topics: others.map(str::to_owned).collect(),
        ..SavedGroup::default()
    };
    let progress = Vec::from_iter(found.into_iter().map(|((_, index), it)| (index, without_retained(it))));
    let mut value = saved.encode(&progress, false);
    if value.len() > MAX_BYTES {
        value = saved.encode(&progress, true);
    }
    cluster.set_configs(ConfigOwner::Topic, queue, &[(SAVED_GROUP.to_owned(), value)], &[]).await
}

/// Excludes the state of move tasks, and the users on whose behalf the broker writes.
fn is_setting(key: &str) -> bool {
    config::keys::find(config::Scope::Group, key).is_some_and(|it| !it.internal)
        && !key.starts_with("drave.sqs.move.")
}

/// The queue would delete a failed job that counts as finished, although its dead letter does not contain it.
fn without_retained((progress, retained): (PortableProgress, Vec<(Offset, Offset)>)) -> PortableProgress {
    let mut others = RangeValues::default();
    others.insert(0, Offset::MAX - 1, ());
    retained.into_iter().for_each(|(first, last)| others.remove(first, last));
    progress.finished_only_in(&others)
}

impl SavedGroup {
    fn encode(&mut self, progress: &[(i32, PortableProgress)], is_cut: bool) -> String {
        let text = |(index, progress): &(i32, PortableProgress)| {
            let end = if is_cut { progress.first_unfinished(0) } else { Offset::MAX };
            (*index, BASE64_STANDARD_NO_PAD.encode(progress.within(0..end).encode()))
        };
        (self.progress, self.is_cut) = (progress.iter().map(text).collect(), is_cut);
        serde_json::to_string(self).unwrap_or_default()
    }

    /// The progress comes first: SQS workers find the queue as soon as its group has settings. Returns the warnings.
    async fn restore(
        &self,
        cluster: &mut ClusterClient,
        queue: &str,
        has_progress: bool,
    ) -> Result<Vec<String>, ClientError> {
        let settings = Vec::from_iter(self.settings.clone().into_iter().filter(|(key, _)| is_setting(key)));
        cluster.check_configs(ConfigOwner::Group, &self.name, &settings, &[]).await?;
        if !has_progress {
            self.restore_progress(cluster, queue).await?;
        }
        cluster.set_configs(ConfigOwner::Group, &self.name, &settings, &[]).await?;
        // The owner of the topic can have written this setting.
        let defaults = [dead_letter_name(queue), sqs_dead_letter_name(queue)];
        let target = self.settings.get(DEAD_LETTER_TOPIC).filter(|topic| !defaults.contains(topic));
        let notice =
            target.map(|it| format!("group {} now writes dead letters to {it} on your behalf", self.name));
        Ok(notice.into_iter().chain(if has_progress { vec![] } else { self.gaps() }).collect())
    }

    async fn restore_progress(&self, cluster: &mut ClusterClient, queue: &str) -> Result<(), ClientError> {
        let (mut starts, mut beyond) = (BTreeMap::new(), BTreeMap::new());
        for topic in cluster.topics(&[queue.to_owned()]).await? {
            let leaders = topic.leaders()?;
            let first = cluster.offsets(&leaders, OffsetAt::Start).await?;
            for (place, end) in cluster.offsets(&leaders, OffsetAt::End).await? {
                let bytes = self.progress.get(&place.1).and_then(|it| BASE64_STANDARD_NO_PAD.decode(it).ok());
                let progress =
                    bytes.and_then(|it| PortableProgress::decode(&it)).unwrap_or_default().within(0..end);
                let start = progress.first_unfinished(first.get(&place).copied().unwrap_or(0));
                beyond.insert(place.1, progress.encode());
                starts.insert(place, start);
            }
        }
        cluster
            .retry_for_new_topic(async |it| it.set_share_progress(&self.name, &starts, beyond.clone()).await)
            .await
    }

    /// The parts of the progress that a restore lacks.
    fn gaps(&self) -> Vec<String> {
        let (name, copy) = (&self.name, "copy them from the dead-letter topic with drave topic copy");
        let cut = format!(
            "the progress of group {name} was too scattered to save: it repeats the finished jobs behind its oldest \
             waiting one"
        );
        let letters =
            format!("`drave group redrive` cannot return the earlier dead letters of group {name}: {copy}");
        let redriven =
            format!("the redriven jobs of group {name} ({}) were not restored: {copy}", self.redriven);
        let all = [(self.is_cut, cut), (self.has_dead_letters, letters), (self.redriven > 0, redriven)];
        all.into_iter().filter_map(|(applies, warning)| applies.then_some(warning)).collect()
    }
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
pub async fn restore_queue_group(
    cluster: &mut ClusterClient,
    (queue, id): (&str, Uuid),
    has_replaced: bool,
) -> Result<Vec<String>, ClientError> {
    let topic = PlannedResource::read(cluster, ConfigOwner::Topic, queue).await?;
    let saved = topic.own(SAVED_GROUP).and_then(|text| serde_json::from_str::<SavedGroup>(text).ok());
    let (saved, mut warnings) = (saved.filter(|saved| saved.topic == id), vec![]);
    let listed = topic.own(QUEUE_GROUPS).into_iter().flat_map(|groups| groups.split(',')).map(str::trim);
    for group in listed.filter(|group| !group.is_empty() && !group.ends_with(".redrive")) {
        let saved = saved.as_ref().filter(|saved| saved.name == group);
        let why = match (GroupRemains::of(cluster, group, queue).await, saved) {
            (Ok(GroupRemains::InUse | GroupRemains::Progress), None) if !has_replaced => continue,
            (Ok(GroupRemains::InUse), _) => "a group of that name is in use".to_owned(),
            (Ok(_), None) => "no deletion has saved the group".to_owned(),
            (Ok(remains), Some(saved)) => {
                match saved.restore(cluster, queue, matches!(remains, GroupRemains::Progress)).await {
                    Ok(gaps) => {
                        warnings.extend(gaps);
                        // The setting has no effect while the topic exists, and the next deletion replaces it.
                        let _ = cluster
                            .set_configs(ConfigOwner::Topic, queue, &[], &[SAVED_GROUP.to_owned()])
                            .await;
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
    for name in saved.iter().flat_map(|saved| &saved.other_topics) {
        let found = cluster.configs(ConfigOwner::Topic, from_ref(name)).await;
        if found.is_err_and(|error| error.code() == Some(ErrorCode::UnknownTopicOrPartition)) {
            warnings.push(format!(
                "the queue also needs its topic {name}: run drave topic restore {}",
                shell_word(name)
            ));
        }
    }
    Ok(warnings)
}
