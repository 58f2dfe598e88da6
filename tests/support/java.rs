//! JVMs with the libraries of Apache Kafka, and the programs in `tests/java`.

use super::kafka::kafka_home;
use super::lock::{cache_dir, lock};
use super::process::run;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::PathBuf;
use std::process::Command;

const SOURCES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/java");

/// A JVM with Kafka's libraries. The optimising compiler would cost it more CPU time than it saves.
pub fn java() -> Command {
    let mut command = Command::new("java");
    command.args(["-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]);
    command.arg(format!("-Dlog4j2.configurationFile={SOURCES}/log4j2.properties"));
    command.env("CLASSPATH", libraries());
    command
}

/// A program of `tests/java`, in a JVM with these options.
pub fn java_program(class: &str, options: &[&str]) -> Command {
    let mut command = java();
    command.env("CLASSPATH", std::env::join_paths([compiled(class), libraries()]).unwrap());
    command.args(options).arg(class);
    command
}

fn libraries() -> PathBuf {
    kafka_home().join("libs/*")
}

/// The directory with the classes of a program. Only the first test that needs them compiles them.
fn compiled(class: &str) -> PathBuf {
    let source = format!("{SOURCES}/{class}.java");
    let mut inputs = DefaultHasher::new();
    (std::fs::read(&source).unwrap(), libraries()).hash(&mut inputs);
    let classes = cache_dir().join(format!("{class}-{:x}", inputs.finish()));
    let _alone = lock(classes.with_extension("lock"));
    if !classes.exists() {
        let partial = classes.with_extension("tmp");
        let mut javac = Command::new("javac");
        javac.args(["-J-XX:TieredStopAtLevel=1", "-proc:none", "-cp"]).arg(libraries());
        run(javac.arg("-d").arg(&partial).arg(source), b"").ok();
        std::fs::rename(partial, &classes).unwrap();
    }
    classes
}
