//! Compares the public Rust items with those of the releases. CONTRIBUTING.md has the rules and the limits.

mod declarations;
mod items;
mod list;
mod macros;
mod names;
mod tests;

use crate::report;
use crate::source::root;
use items::{PublicItems, Row};
use names::Workspace;
use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

/// The commits of the releases, from 0.1.0.
const RELEASES: &[&str] = &["b68020b", "cff76da", "4aed864", "7dbf9c8", "7fb1088", "4d6c07a", "700715d"];

#[test]
fn released_items_keep_their_paths_and_signatures() {
    if std::env::var_os("DRAVE_BLESS").is_some() {
        let rows = RELEASES.iter().flat_map(|commit| rows_of(commit)).collect();
        fs::write(root().join(list::ITEMS), list::print(&rows)).unwrap();
    }
    let read = |path: &str| fs::read_to_string(root().join(path)).ok();
    let present = PublicItems::of(&Workspace::read(&read));
    report(list::faults(&present, &read(list::ITEMS).unwrap(), &read(list::EXCEPTIONS).unwrap()));
}

fn rows_of(commit: &str) -> BTreeSet<Row> {
    let read = |path: &str| {
        let mut git = Command::new("git");
        let output = git.args(["show", &format!("{commit}:{path}")]).current_dir(root()).output().unwrap();
        output.status.success().then(|| String::from_utf8(output.stdout).unwrap())
    };
    assert!(read("Cargo.toml").is_some(), "Git cannot read the commit {commit}: fetch the whole history");
    PublicItems::of(&Workspace::read(&read)).rows()
}
