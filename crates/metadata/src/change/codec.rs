//! The binary format of changes and entries.
//!
//! ```text
//!  entry:   version u8 | term u64 | predecessor u64 | count u32 | changes …        numbers are big-endian
//!  change:  kind u16 | version u8 | length u32 | payload (postcard)
//! ```
//!
//! Kind and version are explicit, so that a node stops at an unknown one instead of misreading it.

use super::*;
use serde::de::DeserializeOwned;

const ENTRY_VERSION: u8 = 1;

/// Bytes that this release cannot read. A node stops if its log contains them.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("data is truncated")]
    Truncated,
    #[error("unexpected trailing bytes")]
    Excess,
    #[error("entry version {0} is not known to this release")]
    EntryVersion(u8),
    #[error("change kind {kind} version {version} is not known to this release; upgrade this node")]
    UnknownKind { kind: u16, version: u8 },
    #[error("change kind {kind} version {version} is malformed")]
    Payload { kind: u16, version: u8 },
}

/// The table of kinds: number, version, name. Lines are added, never changed.
macro_rules! kinds {
    ($($kind:literal, $version:literal, $name:ident;)*) => {
        impl Change {
            /// The number and newest version of each kind.
            #[cfg(test)]
            pub const KINDS: &[(u16, u8)] = &[$(($kind, $version)),*];

            /// Number and version of the kind, and the payload.
            fn parts(&self) -> ((u16, u8), Vec<u8>) {
                match self {
                    Change::PartitionChanged(payload) if payload.partition.recovery.is_empty() => {
                        short_partition(payload)
                    }
                    Change::BrokerRegistered(payload) if payload.failed.is_empty() => {
                        (BROKER_WHOLE, shortened(payload, NO_FAILURES.len()))
                    }
                    $(Change::$name(payload) => (($kind, $version), to_bytes(payload)),)*
                }
            }

            fn from_parts(kind: u16, version: u8, payload: &[u8]) -> Result<Change, DecodeError> {
                match (kind, version) {
                    PARTITION_AT_REST => {
                        from_bytes(&[payload, &NO_MOVES].concat()).map(Change::PartitionChanged)
                    }
                    PARTITION_MOVING => {
                        from_bytes(&[payload, &NO_BLANKS].concat()).map(Change::PartitionChanged)
                    }
                    PARTITION_WITH_BLANKS => {
                        from_bytes(&[payload, &NO_RECOVERY].concat()).map(Change::PartitionChanged)
                    }
                    BROKER_WHOLE => {
                        from_bytes(&[payload, &NO_FAILURES].concat()).map(Change::BrokerRegistered)
                    }
                    $(($kind, $version) => from_bytes(payload).map(Change::$name),)*
                    _ => return Err(DecodeError::UnknownKind { kind, version }),
                }
                .ok_or(DecodeError::Payload { kind, version })
            }
        }
    };
}

kinds! {
    1,  1, ClusterFormed;
    2,  1, ControllerElected;
    3,  2, BrokerRegistered;
    4,  1, BrokerFencingChanged;
    5,  1, BrokerUnregistered;
    6,  1, TopicCreated;
    7,  4, PartitionChanged;
    8,  1, TopicDeleted;
    9,  1, DeletionConfirmed;
    10, 1, ConfigSet;
    11, 1, ConfigRemoved;
    12, 1, ProducerIdsAllocated;
    13, 1, FeatureLevel;
    14, 1, DraveVersion;
    15, 1, AclAdded;
    16, 1, AclRemoved;
    17, 1, ScramUserSet;
    18, 1, ScramUserRemoved;
    19, 1, ClientQuotaSet;
    20, 1, ClientQuotaRemoved;
    21, 1, DelegationTokenSet;
    22, 1, DelegationTokenRemoved;
    23, 1, DeletionBegun;
    24, 1, TopicRestored;
    25, 1, CommitMissed;
    26, 1, StoreTokenSet;
    27, 1, TopicOriginSet;
    28, 1, BalancerChanged;
    29, 1, MirrorSet;
    30, 1, TopicMirrorSet;
    31, 1, PartitionMirrorSet;
    32, 1, AclActivated;
    33, 1, UncleanElection;
    34, 1, StoreLeaseChanged;
    35, 1, BackupsChanged;
    36, 1, MirrorMemorySet;
    37, 1, DirectoriesCordoned;
    38, 1, LinksFailed;
    39, 1, TopicLoadSet;
    40, 1, BackupsPaused;
    41, 1, RestoreNoted;
    42, 1, TableSet;
    43, 1, TableRemoved;
}

/// Kind and version of a partition for which `is_at_rest` holds. The six lists at the end of version 4 are omitted.
const PARTITION_AT_REST: (u16, u8) = (7, 1);
/// The omitted lists, empty.
const NO_MOVES: [u8; 6] = [0; 6];
/// Kind and version of a partition without blank replicas. The last three lists of version 4 are omitted.
const PARTITION_MOVING: (u16, u8) = (7, 2);
const NO_BLANKS: [u8; 3] = [0; 3];
/// Kind and version of a partition without restored replicas. The last two lists of version 4 are omitted.
const PARTITION_WITH_BLANKS: (u16, u8) = (7, 3);
const NO_RECOVERY: [u8; 2] = [0; 2];
/// Kind and version of a broker without failed directories. The last list of version 2 is omitted.
const BROKER_WHOLE: (u16, u8) = (3, 1);
const NO_FAILURES: [u8; 1] = [0];

/// The oldest encoding that can hold a partition without restored replicas.
fn short_partition(payload: &PartitionChanged) -> ((u16, u8), Vec<u8>) {
    if payload.partition.is_at_rest() {
        (PARTITION_AT_REST, shortened(payload, NO_MOVES.len()))
    } else if payload.partition.blank.is_empty() {
        (PARTITION_MOVING, shortened(payload, NO_BLANKS.len()))
    } else {
        (PARTITION_WITH_BLANKS, shortened(payload, NO_RECOVERY.len()))
    }
}

