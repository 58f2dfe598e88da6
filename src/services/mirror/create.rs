//! Plans and creates a mirror. A failback also takes over the topics from which the source was promoted.

use super::acls::read_acls;
use super::report::positions;
use super::supervisor::SyncFindings;
use super::topics::{SourceTopics, TOPIC_OPERATIONS, is_selected, read_offsets, read_settings};
use super::{Mirror, MirrorResult, item_error, source_error};
use crate::services::configs;
use cli::{ClusterClient, OffsetAt, PartitionPlace};
use common::config::{Overrides, may_have_remote_segments};
use common::mirror::*;
use common::types::{ErrorCode, Offset, TopicPartition, whole_match};
use metadata::change::{AclResourceType, MirrorDefinition, Operation};
use metadata::controller::MirrorEdit;
use metadata::image::{ConfigResource, TopicImage};
use metadata::principals::ConfigRequester;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

const MAX_NAME_BYTES: usize = 100;

/// A local topic, and its promoted copy at the source.
struct Rejoined {
    local: Arc<TopicImage>,
    copy: MirroredTopic,
}

/// The offsets that a failback discards, for each partition. They can be empty.
type Tails = BTreeMap<TopicPartition, Range<Offset>>;

impl Mirror {
    pub(super) async fn create(
        &self,
        creation: MirrorCreation,
        owner: ConfigRequester,
        report: &mut MirrorReport,
    ) -> MirrorResult<()> {
        let MirrorCreation { source, options, is_failback, confirmed } = creation;
        self.check_name(is_failback).and(self.check_options(&options))?;
        let (mut client, mut findings) =
            (ClusterClient::connect(&source.config()?).await?, SyncFindings::default());
        let topics = self.survey(&mut client, &options, &mut findings).await?;
        let rejoined = self.find_rejoined(&mut client, &topics, &owner, is_failback, &mut findings).await?;
        let starts = read_offsets(&mut client, &topics, OffsetAt::Start).await?;
        let ends = read_offsets(&mut client, &topics, OffsetAt::End).await?;
        let tails = self.tails(&rejoined, &starts, &mut findings).await?;
        report.plan = self.plan(&topics, &starts, &ends, &tails);
        (report.notes, report.errors) = (findings.notes(), findings.errors());
        let Some(confirmed) = confirmed.filter(|_| report.errors.is_empty()) else { return Ok(()) };
        let (promoted_topics, copied_acls) = Default::default();
        let source_cluster = client.cluster_id.clone();
        let new = MirrorDefinition {
            source,
            source_cluster,
            options,
            owner,
            is_paused: false,
            has_ended: false,
            promoted_topics,
            copied_acls,
        };
        let old = self.definition().ok().filter(|_| is_failback).map(|old| Box::new((*old).clone()));
        let _order = self.services.mirrors.order.lock().await;
        self.edit_all(vec![MirrorEdit::Define { old, new: Some(Box::new(new)) }]).await?;
        if let Err(error) = self.fail_back(&rejoined, &starts, confirmed).await {
            self.edit_all(self.cancellations()).await?;
            return Err(error);
        }
        self.sync_topics(&mut client, &topics, &mut findings).await?;
        report.errors.extend(
            findings
                .errors()
                .iter()
                .map(|why| format!("the mirror was created, and keeps trying to add {why}")),
        );
        Ok(())
    }

    /// A failback may be repeated after an interruption.
    fn check_name(&self, is_failback: bool) -> Result<(), String> {
        let (name, is_plain) = (&self.name, |c: char| c.is_ascii_alphanumeric() || "._-".contains(c));
        if !name.starts_with(char::is_alphanumeric)
            || name.len() > MAX_NAME_BYTES
            || !name.chars().all(is_plain)
        {
            return Err(format!(
                "a mirror's name consists of up to {MAX_NAME_BYTES} letters, digits, '.', '_' and '-', and begins with a letter or digit"
            ));
        }
        let image = self.image();
        let is_ordinary = |link: &TopicMirror| {
            link.state == MirrorState::Following && link.partition(0).truncation.is_none()
        };
        if image.mirrors.contains_key(name)
            && (!is_failback || image.topics.mirrored_by(name).iter().any(|(_, link)| is_ordinary(link)))
        {
            return Err(format!(
                "mirror {name} exists: change it with drave mirror set, or choose another name"
            ));
        }
        Ok(())
    }

