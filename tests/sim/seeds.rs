//! Runs the scenarios. Each seed has a process of its own, so that nothing of one run reaches another.

mod table;

use crate::scenario::{Outcome, SCENARIOS};
use crate::{lines, random};
use std::io::Write;
use std::process::{Command, Output, abort};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc;
use std::time::{Duration, Instant};

/// The seed that this process runs, and its scenario.
const SEED: &str = "DRAVE_SIM_SEED";
const SCENARIO: &str = "DRAVE_SIM_STORY";
/// The number of seeds of the scenario, and the first one.
const SEEDS: &str = "DRAVE_SIM_SEEDS";
const FIRST: &str = "DRAVE_SIM_FIRST_SEED";
/// After those, further seeds run until this many seconds have passed.
const SECONDS: &str = "DRAVE_SIM_SECONDS";
/// Printed by a process whose seed passed.
const DONE: &str = "passed seed";
/// Real time after which a seed counts as hanging.
const TIMEOUT: Duration = Duration::from_secs(3600);

/// The scenario in which any fault can happen at any time.
const GENERAL: &str = "trouble";

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().expect("a number"))
}

fn selected_scenario() -> String {
    std::env::var(SCENARIO).unwrap_or_else(|_| GENERAL.into())
}

/// Runs the selected seed in this process.
#[test]
fn one_seed() {
    let name = selected_scenario();
    let Some(seed) = number(SEED) else { return assert!(passes(&name, 0)) };
    let found = SCENARIOS.iter().find(|(known, _)| *known == name);
    let scenario: fn(u64) -> Outcome = found.unwrap_or_else(|| panic!("there is no scenario {name:?}")).1;
    lines::keep();
    let (sender, outcome) = mpsc::channel();
    // The thread takes no random number before its generator is seeded.
    std::thread::spawn(move || {
        random::seed(seed);
        // The receiver is gone only if the process is ending.
        let _ = sender.send(scenario(seed));
    });
    match outcome.recv_timeout(TIMEOUT) {
        Ok(outcome) => println!("{DONE} {seed}: {outcome}"),
        Err(mpsc::RecvTimeoutError::Disconnected) => panic!("seed {seed} failed"),
        Err(mpsc::RecvTimeoutError::Timeout) => {
            eprintln!("seed {seed} hangs");
            abort();
        }
    }
}

fn run(scenario: &str, seed: u64) -> Output {
    let mut process = Command::new(std::env::current_exe().expect("the path of this test"));
    process.args(["seeds::one_seed", "--exact", "--nocapture"]);
    process.env(SCENARIO, scenario).env(SEED, seed.to_string()).output().expect("a process")
}

fn outcome(output: &Output) -> Option<String> {
    let printed = String::from_utf8_lossy(&output.stdout);
    printed.lines().find_map(|line| line.split(DONE).nth(1)).map(str::to_owned)
}

fn passes(scenario: &str, seed: u64) -> bool {
    let output = run(scenario, seed);
    match outcome(&output) {
        Some(outcome) => println!("{scenario}{outcome}"),
        None => {
            eprintln!("{}", String::from_utf8_lossy(&output.stderr));
            eprintln!("repeat with: {SCENARIO}={scenario} {SEED}={seed} cargo sim one_seed");
        }
    }
    outcome(&output).is_some()
}

/// Runs the selected range of seeds on all cores.
#[test]
fn every_seed_of_a_range() {
    let scenario = selected_scenario();
    let first = number(FIRST).unwrap_or(0);
    let required = first..first + number(SEEDS).unwrap_or(1);
    let end = Instant::now() + Duration::from_secs(number(SECONDS).unwrap_or(0));
    let next = AtomicU64::new(first);
    let run_some = || {
        std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed))
            .take_while(|seed| required.contains(seed) || Instant::now() < end)
            .map(|seed| (seed, passes(&scenario, seed)))
            .collect::<Vec<_>>()
    };
    let workers = std::thread::available_parallelism().map_or(1, Into::into);
    let results: Vec<_> = std::thread::scope(|scope| {
        let running: Vec<_> = (0..workers).map(|_| scope.spawn(run_some)).collect();
        running.into_iter().flat_map(|worker| worker.join().expect("no panic")).collect()
    });
    // Unlike `println!`, this is shown for a test that passes, too.
    let _ = writeln!(std::io::stderr(), "{scenario}: {} seeds ran, from {first} on", results.len());
    let failed = Vec::from_iter(results.iter().filter(|(_, passed)| !passed).map(|(seed, _)| seed));
    assert!(failed.is_empty(), "seeds {failed:?} of {scenario} failed");
}

#[test]
fn a_seed_always_gives_the_same_run() {
    let [once, again] =
        [run(GENERAL, 1), run(GENERAL, 1)].map(|output| outcome(&output).expect("an outcome"));
    assert_eq!(once, again);
}
