//! The order in which partitions fill a response, for fetch sessions, replication and mirrors.
//!
//! Only the first partition with records may exceed the size limits (KIP-74). A large batch is therefore delivered
//! only if its partition comes first, however busy the others are.

/// The place of a partition in the next response. Lower turns are read first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum PartitionTurn {
    /// It has records, and a response had no room for any. The longest wait comes first.
    Skipped(u64),
    /// It has no known backlog. Such partitions keep their order, which groups them by topic.
    #[default]
    CaughtUp,
    /// A response had some of its records. The least recently served comes first.
    Served(u64),
}

/// Assigns the turns of one reader's partitions.
#[derive(Debug, Default)]
pub struct FetchOrder {
    last: u64,
}

impl FetchOrder {
    /// Updates a partition's turn after a response. Call it in the order of the response.
    pub fn update(&mut self, turn: &mut PartitionTurn, was_served: bool, has_backlog: bool) {
        match (was_served, has_backlog) {
            (_, false) => *turn = PartitionTurn::CaughtUp,
            (true, true) => self.served(turn),
            (false, true) => self.skipped(turn),
        }
    }

    /// Moves a partition behind all others. This alone is enough for a reader that does not know the backlogs.
    pub fn served(&mut self, turn: &mut PartitionTurn) {
        self.last += 1;
        *turn = PartitionTurn::Served(self.last);
    }

    /// Moves a partition before all others, except those that have waited longer.
    pub fn skipped(&mut self, turn: &mut PartitionTurn) {
        if !matches!(turn, PartitionTurn::Skipped(_)) {
            self.last += 1;
            *turn = PartitionTurn::Skipped(self.last);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARTITIONS: usize = 6;

    /// The most responses in a row that omit one partition. All have records each time: a backlog of oversized batches
    /// if their bit in `large` is set, and otherwise one small batch. A response has room for `room` partitions.
    fn longest_wait(large: u32, room: usize) -> usize {
        let (mut order, mut turns) = (FetchOrder::default(), [PartitionTurn::default(); PARTITIONS]);
        let (mut waits, mut longest) = ([0; PARTITIONS], 0);
        for _ in 0..4 * PARTITIONS {
            let mut numbers = Vec::from_iter(0..PARTITIONS);
            numbers.sort_by_key(|number| turns[*number]);
            let mut served = 0;
            for number in numbers {
                let is_large = large & 1 << number != 0;
                let fits = served == 0 || !is_large && served < room;
                served += usize::from(fits);
                order.update(&mut turns[number], fits, is_large || !fits);
                waits[number] = if fits { 0 } else { waits[number] + 1 };
                longest = longest.max(waits[number]);
            }
        }
        longest
    }

    #[test]
    fn no_partition_waits_for_another_one_twice() {
        for large in 0..1 << PARTITIONS {
            for room in 1..=PARTITIONS {
                assert!(longest_wait(large, room) < PARTITIONS, "{large:06b} with room for {room}");
            }
        }
    }

    #[test]
    fn a_large_batch_between_busy_partitions_is_in_the_next_response() {
        assert_eq!(longest_wait(0b001000, PARTITIONS), 1);
    }
}
