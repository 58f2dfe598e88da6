//! JVMs with the libraries of Apache Kafka, and the programs in `tests/java`.

use super::kafka::kafka_home;
use super::lock::{cache_dir, lock};
use super::process::run;
use std::ffi::OsStr;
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
    java_program_with(class, options, &[])
}

/// Like [`java_program`], for a program that needs further entries on its class path.
pub fn java_program_with(class: &str, options: &[&str], jars: &[PathBuf]) -> Command {
    let mut class_path = [&[libraries()][..], jars].concat();
    class_path.insert(0, compiled(class, &std::env::join_paths(&class_path).unwrap()));
    let mut command = java();
    command.env("CLASSPATH", std::env::join_paths(class_path).unwrap());
    command.args(options).arg(class);
    command
}

fn libraries() -> PathBuf {
    kafka_home().join("libs/*")
}

/// The directory with the classes of a program. Only the first test that needs them compiles them.
fn compiled(class: &str, class_path: &OsStr) -> PathBuf {
    let source = format!("{SOURCES}/{class}.java");
    let mut inputs = DefaultHasher::new();
    (std::fs::read(&source).unwrap(), class_path).hash(&mut inputs);
    let classes = cache_dir().join(format!("{class}-{:x}", inputs.finish()));
    let _alone = lock(classes.with_extension("lock"));
    if !classes.exists() {
        let partial = classes.with_extension("tmp");
        let mut javac = Command::new("javac");
        javac.args(["-J-XX:TieredStopAtLevel=1", "-proc:none", "-cp"]).arg(class_path);
        run(javac.arg("-d").arg(&partial).arg(source), b"").ok();
        std::fs::rename(partial, &classes).unwrap();
    }
    classes
}
