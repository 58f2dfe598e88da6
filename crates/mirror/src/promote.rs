//! Makes mirrored topics writable.
//!
//! ```text
//!   compare ─► wait ─► compare ─► stop appending ─► copy the final state ─► compare ─► writable
//! ```
//! Until the last step, a failure returns the topics to the mirror.

use super::compare::{ClusterComparison, ClusterState, chosen_topics};
use super::report::gather;
use super::supervisor::SyncFindings;
use super::{Mirror, MirrorError, MirrorResult};
use client::ClusterClient;
use common::mirror::*;
use common::types::{Uuid, whole_match};
use config::{is_schedule_paused, schedule_target};
use metadata::controller::{MirrorEdit, OFFSETS_TOPIC};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::sleep;

/// The source must not change for this long. A new topic's first fetch takes less time.
const QUIET_TIME: Duration = Duration::from_secs(2);

struct Promotion<'a> {
    mirror: &'a Mirror,
    source: ClusterClient,
    chosen: NameMatcher,
    /// The source at the start.
    earlier: ClusterState,
}

impl Mirror {
    pub(super) async fn promote(
        &self,
        request: MirrorPromotion,
        report: &mut MirrorReport,
    ) -> MirrorResult<()> {
        let mut promotion = Promotion::begin(self, chosen_topics(&request.topics)?).await?;
        sleep(QUIET_TIME).await;
        report.topics = self.select(&request.topics).await?;
        promotion.check(MirrorState::Following, report).await?;
        if !report.errors.is_empty() && report.topics.iter().any(|it| it.link.state == MirrorState::Promoting)
        {
            let why = "an interrupted switch has stopped the copying: run drave mirror resume";
            report.errors.push(format!("{why} {}", self.name));
        }
        if !request.is_confirmed || !report.errors.is_empty() {
            return Ok(());
        }
        let _switchover = self.switchover.lock().await;
        let outcome = async {
            self.stop_appending(report).await?;
            promotion.check(MirrorState::Promoting, report).await?;
            self.make_writable(MirrorState::Promoted, report).await
        };
        let outcome = outcome.await;
        self.conclude(outcome, &request, report).await
    }

    /// The read-only topics that match `patterns`.
    pub(super) async fn select(&self, patterns: &[String]) -> MirrorResult<Vec<MirroredTopic>> {
        let (mut topics, chosen) = (gather(&self.services, Some(&self.name)).await, chosen_topics(patterns)?);
        self.check_patterns(patterns, &Vec::from_iter(topics.iter().map(|topic| &topic.name)))?;
        topics.retain(|it| {
            chosen.matches(&it.name)
                && matches!(it.link.state, MirrorState::Following | MirrorState::Promoting)
        });
        Ok(topics)
    }

    pub(super) fn check_patterns(&self, patterns: &[String], names: &[&String]) -> MirrorResult<()> {
        let is_unused = |pattern: &&String| {
            whole_match(pattern).is_ok_and(|it| !names.iter().any(|name| it.is_match(name)))
        };
        let unused = patterns.iter().find(is_unused).cloned();
        unused
            .map_or(Ok(()), |pattern| Err(MirrorError::UnusedPattern { mirror: self.name.clone(), pattern }))
    }

    /// Replaces the positions in `report` by the final ones.
    pub(super) async fn stop_appending(&self, report: &mut MirrorReport) -> MirrorResult<()> {
        let ids = ids(&report.topics);
        self.edit_all(ids.iter().map(|id| MirrorEdit::BeginPromotion { topic: *id }).collect()).await?;
        report.topics = self.settled(&ids).await?;
        Ok(())
    }

