//! Makes mirrored topics writable.
//!
//! ```text
//!   compare with the source ─► stop appending ─► copy the offsets ─► compare again ─► writable
//! ```
//! Until the last step, a failure returns the topics to the mirror. A failover skips all steps that need the source.

use super::report::gather;
use super::router::leader;
use super::supervisor::SyncFindings;
use super::topics::SourceTopics;
use super::{Mirror, MirrorResult, item_error};
use client::{ClusterClient, NamedPartition, OffsetAt, SourceGroup};
use common::mirror::*;
use common::types::{Offset, TopicPartition, whole_match};
use config::{is_schedule_paused, schedule_target};
use metadata::controller::{MirrorEdit, OFFSETS_TOPIC};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::sleep;

/// The source must not grow for this long. A new topic's first fetch takes less time.
const QUIET_TIME: Duration = Duration::from_secs(2);

/// The source at the start of a promotion.
struct Baseline {
    source: ClusterClient,
    topics: SourceTopics,
    ends: BTreeMap<NamedPartition, Offset>,
}

impl Mirror {
    pub(super) async fn promote(
        &self,
        request: MirrorPromotion,
        report: &mut MirrorReport,
    ) -> MirrorResult<()> {
        let names = NamePatterns { include: request.topics.clone(), exclude: vec![] }.compile()?;
        let (mut findings, mut baseline) = (SyncFindings::default(), None);
        if !request.is_failover {
            baseline = Some(self.baseline(&names, &mut findings).await?);
            sleep(QUIET_TIME).await;
        }
        report.topics = self.select(&request.topics, &names).await?;
        if let Some(baseline) = &mut baseline {
            let written = self.services.mirrors.written.lock().await.clone();
            let groups = self.check_groups(baseline, &mut findings).await?;
            if !request.is_confirmed {
                // The plan names the groups whose offsets do not follow.
                self.sync_groups(&groups, &baseline.topics, &written, MirrorState::Following, &mut findings)
                    .await?;
            }
            baseline.compare(&mut report.topics, &mut findings).await?;
            self.check_starts(baseline, &report.topics, &mut findings).await?;
            self.check_schedules(&names, &mut findings);
        }
        if request.is_confirmed && findings.errors().is_empty() {
            let _switchover = self.services.mirrors.switchover.lock().await;
            let outcome = self.switch(baseline, &mut report.topics, &mut findings).await;
            self.edit_all(self.cancellations()).await?;
            outcome?;
            if request.topics.is_empty() && findings.errors().is_empty() {
                self.end().await?;
            }
        }
        (report.notes, report.errors) = (findings.notes(), findings.errors());
        Ok(())
    }

    async fn select(&self, patterns: &[String], names: &NameMatcher) -> MirrorResult<Vec<MirroredTopic>> {
        let mut topics = gather(&self.services, Some(&self.name)).await;
        let is_unused = |pattern: &&String| {
            whole_match(pattern).is_ok_and(|it| !topics.iter().any(|topic| it.is_match(&topic.name)))
        };
        if let Some(pattern) = patterns.iter().find(is_unused) {
            return Err(format!("no topic of mirror {} matches {pattern}", self.name).into());
        }
        topics.retain(|it| {
            names.matches(&it.name)
                && matches!(it.link.state, MirrorState::Following | MirrorState::Promoting)
        });
        Ok(topics)
    }

    async fn baseline(&self, names: &NameMatcher, findings: &mut SyncFindings) -> MirrorResult<Baseline> {
        let unreachable = |error| format!("{error}; if the source is lost, use drave mirror failover");
        let mut source = self.connect(None).await.map_err(unreachable)?;
        let (mut topics, definition) = (source.source_topics(None).await?, self.definition()?);
        if definition.is_paused && !definition.has_ended {
            return Err(format!("the mirror is paused: run drave mirror resume {}", self.name).into());
        }
        if topics.get(OFFSETS_TOPIC).is_some_and(|topic| topic.leaders.contains(&None)) {
            findings.topic_failed(OFFSETS_TOPIC, "it is offline at the source, which hides groups".into());
        }
        topics.retain(|name, _| names.matches(name));
        if !definition.has_ended {
            self.sync_topics(&mut source, &topics, findings).await?;
        }
        let image = self.image();
        let own = image.topics.mirrored_by(&self.name).into_iter().filter(|(topic, _)| topic.is_read_only());
        let own = BTreeSet::from_iter(own.map(|(topic, _)| &topic.name));
        topics.retain(|name, _| own.contains(name));
        let ends = source.source_offsets(&topics, OffsetAt::End).await?;
        Ok(Baseline { source, topics, ends })
    }

