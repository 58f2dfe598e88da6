//! Swarm testing: each seed draws its own subset of all features and kinds of faults. Any of them can meet, and none
//! is always there to hide the effects of another.

mod clients;
mod mirror;
mod plan;

use super::combined::background::BackgroundJobs;
use super::{Cluster, Outcome, backups, schemas, tiering, wait_until_healthy};
use crate::client::{Client, command};
use crate::invariants::replicas::ReplicaWatch;
use crate::invariants::tiers::Tiers;
use crate::nemesis::Nemesis;
use crate::setup::Setup;
use crate::world::World;
use metadata::image::{MetadataImage, PartitionImage};
use mirror::Mirror;
use plan::{Feature, Plan};

/// Times in ms.
const WARM_UP: u64 = 1_000;
const MIN_DURATION: u64 = 8_000;
const MAX_EXTRA: usize = 10_000;
const REPAIR_TIMEOUT: u64 = 60_000;
const LOOK_INTERVAL: u64 = 500;
/// Longer than the last leader waits for absent replicas.
const PATIENCE: u64 = 20_000;

pub fn run(seed: u64) -> Outcome {
    let plan = Plan::draw(seed);
    eprintln!("{plan:?}");
    let (registered, mut client) = (schemas::Acknowledged::default(), None);
    let mut cluster = Cluster::start(
        seed,
        |_| Setup { has_little_memory: seed % 2 == 1, ..plan.setup() },
        |started| {
            client = Some(started.clone());
            if plan.has(Feature::Schemas) { schemas::writers(started, &registered) } else { vec![] }
        },
    );
    let client = client.expect("the clients have started");
    cluster.world.watch = plan.has_extras.then(|| ReplicaWatch::new(plan.promises().fragile_topics));
    let mut jobs = None;
    if plan.has(Feature::ShareOptions) {
        let started = BackgroundJobs::start(seed, cluster, &client, plan.has_right_clocks());
        (cluster, jobs) = (started.0, Some(started.1));
    }
    clients::start(&mut cluster, &client, &plan);
    // A wrong date lets backups expire.
    let keeps_backups = plan.has(Feature::Tiering) && plan.has_right_clocks();
    let backed_up = keeps_backups.then(|| backups::add_emptied_topic(&mut cluster.world, &client));
    let mirror = plan.has(Feature::Mirror).then(|| Mirror::start(seed, &mut cluster.world, &client));

    disturb_and_heal(&mut cluster, &client, &plan, mirror.as_ref());

    if plan.has(Feature::Schemas) {
        let registered = registered.lock().clone();
        cluster.world.complete(schemas::verify(&client, &registered));
    }
    wait_until_healthy(&mut cluster.world);
    let outcome = cluster.verify();
    // The remaining checks discard records on purpose.
    cluster.world.watch = None;
    // Its redrives move start offsets back, which `verify` would report.
    if let Some(jobs) = jobs {
        cluster.world = jobs.check(cluster.world);
    }
    if let Some(mirror) = mirror {
        mirror.check(&mut cluster.world);
        // A failback refuses to truncate a tiered topic.
        if plan.has(Feature::MirrorTransitions) && !plan.has(Feature::Tiering) {
            mirror.fail_over_and_back(&mut cluster.world);
        }
    }
    if let Some(topic) = backed_up {
        topic.check(&mut cluster.world, &client);
    }
    outcome
}

fn disturb_and_heal(cluster: &mut Cluster, client: &Client, plan: &Plan, mirror: Option<&Mirror>) {
    let mut tiers = plan.has(Feature::Tiering).then(Tiers::default);
    let mut check_tiers = |world: &World| tiers.iter_mut().for_each(|tiers| tiering::check(world, tiers));

    let world = &mut cluster.world;
    world.run_until(WARM_UP, |world| {
        check_tiers(world);
        false
    });
    let end = world.now() + MIN_DURATION + world.rng.below(MAX_EXTRA) as u64;
    let mut nemesis = Nemesis::with_faults(world, &plan.faults, plan.promises());
    while world.now() < end {
        if plan.has(Feature::UnreliableStore) {
            tiering::vary_store_faults(world);
        }
        check_tiers(world);
        mirror.iter().for_each(|mirror| mirror.disturb(world));
        nemesis.step(world);
        world.tick();
    }
    nemesis.heal(world);
    tiering::heal_store();
    mirror.iter().for_each(|mirror| mirror.heal(world));

    cluster.recover(|world| {
        nemesis.restart_ended(world);
        force_elections(world, client, world.now() > end + PATIENCE);
        check_tiers(world);
    });
    await_repair(&mut cluster.world, &nemesis);
}

/// If a disk is lost in a power failure of all replicas, the election may wait for an administrator.
/// The other replicas have all acknowledged records, so forcing it must lose none.
fn force_elections(world: &mut World, client: &Client, is_overdue: bool) {
    if !world.now().is_multiple_of(LOOK_INTERVAL) {
        return;
    }
    let Some(view) = world.controller().and_then(|at| world.view(at)) else { return };
    let image = view.metadata.image();
    if image.brokers.alive().count() < world.places.len() {
        return;
    }
    for topic in image.topics.iter() {
        let mut offline = topic.partitions().filter(|partition| partition.leader.is_none()).peekable();
        if offline.peek().is_some()
            && offline.all(|partition| awaits_administrator(partition, &image, is_overdue))
        {
            let (client, line) =
                (client.clone(), format!("partition elect --unclean --topic {}", topic.name));
            world.note(&format!("drave {line}"));
            // The next look repeats a command that has failed.
            world.start_commands(async move { command::run(&client, &line).await });
        }
    }
}

/// An election waits for the disk of the last leader. It waits for another one if that leader has cut intact batches.
fn awaits_administrator(partition: &PartitionImage, image: &MetadataImage, is_overdue: bool) -> bool {
    let is_lost = |id| {
        let found = partition.replica_on(id).zip(image.brokers.get(id));
        found.is_some_and(|(replica, broker)| broker.has_lost(replica.directory))
    };
    partition.has_no_eligible_replica()
        && partition
            .replica_brokers()
            .any(|id| is_lost(id) && (is_overdue || partition.last_known_leader == Some(id)))
        && partition.replica_brokers().all(|id| is_lost(id) || partition.recovery.log_end(id).is_some())
}

fn await_repair(world: &mut World, nemesis: &Nemesis) {
    let deadline = world.now() + REPAIR_TIMEOUT;
    while let Some(damage) = nemesis.remaining_damage(world) {
        assert!(world.now() < deadline, "not repaired: {damage}\n{}", world.state());
        world.run_until(LOOK_INTERVAL, |_| false);
    }
}
