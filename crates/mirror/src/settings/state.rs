//! Compares the settings of topics and groups, and their principals.

use super::groups::{UNLISTED, is_local_group};
use super::source::ReportedSettings;
use crate::compare::{ComparisonScope, Differences};
use crate::merge::{MergeStep, merge};
use crate::topics::{SourceTopics, awaits_failback};
use crate::{Mirror, MirrorError, MirrorResult, Patterns, item_error};
use client::{ClusterClient, ConfigOwner};
use common::mirror::DifferenceEffect::*;
use common::mirror::{DifferenceEffect, DifferenceKind, MirrorDifference, MirrorOptions, TopicSettingRule};
use common::problems::abridged;
use config::{Overrides, SHARE_FILTER, TopicSetting, is_schedule_paused};
use host::configs::{effective, overrides};
use metadata::MetadataImage;
use metadata::image::{ConfigResource, ResourceKind};
use metadata::principals::{self, TTL, copy_target, is_principal_key, only_principals};
use mirror_fetcher::SourceError;
use std::collections::{BTreeMap, BTreeSet};

const SCHEDULE_PAUSED: &str = TopicSetting::SCHEDULE_PAUSED.name;

#[derive(Default)]
pub(crate) struct SettingsState {
    resources: BTreeMap<ConfigResource, Settings>,
    /// The reason why the settings of each subject are not compared.
    unknown: Vec<(DifferenceKind, String, String)>,
    /// At the source, by group: the reason why the supervisor's last pass did not copy its settings.
    refused: BTreeMap<String, String>,
    /// The local topics that are read-only, and not among the compared ones.
    read_only: BTreeSet<String>,
}

#[derive(Default)]
struct Settings {
    /// With the principals.
    values: Overrides,
    /// The overrides that a mirror does not copy.
    omitted: Overrides,
    /// At the source: the omitted keys that need a higher feature level here.
    above_level: BTreeSet<String>,
    /// Here: the last copy.
    last: Overrides,
    /// Here: the essential settings of a topic that it does not override.
    defaults: Overrides,
    /// Here: a failback is about to replace the settings of this topic.
    awaits_failback: bool,
    /// At the source: the group may have nothing to do with the compared topics.
    is_optional: bool,
    /// Why the copies do not run here as the principal that configured them.
    principal_warning: Option<&'static str>,
}

/// The subjects of each difference, so that one line covers all topics with the same cause.
type Aggregated = BTreeMap<(DifferenceEffect, DifferenceKind, String, bool), Vec<String>>;

impl SettingsState {
    pub(crate) async fn of_source(
        mirror: &Mirror,
        source: &mut ClusterClient,
        scope: &ComparisonScope,
    ) -> MirrorResult<Self> {
        SettingsState::read(mirror, source, &scope.topics, &scope.options).await
    }

    async fn read(
        mirror: &Mirror,
        source: &mut ClusterClient,
        topics: &SourceTopics,
        options: &MirrorOptions,
    ) -> MirrorResult<Self> {
        let mut state = SettingsState { refused: mirror.findings().refused_settings, ..Default::default() };
        let outcome = state.read_each(mirror, source, topics, options).await;
        match outcome {
            Err(MirrorError::Source(SourceError::Request(error))) if !error.is_outage() => {
                state.unknown.push((
                    DifferenceKind::Source,
                    "settings".into(),
                    format!("not all were compared: {error}"),
                ));
            }
            outcome => outcome?,
        }
        Ok(state)
    }

