//! `drave dev`: its output, its commands, and that it leaves nothing behind.

use crate::fixtures::http::get;
use crate::support::broker::this_build;
use crate::support::process::{Process, poll, reset_signals, run, wait_until};
use crate::support::wire::{Wire, batch};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{ChildStdout, Command, Stdio};
use tempfile::{TempDir, tempdir};

fn dev(temp: &TempDir, args: &[&str]) -> Command {
    let mut command = Command::new(this_build());
    command.arg("dev").args(args).env("TMPDIR", temp.path());
    command
}

struct Session {
    process: Process,
    output: BufReader<ChildStdout>,
}

impl Session {
    fn start(command: &mut Command) -> Session {
        let mut process = Process::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()));
        Session { output: BufReader::new(process.stdout.take().unwrap()), process }
    }

    fn line(&mut self) -> String {
        let mut line = String::new();
        self.output.read_line(&mut line).unwrap();
        line
    }

    fn state(&mut self) -> Value {
        serde_json::from_str(&self.line()).unwrap()
    }

    fn ask(&mut self, line: &str) -> Value {
        writeln!(self.process.stdin.as_mut().unwrap(), "{line}").unwrap();
        self.state()
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.process), signal).unwrap();
    }

    fn exit_code(&mut self) -> Option<i32> {
        poll(|| self.process.try_wait().unwrap()).unwrap().code()
    }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}

fn port(url: &Value) -> u16 {
    text(url).rsplit(':').next().unwrap().split('/').next().unwrap().parse().unwrap()
}

fn entries(temp: &TempDir) -> Vec<PathBuf> {
    fs::read_dir(temp).unwrap().map(|entry| entry.unwrap().path()).collect()
}

/// The live processes that have inherited this `TMPDIR`. A process has an empty `environ` during an `exec`, so a count
/// can be too low for a moment.
fn processes(temp: &TempDir) -> usize {
    let variable = format!("TMPDIR={}\0", temp.path().display());
    let all = fs::read_dir("/proc").unwrap().flatten();
    let environments = all.filter_map(|process| fs::read(process.path().join("environ")).ok());
    environments.filter(|it| String::from_utf8_lossy(it).contains(&variable)).count()
}

#[track_caller]
fn assert_nothing_remains(temp: &TempDir) {
    assert_eq!((processes(temp), entries(temp)), (0, vec![]));
}

#[test]
fn everything_serves_when_the_line_is_printed() {
    let temp = tempdir().unwrap();
    let mut command = dev(&temp, &["--topic", "orders:6"]);
    let mut session = Session::start(command.env("KAFKA_NUM_PARTITIONS", "invalid").stderr(Stdio::piped()));
    // Only `--stdin` makes the end of the input matter.
    drop(session.process.stdin.take());
    let state = session.state();
    assert_eq!(Wire::connect(text(&state["bootstrap_servers"])).produce("orders", 5, batch()).unwrap(), 0);
    assert_eq!(get(port(&state["schema_registry_url"]), "/subjects").unwrap().1, "[]");
    assert!(get(port(&state["sqs_url"]), "/").unwrap().1.contains("this port serves only SQS"));
    assert!(text(&state["console_url"]).contains("/console/#key="), "{state}");
    assert!(get(port(&state["console_url"]), "/console/").unwrap().0.contains("200"));
    assert_eq!(text(&state["cluster_id"]).len(), 22);
    assert_eq!(entries(&temp), [Path::new(text(&state["directory"]))]);

    session.signal(Signal::TERM);
    assert_eq!((session.exit_code(), session.line()), (Some(0), String::new()));
    let log = std::io::read_to_string(session.process.stderr.take().unwrap()).unwrap();
    assert!(!log.contains("temporary") && !log.contains("INFO"), "{log}");
    assert_nothing_remains(&temp);
}

