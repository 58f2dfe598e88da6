//! The topology of a streams group: the topics that its subtopologies read and write.

use super::records::{pairs, put_pairs};
use crate::codec::{SchemaReader, SchemaWrite};
use crate::group::fields::value;
use crate::group::subscribed::{NAME_OVERHEAD_BYTES, pairs_size};
use bytes::{BufMut, Bytes, BytesMut};
use std::sync::Arc;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamsTopology {
    pub epoch: i32,
    pub subtopologies: Vec<Subtopology>,
}

/// A part of a topology that exchanges records with others only through topics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subtopology {
    pub id: Arc<str>,
    /// The existing topics that it reads.
    pub sources: Vec<String>,
    /// Regular expressions of such topics. Kafka does not support them yet.
    pub source_regexes: Vec<String>,
    /// The topics with changes of its state.
    pub changelogs: Vec<InternalTopic>,
    /// The repartition topics that it writes.
    pub repartition_sinks: Vec<String>,
    /// The repartition topics that it reads.
    pub repartition_sources: Vec<InternalTopic>,
    pub copartition_groups: Vec<CopartitionGroup>,
}

/// A topic that is created for the application.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InternalTopic {
    pub name: String,
    /// 0 if the topology does not set it.
    pub partitions: i32,
    /// 0 or -1 for the default.
    pub replication_factor: i16,
    pub configs: Vec<(String, String)>,
}

/// Topics that need the same number of partitions, because their records are joined: indexes of the lists of the
/// subtopology.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct CopartitionGroup {
    pub sources: Vec<i16>,
    pub source_regexes: Vec<i16>,
    pub repartition_sources: Vec<i16>,
}

impl StreamsTopology {
    /// All topics that the application needs, in the order of the topology. Some may come twice.
    pub fn topics(&self) -> impl Iterator<Item = &str> {
        self.subtopologies.iter().flat_map(|subtopology| {
            subtopology.inputs().chain(subtopology.changelogs.iter().map(|topic| topic.name.as_str()))
        })
    }

    /// Approximate memory, in bytes.
    pub(crate) fn heap_size(&self) -> usize {
        self.subtopologies.iter().map(Subtopology::heap_size).sum()
    }
}

impl Subtopology {
    /// The topics whose records it processes.
    pub fn inputs(&self) -> impl Iterator<Item = &str> {
        let internal = self.repartition_sources.iter().map(|topic| &topic.name);
        self.sources.iter().chain(internal).map(String::as_str)
    }

    fn heap_size(&self) -> usize {
        let names = self.sources.iter().chain(&self.source_regexes).chain(&self.repartition_sinks);
        let names: usize = names.map(|name| NAME_OVERHEAD_BYTES + name.len()).sum();
        let internal = self.changelogs.iter().chain(&self.repartition_sources);
        let internal: usize = internal.map(InternalTopic::heap_size).sum();
        let groups: usize = self.copartition_groups.iter().map(CopartitionGroup::heap_size).sum();
        size_of::<Subtopology>() + names + internal + groups
    }
}

impl InternalTopic {
    fn heap_size(&self) -> usize {
        let configs = self.configs.iter().map(|(key, value)| (key, value));
        size_of::<InternalTopic>() + self.name.len() + pairs_size(configs)
    }
}

impl CopartitionGroup {
    fn heap_size(&self) -> usize {
        let indexes = [&self.sources, &self.source_regexes, &self.repartition_sources];
        size_of::<CopartitionGroup>() + 2 * indexes.into_iter().map(Vec::len).sum::<usize>()
    }
}

/// The record of a topology.
impl StreamsTopology {
    pub(super) fn encode(&self) -> Bytes {
        let mut out = value(self.heap_size());
        out.put_i32(self.epoch);
        out.compact_array(self.subtopologies.len());
        for subtopology in &self.subtopologies {
            out.compact_string(&subtopology.id);
            put_texts(&mut out, &subtopology.sources);
            put_texts(&mut out, &subtopology.source_regexes);
            put_topics(&mut out, &subtopology.changelogs);
            put_texts(&mut out, &subtopology.repartition_sinks);
            put_topics(&mut out, &subtopology.repartition_sources);
            out.compact_array(subtopology.copartition_groups.len());
            for group in &subtopology.copartition_groups {
                for indexes in [&group.sources, &group.source_regexes, &group.repartition_sources] {
                    out.compact_array(indexes.len());
                    indexes.iter().for_each(|index| out.put_i16(*index));
                }
                out.tags(&[]);
            }
            out.tags(&[]);
        }
        out.tags(&[]);
        out.freeze()
    }

    pub(super) fn decode(value: &mut SchemaReader) -> Option<Self> {
        let epoch = value.i32()?;
        let subtopologies = (0..value.array()?).map(|_| subtopology(value)).collect::<Option<_>>()?;
        Some(StreamsTopology { epoch, subtopologies })
    }
}

fn subtopology(value: &mut SchemaReader) -> Option<Subtopology> {
    let subtopology = Subtopology {
        id: value.string()?.into(),
        sources: texts(value)?,
        source_regexes: texts(value)?,
        changelogs: topics(value)?,
        repartition_sinks: texts(value)?,
        repartition_sources: topics(value)?,
        copartition_groups: (0..value.array()?).map(|_| copartition_group(value)).collect::<Option<_>>()?,
    };
    value.tags(|_, _| {})?;
    Some(subtopology)
}

fn copartition_group(value: &mut SchemaReader) -> Option<CopartitionGroup> {
    let mut indexes = || (0..value.array()?).map(|_| value.i16()).collect::<Option<Vec<i16>>>();
    let group =
        CopartitionGroup { sources: indexes()?, source_regexes: indexes()?, repartition_sources: indexes()? };
    value.tags(|_, _| {})?;
    Some(group)
}

fn put_texts(out: &mut BytesMut, texts: &[String]) {
    out.compact_array(texts.len());
    texts.iter().for_each(|text| out.compact_string(text));
}

fn texts(value: &mut SchemaReader) -> Option<Vec<String>> {
    (0..value.array()?).map(|_| value.string()).collect()
}

fn put_topics(out: &mut BytesMut, topics: &[InternalTopic]) {
    out.compact_array(topics.len());
    for topic in topics {
        out.compact_string(&topic.name);
        out.put_i32(topic.partitions);
        out.put_i16(topic.replication_factor);
        put_pairs(out, topic.configs.iter().map(|(key, value)| (key.as_str(), value.as_str())));
        out.tags(&[]);
    }
}

fn topics(value: &mut SchemaReader) -> Option<Vec<InternalTopic>> {
    (0..value.array()?).map(|_| internal_topic(value)).collect()
}

fn internal_topic(value: &mut SchemaReader) -> Option<InternalTopic> {
    let topic = InternalTopic {
        name: value.string()?,
        partitions: value.i32()?,
        replication_factor: value.i16()?,
        configs: pairs(value)?,
    };
    value.tags(|_, _| {})?;
    Some(topic)
}
