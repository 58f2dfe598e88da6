//! Lets the settings of groups follow the source. Those of share groups decide what happens to records.

use super::source::ReportedSettings;
use crate::groups::GROUPS_PER_SLICE;
use crate::merge::{MergeStep, merge};
use crate::supervisor::SyncFindings;
use crate::topics::is_following;
use crate::{Mirror, MirrorError, MirrorResult, Patterns};
use client::{ClientError, ClusterClient, ConfigOwner, SourceGroup};
use common::mirror::NameMatcher;
use config::{ORDER_BY_KEY, Overrides, QUEUE_GROUPS, SHARE_ORDER};
use host::configs::overrides;
use metadata::MetadataImage;
use metadata::change::{AclResourceType, Operation};
use metadata::controller::{MirrorEdit, OFFSETS_TOPIC};
use metadata::image::{ConfigResource, ResourceKind};
use metadata::principals::without_principals;
use std::collections::{BTreeMap, BTreeSet};

pub(super) const UNLISTED: &str = "the settings of those that have not started are not copied: the mirror's user lacks Describe or DescribeConfigs on the source cluster";

/// The groups whose settings concern some topics.
#[derive(Default)]
pub(super) struct GroupSelection {
    /// Share groups, streams groups and the groups of queues. Their settings must follow.
    pub required: BTreeSet<String>,
    /// Consumer groups with settings, and groups that have not started, so that their topics are unknown.
    pub optional: BTreeSet<String>,
    /// The share groups among the required ones.
    shared: BTreeSet<String>,
    /// The groups that read only other topics, with these topics.
    others: BTreeMap<String, BTreeSet<String>>,
    /// The source does not list the groups that have settings.
    pub is_partial: bool,
}

impl GroupSelection {
    pub fn names(&self) -> impl Iterator<Item = &String> {
        self.required.iter().chain(&self.optional)
    }

    pub async fn read_settings(
        &self,
        source: &mut ClusterClient,
        image: &MetadataImage,
    ) -> MirrorResult<BTreeMap<String, Result<ReportedSettings, ClientError>>> {
        let mut found = ReportedSettings::read(source, image, ConfigOwner::Group, self.names()).await?;
        for name in &self.shared {
            if let Some(Ok(settings)) = found.get_mut(name) {
                settings.for_share_group();
            }
        }
        Ok(found)
    }
}

fn queue_groups(settings: &Overrides) -> impl Iterator<Item = &str> {
    let listed = settings.get(QUEUE_GROUPS).into_iter().flat_map(|list| list.split(','));
    listed.map(str::trim).filter(|name| !name.is_empty())
}

impl Mirror {
    /// `topics` have the source's settings.
    pub(super) async fn select_groups(
        &self,
        source: &mut ClusterClient,
        names: &NameMatcher,
        topics: &BTreeMap<String, Overrides>,
    ) -> MirrorResult<GroupSelection> {
        let (configured, image) = (source.configured_groups().await?, self.image());
        let mut found = GroupSelection { is_partial: configured.is_none(), ..Default::default() };
        found.required.extend(topics.values().flat_map(queue_groups).map(String::from));
        found.optional.extend(configured.into_iter().flatten());
        let copies = image.mirror_memory(&self.name).into_iter().flat_map(|memory| &memory.groups);
        found.optional.extend(copies.filter(|(_, copy)| !copy.is_adopted).map(|(name, _)| name.clone()));
        for (topic, own) in image.configs.iter().filter(|(resource, _)| resource.kind == ResourceKind::Topic)
        {
            for group in queue_groups(own).filter(|_| !topics.contains_key(&topic.name)) {
                found.others.entry(group.into()).or_default().insert(topic.name.clone());
            }
        }
        // Most sources have only consumer groups without settings, whose offsets need not be read twice.
        let needs_topics =
            !found.optional.is_empty() || source.groups().await?.iter().any(|it| !it.is_of_consumers());
        let groups = if needs_topics { source.groups_matching(names).await? } else { vec![] };
        for some in groups.chunks(GROUPS_PER_SLICE) {
            for SourceGroup { listed, offsets } in source.read_groups(some.to_vec(), false).await? {
                let Ok(offsets) = offsets else {
                    found.optional.remove(&listed.group);
                    continue;
                };
                let read = BTreeSet::from_iter(offsets.into_keys().map(|(topic, _)| topic));
                if read.iter().any(|topic| topics.contains_key(topic)) {
                    if listed.kind.eq_ignore_ascii_case("share") {
                        found.shared.insert(listed.group.clone());
                    }
                    found.required.extend((!listed.is_of_consumers()).then_some(listed.group));
                } else if !read.is_empty() {
                    found.others.entry(listed.group).or_default().extend(read);
                }
            }
        }
        found.required.retain(|name| names.matches(name));
        found.others.retain(|name, _| !found.required.contains(name));
        found.optional.retain(|name| {
            !name.is_empty()
                && names.matches(name)
                && !found.required.contains(name)
                && !found.others.contains_key(name)
        });
        Ok(found)
    }