    async fn check_groups(
        &self,
        baseline: &mut Baseline,
        findings: &mut SyncFindings,
    ) -> MirrorResult<Vec<SourceGroup>> {
        let mut groups =
            baseline.source.source_groups(&self.definition()?.options.groups.compile()?, true).await?;
        for name in
            groups.iter().filter(|it| it.listed.is_share() && it.offsets.is_ok()).map(|it| &it.listed.group)
        {
            if let count @ 1.. = baseline.source.finished_beyond_start(name, &baseline.ends).await? {
                let text = format!(
                    "up to {count} finished records are delivered again, unless it drains its topics before the promotion"
                );
                findings.note(text, &format!("warning: share group {name}"));
            }
        }
        for group in &groups {
            if let Err(error) = &group.offsets {
                findings.group_failed(&group.listed.group, item_error(error, "Describe"));
            } else if baseline
                .source
                .topics_in_use(group)
                .await?
                .iter()
                .any(|name| baseline.topics.contains_key(name))
            {
                findings.group_failed(&group.listed.group, "it has members at the source; stop them".into());
            }
        }
        groups.retain(|group| group.offsets.is_ok());
        Ok(groups)
    }

    async fn check_starts(
        &self,
        baseline: &mut Baseline,
        topics: &[MirroredTopic],
        findings: &mut SyncFindings,
    ) -> MirrorResult<()> {
        let mut starts = BTreeMap::new();
        for topic in topics {
            starts
                .extend(topic.positions.iter().map(|(index, log)| ((topic.name.clone(), *index), log.start)));
        }
        for (name, index) in
            self.missing_starts(&mut baseline.source, &baseline.topics, starts, findings).await?
        {
            let why = "its retention here has deleted records that the source keeps; delete the topic here to copy it again, or fail over";
            findings.topic_failed(&format!("{name}-{index}"), why.into());
        }
        Ok(())
    }

    /// While the source delivers, a schedule without its target would repeat records, and the target alone miss them.
    fn check_schedules(&self, promoted: &NameMatcher, findings: &mut SyncFindings) {
        for (topic, link) in
            self.image().topics.mirrored_by(&self.name).into_iter().filter(|(it, _)| it.is_read_only())
        {
            let is_paused = is_schedule_paused(&link.settings);
            match schedule_target(&link.settings) {
                Some(target) if !is_paused && (promoted.matches(target) || promoted.matches(&topic.name)) => {
                    findings.topic_failed(
                        &topic.name,
                        "this schedule still delivers at the source; set drave.schedule.paused=true there"
                            .into(),
                    );
                }
                Some(_) if promoted.matches(&topic.name) => {
                    findings.note(
                        "once it is promoted, resume the schedule with drave.schedule.paused=false".into(),
                        &topic.name,
                    );
                }
                _ => {}
            }
        }
    }

