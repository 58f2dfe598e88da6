//! Copies everything but the records, and watches the sources of promoted topics.

use super::topics::SourceTopics;
use super::{Mirror, MirrorError, MirrorResult, Patterns, check_cluster};
use client::{ClusterClient, OffsetAt};
use common::mirror::{MirrorComparison, MirrorRequest, MirrorState};
use common::problems::abridged;
use common::types::Uuid;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The supervisor sleeps four times as long as its last pass took, within these bounds.
const MIN_PAUSE: Duration = Duration::from_secs(3);
const MAX_PAUSE: Duration = Duration::from_secs(20);

/// The least time between two comparisons, unless the source's topics or the errors change.
const MIN_COMPARISON_PAUSE: Duration = Duration::from_secs(15);

/// The outcome of a pass. Each map has the names of topics or groups by their message.
#[derive(Clone, Default)]
pub(super) struct SyncFindings {
    pub topics: BTreeMap<String, Vec<String>>,
    pub groups: BTreeMap<String, Vec<String>>,
    /// By group, also for optional ones: the reason why its settings were not copied.
    pub refused_settings: BTreeMap<String, String>,
    /// The reason why the pass ended early.
    pub failure: Option<String>,
    /// The start of the first pass in a row with any of these errors.
    pub failing_since: Option<Instant>,
    /// By promoted topic: the records that only the source has.
    pub late_records: BTreeMap<String, i64>,
    /// The selected topics that the source has created after the mirror ended.
    pub late_topics: Vec<String>,
    pub comparison: Option<Arc<MirrorComparison>>,
    notes: BTreeMap<String, Vec<String>>,
}

impl SyncFindings {
    pub(crate) fn topic_failed(&mut self, name: &str, why: String) {
        self.topics.entry(why).or_default().push(name.into());
    }

    pub(crate) fn group_failed(&mut self, name: &str, why: String) {
        self.groups.entry(why).or_default().push(name.into());
    }

    pub fn ended(&mut self, outcome: MirrorResult<()>) {
        self.failure = outcome.err().map(|error| error.to_string());
    }

    pub fn note(&mut self, text: String, subject: &str) {
        let subjects = self.notes.entry(text).or_default();
        if !subjects.iter().any(|known| known == subject) {
            subjects.push(subject.into());
        }
    }

    pub fn notes(&self) -> Vec<String> {
        lines("", &self.notes)
    }

    pub fn errors(&self) -> Vec<String> {
        [lines("", &self.topics), lines("group ", &self.groups), Vec::from_iter(self.failure.clone())]
            .concat()
    }

    pub fn check(&self) -> MirrorResult<()> {
        let errors = self.errors();
        if errors.is_empty() { Ok(()) } else { Err(MirrorError::Findings(errors)) }
    }
}

fn lines(kind: &str, found: &BTreeMap<String, Vec<String>>) -> Vec<String> {
    found.iter().map(|(text, names)| format!("{kind}{}: {text}", abridged(names))).collect()
}

struct MirrorSupervisor {
    mirror: Arc<Mirror>,
    source: Option<ClusterClient>,
    next_comparison: Instant,
    /// The source's topic ids and the errors at the last comparison.
    compared: (Vec<Uuid>, Vec<String>),
}

pub(super) async fn run(mirror: Arc<Mirror>) {
    let mut supervisor = MirrorSupervisor {
        mirror: mirror.clone(),
        source: None,
        next_comparison: Instant::now(),
        compared: Default::default(),
    };
    // A failback defines its mirror before it links the topics, which would meanwhile look like another cluster's.
    drop(mirror.switchover.lock().await);
    loop {
        let (SyncFindings { late_records, late_topics, comparison, failing_since, .. }, begun) =
            (mirror.findings(), Instant::now());
        let mut findings = SyncFindings { late_records, late_topics, comparison, ..Default::default() };
        let outcome = supervisor.supervise(&mut findings).await;
        findings.ended(outcome);
        findings.failing_since = failing_since.or(Some(begun)).filter(|_| !findings.errors().is_empty());
        let pause = if findings.failure.is_none() { 4 * begun.elapsed() } else { MIN_PAUSE };
        *mirror.findings.lock() = findings;
        sleep(pause.clamp(MIN_PAUSE, MAX_PAUSE)).await;
    }
}

