//! The leader epochs of the partition. Each has one leader, and begins at one offset in every log.

use std::collections::BTreeMap;

use storage::disk::fault::Rng;
use storage::epochs::LeaderEpoch;
use storage::log::LogWriter;

use super::history::History;

#[derive(Default)]
pub struct Elections {
    /// The epochs that this log has seen, with their start offsets. Other brokers have led in the ones between.
    starts: BTreeMap<LeaderEpoch, i64>,
    /// The epoch in which this broker leads.
    leads: Option<LeaderEpoch>,
}

impl Elections {
    /// Wins an election, unless this broker leads already.
    pub fn lead(&mut self, log: &mut LogWriter, rng: &mut Rng) -> LeaderEpoch {
        if let Some(epoch) = self.leads {
            return epoch;
        }
        let epoch = LeaderEpoch(self.newest().0 + 1 + rng.below(2) as i32);
        self.starts.insert(epoch, log.log_end_offset());
        log.begin_epoch(epoch);
        *self.leads.insert(epoch)
    }

    pub fn resign(&mut self) {
        self.leads = None;
    }

    /// Becomes a follower. Returns the epoch of the last batch.
    pub fn follow(&mut self, log: &mut LogWriter, history: &History) -> LeaderEpoch {
        self.resign();
        log.forget_unwritten_epoch();
        let last = history.batches.last().map(|batch| batch.header.partition_leader_epoch);
        // The log also knows the epoch of a deleted record that a crash has destroyed.
        last.max(log.epochs().latest().map(|entry| entry.epoch)).unwrap_or(LeaderEpoch(0))
    }

    /// The epoch of a fetched batch at `offset`. Often it continues the `last` one, although this broker has led since.
    pub fn epoch_of_next_batch(&mut self, last: LeaderEpoch, offset: i64, rng: &mut Rng) -> LeaderEpoch {
        let later = LeaderEpoch(last.0 + 1 + rng.below((self.newest().0 - last.0) as usize + 1) as i32);
        if rng.one_in(6) && *self.starts.entry(later).or_insert(offset) == offset { later } else { last }
    }

    fn newest(&self) -> LeaderEpoch {
        self.starts.last_key_value().map_or(LeaderEpoch(0), |(epoch, _)| *epoch)
    }
}
