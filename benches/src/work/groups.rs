//! Groups with many members: one of them leaves, or all only send heartbeats.

use super::{FLOOR, Goal, KAFKA, Run, Scale, Work, at_most, with_topic};
use crate::load::classic_member::ClassicMember;
use crate::load::group::await_coordinator;
use crate::load::large_group::LargeGroup;
use crate::load::many::on_this_thread;
use crate::load::members::{ConsumerMember, FloorMember, GroupMember, GroupPlan, StreamsMember};
use crate::measure::cpu_of;
use crate::record::Found;
use crate::system::{Kind, System};
use anyhow::Result;
use std::time::Instant;
use tokio::time::sleep;

/// Members of a group, and partitions of its topic.
const SIZE: usize = 1_000;
const GROUPS: usize = 10;

const COLUMNS: &[&str] = &["CPU ms", "rebalance time s"];
const GOALS: &[Goal] = &[at_most("CPU ms", 0.25, KAFKA)];

const fn rebalance_work(
    id: &'static str,
    title: &'static str,
    run: fn(&System, &Scale, usize) -> Result<Found>,
) -> Work {
    Work { id, row: 20, title, columns: COLUMNS, goals: GOALS, run: Run::Shared(run) }
}

pub const REBALANCES: &[Work] = &[
    rebalance_work(
        "rebalance-classic",
        "rebalance after 1 of 1,000 members leaves, 1,000 partitions, classic protocol",
        |system, scale, round| rebalance::<ClassicMember>(system, scale, &format!("classic-{round}")),
    ),
    rebalance_work(
        "rebalance-consumer",
        "rebalance after 1 of 1,000 members leaves, 1,000 partitions, consumer protocol",
        |system, scale, round| rebalance::<ConsumerMember>(system, scale, &format!("consumer-{round}")),
    ),
    rebalance_work(
        "rebalance-streams",
        "rebalance after 1 of 1,000 members leaves, 1,000 tasks, streams group",
        |system, scale, round| rebalance::<StreamsMember>(system, scale, &format!("streams-{round}")),
    ),
];

pub const HEARTBEATS: &[Work] = &[Work {
    id: "members-10000",
    row: 20,
    title: "10,000 members in 10 groups, 5 s heartbeat interval, consumer protocol",
    columns: &["CPU %", "MiB"],
    goals: &[at_most("CPU %", 1.3, FLOOR), at_most("CPU %", 1.0 / 3.0, KAFKA)],
    run: Run::Shared(heartbeats),
}];

fn size(scale: &Scale) -> usize {
    if scale.is_quick { SIZE / 50 } else { SIZE }
}

/// Measures the broker from the request of the member that leaves until the others have its partitions. `name` is that
/// of the group and of its topic.
fn rebalance<M: GroupMember>(system: &System, scale: &Scale, name: &str) -> Result<Found> {
    let plan = GroupPlan { group: name, topic: name, size: size(scale) };
    with_topic(system, name, plan.size as i32, |_| {
        on_this_thread(async {
            await_coordinator(system.address()).await?;
            let mut group = LargeGroup::start::<M>(system.address(), &plan);
            group.until_stable().await?;
            let before = cpu_of(&system.pids())?;
            let begun = Instant::now();
            group.lose_a_member().await?;
            let stable = begun.elapsed();
            let cpu = cpu_of(&system.pids())? - before;
            group.end().await;
            Ok(Found::default()
                .with("CPU ms", cpu.as_secs_f64() * 1e3)
                .with("rebalance time s", stable.as_secs_f64()))
        })
    })
}

fn heartbeats(system: &System, scale: &Scale, round: usize) -> Result<Found> {
    if system.kind == Kind::Floor {
        return heartbeats_of::<FloorMember>(system, scale, round);
    }
    on_this_thread(await_coordinator(system.address()))?;
    heartbeats_of::<ConsumerMember>(system, scale, round)
}

fn heartbeats_of<M: GroupMember>(system: &System, scale: &Scale, round: usize) -> Result<Found> {
    let size = size(scale);
    let topic = format!("heartbeats-{round}");
    with_topic(system, &topic, size as i32, |_| {
        on_this_thread(async {
            let start = |nth: usize| {
                let group = format!("heartbeats-{round}-{nth}");
                LargeGroup::start::<M>(system.address(), &GroupPlan { group: &group, topic: &topic, size })
            };
            let mut groups: Vec<LargeGroup> = (0..GROUPS).map(start).collect();
            for group in &mut groups {
                group.until_stable().await?;
            }
            let before = cpu_of(&system.pids())?;
            let begun = Instant::now();
            sleep(2 * scale.duration).await;
            let percent =
                100.0 * (cpu_of(&system.pids())? - before).as_secs_f64() / begun.elapsed().as_secs_f64();
            let found = Found::default().with("CPU %", percent).with("MiB", system.resident()?);
            for group in groups {
                group.end().await;
            }
            Ok(found)
        })
    })
}
