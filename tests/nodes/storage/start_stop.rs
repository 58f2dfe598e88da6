//! The process starts, refuses to start, stops, and recovers while clients wait for it.

use crate::support::broker::Broker;
use crate::support::process::{Output, Process, poll, run, wait_until};
use crate::support::wire::{Wire, batch};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{FindCoordinatorRequest, MetadataRequest, TopicName};
use rustix::fs::{CWD, FileType, Mode, mknodat};
use rustix::process::{Pid, Signal, kill_process};
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

const TOPIC: &str = "load";
const PARTITIONS: i32 = 20;
/// Acknowledged records of each producer between two kills.
const MIN_PROGRESS: u64 = 300;
/// CPU time of a debug build from its start to the first acknowledgement. The scenario `timing` limits its waits.
const MAX_RECOVERY: Duration = Duration::from_secs(15);

fn drave(folder: &Path, args: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_drave"));
    run(command.current_dir(folder).args(args), b"")
}

/// Starts the binary with a free port and directory and `args`, which must fail. Returns its only log line.
fn start_error(args: &[&str]) -> String {
    let folder = tempfile::tempdir().unwrap();
    let common = ["--override", "listeners=PLAINTEXT://127.0.0.1:0", "--override", "log.dirs=data"];
    let said = drave(folder.path(), &[&common, args].concat()).failed();
    let lines: Vec<&str> = said.lines().filter(|line| line.starts_with("drave: ")).collect();
    assert_eq!(lines.len(), 1, "expected one line: {said}");
    lines[0].to_owned()
}

#[test]
fn a_failed_start_logs_one_clear_line() {
    let broker = Broker::start(&[]);
    let port = format!("listeners=PLAINTEXT://{}", broker.address());
    let locked = format!("log.dirs={}", broker.data().display());
    let metadata = format!("metadata.log.dir={}", broker.data().display());
    let folder = broker.scratch().display().to_string();
    let cases: &[(&[&str], &[&str])] = &[
        (&["--override", &port], &[&broker.address(), "is in use"]),
        (&["--override", &locked], &[&folder, "another process"]),
        (&["--override", &metadata], &[&folder, "another process", "metadata log"]),
        (&["--override", "num.partitions=many"], &["num.partitions", "\"many\"", "an integer"]),
        (&["--override", "listeners=nonsense"], &["listeners", "NAME://host:port"]),
        (&["--override", "log.dirs=/proc/nowhere"], &["/proc/nowhere", "No such file"]),
        (
            &[
                "--override",
                "process.roles=broker",
                "--override",
                "node.id=3",
                "--override",
                "controller.quorum.voters=3@127.0.0.1:9",
                "--override",
                "controller.listener.names=CONTROLLER",
            ],
            &["node.id", "controller.quorum.voters", "does not have the controller role"],
        ),
        (&["nowhere.properties"], &["cannot read nowhere.properties", "No such file"]),
        (&[&folder], &["cannot read", &folder, "directory"]),
    ];
    for (args, expected) in cases {
        let line = start_error(args);
        assert!(
            expected.iter().all(|part| line.contains(part)),
            "{args:?} logs {line:?}, expected {expected:?}"
        );
    }
}

/// A new cluster would know none of the partitions and mark them all as stray.
#[test]
fn partitions_without_metadata_are_not_touched() {
    let mut broker = Broker::start(&[]);
    Wire::connect(&broker.address()).create_topic(TOPIC, 1);
    assert!(broker.terminate().success());
    std::fs::remove_dir_all(broker.data().join("drave-metadata")).unwrap();
    let dirs = format!("log.dirs={}", broker.data().display());
    for _ in 0..2 {
        let line = start_error(&["--override", &dirs]);
        let expected =
            ["drave-metadata: contains no metadata", "load-0", "restore", "no partition was modified"];
        assert!(expected.iter().all(|part| line.contains(part)), "{line}");
    }
    assert!(broker.data().join("load-0").is_dir());
}