#[test]
fn twenty_simultaneous_starts_do_not_collide() {
    let temp = tempdir().unwrap();
    let start = |_| Session::start(&mut dev(&temp, &["--stdin", "--topic", "orders"]));
    let mut sessions: Vec<Session> = (0..20).map(start).collect();
    let states: Vec<Value> = sessions.iter_mut().map(Session::state).collect();
    for state in &states {
        assert_eq!(
            Wire::connect(text(&state["bootstrap_servers"])).produce("orders", 0, batch()).unwrap(),
            0
        );
    }
    let ports = |state: &Value| {
        ["bootstrap_servers", "schema_registry_url", "sqs_url", "console_url"].map(|it| port(&state[it]))
    };
    assert_eq!(states.iter().flat_map(ports).collect::<BTreeSet<_>>().len(), 80);
    assert_eq!(entries(&temp).len(), 20);
    for session in &mut sessions {
        drop(session.process.stdin.take());
        assert_eq!(session.exit_code(), Some(0));
    }
    assert_nothing_remains(&temp);
}

#[test]
fn nothing_remains_after_the_parent_is_killed() {
    let stubborn_grandchild = r#"-- sh -c '(trap "" TERM; echo started; exec sleep 1000); true'"#;
    for arguments in ["--nodes 3", "-- sh -c 'echo started; exec sleep 1000'", stubborn_grandchild] {
        let temp = tempdir().unwrap();
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("\"$0\" dev {arguments} & wait")]).arg(this_build());
        let mut parent = Session::start(shell.env("TMPDIR", temp.path()));
        assert_ne!(parent.line(), "");
        wait_until("all processes run", || processes(&temp) >= 4);
        parent.signal(Signal::KILL);
        wait_until("all processes end", || processes(&temp) == 0);
        assert_nothing_remains(&temp);
    }
}

#[test]
fn nothing_starts_if_the_parent_has_exited_already() {
    let temp = tempdir().unwrap();
    let script = r#"exec 3<&0; (read -r _ <&3; exec "$0" dev --stdin 2>&1) &"#;
    let mut shell = Command::new("setsid");
    shell.args(["--wait", "sh", "-c", script]).arg(this_build());
    let mut parent = Session::start(shell.env("TMPDIR", temp.path()));
    assert_eq!(parent.exit_code(), Some(0));
    drop(parent.process.stdin.take());
    let said = parent.line();
    assert!(said.contains("the parent process has exited"), "{said}");
    wait_until("all processes end", || processes(&temp) == 0);
    assert_nothing_remains(&temp);
}

#[test]
fn the_children_of_an_interrupted_command_end_with_it() {
    let temp = tempdir().unwrap();
    let script = "(echo started; exec sleep 1000); true";
    let mut session = Session::start(&mut dev(&temp, &["--", "sh", "-c", script]));
    assert_eq!(session.line(), "started\n");
    session.signal(Signal::TERM);
    assert_eq!(session.exit_code(), Some(143));
    assert_nothing_remains(&temp);
}

#[test]
fn a_comma_in_tmpdir_is_refused_and_an_empty_one_is_ignored() {
    let temp = tempdir().unwrap();
    let odd = temp.path().join("a,b");
    fs::create_dir(&odd).unwrap();
    let said = run(dev(&temp, &["--", "true"]).env("TMPDIR", &odd).current_dir(&temp), b"").failed();
    assert!(said.contains("has a comma"), "{said}");
    run(dev(&temp, &["--", "true"]).env("TMPDIR", "").current_dir(&temp), b"").ok();
    assert_eq!(entries(&temp), [odd]);
}

