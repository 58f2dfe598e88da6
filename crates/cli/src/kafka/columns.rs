//! Tables as Kafka's tools print them: scripts cut the columns at the spaces.

use client::NamedPartition;
use std::collections::BTreeMap;
use std::fmt;

/// A dash stands for an absent value.
pub(crate) fn or_none(value: Option<impl ToString>) -> String {
    value.map_or("-".to_owned(), |value| value.to_string())
}

/// `orders:0,1;clicks:3`
pub(crate) fn partition_list(partitions: &[NamedPartition]) -> String {
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for (topic, partition) in partitions {
        topics.entry(topic).or_default().push(*partition);
    }
    let topic = |(topic, mut partitions): (&str, Vec<i32>)| {
        partitions.sort();
        format!("{topic}:{}", partitions.iter().map(i32::to_string).collect::<Vec<_>>().join(","))
    };
    topics.into_iter().map(topic).collect::<Vec<_>>().join(";")
}

/// Columns side by side. Each is at least as wide as its cells.
#[derive(Debug, Default)]
pub(crate) struct Columns {
    rows: usize,
    columns: Vec<Vec<String>>,
}

impl Columns {
    /// Adds a column. Its cells end with spaces up to `width`.
    pub fn add(&mut self, title: &str, width: usize, cells: impl Iterator<Item = String>) {
        let mut cells: Vec<String> = [title.to_owned()].into_iter().chain(cells).collect();
        let width = if width == 0 { 0 } else { cells.iter().map(String::len).max().unwrap_or(0).max(width) };
        cells.iter_mut().for_each(|cell| *cell = format!("{cell:width$}"));
        self.rows = cells.len();
        self.columns.push(cells);
    }

    /// Whether there are no columns.
    pub fn is_empty(&self) -> bool {
        self.columns.is_empty()
    }
}

impl fmt::Display for Columns {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let row = |at: usize| self.columns.iter().map(|cells| &*cells[at]).collect::<Vec<_>>().join(" ");
        f.write_str(&(0..self.rows).map(row).collect::<Vec<_>>().join("\n"))
    }
}
