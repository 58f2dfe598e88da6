//! An application of Kafka Streams, whose instances are killed, and then brokers. It counts each record once.

use crate::fixtures::user::User;
use crate::support::broker::this_build;
use crate::support::java::java_program;
use crate::support::local_cluster::LocalCluster;
use crate::support::process::{Running, poll, wait_until};
use crate::support::wire::{Wire, text};
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use tempfile::TempDir;
use transport::messages::metadata_response::MetadataResponseTopic;
use transport::messages::streams_group_describe_response::TaskIds;
use transport::messages::*;

/// The `application.id` in `CountWords.java`.
const APPLICATION: &str = "count-words";
pub const STREAMS: &str = "streams";
/// The number of records that are written before each failure.
const PART: usize = 5_000;
const KEYS: usize = 7;
/// The members of a killed instance are removed soon. Each task has a copy in another instance.
pub(super) const SETTINGS: [&str; 3] = [
    "group.streams.min.session.timeout.ms=15000",
    "group.streams.session.timeout.ms=15000",
    "group.streams.num.standby.replicas=1",
];

/// The numbers of tasks of an instance.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct TaskCounts {
    active: usize,
    standby: usize,
}

/// The tasks of the last two instances. The topic has four partitions.
const LAST_TASKS: [TaskCounts; 2] = [TaskCounts { active: 2, standby: 2 }; 2];

#[test]
#[ignore = "slow, needs Kafka applications, Kafka tools"]
fn an_application_with_the_classic_protocol_counts_exactly() {
    tell(Some(this_build()), "classic");
}

#[test]
#[ignore = "slow, needs Kafka applications, Kafka tools"]
fn an_application_with_a_streams_group_counts_exactly() {
    tell(Some(this_build()), STREAMS);
}

/// The members of the application use this `group.protocol`. Without a program, the brokers are those of Apache Kafka.
pub fn tell(program: Option<&'static Path>, protocol: &'static str) {
    let mut story = Story::begin(program, protocol);
    let first = story.start("first");
    let _second = story.start("second");
    story.write();
    story.check();
    story.write();
    // It may leave an open transaction.
    drop(first);
    let _third = story.start("third");
    story.check();
    // Kafka is only the reference for the tasks. Its failover can end an instance with INVALID_TXN_STATE.
    if program.is_some() {
        let coordinator = story.coordinator();
        story.continue_without(coordinator);
        let leader = story.leader();
        story.continue_without(leader);
    }
    if protocol == STREAMS {
        let settled = poll(|| (story.tasks() == LAST_TASKS).then_some(()));
        assert!(settled.is_some(), "{:?}", story.tasks());
    }
}

/// Starts an instance of the application with this state directory.
pub fn count_words(bootstrap: &str, protocol: &str, state: &Path) -> Running {
    count_words_with(&[], bootstrap, protocol, state)
}

pub fn count_words_with(jvm_options: &[&str], bootstrap: &str, protocol: &str, state: &Path) -> Running {
    let mut command = java_program("CountWords", jvm_options);
    command.arg(bootstrap).arg(protocol).arg(state);
    Running::start(&mut command, &state.with_extension("log"))
}

/// The committed counts of each key. Some may be missing while a leader is replaced.
pub fn committed_counts(user: &User) -> BTreeMap<String, Vec<usize>> {
    let mut counts: BTreeMap<String, Vec<usize>> = BTreeMap::new();
    let read = user.drave(r"consume counts --from start --exit --committed --format %k=%v\n");
    for (key, count) in read.out.lines().filter_map(|line| line.split_once('=')) {
        counts.entry(key.to_owned()).or_default().push(count.parse().unwrap());
    }
    counts
}

/// Writes a record for each number, with the keys in turn.
pub fn write_words(user: &User, numbers: Range<usize>) {
    let lines: String = numbers.map(|number| format!("key-{}:word\n", number % KEYS)).collect();
    user.run("drave", &["produce", "words", "--separator", ":"], &lines).ok();
}

/// Asserts that the counts of each key rise one by one to its share of the `written` records.
pub fn check_counts(counts: &BTreeMap<String, Vec<usize>>, written: usize) {
    for key in 0..KEYS {
        let expected = (0..written).filter(|number| number % KEYS == key).count();
        let found = &counts[&format!("key-{key}")];
        assert!(found.iter().copied().eq(1..=expected), "key-{key}: {} counts", found.len());
    }
}

