//! Every short history of one log. Random tests rarely reach a fault that needs four particular steps in a row.
//!
//! Each history runs from its beginning, and is checked only at its end: a check reads files and fills caches, which
//! could hide a fault. Its prefixes are histories too.

mod model;
mod replica;

use std::sync::Mutex;
use std::thread;

use Step::*;
use replica::Replica;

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
}

const STEPS: [Step; 10] =
    [Append, Abort, Commit, BeginEpoch, Roll, Truncate, Compact, Sync, CloseAndOpen, KillAndOpen];

#[derive(Clone, Copy, Debug)]
enum Beginning {
    Empty,
    /// A sealed segment, an active one with index files, and a recovery point below both. A transaction spans them.
    Rolled,
}

impl Beginning {
    fn replica(self) -> Replica {
        let mut replica = Replica::new();
        if let Beginning::Rolled = self {
            [Commit, Append, Roll, Append].into_iter().for_each(|step| assert!(replica.take(step)));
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
        let _name = NamedOnFailure(self);
        let mut replica = self.0.replica();
        let is_new = self.1.iter().all(|step| replica.take(*step));
        if is_new {
            replica.check();
        }
        is_new
    }

    fn sequels(&self) -> [History; STEPS.len()] {
        STEPS.map(|step| History(self.0, [&self.1[..], &[step]].concat()))
    }
}

struct NamedOnFailure<'a>(&'a History);

impl Drop for NamedOnFailure<'_> {
    fn drop(&mut self) {
        if thread::panicking() {
            eprintln!("failed: {:?}", self.0);
        }
    }
}

/// Runs the shorter histories first, so that a failure names one of the shortest.
fn run_all(max_steps: usize) {
    let mut passed = vec![History(Beginning::Empty, vec![]), History(Beginning::Rolled, vec![])];
    for steps in 1..=max_steps {
        let waiting = Mutex::new(passed.iter().flat_map(History::sequels));
        let next = || waiting.lock().unwrap().next();
        let run_some = || std::iter::from_fn(next).filter(History::run).collect::<Vec<_>>();
        let longer =
            thread::scope(|scope| [(); 2].map(|()| scope.spawn(run_some)).map(|it| it.join().unwrap()));
        drop(waiting);
        passed = longer.concat();
        println!("{} histories of {steps} steps", passed.len());
        assert!(passed.len() >= 5_usize.pow(steps as u32), "too many steps count as changing nothing");
    }
}

#[test]
fn no_history_of_four_steps_changes_what_a_log_means() {
    run_all(4);
}

#[test]
#[ignore = "slow"]
fn no_history_of_five_steps_changes_what_a_log_means() {
    run_all(5);
}
