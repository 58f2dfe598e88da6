//! Requests about groups and their offsets.

use super::cluster::{WIDE, names};
use super::{repeat, repeat_here, size};
use crate::load::classic_member::ClassicMember;
use crate::load::group::{COMMIT_VERSION, commit_request};
use crate::load::large_group::LargeGroup;
use crate::load::many::on_this_thread;
use crate::load::members::{ConsumerMember, GroupMember, GroupPlan};
use crate::load::wire::{Wire, name};
use crate::record::Found;
use crate::system::System;
use crate::work::Scale;
use anyhow::Result;
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kafka_protocol::messages::*;
use transport::wire::text;

const OFFSET_FETCH_VERSION: i16 = 9;
const DESCRIBE_VERSION: i16 = 5;
/// Commits five partitions of a fifth of the topics.
const READER: &str = "reader";

fn wide_commit(scale: &Scale) -> OffsetCommitRequest {
    commit_request(READER, &names(scale)[..size(scale) / 5], 5)
}

pub fn commit(system: &System, scale: &Scale) -> Result<Found> {
    repeat(system, scale, (COMMIT_VERSION, wide_commit(scale)), |response| {
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.filter(|it| it.error_code == 0).count() == size(scale)
    })
}

pub fn offsets(system: &System, scale: &Scale) -> Result<Found> {
    let commit = wide_commit(scale);
    Wire::connect(system.address())?.ask(COMMIT_VERSION, &commit)?;
    let topic = OffsetFetchRequestTopics::default().with_partition_indexes((0..5).collect());
    let topics = commit.topics.iter().map(|it| topic.clone().with_name(name(&it.name))).collect();
    fetch_offsets(
        system,
        scale,
        vec![OffsetFetchRequestGroup::default().with_group_id(id(READER)).with_topics(Some(topics))],
    )
}

pub fn offsets_of_all(system: &System, scale: &Scale) -> Result<Found> {
    let group = |name: &String| OffsetFetchRequestGroup::default().with_group_id(id(name)).with_topics(None);
    fetch_offsets(system, scale, names(scale).iter().map(group).collect())
}

fn fetch_offsets(system: &System, scale: &Scale, groups: Vec<OffsetFetchRequestGroup>) -> Result<Found> {
    repeat(
        system,
        scale,
        (OFFSET_FETCH_VERSION, OffsetFetchRequest::default().with_groups(groups)),
        |response| {
            let partitions = response.groups.iter().flat_map(|it| &it.topics).flat_map(|it| &it.partitions);
            partitions.filter(|it| it.committed_offset == 0).count() == size(scale)
        },
    )
}

pub fn describe_all(system: &System, scale: &Scale) -> Result<Found> {
    let request =
        DescribeGroupsRequest::default().with_groups(names(scale).iter().map(|name| id(name)).collect());
    repeat(system, scale, (DESCRIBE_VERSION, request), |response| {
        response.groups.iter().filter(|it| it.group_state.as_str() == "Empty").count() == size(scale)
    })
}

pub fn classic_members(system: &System, scale: &Scale) -> Result<Found> {
    let request = DescribeGroupsRequest::default().with_groups(vec![id("classic")]);
    let measure = repeat_here(system, scale, (DESCRIBE_VERSION, request), |response| {
        response.groups[0].members.len() == size(scale)
    });
    with_members::<ClassicMember>(system, scale, "classic", measure)
}

pub fn consumer_members(system: &System, scale: &Scale) -> Result<Found> {
    let request = ConsumerGroupDescribeRequest::default().with_group_ids(vec![id("consumer")]);
    let measure =
        repeat_here(system, scale, (0, request), |response| response.groups[0].members.len() == size(scale));
    with_members::<ConsumerMember>(system, scale, "consumer", measure)
}

fn with_members<M: GroupMember>(
    system: &System,
    scale: &Scale,
    group: &str,
    measure: impl Future<Output = Result<Found>>,
) -> Result<Found> {
    on_this_thread(async {
        let mut group =
            LargeGroup::start::<M>(system.address(), &GroupPlan { group, topic: WIDE, size: size(scale) });
        group.until_stable().await?;
        let found = measure.await;
        group.end().await;
        found
    })
}

fn id(group: &str) -> GroupId {
    GroupId(text(group))
}