struct Story {
    cluster: LocalCluster,
    user: User,
    protocol: &'static str,
    /// For the states and the logs of the instances.
    scratch: TempDir,
    /// The number of records in the topic `words`.
    written: usize,
}

impl Story {
    fn begin(program: Option<&'static Path>, protocol: &'static str) -> Story {
        let cluster = LocalCluster::start(program, &SETTINGS);
        let user = User::of(&cluster.bootstrap());
        user.drave("topic create words --partitions 4").ok();
        user.drave("topic create counts --partitions 1").ok();
        let scratch = tempfile::tempdir().unwrap();
        Story { cluster, user, protocol, scratch, written: 0 }
    }

    fn start(&self, instance: &str) -> Running {
        count_words(&self.cluster.bootstrap(), self.protocol, &self.scratch.path().join(instance))
    }

    fn write(&mut self) {
        write_words(&self.user, self.written..self.written + PART);
        self.written += PART;
    }

    /// Waits until all records are counted. The application writes each new count.
    fn check(&self) {
        let mut counts = BTreeMap::new();
        wait_until("all records are counted", || {
            // Reading all counts takes CPU time from the application.
            let end = self.cluster.ask("the end of the counts", |wire| wire.end("counts"));
            if end >= self.written as i64 {
                counts = committed_counts(&self.user);
            }
            counts.values().map(Vec::len).sum::<usize>() >= self.written
        });
        check_counts(&counts, self.written);
    }

    /// Kills a node while the application counts, and starts it again afterwards.
    fn continue_without(&mut self, node: i32) {
        self.write();
        self.cluster.kill(node);
        self.check();
        self.cluster.restart(node);
        self.cluster.ask("all replicas are in sync", |wire| {
            let topics = topics(wire)?;
            let mut partitions = topics.iter().flat_map(|topic| &topic.partitions);
            partitions.all(|at| at.isr_nodes.len() == at.replica_nodes.len()).then_some(())
        });
    }

    fn coordinator(&self) -> i32 {
        let request = FindCoordinatorRequest::default().with_coordinator_keys(vec![text(APPLICATION)]);
        self.cluster.ask("a coordinator", |wire| {
            let found = wire.try_call(4, &request).ok()?.coordinators.pop()?;
            (found.error_code == 0).then_some(found.node_id.0)
        })
    }

    /// The leader of a partition that the application reads.
    fn leader(&self) -> i32 {
        self.cluster.ask("a leader", |wire| {
            let topics = topics(wire)?;
            let is_words = |topic: &&MetadataResponseTopic| {
                topic.name.as_ref().is_some_and(|name| name.as_str() == "words")
            };
            let leader = topics.iter().find(is_words)?.partitions.first()?.leader_id.0;
            (leader > 0).then_some(leader)
        })
    }

    /// The tasks of each instance, with the fewest first.
    fn tasks(&self) -> Vec<TaskCounts> {
        let request = StreamsGroupDescribeRequest::default().with_group_ids(vec![GroupId(text(APPLICATION))]);
        let group = self.cluster.ask("the coordinator describes the group", |wire| {
            let group = wire.try_call(0, &request).ok()?.groups.pop()?;
            (group.error_code == 0).then_some(group)
        });
        let count = |tasks: &[TaskIds]| tasks.iter().map(|ids| ids.partitions.len()).sum::<usize>();
        let mut instances: BTreeMap<&str, TaskCounts> = BTreeMap::new();
        for member in &group.members {
            let counts = instances.entry(member.process_id.as_str()).or_default();
            counts.active += count(&member.assignment.active_tasks);
            counts.standby += count(&member.assignment.standby_tasks);
        }
        let mut tasks: Vec<TaskCounts> = instances.into_values().collect();
        tasks.sort_unstable();
        tasks
    }
}

/// All topics, as a node knows them.
fn topics(wire: &mut Wire) -> Option<Vec<MetadataResponseTopic>> {
    Some(wire.try_call(12, &MetadataRequest::default().with_topics(None)).ok()?.topics)
}
