//! Runs the programs of docs/start/clients.md as they are written there.

use crate::fixtures::user::{User, shell};
use crate::support::broker::Broker;
use crate::support::kafka::kafka_home;
use crate::support::lock::cache_dir;
use crate::support::process::{Running, require, run_long, wait_until};
use crate::support::python::python;
use crate::support::sample::{Sample, blocks};
use std::path::Path;
use std::process::Command;

const PAGE: &str = include_str!("../../../docs/start/clients.md");

fn section(language: &str) -> &'static str {
    PAGE.split("\n## ").find(|section| !blocks(section, language).is_empty()).unwrap()
}

/// Runs a program after the README's first record, and compares its output. `setup` prepares its directory.
fn greets(language: &str, variables: &str, setup: &str) {
    let folder = tempfile::tempdir().unwrap();
    let command = |line: &str| {
        let mut command = Command::new("sh");
        command.args(["-ec", &format!("export {variables}; {line}")]).current_dir(&folder);
        command
    };
    let node = Broker::start(&[]);
    shell(&User::of(&node.address()), "echo hello | drave produce greetings");
    let section = section(language);
    let file = section.split_once("Save this program as `").unwrap().1.split('`').next().unwrap();
    let program = blocks(section, language)[0].replace("localhost:9092", &node.address());
    std::fs::write(folder.path().join(file), program).unwrap();
    run_long(&mut command(setup), b"").ok();
    let sample = Sample::all(section).remove(0);
    let mut running = Running::start(&mut command(&sample.command), &folder.path().join("said"));
    wait_until("the program prints what the page shows", || {
        assert!(!running.ended(), "the program ended");
        sample.is_shown(&running.said())
    });
}

/// With the Python of the tests in place of a new virtual environment.
#[test]
#[ignore = "slow, needs Python clients"]
fn the_python_program_works() {
    let script = format!(r#"exec {:?} "$@""#, python());
    let setup = format!("mkdir -p venv/bin; cd venv/bin; echo '{script}' >python; chmod +x python");
    greets("python", "PYTHONUNBUFFERED=1", &setup);
}

#[test]
#[ignore = "slow, needs Kafka tools"]
fn the_java_program_works() {
    greets("java", &format!("KAFKA_HOME={:?}", kafka_home()), "true");
}

/// With Debian's Sarama, which has its former import path and needs the setting that the page names.
#[test]
#[ignore = "slow, needs Go client"]
fn the_go_program_works() {
    let adapt =
        "sed -i -e s/IBM/Shopify/ -e '/NewConfig/a config.Consumer.Offsets.Retention = 3600e9' main.go";
    let has_library = Path::new("/usr/share/gocode/src/github.com/Shopify/sarama").is_dir();
    assert!(has_library, "this test needs the Go client: install golang-github-shopify-sarama-dev");
    require(&["go"]);
    // Debian's zstd binding compiles with a warning, which `go run` would print.
    let variables = "GO111MODULE=off GOPATH=/usr/share/gocode CGO_CFLAGS=-w";
    greets("go", variables, &format!("{adapt}; go build -o greetings"));
}

#[test]
#[ignore = "slow, needs make"]
fn the_rust_program_works() {
    require(&["make"]);
    // Compiling librdkafka takes minutes with optimisation.
    let variables = format!("CFLAGS='-O0 -g0' CARGO_TARGET_DIR={:?}", cache_dir().join("greetings"));
    greets("rust", &variables, &format!("{}cargo build", blocks(section("rust"), "sh")[0]));
}
