//! The scripts in docs/ that run a cluster on this machine.

use crate::support::broker::{program_dir, this_build};
use crate::support::port::Port;
use crate::support::process::{Running, run, wait_until};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

const NODES: [u16; 3] = [1, 2, 3];
/// From the ports for clients to those of the controllers.
const CONTROLLERS: u16 = 10_000;
/// From the ports for clients to those of the consoles.
const HTTP: u16 = 312;

#[test]
fn scripts_start_and_stop_three_nodes() {
    let folder = program_dir();
    fs::create_dir(folder.path().join("docs")).unwrap();
    for script in ["docs/node.sh", "docs/three-nodes.sh"] {
        fs::copy(Path::new(env!("CARGO_MANIFEST_DIR")).join(script), folder.path().join(script)).unwrap();
    }
    symlink(this_build(), folder.path().join("drave")).unwrap();
    let ports =
        Port::reserve_at(&[0, 1, 2, HTTP, HTTP + 1, HTTP + 2, CONTROLLERS, CONTROLLERS + 1, CONTROLLERS + 2]);
    let script = |line: &str| {
        let mut command = Command::new("sh");
        command.args(["-c", line]).current_dir(&folder);
        command.env("PORT", ports[0].number().to_string());
        command
    };
    let start = |line: &str, nodes: &[u16]| {
        let said = folder.path().join(format!("said-by-{}", nodes.len()));
        let with_http = format!("exec env -u KAFKA_DRAVE_HTTP_LISTENERS {line}");
        let mut running = Running::start(&mut script(&with_http), &said);
        wait_until("the nodes serve", || {
            assert!(!running.ended(), "{line} ended");
            nodes.iter().all(|node| running.said().contains(&format!("node {node} serves")))
        });
        running
    };
    let mut cluster = start("docs/three-nodes.sh", &NODES);
    let has_link = |node: &u16| cluster.said().contains(&format!("node {node} console: http://localhost:"));
    wait_until("each node has a console", || NODES.iter().all(has_link));
    assert_eq!(run(&mut script("docs/node.sh 2"), b"").failed(), "node 2 is already running\n");
    run(&mut script("docs/node.sh 2 stop"), b"").ok();
    assert_eq!(run(&mut script("docs/node.sh 2 stop"), b"").failed(), "node 2 is not running\n");
    let mut restarted = start("docs/node.sh 2", &[2]);
    restarted.interrupt();
    cluster.interrupt();
    for node in NODES {
        let log = fs::read_to_string(folder.path().join(format!("three-nodes/node{node}.log"))).unwrap();
        assert!(log.ends_with("stopped\n"), "node {node}: {log}");
    }
}
