//! The expiry of idle producers (`producer.id.expiration.ms`).
//!
//! Timestamps alone cannot decide it: they are arbitrary, and a producer that has just sent a batch may retry it. A
//! producer therefore expires only if its last batch was already in the log at the previous check. The log stores that
//! [`Expiry`], so that a replay of its batches forgets the same producers, and no others.

use super::{LONG_LIVED_PRODUCER, ProducerState, Producers};
use crate::batch::{BatchHeader, EndTxn};
use crate::index::AbortedTxn;
use crate::time::Wall;

const LONG_LIVED_EXPIRATION_MS: i64 = 365 * 86_400_000;
/// The most idle producers with the bit [`LONG_LIVED_PRODUCER`] in a partition. Any client can claim such an id.
const MAX_LONG_LIVED: usize = 10_000;
/// The number of producers with expired timestamps that a replay keeps if it knows of no [`Expiry`].
pub(crate) const SPARED_WRITERS: usize = 1000;

/// The limits of the producers that have expired. One with an open transaction never has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Expiry {
    /// Their last batch is below this offset.
    pub end: i64,
    /// Their last timestamp is at most this, in milliseconds since the epoch.
    pub timestamp: i64,
    /// The same for long-lived producers.
    pub long_lived_timestamp: i64,
}

impl Expiry {
    fn covers(&self, state: &ProducerState) -> bool {
        state.is_idle_since(self.timestamp) && state.last_offset() < self.end
    }
}

/// The producers of the applied batches that count as expired.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Expired {
    Known(Expiry),
    /// The producers whose last timestamp is at most `timestamp`, except for the `spared` last ones in the log.
    UpTo {
        timestamp: i64,
        spared: usize,
    },
}

/// The state that a pass over many batches drops as it goes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Obsolete {
    pub producers: Expired,
    /// Transactions whose marker is below it no longer hold back consumers.
    pub high_watermark: i64,
}

impl Obsolete {
    /// For a pass that only follows transactions.
    pub const ALL: Obsolete = Obsolete {
        producers: Expired::UpTo { timestamp: i64::MAX, spared: SPARED_WRITERS },
        high_watermark: i64::MAX,
    };
}

impl Producers {
    /// Removes producers without an open transaction that have been idle for `after_ms` (`producer.id.expiration.ms`),
    /// if they were also expired at the last call.
    pub fn expire(&mut self, now: Wall, after_ms: i64) {
        self.check_expiry(now, after_ms);
    }

    /// Like [`Self::expire`]. Returns the limits of the removed producers, if there are any.
    pub(crate) fn check_expiry(&mut self, now: Wall, after_ms: i64) -> Option<Expiry> {
        let before = |ms| now.unix_ms().saturating_sub(ms);
        let (timestamp, long_lived_timestamp) = (before(after_ms), before(LONG_LIVED_EXPIRATION_MS));
        let last = self.last_check.replace(Expiry { end: self.end, timestamp, long_lived_timestamp })?;
        // The clock may have been set back.
        let expiry = Expiry {
            end: last.end,
            timestamp: timestamp.min(last.timestamp),
            long_lived_timestamp: long_lived_timestamp.min(last.long_lived_timestamp),
        };
        self.forget(expiry).then_some(expiry)
    }

    /// Limits that cover none of the known producers and their batches.
    pub(crate) fn implied_expiry(&self) -> Expiry {
        let timestamps = self
            .states
            .values()
            .flat_map(|state| state.batches().map(|mark| mark.timestamp).chain([state.last_timestamp]));
        let timestamp = timestamps.min().map_or(i64::MIN, |oldest| oldest.saturating_sub(1));
        Expiry { end: self.end, timestamp, long_lived_timestamp: i64::MIN }
    }

    /// Like [`Self::apply`], in memory that does not grow with the obsolete state.
    pub(crate) fn replay(
        &mut self,
        header: &BatchHeader,
        marker: Option<EndTxn>,
        obsolete: Obsolete,
    ) -> Option<AbortedTxn> {
        let aborted = self.apply(header, marker);
        self.trim(obsolete);
        aborted
    }

    /// Drops the obsolete state once the whole has grown by a quarter, which takes constant time for each batch.
    /// Returns the limits of the removed producers, if there are any.
    pub(crate) fn trim(&mut self, obsolete: Obsolete) -> Option<Expiry> {
        if self.entries() < self.trimmed_entries + SPARED_WRITERS.max(self.trimmed_entries / 4) {
            return None;
        }
        self.on_high_watermark(obsolete.high_watermark);
        self.trimmed_entries = self.entries();
        let expiry = match obsolete.producers {
            Expired::Known(expiry) => expiry,
            Expired::UpTo { timestamp, spared } => self.sparing_last_writers(timestamp, spared)?,
        };
        self.forget(expiry).then_some(expiry)
    }

    fn sparing_last_writers(&self, timestamp: i64, spared: usize) -> Option<Expiry> {
        let idle = self.states.values().filter(|state| state.is_idle_since(timestamp));
        let mut offsets: Vec<i64> = idle.map(ProducerState::last_offset).collect();
        let excess = offsets.len().checked_sub(spared).filter(|excess| *excess > 0)?;
        let end = (*offsets.select_nth_unstable(excess).1).max(0);
        Some(Expiry { end, timestamp, long_lived_timestamp: i64::MIN })
    }

    /// Returns whether a producer was removed.
    pub(crate) fn forget(&mut self, expiry: Expiry) -> bool {
        let long_lived = self
            .states
            .range(LONG_LIVED_PRODUCER..)
            .filter(|(_, state)| expiry.covers(state) && state.last_timestamp > expiry.long_lived_timestamp);
        let mut long_lived: Vec<_> = long_lived.map(|(id, state)| (state.last_timestamp, *id)).collect();
        long_lived.sort_unstable();
        let oldest_spared = long_lived.get(long_lived.len().saturating_sub(MAX_LONG_LIVED)).copied();
        let is_spared = |id, timestamp| {
            id >= LONG_LIVED_PRODUCER && oldest_spared.is_some_and(|oldest| (timestamp, id) >= oldest)
        };
        let before = self.states.len();
        self.states.retain(|id, state| !expiry.covers(state) || is_spared(*id, state.last_timestamp));
        self.trimmed_entries = self.entries();
        self.states.len() < before
    }

    fn entries(&self) -> usize {
        self.states.len() + self.unreplicated.len()
    }
}