/// Each reason is logged once, however often clients ask.
#[test]
fn too_few_brokers_for_a_topic_are_logged_with_the_setting() {
    let broker =
        Broker::start(&[("default.replication.factor", "3"), ("offsets.topic.replication.factor", "3")]);
    let mut wire = Wire::connect(&broker.address());
    let topic = MetadataRequestTopic::default().with_name(Some(TopicName(TOPIC.into())));
    for _ in 0..3 {
        let asked = MetadataRequest::default().with_topics(Some(vec![topic.clone()]));
        assert_eq!(wire.call(8, &asked.with_allow_auto_topic_creation(true)).topics.len(), 1);
        wire.call(2, &FindCoordinatorRequest::default().with_key("group".into()));
    }
    wait_until("the log names both settings", || {
        let log = broker.log();
        [" lower default.replication.factor", " lower offsets.topic.replication.factor"]
            .iter()
            .all(|advice| log.matches(advice).count() == 1)
    });
}

#[test]
fn partitions_in_a_removed_log_directory_are_logged() {
    let both = "log.dirs=first,second";
    let only_first = "log.dirs=first";
    let mut broker = Broker::start(&[("log.dirs", "first,second")]);
    Wire::connect(&broker.address()).create_topic(TOPIC, 4);
    assert!(broker.terminate().success());
    let entries = std::fs::read_dir(broker.scratch().join("second")).unwrap();
    let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let lost: Vec<String> = names.filter(|name| name.starts_with(TOPIC)).collect();
    assert!(!lost.is_empty());
    let offline = |log: &str| log.lines().filter(|line| line.contains("are offline: log.dirs")).count();
    assert_eq!(offline(&broker.log()), 0);
    broker.exchange(both, only_first.into());
    broker.restart();
    wait_until("the log names the partitions", || {
        let log = broker.log();
        offline(&log) == 1 && lost.iter().all(|name| log.contains(name.as_str()))
    });
}

#[test]
fn an_unknown_flag_is_reported() {
    let folder = tempfile::tempdir().unwrap();
    for flag in ["--frobnicate", "--override=nonsense"] {
        let said = drave(folder.path(), &[flag]).failed();
        let name = flag.trim_start_matches("--override=");
        assert!(said.starts_with("error: ") && said.contains(name), "{said}");
    }
    assert!(drave(folder.path(), &["--version"]).ok().starts_with("drave "));
    assert!(drave(folder.path(), &["--help"]).ok().contains("server.properties"));
}

/// Whether the process has installed its handler for SIGTERM.
fn catches_sigterm(pid: u32) -> bool {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let caught = status.lines().find_map(|line| line.strip_prefix("SigCgt:"));
    let caught = caught.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    caught.is_some_and(|mask| mask & 1 << (Signal::TERM.as_raw() - 1) != 0)
}

#[test]
fn sigterm_ends_a_start_that_waits_for_its_disk() {
    let folder = tempfile::tempdir().unwrap();
    let metadata = folder.path().join("data/drave-metadata");
    std::fs::create_dir_all(&metadata).unwrap();
    // Opening a pipe without a writer blocks for ever.
    mknodat(CWD, metadata.join("raft-node.id"), FileType::Fifo, Mode::RWXU, 0).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_drave"));
    command.current_dir(&folder).args(["--override", "listeners=PLAINTEXT://127.0.0.1:0"]);
    let mut child = Process::spawn(command.args(["--override", "log.dirs=data"]));
    wait_until("a handler for SIGTERM", || catches_sigterm(child.id()));
    kill_process(Pid::from_child(&child), Signal::TERM).unwrap();
    let ended = poll(|| child.try_wait().unwrap());
    assert!(ended.is_some_and(|status| status.success()), "{ended:?}");
}

