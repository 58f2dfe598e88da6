//! Plans and creates a mirror.

use super::acls::read_acls;
use super::failback::Tails;
use super::supervisor::SyncFindings;
use super::topics::{SourceTopics, read_settings};
use super::{Mirror, MirrorResult, item_error, source_error};
use client::{ClusterClient, NamedPartition, OffsetAt};
use common::mirror::*;
use common::types::{BrokerId, ErrorCode, Offset, TopicPartition, whole_match};
use metadata::change::MirrorDefinition;
use metadata::controller::MirrorEdit;
use metadata::principals::ConfigRequester;
use schema::registry::SCHEMAS_TOPIC;
use std::collections::BTreeMap;

const MAX_NAME_BYTES: usize = 100;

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
        let starts = client.source_offsets(&topics, OffsetAt::Start).await?;
        let ends = client.source_offsets(&topics, OffsetAt::End).await?;
        let renewed = self.find_incomplete(&mut client, &topics, &rejoined, &ends, &mut findings).await?;
        let tails = self.tails(&rejoined, &renewed, &mut findings).await?;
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
        let _switchover = self.services.mirrors.switchover.lock().await;
        self.edit_all(vec![MirrorEdit::Define { old, new: Some(Box::new(new)) }]).await?;
        if let Err(error) = self.fail_back(&rejoined, &renewed, confirmed).await {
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
            let own = image.brokers.get(BrokerId(id));
            own.is_some_and(|own| own.listeners.iter().any(|it| it.host == host && it.port == port))
        };
        if source.brokers.values().any(|it| is_own(it.id, &it.address.host, it.address.port)) {
            return Err(
                "the source advertises the addresses of this cluster: check --from-bootstrap and --bootstrap"
                    .to_owned()
                    .into(),
            );
        }
        if topics.get(SCHEMAS_TOPIC).is_some_and(|topic| !self.is_selected(&names, SCHEMAS_TOPIC, topic)) {
            findings.note("this topic does not follow, so the records' schema ids are valid only in the source's registry".into(), SCHEMAS_TOPIC);
        }
        topics.retain(|name, topic| self.is_selected(&names, name, topic));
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
                Ok(offsets) if !offsets.keys().any(|(name, _)| topics.contains_key(name)) => {}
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

    fn plan(
        &self,
        topics: &SourceTopics,
        starts: &BTreeMap<NamedPartition, Offset>,
        ends: &BTreeMap<NamedPartition, Offset>,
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
}
