//! The SQS tests of other projects. `tests/clients/sqs_suites.txt` lists the expected failures.

use crate::support::broker::this_build;
use crate::support::process::{require, run_long};
use crate::support::python::client_command;
use std::process::Command;

/// A command whose arguments run in a network namespace that has only loopback, for programs that could call AWS.
pub(super) fn on_loopback() -> Command {
    require(&["ip"]);
    let mut command = Command::new("unshare");
    command.args(["--map-root-user", "--net", "sh", "-ec", r#"ip link set lo up; exec "$0" "$@""#]);
    command
}

fn run_suite(suite: &str, variable: &str) {
    let source = std::env::var_os(variable);
    let source = source.unwrap_or_else(|| panic!("this test needs {suite} suite: set {variable}"));
    let client = client_command("sqs_suites.py");
    let mut command = on_loopback();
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
