//! A healed cluster makes progress. Each of these must happen within `HEAL_TIMEOUT`:
//!
//! - every node serves and every replica is in sync;
//! - all sent records are acknowledged, committed offsets are found, and each controller has one vote;
//! - everything can be read.

use crate::client::Phase;
use crate::world::World;
use tokio::sync::watch;

/// Limit for each step, ms.
const HEAL_TIMEOUT: u64 = 60_000;

/// Numbers to wait for.
pub struct Expected {
    /// Clients that finish outstanding work.
    pub clients: usize,
    /// Consumers that read everything once more.
    pub readers: usize,
}

/// Leads the clients through the phases. `tend` runs in each step, for example to restart nodes.
pub fn check(
    world: &mut World,
    phase: &watch::Sender<Phase>,
    expected: &Expected,
    mut tend: impl FnMut(&mut World),
) {
    let mut within = |world: &mut World, done: fn(&World, &Expected) -> bool| {
        world.run_until(HEAL_TIMEOUT, |world| {
            tend(world);
            done(world, expected)
        })
    };
    phase.send_replace(Phase::Finish);
    let whole = within(world, |world, _| world.is_healthy());
    assert!(whole, "the cluster does not heal\n{}", world.state());
    phase.send_replace(Phase::Healed);
    let finished = within(world, |world, expected| world.history.finished_clients() == expected.clients);
    let count = world.history.finished_clients();
    let of = expected.clients;
    assert!(finished, "no progress: {count} of {of} clients finished\n{}", world.state());
    world.history.start_final_read();
    phase.send_replace(Phase::Verify);
    // An administrator's last reassignment can arrive after the cluster has healed.
    within(world, |world, expected| world.history.final_reads() == expected.readers && world.is_healthy());
    let looked = world.history.final_reads() == expected.readers;
    assert!(looked, "not all partitions could be read\n{}", world.state());
    assert!(world.is_healthy(), "a replica does not catch up\n{}", world.state());
}
