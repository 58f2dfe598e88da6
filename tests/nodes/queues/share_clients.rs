//! Real members of a share group (KIP-932) while brokers are killed: Kafka's Java client and librdkafka's preview.

use crate::fixtures::share::{GROUP, TOPIC, leader, share_coordinator};
use crate::fixtures::user::drave;
use crate::support::cluster::{Cluster, DEFAULT_COORDINATORS};
use crate::support::java::java_program;
use crate::support::process::{Running, wait_until};
use crate::support::python::client_command;
use crate::support::quorum;
use crate::support::wire::{Wire, batch};
use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;
use tempfile::TempDir;
use uuid::Uuid;

/// The records that each member accepts before and after each fault.
const MIN_PROGRESS: usize = 20;
/// Each fault may cost a record one of its deliveries.
const SETTINGS: &str = "share.auto.offset.reset=earliest share.delivery.count.limit=10";

struct Queue {
    members: Vec<String>,
    programs: Vec<Running>,
    /// A file for each program.
    output: TempDir,
    cluster: Cluster,
    topic: Uuid,
    /// The offset after the last acknowledged record.
    end: i64,
}

impl Queue {
    fn new() -> Queue {
        let mut cluster = Cluster::start(3, &DEFAULT_COORDINATORS);
        let topic = Wire::connect(&cluster.node(1).address()).create_topic(TOPIC, 1);
        drave(&cluster.bootstrap(), &format!("config set group {GROUP} {SETTINGS}")).ok();
        let output = tempfile::tempdir().unwrap();
        Queue { members: vec![], programs: vec![], output, cluster, topic, end: 0 }
    }

    /// Starts a program with these members.
    fn start(&mut self, command: &mut Command, members: &[&str], mode: &[&str]) {
        command.args([self.cluster.bootstrap().as_str(), TOPIC, GROUP]).args(mode);
        self.programs.push(Running::start(command, &self.output.path().join(members[0])));
        self.members.extend(members.iter().map(|member| (*member).to_owned()));
    }

    /// Any node may lead the partition. If none does, the next attempt follows soon.
    fn produce(&mut self) {
        let offset = (1..=3).find_map(|node| {
            Wire::reach(&self.cluster.node(node).address()).ok()?.produce(TOPIC, 0, batch()).ok()
        });
        self.end = offset.map_or(self.end, |offset| offset + 1);
    }

    /// The offsets that the members have printed after `word`.
    fn said(&self, word: &str) -> BTreeMap<String, Vec<i64>> {
        let mut offsets: BTreeMap<String, Vec<i64>> = BTreeMap::new();
        for program in &self.programs {
            let said = program.said();
            // The last line may be incomplete.
            let lines = said.rsplit_once('\n').map_or("", |(lines, _)| lines);
            for line in lines.lines() {
                let words: Vec<&str> = line.split(' ').collect();
                if let [member, found, offset] = words[..]
                    && found == word
                {
                    offsets.entry(member.to_owned()).or_default().push(offset.parse().unwrap());
                }
            }
        }
        offsets
    }

    /// Produces until `is_reached`.
    fn produce_until(&mut self, what: &str, is_reached: impl Fn(&Queue) -> bool) {
        wait_until(what, || {
            self.produce();
            let has_ended = self.programs.iter_mut().any(Running::ended);
            assert!(!has_ended, "a member has failed");
            is_reached(self)
        });
    }

    /// Produces until every member has got some records.
    fn progress(&mut self) {
        let before = self.said("accepted");
        let count = |said: &BTreeMap<String, Vec<i64>>, member: &str| said.get(member).map_or(0, Vec::len);
        self.produce_until("every member accepts records", |queue| {
            let now = queue.said("accepted");
            queue.members.iter().all(|member| count(&now, member) >= count(&before, member) + MIN_PROGRESS)
        });
    }

    /// Kills a node. The others deliver new records, and all members receive some.
    fn lose(&mut self, what: &str, node: i32) {
        let next = self.end;
        self.cluster.node(node).kill9();
        self.produce_until(&format!("new records are delivered without {what}"), |queue| {
            queue.said("accepted").values().flatten().any(|offset| *offset >= next)
        });
        self.progress();
        self.cluster.node(node).restart();
        self.cluster.until_whole();
    }

    /// Every record was accepted by a member, and none was delivered again after its acknowledgement was confirmed.
    fn check(&self) {
        let all: BTreeSet<i64> = (0..self.end).collect();
        wait_until("every record is accepted", || {
            let accepted: BTreeSet<i64> = self.said("accepts").into_values().flatten().collect();
            accepted.is_superset(&all)
        });
        let show = format!("group show {GROUP}");
        wait_until("the group has finished all records", || {
            // Topic, partition, start, end, lag.
            drave(&self.cluster.bootstrap(), &show).ok().split('\t').nth(4) == Some("0")
        });
        let confirmed: Vec<i64> = self.said("accepted").into_values().flatten().collect();
        let distinct: BTreeSet<&i64> = confirmed.iter().collect();
        assert_eq!(confirmed.len(), distinct.len(), "some records were accepted twice: {confirmed:?}");
    }
}

fn start_java(queue: &mut Queue) {
    queue.start(&mut java_program("ShareWorkers", &[]), &["java-implicit", "java-explicit"], &[]);
}

fn start_librdkafka(queue: &mut Queue) {
    for (member, mode) in [("librdkafka-implicit", "implicit"), ("librdkafka-explicit", "explicit")] {
        queue.start(&mut client_command("share_worker.py"), &[member], &[mode]);
    }
}

/// Each fault hits the node that has the role at that time.
fn survive(queue: &mut Queue) {
    queue.progress();
    let node = leader(&queue.cluster, 1, 0);
    queue.lose("the leader", node);
    let node = share_coordinator(&mut queue.cluster, queue.topic);
    queue.lose("the share coordinator", node);
    let node = quorum::until(&mut queue.cluster, 1, "a controller", |quorum| {
        (quorum.leader > 0).then_some(quorum.leader)
    });
    queue.lose("the controller", node);
    queue.check();
}

#[test]
#[ignore = "slow, needs Kafka tools"]
fn java_clients_lose_no_record() {
    let mut queue = Queue::new();
    start_java(&mut queue);
    survive(&mut queue);
    assert!(!queue.said("renewed").is_empty(), "no lock was renewed");
}

#[test]
#[ignore = "slow, needs Python clients"]
fn librdkafka_loses_no_record() {
    let mut queue = Queue::new();
    start_librdkafka(&mut queue);
    survive(&mut queue);
}
