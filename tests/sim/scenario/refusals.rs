//! A full queue refuses the first batches of new producers, while their requests arrive late and leaders change. No
//! batch may overtake one that its producer still retries.

use super::{Cluster, Outcome};
use crate::client::producer::Producer;
use crate::client::queue;
use crate::nemesis::kinds::FaultKind::{Hunt, Isolation, Kill, Reset, Stop};
use crate::nemesis::{Nemesis, Promises};
use crate::setup::Setup;
use futures_util::FutureExt;
use kafka_protocol::messages::ApiKey;

const PRODUCERS: usize = 6;
/// Times in ms. A producer gives up its connection after 6 s.
const DURATION: u64 = 20_000;
const STALL_INTERVAL: u64 = 300;
const MAX_STALL: usize = 9_000;

pub fn run(seed: u64) -> Outcome {
    let setup = Setup { has_consumer_groups: false, has_transactions: false, ..Setup::plain(3, false) };
    let mut cluster = Cluster::start(
        seed,
        |_| Setup { has_queue: true, ..setup },
        |client| {
            (0..PRODUCERS)
                .map(|_| Producer::run_short_lived(client.clone(), queue::TOPIC, 0).boxed())
                .collect()
        },
    );
    cluster.added_clients += PRODUCERS;
    let world = &mut cluster.world;
    let mut nemesis = Nemesis::with_faults(world, &[Hunt, Isolation, Kill, Reset, Stop], Promises::default());
    let end = world.now() + DURATION;
    while world.now() < end {
        if world.now().is_multiple_of(STALL_INTERVAL) {
            let duration = world.rng.below(MAX_STALL) as u64;
            world.net.stall_next(ApiKey::Produce as i16, None, duration);
        }
        nemesis.step(world);
        world.tick();
    }
    nemesis.heal(world);
    cluster.finish(|world| nemesis.restart_ended(world))
}