    async fn read_each(
        &mut self,
        mirror: &Mirror,
        source: &mut ClusterClient,
        topics: &SourceTopics,
        options: &MirrorOptions,
    ) -> MirrorResult<()> {
        let image = mirror.image();
        let (mut values, is_failback) =
            (BTreeMap::new(), topics.keys().any(|name| awaits_failback(&image, &mirror.name, name)));
        let mut add = |resource: ConfigResource, found: Option<Result<ReportedSettings, _>>, is_optional| {
            let why = match found {
                Some(Ok(found)) => {
                    let next = mirror.next_copy(
                        options,
                        &resource,
                        &found,
                        &last_copy(&image, &mirror.name, &resource, is_failback),
                    );
                    let principal_warning = mirror.principal_warning(&next);
                    let (values, omitted, above_level) = (next.clone(), found.omitted, found.above_level);
                    let settings = Settings {
                        values,
                        omitted,
                        above_level,
                        is_optional,
                        principal_warning,
                        ..Default::default()
                    };
                    self.resources.insert(resource, settings);
                    return next;
                }
                Some(Err(error)) => item_error(&error, "DescribeConfigs"),
                None => "the source does not report them".into(),
            };
            self.unknown.push((
                kind_of(&resource),
                resource.name,
                format!("its settings are unknown: {why}"),
            ));
            Overrides::new()
        };
        let mut found = ReportedSettings::read(source, &image, ConfigOwner::Topic, topics.keys()).await?;
        for name in topics.keys() {
            values.insert(name.clone(), add(ConfigResource::topic(name), found.remove(name), false));
        }
        let groups = mirror.select_groups(source, &options.groups.matcher()?, &values).await?;
        let mut found = groups.read_settings(source, &image).await?;
        for name in groups.names() {
            add(ConfigResource::group(name), found.remove(name), groups.optional.contains(name));
        }
        self.unknown.extend(
            groups.is_partial.then(|| (DifferenceKind::GroupSetting, "groups".into(), UNLISTED.into())),
        );
        Ok(())
    }

    pub(crate) async fn of_local(mirror: &Mirror, scope: &ComparisonScope) -> MirrorResult<Self> {
        let image = mirror.image();
        let is_failback = scope.topics.keys().any(|name| awaits_failback(&image, &mirror.name, name));
        let broker = effective(&mirror.services.broker.config, &image);
        let copied = image.mirror_memory(&mirror.name).into_iter().flat_map(|memory| memory.groups.keys());
        let groups = image.configs.groups().map(|(name, _)| name).chain(copied.map(String::as_str));
        let groups = groups.filter(|name| scope.group_names.matches(name)).map(ConfigResource::group);
        let mut state = SettingsState::default();
        for resource in scope.topics.keys().map(ConfigResource::topic).chain(groups) {
            let (values, last) =
                (overrides(&image, &resource), last_copy(&image, &mirror.name, &resource, is_failback));
            let principal_warning = mirror.principal_warning(&values);
            let mut own = Settings { values, last, principal_warning, ..Default::default() };
            if resource.kind == ResourceKind::Topic {
                own.awaits_failback = scope.is_failback;
                let described = broker.describe_topic(&own.values).into_iter();
                let essential = described.filter(|it| TopicSettingRule::ESSENTIAL.contains(&&*it.name));
                own.defaults = essential.filter_map(|it| Some((it.name, it.value?))).collect();
                (own.omitted, own.values) = own
                    .values
                    .into_iter()
                    .partition(|(key, value)| TopicSettingRule::of(key, value) == TopicSettingRule::Local);
            }
            state.resources.insert(resource, own);
        }
        let others =
            image.topics.iter().filter(|it| it.is_read_only() && !scope.topics.contains_key(&it.name));
        state.read_only = others.map(|topic| topic.name.clone()).collect();
        Ok(state)
    }

    /// Both states contain only what is in the scope.
    pub fn compare(source: &Self, local: &Self, _scope: &ComparisonScope, found: &mut Differences) {
        found.extend(SettingsState::differences(source, local));
    }

