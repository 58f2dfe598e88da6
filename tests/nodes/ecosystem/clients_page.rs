//! Runs the programs of docs/start/clients.md as they are written there.

use crate::support::cluster::Cluster;
use crate::support::kafka::kafka_home;
use crate::support::lock::cache_dir;
use crate::support::process::{Running, require, run_long, wait_until};
use crate::support::python::python;
use std::path::Path;
use std::process::Command;

const PAGE: &str = include_str!("../../../docs/start/clients.md");

/// Runs a program until it prints the record that it has written. `build` prepares it for `start`.
fn greets(language: &str, file: &str, build: &str, start: &str) {
    let folder = tempfile::tempdir().unwrap();
    let shell = |line: &str| {
        let mut command = Command::new("sh");
        command.args(["-ec", line]).current_dir(&folder);
        command
    };
    let mut cluster = Cluster::start(3, &[]);
    let program = PAGE.split(&format!("```{language}\n")).nth(1).unwrap().split("```").next().unwrap();
    let program = (1..=3).fold(program.to_owned(), |program, node| {
        program.replace(&format!("node{node}:9092"), &cluster.node(node).address())
    });
    std::fs::write(folder.path().join(file), program).unwrap();
    run_long(&mut shell(build), b"").ok();
    let mut running = Running::start(&mut shell(start), &folder.path().join("said"));
    wait_until("the program prints its record", || {
        assert!(!running.ended(), "the program ended");
        running.said().lines().any(|line| line == "hello")
    });
}

#[test]
#[ignore = "slow, needs Python clients"]
fn the_python_program_works() {
    greets("python", "greetings.py", "true", &format!("{} -u greetings.py", python().display()));
}

#[test]
#[ignore = "slow, needs Kafka tools"]
fn the_java_program_works() {
    let options = "-Xmx256m -XX:+UseSerialGC -XX:TieredStopAtLevel=1";
    greets(
        "java",
        "Greetings.java",
        "true",
        &format!("java {options} -cp '{}/libs/*' Greetings.java", kafka_home().display()),
    );
}

/// With Debian's Sarama, which has its former import path and needs the setting that the page names.
#[test]
#[ignore = "slow, needs Go client"]
fn the_go_program_works() {
    let go = "GO111MODULE=off GOPATH=/usr/share/gocode go";
    let adapt =
        "sed -i -e s/IBM/Shopify/ -e '/NewConfig/a config.Consumer.Offsets.Retention = 3600e9' main.go";
    let has_library = Path::new("/usr/share/gocode/src/github.com/Shopify/sarama").is_dir();
    assert!(has_library, "this test needs the Go client: install golang-github-shopify-sarama-dev");
    require(&["go"]);
    greets("go", "main.go", &format!("{adapt}; {go} build -o greetings"), "exec ./greetings");
}

#[test]
#[ignore = "slow, needs make"]
fn the_rust_program_works() {
    require(&["make"]);
    let get =
        "cargo init --name greetings; cargo add rdkafka; cargo add tokio --features macros,rt-multi-thread";
    // Compiling librdkafka takes minutes with optimisation.
    let target = cache_dir().join("greetings");
    let build = format!("{get}; CFLAGS='-O0 -g0' cargo build --target-dir {target:?}");
    greets("rust", "main.rs", &build, &format!("exec {target:?}/debug/greetings"));
}
