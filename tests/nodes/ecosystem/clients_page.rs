//! Runs the programs of docs/clients.md as they are written there.

use crate::support::cluster::Cluster;
use crate::support::kafka::kafka_home;
use crate::support::process::{Running, run, wait_until};
use crate::support::survivors::python;
use std::process::Command;
use std::time::Duration;
use storage::testing::skipped;

/// Long enough to compile a library on a busy machine.
const TIMEOUT: Duration = Duration::from_millis(900_000);
const PAGE: &str = include_str!("../../../docs/clients.md");

/// Runs a program until it prints the record that it has written. Without its library, the test is skipped: `get` looks
/// for it, or downloads it.
fn greets(language: &str, file: &str, get: &str, start: &str) {
    let folder = tempfile::tempdir().unwrap();
    let shell = |line: &str| {
        let mut command = Command::new("sh");
        command.args(["-ec", line]).current_dir(&folder);
        command
    };
    let found = run(&mut shell(get), b"", TIMEOUT);
    if !found.status.success() {
        return skipped(format!("there is no library for {language}: {found}"));
    }
    let mut cluster = Cluster::start(3, &[]);
    let program = PAGE.split(&format!("```{language}\n")).nth(1).unwrap().split("```").next().unwrap();
    let program = (1..=3).fold(program.to_owned(), |program, node| {
        program.replace(&format!("node{node}:9092"), &cluster.node(node).address())
    });
    std::fs::write(folder.path().join(file), program).unwrap();
    let mut running = Running::start(&mut shell(start), &folder.path().join("said"));
    wait_until("the program prints its record", TIMEOUT, || {
        assert!(!running.ended(), "the program ended");
        running.said().lines().any(|line| line == "hello")
    });
}

#[test]
fn the_python_program_works() {
    let Some(python) = python() else { return };
    greets("python", "greetings.py", "true", &format!("{} -u greetings.py", python.display()));
}

#[test]
#[ignore = "slow"]
fn the_java_program_works() {
    let Some(home) = kafka_home() else { return };
    let options = "-Xmx256m -XX:+UseSerialGC -XX:TieredStopAtLevel=1";
    greets(
        "java",
        "Greetings.java",
        "true",
        &format!("java {options} -cp '{}/libs/*' Greetings.java", home.display()),
    );
}

/// With Debian's Sarama, which has its former import path and needs the setting that the page names.
#[test]
#[ignore = "slow"]
fn the_go_program_works() {
    let go = "GO111MODULE=off GOPATH=/usr/share/gocode go";
    let adapt =
        "sed -i -e s/IBM/Shopify/ -e '/NewConfig/a config.Consumer.Offsets.Retention = 3600e9' main.go";
    let get = format!("{go} list github.com/Shopify/sarama");
    greets("go", "main.go", &get, &format!("{adapt}; {go} build -o greetings; exec ./greetings"));
}

#[test]
#[ignore = "slow"]
fn the_rust_program_works() {
    let get = "cargo init --name greetings && cargo add rdkafka && cargo add tokio --features macros,rt-multi-thread";
    // Compiling librdkafka takes minutes with optimisation.
    let start =
        format!("CFLAGS='-O0 -g0' cargo run --target-dir '{}/greetings'", env!("CARGO_TARGET_TMPDIR"));
    greets("rust", "src/main.rs", get, &start);
}
