//! Java clients from 2.6 on: one program does with each of them what applications and operators do.

use crate::support::broker::Broker;
use crate::support::kafka::kafka_home;
use crate::support::process::run;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

const PROGRAM: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/java/UseCluster.java");
/// The releases that kafka-clients-*.jar in `earlier-clients` beside Kafka's libraries should have, the oldest first.
const EARLIER: [&str; 2] = ["2.6.1", "3.6.2"];
const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// The program is compiled for the oldest client and runs with each, so that all of them send the same requests.
#[test]
#[ignore = "slow, needs Kafka tools, earlier Java clients"]
fn old_and_new_java_clients_use_a_cluster() {
    let earlier =
        EARLIER.map(|release| kafka_home().join(format!("earlier-clients/kafka-clients-{release}.jar")));
    for jar in &earlier {
        assert!(jar.is_file(), "this test needs earlier Java clients: download {}", jar.display());
    }
    let logging = library("slf4j-api-");
    let classes = tempfile::tempdir().unwrap();
    let mut compiler = Command::new("javac");
    compiler.arg("-d").arg(classes.path()).arg("-cp").arg(&earlier[0]).arg(PROGRAM);
    run(&mut compiler, b"").ok();
    let broker = Broker::start(&[("authorizer.class.name", AUTHORIZER), ("super.users", "User:ANONYMOUS")]);
    for client in earlier.into_iter().chain([library("kafka-clients-")]) {
        let name = client.file_stem().unwrap().to_str().unwrap();
        let mut java = Command::new("java");
        java.args(["-Xmx128m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]);
        java.arg("-cp").arg(class_path(&[classes.path(), &client, &logging]));
        java.args(["UseCluster", &broker.address(), name]);
        assert_eq!(run(&mut java, b"").ok(), "ok\n", "{name}");
    }
}

fn class_path(entries: &[&Path]) -> OsString {
    std::env::join_paths(entries).expect("paths without colons")
}

/// The library of Kafka whose file name begins with `start`.
fn library(start: &str) -> PathBuf {
    let files = kafka_home().join("libs").read_dir().unwrap().map(|entry| entry.unwrap().path());
    let is_library = |path: &PathBuf| path.file_name().unwrap().to_string_lossy().starts_with(start);
    files.into_iter().find(is_library).unwrap_or_else(|| panic!("{start}*.jar is missing"))
}
