//! Runs the examples of docs/use/sqs.md.

use super::cluster::SqsCluster;
use crate::fixtures::user::{User, assert_shows, documented};
use crate::support::cluster::{BOTH, Cluster};
use crate::support::process::{Running, require, run, wait_until};
use crate::support::python::python;
use crate::support::terminal::Terminal;

pub(super) const PAGE: &str = include_str!("../../../../docs/use/sqs.md");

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
    let path = format!("{}:{}:/usr/bin:/bin", home.display(), python().parent().unwrap().display());
    assert_eq!(documented(PAGE).count(), 5);
    for (line, expected) in documented(PAGE) {
        let mut command = user.command("sh", &["-ec", line]);
        command.current_dir(home).env("PATH", &path).env("DRAVE_SQS_URL", sqs.endpoints.urls("http"));
        command.env("AWS_EC2_METADATA_DISABLED", "true");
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
    let path = format!("{}:{}:/usr/bin:/bin", home.display(), python().parent().unwrap().display());
    assert!(documented(page).count() >= 3);
    for (line, expected) in documented(page) {
        let mut command = user.command("sh", &["-ec", line]);
        command.current_dir(home).env("PATH", &path).env("DRAVE_SQS_URL", sqs.endpoints.urls("http"));
        command.env("AWS_EC2_METADATA_DISABLED", "true");
        assert_shows(line, &Terminal::start(command, 0).finish("").ok(), expected);
    }
}