impl MirrorSupervisor {
    async fn supervise(&mut self, findings: &mut SyncFindings) -> MirrorResult<()> {
        let mirror = &self.mirror;
        let (definition, mut source) = (mirror.definition()?, mirror.connect(self.source.take()).await?);
        let topics = source.source_topics(None).await?;
        check_cluster(&definition, &source)?;
        mirror.remember_brokers(&source).await?;
        // A mirror that fails to follow needs its comparison most.
        let followed = mirror.follow(&mut source, &topics, MirrorState::Following, findings).await;
        let (basis, begun) =
            ((topics.values().map(|topic| topic.id).collect(), findings.errors()), Instant::now());
        if !definition.has_ended && (begun >= self.next_comparison || basis != self.compared) {
            findings.comparison = Some(Arc::new(mirror.record_comparison(&mut source).await?));
            (self.compared, self.next_comparison) =
                (basis, begun + MIN_COMPARISON_PAUSE.max(20 * begun.elapsed()));
        }
        followed?;
        mirror.find_late_topics(&topics, findings)?;
        mirror.find_late_records(&mut source, topics, findings).await?;
        self.source = Some(source);
        Ok(())
    }
}

impl Mirror {
    /// The outcome of the supervisor's last pass.
    pub(super) fn findings(&self) -> SyncFindings {
        self.findings.lock().clone()
    }

    /// Copies protection before topics, and the progress in the topics of this `state` last.
    pub(super) async fn follow(
        &self,
        source: &mut ClusterClient,
        topics: &SourceTopics,
        state: MirrorState,
        findings: &mut SyncFindings,
    ) -> MirrorResult<()> {
        let definition = self.definition()?;
        if definition.is_paused || definition.has_ended {
            return Ok(());
        }
        let settings = self.follow_settings(source, topics, findings).await;
        self.follow_progress(source, topics, state, findings).await.and(settings)
    }

    fn find_late_topics(&self, topics: &SourceTopics, findings: &mut SyncFindings) -> MirrorResult<()> {
        let (definition, image) = (self.definition()?, self.image());
        let names = definition.options.topics.matcher()?;
        findings.late_topics.clear();
        for (name, topic) in topics.iter().filter(|(name, _)| image.topics.by_name(name).is_none()) {
            if definition.promoted_topics.contains(name) {
                findings.note(
                    "it was promoted and then deleted at the target; drave mirror rejoin copies it again"
                        .into(),
                    name,
                );
            } else if definition.has_ended && self.is_selected(&names, name, topic) {
                findings.late_topics.push(name.clone());
            }
        }
        Ok(())
    }

    pub(super) async fn find_late_records(
        &self,
        source: &mut ClusterClient,
        mut topics: SourceTopics,
        findings: &mut SyncFindings,
    ) -> MirrorResult<()> {
        let (image, mut late) = (self.image(), BTreeMap::<String, i64>::new());
        let promoted =
            image.topics.mirrored_by(&self.name).into_iter().filter(|(topic, _)| !topic.is_read_only());
        let promoted = BTreeMap::from_iter(promoted.map(|(topic, link)| (&topic.name, (topic.id, link))));
        topics
            .retain(|name, topic| promoted.get(name).is_some_and(|(_, link)| !link.is_replaced_by(topic.id)));
        for ((name, index), end) in source.source_offsets(&topics, OffsetAt::End).await? {
            let copied = promoted.get(&name).and_then(|(_, link)| link.partition(index).promotion);
            *late.entry(name).or_default() += (end - copied.map_or(0, |(end, _)| end.offset)).max(0);
        }
        late.retain(|_, records| *records > 0);
        if !late.is_empty() {
            // After a failback, the source grows by the records of this cluster.
            let links = source.mirror(&MirrorRequest::Describe).await.unwrap_or_default().topics;
            let followed = BTreeSet::from_iter(links.iter().map(|topic| topic.link.source_topic));
            late.retain(|name, _| promoted.get(name).is_some_and(|(id, _)| !followed.contains(id)));
        }
        findings.late_records = late;
        Ok(())
    }
}