    /// Returns the selected topics, and checks the permissions at the source.
    async fn survey(
        &self,
        source: &mut ClusterClient,
        options: &MirrorOptions,
        findings: &mut SyncFindings,
    ) -> MirrorResult<SourceTopics> {
        let (mut topics, names, image) =
            (source.source_topics(None).await?, options.topics.compile()?, self.image());
        let is_own = |id: i32, host: &str, port: u16| {
            let own = image.brokers.get(common::types::BrokerId(id));
            own.is_some_and(|own| own.listeners.iter().any(|it| it.host == host && it.port == port))
        };
        if source.brokers.values().any(|it| is_own(it.id, &it.address.host, it.address.port)) {
            return Err(
                "the source advertises the addresses of this cluster: check --from-bootstrap and --bootstrap"
                    .to_owned()
                    .into(),
            );
        }
        topics.retain(|name, topic| is_selected(&names, name, topic));
        let all = options.topics.include.is_empty().then_some(".*");
        for pattern in options.topics.include.iter().map(String::as_str).chain(all) {
            if whole_match(pattern).is_ok_and(|pattern| !topics.keys().any(|name| pattern.is_match(name))) {
                findings.note(
                    "this pattern selects no topic that the mirror's user may describe".into(),
                    pattern,
                );
            }
        }
        for (name, _) in topics.iter().filter(|(_, topic)| !topic.may_read) {
            findings.topic_failed(name, source_error(ErrorCode::TopicAuthorizationFailed, "Read"));
        }
        read_settings(source, &topics, findings).await?;
        let groups = source.source_groups(&options.groups.compile()?, false).await?;
        for group in &groups {
            match &group.offsets {
                Ok(_) => findings.note("the offsets of these groups follow".into(), &group.listed.group),
                Err(error) => findings.group_failed(&group.listed.group, item_error(error, "Describe")),
            }
        }
        if groups.is_empty() {
            findings.note(
                "none found; the source hides those that the mirror's user may not describe".into(),
                "groups",
            );
        }
        if options.copies_acls {
            read_acls(source).await?;
        }
        Ok(topics)
    }

    async fn find_rejoined(
        &self,
        source: &mut ClusterClient,
        topics: &SourceTopics,
        owner: &ConfigRequester,
        is_failback: bool,
        findings: &mut SyncFindings,
    ) -> MirrorResult<Vec<Rejoined>> {
        let described = source.mirror(&MirrorRequest::Describe).await;
        let copies = if is_failback { described? } else { described.unwrap_or_default() }.topics;
        let mut copies = BTreeMap::from_iter(copies.into_iter().map(|copy| (copy.link.source_topic, copy)));
        let (image, mut rejoined) = (self.image(), vec![]);
        let operations = [TOPIC_OPERATIONS, is_failback.then_some(Operation::Delete).as_slice()].concat();
        for (name, topic) in topics {
            self.authorize(owner, &operations, AclResourceType::Topic, name)
                .unwrap_or_else(|why| findings.topic_failed(name, why));
            let Some(local) = image.topics.by_name(name) else { continue };
            let own = local
                .mirror
                .as_deref()
                .filter(|link| link.state != MirrorState::Rejoining && link.source_topic == topic.id);
            let why = match copies.remove(&local.id) {
                _ if own
                    .is_some_and(|link| link.mirror == self.name && link.state == MirrorState::Following) =>
                {
                    continue;
                }
                None => "it exists here; delete it, or use --exclude-topic",
                Some(copy) if !copy.link.state.is_writable() => {
                    "the source still mirrors it from here; promote it there, or use --exclude-topic"
                }
                Some(copy) if own.is_some_and(|link| link.linked_at > copy.link.linked_at) => {
                    "this cluster has mirrored it since; fail back in the other direction"
                }
                Some(_) if !is_failback => {
                    "it exists here, and the source was promoted from it; use --failback"
                }
                Some(copy) if copy.partition_count < local.partition_count() => {
                    "it has more partitions here; add them at the source"
                }
                Some(copy) => {
                    rejoined.push(Rejoined { local: local.clone(), copy });
                    continue;
                }
            };
            findings.topic_failed(name, why.into());
        }
        Ok(rejoined)
    }

    async fn tails(
        &self,
        rejoined: &[Rejoined],
        starts: &BTreeMap<PartitionPlace, Offset>,
        findings: &mut SyncFindings,
    ) -> MirrorResult<Tails> {
        let ids = BTreeSet::from_iter(rejoined.iter().map(|it| it.local.id));
        let (logs, image, mut tails) = (positions(&self.services, &ids).await, self.image(), Tails::new());
        let broker = configs::effective(&self.services.broker.config, &image);
        for Rejoined { local, copy } in rejoined {
            let (name, settings) = (&local.name, configs::of_topic(&broker, &image, &local.name));
            let is_tiered =
                may_have_remote_segments(&configs::overrides(&image, &ConfigResource::topic(name)));
            for partition in 0..local.partition_count() {
                let (at, label) =
                    (TopicPartition { topic: local.id, partition }, format!("{name}-{partition}"));
                let (log, start) = logs
                    .get(&at)
                    .zip(starts.get(&(name.clone(), partition)))
                    .ok_or_else(|| format!("{label} is offline"))?;
                let mut tail = common_end(log, &copy.link.partition(partition))..log.end;
                if !tail.is_empty() {
                    findings.note(
                        format!(
                            "offsets {} to {} exist only here, and are discarded",
                            tail.start,
                            tail.end - 1
                        ),
                        &label,
                    );
                }
                // The discarded records may have replaced older ones, or have finished them.
                let is_consumed = !settings.queue_groups.is_empty() || settings.schedule_target.is_some();
                if settings.cleanup.compact && !tail.is_empty() || is_consumed && log.start > *start {
                    findings.note(
                        "all records are copied again, because some were compacted or finished only here"
                            .into(),
                        &label,
                    );
                    tail.start = 0;
                }
                if !tail.is_empty() && (is_tiered || local.origin.is_some()) {
                    findings.topic_failed(
                        &label,
                        "tiered records cannot be truncated; delete the topic here to copy it again".into(),
                    );
                } else if !tail.is_empty() && image.configs.is_protected(name) {
                    findings.topic_failed(
                        &label,
                        "discarding records requires drave.deletion.protection=false".into(),
                    );
                }
                tails.insert(at, tail);
            }
        }
        Ok(tails)
    }

