//! Runs the examples of docs/use/sqs.md.

use super::cluster::SqsCluster;
use crate::fixtures::user::{User, assert_shows, documented};
use crate::support::cluster::{BOTH, Cluster};
use crate::support::process::{Running, require, run, wait_until};
use crate::support::python::python;
use crate::support::terminal::Terminal;
use std::process::Command;

pub(super) const PAGE: &str = include_str!("../../../../docs/use/sqs.md");

/// A command line in the user's directory, with the Python clients and the variable of `drave dev`.
pub(super) fn command(sqs: &SqsCluster, user: &User, line: &str) -> Command {
    let (home, mut command) = (user.home.path(), user.command("sh", &["-ec", line]));
    let path = format!("{}:{}:/usr/bin:/bin", home.display(), python().parent().unwrap().display());
    command.current_dir(home).env("PATH", path).env("DRAVE_SQS_URL", sqs.endpoints.urls("http"));
    command.env("AWS_EC2_METADATA_DISABLED", "true");
    command
}

#[test]
#[ignore = "needs curl, jq, Python clients"]
fn the_examples_print_what_the_page_shows() {
    require(&["curl", "jq"]);
    let sqs = SqsCluster::start(Cluster::prepared(&[BOTH], &[]));
    let user = User::of(&sqs.cluster.bootstrap());
    let home = user.home.path();
    let programs = PAGE.split("```python\n").skip(1).map(|text| text.split("```").next().unwrap());
    for (file, program) in ["mails.py", "tasks.py"].into_iter().zip(programs) {
        std::fs::write(home.join(file), program).unwrap();
    }
    assert_eq!(documented(PAGE).count(), 5);
    for (line, expected) in documented(PAGE) {
        let mut command = command(&sqs, &user, line);
        if line.starts_with("celery ") {
            // The time and the number of the process differ.
            let (_, logged) = expected.rsplit_once(']').unwrap();
            let mut worker = Running::start(&mut command, &home.join("worker.log"));
            wait_until("the worker runs the task", || worker.ended() || worker.said().contains(logged));
            assert!(!worker.ended());
        } else {
            assert_eq!(run(&mut command, b"").ok(), expected, "{line}");
        }
    }
}

/// Saves the Python programs of a page in these files, runs its commands at a terminal, and compares their output.
pub(super) fn follow_with_programs(page: &str, files: &[&str]) {
    let sqs = SqsCluster::start(Cluster::prepared(&[BOTH], &[]));
    let user = User::of(&sqs.cluster.bootstrap());
    let home = user.home.path();
    for (file, text) in files.iter().zip(page.split("```python\n").skip(1)) {
        std::fs::write(home.join(file), text.split("```").next().unwrap()).unwrap();
    }
    assert!(documented(page).count() >= 3);
    for (line, expected) in documented(page) {
        assert_shows(line, &Terminal::start(command(&sqs, &user, line), 0).finish("").ok(), expected);
    }
}
