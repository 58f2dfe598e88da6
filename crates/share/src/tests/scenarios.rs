//! Runs `tests/scenarios/share/*.txt`.
//!
//! Writes to the share coordinator succeed at once, except after `hold`. Then `commit` or `fail` ends the write in
//! flight.

use super::saved::SavedState;
use crate::delivery::{Delivery, DeliveryState, Saved};
use crate::*;
use common::testing::{START, Words, come_out_as_written, replay_lines};
use common::types::{Mono, Offset, ShareState, ShareStateBatch};
use std::time::Duration;

struct Runner {
    now: Mono,
    limits: ShareLimits,
    /// The batches of the log, and whether their transactions were aborted.
    log: Vec<(OffsetRange, bool)>,
    saved: SavedState,
    partition: SharePartition,
    holds_writes: bool,
    write: Option<ShareWrite>,
    /// Acknowledgements by the write on which they wait.
    waiting: Vec<(WriteNumber, String)>,
}

#[test]
fn scenarios() {
    come_out_as_written("share", |text| {
        let mut runner = Runner::new();
        replay_lines(text, |line| runner.run(&Words::of(line)))
    });
}

impl Runner {
    fn new() -> Runner {
        let limits = ShareLimits {
            lock_duration: Duration::from_secs(30),
            delivery_count: 5,
            backoff: Duration::ZERO,
            max_backoff: Duration::from_secs(3),
            breaker_pause: Duration::ZERO,
            record_locks: 2000,
            has_dead_letter_topic: false,
            has_filter: false,
        };
        let (now, saved, log, waiting) = (START.mono, SavedState::default(), vec![], vec![]);
        // Until the first leader comes.
        let partition = SharePartition::load(ShareState { start_offset: Some(0), ..saved.read() }, 0, limits);
        Runner { now, limits, log, saved, partition, holds_writes: false, write: None, waiting }
    }

    fn run(&mut self, words: &Words<'_>) -> Vec<String> {
        let mut said = self.step(words);
        said.extend(self.start_write());
        while !self.holds_writes && self.write.is_some() {
            said.extend(self.end_write(Ok(())));
            said.extend(self.start_write());
        }
        said
    }

    fn step(&mut self, words: &Words<'_>) -> Vec<String> {
        let member = words.name(1);
        match words.name(0).as_str() {
            "settings" => self.change_settings(words),
            "log" => {
                let batch = |word: &&str| (range(word.trim_start_matches("aborted:")), word.starts_with('a'));
                self.log = words.0[1..].iter().map(batch).collect();
            }
            "leader" => self.load(words.number("latest").unwrap_or_default()),
            "reset" => return self.reset(words.number("start")),
            "fetch" => return vec![self.fetch(&member, words)],
            "reopen" => {
                let offsets: Vec<_> = words.0[1..].iter().copied().map(range).collect();
                let write = self.partition.reopen(&offsets).expect("few ranges");
                self.waiting.push((write, format!("reopen {}", words.0[1..].join(" "))));
            }
            "leave" => self.partition.release_member(&member, self.now),
            "wait" => {
                self.now = self.now.plus(Duration::from_millis(member.parse().expect("milliseconds")));
                self.partition.expire(self.now);
            }
            "retention" => self.partition.log_start_moved(member.parse().expect("an offset")),
            "hold" => self.holds_writes = !words.has("off"),
            "commit" => return self.end_write(Ok(())),
            "fail" => return self.end_write(Err(words.has("applied"))),
            "dead-letters" => return self.write_dead_letters(words.has("fail")),
            "show" => return self.show(),
            kind => return self.acknowledge(kind, &member, &words.0[2..]),
        }
        vec![]
    }

    fn change_settings(&mut self, words: &Words<'_>) {
        let ShareLimits { delivery_count, record_locks, .. } = self.limits;
        self.limits.delivery_count = words.number("deliveries").unwrap_or(delivery_count);
        self.limits.record_locks = words.number("locks").unwrap_or(record_locks);
        self.limits.backoff = Duration::from_millis(words.number("backoff").unwrap_or_default());
        self.limits.breaker_pause = Duration::from_millis(words.number("breaker").unwrap_or_default());
        self.limits.has_dead_letter_topic = words.has("dead-letters");
        self.limits.has_filter = words.has("filter");
        self.partition.set_limits(self.limits);
    }