#[test]
fn sigterm_leaves_the_clean_shutdown_marker_and_a_kill_does_not() {
    let mut broker = Broker::start(&[]);
    let mark = broker.data().join(".kafka_cleanshutdown");
    let mut wire = Wire::connect(&broker.address());
    wire.create_topic(TOPIC, 3);
    assert_eq!(wire.produce(TOPIC, 1, batch()).unwrap(), 0);
    assert!(broker.terminate().success());
    assert!(mark.is_file(), "a clean shutdown must leave the marker");
    broker.restart();
    assert!(!mark.exists(), "the start must remove the marker");
    assert_eq!(Wire::connect(&broker.address()).produce(TOPIC, 1, batch()).unwrap(), 1);
    broker.kill9();
    assert!(!mark.exists(), "a kill must leave no marker");
    broker.restart();
    assert_eq!(Wire::connect(&broker.address()).produce(TOPIC, 1, batch()).unwrap(), 2);
}

#[test]
fn a_log_file_has_no_colours() {
    let mut broker = Broker::start(&[]);
    assert!(broker.terminate().success());
    let log = broker.log();
    assert!(log.contains("ready on") && !log.contains('\x1b'), "{log}");
}

/// The cluster's metadata still shows the killed process as alive, and only this node could fence it.
#[test]
fn a_single_node_restarts_with_replaced_data() {
    let mut broker = Broker::start_with_file(
        "listeners=PLAINTEXT://127.0.0.1:{port}\nlog.dirs={dir}/data\nmetadata.log.dir={dir}/metadata\n",
    );
    broker.kill9();
    std::fs::remove_dir_all(broker.data()).unwrap();
    broker.restart();
    Wire::connect(&broker.address()).create_topic(TOPIC, 1);
}

/// Producers that reconnect at once whenever they lose the broker.
#[derive(Default)]
struct Load {
    acknowledged: [AtomicU64; 2],
    done: AtomicBool,
}

impl Load {
    fn count(&self) -> [u64; 2] {
        self.acknowledged.each_ref().map(|count| count.load(Ordering::SeqCst))
    }

    /// Offsets of each partition only grow: an acknowledged offset is never assigned again.
    fn produce(&self, own: usize, address: &str) {
        let mut wire = None;
        let mut last = vec![-1; PARTITIONS as usize];
        let mut turn = own as i32;
        while !self.done.load(Ordering::SeqCst) {
            let Some(socket) = &mut wire else {
                wait_until("the broker listens", || {
                    wire = Wire::reach(address).ok();
                    wire.is_some() || self.done.load(Ordering::SeqCst)
                });
                continue;
            };
            turn = (turn + 1) % PARTITIONS;
            match socket.produce(TOPIC, turn, batch()) {
                Ok(offset) => {
                    let last = &mut last[turn as usize];
                    assert!(offset > *last, "partition {turn}: {offset} after {last} was acknowledged");
                    *last = offset;
                    self.acknowledged[own].fetch_add(1, Ordering::SeqCst);
                }
                Err(_) => wire = None,
            }
        }
    }

    fn wait_for_more(&self, more: u64) {
        let before = self.count();
        wait_until("every producer gets acknowledgements", || {
            self.count().iter().zip(before).all(|(now, before)| *now >= before + more)
        });
    }
}

#[test]
fn producers_are_served_again_after_a_kill() {
    let mut broker = Broker::start(&[]);
    let address = broker.address();
    Wire::connect(&address).create_topic(TOPIC, PARTITIONS);
    let load = Load::default();
    std::thread::scope(|scope| {
        let load = &load;
        let address = &address;
        let _stop = StopOnDrop(&load.done);
        (0..2).for_each(|own| drop(scope.spawn(move || load.produce(own, address))));
        for _ in 0..3 {
            load.wait_for_more(MIN_PROGRESS);
            broker.kill9();
            broker.restart();
            load.wait_for_more(1);
            let used = broker.cpu_time();
            assert!(used < MAX_RECOVERY, "the recovery took {used:?} of CPU time");
        }
    });
}

/// Stops the producers, also if the test fails.
struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::SeqCst);
    }
}
