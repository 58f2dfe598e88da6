//! Allocation of producer ids in blocks. No two producers may have the same id: a partition would take the records of
//! one for repeated records of the other, and acknowledge them without storing them.
//!
//! The metadata log alone cannot ensure this: after a restore from a backup, it lacks the blocks allocated since then.
//! So a block never begins below the number of milliseconds since 1970, times the size of a block.

use super::{Command, Decision, Inputs, check_epoch};
use crate::MetadataImage;
use crate::change::{Change, ProducerIdsAllocated};
use common::types::{BrokerEpoch, BrokerId, ErrorCode, Wall};
use serde::{Deserialize, Serialize};

/// The number of ids in a block. Small enough that ids stay below 2^53 until the year 2255: tools that read JSON round
/// larger numbers.
const BLOCK_SIZE: i32 = 1000;

/// Allocates a block of producer ids to a broker.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AllocateProducerIds {
    pub broker: BrokerId,
    pub broker_epoch: BrokerEpoch,
}

/// The ids `first .. first + count`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProducerIds {
    pub first: i64,
    pub count: i32,
}

impl Command for AllocateProducerIds {
    type Answer = ProducerIds;

    fn decide(&self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Decision<ProducerIds> {
        check_epoch(image, self.broker, self.broker_epoch)?;
        let first = image.next_producer_id.max(lowest_unused(inputs.now.wall));
        let next = first.checked_add(i64::from(BLOCK_SIZE)).ok_or(ErrorCode::UnknownServerError)?;
        let allocated = Change::ProducerIdsAllocated(ProducerIdsAllocated { next });
        Ok((vec![allocated], ProducerIds { first, count: BLOCK_SIZE }))
    }
}

/// Above all ids that were allocated before `now`: blocks are not allocated more often than every millisecond for long.
fn lowest_unused(now: Wall) -> i64 {
    now.unix_ms().saturating_mul(i64::from(BLOCK_SIZE))
}

#[cfg(test)]
mod tests {
    use super::super::Policy;
    use super::super::scenarios::World;
    use super::*;
    use common::types::{Mono, Now};
    use config::BrokerConfig;

    const DAY_MS: i64 = 24 * 60 * 60 * 1000;

    fn allocate(image: &mut MetadataImage, wall_ms: i64) -> i64 {
        let policy = Policy { config: BrokerConfig::default(), max_partitions_per_request: 1 };
        let mut inputs = Inputs {
            term_age: std::time::Duration::MAX,
            voters: 1,
            now: Now { mono: Mono::from_ms(0), wall: Wall::from_unix_ms(wall_ms) },
            expiry_time: Wall::default(),
            index: image.last_entry + 1,
            seed: 0,
            fresh_id: &mut common::types::Uuid::nil,
            policy: &policy,
        };
        let broker_epoch = image.brokers.get(BrokerId(1)).expect("a broker").epoch;
        let (changes, ids) =
            AllocateProducerIds { broker: BrokerId(1), broker_epoch }.decide(image, &mut inputs).unwrap();
        image.apply_all(&changes).unwrap();
        ids.first
    }

    #[test]
    fn a_restored_metadata_log_repeats_no_id() {
        let mut world = World::default();
        world.run("register 1");
        let mut image = world.image.clone();
        let mut backup = world.image;
        let lost: Vec<i64> = (0..5).map(|_| allocate(&mut image, 20_000 * DAY_MS)).collect();
        let next = allocate(&mut backup, 20_000 * DAY_MS + 1000);
        assert!(lost.iter().all(|first| next >= first + i64::from(BLOCK_SIZE)), "{next} after {lost:?}");
    }

    #[test]
    fn a_clock_that_steps_back_repeats_no_id() {
        let mut world = World::default();
        world.run("register 1");
        let first = allocate(&mut world.image, 20_000 * DAY_MS);
        assert_eq!(allocate(&mut world.image, DAY_MS), first + i64::from(BLOCK_SIZE));
        assert_eq!(allocate(&mut world.image, -DAY_MS), first + 2 * i64::from(BLOCK_SIZE));
    }
}
