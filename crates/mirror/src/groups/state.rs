//! The progress of a cluster's groups in the compared topics.

use super::plan::{LocalPosition, PositionKey};
use crate::compare::ComparisonScope;
use crate::report::positions;
use crate::{Mirror, MirrorResult, item_error};
use client::{ClientError, ClusterClient, NamedPartition, ShareBacklog, SourceGroup};
use common::types::{ErrorCode, Offset, TopicPartition};
use metadata::controller::OFFSETS_TOPIC;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// A group's name, and whether it is a share group.
pub(super) type GroupKey = (String, bool);

#[derive(Default)]
pub(crate) struct ProgressState {
    /// The source's positions have no last copy.
    pub(super) groups: BTreeMap<GroupKey, BTreeMap<NamedPartition, LocalPosition>>,
    /// Only of the source, by share group.
    pub(super) backlogs: BTreeMap<String, BTreeMap<NamedPartition, ShareBacklog>>,
    /// Only of this cluster.
    pub(super) logs: BTreeMap<NamedPartition, Range<Offset>>,
    /// Only of this cluster, by share group: the redriven records that only their dead letters contain.
    pub(super) redriven: BTreeMap<String, i64>,
    /// Only of this cluster, by share group: the dead-lettered records that a redrive would return.
    pub(super) given_up: BTreeMap<String, i64>,
    /// Only of the source: the groups with members, and those with offsets in an open transaction.
    pub(super) with_members: BTreeSet<String>,
    pub(super) with_sqs_workers: BTreeSet<String>,
    pub(super) in_transaction: BTreeSet<String>,
    /// The groups that cannot be read, with the reason.
    pub(super) unknown: BTreeMap<String, String>,
    /// The unknown groups that the mirror's user may not describe. Repeating a request would not reveal them.
    pub(super) forbidden: BTreeSet<String>,
    /// The reason why groups can be missing.
    pub(super) incomplete: Option<String>,
}

impl ProgressState {
    pub(crate) async fn of_source(
        _mirror: &Mirror,
        source: &mut ClusterClient,
        scope: &ComparisonScope,
    ) -> MirrorResult<ProgressState> {
        let mut state = ProgressState::default();
        match state.read_source(source, scope).await {
            Err(error) if error.is_outage() => return Err(error.into()),
            Err(error) => state.incomplete = Some(item_error(&error, "Describe")),
            Ok(()) => {}
        }
        Ok(state)
    }

    async fn read_source(
        &mut self,
        source: &mut ClusterClient,
        scope: &ComparisonScope,
    ) -> Result<(), ClientError> {
        let internal = source.source_topics(Some(vec![OFFSETS_TOPIC.into()])).await?;
        if internal.values().any(|topic| topic.leaders.contains(&None)) {
            self.incomplete = Some(format!("a partition of {OFFSETS_TOPIC} is offline"));
        }
        let groups = source.source_groups(&scope.group_names, false).await?;
        for group in &groups {
            match self.read_group(source, group, scope).await {
                Err(error) if error.is_outage() => return Err(error),
                Err(error) => self.note_unknown(&group.listed.group, &error),
                Ok(()) => {}
            }
        }
        let listed = groups.into_iter().map(|it| it.listed);
        let consumers =
            Vec::from_iter(listed.filter(|it| self.groups.contains_key(&(it.group.clone(), false))));
        for SourceGroup { listed, offsets } in source.committed_offsets(consumers, true).await? {
            if offsets.is_err_and(|error| error.code() == Some(ErrorCode::UnstableOffsetCommit)) {
                self.in_transaction.insert(listed.group);
            }
        }
        Ok(())
    }

    async fn read_group(
        &mut self,
        source: &mut ClusterClient,
        group: &SourceGroup,
        scope: &ComparisonScope,
    ) -> Result<(), ClientError> {
        let (name, is_share) = (&group.listed.group, group.listed.is_share());
        let mut positions = BTreeMap::new();
        match &group.offsets {
            Err(error) => self.note_unknown(name, error),
            Ok(offsets) => {
                for (place, (offset, metadata)) in
                    offsets.iter().filter(|(it, _)| scope.topics.contains_key(&it.0))
                {
                    let position = LocalPosition {
                        offset: *offset,
                        metadata: metadata.clone(),
                        ..LocalPosition::default()
                    };
                    positions.insert(place.clone(), position);
                }
            }
        }
        let topics = BTreeSet::from_iter(positions.keys().map(|(topic, _)| topic.clone()));
        if !positions.is_empty() {
            self.groups.insert((name.clone(), is_share), positions);
        }
        if source.topics_in_use(group).await?.iter().any(|topic| scope.topics.contains_key(topic)) {
            self.with_members.insert(name.clone());
        }
        if is_share && !topics.is_empty() {
            let topics = scope.topics.iter().filter(|(topic, _)| topics.contains(*topic));
            let topics = BTreeMap::from_iter(topics.map(|(name, topic)| (name.clone(), topic.clone())));
            self.backlogs.insert(name.clone(), source.share_backlogs(name, &topics).await?);
            let leaders = Vec::from_iter(topics.iter().flat_map(|(name, topic)| {
                (0..)
                    .zip(&topic.leaders)
                    .filter_map(|(index, leader)| Some(((name.clone(), index), leader.as_ref()?.0)))
            }));
            if source.has_sqs_workers(&leaders, name).await? {
                self.with_sqs_workers.insert(name.clone());
            }
        }
        Ok(())
    }

