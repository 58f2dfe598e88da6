//! Gives `drave --version` the commit of a release build.

use std::env::var;
use std::path::Path;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-env-changed=DRAVE_COMMIT");
    let mut version = var("CARGO_PKG_VERSION").expect("cargo sets it");
    // A debug build has no commit: each new one would compile the program again.
    let commit = var("DRAVE_COMMIT").ok().or_else(|| is_release().then(head).flatten());
    if let Some(commit) = commit.filter(|commit| !commit.is_empty()) {
        version.push_str(&format!(" ({commit})"));
    }
    println!("cargo::rustc-env=DRAVE_VERSION={version}");
}

fn is_release() -> bool {
    var("PROFILE").is_ok_and(|profile| profile == "release")
}

/// The short hash of the checked-out commit. `None` for sources without a repository, as in a published crate.
fn head() -> Option<String> {
    // Without it, git would find the repository of a parent folder.
    if !Path::new("../../.git").exists() {
        return None;
    }
    println!("cargo::rerun-if-changed=../../.git/logs/HEAD");
    let output = Command::new("git").args(["rev-parse", "--short=10", "HEAD"]).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