    /// Does nothing if `report` contains an error.
    pub(super) async fn make_writable(
        &self,
        state: MirrorState,
        report: &mut MirrorReport,
    ) -> MirrorResult<()> {
        if !report.errors.is_empty() {
            return Ok(());
        }
        let end = |it: &MirrorPosition| {
            (MirrorEnd { offset: it.end, last_marker_at: it.last_marker_at }, it.leader_epoch)
        };
        let edits = Vec::from_iter(report.topics.iter().map(|it| MirrorEdit::Promote {
            topic: it.id,
            state,
            ends: it.positions.values().map(end).collect(),
        }));
        for (topic, outcome) in report.topics.iter_mut().zip(self.edit(edits).await?) {
            match outcome {
                Ok(()) => topic.link.state = state,
                Err(error) => report.errors.push(format!("{}: {}", topic.name, error.message)),
            }
        }
        // Producers treat the error of a read-only topic as final, so the leaders must know before the user does.
        if let Err(error) = self.settled(&ids(&report.topics)).await {
            report.notes.push(format!("warning: {error}"));
        }
        Ok(())
    }

    /// Returns the topics that have not become writable to the mirror, or else ends it.
    pub(super) async fn conclude(
        &self,
        outcome: MirrorResult<()>,
        request: &MirrorPromotion,
        report: &MirrorReport,
    ) -> MirrorResult<()> {
        let chosen = chosen_topics(&request.topics)?;
        self.undo_promotions(|name| chosen.matches(name)).await.and(outcome)?;
        if !request.topics.is_empty() || !report.errors.is_empty() {
            return Ok(());
        }
        // A topic that was restored can outlive its mirror.
        if self.definition().is_ok() {
            self.redefine(|it| it.has_ended = true).await?;
        }
        match self.image().topics.mirrored_by(&self.name).iter().find(|(topic, _)| topic.is_read_only()) {
            Some((topic, _)) => Err(MirrorError::NewTopic(topic.name.clone())),
            None => Ok(()),
        }
    }
}

