//! The partitions in the log directory of a stopped node.

use super::not_copied::NotCopied;
use super::partition_files::PartitionFiles;
use crate::terminal::error::CommandError;
use client::NamedPartition;
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use storage::checkpoint::{OffsetFile, read_deletion_offsets, read_epochs, read_topic_id};
use storage::dirs::{DirKind, PartitionName};
use storage::disk::{Disk, RealDisk};
use storage::log::{ReplayedDir, stored_segments};
use uuid::Uuid;

/// Topics of the cluster itself. Their records have no meaning in another one.
const INTERNAL: &[&str] =
    &["__cluster_metadata", "__consumer_offsets", "__transaction_state", "__share_group_state"];
/// Longer topic names are cut in the names of directories with a suffix.
const NAME_MAX_BYTES: usize = 255;

/// Opens the partitions of these topics, or of all. Adds those that cannot be read to `not_copied`.
pub fn partitions(
    dir: &Path,
    topics: &[String],
    not_copied: &mut NotCopied,
) -> Result<BTreeMap<NamedPartition, PartitionFiles>, CommandError> {
    let starts = OffsetFile::LogStart.read(&RealDisk, dir);
    let starts = starts.map_err(|error| CommandError::Refused(error.to_string()))?;
    let mut by_place: BTreeMap<NamedPartition, Vec<(DirKind, String)>> = BTreeMap::new();
    for entry in RealDisk.list(dir)? {
        let Some((PartitionName { topic, partition }, kind)) = PartitionName::parse(&entry.name) else {
            continue;
        };
        let is_wanted = topics.is_empty() || topics.contains(&topic);
        // The owner has deleted the topic, or the partition has moved to another node. A deleted topic that could still
        // be restored there is imported by its name.
        let is_restorable =
            kind == DirKind::Stray && read_deletion_offsets(&RealDisk, &dir.join(&entry.name)).is_ok();
        let is_deleted = kind == DirKind::Delete || is_restorable && topics.is_empty();
        if entry.is_dir && is_wanted && !is_deleted && !INTERNAL.contains(&topic.as_str()) {
            by_place.entry((topic, partition)).or_default().push((kind, entry.name));
        }
    }
    if by_place.is_empty() {
        return Err(CommandError::NotFound(nothing_found(dir, topics)));
    }
    let topics = topic_ids(dir, &by_place);
    let mut chosen = BTreeMap::new();
    for (place, names) in by_place {
        match choose(names, &place, not_copied) {
            Ok(name) => drop(chosen.insert(place, name)),
            Err(why) => not_copied.add(&place, why),
        }
    }
    leave_out_earlier_topics(dir, &topics, &mut chosen, not_copied);
    let replayed = ReplayedDir::read(Arc::new(RealDisk), dir).unwrap_or_else(|error| {
        let why = format!("the last records may be missing, because the journal cannot be read: {error}");
        chosen.keys().for_each(|place| not_copied.add(place, &why));
        ReplayedDir::unchanged(Arc::new(RealDisk))
    });
    let mut found = BTreeMap::new();
    for (place, name) in chosen {
        let start = starts.get(&PartitionName { topic: place.0.clone(), partition: place.1 });
        let (path, start) = (dir.join(name), start.copied().unwrap_or(0));
        if let Some(Range { start, end }) = missing_front(&path, start) {
            let advice = "if they are in tiered storage, start the node and use drave topic copy";
            not_copied.add(&place, format!("offsets {start} to {} are not on this disk; {advice}", end - 1));
        }
        if replayed.incomplete.contains(&path) {
            not_copied
                .add(&place, "the last records may be missing, because the journal or the log is damaged");
        }
        match PartitionFiles::open(replayed.disk.clone(), &path, start) {
            Ok(files) => drop(found.insert(place, files)),
            Err(why) => not_copied.add(&place, why),
        }
    }
    Ok(found)
}

/// The offsets before the first segment that neither the log start offset nor the epoch history shows as deleted.
fn missing_front(dir: &Path, start: i64) -> Option<Range<i64>> {
    let first: i64 = stored_segments(&RealDisk, dir).ok()?.first()?.file_stem()?.to_str()?.parse().ok()?;
    // The history may begin with the last deleted record.
    let earliest = read_epochs(&RealDisk, dir).ok()?.first()?.start_offset;
    (start < first && earliest < first - 1).then_some(start.max(earliest)..first)
}

