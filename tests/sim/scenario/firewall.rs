//! Three dedicated controllers cannot open connections to the three brokers. A firewall drops their attempts, or
//! refuses them like the port of a crashed process. In the third variant it closes only once the cluster runs.
//!
//! Lost connections and lost controllers fence nobody. A crashed broker is fenced by its session timeout.

use super::stops::stop;
use super::{Cluster, Outcome, place_of, start_with, wait_until_healthy};
use crate::client::{Client, admin};
use crate::net::{Firewall, Machine};
use crate::random::choose;
use crate::setup::{ONLY_CONTROLLERS, Setup};
use crate::world::World;
use common::types::BrokerId;
use futures_util::future::FutureExt;

const CONTROLLERS: [Machine; 3] = [1, 2, 3];
const BROKERS: [Machine; 3] = [4, 5, 6];
/// Longer than the first session under a new controller, ms.
const CALM: u64 = 3_000;
/// The session timeout, a grace period and a commit, ms.
const FENCING: u64 = 600;

pub fn run(seed: u64) -> Outcome {
    let firewall = if seed.is_multiple_of(3) { Firewall::Drop } else { Firewall::Refuse };
    let is_late = seed % 3 == 2;
    let setup =
        Setup { overrides: vec![ONLY_CONTROLLERS], is_secured: seed % 2 == 1, ..Setup::plain(6, false) };
    let world = World::new(seed, |_| setup);
    if !is_late {
        close(&world, firewall);
    }
    let churn = |client: &Client| vec![admin::create_and_delete_topics(client.clone()).boxed()];
    let mut cluster = Cluster::with_clients(seed, start_with(seed, world), churn);
    let world = &mut cluster.world;
    close(world, firewall);
    for broker in BROKERS.into_iter().filter(|_| !is_late) {
        world.note(&format!("connections of broker {broker} are reset"));
        CONTROLLERS.into_iter().for_each(|controller| world.net.reset(controller, broker));
        assert_nobody_is_fenced(world);
    }
    let faults: [fn(&mut World, usize); 3] = [World::kill, World::cut_power, |world, at| _ = stop(world, at)];
    for fault in faults {
        let at = world.controller().expect("a calm cluster has a controller");
        world.note(&format!("the active controller, at place {at}, ends"));
        fault(world, at);
        assert_nobody_is_fenced(world);
        world.start(at);
        assert_nobody_is_fenced(world);
    }
    for fault in [World::kill, World::cut_power] {
        let broker = choose(&mut world.rng, &BROKERS);
        world.note(&format!("broker {broker} ends"));
        fault(world, place_of(broker));
        let is_fenced = world.run_until(FENCING, |world| is_fenced(world, broker));
        assert!(is_fenced, "broker {broker} is not fenced\n{}", world.state());
        world.start(place_of(broker));
        wait_until_healthy(world);
    }
    cluster.finish(|_| {})
}

fn close(world: &World, firewall: Firewall) {
    for controller in CONTROLLERS {
        BROKERS.into_iter().for_each(|broker| world.net.block(controller, broker, firewall));
    }
}

fn is_fenced(world: &World, broker: Machine) -> bool {
    let image = world.controller().and_then(|at| world.view(at)).map(|view| view.metadata.image());
    image.is_some_and(|image| !image.brokers.is_alive(BrokerId(broker.into())))
}

fn assert_nobody_is_fenced(world: &mut World) {
    let has_fenced =
        world.run_until(CALM, |world| BROKERS.into_iter().any(|broker| is_fenced(world, broker)));
    assert!(!has_fenced, "a broker was fenced by mistake\n{}", world.state());
}
