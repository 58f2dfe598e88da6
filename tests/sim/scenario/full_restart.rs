//! All nodes restart while producers have five batches in flight, which the leaders have appended. Every retry must be
//! recognised.

use super::{Cluster, Outcome, wait_until_healthy};
use crate::machine::Stage;
use crate::setup::Setup;
use crate::world::{CLIENT_MACHINE, World};

const ROUNDS: usize = 3;
/// Enough for a producer to send five batches, ms.
const FILL_TIME: u64 = 500;

pub fn run(seed: u64) -> Outcome {
    let setup = Setup { has_consumer_groups: false, has_transactions: false, ..Setup::plain(3, false) };
    let mut cluster = Cluster::start(seed, |_| setup, |_| vec![]);
    let world = &mut cluster.world;
    for round in 0..ROUNDS {
        let acknowledged = world.history.counts().acknowledged;
        world.run_until(10_000, |world| world.history.counts().acknowledged > acknowledged + 200);
        world.setup.machines().for_each(|node| world.net.hold(node, CLIENT_MACHINE));
        world.run_until(FILL_TIME, |_| false);
        // The responses are lost with the connections.
        world.net.close_all(CLIENT_MACHINE);
        // A crash follows each clean shutdown, and starts from its snapshots.
        stop_all(world, round % 2 == 0);
        world.setup.machines().for_each(|node| world.net.release(node, CLIENT_MACHINE));
        (0..world.places.len()).for_each(|at| world.start(at));
        wait_until_healthy(world);
    }
    cluster.finish(|_| {})
}

fn stop_all(world: &mut World, is_clean: bool) {
    let places = 0..world.places.len();
    if is_clean {
        for running in world.places.iter().flat_map(|place| &place.running) {
            let _ = running.node.stop.lock().take().expect("the first stop request").send(());
        }
        let has_ended = |world: &World, at| matches!(world.stage(at), Some(Stage::Ended(_)));
        let have_ended = world.run_until(60_000, |world| places.clone().all(|at| has_ended(world, at)));
        assert!(have_ended, "the nodes do not stop\n{}", world.state());
    }
    places.for_each(|at| world.kill(at));
}
