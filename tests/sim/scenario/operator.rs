//! An operator acts between faults: moves partitions, changes their replication factors, cancels, drains brokers, and
//! restores all voters from backups. No acknowledged record may be lost.
//!
//! ```text
//!  voters backed up ─► faults and commands ─► a broker falls behind ─► voters restored ─► that broker starts first
//!  one replica becomes three ─► its disk is lost while the third is missing ─► the reassignment is cancelled
//! ```

use super::{Cluster, Outcome, TOPICS, balancing, partitions, place_of};
use crate::client::{Client, admin, command};
use crate::damage::backup::{self, Part};
use crate::nemesis::kinds::FaultKind::{self, *};
use crate::nemesis::{Nemesis, Promises};
use crate::net::Machine;
use crate::random::choose;
use crate::setup::{CONTROLLERS, DIR, METADATA_DIR, MIN_ISR, ONLY_CONTROLLERS, OTHER_DIR, Setup};
use crate::world::World;
use cli::CommandError;
use common::types::BrokerId;
use config::MinInsync;
use metadata::image::PartitionImage;
use std::sync::Arc;

/// No fault costs a disk, because a partition may have few replicas.
const FAULTS: [FaultKind; 8] = [Kill, Stop, LongStop, KillAll, Pause, Isolation, Reset, Hunt];
/// Times in ms.
const WARM_UP: u64 = 3_000;
const FAULT_TIME: u64 = 7_000;
const WRITE_TIME: u64 = 1_500;
const MAX_COMMAND_INTERVAL: usize = 1_200;
const MAX_START_DELAY: usize = 2_500;
const TIMEOUT: u64 = 90_000;

/// The brokers during the restore of the voters.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Brokers {
    Running,
    Killed,
    WithoutMetadata,
}

pub fn run(seed: u64) -> Outcome {
    let mut setup = Setup::plain(5, false);
    if seed.is_multiple_of(2) {
        setup.nodes = 7;
        setup.overrides.push(ONLY_CONTROLLERS);
    }
    let has_balancer = seed % 5 == 4;
    if has_balancer {
        setup.overrides.extend(balancing::SETTINGS);
    }
    let mut operator = None;
    let mut cluster = Cluster::start(
        seed,
        |_| setup,
        |client| {
            operator = Some(client.clone());
            vec![]
        },
    );
    let (world, client) = (&mut cluster.world, &operator.expect("the clients have started"));
    world.run_until(WARM_UP, |_| false);
    // The balancer would move the single replica away.
    if !has_balancer {
        cancel_after_lost_disk(world, client);
    }
    for round in 0..2 {
        act_between_faults(world, client, FAULT_TIME / 2);
        let brokers = [Brokers::Running, Brokers::Killed, Brokers::WithoutMetadata];
        restore_voters(world, client, brokers[(seed / 2 + round) as usize % 3]);
    }
    cluster.finish(|world| Nemesis::default().restart_ended(world))
}

fn act_between_faults(world: &mut World, client: &Client, duration: u64) {
    let mut nemesis = Nemesis::with_faults(world, &FAULTS, Promises::default());
    let (end, mut next_command) = (world.now() + duration, 0);
    while world.now() < end {
        if world.now() >= next_command {
            next_command = world.now() + world.rng.below(MAX_COMMAND_INTERVAL) as u64;
            start_command(world, client.clone());
        }
        nemesis.step(world);
        world.tick();
    }
    nemesis.heal(world);
}

/// The command may be refused or time out.
fn start_command(world: &mut World, client: Client) {
    let mut partitions = Vec::from_iter(partitions());
    let (topic, partition) = partitions.swap_remove(world.rng.below(partitions.len()));
    let (count, kind) = (MIN_ISR + world.rng.below(3), world.rng.below(6));
    let brokers = some_brokers(world, count);
    world.note(&format!("command {kind} for {topic}-{partition} and {brokers:?}"));
    world.start_commands(async move {
        match kind {
            0 => attempt(&client, &format!("node drain {}", brokers[0])).await,
            1 => attempt(&client, &format!("node undrain {}", brokers[0])).await,
            2 => admin::try_reassign(&client, &topic, partition, &[]).await,
            _ => admin::try_reassign(&client, &topic, partition, &brokers).await,
        }
    });
}

async fn attempt(client: &Client, line: &str) {
    let outcome = command::run(client, line).await;
    assert!(
        !matches!(outcome, Err(CommandError::Usage(_) | CommandError::Unconfirmed)),
        "{line}: {outcome:?}"
    );
}

fn some_brokers(world: &mut World, count: usize) -> Vec<Machine> {
    let mut left = Vec::from_iter(world.setup.brokers());
    (0..count).map(|_| left.remove(world.rng.below(left.len()))).collect()
}