#[test]
fn a_consumer_in_a_group_outlasts_its_coordinator() {
    let temp = tempdir().unwrap();
    let mut cluster = Session::start(&mut dev(&temp, &["--nodes", "3", "--stdin", "--topic", "orders"]));
    let state = cluster.state();
    let drave = |words: &str| {
        let mut command = Command::new(this_build());
        command.args(words.split(' ')).args(["--bootstrap", text(&state["bootstrap_servers"])]);
        command
    };
    let mut consumer = Session::start(&mut drave("consume orders --group billing --from start"));
    let is_committed = |offset: i64| {
        let rows = run(&mut drave("group show billing --output json"), b"").out;
        rows.lines().any(|row| serde_json::from_str::<Value>(row).unwrap()["offset"] == offset)
    };
    run(&mut drave("produce orders"), b"one\n").ok();
    assert_eq!(consumer.line(), "one\n");
    let offsets = run(&mut drave("topic show __consumer_offsets --output json"), b"").ok();
    let leader = |row: &str| serde_json::from_str::<Value>(row).unwrap()["leader"].as_i64();
    cluster.ask(&format!("kill {}", offsets.lines().find_map(leader).unwrap()));
    run(&mut drave("produce orders"), b"two\n").ok();
    assert_eq!(consumer.line(), "two\n");
    wait_until("the new coordinator has the offset", || is_committed(2));
    assert!(consumer.process.try_wait().unwrap().is_none());
}

#[test]
fn the_next_start_removes_only_the_directory_of_a_killed_supervisor() {
    let (temp, elsewhere) = (tempdir().unwrap(), tempdir().unwrap());
    let mut killed = Session::start(&mut dev(&temp, &["--", "sh", "-c", "echo started; exec sleep 1000"]));
    assert_eq!(killed.line(), "started\n");
    wait_until("the supervisor, the node and the command run", || processes(&temp) == 3);
    killed.signal(Signal::KILL);
    wait_until("all processes end", || processes(&temp) == 0);
    assert_eq!(entries(&temp).len(), 1);

    let (notes, link) =
        (temp.path().join("drave-dev-notes"), temp.path().join(format!("drave-dev-{:032}", 0)));
    fs::create_dir(&notes).unwrap();
    std::os::unix::fs::symlink(elsewhere.path(), &link).unwrap();
    let mut running = Session::start(&mut dev(&temp, &[]));
    let in_use = PathBuf::from(text(&running.state()["directory"]));
    run(&mut dev(&temp, &["--", "true"]), b"").ok();
    assert_eq!(BTreeSet::from_iter(entries(&temp)), [notes, link, in_use].into());
}

#[test]
fn a_command_gets_the_addresses_and_the_standard_streams() {
    let temp = tempdir().unwrap();
    let script = r#"set -e
        test "$DRAVE_BOOTSTRAP" = "$KAFKA_BOOTSTRAP_SERVERS"
        test "${SCHEMA_REGISTRY_URL%:*}" = http://127.0.0.1
        test "${DRAVE_SQS_URL%:*}" = http://127.0.0.1
        "$0" produce orders >&2
        "$0" consume orders --from start --exit
        exit 7"#;
    let mut command = dev(&temp, &["--topic", "orders", "--", "sh", "-c", script]);
    let output = run(command.arg(this_build()).env("DRAVE_CONTEXT", "production"), b"hello\n");
    assert_eq!((output.status.code(), output.out.as_str()), (Some(7), "hello\n"), "{output}");
    assert_nothing_remains(&temp);
}

#[test]
fn a_command_gets_signals_and_keeps_its_cluster_until_it_exits() {
    let script = r#"trap '"$0" topic show orders >/dev/null && exit 9' HUP INT TERM
        echo started
        while :; do sleep 0.05; done"#;
    for signal in [Signal::HUP, Signal::INT, Signal::TERM] {
        let temp = tempdir().unwrap();
        let mut command = dev(&temp, &["--topic", "orders", "--", "sh", "-c", script]);
        let mut session = Session::start(reset_signals(command.arg(this_build())));
        assert_eq!(session.line(), "started\n");
        session.signal(signal);
        assert_eq!(session.exit_code(), Some(9), "{signal:?}");
        assert_nothing_remains(&temp);
    }
}

