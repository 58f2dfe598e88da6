//! Admin and group requests about many items, as exporters and consoles poll them.

mod cluster;
mod groups;
mod topics;

use super::{Bed, KAFKA, Run, Scale, Work, at_most};
use crate::load::many::{Client, on_this_thread};
use crate::load::wire::{decode, frame};
use crate::measure::cpu_of;
use crate::record::Found;
use crate::system::System;
use anyhow::{Result, ensure};
use kafka_protocol::protocol::{HeaderVersion, Request};
use std::time::Instant;

pub const BED: Bed = Bed {
    title: "Requests about many items",
    has_authorizer: true,
    floor: false,
    others: false,
    works: WORKS,
    ..Bed::ONE_NODE
};
const CPU: &str = "CPU µs/request";

macro_rules! work {
    ($id:literal, $title:literal, $run:path, $bound:literal) => {
        Work {
            id: $id,
            row: 32,
            title: $title,
            columns: &[CPU],
            goals: &[at_most(CPU, $bound, KAFKA)],
            run: Run::Shared(|system, scale, _| {
                cluster::prepare(system, scale).and_then(|()| $run(system, scale))
            }),
        }
    };
}

const WORKS: &[Work] = &[
    work!("requests-reassignments", "ListPartitionReassignments without any", topics::reassignments, 1.0),
    work!("requests-producers", "DescribeProducers, 1,000 partitions", topics::producers, 1.0),
    work!("requests-configs-topic", "DescribeConfigs, one topic", topics::configs_of_one, 1.0),
    work!("requests-configs-key", "DescribeConfigs, one key of 1,000 topics", topics::one_config, 1.0),
    work!("requests-configs-all", "DescribeConfigs, all keys of 1,000 topics", topics::all_configs, 1.0),
    work!("requests-partitions", "DescribeTopicPartitions, a page of 2,000", topics::partitions, 1.0),
    work!("requests-log-dirs", "DescribeLogDirs, one partition", topics::log_dirs, 1.0),
    work!("requests-acls", "DescribeAcls, 1,000 ACLs", topics::acls, 1.0),
    work!("requests-list-offsets", "ListOffsets, 500 partitions", topics::list_offsets, 0.5),
    work!("requests-fetch", "Fetch without a session, 500 partitions", topics::fetch, 0.5),
    work!("requests-commit", "OffsetCommit, 1,000 partitions of 200 topics", groups::commit, 1.0),
    work!("requests-offsets", "OffsetFetch, the same partitions", groups::offsets, 1.0),
    work!("requests-group-offsets", "OffsetFetch, 1,000 groups", groups::offsets_of_all, 1.0),
    work!("requests-groups", "DescribeGroups, 1,000 groups", groups::describe_all, 1.0),
    work!("requests-members-classic", "DescribeGroups, 1,000 members", groups::classic_members, 1.0),
    work!("requests-members-consumer", "ConsumerGroupDescribe, 1,000 members", groups::consumer_members, 1.0),
];

/// The number of topics, of groups and of ACLs, and of the members of a large group.
fn size(scale: &Scale) -> usize {
    if scale.is_quick { 20 } else { 1_000 }
}

fn repeat<R: Request>(
    system: &System,
    scale: &Scale,
    (version, request): (i16, R),
    is_whole: impl Fn(&R::Response) -> bool,
) -> Result<Found>
where
    R::Response: HeaderVersion,
{
    on_this_thread(repeat_here(system, scale, (version, request), is_whole))
}

/// Sends the request again and again, one at a time. The first response must have all items, without errors.
async fn repeat_here<R: Request>(
    system: &System,
    scale: &Scale,
    (version, request): (i16, R),
    is_whole: impl Fn(&R::Response) -> bool,
) -> Result<Found>
where
    R::Response: HeaderVersion,
{
    let (mut client, frame) = (Client::connect(system.address()).await?, frame(version, &request));
    let first = client.ask(&frame).await?.to_vec();
    ensure!(is_whole(&decode(&first, version)?), "the response lacks items, or has an error");
    let (before, end, mut requests) = (cpu_of(&system.pids())?, Instant::now() + scale.duration / 5, 0);
    while Instant::now() < end {
        ensure!(client.ask(&frame).await?.len() == first.len(), "a response differs from the first one");
        requests += 1;
    }
    Ok(Found::default()
        .with(CPU, (cpu_of(&system.pids())? - before).as_secs_f64() * 1e6 / f64::from(requests)))
}
