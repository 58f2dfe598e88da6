//! Apache Kafka, from an unpacked release.

use super::process::{Process, said_by};
use super::{Setup, Tuning, properties_of, write_properties};
use anyhow::Result;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const PORT: u16 = 29700;
const TUNED_PORT: u16 = 29100;
/// Default of Kafka's start script.
const HEAP: &str = "-Xmx1g -Xms1g";

/// Directory named by `DRAVE_KAFKA_HOME`.
pub fn home() -> Option<PathBuf> {
    std::env::var_os("DRAVE_KAFKA_HOME").filter(|home| !home.is_empty()).map(PathBuf::from)
}

/// The version of the Java that Kafka's scripts choose.
pub fn java_version(home: &Path) -> Option<String> {
    let said =
        said_by(Command::new(home.join("bin/kafka-run-class.sh")).arg("-version"), Stdio::null()).ok()?;
    Some(said.split_once(" version \"")?.1.split_once('"')?.0.to_owned())
}

pub fn start(home: &Path, dir: &Path, setup: &Setup) -> Result<(Vec<String>, Vec<Process>)> {
    start_at(PORT, home, dir, setup)
}

pub fn start_tuned(
    home: &Path,
    dir: &Path,
    setup: &Setup,
    tuning: Tuning,
) -> Result<(Vec<String>, Vec<Process>)> {
    let mut setup = setup.clone();
    setup.overrides.extend(tuning.iter().map(|&(key, value)| (key.into(), value.into())));
    start_at(TUNED_PORT, home, dir, &setup)
}

fn start_at(port: u16, home: &Path, dir: &Path, setup: &Setup) -> Result<(Vec<String>, Vec<Process>)> {
    let addresses = write_properties(dir, setup, port)?;
    let storage = home.join("bin/kafka-storage.sh");
    let cluster = "MkU3OEVBNTcwNTJENDM2Qg";
    for node in 1..=setup.nodes {
        let mut format = Command::new(&storage);
        format.args(["format", "-t", cluster, "-c"]).arg(properties_of(dir, node));
        said_by(&mut format, Stdio::null())?;
    }
    let mut processes = (1..=setup.nodes).map(|node| spawn(home, dir, node)).collect::<Result<Vec<_>>>()?;
    for (process, address) in processes.iter_mut().zip(&addresses) {
        process.await_listener(address)?;
    }
    Ok((addresses, processes))
}

/// The ISR shrinks that a node has logged.
pub fn isr_shrinks(dir: &Path, node: usize) -> Result<u32> {
    let log = std::fs::read(dir.join(format!("node{node}/log")))?;
    Ok(String::from_utf8_lossy(&log).matches("Shrinking ISR from").count() as u32)
}

pub fn spawn(home: &Path, dir: &Path, node: usize) -> Result<Process> {
    let mut command = Command::new(home.join("bin/kafka-server-start.sh"));
    command.env("KAFKA_HEAP_OPTS", HEAP).arg(properties_of(dir, node));
    Process::start(&mut command, &dir.join(format!("node{node}/log")))
}
