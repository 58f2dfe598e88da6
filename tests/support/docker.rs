//! Containers from images of this build.

use super::process::{run, run_long};
use std::process::Command;

/// Runs a program that must succeed, and returns its output.
#[track_caller]
pub fn ok(program: &str, args: &[&str]) -> String {
    run_long(Command::new(program).args(args), b"").ok().trim().to_owned()
}

/// The command that runs Compose.
pub fn compose_command() -> &'static [&'static str] {
    let works = |command: &[&str]| {
        let out = Command::new(command[0]).args(&command[1..]).output();
        out.is_ok_and(|out| out.status.success())
    };
    require_engine();
    let known: [&[&str]; 2] = [&["docker", "compose"], &["docker-compose"]];
    let found = known.into_iter().find(|command| works(&[command, &["version"][..]].concat()));
    found.expect("this test needs Docker with `docker compose` or `docker-compose`")
}

/// Fails the test unless a Docker engine runs.
pub fn require_engine() {
    let info = run(Command::new("docker").arg("info"), b"");
    assert!(info.status.success(), "this test needs a running Docker engine: {info}");
}

/// Makes the images `name` and `name:latest-static` from this build.
pub fn make_images(name: &str) {
    require_engine();
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/packaging/images.sh");
    ok("bash", &[script, env!("CARGO_BIN_EXE_drave"), name]);
}