/// The name of a partition's directory, with its kind.
type NamedDir = (DirKind, String);
/// By topic name: the ids, and whether one of their directories is in use.
type TopicIds = BTreeMap<String, BTreeMap<Uuid, bool>>;

/// `None` in a directory of an old Kafka.
fn topic_id(dir: &Path, name: &str) -> Option<Uuid> {
    read_topic_id(&RealDisk, &dir.join(name)).ok().flatten()
}

fn topic_ids(dir: &Path, partitions: &BTreeMap<NamedPartition, Vec<NamedDir>>) -> TopicIds {
    let mut topics = TopicIds::new();
    for ((topic, _), dirs) in partitions {
        for (kind, name) in dirs {
            if let Some(id) = topic_id(dir, name) {
                *topics.entry(topic.clone()).or_default().entry(id).or_default() |= *kind == DirKind::Current;
            }
        }
    }
    topics
}

/// Leaves out partitions of a topic that was deleted, if the directory has another topic of that name. Their
/// directories are left if the topic was deleted while the node was down.
fn leave_out_earlier_topics(
    dir: &Path,
    topics: &TopicIds,
    chosen: &mut BTreeMap<NamedPartition, String>,
    not_copied: &mut NotCopied,
) {
    chosen.retain(|place, name| {
        let ids = topics.get(&place.0);
        let (Some(ids), Some(id)) = (ids, topic_id(dir, name)) else { return true };
        let current: Vec<&Uuid> =
            ids.iter().filter(|(_, is_current)| **is_current).map(|(id, _)| id).collect();
        let why = match current[..] {
            _ if ids.len() == 1 => return true,
            [current] if *current == id => return true,
            [_] => of_earlier_topic(name),
            _ => {
                format!(
                    "{name} belongs to one of several topics with this name: keep only one of them in \
                     the directory"
                )
            }
        };
        not_copied.add(place, why);
        false
    });
}

fn of_earlier_topic(names: &str) -> String {
    format!(
        "{names} belongs to an earlier topic with this name: move it to another directory and import \
         that directory"
    )
}

/// The directory with the records of a partition. Without its metadata, Kafka renames the directories of all
/// partitions to `-stray`. The error says why none can be taken.
fn choose(
    names: Vec<NamedDir>,
    place: &NamedPartition,
    not_copied: &mut NotCopied,
) -> Result<String, String> {
    let of_kind =
        |wanted| names.iter().filter(move |(kind, _)| *kind == wanted).map(|(_, name)| name.as_str());
    let stray: Vec<&str> = of_kind(DirKind::Stray).collect();
    if let Some(current) = of_kind(DirKind::Current).next() {
        if !stray.is_empty() {
            not_copied.add(place, of_earlier_topic(&stray.join(", ")));
        }
        return Ok(current.to_owned());
    }
    match stray[..] {
        [name] if name.len() < NAME_MAX_BYTES => Ok(name.to_owned()),
        [name] => {
            Err(format!("the topic name in {name} is truncated: rename the directory to TOPIC-{}", place.1))
        }
        [] => {
            Err("the partition's move to this directory did not finish: import its original log directory"
                .into())
        }
        _ => Err(format!(
            "{} belong to different topics: keep only one of them in the directory",
            stray.join(", ")
        )),
    }
}

/// The reason why a folder has nothing to import.
fn nothing_found(dir: &Path, topics: &[String]) -> String {
    let shown = dir.display();
    let name = dir.canonicalize().ok().and_then(|dir| Some(dir.file_name()?.to_str()?.to_owned()));
    if let Some((partition, _)) = name.as_deref().and_then(PartitionName::parse)
        && has_entry(dir, |name, is_dir| !is_dir && name.ends_with(".log"))
    {
        let topic = partition.topic;
        return format!("{shown} is a single partition: import its parent directory with --topic {topic}");
    }
    let has_partitions = |dir: &Path| {
        has_entry(dir, |name, is_dir| {
            is_dir && PartitionName::parse(name).is_some_and(|(_, kind)| kind != DirKind::Delete)
        })
    };
    if has_partitions(dir) {
        return match topics {
            [] => format!("{shown} contains only deleted or internal topics"),
            _ => format!("{shown} contains no partition of {}", topics.join(", ")),
        };
    }
    let entries = RealDisk.list(dir).unwrap_or_default().into_iter().filter(|entry| entry.is_dir);
    let below = entries.map(|entry| dir.join(entry.name)).find(|below| has_partitions(below));
    match below {
        Some(below) => format!("{shown} is not a log directory: import {} instead", below.display()),
        None => format!(
            "{shown} contains no partitions: import a log directory (log.dirs), which has subdirectories \
             such as orders-0"
        ),
    }
}