impl Promotion<'_> {
    async fn begin(mirror: &Mirror, chosen: NameMatcher) -> MirrorResult<Promotion<'_>> {
        let unreachable = |error| MirrorError::NotPromotable(Box::new(error));
        let (definition, mut source) =
            (mirror.definition()?, mirror.connect(None).await.map_err(unreachable)?);
        if definition.is_paused && !definition.has_ended {
            return Err(MirrorError::Paused(mirror.name.clone()));
        }
        if let Some(topic) =
            mirror.switching_topics(MirrorState::Rejoining).iter().find(|it| chosen.matches(&it.name))
        {
            return Err(MirrorError::UnfinishedReturn(mirror.name.clone()).about(&topic.name));
        }
        let all = source.source_topics(None).await?;
        if all.get(OFFSETS_TOPIC).is_some_and(|topic| topic.leaders.contains(&None)) {
            return Err(MirrorError::HiddenGroups);
        }
        if !definition.has_ended {
            // `check` repeats this, and reports its failures.
            _ = mirror.follow_settings(&mut source, &all, &mut SyncFindings::default()).await;
        }
        let earlier = mirror.compare_following(&mut source, &chosen).await?.source;
        Ok(Promotion { mirror, source, chosen, earlier })
    }

    /// Removes the differences that the mirror can, and reports the others. The topics are in this `state`.
    async fn check(&mut self, state: MirrorState, report: &mut MirrorReport) -> MirrorResult<()> {
        let (mut following, mut findings) = (SyncFindings::default(), SyncFindings::default());
        let all = self.source.source_topics(None).await?;
        let outcome = self.mirror.follow(&mut self.source, &all, state, &mut following).await;
        // The comparison can only warn of progress that this cluster cannot read.
        if let (MirrorState::Promoting, Err(error @ MirrorError::Local(_))) = (state, &outcome) {
            findings.failure = Some(format!("the final offsets cannot be copied: {error}"));
        }
        following.ended(outcome);
        let comparison = self.mirror.compare_following(&mut self.source, &self.chosen).await?;
        self.check_source_is_idle(&comparison, &mut findings);
        self.check_schedules(&mut findings);
        for name in
            comparison.scope.topics.keys().filter(|name| !report.topics.iter().any(|it| it.name == **name))
        {
            findings.topic_failed(name, "it has appeared meanwhile; repeat the command".into());
        }
        for it in comparison.differences.iter().filter(|it| blocks(it, state)) {
            findings.topic_failed(&it.subject, it.detail.clone());
        }
        comparison.update_source_ends(&mut report.topics);
        (report.notes, report.errors) = ([findings.notes(), following.notes()].concat(), findings.errors());
        if report.errors.is_empty() {
            report.notes.extend(following.errors().iter().map(|why| format!("warning: {why}")));
        } else {
            report.errors.extend(following.errors());
        }
        (report.differences, report.acls_age_ms) = (comparison.differences, self.mirror.acls_age_ms());
        Ok(())
    }

    /// A comparison with a source that is still in use would be outdated at once.
    fn check_source_is_idle(
        &self,
        ClusterComparison { source, .. }: &ClusterComparison,
        findings: &mut SyncFindings,
    ) {
        for (partition, why) in source.logs.moving_partitions(&self.earlier.logs) {
            findings.topic_failed(&partition, why.into());
        }
        for (group, why) in source.progress.active_groups(&self.earlier.progress) {
            findings.group_failed(&group, why);
        }
    }

    /// While the source delivers, a schedule without its target would repeat records, and the target alone miss them.
    fn check_schedules(&self, findings: &mut SyncFindings) {
        let (image, chosen) = (self.mirror.image(), &self.chosen);
        for (topic, link) in
            image.topics.mirrored_by(&self.mirror.name).into_iter().filter(|(it, _)| it.is_read_only())
        {
            let is_paused = is_schedule_paused(&link.settings);
            match schedule_target(&link.settings) {
                Some(target) if !is_paused && (chosen.matches(target) || chosen.matches(&topic.name)) => {
                    let why =
                        "this schedule still delivers at the source; set drave.schedule.paused=true there";
                    findings.topic_failed(&topic.name, why.into());
                }
                Some(_) if chosen.matches(&topic.name) => {
                    let text = "once it is promoted, resume the schedule with drave.schedule.paused=false";
                    findings.note(text.into(), &topic.name);
                }
                _ => {}
            }
        }
    }
}

/// A plan does not list lag as a lasting difference, so none may be left in the end. Before that, only the final copy
/// of the groups' progress can still remove some.
fn blocks(difference: &MirrorDifference, state: MirrorState) -> bool {
    let is_progress = matches!(difference.kind, DifferenceKind::Offset | DifferenceKind::ShareState);
    if !difference.is_lag {
        difference.blocks_promotion()
    } else if matches!(state, MirrorState::Promoting) {
        difference.effect != DifferenceEffect::Warning
    } else {
        difference.blocks_promotion() && !is_progress
    }
}

fn ids(topics: &[MirroredTopic]) -> BTreeSet<Uuid> {
    topics.iter().map(|topic| topic.id).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use DifferenceEffect::*;
    use DifferenceKind::{Acl, Offset, Records, ShareState, TopicSetting, User};

    #[test]
    fn only_harmful_differences_and_unfinished_copies_block_a_promotion() {
        for (effect, kind, is_lag, expected) in [
            (LosesRecords, Records, true, [true, true]),
            (SkipsRecords, ShareState, false, [true, true]),
            (ExposesRecords, Acl, false, [true, true]),
            (RepeatsRecords, Offset, true, [false, true]),
            (RepeatsRecords, Offset, false, [false, false]),
            (ChangesBehaviour, TopicSetting, false, [false, false]),
            (Warning, User, false, [false, false]),
        ] {
            let difference = MirrorDifference::new(effect, kind, "", "").lag_if(is_lag);
            let found =
                [MirrorState::Following, MirrorState::Promoting].map(|state| blocks(&difference, state));
            assert_eq!(found, expected, "{difference:?}");
        }
    }
}