    fn differences(source: &Self, local: &Self) -> Differences {
        let (SettingsState { resources, unknown, refused, read_only: _ }, none) =
            (source, Settings::default());
        let mut found = Aggregated::new();
        for (kind, subject, why) in unknown {
            found.entry((Warning, *kind, why.clone(), false)).or_default().push(subject.clone());
        }
        for (resource, theirs) in resources {
            let (own, kind) = (local.resources.get(resource).unwrap_or(&none), kind_of(resource));
            let mut add = |effect, kind, detail: String, is_lag| {
                found.entry((effect, kind, detail, is_lag)).or_default().push(resource.name.clone());
            };
            if theirs.is_optional && is_local_group(&theirs.values, &own.values, &own.last) {
                add(
                    Warning,
                    kind,
                    format!("its settings differ, and are not copied: {}", MirrorError::LocalGroup),
                    false,
                );
                continue;
            }
            let refusal = refused.get(&resource.name).filter(|_| resource.kind != ResourceKind::Topic);
            own.compare_values(theirs, |effect, detail, is_lag| match refusal.filter(|_| is_lag) {
                Some(why) => add(effect, kind, format!("{detail}; it is not copied: {why}"), false),
                None => add(effect, kind, detail, is_lag),
            });
            if let Some((effect, detail, is_lag)) = own.compare_principals(theirs) {
                add(effect, DifferenceKind::Principal, detail.into(), is_lag);
            }
            let target = copy_target(&own.values).filter(|_| !theirs.is_optional);
            if let Some(target) = target.filter(|target| local.read_only.contains(*target)) {
                let what = if resource.kind == ResourceKind::Topic {
                    "schedule target"
                } else {
                    "dead-letter topic"
                };
                let detail = format!(
                    "its {what} {target} stays read-only in this cluster, which blocks deliveries; promote it too"
                );
                add(ChangesBehaviour, kind, detail, false);
            }
        }
        lines(found)
    }
}

impl Settings {
    fn compare_values(&self, source: &Settings, mut add: impl FnMut(DifferenceEffect, String, bool)) {
        let Settings {
            values,
            omitted,
            last,
            defaults,
            awaits_failback,
            above_level: _,
            is_optional: _,
            principal_warning: _,
        } = self;
        let keys = [&source.values, &source.omitted, values, omitted].into_iter().flat_map(Overrides::keys);
        for key in BTreeSet::from_iter(keys.filter(|key| !is_principal_key(key))) {
            let theirs = source.omitted.get(key).or(source.values.get(key));
            let own = values.get(key).or(omitted.get(key)).or(defaults.get(key));
            // A promotion has required the pause, and the read-only topic will deliver nothing either way.
            let is_pause_lifted =
                *awaits_failback && key == SCHEDULE_PAUSED && !is_schedule_paused(&source.values);
            if is_pause_lifted || items(theirs).map(canonical).eq(items(own).map(canonical)) {
                continue;
            }
            let detail = match key.as_str() {
                // To see a filter takes the DescribeConfigs permission.
                SHARE_FILTER if theirs.is_some() && own.is_some() => format!("{key} differs"),
                SHARE_FILTER => {
                    format!(
                        "{key} is set only {}",
                        if own.is_some() { "at the target" } else { "at the source" }
                    )
                }
                _ => format!("{key} is {} at the target and {} at the source", shown(own), shown(theirs)),
            };
            if source.above_level.contains(key) {
                add(
                    Warning,
                    format!("{detail}; to store it, the target needs `drave feature upgrade`"),
                    false,
                );
            } else if source.omitted.contains_key(key) || omitted.contains_key(key) {
                add(Warning, format!("{detail}; a mirror does not copy it"), false);
            } else if merge(theirs, values.get(key), last.get(key)) == MergeStep::Follow {
                add(effect_of(key, theirs, own), detail, true);
            } else {
                add(effect_of(key, theirs, own), format!("{detail}; change it in either cluster"), false);
            }
        }
    }

    fn compare_principals(&self, source: &Settings) -> Option<(DifferenceEffect, &'static str, bool)> {
        if let Some(warning) = source.principal_warning {
            // It has no warning here once a user has set the target again.
            return self.principal_warning.map(|_| (Warning, warning, false));
        }
        copy_target(&source.values).and(copy_target(&self.values))?;
        let names = |values| BTreeSet::from_iter(principals::stored(values).map(|it| it.principal));
        let [theirs, own, last] = [&source.values, &self.values, &self.last].map(only_principals);
        let is_lag = merge(Some(&theirs), Some(&own), Some(&last)) == MergeStep::Follow;
        let detail = "its schedule or dead letters have another principal at the target than at the source";
        // A user who sets the target again here takes over on purpose.
        let effect = if is_lag { ChangesBehaviour } else { Warning };
        (names(&source.values) != names(&self.values)).then_some((effect, detail, is_lag))
    }
}

