//! Runs the first commands of docs/use/queues.md, and the programs in docs/examples that it describes.

use crate::fixtures::share::produce;
use crate::fixtures::user::{User, follow};
use crate::support::broker::Broker;
use crate::support::java::java;
use crate::support::process::{Running, require, run, wait_until};
use crate::support::python::python;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Writes an example to the user's folder, for the user's broker.
fn example(user: &User, file: &str) -> PathBuf {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/examples").join(file);
    let program = std::fs::read_to_string(source).unwrap().replace("localhost:9092", &user.address);
    let path = user.home.path().join(file);
    std::fs::write(&path, program).unwrap();
    path
}

#[test]
fn the_first_commands_print_what_the_page_shows() {
    let page = include_str!("../../../docs/use/queues.md");
    let (first_section, _) = page.split_once("## The states of a job").unwrap();
    follow(first_section, &Broker::start(&[]).address());
}

#[test]
fn the_program_as_a_worker_prints_what_the_page_shows() {
    let page = include_str!("../../../docs/use/queues.md");
    let (_, rest) = page.split_once("## Any program as a worker").unwrap();
    follow(rest.split_once("\n## ").unwrap().0, &Broker::start(&[]).address());
}

#[test]
#[ignore = "slow, needs kcat"]
fn urgent_jobs_come_twice_as_often() {
    require(&["kcat"]);
    let broker = Broker::start(&[]);
    let user = User::of(&broker.address());
    let program = example(&user, "priorities.sh").display().to_string();
    let said = user.run("sh", &[&program], "").ok();
    let urgent = said.lines().find_map(|line| line.trim().strip_suffix(" urgent")?.parse::<u32>().ok());
    // The first responses, of 500 records each, have those of the topic whose state is loaded first.
    assert!(urgent.is_some_and(|urgent| (18_000..=22_000).contains(&urgent)), "{said}");
}

/// A worker accepts a job, rejects one, and retries one until it succeeds.
fn finishes_its_jobs(file: &str, command: &mut Command) {
    let broker = Broker::start(&[]);
    let user = User::of(&broker.address());
    user.drave("queue create jobs --group workers").ok();
    let path = |name: &str| user.home.path().join(name);
    let job = |name: &str| format!("{}\n", path(name).display());
    std::fs::write(path("ready"), "ready").unwrap();
    std::fs::create_dir(path("folder")).unwrap();
    produce(&user, &[job("late"), job("folder"), job("ready")].concat());

    let worker = Running::start(command.arg(example(&user, file)), &path("output"));
    let has_counted = |name: &str, bytes: usize| {
        let line = format!("{} {bytes}", path(name).display());
        wait_until(&line, || worker.said().lines().any(|said| said == line));
    };
    has_counted("ready", 5);
    std::fs::write(path("late"), "later").unwrap();
    has_counted("late", 5);
    wait_until("the group has finished all jobs", || {
        // Topic, partition, start, end, lag.
        user.drave("group show workers").ok().split('\t').nth(4) == Some("0")
    });
    let failed = user.drave("group dead-letters workers").ok();
    assert!(failed.ends_with(&job("folder")) && failed.lines().count() == 1, "{failed}");
}

#[test]
#[ignore = "needs Python clients"]
fn the_python_worker_finishes_its_jobs() {
    finishes_its_jobs("worker.py", Command::new(python()).args(["-B", "-u"]));
}

#[test]
#[ignore = "slow, needs Kafka tools"]
fn the_java_worker_finishes_its_jobs() {
    finishes_its_jobs("Worker.java", &mut java());
}

#[test]
#[ignore = "slow, needs Kafka tools"]
fn the_java_reminder_arrives_later() {
    let broker = Broker::start(&[]);
    let user = User::of(&broker.address());
    user.drave("topic create reminders").ok();
    user.drave("topic create reminders.later --config drave.schedule.target=reminders").ok();
    run(java().arg(example(&user, "Remind.java")), b"").ok();
    wait_until("the reminder arrives", || {
        user.drave("consume reminders --from start --exit").ok() == "call Ann\n"
    });
}
