//! The groups of a mirror's source, with their offsets. Each request is a single attempt.

use super::cluster::{ClusterClient, Destination};
use super::coordinators::only;
use super::groups::{CoordinatedGroup, DEAD, OFFSET_FETCH, id, subject};
use super::{ClientError, OffsetAt};
use common::mirror::NameMatcher;
use common::types::NamedPartition;
use common::types::{ErrorCode, Offset};
use kafka_protocol::messages::OffsetFetchRequest;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::protocol::Request;
use std::collections::{BTreeMap, BTreeSet};

const REQUIRE_STABLE_SINCE: i16 = 7;
const SEVERAL_GROUPS_SINCE: i16 = 8;
const GROUPS_PER_REQUEST: usize = 200;

/// Each offset with its metadata.
type Offsets = Result<BTreeMap<NamedPartition, (Offset, String)>, ClientError>;

#[derive(Debug)]
pub struct SourceGroup {
    pub listed: CoordinatedGroup,
    /// The start offsets, for a share group.
    pub offsets: Offsets,
}

/// The response for one group has other types than a group in a later version, but the same fields.
macro_rules! offsets_of {
    ($name:expr, $group:expr) => {{
        let (mut found, mut code) = (BTreeMap::new(), $group.error_code);
        for topic in &$group.topics {
            for it in &topic.partitions {
                code = if code == 0 { it.error_code } else { code };
                let commit = (it.committed_offset, it.metadata.as_deref().unwrap_or("").to_owned());
                found.insert((topic.name.to_string(), it.partition_index), commit);
            }
        }
        found.retain(|_, (offset, _)| *offset >= 0);
        ClientError::check(&subject($name), code, None).map(|()| found)
    }};
}

impl CoordinatedGroup {
    pub fn is_share(&self) -> bool {
        self.kind.eq_ignore_ascii_case("share")
    }
}

impl ClusterClient {
    pub async fn groups_matching(
        &mut self,
        names: &NameMatcher,
    ) -> Result<Vec<CoordinatedGroup>, ClientError> {
        Ok(self.groups().await?.into_iter().filter(|listed| names.matches(&listed.group)).collect())
    }

    /// With `require_stable`, a group with offsets in an open transaction yields an error.
    pub async fn read_groups(
        &mut self,
        groups: Vec<CoordinatedGroup>,
        require_stable: bool,
    ) -> Result<Vec<SourceGroup>, ClientError> {
        let (mut consumers, mut found) = (vec![], vec![]);
        for listed in groups {
            if listed.is_share() {
                found.push(SourceGroup { offsets: self.start_offsets(&listed.group).await, listed });
            } else {
                consumers.push(listed);
            }
        }
        found.extend(self.committed_offsets(consumers, require_stable).await?);
        Ok(found)
    }

    /// Asks the coordinator of a group that no broker has listed. An answer without offsets proves that it is gone.
    pub async fn unlisted_group(&mut self, group: &str, is_share: bool) -> SourceGroup {
        let mut listed = CoordinatedGroup {
            group: group.into(),
            state: DEAD.into(),
            coordinator: -1,
            protocol: String::new(),
            kind: if is_share { "share" } else { "" }.into(),
        };
        let offsets = match self.read_unlisted(&mut listed).await {
            Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => Ok(BTreeMap::new()),
            offsets => offsets,
        };
        SourceGroup { listed, offsets }
    }

    async fn read_unlisted(&mut self, listed: &mut CoordinatedGroup) -> Offsets {
        listed.coordinator = self.coordinator_id(&listed.group).await?;
        if listed.is_share() {
            return self.start_offsets(&listed.group).await;
        }
        match self.committed_offsets(vec![listed.clone()], false).await?.pop() {
            Some(found) => found.offsets,
            None => ClientError::check(&subject(&listed.group), ErrorCode::NotCoordinator.code(), None)
                .map(|()| BTreeMap::new()),
        }
    }

