//! The messages that consumers of the classic protocol exchange through the coordinator: subscriptions and assignments.
//!
//! Each begins with its version. Fields of later versions follow those of earlier ones.

use crate::codec::{SchemaReader, SchemaWrite};
use bytes::{BufMut, Bytes, BytesMut};
use std::collections::BTreeSet;

/// The protocol type of consumers.
pub const CONSUMER: &str = "consumer";

/// First version of a subscription with the partitions that the member reads.
const OWNED_SINCE: i16 = 1;
/// First version of a subscription with the generation of these partitions.
const GENERATION_SINCE: i16 = 2;
/// First version of a subscription with the rack.
const RACK_SINCE: i16 = 3;

/// Partition numbers by topic name.
pub type NamedPartitions = Vec<(String, Vec<i32>)>;

/// ConsumerProtocolSubscription.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct ConsumerSubscription {
    pub version: i16,
    pub topics: BTreeSet<String>,
    pub owned: NamedPartitions,
    pub rack: Option<String>,
}

/// The topics of a subscription of any version. `None` if `metadata` is something else.
pub fn topics(metadata: &Bytes) -> Option<Vec<String>> {
    let mut reader = SchemaReader::new(metadata.clone());
    reader.i16().filter(|&version| version >= 0)?;
    (0..reader.array()?).map(|_| reader.string()).collect()
}

impl ConsumerSubscription {
    /// `None` if `metadata` is something else.
    pub fn parse(metadata: &Bytes) -> Option<Self> {
        let mut reader = SchemaReader::new(metadata.clone());
        let version = reader.i16().filter(|&version| version >= 0)?;
        let topics = (0..reader.array()?).map(|_| reader.string()).collect::<Option<_>>()?;
        reader.nullable_bytes()?;
        let owned = if version >= OWNED_SINCE { named_partitions(&mut reader)? } else { Vec::new() };
        if version >= GENERATION_SINCE {
            reader.i32()?;
        }
        let rack = if version >= RACK_SINCE { reader.nullable_string()? } else { None };
        Some(ConsumerSubscription { version, topics, owned, rack })
    }
}

/// The assignors of Kafka and librdkafka. Their user data repeats the previous assignment, which the coordinator knows.
const KNOWN_ASSIGNORS: &[&str] = &["range", "roundrobin", "sticky", "cooperative-sticky"];

/// The partitions of a ConsumerProtocolAssignment. An empty one is that of a member that has never synced. `None` if it
/// is malformed, or has data of a custom assignor.
pub fn assigned(assignment: &Bytes, assignor: Option<&str>) -> Option<NamedPartitions> {
    if assignment.is_empty() {
        return Some(Vec::new());
    }
    let mut reader = SchemaReader::new(assignment.clone());
    reader.i16().filter(|&version| version >= 0)?;
    let partitions = named_partitions(&mut reader)?;
    let user_data = reader.nullable_bytes()?.unwrap_or_default();
    let is_known = assignor.is_some_and(|name| KNOWN_ASSIGNORS.contains(&name));
    (user_data.is_empty() || is_known).then_some(partitions)
}

/// A ConsumerProtocolAssignment. `version` is that of the member's subscription.
pub fn assignment(version: i16, partitions: NamedPartitions) -> Bytes {
    let mut out = BytesMut::new();
    out.put_i16(version);
    out.put_i32(partitions.len() as i32);
    for (topic, partitions) in partitions {
        out.string(&topic);
        out.put_i32(partitions.len() as i32);
        partitions.iter().for_each(|partition| out.put_i32(*partition));
    }
    // There is no user data.
    out.put_i32(-1);
    out.freeze()
}

fn named_partitions(reader: &mut SchemaReader) -> Option<NamedPartitions> {
    let mut topics = Vec::new();
    for _ in 0..reader.array()? {
        let topic = reader.string()?;
        topics.push((topic, (0..reader.array()?).map(|_| reader.i32()).collect::<Option<_>>()?));
    }
    Some(topics)
}
