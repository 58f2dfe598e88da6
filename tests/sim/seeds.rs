//! Runs the scenarios. Each seed has a process of its own, so that nothing of one run reaches another.

use crate::scenario::{Outcome, SCENARIOS};
use crate::{lines, random};
use std::io::Write;
use std::process::{Command, Output, abort};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::time::{Duration, Instant};

/// The seed that this process runs, and its scenario.
const SEED: &str = "DRAVE_SIM_SEED";
const SCENARIO: &str = "DRAVE_SIM_STORY";
/// The number of seeds of the scenario, and the first one.
const SEEDS: &str = "DRAVE_SIM_SEEDS";
const FIRST: &str = "DRAVE_SIM_FIRST_SEED";
/// After the minimum, further seeds of [`GENERAL`] run until this many seconds have passed.
const SECONDS: &str = "DRAVE_SIM_SECONDS";
/// Printed by a process whose seed passed.
const DONE: &str = "passed seed";
/// Real time after which a seed counts as hanging.
const TIMEOUT: Duration = Duration::from_secs(3600);

/// The scenario in which any fault can happen at any time.
const GENERAL: &str = "trouble";
/// The seeds that each run covers. Most of the deliberate faults in faults.md show within these.
const MINIMUM: &[(&str, u64)] = &[
    (GENERAL, 10),
    ("restored_disks", 6),
    ("damaged_files", 3),
    ("tiering", 1),
    ("unclean_tiering", 2),
    ("stops", 4),
    ("two_stops", 2),
    ("lost_log", 4),
    ("wiped_voters", 4),
    ("slow_links", 3),
    ("silent_broker", 3),
    ("stalled_disk", 2),
    ("lost_vote", 2),
    ("in_doubt", 1),
    ("found_directory", 1),
    ("own_tail", 2),
    ("held_stream", 1),
];

/// Further seeds that each run covers: those that faults.md names.
const NAMED_SEEDS: &[(&str, &[u64])] = &[
    ("combined", &[2, 3, 4, 5, 10, 11, 14, 27]),
    ("sustained_load", &[1, 7, 13]),
    ("swarm", &[42, 185, 373, 768]),
];

/// A scenario and its seed.
type Run = (String, u64);

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().expect("a number"))
}

/// Runs one seed in this process; without a seed there is nothing to do.
#[test]
fn one_seed() {
    let Some(seed) = number(SEED) else { return };
    let name = std::env::var(SCENARIO).unwrap_or_else(|_| GENERAL.into());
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

/// The seeds to run, in order: first the minimum, then an endless series of the general scenario.
fn seeds() -> (Vec<Run>, impl Fn(usize) -> Run) {
    let first = number(FIRST).unwrap_or(0);
    let only = std::env::var(SCENARIO).ok();
    let selected: Vec<Run> = match (&only, number(SEEDS)) {
        (None, None) => MINIMUM.iter().map(|(name, count)| ((*name).to_owned(), *count)).collect(),
        (name, count) => vec![(name.clone().unwrap_or_else(|| GENERAL.into()), count.unwrap_or(10))],
    };
    let last = selected[0].clone();
    let mut seeds: Vec<Run> = selected
        .into_iter()
        .flat_map(|(name, count)| (first..first + count).map(move |seed| (name.clone(), seed)))
        .collect();
    if only.is_none() && number(SEEDS).is_none() {
        for (name, named) in NAMED_SEEDS {
            seeds.extend(named.iter().map(|seed| ((*name).to_owned(), first + seed)));
        }
    }
    (seeds, move |further| (last.0.clone(), first + last.1 + further as u64))
}

#[test]
fn clusters_keep_their_guarantees_under_every_seed() {
    if number(SEED).is_some() {
        return;
    }
    let (minimum, further) = seeds();
    let end = Instant::now() + Duration::from_secs(number(SECONDS).unwrap_or(0));
    let next = AtomicUsize::new(0);
    let run_some = || failed_seeds(&next, &minimum, &further, end);
    let workers = std::thread::available_parallelism().map_or(1, Into::into);
    let failed: Vec<Run> = std::thread::scope(|scope| {
        let running: Vec<_> = (0..workers).map(|_| scope.spawn(run_some)).collect();
        running.into_iter().flat_map(|worker| worker.join().expect("no panic")).collect()
    });
    // Each worker takes one place more than it runs.
    let count = next.into_inner() - workers;
    // Unlike `println!`, this is shown for a test that passes, too.
    let _ = writeln!(
        std::io::stderr(),
        "simulation: {count} seeds ran, at least {} were required",
        minimum.len()
    );
    assert!(count >= minimum.len(), "only {count} of {} seeds ran", minimum.len());
    assert!(failed.is_empty(), "seeds {failed:?} failed");
}

/// Runs seeds from the place `next` on, which all workers share: the whole minimum, and further ones until `end`.
fn failed_seeds(
    next: &AtomicUsize,
    minimum: &[Run],
    further: &impl Fn(usize) -> Run,
    end: Instant,
) -> Vec<Run> {
    let mut failed = Vec::new();
    loop {
        let place = next.fetch_add(1, Ordering::Relaxed);
        let (scenario, seed) = match minimum.get(place) {
            Some(seed) => seed.clone(),
            None if Instant::now() < end => further(place - minimum.len()),
            None => return failed,
        };
        if !passes(&scenario, seed) {
            failed.push((scenario, seed));
        }
    }
}

#[test]
fn a_seed_always_gives_the_same_run() {
    if number(SEED).is_some() {
        return;
    }
    let [once, again] =
        [run(GENERAL, 1), run(GENERAL, 1)].map(|output| outcome(&output).expect("an outcome"));
    assert_eq!(once, again);
}
