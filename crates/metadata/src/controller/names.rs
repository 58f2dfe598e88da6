//! Rules for the names of topics.

use super::{SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC};
use crate::features;
use crate::image::{MetadataImage, TopicsImage};

/// The maximum length of a name. The directory name, with a dash and the partition number, must fit into 255 bytes.
const MAX_LENGTH: usize = 249;

/// The characters that metric names do not distinguish.
const SEPARATORS: [char; 2] = ['.', '_'];

/// The topic with the metadata of Kafka. Drave's metadata is not a topic, and at the next start a directory of that
/// name would identify a Kafka node.
const KAFKA_METADATA: &str = "__cluster_metadata";

/// Whether the name is valid, but reserved for an internal topic.
pub fn is_reserved(name: &str, image: &MetadataImage) -> bool {
    match name {
        KAFKA_METADATA => true,
        TRANSACTIONS_TOPIC => !features::has_transactions(image),
        SHARE_STATE_TOPIC => !features::has_share_groups(image),
        _ => false,
    }
}

/// The reason why the name is invalid. `None` if it is valid.
pub fn topic_name_error(name: &str) -> Option<String> {
    let legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    match name {
        "" => Some("A topic name cannot be empty.".into()),
        "." | ".." => Some(format!("Topic name '{name}' is invalid.")),
        _ if name.len() > MAX_LENGTH => Some(format!(
            "A topic name is limited to {MAX_LENGTH} characters, but this one has {}.",
            name.chars().count()
        )),
        _ if !name.chars().all(legal) => Some(format!(
            "Topic name '{name}' is invalid: only ASCII letters, digits, '.', '_' and '-' are allowed."
        )),
        _ => None,
    }
}

/// An existing topic whose name differs from `name` only in the use of '.' and '_'.
pub(super) fn collision(name: &str, topics: &TopicsImage) -> Option<String> {
    let has_topic =
        |start: &String| topics.from_name(start).next().is_some_and(|topic| topic.name.starts_with(start));
    // The variants of the beginning of the name that topics have. To compare all topics would take too long for a
    // request that creates many.
    let mut variants = vec![String::new()];
    for part in name.split_inclusive(SEPARATORS) {
        let longer = variants.iter().flat_map(|start| match part.strip_suffix(SEPARATORS) {
            Some(text) => SEPARATORS.map(|separator| format!("{start}{text}{separator}")).to_vec(),
            None => vec![format!("{start}{part}")],
        });
        variants = longer.filter(has_topic).collect();
    }
    variants.into_iter().find(|other| other != name && topics.by_name(other).is_some())
}
