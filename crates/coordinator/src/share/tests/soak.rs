//! Random requests, compared with a model that has a state for each offset.

use super::driver::{Driver, batch};
use common::types::{LeaderEpoch, Offset, ShareState, ShareStateBatch, StoredDeliveryState};
use std::collections::BTreeMap;

const GROUPS: [&str; 3] = ["a", "b", "c"];

/// Xorshift. The seed is not 0.
struct Random(u64);

impl Random {
    fn below(&mut self, end: u64) -> i64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 % end) as i64
    }
}

#[derive(Clone, Default)]
struct Model {
    state_epoch: i32,
    leader_epoch: i32,
    start_offset: Option<Offset>,
    /// Delivery count and state of each offset.
    records: BTreeMap<Offset, (i16, i8)>,
}

impl Model {
    fn write(&mut self, written: &ShareState) {
        self.start_offset = self.start_offset.max(written.start_offset);
        for batch in &written.batches {
            for (offset, record) in records(batch) {
                let stored = self.records.entry(offset).or_insert(record);
                if record.0 >= stored.0 {
                    *stored = record;
                }
            }
        }
        let start_offset = self.start_offset.unwrap_or(0);
        self.records.retain(|offset, _| *offset >= start_offset);
    }
}

fn records(batch: &ShareStateBatch) -> impl Iterator<Item = (Offset, (i16, i8))> + use<> {
    let record = (batch.delivery_count, batch.state.code());
    (batch.first..=batch.last).map(move |offset| (offset, record))
}

fn random_batch(random: &mut Random) -> ShareStateBatch {
    let first = random.below(30);
    let state = [0, 2, 3, 4][random.below(4) as usize];
    let state = StoredDeliveryState::from_code(state).unwrap();
    batch(first, first + random.below(8), state, 1 + random.below(2) as i16)
}

/// Sends a request that is valid for the model, and changes both.
fn request(random: &mut Random, driver: &mut Driver, group: &str, known: &mut Option<Model>) {
    let Some(model) = known else {
        let start_offset = Some(random.below(5)).filter(|offset| *offset > 0);
        driver.initialize(group, 1, start_offset).unwrap();
        driver.read(group, 1).unwrap();
        *known = Some(Model { state_epoch: 1, leader_epoch: 1, start_offset, ..Model::default() });
        return;
    };
    match random.below(40) {
        0 => {
            driver.delete(group).unwrap();
            *known = None;
        }
        1 => {
            let (state_epoch, leader_epoch) = (model.state_epoch + 1, model.leader_epoch);
            driver.initialize(group, state_epoch, None).unwrap();
            *model = Model { state_epoch, leader_epoch, ..Model::default() };
        }
        2 => {
            model.leader_epoch += 1;
            driver.read(group, model.leader_epoch).unwrap();
        }
        _ => {
            let written = ShareState {
                state_epoch: model.state_epoch,
                leader_epoch: LeaderEpoch(model.leader_epoch),
                start_offset: Some(random.below(30) - 10).filter(|offset| *offset > 0),
                delivery_complete_count: -1,
                batches: (0..random.below(4)).map(|_| random_batch(random)).collect(),
            };
            driver.write(group, written.clone()).unwrap();
            model.write(&written);
        }
    }
}

fn check(driver: &mut Driver, group: &str, model: &Model, seed: u64) {
    let state = driver.read(group, model.leader_epoch).unwrap();
    assert_eq!(state.start_offset, model.start_offset, "seed {seed}");
    let found: Vec<_> = state.batches.iter().flat_map(records).collect();
    let expected: Vec<_> = model.records.clone().into_iter().collect();
    assert_eq!(found, expected, "seed {seed}");
    for pair in state.batches.windows(2) {
        let are_alike = (pair[0].state, pair[0].delivery_count) == (pair[1].state, pair[1].delivery_count);
        assert!(pair[0].last + 1 < pair[1].first || !are_alike, "seed {seed}: {pair:?} are not joined");
    }
}

fn run(seed: u64) {
    let mut random = Random(seed);
    let mut driver = Driver::new(random.below(6) as usize);
    let mut models: [Option<Model>; GROUPS.len()] = Default::default();
    for _ in 0..200 {
        // The first group is the busiest.
        let chosen = random.below(9) as usize * random.below(2) as usize / 4;
        request(&mut random, &mut driver, GROUPS[chosen], &mut models[chosen]);
        if let Some(model) = &models[chosen] {
            check(&mut driver, GROUPS[chosen], model, seed);
        }
        let needed = driver.machine.needed_from();
        if random.below(10) == 0 && needed < driver.log.len() as Offset {
            assert_eq!(driver.load_from(needed), driver.machine, "seed {seed}: the log was cut too far");
        }
    }
}

#[test]
fn the_state_is_that_of_each_offset_and_of_the_log() {
    (1..=100).for_each(run);
}
