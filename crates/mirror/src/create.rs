//! Plans and creates a mirror.

use super::acls::{has_acls, read_acls};
use super::compare::ComparisonScope;
use super::discard::ForkedTopic;
use super::error::MAX_NAME_BYTES;
use super::failback::{SourceCopies, read_copies};
use super::groups::GROUPS_PER_SLICE;
use super::selection::{PLAN_TIMEOUT, note_unmatched};
use super::supervisor::SyncFindings;
use super::topics::{SourceTopics, TOPIC_OPERATIONS, read_settings};
use super::{Mirror, MirrorError, MirrorResult, Patterns, item_error, source_error};
use client::{ClusterClient, OffsetAt};
use common::mirror::*;
use common::types::{BrokerId, ErrorCode};
use host::lasting_work::{check_alone, check_denials};
use metadata::change::{AclResourceType, MirrorDefinition, Operation};
use metadata::controller::{CLUSTER_NAME, MirrorEdit};
use metadata::principals::PresentUser;
use schema::registry::SCHEMAS_TOPIC;
use tokio::time::timeout;

impl Mirror {
    pub(super) async fn create(
        &self,
        creation: MirrorCreation,
        user: PresentUser,
        report: &mut MirrorReport,
    ) -> MirrorResult<()> {
        let MirrorCreation { source, options, is_failback, confirmed } = creation;
        self.check_name(is_failback).and(self.check_options(&options))?;
        let (mut client, mut findings) =
            (ClusterClient::connect(&self.client_config(&source)?).await?, SyncFindings::default());
        let all = client.source_topics(None).await?;
        self.check_is_other_cluster(&client)?;
        if self.services.broker.config.is_open_to_network() && has_acls(&mut client).await? {
            return Err(MirrorError::WouldExpose);
        }
        let copies = read_copies(&mut client, is_failback).await?;
        let topics = self.select_at_source(&all, &options, is_failback.then_some(&copies), &mut findings)?;
        let groups = survey(&mut client, &self.image(), &topics, &options, &mut findings).await?;
        self.check_owner(&user, topics.keys(), &groups)?;
        let owner = user.alone();
        let forked = self.find_forked(&topics, copies, &owner, is_failback, &mut findings);
        let scope = self.plan(&mut client, topics, &options, &forked, &mut findings, report).await?;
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
        let _switchover = self.switchover.lock().await;
        self.edit_all(vec![MirrorEdit::Define { old, new: Some(Box::new(new)) }]).await?;
        self.remember_brokers(&client).await?;
        if !forked.is_empty() {
            let outcome = self.fail_back(&mut client, &all, &scope, &forked, confirmed).await;
            self.undo_returns(|name| scope.topics.contains_key(name)).await.and(outcome)?;
        }
        let outcome = self.follow_settings(&mut client, &all, &mut findings).await;
        findings.ended(outcome);
        report.errors.extend(
            findings
                .errors()
                .iter()
                .map(|why| format!("the mirror was created, and keeps trying to add {why}")),
        );
        Ok(())
    }

