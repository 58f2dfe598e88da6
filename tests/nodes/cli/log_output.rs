//! A node keeps serving when its log output fails, blocks or is closed; signals and memory limits.

use crate::support::port::Port;
use crate::support::process::{Process, poll, reset_signals, wait_until};
use crate::support::wire::{Wire, batch};
use kafka_protocol::messages::ApiVersionsRequest;
use rustix::process::{Pid, Signal, kill_process};
use std::fs::OpenOptions;
use std::io::{PipeReader, Read, Write};
use std::process::{Command, ExitStatus, Stdio};
use tempfile::TempDir;

const TOPIC: &str = "orders";
/// Capacity of a pipe on Linux.
const PIPE: usize = 64 << 10;

/// A node with a stderr of the test's choice.
struct Node {
    child: Process,
    port: Port,
    folder: TempDir,
}

impl Node {
    fn start(stderr: impl Into<Stdio>) -> Node {
        Node::start_by(&[], stderr)
    }

    /// Starts the node through `program`.
    fn start_by(program: &[&str], stderr: impl Into<Stdio>) -> Node {
        let folder = tempfile::tempdir().unwrap();
        let port = Port::reserve();
        let listeners = format!("listeners=PLAINTEXT://127.0.0.1:{}", port.number());
        let node = [env!("CARGO_BIN_EXE_drave"), "--override", &listeners, "--override", "log.dirs=data"];
        let line = [program, &node].concat();
        let mut command = Command::new(line[0]);
        command.args(&line[1..]).current_dir(&folder).stdin(Stdio::null()).stdout(Stdio::null());
        let child = Process::spawn(reset_signals(command.stderr(stderr)));
        Node { child, port, folder }
    }

    fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port.number())
    }

    #[track_caller]
    fn serves(&mut self) {
        // A node that takes long to start closes the connections of its first clients.
        let mut wire = poll(|| {
            assert_eq!(self.child.try_wait().unwrap(), None, "the node ended");
            let mut wire = Wire::reach(&self.address()).ok()?;
            wire.try_call(0, &ApiVersionsRequest::default()).is_ok().then_some(wire)
        })
        .expect("the node serves clients");
        wire.create_topic(TOPIC, 1);
        assert_eq!(wire.produce(TOPIC, 0, batch()).unwrap(), 0);
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }

    #[track_caller]
    fn ends(&mut self) -> ExitStatus {
        poll(|| self.child.try_wait().unwrap()).expect("the node ends")
    }

    #[track_caller]
    fn stops_on(&mut self, signal: Signal) {
        self.signal(signal);
        let status = self.ends();
        assert!(status.success(), "{status}");
    }
}

/// A full pipe whose reader does not read.
fn full_pipe() -> (PipeReader, Stdio) {
    let (reader, mut writer) = std::io::pipe().unwrap();
    writer.write_all(&[b'\n'; PIPE]).unwrap();
    (reader, writer.into())
}

#[test]
fn serves_and_stops_while_the_reader_of_its_log_hangs() {
    let (_reader, stderr) = full_pipe();
    let mut node = Node::start(stderr);
    node.serves();
    node.stops_on(Signal::TERM);
}

#[test]
fn writes_the_waiting_lines_once_the_reader_continues() {
    let (mut reader, stderr) = full_pipe();
    let mut node = Node::start(stderr);
    node.serves();
    let read = std::thread::spawn(move || {
        let mut log = String::new();
        reader.read_to_string(&mut log).map(|_| log)
    });
    node.stops_on(Signal::TERM);
    let log = read.join().unwrap().unwrap();
    assert!(log.contains(" ready on ") && log.trim_end().ends_with("stopped"), "{log}");
}

#[test]
fn serves_and_stops_when_the_reader_of_its_log_is_gone() {
    let (reader, stderr) = std::io::pipe().unwrap();
    drop(reader);
    let mut node = Node::start(stderr);
    node.serves();
    node.stops_on(Signal::TERM);
}

#[test]
fn serves_and_stops_when_the_disk_of_its_log_is_full() {
    let mut node = Node::start(OpenOptions::new().write(true).open("/dev/full").unwrap());
    node.serves();
    node.stops_on(Signal::TERM);
}

#[test]
fn a_failed_start_does_not_wait_for_a_reader_that_hangs() {
    let (_reader, stderr) = full_pipe();
    let mut node =
        Node::start_by(&[env!("CARGO_BIN_EXE_drave"), "--override", "num.partitions=many"], stderr);
    assert_eq!(node.ends().code(), Some(1));
}

#[test]
fn sighup_stops_it_cleanly_unless_nohup_started_it() {
    let mut node = Node::start(Stdio::null());
    node.serves();
    node.stops_on(Signal::HUP);

    let mut node = Node::start_by(&["nohup"], Stdio::null());
    node.serves();
    node.signal(Signal::HUP);
    let mut wire = Wire::connect(&node.address());
    assert_eq!(wire.produce(TOPIC, 0, batch()).unwrap(), 1);
    node.stops_on(Signal::TERM);
}

/// Sends signals until the process has gone.
#[test]
fn further_signals_do_not_interrupt_a_clean_stop() {
    let mut node = Node::start(Stdio::null());
    node.serves();
    let mut signals = [Signal::TERM, Signal::HUP, Signal::INT].into_iter().cycle();
    wait_until("the node stops", || {
        node.signal(signals.next().unwrap());
        node.child.try_wait().unwrap().is_some()
    });
    let status = node.ends();
    assert!(status.success(), "{status}");
    assert!(node.folder.path().join("data/.kafka_cleanshutdown").is_file());
}

/// Includes those that have ended, but were not waited for.
fn children(parent: &str) -> Vec<String> {
    let statuses = std::fs::read_dir("/proc").unwrap().flatten().filter_map(|process| {
        let status = std::fs::read_to_string(process.path().join("status")).ok()?;
        Some((process.file_name().into_string().ok()?, status))
    });
    statuses
        .filter(|(_, status)| status.contains(&format!("\nPPid:\t{parent}\n")))
        .map(|(id, _)| id)
        .collect()
}

#[test]
#[ignore = "needs root"]
fn the_first_process_of_a_container_reaps_orphans() {
    // One orphan ends before the server starts, and one after it serves.
    let script = r#"mkfifo go; (true &); (read line <go; (true &)) & exec "$0" "$@""#;
    let mut node = Node::start_by(&["unshare", "--pid", "--kill-child", "sh", "-c", script], Stdio::null());
    node.serves();
    let [server] = &children(&node.child.id().to_string())[..] else { panic!("unshare has one child") };
    wait_until("only the reader is left", || children(server).len() == 1);
    std::fs::write(node.folder.path().join("go"), "\n").unwrap();
    wait_until("no process is left", || children(server).is_empty());
}