    /// For groups other than share groups.
    pub async fn committed_offsets(
        &mut self,
        groups: Vec<CoordinatedGroup>,
        require_stable: bool,
    ) -> Result<Vec<SourceGroup>, ClientError> {
        let (mut by_coordinator, mut found) = (BTreeMap::<_, Vec<_>>::new(), vec![]);
        for listed in groups {
            by_coordinator.entry(listed.coordinator).or_default().push(listed);
        }
        for (coordinator, groups) in by_coordinator {
            for some in groups.chunks(GROUPS_PER_REQUEST) {
                found
                    .extend(self.with_offsets(Destination::Broker(coordinator), some, require_stable).await?);
            }
        }
        Ok(found)
    }

    async fn with_offsets(
        &mut self,
        to: Destination,
        groups: &[CoordinatedGroup],
        require_stable: bool,
    ) -> Result<Vec<SourceGroup>, ClientError> {
        let (version, mut found) = (self.newest_version(to, OffsetFetchRequest::KEY).await?, vec![]);
        let request = OffsetFetchRequest::default()
            .with_require_stable(require_stable && version >= REQUIRE_STABLE_SINCE);
        if version < SEVERAL_GROUPS_SINCE {
            for listed in groups {
                let request = request.clone().with_group_id(id(&listed.group)).with_topics(None);
                let response = self.call(to, OFFSET_FETCH, &request).await?;
                found.push(SourceGroup {
                    offsets: offsets_of!(&listed.group, response),
                    listed: listed.clone(),
                });
            }
            return Ok(found);
        }
        let asked = |it: &CoordinatedGroup| {
            OffsetFetchRequestGroup::default().with_group_id(id(&it.group)).with_topics(None)
        };
        let request = request.with_groups(groups.iter().map(asked).collect());
        for answer in self.call(to, SEVERAL_GROUPS_SINCE, &request).await?.groups {
            let listed = groups.iter().find(|listed| listed.group == answer.group_id.as_str()).cloned();
            found.extend(
                listed.map(|listed| SourceGroup { offsets: offsets_of!(&listed.group, answer), listed }),
            );
        }
        Ok(found)
    }

    /// A start offset passes the last acknowledged records only later. A group without lag has finished the records up
    /// to any earlier end offset.
    async fn start_offsets(&mut self, group: &str) -> Offsets {
        let located = [(group.to_owned(), self.coordinator_id(group).await?)];
        let (places, mut found) = (only(self.read_shared_offsets(&located).await)?, BTreeMap::new());
        let names = BTreeSet::from_iter(places.into_keys().map(|(topic, _)| topic));
        let topics = self.source_topics(Some(Vec::from_iter(names))).await?;
        let ends = self.source_offsets(&topics, OffsetAt::End).await?;
        for (place, offsets) in only(self.read_shared_offsets(&located).await)? {
            ClientError::check(&subject(group), offsets.error.map_or(0, |error| error.code()), None)?;
            let finished = ends.get(&place).copied().filter(|_| offsets.lag == Some(0)).unwrap_or(0);
            found.extend(offsets.start.map(|start| (place, (start.max(finished), String::new()))));
        }
        Ok(found)
    }

    /// The topics that a group reads or has read, if it has members.
    pub async fn topics_in_use(
        &mut self,
        SourceGroup { listed, offsets }: &SourceGroup,
    ) -> Result<BTreeSet<String>, ClientError> {
        if ["Empty", DEAD].contains(&listed.state.as_str()) {
            return Ok(BTreeSet::new());
        }
        let found = only(self.members(&[(listed.group.clone(), listed.coordinator)]).await)?;
        let members = found.map_or(vec![], |found| found.members);
        // Kafka lists no states before 2.6.
        if listed.state.is_empty() && members.is_empty() {
            return Ok(BTreeSet::new());
        }
        let assigned = members.iter().flat_map(|member| &member.partitions);
        Ok(assigned.chain(offsets.iter().flat_map(BTreeMap::keys)).map(|(topic, _)| topic.clone()).collect())
    }
}