    fn plan(
        &self,
        topics: &SourceTopics,
        starts: &BTreeMap<PartitionPlace, Offset>,
        ends: &BTreeMap<PartitionPlace, Offset>,
        tails: &Tails,
    ) -> Vec<PlannedCopy> {
        let (image, mut plan) = (self.image(), vec![]);
        for (name, topic) in topics {
            let mut planned = PlannedCopy {
                topic: name.clone(),
                partitions: topic.leaders.len(),
                to_copy: 0,
                to_discard: 0,
            };
            for partition in 0..topic.leaders.len() as i32 {
                let tail = image
                    .topics
                    .by_name(name)
                    .and_then(|it| tails.get(&TopicPartition { topic: it.id, partition }));
                let [start, end] =
                    [starts, ends].map(|all| all.get(&(name.clone(), partition)).copied().unwrap_or(0));
                let tail = tail.cloned().unwrap_or_default();
                planned.to_copy += (end - start.max(tail.start)).max(0);
                planned.to_discard += tail.end - tail.start;
            }
            plan.push(planned);
        }
        plan
    }

    /// Fences the producers first, so that no record is discarded that the plan did not show.
    async fn fail_back(
        &self,
        rejoined: &[Rejoined],
        starts: &BTreeMap<PartitionPlace, Offset>,
        confirmed: i64,
    ) -> MirrorResult<()> {
        if rejoined.is_empty() {
            return Ok(());
        }
        let begin = |Rejoined { local, copy }: &Rejoined| MirrorEdit::BeginFailback {
            topic: local.id,
            source_topic: copy.id,
            settings: copied_settings(configs::overrides(&self.image(), &ConfigResource::topic(&local.name))),
        };
        self.edit_all(rejoined.iter().map(begin).collect()).await?;
        let (ids, mut findings) =
            (BTreeSet::from_iter(rejoined.iter().map(|it| it.local.id)), SyncFindings::default());
        self.settled(&ids).await?;
        let tails = self.tails(rejoined, starts, &mut findings).await?;
        if tails.values().map(|tail| tail.end - tail.start).sum::<i64>() > confirmed {
            return Err("records have arrived here since the plan: stop the producers of this cluster, and repeat the command".to_owned().into());
        }
        let kept = BTreeMap::from_iter(
            tails.iter().filter(|(_, tail)| !tail.is_empty()).map(|(at, tail)| (*at, 0..tail.start)),
        );
        self.clamp_groups(&kept, true, &mut findings).await?;
        findings.errors().pop().map_or(Ok(()), Err)?;
        let truncate = |Rejoined { local, .. }: &Rejoined| {
            let ends = (0..local.partition_count())
                .map(|partition| tails[&TopicPartition { topic: local.id, partition }].start);
            MirrorEdit::FailBack { topic: local.id, ends: ends.collect() }
        };
        self.edit_all(rejoined.iter().map(truncate).collect()).await
    }
}

fn copied_settings(mut own: Overrides) -> Overrides {
    own.retain(|key, value| {
        matches!(TopicSettingRule::of(key, value), TopicSettingRule::Copied | TopicSettingRule::Essential)
    });
    own
}

/// This log may have lost copied records in the outage, and have received others at their offsets in a later epoch.
fn common_end(log: &MirrorPosition, copy: &PartitionMirror) -> Offset {
    let copied_end = copy.promotion.map_or(0, |(end, _)| end.offset);
    let later = copy.source_epoch.and_then(|last| log.epochs.iter().find(|(epoch, _)| *epoch > last));
    later.map_or(log.end, |(_, start)| log.start.max(*start)).min(copied_end).min(log.end)
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::types::LeaderEpoch;

    #[test]
    fn a_failback_keeps_the_records_that_both_clusters_have() {
        let promotion = Some((MirrorEnd { offset: 50, last_marker_at: -1 }, LeaderEpoch(4)));
        let copy = PartitionMirror { source_epoch: Some(LeaderEpoch(1)), promotion, ..Default::default() };
        for (next_epoch_start, end, kept) in [(70, 80, 50), (40, 40, 40), (40, 80, 40)] {
            let epochs = vec![(LeaderEpoch(1), 0), (LeaderEpoch(2), next_epoch_start)];
            assert_eq!(common_end(&MirrorPosition { epochs, end, ..Default::default() }, &copy), kept);
        }
    }
}