    pub(super) async fn follow_group_settings(
        &self,
        source: &mut ClusterClient,
        findings: &mut SyncFindings,
    ) -> MirrorResult<()> {
        let (definition, image) = (self.definition()?, self.image());
        let linked = image.topics.mirrored_by(&self.name).into_iter().filter(|(_, link)| is_following(link));
        let topics =
            BTreeMap::from_iter(linked.map(|(topic, link)| (topic.name.clone(), link.settings.clone())));
        if topics.is_empty() {
            return Ok(());
        }
        let groups = self.select_groups(source, &definition.options.groups.matcher()?, &topics).await?;
        if groups.is_partial {
            findings.note(UNLISTED.into(), "groups");
        }
        for (name, settings) in groups.read_settings(source, &image).await? {
            let (is_required, subject) = (groups.required.contains(&name), format!("group {name}"));
            let outcome = match settings {
                Ok(settings) => self.follow_group(&name, &settings, is_required, findings).await?,
                Err(error) => Err(MirrorError::of_request(error, "DescribeConfigs")),
            };
            let Some(why) = outcome.err().map(|error| error.to_string()) else { continue };
            findings.refused_settings.insert(name.clone(), why.clone());
            if is_required {
                findings.group_failed(&name, why);
            } else {
                findings.note(format!("its settings are not copied: {why}"), &subject);
            }
        }
        // A promoted application's group must not pass for one that has not started once the source deletes it.
        let has_moved = |(name, read): &(String, BTreeSet<String>)| {
            image.mirror_memory(&self.name).is_some_and(|memory| memory.groups.contains_key(name))
                && !read.is_disjoint(&definition.promoted_topics)
        };
        let moved = groups.others.into_iter().filter(has_moved);
        self.edit_all(moved.map(|(name, _)| MirrorEdit::ForgetGroup(name)).collect()).await
    }

    /// The inner error is the reason why this group does not follow.
    async fn follow_group(
        &self,
        name: &str,
        settings: &ReportedSettings,
        is_required: bool,
        findings: &mut SyncFindings,
    ) -> MirrorResult<MirrorResult<()>> {
        let (definition, image, resource) = (self.definition()?, self.image(), ConfigResource::group(name));
        let copy = image.mirror_memory(&self.name).and_then(|memory| memory.groups.get(name));
        let (local, last) =
            (overrides(&image, &resource), copy.map(|it| it.settings.clone()).unwrap_or_default());
        let (next, subject) =
            (self.next_copy(&definition.options, &resource, settings, &last), format!("group {name}"));
        for (key, value) in &settings.omitted {
            findings.note(format!("{key}={value} is not copied"), &subject);
        }
        if let Some(warning) = self.principal_warning(if next == last { &local } else { &next }) {
            findings.note(warning.into(), &subject);
        }
        if next == last && copy.is_none_or(|it| !it.is_adopted) {
            return Ok(Ok(()));
        }
        if !is_required && is_local_group(&next, &local, &last) {
            return Ok(Err(MirrorError::LocalGroup));
        }
        // Recording values that the group has already needs no permission.
        if next != local
            && let Err(why) =
                self.authorize(&definition.owner, &[Operation::AlterConfigs], AclResourceType::Group, name)
        {
            return Ok(Err(why));
        }
        if let Err(why) = self.check_order(name, [&next, &local, &last]).await {
            return Ok(Err(why));
        }
        let outcomes =
            self.edit(vec![MirrorEdit::ConfigureGroup { group: name.into(), settings: next }]).await?;
        Ok(outcomes.into_iter().try_for_each(|outcome| outcome.map_err(MirrorError::Rejected)))
    }

    /// Members may hold several records of one key, so the order changes only in an empty group. `settings` are
    /// those of the source, the local ones and the last copy.
    async fn check_order(&self, group: &str, settings: [&Overrides; 3]) -> MirrorResult<()> {
        let [source, local, last] = settings.map(|it| it.get(SHARE_ORDER));
        let is_ordered = |order: Option<&String>| order.is_some_and(|it| it.trim() == ORDER_BY_KEY);
        let changes =
            merge(source, local, last) == MergeStep::Follow && is_ordered(source) != is_ordered(local);
        if !changes || self.image().topics.by_name(OFFSETS_TOPIC).is_none() {
            return Ok(());
        }
        match self.services.steps.has_members(group).await {
            Ok(false) => Ok(()),
            Ok(true) => Err(MirrorError::OrderInUse),
            Err(error) => Err(MirrorError::UnknownMembers(error)),
        }
    }
}

/// Whether an optional group is left alone.
pub(super) fn is_local_group(source: &Overrides, local: &Overrides, last: &Overrides) -> bool {
    last.is_empty() && !local.is_empty() && without_principals(local) != without_principals(source)
}