fn restore_voters(world: &mut World, client: &Client, brokers: Brokers) {
    let voters = 0..CONTROLLERS.len();
    heal(world, client);
    voters.clone().for_each(|at| backup::take(&world.places[at].hardware.disk, Part::Metadata));
    act_between_faults(world, client, FAULT_TIME);
    heal(world, client);
    let behind = place_of(some_brokers(world, 1)[0]);
    world.kill(behind);
    world.run_until(WRITE_TIME, |_| false);
    world.note(&format!("the voters are restored; the brokers are {brokers:?}"));
    let mut stopped =
        Vec::from_iter(0..if brokers == Brokers::Running { voters.end } else { world.places.len() });
    stopped.iter().for_each(|at| world.kill(*at));
    voters.clone().for_each(|at| backup::restore(&world.places[at].hardware.disk, Part::Metadata));
    if brokers == Brokers::WithoutMetadata {
        (voters.end..world.places.len()).for_each(|at| world.wipe(at, METADATA_DIR));
    }
    // The last entries are still on their way to the brokers.
    world.run_until(100, |_| false);
    world.forget_metadata();
    stopped.retain(|at| *at != behind);
    stopped.insert(stopped.iter().filter(|at| voters.contains(at)).count(), behind);
    for at in stopped {
        world.start(at);
        let delay = world.rng.below(MAX_START_DELAY) as u64;
        wait(world, delay, |_| false);
    }
    heal(world, client);
}

/// Follows the advice of `drave status` for partitions whose replication factor was lowered since the backup.
fn heal(world: &mut World, client: &Client) {
    let has_compared = |partition: &Arc<PartitionImage>| {
        partition.lacks_logs(MinInsync::fixed(MIN_ISR))
            && partition.recovery.reports.len() == partition.replicas.len()
    };
    let needs_operator = |world: &World| {
        let image = world.newest_image();
        let mut partitions = image.topics.iter().flat_map(|topic| topic.partitions());
        image.brokers.iter().all(|broker| broker.is_active())
            && partitions.all(|partition| partition.leader.is_some() || has_compared(partition))
            && image.topics.offline_count() > 0
    };
    while wait(world, TIMEOUT, |world| is_whole(world) || needs_operator(world)) && !is_whole(world) {
        let _ = world.complete(command::run(client, "partition elect --unclean"));
    }
    assert!(is_whole(world), "the cluster does not heal\n{}", world.state());
}

/// A broker from before a restore can seem healthy.
fn is_whole(world: &World) -> bool {
    let newest = world.newest_image().applied;
    world.is_healthy() && world.views().iter().all(|(_, view)| view.metadata.image().applied == newest)
}

/// Restarts the nodes that end meanwhile, as they do by themselves after a restore.
fn wait(world: &mut World, limit: u64, is_done: impl Fn(&World) -> bool) -> bool {
    world.run_until(limit, |world| {
        Nemesis::default().restart_ended(world);
        is_done(world)
    })
}

fn cancel_after_lost_disk(world: &mut World, client: &Client) {
    let topic = TOPICS[0].0;
    // A voter must keep its metadata, and two voters must run.
    let mut others = Vec::from_iter(world.setup.machines().skip(CONTROLLERS.len()));
    let original = others.remove(world.rng.below(others.len()));
    let missing = choose(&mut world.rng, &others);
    let copy = world.setup.brokers().find(|id| ![original, missing].contains(id)).expect("a third broker");
    let reassign = |world: &mut World, client: &Client, to: &[Machine], in_sync: &[Machine]| {
        let in_sync = Vec::from_iter(in_sync.iter().map(|id| BrokerId((*id).into())));
        let is_reached = |world: &World| {
            let image = world.newest_image();
            let partition = image.topics.by_name(topic).and_then(|topic| topic.partition(0));
            partition
                .is_some_and(|partition| partition.isr == in_sync && partition.replicas.len() == to.len())
        };
        world.complete(admin::try_reassign(client, topic, 0, to));
        assert!(wait(world, TIMEOUT, is_reached), "the reassignment stops\n{}", world.state());
    };
    reassign(world, client, &[original], &[original]);
    world.kill(place_of(missing));
    wait(world, WRITE_TIME, |_| false);
    let mut running = client.clone();
    running.brokers.retain(|id| *id != missing);
    reassign(world, &running, &[original, copy, missing], &[original, copy]);
    world.note(&format!("broker {original} loses its disks"));
    world.kill(place_of(original));
    [DIR, OTHER_DIR].into_iter().for_each(|dir| world.wipe(place_of(original), dir));
    wait(world, WRITE_TIME, |_| false);
    running.brokers.retain(|id| *id != original);
    world.complete(admin::try_reassign(&running, topic, 0, &[]));
    wait(world, WRITE_TIME, |_| false);
    [original, missing].into_iter().for_each(|id| world.start(place_of(id)));
    heal(world, client);
}