    pub(crate) async fn of_local(mirror: &Mirror, scope: &ComparisonScope) -> MirrorResult<ProgressState> {
        let (image, mut state) = (mirror.image(), ProgressState::default());
        let ids =
            BTreeSet::from_iter(scope.topics.keys().filter_map(|name| Some(image.topics.by_name(name)?.id)));
        let place = |at: TopicPartition| {
            let topic = image.topics.by_id(at.topic).filter(|_| ids.contains(&at.topic))?;
            Some((topic.name.clone(), at.partition))
        };
        for (at, log) in positions(&mirror.services, &ids).await {
            state.logs.extend(place(at).map(|place| (place, log.start..log.end)));
        }
        let local = mirror.local_positions(&ids).await.unwrap_or_else(|error| {
            state.incomplete = Some(error.to_string());
            BTreeMap::new()
        });
        let mut shared = BTreeMap::<String, Vec<_>>::new();
        for (PositionKey { group, is_share, at }, mut position) in local {
            let Some(place) = place(at).filter(|_| scope.group_names.matches(&group)) else { continue };
            // A writable topic is compared for the plan of a failback or a rejoin.
            if image.topics.by_id(at.topic).is_some_and(|topic| !topic.is_read_only()) {
                position.last_copy = Some(position.superseded(mirror.promoted_at(&image, at)));
                if is_share && state.logs.get(&place).is_some_and(|log| position.offset < log.start) {
                    let found = mirror.services.steps.share_counts(&group, vec![at]).await;
                    *state.redriven.entry(group.clone()).or_default() +=
                        found.get(&at).map_or(0, |it| it.redriven);
                }
            }
            if is_share {
                shared.entry(group.clone()).or_default().push(at);
            }
            state.groups.entry((group, is_share)).or_default().insert(place, position);
        }
        for (group, partitions) in shared {
            let counts = mirror.services.steps.share_counts(&group, partitions).await;
            state.given_up.insert(group, counts.values().map(|it| it.given_up).sum());
        }
        Ok(state)
    }

    fn note_unknown(&mut self, group: &str, error: &ClientError) {
        self.unknown.insert(group.into(), item_error(error, "Describe"));
        if error.code() == Some(ErrorCode::GroupAuthorizationFailed) {
            self.forbidden.insert(group.into());
        }
    }

    /// The groups that are still at work, each with what to stop, and those that may be. Both states are the source's.
    pub(crate) fn active_groups(&self, earlier: &ProgressState) -> Vec<(String, String)> {
        let is_known = |group: &String| {
            [self, earlier]
                .iter()
                .all(|state| state.incomplete.is_none() && !state.unknown.contains_key(group))
        };
        let offsets = |state: &ProgressState, key: &GroupKey| {
            let positions = state.groups.get(key).into_iter().flatten();
            Vec::from_iter(positions.map(|(place, position)| (place.clone(), position.offset)))
        };
        let mut active = BTreeMap::new();
        for key in
            self.groups.keys().filter(|key| is_known(&key.0) && offsets(self, key) != offsets(earlier, key))
        {
            active
                .insert(&key.0, "its offsets still move at the source; stop the consumers that commit them");
        }
        for group in &self.in_transaction {
            active.insert(group, "it has offsets in an open transaction at the source; stop its application");
        }
        for group in &self.with_sqs_workers {
            active.insert(
                group,
                "it has SQS workers at the source; stop them, and wait 25 s and until no message is hidden",
            );
        }
        for group in &self.with_members {
            active.insert(group, "it has members at the source; stop them");
        }
        let mut active =
            Vec::from_iter(active.into_iter().map(|(group, why)| (group.clone(), why.to_owned())));
        active.extend(self.unknown.clone().into_iter().filter(|(group, _)| !self.forbidden.contains(group)));
        active.extend(self.incomplete.iter().map(|why| ("list".into(), format!("it is incomplete: {why}"))));
        active
    }
}
