//! The SQS tests of other projects. `tests/clients/sqs_suites.txt` lists the expected failures.

use crate::support::broker::this_build;
use crate::support::process::{require, run_long};
use crate::support::python::client_command;
use std::process::Command;

/// The suites are written for AWS too, so they run in a network namespace that has only loopback.
fn run_suite(suite: &str, variable: &str) {
    require(&["ip"]);
    let source = std::env::var_os(variable);
    let source = source.unwrap_or_else(|| panic!("this test needs {suite} suite: set {variable}"));
    let client = client_command("sqs_suites.py");
    let mut command = Command::new("unshare");
    command.args(["--map-root-user", "--net", "sh", "-ec", r#"ip link set lo up; exec "$0" "$@""#]);
    command.arg(client.get_program()).args(client.get_args()).arg(this_build()).arg(suite).arg(source);
    print!("{}", run_long(&mut command, b"").ok());
}

#[test]
#[ignore = "nightly, needs moto suite, Python clients"]
fn only_the_listed_cases_of_moto_fail() {
    run_suite("moto", "DRAVE_MOTO_SUITE");
}

#[test]
#[ignore = "nightly, needs kombu suite, Python clients"]
fn only_the_listed_cases_of_kombu_fail() {
    run_suite("kombu", "DRAVE_KOMBU_SUITE");
}
