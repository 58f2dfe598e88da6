//! Feature levels.

use crate::terminal::output::Table;
use client::ClusterFeature;

pub fn table(features: Vec<ClusterFeature>) -> Table {
    let mut table = Table::new(&["feature", "level", "lowest", "highest"]);
    for feature in features {
        table.push([feature.name.into(), feature.level.into(), feature.min.into(), feature.max.into()]);
    }
    table
}

/// Whether these are the features of a Drave cluster.
pub fn is_drave(features: &[ClusterFeature]) -> bool {
    features.iter().any(|feature| feature.name == "drave.version")
}
