//! Every short history of one log. Random tests rarely reach a fault that needs four particular steps in a row.
//!
//! Each history runs from its beginning, and is checked only at its end: a check reads files and fills caches, which
//! could hide a fault. Its prefixes are histories too.

mod committer;
mod model;
mod replica;

use std::fmt::Debug;
use std::sync::Mutex;
use std::thread;

use Step::*;
use replica::Replica;
use storage::disk::fault::Rng;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// A record of a transaction, which stays open.
    Append,
    /// The marker of the open transaction. If there is none, a record precedes it.
    Abort,
    Commit,
    /// The replica leads until its next restart or truncation. Otherwise it follows in the epoch of its last batch.
    BeginEpoch,
    Roll,
    /// Removes the last batch.
    Truncate,
    /// Syncs the log as the cleaner does, without a checkpoint, and compacts it.
    Compact,
    /// Also writes the recovery point checkpoint.
    Sync,
    CloseAndOpen,
    KillAndOpen,
    /// Commits a transaction, and makes the log durable: through the journal if it can.
    AppendDurably,
    /// The same, but the entry is only read. Other steps can come before it is written.
    AppendAndBeginCommit,
    EndCommit,
    /// Other logs fill the current file of the journal.
    SwitchJournal,
    ExpireJournal,
    /// Syncs the log, and frees the file that a switch or an expiry has left.
    ReleaseJournal,
    /// Deletes the records of all ended transactions.
    Retain,
    /// Deletes the first batch, and erases it from its segment.
    Erase,
    /// Deletes the topic, and creates another with its name.
    Recreate,
    /// To the other log directory. The old files stay until the log returns.
    Move,
    /// Any part of the unsynced writes survives. The journal is replayed, and the log opened.
    LosePower,
}

const STEPS: [Step; 10] =
    [Append, Abort, Commit, BeginEpoch, Roll, Truncate, Compact, Sync, CloseAndOpen, KillAndOpen];

const JOURNAL_STEPS: [Step; 16] = [
    AppendDurably,
    AppendAndBeginCommit,
    EndCommit,
    SwitchJournal,
    ExpireJournal,
    ReleaseJournal,
    Roll,
    Truncate,
    Compact,
    Retain,
    Erase,
    Recreate,
    Move,
    CloseAndOpen,
    KillAndOpen,
    LosePower,
];

#[derive(Clone, Copy, Debug)]
enum Beginning {
    Empty,
    /// A sealed segment, an active one with index files, and a recovery point below both. A transaction spans them.
    Rolled,
    /// A transaction that is synced in place, and one that is only in the journal.
    Journaled,
    /// The same, and a third one whose entry is not written yet.
    Committing,
    /// The journal has had both files. The spare one has entries of a sealed segment.
    Switched,
}

impl Beginning {
    fn replica(self, seed: u64) -> Replica {
        let steps: &[Step] = match self {
            Beginning::Empty => &[],
            Beginning::Rolled => &[Commit, Append, Roll, Append],
            Beginning::Journaled => &[AppendDurably, AppendDurably],
            Beginning::Committing => &[AppendDurably, AppendDurably, AppendAndBeginCommit],
            Beginning::Switched => &[
                AppendDurably,
                AppendDurably,
                SwitchJournal,
                Roll,
                AppendDurably,
                ReleaseJournal,
                AppendDurably,
            ],
        };
        let mut replica = Replica::new(seed);
        steps.iter().for_each(|step| assert!(replica.take(*step)));
        if let Beginning::Rolled = self {
            replica.write_index_files();
        }
        replica
    }
}

#[derive(Clone, Debug)]
struct History(Beginning, Vec<Step>);

impl History {
    /// Returns `false` if the last step changes nothing, so that a shorter history covers this one and its sequels.
    fn run(&self) -> bool {
        self.run_and(0, |_| {})
    }

    fn run_and(&self, seed: u64, end: impl FnOnce(&mut Replica)) -> bool {
        let _name = NamedOnFailure(&(self, seed));
        let mut replica = self.0.replica(seed);
        let is_new = self.1.iter().all(|step| replica.take(*step));
        if is_new {
            end(&mut replica);
            replica.check();
        }
        is_new
    }

    /// They differ between histories, so that few for each reach all outcomes of a power failure.
    fn seeds(&self, count: u64) -> impl Iterator<Item = u64> {
        let first = self.1.iter().fold(0, |seed, step| seed * 32 + *step as u64) * count;
        first..first + count
    }

    fn run_and_lose_power(&self, seeds: u64) -> bool {
        self.seeds(seeds).all(|seed| self.run_and(seed, |replica| _ = replica.take(LosePower)))
    }

