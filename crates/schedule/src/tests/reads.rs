//! The bytes that a backlog takes to read.

use super::world::World;
use storage::batch::BatchBuilder;
use storage::compress::Compression;

const RECORDS: usize = 2_000;
const BATCH: usize = 50;
const RECORD_BYTES: usize = 10_000;

/// Delivers records whose due times advance by `stride`, and returns how many times the log was read.
fn passes(stride: usize, budget: usize) -> usize {
    let mut world = World::new();
    let mut state = world.state.lock();
    (state.max_message_bytes, state.budget) = (1 << 20, budget);
    for first in (0..RECORDS).step_by(BATCH) {
        let mut batch = BatchBuilder::new(Compression::NONE);
        for due in (first..first + BATCH).map(|nth| (1 + nth * stride % RECORDS).to_string()) {
            let value = due.clone() + &" ".repeat(RECORD_BYTES);
            batch.push(0, None, Some(value.as_bytes()), &[(b"drave.deliver.at", Some(due.as_bytes()))]);
        }
        state.append(batch.finish().unwrap());
    }
    drop(state);
    world.replace_leader();
    world.run();
    let state = world.state.lock();
    let arrived = state.arrived.iter().map(|arrival| arrival.value[..4].trim().parse::<usize>().unwrap());
    assert!(arrived.eq(1..=RECORDS));
    state.read_bytes / (RECORDS * RECORD_BYTES)
}

#[test]
fn mixed_due_times_take_a_few_passes_within_the_budget() {
    let (sorted, mixed) = (passes(1, 0), passes(617, 16 << 20));
    assert!(sorted <= 4 && mixed <= 2 * sorted, "{sorted} and {mixed} passes");
    assert!(passes(617, 0) > 2 * mixed);
}
