//! The one comparison of everything that clients can observe in the two clusters. `verify` prints it, and every
//! transition builds its plan from it.

use super::acls::AccessState;
use super::groups::ProgressState;
use super::logs::LogState;
use super::quotas::QuotaState;
use super::schemas::SchemaState;
use super::settings::SettingsState;
use super::topics::SourceTopics;
use super::{Mirror, MirrorResult, Patterns, check_cluster};
use client::{ClientError, ClusterClient};
use common::mirror::{MirrorDifference, MirrorOptions, MirroredTopic, NameMatcher, NamePatterns};

pub(super) type Differences = Vec<MirrorDifference>;

pub(super) struct ComparisonScope {
    /// Not read from the definition, because a failback is planned before its mirror exists.
    pub options: MirrorOptions,
    pub group_names: NameMatcher,
    /// The compared topics, which exist in both clusters, as the source describes them.
    pub topics: SourceTopics,
    /// The comparison is for the plan of a failback.
    pub is_failback: bool,
}

pub(super) struct ClusterState {
    pub logs: LogState,
    pub settings: SettingsState,
    pub access: AccessState,
    pub progress: ProgressState,
    pub schemas: SchemaState,
    pub quotas: QuotaState,
}

pub(super) struct ClusterComparison {
    pub scope: ComparisonScope,
    pub source: ClusterState,
    pub local: ClusterState,
    /// The worst comes first.
    pub differences: Differences,
}

impl ComparisonScope {
    pub fn new(options: &MirrorOptions, topics: SourceTopics) -> MirrorResult<ComparisonScope> {
        let group_names = options.groups.matcher()?;
        Ok(ComparisonScope { options: options.clone(), group_names, topics, is_failback: false })
    }
}

impl ClusterComparison {
    /// Replaces the end offsets that the leaders last saw at the source.
    pub(crate) fn update_source_ends(&self, topics: &mut [MirroredTopic]) {
        for topic in topics {
            let original = self.source.logs.topics.get(&topic.name);
            for (index, log) in &mut topic.positions {
                log.source_end = original.and_then(|it| it.partition(*index as usize)).map(|it| it.end);
            }
        }
    }
}

/// Only a lost connection ends a comparison.
pub(super) fn unless_outage<T>(
    result: Result<T, ClientError>,
) -> Result<Result<T, ClientError>, ClientError> {
    match result {
        Err(error) if error.is_outage() => Err(error),
        result => Ok(result),
    }
}

/// Selects the topics of a command with `--topic`, or all.
pub(super) fn chosen_topics(patterns: &[String]) -> MirrorResult<NameMatcher> {
    NamePatterns { include: patterns.to_vec(), exclude: vec![] }.matcher()
}

impl Mirror {
    /// Compares the `chosen` ones of the mirror's read-only topics, and lists those that only one cluster contains.
    pub(super) async fn compare_following(
        &self,
        source: &mut ClusterClient,
        chosen: &NameMatcher,
    ) -> MirrorResult<ClusterComparison> {
        let (definition, mut all) = (self.definition()?, source.source_topics(None).await?);
        check_cluster(&definition, source)?;
        all.retain(|name, _| chosen.matches(name));
        let (shared, unshared) = self.pair_topics(&definition, all, chosen)?;
        let mut comparison = self.compare(source, ComparisonScope::new(&definition.options, shared)?).await?;
        comparison.differences.extend(unshared);
        comparison.differences.sort();
        Ok(comparison)
    }

    /// Reads this cluster first, so that whatever changes in between appears as lag.
    pub(super) async fn compare(
        &self,
        source: &mut ClusterClient,
        scope: ComparisonScope,
    ) -> MirrorResult<ClusterComparison> {
        let mut local = ClusterState {
            progress: ProgressState::default(),
            logs: LogState::of_local(self, &scope).await,
            settings: SettingsState::of_local(self, &scope).await?,
            access: AccessState::of_local(self, &scope).await?,
            schemas: SchemaState::of_local(self, &scope).await?,
            quotas: QuotaState::of_local(self),
        };
        let source = ClusterState {
            logs: LogState::of_source(self, source, &scope, &local.logs).await?,
            settings: SettingsState::of_source(self, source, &scope).await?,
            access: AccessState::of_source(self, source, &scope).await?,
            progress: ProgressState::of_source(self, source, &scope, &mut local.progress).await?,
            schemas: SchemaState::of_source(self, source, &scope).await?,
            quotas: QuotaState::of_source(source).await?,
        };
        Ok(ClusterComparison { differences: differences(&source, &local, &scope), scope, source, local })
    }
}

/// Names every field, so that a new kind of state does not compile until it is compared.
fn differences(source: &ClusterState, local: &ClusterState, scope: &ComparisonScope) -> Differences {
    let (ClusterState { logs, settings, access, progress, schemas, quotas }, mut found) = (source, vec![]);
    LogState::compare(logs, &local.logs, &mut found);
    SettingsState::compare(settings, &local.settings, scope, &mut found);
    AccessState::compare(access, &local.access, scope, &mut found);
    ProgressState::compare(progress, &local.progress, scope, &mut found);
    SchemaState::compare(schemas, &local.schemas, scope, &mut found);
    QuotaState::compare(quotas, &local.quotas, &mut found);
    found.sort();
    found
}
