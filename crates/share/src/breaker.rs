//! A breaker: while nearly all records fail, the group gets single records at growing intervals.
//!
//! If a system behind the workers is down, they would otherwise use up the deliveries of all records within seconds.

use crate::limits::ShareLimits;
use common::types::Mono;

/// The number of outcomes that are remembered.
const OUTCOMES: u32 = 20;
/// The number of failures among them that opens the breaker.
const FAILURES: u32 = 18;
/// The number of pauses from which on every other probe is the newest record.
const NEWEST_FROM: i16 = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Breaker {
    /// A bit for each outcome, the newest one last. 1: the record has failed.
    outcomes: u32,
    /// The pauses since the breaker opened. 0: it is closed.
    pauses: i16,
    /// The end of the pause. `Mono::MIN`: a record may be delivered.
    until: Mono,
}

impl Breaker {
    pub(crate) const CLOSED: Breaker = Breaker { outcomes: 0, pauses: 0, until: Mono::MIN };

    pub fn is_open(self) -> bool {
        self.pauses > 0
    }

    /// Whether the next probe is the newest record instead of the oldest: a run of bad records must not keep the
    /// breaker open while good ones wait behind it.
    pub(crate) fn probes_newest(self) -> bool {
        self.pauses >= NEWEST_FROM && self.pauses % 2 == 0
    }

    /// A worker has rejected a record. That shows a bad record rather than an outage, so the pause does not grow.
    pub fn rejected(&mut self, records: i64, limits: ShareLimits, now: Mono) {
        self.failed(records, limits, now);
        self.until = self.until.min(limits.pause_end(1, now));
    }

    /// The end of the pause, if nothing may be delivered now.
    pub(crate) fn pause_end(self) -> Option<Mono> {
        Some(self.until).filter(|until| *until > Mono::MIN)
    }

    pub(crate) fn end_pause(&mut self, now: Mono) {
        if self.until <= now {
            self.until = Mono::MIN;
        }
    }

    pub fn succeeded(&mut self, records: i64) {
        let outcomes = if self.is_open() { 0 } else { self.outcomes };
        *self = Breaker { outcomes: with(outcomes, records, false), ..Breaker::CLOSED };
    }

    pub fn failed(&mut self, records: i64, limits: ShareLimits, now: Mono) {
        self.outcomes = with(self.outcomes, records, true);
        if !self.is_open() && !limits.breaker_pause.is_zero() && self.outcomes.count_ones() >= FAILURES {
            self.begin_pause(limits, now);
        }
    }

    /// Records were delivered. If the breaker is open, the next pause begins at once: however the record ends, another
    /// one follows.
    pub fn delivered(&mut self, limits: ShareLimits, now: Mono) {
        if self.is_open() {
            self.begin_pause(limits, now);
        }
    }

    fn begin_pause(&mut self, limits: ShareLimits, now: Mono) {
        // The number goes on alternating between odd and even.
        self.pauses = self.pauses.checked_add(1).unwrap_or(i16::MAX - 1);
        self.until = limits.pause_end(self.pauses, now);
    }
}

/// Adds the outcomes of some records.
fn with(outcomes: u32, records: i64, have_failed: bool) -> u32 {
    let records = records.clamp(0, OUTCOMES.into()) as u32;
    let added = if have_failed { (1 << records) - 1 } else { 0 };
    ((outcomes << records) | added) & ((1 << OUTCOMES) - 1)
}
