//! `cargo install` from a clone, without a network.

use crate::support::broker::Broker;
use crate::support::port::Port;
use crate::support::process::{run, run_long};
use crate::support::wire::{Wire, batch};
use std::path::Path;
use std::process::Command;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

#[test]
#[ignore = "nightly, needs git"]
fn the_installed_server_stores_records_outside_of_the_clone() {
    let folder = tempfile::tempdir().unwrap();
    let clone = folder.path().join("clone");
    run(Command::new("git").args(["clone", "--quiet", ROOT]).arg(&clone), b"").ok();
    let mut install = Command::new("cargo");
    install.args(["install", "--quiet", "--offline", "--locked", "--debug", "--path"]);
    install.arg(&clone).arg("--root").arg(folder.path());
    // Shares compiled dependencies with the other tests.
    install.env("CARGO_TARGET_DIR", Path::new(ROOT).join("target")).current_dir("/");
    run_long(&mut install, b"").ok();
    std::fs::remove_dir_all(clone).unwrap();

    let port = Port::reserve();
    let listeners = format!("listeners=PLAINTEXT://127.0.0.1:{}", port.number());
    let mut broker = Broker::prepare(port, vec![listeners]);
    broker.install(&folder.path().join("bin/drave"));
    broker.begin();
    broker.await_ready();
    let mut wire = Wire::connect(&broker.address());
    let topic = wire.create_topic("installed", 1);
    assert_eq!(wire.produce("installed", 0, batch()).unwrap(), 0);
    assert!(!wire.fetch(topic, 0, 0).unwrap().is_empty());
}
