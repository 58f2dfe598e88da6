//! The files that list the released items and the exceptions.

use super::items::{PublicItems, Row};
use std::collections::BTreeSet;

pub const ITEMS: &str = "tests/data/released-items.txt";
pub const EXCEPTIONS: &str = "tests/data/released-exceptions.txt";

/// A path begins a line. Tabs precede its declarations, of which the implemented traits share that line.
pub fn print(rows: &BTreeSet<Row>) -> String {
    let mut text =
        "# The public Rust items of all releases. CONTRIBUTING.md has the command that writes this file."
            .to_owned();
    for rows in Vec::from_iter(rows).chunk_by(|a, b| a.0 == b.0) {
        let members = rows.iter().map(|(_, text)| text).filter(|text| !text.is_empty());
        let (traits, others): (Vec<_>, Vec<_>) =
            members.partition(|text| text.strip_prefix("impl ").is_some_and(|name| !name.contains(' ')));
        text.extend(["\n", &rows[0].0]);
        text.extend(traits.into_iter().flat_map(|text| ["\t", text]));
        text.extend(others.into_iter().flat_map(|text| ["\n\t", text]));
    }
    text + "\n"
}

pub fn parse(text: &str) -> BTreeSet<Row> {
    let (mut path, mut rows) = ("", BTreeSet::new());
    for line in lines(text) {
        let mut cells = line.split('\t');
        path = cells.next().filter(|first| !first.is_empty()).unwrap_or(path);
        rows.extend(cells.chain([""]).map(|text| (path.to_owned(), text.to_owned())));
    }
    rows
}

fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'))
}

/// An exception is a line with a path, and with a tab and a declaration unless the path itself is gone.
pub fn faults(present: &PublicItems, released: &str, exceptions: &str) -> Vec<String> {
    let mut exceptions = BTreeSet::from_iter(lines(exceptions));
    let mut faults = vec![];
    for ((path, old), namesakes) in present.differences(&parse(released)) {
        let row = [path, old].join("\t");
        if !exceptions.remove(row.trim_end()) {
            faults.push(match namesakes[..] {
                [] => format!("missing: {row}"),
                _ => format!("changed: {row}\n    now: {}", namesakes.join(" or ")),
            });
        }
    }
    if !faults.is_empty() {
        faults.push(
            "Released items must keep their paths and signatures. Export a moved or renamed item with `pub use`. \
             Give a new signature a new name, and let the old one forward to it in the package's released.rs. \
             If a type under `_::` was only renamed, add it to RENAMED in tests/tidy/released/items.rs."
                .to_owned(),
        );
    }
    faults.extend(
        exceptions.iter().map(|row| format!("remove the needless exception from {EXCEPTIONS}: {row}")),
    );
    faults
}
