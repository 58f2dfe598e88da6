//! The plan of a streams group: its tasks, and the internal topics that must be created for them.

use super::command::{StreamsStatus, StreamsStatusCode};
use super::topology::{CopartitionGroup, InternalTopic, StreamsTopology, Subtopology};
use crate::group::subscribed::topics_hash;
use metadata::MetadataImage;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

/// The tasks of a topology, and the topics that it needs, as far as the existing topics decide on them.
#[derive(Debug, Default)]
pub(crate) struct TopologyPlan {
    /// Of the existing topics.
    pub topics_hash: i64,
    /// By id. Empty until all topics exist.
    pub subtopologies: BTreeMap<Arc<str>, PlannedSubtopology>,
    /// The internal topics that must be created, with their numbers of partitions.
    pub missing: Vec<InternalTopic>,
    /// The reason why there are no tasks yet.
    pub problem: Option<StreamsStatus>,
    /// The numbers of partitions do not follow from the topology, whatever topics exist.
    pub is_invalid: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlannedSubtopology {
    /// One for each partition of the input topic with the most.
    pub tasks: i32,
    /// Whether the tasks have state, which standby tasks can copy.
    pub is_stateful: bool,
}

/// The most topic names in the text of a status.
const NAMED_TOPICS: usize = 3;

impl TopologyPlan {
    pub fn of(topology: &StreamsTopology, image: &MetadataImage) -> TopologyPlan {
        let topics_hash = topics_hash(topology.topics().filter_map(|name| image.topics.by_name(name)));
        let planned = plan(topology, image);
        let plan = planned.unwrap_or_else(|problem| match problem {
            Problem::Topics(problem) => TopologyPlan { problem: Some(problem), ..TopologyPlan::default() },
            Problem::Topology => TopologyPlan { is_invalid: true, ..TopologyPlan::default() },
        });
        TopologyPlan { topics_hash, ..plan }
    }

    /// Whether the tasks can be assigned.
    pub fn is_ready(&self) -> bool {
        self.problem.is_none() && !self.is_invalid
    }
}

enum Problem {
    Topics(StreamsStatus),
    Topology,
}

impl Problem {
    fn partitioning(detail: String) -> Problem {
        Problem::Topics(StreamsStatus { code: StreamsStatusCode::IncorrectlyPartitionedTopics, detail })
    }
}

fn plan(topology: &StreamsTopology, image: &MetadataImage) -> Result<TopologyPlan, Problem> {
    let counts = PartitionCounts::of(topology, image)?;
    let mut plan = TopologyPlan::default();
    for subtopology in &topology.subtopologies {
        let tasks = counts.width(subtopology).ok_or(Problem::Topology)?;
        let is_stateful = !subtopology.changelogs.is_empty();
        plan.subtopologies.insert(subtopology.id.clone(), PlannedSubtopology { tasks, is_stateful });
        let repartitions = subtopology.repartition_sources.iter();
        let repartitions = repartitions.map(|topic| (topic, counts.0.get(topic.name.as_str()).copied()));
        // A table may be its own changelog.
        let is_source = |topic: &&InternalTopic| subtopology.sources.contains(&topic.name);
        let changelogs = subtopology.changelogs.iter().filter(|topic| !is_source(topic));
        let changelogs = changelogs.map(|topic| (topic, Some(tasks)));
        for (topic, partitions) in repartitions.chain(changelogs) {
            let partitions = partitions.ok_or(Problem::Topology)?;
            match existing_size(topic, image) {
                None => plan.missing.push(InternalTopic { partitions, ..topic.clone() }),
                Some(found) if found == partitions => {}
                Some(found) => {
                    let name = &topic.name;
                    let detail = format!("Topic {name} has {found} partitions, but needs {partitions}.");
                    return Err(Problem::partitioning(detail));
                }
            }
        }
    }
    if !plan.missing.is_empty() {
        let names = listed(plan.missing.iter().map(|topic| &topic.name));
        let detail = format!("Internal topics are missing: {names}");
        plan.problem = Some(StreamsStatus { code: StreamsStatusCode::MissingInternalTopics, detail });
        plan.subtopologies.clear();
    }
    Ok(plan)
}

/// The first names, and the number of the others.
fn listed<'a>(names: impl ExactSizeIterator<Item = &'a String>) -> String {
    let others = names.len().saturating_sub(NAMED_TOPICS);
    let first = names.take(NAMED_TOPICS).map(String::as_str).collect::<Vec<_>>().join(", ");
    if others > 0 { format!("{first} and {others} others") } else { first }
}

fn existing_size(topic: &InternalTopic, image: &MetadataImage) -> Option<i32> {
    image.topics.by_name(&topic.name).map(|found| found.partition_count())
}

/// The positions of the subtopologies that read each topic.
fn readers(subtopologies: &[Subtopology]) -> HashMap<&str, Vec<usize>> {
    let mut readers: HashMap<&str, Vec<usize>> = HashMap::new();
    for (at, subtopology) in subtopologies.iter().enumerate() {
        subtopology.inputs().for_each(|name| readers.entry(name).or_default().push(at));
    }
    readers
}

/// The numbers of partitions of input topics, by name.
struct PartitionCounts<'a>(HashMap<&'a str, i32>);

