//! Lets the restore of a deleted queue's topic bring back its group.
//!
//! The deletion stores the group in a setting of the topic, so that it lasts as long as the topic can be restored, and
//! a new queue of the same name knows nothing of it. Both steps are ordinary requests of their user.

use crate::{ClientError, ClusterClient, ConfigOwner, OffsetAt, PlannedResource, QueueInventory};
use base64::prelude::{BASE64_STANDARD_NO_PAD, Engine};
use common::btree::{IntoBTree, btree_set};
use common::problems::shell_word;
use common::types::{ErrorCode, Offset, PortableProgress, RangeValues, Uuid};
use config::{Overrides, QUEUE_GROUPS};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::slice::from_ref;

const SAVED_GROUP: &str = "drave.queue.saved.group";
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
    /// The queue's schedules and dead-letter topics.
    other_topics: Vec<String>,
}

pub(crate) async fn save(
    cluster: &mut ClusterClient,
    inventory: &QueueInventory,
    queue: &str,
    group: &str,
) -> Result<(), ClientError> {
    let found = cluster.share_progress(group, &btree_set([queue])).await?;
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
        (self.progress, self.is_cut) = (progress.iter().map(text).into_btree(), is_cut);
        serde_json::to_string(self).unwrap_or_default()
    }

    /// The progress comes first: SQS workers find the queue as soon as its group has settings.
    async fn restore(&self, cluster: &mut ClusterClient, queue: &str) -> Result<(), ClientError> {
        let settings = Vec::from_iter(self.settings.clone());
        cluster.check_configs(ConfigOwner::Group, &self.name, &settings, &[]).await?;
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
            .await?;
        cluster.set_configs(ConfigOwner::Group, &self.name, &settings, &[]).await
    }

    /// The warnings after a successful restore.
    fn gaps(&self) -> Vec<String> {
        let name = &self.name;
        let cut = format!(
            "the progress of group {name} was too scattered to save: it repeats the finished jobs behind its oldest \
             waiting one"
        );
        let letters = format!(
            "drave group redrive cannot return the earlier dead letters of group {name}: copy them to the queue with \
             drave topic copy"
        );
        self.is_cut.then_some(cut).into_iter().chain(self.has_dead_letters.then_some(letters)).collect()
    }
}

/// Brings back the group of a restored queue. Returns a warning for each thing that is missing.
#[doc(hidden)]
pub async fn restore_queue_group(
    cluster: &mut ClusterClient,
    queue: &str,
    id: Uuid,
) -> Result<Vec<String>, ClientError> {
    let topic = PlannedResource::read(cluster, ConfigOwner::Topic, queue).await?;
    let saved = topic.own(SAVED_GROUP).and_then(|text| serde_json::from_str::<SavedGroup>(text).ok());
    let (saved, mut warnings) = (saved.filter(|saved| saved.topic == id), vec![]);
    let listed = topic.own(QUEUE_GROUPS).into_iter().flat_map(|groups| groups.split(',')).map(str::trim);
    for group in listed.filter(|group| !group.is_empty() && !group.ends_with(".redrive")) {
        let saved = saved.as_ref().filter(|saved| saved.name == group);
        let why = match (is_in_use(cluster, group).await, saved) {
            (Ok(true), None) => continue,
            (Ok(true), Some(_)) => "a group of that name is in use".to_owned(),
            (Ok(false), None) => "the group does not exist, and no deletion has saved it".to_owned(),
            (Ok(false), Some(saved)) => match saved.restore(cluster, queue).await {
                Ok(()) => {
                    warnings.extend(saved.gaps());
                    continue;
                }
                Err(error) => error.to_string(),
            },
            (Err(error), _) => error.to_string(),
        };
        warnings.push(format!(
            "the progress and the attributes of group {group} were not restored, so it may repeat finished jobs: {why}. \
             A backup has both: see drave backup restore --topic {}",
            shell_word(queue)
        ));
    }
    for name in saved.iter().flat_map(|saved| &saved.other_topics) {
        let found = cluster.optional().configs(ConfigOwner::Topic, from_ref(name)).await;
        if found.is_err_and(|error| error.code() == Some(ErrorCode::UnknownTopicOrPartition)) {
            warnings.push(format!("the queue also needs its topic {name}: run drave topic restore {name}"));
        }
    }
    if topic.own(SAVED_GROUP).is_some() {
        // It has no effect while the topic exists, and the next deletion replaces it.
        let _ =
            cluster.optional().set_configs(ConfigOwner::Topic, queue, &[], &[SAVED_GROUP.to_owned()]).await;
    }
    Ok(warnings)
}

async fn is_in_use(cluster: &mut ClusterClient, group: &str) -> Result<bool, ClientError> {
    Ok(PlannedResource::read(cluster, ConfigOwner::Group, group).await?.has_own_settings()
        || cluster.groups().await?.iter().any(|listed| listed.group == group))
}
