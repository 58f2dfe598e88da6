//! Requests of transactions stall until after their retry, and arrive during later transactions of the same producer
//! epoch. They must not affect those.

use super::{COPIERS, Cluster, Outcome};
use crate::client::copier::{self, shared_epochs::VERSION};
use crate::setup::Setup;
use kafka_protocol::messages::ApiKey::{EndTxn, TxnOffsetCommit, WriteTxnMarkers};

/// Times in ms. A copier repeats a request after 1 s, and a coordinator after 10 s.
const PAUSE: u64 = 500;
const CLIENT_STALL: u64 = 1_300;
const NODE_STALL: u64 = 10_300;
const MAX_EXTRA: usize = 700;

pub fn run(seed: u64) -> Outcome {
    let setup = Setup { has_consumer_groups: false, ..Setup::plain(3, false) };
    let mut client = None;
    let mut cluster = Cluster::start(
        seed,
        |_| setup,
        |started| {
            client = Some(started.clone());
            vec![]
        },
    );
    let client = client.expect("the clients have started");
    for number in COPIERS..COPIERS + 6 {
        cluster.add_client(copier::run_with_shared_epochs(client.clone(), number));
    }
    let world = &mut cluster.world;
    let client_stalls =
        [(EndTxn, Some(VERSION), CLIENT_STALL), (TxnOffsetCommit, Some(VERSION), CLIENT_STALL)];
    for (key, version, least) in
        [client_stalls.repeat(10), vec![(WriteTxnMarkers, None, NODE_STALL); 8]].concat()
    {
        world.run_until(PAUSE, |_| false);
        let duration = least + world.rng.below(MAX_EXTRA) as u64;
        world.note(&format!("the next {key:?} stalls for {duration} ms"));
        world.net.stall_next(key as i16, version, duration);
    }
    world.run_until(NODE_STALL + 3 * PAUSE, |_| false);
    cluster.finish(|_| {})
}