impl<'a> PartitionCounts<'a> {
    fn of(topology: &'a StreamsTopology, image: &MetadataImage) -> Result<Self, Problem> {
        let mut counts = HashMap::new();
        let mut missing: Vec<&String> = vec![];
        for name in topology.subtopologies.iter().flat_map(|subtopology| &subtopology.sources) {
            match image.topics.by_name(name) {
                Some(topic) => _ = counts.insert(name.as_str(), topic.partition_count()),
                None => missing.push(name),
            }
        }
        if !missing.is_empty() {
            missing.sort();
            missing.dedup();
            let detail = format!("Source topics are missing: {}", listed(missing.into_iter()));
            let status = StreamsStatus { code: StreamsStatusCode::MissingSourceTopics, detail };
            return Err(Problem::Topics(status));
        }
        let internal = topology.subtopologies.iter().flat_map(|subtopology| &subtopology.repartition_sources);
        let fixed = internal.filter(|topic| topic.partitions > 0);
        counts.extend(fixed.map(|topic| (topic.name.as_str(), topic.partitions)));
        let mut counts = PartitionCounts(counts);
        counts.derive_in_order(&topology.subtopologies);
        for subtopology in &topology.subtopologies {
            counts.adopt_existing(subtopology, image);
            for group in &subtopology.copartition_groups {
                counts.equalize(subtopology, group, image)?;
            }
        }
        Ok(counts)
    }

    /// The largest number of partitions of a subtopology's input topics. `None` if it is not known of any.
    fn width(&self, subtopology: &Subtopology) -> Option<i32> {
        subtopology.inputs().filter_map(|name| self.0.get(name).copied()).max()
    }

    /// Sizes repartition topics as Kafka does: it passes over the subtopologies repeatedly, and the first writer with a
    /// known input decides.
    fn derive_in_order(&mut self, subtopologies: &'a [Subtopology]) {
        let readers = readers(subtopologies);
        let mut is_new = vec![true; subtopologies.len()];
        let mut visits: BTreeSet<(usize, usize)> = (0..subtopologies.len()).map(|at| (0, at)).collect();
        while let Some((pass, at)) = visits.pop_first() {
            let Some(width) = is_new[at].then(|| self.width(&subtopologies[at])).flatten() else { continue };
            is_new[at] = false;
            for name in subtopologies[at].repartition_sinks.iter().map(String::as_str) {
                self.0.entry(name).or_insert(width);
                let next = readers.get(name).into_iter().flatten();
                visits.extend(next.map(|reader| (pass + usize::from(*reader < at), *reader)));
            }
        }
    }

    /// Keeps the sizes with which the application has run, unless the topology fixes them. Clients of the classic
    /// protocol derive them in an order that depends on the names. A missing topic has to fit the existing state.
    fn adopt_existing(&mut self, subtopology: &'a Subtopology, image: &MetadataImage) {
        let mut changelogs =
            subtopology.changelogs.iter().filter(|topic| !self.0.contains_key(topic.name.as_str()));
        let of_state = changelogs.find_map(|topic| existing_size(topic, image));
        let of_state = of_state.filter(|size| Some(*size) != self.width(subtopology));
        for topic in subtopology.repartition_sources.iter().filter(|topic| topic.partitions <= 0) {
            if let Some(size) = existing_size(topic, image).or(of_state) {
                self.0.entry(&topic.name).and_modify(|derived| *derived = size);
            }
        }
    }

    /// Gives the topics that a subtopology joins the same number of partitions, as far as it may choose them.
    fn equalize(
        &mut self,
        subtopology: &'a Subtopology,
        group: &CopartitionGroup,
        image: &MetadataImage,
    ) -> Result<(), Problem> {
        let at = |index: &i16| usize::try_from(*index).unwrap_or(usize::MAX);
        let sources = group.sources.iter().filter_map(|index| subtopology.sources.get(at(index)));
        let internal = group.repartition_sources.iter();
        let internal: Vec<&InternalTopic> =
            internal.filter_map(|index| subtopology.repartition_sources.get(at(index))).collect();
        let is_fixed = |topic: &&&InternalTopic| topic.partitions > 0;
        let fixed = internal.iter().filter(is_fixed).map(|topic| &topic.name);
        let given: Vec<(&String, i32)> =
            sources.chain(fixed).filter_map(|name| Some((name, *self.0.get(name.as_str())?))).collect();
        if let Some(pair) = given.windows(2).find(|pair| pair[0].1 != pair[1].1) {
            let [(first, one), (second, other)] = [pair[0], pair[1]];
            let detail = format!(
                "{first} has {one} partitions and {second} has {other}, but a join needs the same number."
            );
            return Err(Problem::partitioning(detail));
        }
        let existing = || internal.iter().find_map(|topic| existing_size(topic, image));
        let known = || internal.iter().filter_map(|topic| self.0.get(topic.name.as_str()).copied()).max();
        let Some(count) = given.first().map(|(_, count)| *count).or_else(existing).or_else(known) else {
            return Ok(());
        };
        self.0.extend(internal.iter().map(|topic| (topic.name.as_str(), count)));
        Ok(())
    }
}