#[test]
fn failures_have_an_exit_code_and_print_nothing_to_stdout() {
    let temp = tempdir().unwrap();
    for (args, code, message) in [
        (&["--nodes", "0"][..], 2, "--nodes"),
        (&["--topic", "orders:0"], 2, "at least 1 partition"),
        (&["--override", "num.partitions"], 2, "key=value"),
        (&["--override", "num.partitions=many"], 2, "num.partitions"),
        (&["--override", "log.dirs=kept"], 2, "cannot override log.dirs"),
        (&["--stdin", "--", "true"], 2, "--stdin"),
        (&["--nodes", "3", "--topic", "a/b", "--", "echo", "ran"], 1, "cannot create topic a/b"),
        (&["--", "/missing"], 127, "cannot run /missing"),
        (&["--", "/"], 126, "cannot run /"),
        (&["--", "sh", "-c", "kill -9 $$"], 137, ""),
    ] {
        let output = run(&mut dev(&temp, args), b"");
        assert_eq!((output.status.code(), output.out.as_str()), (Some(code), ""), "{output}");
        assert!(output.err.contains(message), "{output}");
        assert_nothing_remains(&temp);
    }
}

#[test]
#[ignore = "needs strace"]
fn no_file_is_synced() {
    let temp = tempdir().unwrap();
    let mut strace = Command::new("strace");
    // With -D, the exit status is that of `drave dev`. strace itself can fail when a stopped node is killed.
    strace.args(["-D", "-f", "--seccomp-bpf", "-e", "trace=fsync,fdatasync,syncfs,listen"]).arg(this_build());
    let output = run(strace.args(["dev", "--topic", "orders", "--", "true"]).env("TMPDIR", temp.path()), b"");
    assert!(output.status.success() && output.err.contains("listen("), "{output}");
    assert!(!output.err.contains("sync(") && !output.err.contains("syncfs("), "{output}");
}

#[test]
fn the_exit_of_the_last_node_is_a_failure() {
    let temp = tempdir().unwrap();
    let mut session = Session::start(&mut dev(&temp, &[]));
    let node = session.state()["nodes"][0]["pid"].as_i64().unwrap();
    kill_process(Pid::from_raw(node as i32).unwrap(), Signal::KILL).unwrap();
    assert_eq!(session.exit_code(), Some(1));
    assert_nothing_remains(&temp);
}

#[test]
fn nodes_restart_with_their_addresses_and_records() {
    let temp = tempdir().unwrap();
    let mut session = Session::start(&mut dev(&temp, &["--nodes", "3", "--stdin", "--topic", "orders"]));
    let first = session.state();
    let addresses: Vec<&str> = text(&first["bootstrap_servers"]).split(',').collect();
    let produce = |address: &&str| Wire::reach(address).ok()?.produce("orders", 0, batch()).ok();
    assert_eq!(addresses.iter().find_map(produce), Some(0));

    for wrong in ["kill", "kill 0", "kill 1 4", "pause 1", ""] {
        assert!(text(&session.ask(wrong)["error"]).contains("from 1 to 3"), "{wrong}");
    }
    let state = session.ask("stop 1");
    assert!(state["nodes"][0]["pid"].is_null() && TcpStream::connect(addresses[0]).is_err(), "{state}");
    assert_eq!(state["schema_registry_url"], first["nodes"][1]["schema_registry_url"]);
    assert_eq!(state["sqs_url"], first["nodes"][1]["sqs_url"]);
    assert!(session.ask("kill 1 2 3")["console_url"].is_null());

    let state = session.ask("start 1 2 3");
    for same in ["bootstrap_servers", "schema_registry_url", "sqs_url", "cluster_id"] {
        assert_eq!(state[same], first[same], "{state}");
    }
    wait_until("the record is back", || {
        addresses.iter().any(|it| Wire::connect(it).end("orders") == Some(1))
    });
}
