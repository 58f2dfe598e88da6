//! Copies everything but the records, and watches the sources of promoted topics.

use super::topics::SourceTopics;
use super::{Mirror, MirrorResult, check_cluster};
use crate::services::backup::abridged;
use client::{ClusterClient, OffsetAt};
use common::mirror::{MirrorRequest, MirrorState};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Between these limits, a source with many topics is asked for a fifth of the time.
const MIN_PAUSE: Duration = Duration::from_secs(3);
const MAX_PAUSE: Duration = Duration::from_secs(20);

/// The outcome of a pass. Names are listed by the text that applies to them.
#[derive(Clone, Default)]
pub(super) struct SyncFindings {
    pub topics: BTreeMap<String, Vec<String>>,
    pub groups: BTreeMap<String, Vec<String>>,
    /// The reason why the pass ended early.
    pub failure: Option<String>,
    /// The start of the first pass in a row with any of these errors.
    pub failing_since: Option<Instant>,
    /// By promoted topic: the records that only the source has.
    pub late_records: BTreeMap<String, i64>,
    notes: BTreeMap<String, Vec<String>>,
}

impl SyncFindings {
    pub fn topic_failed(&mut self, name: &str, why: String) {
        self.topics.entry(why).or_default().push(name.into());
    }

    pub fn group_failed(&mut self, name: &str, why: String) {
        self.groups.entry(why).or_default().push(name.into());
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
}

fn lines(kind: &str, found: &BTreeMap<String, Vec<String>>) -> Vec<String> {
    found.iter().map(|(text, names)| format!("{kind}{}: {text}", abridged(names))).collect()
}

pub(super) async fn run(mirror: Mirror) {
    let (mut source, mut last) = (None, SyncFindings::default());
    loop {
        let (mut findings, begun) =
            (SyncFindings { late_records: last.late_records, ..Default::default() }, Instant::now());
        findings.failure =
            mirror.supervise(&mut source, &mut findings).await.err().map(|error| error.to_string());
        findings.failing_since = last.failing_since.or(Some(begun)).filter(|_| !findings.errors().is_empty());
        mirror.services.mirrors.findings.lock().insert(mirror.name.clone(), findings.clone());
        let pause = if findings.failure.is_none() { 4 * begun.elapsed() } else { MIN_PAUSE };
        last = findings;
        sleep(pause.clamp(MIN_PAUSE, MAX_PAUSE)).await;
    }
}

impl Mirror {
    async fn supervise(
        &self,
        known: &mut Option<ClusterClient>,
        findings: &mut SyncFindings,
    ) -> MirrorResult<()> {
        let (definition, mut source) = (self.definition()?, self.connect(known.take()).await?);
        let topics = source.source_topics(None).await?;
        check_cluster(&definition, &source)?;
        if !definition.is_paused && !definition.has_ended {
            self.sync_topics(&mut source, &topics, findings).await?;
            let written = self.services.mirrors.written.lock().await.clone();
            let groups = source.source_groups(&definition.options.groups.compile()?, false).await?;
            self.sync_groups(&groups, &topics, &written, MirrorState::Following, findings).await?;
            self.sync_group_settings(&mut source, &groups, findings).await?;
            self.sync_acls(&mut source).await?;
        }
        self.find_late_records(&mut source, topics, findings).await?;
        *known = Some(source);
        Ok(())
    }

    async fn find_late_records(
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
