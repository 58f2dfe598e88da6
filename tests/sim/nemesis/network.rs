//! Faults of the network.

use super::{Action, Nemesis};
use crate::net::Machine;
use crate::random::choose;
use crate::world::World;
use kafka_protocol::messages::ApiKey;
use std::collections::BTreeMap;
use transport::wire::header::SHARE_STATE;

/// Longer than every timeout of a request between nodes, ms.
const MAX_STALL: usize = 14_000;

/// Stalls the next request of an API that changes state, and that is repeated after a timeout.
pub(super) fn stall_request(world: &mut World) {
    use ApiKey::*;
    let public = [Produce, AddPartitionsToTxn, TxnOffsetCommit, EndTxn, WriteTxnMarkers, DescribeCluster];
    let key = choose(&mut world.rng, &[&public.map(|key| key as i16)[..], &[SHARE_STATE]].concat());
    let duration = world.rng.below(MAX_STALL) as u64;
    world.note(&format!("the next request of API {key} stalls for {duration} ms"));
    world.net.stall_next(key, None, duration);
}

impl Nemesis {
    pub(super) fn hold(&mut self, world: &mut World, from: Machine, to: Machine, end: u64) {
        world.note(&format!("held: {from} -> {to}"));
        world.net.hold(from, to);
        self.due.push((end, Action::Release(from, to)));
    }

    pub(super) fn isolate(&mut self, world: &mut World, at: usize, end: u64) {
        let id = world.places[at].hardware.id;
        let others: Vec<Machine> = world.setup.machines().filter(|other| *other != id).collect();
        for other in others {
            self.hold(world, id, other, end);
            self.hold(world, other, id, end);
        }
    }

    pub(super) fn slow(&mut self, world: &mut World, from: Machine, to: Machine, end: u64) {
        let delay = 10 + world.rng.below(300) as u64;
        world.note(&format!("slow: {from} -> {to} by {delay} ms"));
        world.net.slow(from, to, delay);
        self.due.push((end, Action::EndDelay(from, to)));
    }

    pub(super) fn slow_all(&mut self, world: &mut World, end: u64) {
        for from in world.setup.machines() {
            world.setup.machines().filter(|to| *to != from).for_each(|to| self.slow(world, from, to, end));
        }
    }

    pub(super) fn limit(&mut self, world: &mut World, from: Machine, to: Machine, end: u64) {
        let bandwidth = 4_000 + world.rng.below(60_000) as u64;
        world.note(&format!("limited: {from} -> {to} to {bandwidth} bytes/s"));
        world.net.limit(from, to, bandwidth);
        self.due.push((end, Action::EndLimit(from, to)));
    }

    /// Nodes get each other's addresses. Most of them restart, as pods do.
    pub(super) fn shuffle_addresses(&mut self, world: &mut World, end: u64) {
        let mut left = Vec::from_iter(world.setup.machines());
        let targets: BTreeMap<_, _> =
            world.setup.machines().map(|id| (id, left.swap_remove(world.rng.below(left.len())))).collect();
        world.note(&format!("addresses lead to {targets:?}"));
        for (at, (id, target)) in targets.iter().enumerate() {
            if id != target && !world.rng.one_in(4) {
                self.restart(world, at);
            }
        }
        world.net.misdirect(targets);
        self.due.push((end, Action::CorrectAddresses));
    }
}