    /// A new leader that knows only the saved state.
    fn load(&mut self, latest: Offset) {
        self.partition = SharePartition::load(self.saved.read(), latest, self.limits);
        self.partition.restart_backoffs(self.now);
        self.write = None;
        self.waiting.clear();
    }

    /// An administrator sets the start offset. The outcome of the write in flight arrives later.
    fn reset(&mut self, start_offset: Option<Offset>) -> Vec<String> {
        self.saved = SavedState::default();
        self.saved.write(&ShareState { start_offset, ..self.saved.read() });
        self.partition.reset(self.saved.read(), 0);
        if let Some(write) = self.write.take() {
            self.partition.write_committed(write.number, self.now);
        }
        self.waiting.drain(..).map(|(_, name)| format!("{name}: failed")).collect()
    }

    /// `batches=2` reads only two batches. `expired=0-4`: these records are too old. `held=0-4`: only by a
    /// doubted clock. `end=5`: the end of the log.
    fn fetch(&mut self, member: &str, words: &Words<'_>) -> String {
        self.partition.member_fetches(member, self.now);
        let end = words.number("end").unwrap_or(Offset::MAX);
        let Some(read) = self.partition.next_read(self.now, end) else { return format!("{member}: no read") };
        let behind = self.log.partition_point(|(offsets, _)| offsets.last < read.first);
        let found = &self.log[behind..self.log.len().min(behind + words.number("batches").unwrap_or(100))];
        if found.is_empty() && self.partition.pass_turn() {
            return self.fetch(member, words);
        }
        let acquisition = Acquisition {
            member,
            max_records: words.number("max").unwrap_or(500),
            mode: AcquireMode::from_code(words.number("mode").unwrap_or(0)).expect("a mode"),
            joins_others: false,
            read_from: read.first,
            batches: &found.iter().map(|(offsets, _)| *offsets).collect::<Vec<_>>(),
            skipped: &found.iter().filter(|batch| batch.1).map(|batch| batch.0).collect::<Vec<_>>(),
            expired: &words.value("expired").map(range).into_iter().collect::<Vec<_>>(),
        };
        self.partition.postpone(words.value("held").map(range).as_slice(), self.now);
        let acquired = self.partition.acquire(&acquisition, self.now);
        let name = |range: &AcquiredRange| format!(" {} #{}", name(range.offsets), range.delivery_count);
        let ranges: String = acquired.iter().map(name).collect();
        format!(
            "{member}: read from {}, acquired{}",
            read.first,
            if ranges.is_empty() { " none" } else { &ranges }
        )
    }

    /// `accept a 0-4 7`, or `acknowledge a 0-2:1,2,3` with the types of the protocol.
    fn acknowledge(&mut self, kind: &str, member: &str, batches: &[&str]) -> Vec<String> {
        let kinds = ["gap", "accept", "release", "reject", "renew"];
        let one_type = kinds.iter().position(|name| *name == kind).unwrap_or_default().to_string();
        let parsed: Vec<(OffsetRange, Vec<i8>)> = batches
            .iter()
            .map(|batch| {
                let (offsets, types) = batch.split_once(':').unwrap_or((batch, &one_type));
                let types = types.split(',').map(|kind| kind.parse().expect("a type"));
                (range(offsets), types.collect())
            })
            .collect();
        let acknowledgements: Vec<_> =
            parsed.iter().map(|(offsets, types)| Acknowledgement { offsets: *offsets, types }).collect();
        let may_renew = kind == "renew";
        match self.partition.acknowledge(member, &acknowledgements, may_renew, self.now) {
            Ok(None) => vec![format!("{member}: nothing to write")],
            Ok(Some(write)) => {
                self.waiting.push((write, format!("{member}: {kind} {}", batches.join(" "))));
                vec![]
            }
            Err(error) => vec![format!("{member}: {error:?}")],
        }
    }