    /// The power fails at each disk call of the last step.
    fn run_and_interrupt(&self, seeds: u64) -> bool {
        let (last, earlier) = self.1.split_last().unwrap();
        let earlier = History(self.0, earlier.to_vec());
        for seed in self.seeds(seeds) {
            let (mut calls, mut has_more) = (0, true);
            while std::mem::take(&mut has_more) {
                let _name = NamedOnFailure(&(last, calls));
                earlier.run_and(seed << 8 | calls, |replica| has_more = replica.interrupt(*last, calls));
                calls += 1;
            }
        }
        self.run()
    }

    fn sequels(&self, steps: &[Step]) -> Vec<History> {
        steps.iter().map(|step| History(self.0, [&self.1[..], &[*step]].concat())).collect()
    }
}

struct NamedOnFailure<'a>(&'a dyn Debug);

impl Drop for NamedOnFailure<'_> {
    fn drop(&mut self) {
        if thread::panicking() {
            eprintln!("failed: {:?}", self.0);
        }
    }
}

/// Runs the shorter histories first, so that a failure names one of the shortest.
fn run_all(beginnings: &[Beginning], steps: &[Step], max_len: u32, run: fn(&History) -> bool) {
    let mut passed = Vec::from_iter(beginnings.iter().map(|beginning| History(*beginning, vec![])));
    for len in 1..=max_len {
        let waiting = Mutex::new(passed.iter().flat_map(|history| history.sequels(steps)));
        let next = || waiting.lock().unwrap().next();
        let run_some = || std::iter::from_fn(next).filter(run).collect::<Vec<_>>();
        let longer =
            thread::scope(|scope| [(); 2].map(|()| scope.spawn(run_some)).map(|it| it.join().unwrap()));
        drop(waiting);
        passed = longer.concat();
        println!("{} histories of {len} steps", passed.len());
        assert!(passed.len() >= 5_usize.pow(len), "too many steps count as changing nothing");
    }
}

/// Long histories of all steps, some of which a power failure interrupts.
fn run_random(seeds: u64) {
    let steps = [&STEPS[..], &JOURNAL_STEPS, &[AppendDurably; 6]].concat();
    for seed in 0..seeds {
        let (mut rng, mut replica, mut taken) = (Rng::new(seed), Replica::new(seed), vec![]);
        for _ in 0..=rng.below(40) {
            let (step, calls) = (steps[rng.below(steps.len())], rng.one_in(8).then(|| rng.below(16) as u64));
            taken.push((step, calls));
            let _name = NamedOnFailure(&(seed, &taken));
            match calls {
                Some(calls) => replica.interrupt(step, calls),
                None => replica.take(step),
            };
        }
        let _name = NamedOnFailure(&(seed, &taken));
        replica.take(LosePower);
        replica.check();
    }
}

#[test]
fn no_history_of_four_steps_changes_what_a_log_means() {
    run_all(&[Beginning::Empty, Beginning::Rolled], &STEPS, 4, History::run);
}

#[test]
#[ignore = "slow"]
fn no_history_of_five_steps_changes_what_a_log_means() {
    run_all(&[Beginning::Empty, Beginning::Rolled], &STEPS, 5, History::run);
}

#[test]
fn a_power_failure_after_two_steps_keeps_what_is_durable() {
    run_all(&[Beginning::Committing, Beginning::Switched], &JOURNAL_STEPS, 2, |history| {
        history.run_and_lose_power(1)
    });
}

#[test]
fn a_power_failure_at_any_call_of_a_step_keeps_what_is_durable() {
    let beginnings = [Beginning::Journaled, Beginning::Switched];
    run_all(&beginnings, &JOURNAL_STEPS, 1, |history| history.run_and_interrupt(1));
    for last in [ReleaseJournal, AppendDurably, LosePower] {
        assert!(History(Beginning::Switched, vec![ExpireJournal, last]).run_and_interrupt(1));
    }
}

#[test]
fn a_power_failure_leaves_no_torn_snapshot_even_if_a_kill_came_first() {
    for steps in [vec![Roll, Append], vec![Retain, KillAndOpen, AppendDurably, Sync]] {
        assert!(History(Beginning::Journaled, steps).run_and_lose_power(16));
    }
}

#[test]
fn power_failures_in_long_histories_keep_what_is_durable() {
    run_random(150);
}

#[test]
#[ignore = "slow"]
fn power_failures_in_many_more_histories_keep_what_is_durable() {
    let beginnings = [Beginning::Journaled, Beginning::Switched];
    run_all(&beginnings, &JOURNAL_STEPS, 2, |history| history.run_and_interrupt(1));
    run_all(&[Beginning::Committing, Beginning::Switched], &JOURNAL_STEPS, 3, |history| {
        history.run_and_lose_power(2)
    });
    run_random(5000);
}