    /// A mirror acts as its owner without groups, so a user with groups needs these checks to become the owner.
    fn check_owner<'a>(
        &self,
        user: &PresentUser,
        topics: impl Iterator<Item = &'a String>,
        groups: &[String],
    ) -> MirrorResult<()> {
        let (config, image) = (&self.services.broker.config, self.image());
        let check = |operation, kind, name: &str| check_alone(config, &image, user, (operation, kind, name));
        check(Operation::Alter, AclResourceType::Cluster, CLUSTER_NAME)?;
        for topic in topics {
            TOPIC_OPERATIONS.iter().try_for_each(|it| check(*it, AclResourceType::Topic, topic))?;
        }
        groups.iter().try_for_each(|group| check(Operation::Read, AclResourceType::Group, group))?;
        Ok(check_denials(config, &image, user, |_, _| true)?)
    }

    /// For a change of the options, whose user becomes the owner. A source that hangs does not prevent it.
    pub(super) async fn check_new_owner(
        &self,
        user: &PresentUser,
        options: &MirrorOptions,
    ) -> MirrorResult<()> {
        if user.groups.is_empty() {
            return Ok(());
        }
        let (image, findings) = (self.image(), &mut SyncFindings::default());
        let select = async {
            let mut source = self.connect(None).await?;
            let topics =
                self.select_at_source(&source.source_topics(None).await?, options, None, findings)?;
            let groups = survey(&mut source, &image, &topics, options, findings).await?;
            MirrorResult::Ok((topics, groups))
        };
        let (selected, groups) =
            timeout(PLAN_TIMEOUT, select).await.ok().and_then(Result::ok).unwrap_or_default();
        let mirrored = image.topics.mirrored_by(&self.name);
        self.check_owner(user, mirrored.iter().map(|(topic, _)| &topic.name).chain(selected.keys()), &groups)
    }

    /// A failback may be repeated after an interruption.
    fn check_name(&self, is_failback: bool) -> MirrorResult<()> {
        let (name, is_plain) = (&self.name, |c: char| c.is_ascii_alphanumeric() || "._-".contains(c));
        if !name.starts_with(char::is_alphanumeric)
            || name.len() > MAX_NAME_BYTES
            || !name.chars().all(is_plain)
        {
            return Err(MirrorError::InvalidName);
        }
        let image = self.image();
        let is_ordinary = |link: &TopicMirror| {
            link.state == MirrorState::Following && link.partition(0).truncation.is_none()
        };
        if image.mirrors.contains_key(name)
            && (!is_failback || image.topics.mirrored_by(name).iter().any(|(_, link)| is_ordinary(link)))
        {
            return Err(MirrorError::Exists(name.clone()));
        }
        Ok(())
    }

    fn check_is_other_cluster(&self, source: &ClusterClient) -> MirrorResult<()> {
        let image = self.image();
        let is_own = |id: i32, host: &str, port: u16| {
            let own = image.brokers.get(BrokerId(id));
            own.is_some_and(|own| own.listeners.iter().any(|it| it.host == host && it.port == port))
        };
        if source.brokers.values().any(|it| is_own(it.id, &it.address.host, it.address.port)) {
            return Err(MirrorError::OwnCluster);
        }
        Ok(())
    }

    /// A failback has `copies`. Records need their schemas, so it includes a `_schemas` that was promoted.
    fn select_at_source(
        &self,
        all: &SourceTopics,
        options: &MirrorOptions,
        copies: Option<&SourceCopies>,
        findings: &mut SyncFindings,
    ) -> MirrorResult<SourceTopics> {
        let (mut topics, names, image) = (all.clone(), options.topics.matcher()?, self.image());
        let copy = image.topics.by_name(SCHEMAS_TOPIC).and_then(|own| copies?.get(&own.id));
        let returns_schemas =
            copy.is_some_and(|it| it.link.state.is_writable()) && !names.excludes(SCHEMAS_TOPIC);
        topics.retain(|name, topic| {
            self.is_selected(&names, name, topic) || name == SCHEMAS_TOPIC && returns_schemas
        });
        if all.contains_key(SCHEMAS_TOPIC) && !topics.contains_key(SCHEMAS_TOPIC) {
            findings.note("this topic does not follow, so the records' schema ids are valid only in the source's registry".into(), SCHEMAS_TOPIC);
        }
        if topics.is_empty() && options.topics.include.is_empty() {
            findings.note("this pattern selects no topic that the mirror's user may describe".into(), ".*");
        }
        let visible = all.iter().filter(|(_, topic)| !topic.is_internal).map(|(name, _)| name.clone());
        note_unmatched("topic", &options.topics, &Vec::from_iter(visible), findings);
        Ok(topics)
    }

    /// Returns the scope of the `forked` topics.
    async fn plan(
        &self,
        source: &mut ClusterClient,
        mut topics: SourceTopics,
        options: &MirrorOptions,
        forked: &[ForkedTopic],
        findings: &mut SyncFindings,
        report: &mut MirrorReport,
    ) -> MirrorResult<ComparisonScope> {
        let shared = forked.iter().filter_map(|it| topics.remove_entry(&it.local.name));
        let mut scope =
            ComparisonScope { is_failback: true, ..ComparisonScope::new(options, shared.collect())? };
        report.differences = self.principal_warnings(source, &topics, options).await?;
        if !forked.is_empty() {
            let plan;
            (scope, plan) = self.plan_return(source, scope, forked, findings).await?;
            let text = "the source's records, settings and offsets replace the listed ones at the target. If this cluster has kept serving, as in a drill, run drave mirror rejoin at the source instead";
            findings.note(text.into(), "failback");
            if !options.copies_acls && self.services.broker.config.security.authorizer.is_some() {
                let text =
                    "without --acls, permissions that were revoked at the source stay in force at the target";
                findings.note(text.into(), "warning");
            }
            report.differences.extend(plan.differences);
            report.plan = plan.topics;
        }
        let starts = source.source_offsets(&topics, OffsetAt::Start).await?;
        let ends = source.source_offsets(&topics, OffsetAt::End).await?;
        for (topic, found) in topics {
            let own = ends.range((topic.clone(), 0)..(topic.clone(), i32::MAX));
            let to_copy = own.map(|(place, end)| (end - starts.get(place).unwrap_or(&0)).max(0)).sum();
            report.plan.push(PlannedCopy { topic, partitions: found.leaders.len(), to_copy, to_discard: 0 });
        }
        report.plan.sort_by(|a, b| a.topic.cmp(&b.topic));
        report.differences.sort();
        report.differences.dedup();
        Ok(scope)
    }
}

/// Checks the permissions at the source, and returns the groups that follow.
async fn survey(
    source: &mut ClusterClient,
    image: &metadata::MetadataImage,
    topics: &SourceTopics,
    options: &MirrorOptions,
    findings: &mut SyncFindings,
) -> MirrorResult<Vec<String>> {
    for (name, _) in topics.iter().filter(|(_, topic)| !topic.may_read) {
        findings.topic_failed(name, source_error(ErrorCode::TopicAuthorizationFailed, "Read").to_string());
    }
    read_settings(source, image, topics, findings).await?;
    let groups = source.groups_matching(&options.groups.matcher()?).await?;
    let mut following = vec![];
    for some in groups.chunks(GROUPS_PER_SLICE) {
        for group in source.read_groups(some.to_vec(), false).await? {
            match &group.offsets {
                Ok(offsets) if !offsets.keys().any(|(name, _)| topics.contains_key(name)) => {}
                Ok(_) => {
                    findings.note("the offsets of these groups will be mirrored".into(), &group.listed.group);
                    following.push(group.listed.group.clone());
                }
                Err(error) => findings.group_failed(&group.listed.group, item_error(error, "Describe")),
            }
        }
    }
    if groups.is_empty() {
        findings.note(
            "none found; the source hides those that the mirror's user may not describe".into(),
            "groups",
        );
    }
    let listed = Vec::from_iter(source.groups().await?.into_iter().map(|it| it.group));
    note_unmatched("group", &options.groups, &listed, findings);
    if options.copies_acls {
        read_acls(source).await?;
    }
    Ok(following)
}