/// Encodes the payload without its last `empty` bytes, one for each empty list.
fn shortened<T: Serialize>(payload: &T, empty: usize) -> Vec<u8> {
    let mut payload = to_bytes(payload);
    payload.truncate(payload.len() - empty);
    payload
}

impl Change {
    /// Appends this change to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let ((kind, version), payload) = self.parts();
        out.extend(kind.to_be_bytes());
        out.push(version);
        out.extend((payload.len() as u32).to_be_bytes());
        out.extend(payload);
    }

    /// The number of bytes that [`Change::encode`] appends.
    pub(crate) fn encoded_len(&self) -> usize {
        let mut bytes = Vec::new();
        self.encode(&mut bytes);
        bytes.len()
    }

    /// Removes one change from the front of `bytes`.
    pub fn decode(bytes: &mut &[u8]) -> Result<Change, DecodeError> {
        let kind = u16::from_be_bytes(take(bytes)?);
        let [version] = take(bytes)?;
        let length = u32::from_be_bytes(take(bytes)?);
        let (payload, rest) = bytes.split_at_checked(length as usize).ok_or(DecodeError::Truncated)?;
        *bytes = rest;
        Change::from_parts(kind, version, payload)
    }
}

impl MetadataEntry {
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![ENTRY_VERSION];
        out.extend(self.term.to_be_bytes());
        out.extend(self.predecessor.to_be_bytes());
        out.extend((self.changes.len() as u32).to_be_bytes());
        self.changes.iter().for_each(|change| change.encode(&mut out));
        out
    }

    pub fn decode(mut bytes: &[u8]) -> Result<MetadataEntry, DecodeError> {
        let [version] = take(&mut bytes)?;
        if version != ENTRY_VERSION {
            return Err(DecodeError::EntryVersion(version));
        }
        let term = u64::from_be_bytes(take(&mut bytes)?);
        let predecessor = u64::from_be_bytes(take(&mut bytes)?);
        let count = u32::from_be_bytes(take(&mut bytes)?);
        let changes = (0..count).map(|_| Change::decode(&mut bytes)).collect::<Result<_, _>>()?;
        if !bytes.is_empty() {
            return Err(DecodeError::Excess);
        }
        Ok(MetadataEntry { term, predecessor, changes })
    }
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Result<[u8; N], DecodeError> {
    let (head, rest) = bytes.split_first_chunk().ok_or(DecodeError::Truncated)?;
    *bytes = rest;
    Ok(*head)
}

fn to_bytes<T: Serialize>(payload: &T) -> Vec<u8> {
    // Payloads are plain structs of numbers, strings and lists, for which postcard has no error.
    postcard::to_vec(payload).expect("a payload of plain data is encodable")
}

/// `None` if `bytes` are not exactly one payload.
fn from_bytes<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    let (payload, rest) = postcard::take_from_bytes(bytes).ok()?;
    rest.is_empty().then_some(payload)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn confirmed() -> Change {
        Change::DeletionConfirmed(DeletionConfirmed { id: Uuid::from_u128(9), broker: BrokerId(4) })
    }

    fn encoded(change: &Change) -> Vec<u8> {
        let mut bytes = Vec::new();
        change.encode(&mut bytes);
        bytes
    }

    #[test]
    fn the_error_names_an_unknown_kind_or_version() {
        let mut bytes = encoded(&confirmed());
        bytes[2] = 9;
        let unknown = DecodeError::UnknownKind { kind: 9, version: 9 };
        assert_eq!(Change::decode(&mut bytes.as_slice()), Err(unknown.clone()));
        let text = "change kind 9 version 9 is not known to this release; upgrade this node";
        assert_eq!(unknown.to_string(), text);
        bytes[..2].copy_from_slice(&[0x12, 0x34]);
        let unknown = DecodeError::UnknownKind { kind: 0x1234, version: 9 };
        assert_eq!(Change::decode(&mut bytes.as_slice()), Err(unknown));
    }

    #[test]
    fn a_payload_of_wrong_length_is_refused() {
        let bytes = encoded(&confirmed());
        for payload in [&bytes[7..bytes.len() - 1], &[&bytes[7..], &[0]].concat()] {
            let length = (payload.len() as u32).to_be_bytes();
            let wrong = [&bytes[..3], &length, payload].concat();
            let refused = DecodeError::Payload { kind: 9, version: 1 };
            assert_eq!(Change::decode(&mut wrong.as_slice()), Err(refused));
        }
    }

    #[test]
    fn a_truncated_entry_is_refused() {
        let bytes =
            MetadataEntry { term: 1, predecessor: 2, changes: vec![confirmed(), confirmed()] }.encode();
        assert!(MetadataEntry::decode(&bytes).is_ok());
        for len in 0..bytes.len() {
            assert_eq!(MetadataEntry::decode(&bytes[..len]), Err(DecodeError::Truncated), "{len}");
        }
        assert_eq!(MetadataEntry::decode(&[bytes, vec![0]].concat()), Err(DecodeError::Excess));
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]
        #[test]
        fn decoding_never_panics(kind in 0..26u16, version in 0..3u8, payload: Vec<u8>) {
            let length = (payload.len() as u32).to_be_bytes();
            let bytes = [&kind.to_be_bytes()[..], &[version], &length, &payload].concat();
            if let Ok(change) = Change::decode(&mut bytes.as_slice()) {
                prop_assert_eq!(Change::decode(&mut encoded(&change).as_slice()), Ok(change));
            }
            let _ = MetadataEntry::decode(&payload);
        }
    }
}