    async fn switch(
        &self,
        baseline: Option<Baseline>,
        topics: &mut Vec<MirroredTopic>,
        findings: &mut SyncFindings,
    ) -> MirrorResult<()> {
        let ids = BTreeSet::from_iter(topics.iter().map(|topic| topic.id));
        self.edit_all(ids.iter().map(|id| MirrorEdit::BeginPromotion { topic: *id }).collect()).await?;
        *topics = self.settled(&ids).await?;
        let state = if baseline.is_some() { MirrorState::Promoted } else { MirrorState::FailedOver };
        match baseline {
            Some(mut baseline) => {
                let written = self.services.mirrors.written.lock().await.clone();
                let groups = self.check_groups(&mut baseline, findings).await?;
                self.sync_groups(&groups, &baseline.topics, &written, MirrorState::Promoting, findings)
                    .await?;
                self.sync_group_settings(&mut baseline.source, &groups, findings).await?;
                self.sync_acls(&mut baseline.source).await?;
                baseline.compare(topics, findings).await?;
            }
            None => self.clamp_for_failover(topics, findings).await,
        }
        if !findings.errors().is_empty() {
            return Ok(());
        }
        let end = |it: &MirrorPosition| {
            (MirrorEnd { offset: it.end, last_marker_at: it.last_marker_at }, it.leader_epoch)
        };
        let edits = Vec::from_iter(topics.iter().map(|it| MirrorEdit::Promote {
            topic: it.id,
            state,
            ends: it.positions.values().map(end).collect(),
        }));
        for (topic, outcome) in topics.iter_mut().zip(self.edit(edits).await?) {
            match outcome {
                Ok(()) => topic.link.state = state,
                Err(error) => findings.topic_failed(&topic.name, error.message),
            }
        }
        // Producers treat the error of a read-only topic as final, so the leaders must know before the user does.
        if let Err(error) = self.settled(&ids).await {
            findings.note(error.to_string(), "warning");
        }
        Ok(())
    }

    /// An unavailable coordinator must not prevent a failover.
    async fn clamp_for_failover(&self, topics: &[MirroredTopic], findings: &mut SyncFindings) {
        let (mut ranges, mut failures) = (BTreeMap::new(), SyncFindings::default());
        for MirroredTopic { id, positions, .. } in topics {
            ranges.extend(
                positions.iter().map(|(index, log)| {
                    (TopicPartition { topic: *id, partition: *index }, log.start..log.end)
                }),
            );
        }
        let outcome = self.clamp_groups(&ranges, false, &mut failures).await;
        failures.failure = outcome.err().map(|error| format!("the offsets of groups are unchecked: {error}"));
        failures.errors().into_iter().for_each(|why| findings.note(why, "warning"));
    }

    async fn end(&self) -> MirrorResult<()> {
        // A topic that was restored can outlive its mirror.
        if self.definition().is_ok() {
            self.redefine(|it| it.has_ended = true).await?;
        }
        match self.image().topics.mirrored_by(&self.name).iter().find(|(topic, _)| topic.is_read_only()) {
            Some((topic, _)) => {
                Err(format!("topic {} has appeared meanwhile: repeat the command", topic.name).into())
            }
            None => Ok(()),
        }
    }
}

impl Baseline {
    async fn compare(
        &mut self,
        topics: &mut [MirroredTopic],
        findings: &mut SyncFindings,
    ) -> MirrorResult<()> {
        let ends = self.source.source_offsets(&self.topics, OffsetAt::End).await?;
        for MirroredTopic { name, link, partition_count, positions, .. } in topics {
            for index in 0..*partition_count {
                let [before, end] = [&self.ends, &ends].map(|all| all.get(&(name.clone(), index)).copied());
                positions.entry(index).and_modify(|position| position.source_end = end);
                let checked = leader(self.topics.get(name), link, index)
                    .and_then(|_| check_complete(positions.get(&index), before));
                checked.unwrap_or_else(|why| findings.topic_failed(&format!("{name}-{index}"), why));
            }
        }
        Ok(())
    }
}

fn check_complete(position: Option<&MirrorPosition>, earlier_end: Option<Offset>) -> Result<(), String> {
    let position = position.ok_or("it has no leader here")?;
    position.stopped_by.clone().map_or(Ok(()), Err)?;
    let why = match earlier_end.zip(position.source_end) {
        None => "it is unavailable at the source",
        Some((earlier, end)) if earlier != end => "the source is still growing; stop its producers",
        Some((_, end)) if position.end < end => {
            "records have yet to arrive; wait until drave mirror show reports no lag"
        }
        Some((_, end)) if position.end > end => "the source ends before this copy",
        _ if !position.open_transactions.is_empty() => {
            "a transaction is open; wait until it ends at the source, or, if the mirror has missed its marker, delete the topic here"
        }
        _ => return Ok(()),
    };
    Err(why.into())
}
