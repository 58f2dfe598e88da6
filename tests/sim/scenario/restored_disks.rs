//! An operator restores a backup of a node's disks. It lacks the records acknowledged since: the node must
//! fetch them before it can be elected, whichever node starts first.
//!
//! ```text
//!  backup taken ─► records acknowledged ─► all nodes end ─► backup restored ─► this node starts first ─► the
//! others
//! ```

use super::{Cluster, Outcome, wait_until_healthy};
use crate::damage::backup::{self, Part};
use crate::machine::Stage;
use crate::setup::Setup;
use crate::world::World;
use storage::disk::fault::Rng;

/// Time for which clients write between the backup and the end of all nodes, ms.
const WRITE_TIME: u64 = 1_500;
/// Timeout of a clean shutdown, ms.
const STOP_TIMEOUT: u64 = 60_000;
/// Maximum delay between the starts of two nodes, ms.
const MAX_START_DELAY: usize = 4_000;
const ROUNDS: usize = 2;

/// End of a node.
#[derive(Clone, Copy, Debug)]
pub(super) enum Shutdown {
    /// Leaves the marker of a clean shutdown.
    Clean,
    Killed,
}

pub fn run(seed: u64) -> Outcome {
    let mut cluster = Cluster::start(seed, setup, |_| vec![]);
    let world = &mut cluster.world;
    let part = Part::ALL[seed as usize % 4];
    // `None` copies the disks of a running node, which is not started again before they are restored.
    let copied = [Some(Shutdown::Clean), Some(Shutdown::Killed), None][(seed + seed / 4) as usize % 3];
    for time in 0..ROUNDS {
        let at = (seed as usize + time) % world.places.len();
        wait_until_healthy(world);
        world.note(&format!("backup of {}: {part:?}, {copied:?}", world.places[at].hardware.id));
        copied.into_iter().for_each(|how| end(world, &[at], how));
        backup::take(&world.places[at].hardware.disk, part);
        if copied.is_some() {
            world.start(at);
            wait_until_healthy(world);
        }
        world.run_until(WRITE_TIME, |_| false);
        let how = if (seed / 2).is_multiple_of(2) { Shutdown::Killed } else { Shutdown::Clean };
        let all: Vec<usize> = (0..world.places.len()).collect();
        end(world, &all, how);
        world.note(&format!("{} is restored", world.places[at].hardware.id));
        backup::restore(&world.places[at].hardware.disk, part);
        start_first(world, at);
    }
    cluster.finish(|_| {})
}

fn setup(rng: &mut Rng) -> Setup {
    // The rest of the seed does not depend on this.
    let has_share_group = rng.clone().one_in(2);
    let reminders = (!has_share_group).then_some(0);
    Setup { has_share_group, has_dead_letters: has_share_group, reminders, ..Setup::plain(3, false) }
}

/// Ends these nodes at the same time.
pub(super) fn end(world: &mut World, places: &[usize], how: Shutdown) {
    if let Shutdown::Clean = how {
        for at in places {
            let running = world.places[*at].running.as_ref().expect("the node runs");
            let stop = running.node.stop.lock().take().expect("the first stop request");
            let _ = stop.send(());
        }
        let ended = |world: &World| places.iter().all(|at| matches!(world.stage(*at), Some(Stage::Ended(_))));
        assert!(
            world.run_until(STOP_TIMEOUT, |world| ended(world)),
            "a node does not stop\n{}",
            world.state()
        );
    }
    places.iter().for_each(|at| world.kill(*at));
}

fn start_first(world: &mut World, first: usize) {
    world.start(first);
    for at in (0..world.places.len()).filter(|at| *at != first) {
        let late = world.rng.below(MAX_START_DELAY) as u64;
        world.run_until(late, |_| false);
        world.start(at);
    }
}
