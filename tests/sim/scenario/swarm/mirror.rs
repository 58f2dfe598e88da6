//! A standby that mirrors all topics, while its own nodes crash and its link to the source fails.

use super::{LOOK_INTERVAL, REPAIR_TIMEOUT};
use crate::client::consumer::value_of;
use crate::client::{Client, command};
use crate::history::Name;
use crate::invariants::acknowledged::Log;
use crate::invariants::logs::{between, map_records};
use crate::scenario::TOPICS;
use crate::scenario::combined::plan::SHARE_SETTINGS;
use crate::scenario::mirroring::{self, await_standby, separate, standby};
use crate::setup::{REPLICAS, Setup};
use crate::world::World;
use replication::partition::replica::Replica;
use std::io;

/// The time for which the link stays up or down, ms.
const LINK_INTERVAL: u64 = 2_000;
const CUT_ONE_IN: u32 = 4;

/// The clients of both clusters.
pub struct Mirror {
    source: Client,
    standby: Client,
}

impl Mirror {
    pub fn start(seed: u64, world: &mut World, source: &Client) -> Mirror {
        let setup = Setup { overrides: SHARE_SETTINGS.into(), ..Setup::plain(REPLICAS, world.setup.syncs) };
        let standby = mirroring::start_standby(seed, world, source, setup);
        let create = || async {
            // The report of a refusal counts as a success, so only the second command tells the outcome.
            let _ = command::create_mirror(&standby, "m", source).await;
            command::run(&standby, "mirror show m").await.map_err(|error| io::Error::other(error.to_string()))
        };
        world.complete(standby.until_done(create));
        Mirror { standby, source: source.clone() }
    }

    /// Call this in each step.
    pub fn disturb(&self, world: &mut World) {
        mirroring::crash_standby_sometimes(world);
        if world.now().is_multiple_of(LINK_INTERVAL) {
            let is_cut = world.rng.one_in(CUT_ONE_IN);
            separate(world, &self.source, &self.standby, is_cut);
        }
    }

    pub fn heal(&self, world: &World) {
        separate(world, &self.source, &self.standby, false);
    }

    /// Each replica of the standby must get the records that consumers have read at the source.
    pub fn check(&self, world: &mut World) {
        let deadline = world.now() + REPAIR_TIMEOUT;
        for name in world.history.consumed_partitions() {
            while let Some(difference) = difference(world, &name) {
                assert!(
                    world.now() < deadline,
                    "the mirror of {name:?} {difference}\n{}",
                    standby(world).state()
                );
                world.run_until(LOOK_INTERVAL, |_| false);
            }
        }
        let is_complete = |world: &mut World| last_partition(standby(world)) == last_partition(world);
        assert!(world.run_until(REPAIR_TIMEOUT, is_complete), "the mirror lacks added partitions");
        await_standby(world);
        standby(world).compare_logs();
    }

    pub fn fail_over_and_back(&self, world: &mut World) {
        mirroring::fail_over_and_back(world, &self.source, &self.standby);
    }
}

/// Of the topic that gets more partitions.
fn last_partition(world: &World) -> Option<i32> {
    let replicas = world.replicas().into_values().flatten().map(|(_, replica)| replica);
    replicas.filter(|replica| &**replica.topic() == TOPICS[1].0).map(|replica| replica.id().partition).max()
}

fn difference(world: &mut World, name: &Name) -> Option<String> {
    let mut copies = Vec::from_iter(standby(world).replicas().into_values().flatten());
    copies.retain(|(_, copy)| **copy.topic() == *name.0 && copy.id().partition == name.1);
    if copies.len() < REPLICAS {
        return Some("lacks replicas".to_owned());
    }
    copies.iter().find_map(|(node, copy)| {
        let offset = world.history.first_difference(name, &committed_records(copy))?;
        Some(format!("differs at offset {offset} on node {node}"))
    })
}

fn committed_records(replica: &Replica) -> Log {
    let offsets = replica.published_offsets();
    let batches = between(replica, offsets.log_start, offsets.high_watermark).expect("a readable log");
    let data = batches.iter().filter(|batch| !batch.header.attributes.is_control());
    data.flat_map(|batch| map_records(batch, |record| (record.offset, value_of(&record)))).collect()
}
