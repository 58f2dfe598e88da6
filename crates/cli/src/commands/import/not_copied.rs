//! The records that an import leaves out, for its last line.

use client::NamedPartition;
use std::collections::{BTreeMap, BTreeSet};

/// Partitions by the reason why some of their records are not in the cluster.
#[derive(Debug, Default)]
pub(crate) struct NotCopied(BTreeMap<String, BTreeSet<NamedPartition>>);

impl NotCopied {
    pub fn add(&mut self, place: &NamedPartition, why: impl ToString) {
        self.0.entry(why.to_string()).or_default().insert(place.clone());
    }

    /// `None` if all records are in the cluster.
    pub fn message(&self) -> Option<String> {
        let name = |(topic, index): &NamedPartition| format!("{topic}-{index}");
        let reason = |(why, places): (&String, &BTreeSet<NamedPartition>)| {
            format!("{} ({why})", places.iter().map(name).collect::<Vec<_>>().join(", "))
        };
        let reasons: Vec<String> = self.0.iter().map(reason).collect();
        (!reasons.is_empty()).then(|| format!("not everything was copied: {}", reasons.join("; ")))
    }
}