impl Mirror {
    /// The schedules and dead letters that would not run as the principal that configured them.
    pub(crate) async fn principal_warnings(
        &self,
        source: &mut ClusterClient,
        topics: &SourceTopics,
        options: &MirrorOptions,
    ) -> MirrorResult<Differences> {
        const WITHOUT_ACLS: &str = "without --acls, the principal of its schedule or dead letters follows only if you may read the records and write to their target topic in this cluster";
        let is_limited = !options.copies_acls && self.services.broker.config.security.authorizer.is_some();
        let mut found = Aggregated::new();
        for (resource, it) in SettingsState::read(self, source, topics, options).await?.resources {
            let limit = copy_target(&it.values).filter(|_| is_limited).map(|_| WITHOUT_ACLS);
            if let Some(warning) = it.principal_warning.or(limit) {
                found
                    .entry((Warning, DifferenceKind::Principal, warning.into(), false))
                    .or_default()
                    .push(resource.name);
            }
        }
        Ok(lines(found))
    }
}

fn lines(found: Aggregated) -> Differences {
    let line = |((effect, kind, detail, is_lag), subjects): ((_, _, String, _), Vec<String>)| {
        MirrorDifference::new(effect, kind, abridged(&subjects), detail).lag_if(is_lag)
    };
    found.into_iter().map(line).collect()
}

fn last_copy(image: &MetadataImage, mirror: &str, resource: &ConfigResource, is_failback: bool) -> Overrides {
    let last = if resource.kind == ResourceKind::Topic {
        let link = image.topics.by_name(&resource.name).and_then(|topic| topic.mirror.as_deref());
        link.filter(|_| !awaits_failback(image, mirror, &resource.name)).map(|link| link.settings.clone())
    } else {
        let copy = image.mirror_memory(mirror).and_then(|memory| memory.groups.get(&resource.name));
        (!is_failback).then(|| copy.map(|copy| copy.settings.clone()).unwrap_or_default())
    };
    last.unwrap_or_else(|| overrides(image, resource))
}

fn kind_of(resource: &ConfigResource) -> DifferenceKind {
    if resource.kind == ResourceKind::Topic {
        DifferenceKind::TopicSetting
    } else {
        DifferenceKind::GroupSetting
    }
}

/// DescribeConfigs returns a list without the spaces around its items.
fn items(value: Option<&String>) -> impl Iterator<Item = &str> {
    value.into_iter().flat_map(|value| value.split(',')).map(str::trim).filter(|item| !item.is_empty())
}

/// DescribeConfigs also returns `0.0` for a ratio of `0`, and `true` for `TRUE`.
fn canonical(item: &str) -> String {
    match (item.parse::<i64>(), item.parse::<f64>(), item.to_lowercase().parse::<bool>()) {
        (Ok(integer), ..) => integer.to_string(),
        (_, Ok(number), _) => number.to_string(),
        (.., Ok(flag)) => flag.to_string(),
        _ => item.into(),
    }
}

fn shown(value: Option<&String>) -> String {
    value.map_or("not set".into(), |value| format!("{value:.100}"))
}

fn effect_of(key: &str, source: Option<&String>, local: Option<&String>) -> DifferenceEffect {
    let compacts = |policy| items(policy).any(|item| item == "compact");
    let limit = |ttl: Option<&String>| ttl.and_then(|ms| ms.trim().parse::<u64>().ok()).unwrap_or(u64::MAX);
    match key {
        config::CLEANUP_POLICY if compacts(local) && !compacts(source) => LosesRecords,
        SHARE_FILTER if items(local).next().is_some() => SkipsRecords,
        TTL if limit(local) < limit(source) => SkipsRecords,
        _ => ChangesBehaviour,
    }
}

#[cfg(test)]
mod tests;