fn has_entry(dir: &Path, is_wanted: impl Fn(&str, bool) -> bool) -> bool {
    RealDisk.list(dir).unwrap_or_default().iter().any(|entry| is_wanted(&entry.name, entry.is_dir))
}

#[cfg(test)]
mod tests {
    use super::*;
    use storage::checkpoint::{write_deletion_offsets, write_topic_id};
    use storage::testing::CrashedDir;

    /// The directories that are taken, of those with these names and topic ids.
    fn taken(dirs: &[(&str, u128)]) -> (Vec<NamedPartition>, Option<String>) {
        let folder = tempfile::tempdir().unwrap();
        for (name, id) in dirs {
            let dir = folder.path().join(name);
            std::fs::create_dir(&dir).unwrap();
            write_topic_id(&RealDisk, &dir, Uuid::from_u128(*id)).unwrap();
        }
        let mut not_copied = NotCopied::default();
        let found = partitions(folder.path(), &[], &mut not_copied).unwrap();
        (found.into_keys().collect(), not_copied.message())
    }

    #[test]
    fn records_that_are_only_in_the_journal_are_imported() {
        let folder = tempfile::tempdir().unwrap();
        let crashed = CrashedDir::create(folder.path());
        let import = || {
            let mut not_copied = NotCopied::default();
            let (_, files) = partitions(folder.path(), &[], &mut not_copied).unwrap().pop_first().unwrap();
            let mut batches = files.batches();
            let found = std::iter::from_fn(|| files.next_committed(&mut batches, 0).unwrap());
            (Vec::from_iter(found.map(|batch| batch.header.base_offset)), not_copied.message())
        };
        assert_eq!(import(), (vec![0, 1, 2, 3], None));
        crashed.damage_journal();
        let (offsets, message) = import();
        assert_eq!(offsets, [0, 1]);
        assert!(message.unwrap().contains("orders-0 (the last records may be missing"));
    }

    #[test]
    fn a_deleted_topic_is_imported_only_by_its_name() {
        let folder = tempfile::tempdir().unwrap();
        let deleted = folder.path().join("orders-0.0123456789abcdef0123456789abcdef-stray");
        for dir in [&deleted, &folder.path().join("prices-0")] {
            std::fs::create_dir(dir).unwrap();
        }
        write_deletion_offsets(&RealDisk, &deleted, [0; 4]).unwrap();
        let found = |topics: &[String]| {
            let found = partitions(folder.path(), topics, &mut NotCopied::default()).unwrap();
            found.into_keys().map(|(topic, _)| topic).collect::<Vec<_>>()
        };
        assert_eq!(found(&[]), ["prices"]);
        assert_eq!(found(&["orders".into()]), ["orders"]);
    }

    #[test]
    fn topics_that_had_the_same_name_are_not_mixed() {
        let orders = |partition| ("orders".to_owned(), partition);
        let [stray0, stray1] =
            [0, 1].map(|partition| format!("orders-{partition}.0123456789abcdef0123456789abcdef-stray"));
        assert_eq!(taken(&[("orders-0", 1), (&stray1, 1)]), (vec![orders(0), orders(1)], None));
        let (found, message) = taken(&[("orders-0", 1), (&stray1, 2)]);
        assert_eq!(found, [orders(0)]);
        assert!(message.unwrap().contains("belongs to an earlier topic"));
        let other = stray0.replace("0123", "4567");
        assert_eq!(taken(&[(&stray0, 1), (&other, 2), (&stray1, 1)]).0, []);
        let (found, message) = taken(&[(&stray0, 1), (&stray1, 2)]);
        assert_eq!(found, []);
        assert!(message.unwrap().contains("belongs to one of several topics with this name"));
    }
}
