//! The progress of a cluster's groups in the compared topics.

use super::compare::Deviations;
use super::plan::{GroupPosition, LocalPosition, PositionKey};
use super::slice::GroupSlice;
use crate::compare::{ComparisonScope, unless_outage};
use crate::report::positions;
use crate::{Mirror, MirrorResult, item_error};
use client::{ClientError, ClusterClient, CoordinatedGroup, NamedPartition, ShareBacklog, SourceGroup};
use common::types::{ErrorCode, Offset, TopicPartition, Uuid};
use metadata::controller::OFFSETS_TOPIC;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;

/// A group's name, and whether it is a share group.
pub(super) type GroupKey = (String, bool);

#[derive(Default)]
pub(crate) struct ProgressState {
    /// Only of the slice that is being read. The source's positions have no last copy.
    pub(super) groups: BTreeMap<GroupKey, BTreeMap<NamedPartition, LocalPosition>>,
    /// Only of the source: a hash of each group's offsets.
    pub(super) digests: BTreeMap<GroupKey, u64>,
    /// Only of the source: the differences from this cluster's positions.
    pub(super) deviations: Deviations,
    /// Only of the source, by share group.
    pub(super) backlogs: BTreeMap<String, BTreeMap<NamedPartition, ShareBacklog>>,
    /// Only of the source: the share groups that report their whole progress.
    pub(super) whole: BTreeSet<String>,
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
    /// Also fills `local`, one slice of the groups at a time, and this cluster first.
    pub(crate) async fn of_source(
        mirror: &Mirror,
        source: &mut ClusterClient,
        scope: &ComparisonScope,
        local: &mut ProgressState,
    ) -> MirrorResult<ProgressState> {
        let (image, mut state) = (mirror.image(), ProgressState::default());
        let ids =
            BTreeSet::from_iter(scope.topics.keys().filter_map(|name| Some(image.topics.by_name(name)?.id)));
        let listed = state.list_source(source, scope).await;
        let listed = state.unless_incomplete(listed)?.unwrap_or_default();
        let slices = mirror.slices(&ids, listed.len()).await.unwrap_or_else(|error| {
            local.incomplete = Some(error.to_string());
            GroupSlice::divide(0, listed.len(), 0)
        });
        for slice in slices {
            // An unavailable coordinator would delay each further slice.
            if local.incomplete.is_none() {
                local.read_local(mirror, scope, &ids, slice).await;
            }
            let read = state.read_source(source, scope, slice.select(&listed)).await;
            state.unless_incomplete(read)?;
            state.end_slice(local);
        }
        Ok(state)
    }

    /// Keeps only the outcome of comparing the positions of both states.
    pub(super) fn end_slice(&mut self, local: &mut ProgressState) {
        let found = super::compare::deviations(self, local);
        self.deviations.extend(found);
        local.groups.clear();
        for (key, positions) in std::mem::take(&mut self.groups) {
            let mut hasher = DefaultHasher::new();
            positions.iter().for_each(|(place, position)| (place, position.offset).hash(&mut hasher));
            self.digests.insert(key, hasher.finish());
        }
    }

    fn unless_incomplete<T>(&mut self, read: Result<T, ClientError>) -> Result<Option<T>, ClientError> {
        let read = unless_outage(read)?;
        Ok(read.inspect_err(|error| self.incomplete = Some(item_error(error, "Describe"))).ok())
    }

    async fn list_source(
        &mut self,
        source: &mut ClusterClient,
        scope: &ComparisonScope,
    ) -> Result<Vec<CoordinatedGroup>, ClientError> {
        let internal = source.source_topics(Some(vec![OFFSETS_TOPIC.into()])).await?;
        if internal.values().any(|topic| topic.leaders.contains(&None)) {
            self.incomplete = Some(format!("a partition of {OFFSETS_TOPIC} is offline"));
        }
        source.groups_matching(&scope.group_names).await
    }

    async fn read_source(
        &mut self,
        source: &mut ClusterClient,
        scope: &ComparisonScope,
        listed: Vec<CoordinatedGroup>,
    ) -> Result<(), ClientError> {
        let groups = source.read_groups(listed, false).await?;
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
        if is_share && !topics.is_empty() {
            let names = BTreeSet::from_iter(topics.iter().map(String::as_str));
            for (place, (whole, _)) in source.share_progress(name, &names).await? {
                let GroupPosition { offset, beyond, .. } = GroupPosition::of_share(&whole, 0);
                positions.insert(place, LocalPosition { offset, beyond, ..LocalPosition::default() });
                self.whole.insert(name.clone());
            }
        }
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

    async fn read_local(
        &mut self,
        mirror: &Mirror,
        scope: &ComparisonScope,
        ids: &BTreeSet<Uuid>,
        slice: GroupSlice,
    ) {
        let image = mirror.image();
        let place = |at: TopicPartition| {
            let topic = image.topics.by_id(at.topic).filter(|_| ids.contains(&at.topic))?;
            Some((topic.name.clone(), at.partition))
        };
        for (at, log) in positions(&mirror.services, ids).await {
            self.logs.extend(place(at).map(|place| (place, log.start..log.end)));
        }
        let local = async {
            let mut local = mirror.stored_positions(ids, slice).await?;
            super::beyond::read_local(mirror, &mut local, |key| ids.contains(&key.at.topic))
                .await
                .map(|()| local)
        };
        let local = local.await.unwrap_or_else(|error| {
            self.incomplete = Some(error.to_string());
            BTreeMap::new()
        });
        let mut shared = BTreeMap::<String, Vec<_>>::new();
        for (PositionKey { group, is_share, at }, mut position) in local {
            let Some(place) = place(at).filter(|_| scope.group_names.matches(&group)) else { continue };
            // A writable topic is compared for the plan of a failback or a rejoin.
            if image.topics.by_id(at.topic).is_some_and(|topic| !topic.is_read_only()) {
                position.last_copy = Some(position.superseded(mirror.promoted_at(&image, at)));
                if is_share && self.logs.get(&place).is_some_and(|log| position.offset < log.start) {
                    let found = mirror.services.steps.share_counts(&group, vec![at]).await;
                    *self.redriven.entry(group.clone()).or_default() +=
                        found.get(&at).map_or(0, |it| it.redriven);
                }
            }
            if is_share {
                shared.entry(group.clone()).or_default().push(at);
            }
            self.groups.entry((group, is_share)).or_default().insert(place, position);
        }
        for (group, partitions) in shared {
            let counts = mirror.services.steps.share_counts(&group, partitions).await;
            self.given_up.insert(group, counts.values().map(|it| it.given_up).sum());
        }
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
        let has_moved = |(key, digest): &(&GroupKey, &u64)| earlier.digests.get(*key) != Some(*digest);
        let mut active = BTreeMap::new();
        for (key, _) in self.digests.iter().filter(has_moved).filter(|(key, _)| is_known(&key.0)) {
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
