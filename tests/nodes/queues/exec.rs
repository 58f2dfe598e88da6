//! `drave consume --share --exec`

use super::create::start;
use crate::fixtures::share::produce;
use crate::fixtures::user::{User, shell};
use crate::support::process::{Output, Running, wait_until};

const CREATE: &str = "queue create jobs --group workers --attempts 2";
/// Says that it has begun, and ends when the file `go` exists.
const WAITING_JOB: &str = "echo begun $(cat); until [ -e ~/go ]; do sleep 0.05; done; echo ended";

fn words<'a>(program: &'a str, options: &[&'a str]) -> Vec<&'a str> {
    [&["consume", "jobs", "--share", "workers", "--exec", program], options].concat()
}

fn work(user: &User, program: &str, options: &[&str]) -> Output {
    user.run("drave", &words(program, options), "")
}

#[test]
fn the_status_accepts_or_retries_a_job_and_a_missing_program_uses_no_attempt() {
    let (_cluster, user) = start(&[]);
    user.drave(CREATE).ok();
    produce(&user, "good\n$(exit)\n");
    for _ in 0..3 {
        assert!(work(&user, "./missing", &["--exit"]).failed().contains("cannot be started"));
    }
    let program = r#"job=$(cat); echo "$job $DRAVE_RECORD_DELIVERIES"; [ "$job" = good ]"#;
    assert_eq!(work(&user, program, &["--exit"]).ok(), "good 1\n$(exit) 1\n$(exit) 2\n");
    assert_eq!(user.drave("consume dlq.jobs --from start --count 1").ok(), "$(exit)\n");
}

#[test]
fn jobs_run_in_parallel_and_finish_after_an_interrupt() {
    let (_cluster, user) = start(&[]);
    user.drave(CREATE).ok();
    produce(&user, "a\nb\nc\n");
    let mut command = user.command("drave", &words(WAITING_JOB, &["--jobs", "2"]));
    let mut worker = Running::start(&mut command, &user.home.path().join("worker.log"));
    wait_until("two jobs run", || worker.said().matches("begun").count() == 2);
    worker.begin_interrupt();
    wait_until("the worker waits", || worker.said().contains("waiting for 2 running jobs"));
    shell(&user, "touch ~/go");
    wait_until("the worker ends", || worker.ended());
    assert_eq!(worker.said().matches("ended").count(), 2);
    assert_eq!(work(&user, "cat; echo $DRAVE_RECORD_DELIVERIES", &["--exit"]).ok(), "c1\n");
}

#[test]
fn a_worker_outlasts_a_restart_of_the_only_node() {
    let (mut cluster, user) = start(&[]);
    user.drave(CREATE).ok();
    let worker =
        Running::start(&mut user.command("drave", &words("cat", &[])), &user.home.path().join("worker.log"));
    user.await_text("group list", "Stable");
    assert!(cluster.node(1).terminate().success());
    wait_until("the worker misses the node", || worker.said().contains("retrying"));
    cluster.node(1).restart();
    produce(&user, "afterwards\n");
    wait_until("the worker goes on", || worker.said().contains("afterwards"));
}

#[test]
fn a_job_keeps_its_lock_for_as_long_as_it_runs() {
    let (_cluster, user) = start(&[]);
    user.drave(&format!("{CREATE} --lock 2s")).ok();
    produce(&user, "slow\n");
    // The second member would get the job if its lock expired.
    assert_eq!(work(&user, "cat; sleep 5", &["--jobs", "2", "--exit"]).ok(), "slow");
}

#[test]
fn a_group_that_would_drop_failed_jobs_needs_consent() {
    let (_cluster, user) = start(&[]);
    user.drave("topic create jobs").ok();
    produce(&user, "a\n");
    assert!(work(&user, "cat", &["--exit"]).failed().contains("--drop-failed"));
    assert_eq!(work(&user, "cat", &["--count", "1", "--drop-failed"]).ok(), "a");
}
