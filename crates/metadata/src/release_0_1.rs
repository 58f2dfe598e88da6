//! The changes as 0.1.0 reads them. While `drave.version` is 1, nodes of that release may be in the
//! cluster, so that no other change may be written. This file never changes.

use super::change::Change;
use common::types::Uuid;
use serde::Deserialize;
use serde::de::DeserializeOwned;

type Broker = i32;
type Directory = Uuid;
type Replica = (Broker, Directory);
type Listener = (String, String, u16, i16);
type Feature = (String, i16, i16);
/// Without failed directories.
type Registration =
    (Broker, Uuid, i64, Vec<Listener>, Option<String>, Vec<Directory>, Vec<Feature>, bool, bool, String);
/// Replicas, ISR, ELR, leader, last known leader, and the epochs of leader and partition.
type Partition = (i32, Vec<Replica>, Vec<Broker>, Vec<Broker>, Option<Broker>, Option<Broker>, i32, i32);
/// The replicas that a reassignment adds and removes, and the released ones.
type Moves = (Vec<Broker>, Vec<Broker>, Vec<Replica>);
type Resource = (ResourceKind, String);

#[derive(Deserialize)]
enum ResourceKind {
    Topic,
    Broker,
    Group,
    ClientMetrics,
}

fn is<T: DeserializeOwned>(payload: &[u8]) -> bool {
    postcard::take_from_bytes::<T>(payload).is_ok_and(|(_, rest)| rest.is_empty())
}

fn is_readable(kind: u16, version: u8, payload: &[u8]) -> bool {
    match (kind, version) {
        (1, 1) => is::<String>(payload),
        (2, 1) => is::<Broker>(payload),
        (3, 1) => is::<Registration>(payload),
        (3, 2) => is::<(Registration, Vec<Directory>)>(payload),
        (4, 1) => is::<(Broker, bool, bool)>(payload),
        (5, 1) => is::<Broker>(payload),
        (6, 1) => is::<(Uuid, String)>(payload),
        (7, 1) => is::<(Uuid, Partition)>(payload),
        (7, 2) => is::<(Uuid, Partition, Moves)>(payload),
        (7, 3) => is::<(Uuid, Partition, Moves, Vec<Broker>)>(payload),
        (8, 1) => is::<(Uuid, Vec<Broker>)>(payload),
        (9, 1) => is::<(Uuid, Broker)>(payload),
        (10, 1) => is::<(Resource, String, String)>(payload),
        (11, 1) => is::<(Resource, String)>(payload),
        (12, 1) => is::<i64>(payload),
        (13, 1) => is::<(String, i16)>(payload),
        _ => false,
    }
}

/// Fails if a node of 0.1.0 would stop at one of these changes.
pub(super) fn assert_readable<'a>(changes: impl IntoIterator<Item = &'a Change>) {
    for change in changes {
        let mut bytes = Vec::new();
        change.encode(&mut bytes);
        let kind = u16::from_be_bytes([bytes[0], bytes[1]]);
        assert!(is_readable(kind, bytes[2], &bytes[7..]), "needs a higher drave.version: {change:?}");
    }
}