    fn start_write(&mut self) -> Option<String> {
        let write = self.partition.next_write(self.now)?;
        let batch = |batch: &ShareStateBatch| {
            let offsets = OffsetRange { first: batch.first, last: batch.last };
            format!(", {} {:?} #{}", name(offsets), batch.state, batch.delivery_count)
        };
        let ShareState { start_offset, delivery_complete_count, batches, .. } = &write.change.state;
        let batches: String = batches.iter().map(batch).collect();
        let start = start_offset.expect("a start offset");
        let writes = if write.change.replaces { "replaces the state: start" } else { "writes start" };
        let said = format!("{writes} {start}, {delivery_complete_count} finished{batches}");
        assert!(self.write.replace(write).is_none(), "two writes are in flight");
        Some(said)
    }

    /// `Err(true)`: the share coordinator applied the write, but its response was lost.
    fn end_write(&mut self, outcome: Result<(), bool>) -> Vec<String> {
        let Some(write) = self.write.take() else { return vec!["no write is in flight".to_owned()] };
        if outcome != Err(false) {
            self.saved.apply(&write.change);
        }
        match outcome {
            Ok(()) => self.partition.write_committed(write.number, self.now),
            Err(_) => self.partition.write_failed(write.number, self.now),
        }
        let result = if outcome.is_ok() { "final" } else { "failed" };
        let ended = self.waiting.extract_if(.., |(number, _)| *number == write.number);
        ended.map(|(_, name)| format!("{name}: {result}")).collect()
    }

    fn write_dead_letters(&mut self, fails: bool) -> Vec<String> {
        let letters = self.partition.next_dead_letters(self.now);
        if letters.is_empty() {
            return vec!["no dead letters".to_owned()];
        }
        if fails {
            self.partition.dead_letters_failed(self.now);
        } else {
            self.partition.dead_letters_written(
                &WrittenLetters { letters: letters.clone(), ..Default::default() },
                |_| true,
            );
        }
        let name = |letters: &DeadLetters| {
            format!("{} #{} {:?}", name(letters.offsets), letters.delivery_count, letters.reason)
        };
        letters.iter().map(name).collect()
    }

    fn show(&self) -> Vec<String> {
        let stats = self.partition.stats();
        let mut said = vec![format!(
            "start {}, {} in flight, {} locked, {} finished, {} redelivered, {} dead letters{}{}",
            stats.start_offset,
            stats.in_flight,
            stats.locked,
            stats.delivery_complete_count,
            stats.redelivered,
            stats.dead_letters,
            if stats.waits_for_dead_letters { ", waits for dead letters" } else { "" },
            if stats.is_breaker_open { ", the breaker is open" } else { "" }
        )];
        let mut from = stats.start_offset;
        while from < self.partition.ranges.end() {
            let found = self.partition.ranges.get(from);
            said.push(format!("{} {}", name(found.offsets), self.describe(found.delivery)));
            from = found.offsets.last + 1;
        }
        said
    }

    fn describe(&self, delivery: Delivery) -> String {
        let count = if delivery.count > 0 { format!(" #{}", delivery.count) } else { String::new() };
        let left = delivery.until.since(self.now).as_millis();
        let wait = match delivery.state {
            DeliveryState::Acquired => format!(" for {left} ms"),
            DeliveryState::Available if delivery.member.is_none() && left > 0 => format!(" in {left} ms"),
            _ => String::new(),
        };
        let saved = if delivery.saved == Saved::Yes { "" } else { ", not written" };
        format!("{:?}{count}{wait}{saved}", delivery.state)
    }
}

/// `3-7` or `3`
fn range(word: &str) -> OffsetRange {
    let (first, last) = word.split_once('-').unwrap_or((word, word));
    let offset = |text: &str| text.parse().expect("an offset");
    OffsetRange { first: offset(first), last: offset(last) }
}

fn name(offsets: OffsetRange) -> String {
    let OffsetRange { first, last } = offsets;
    if first == last { first.to_string() } else { format!("{first}-{last}") }
}
