//! Mirrors between real processes.

mod from_kafka;
mod lifecycle;
mod old_source;
mod security;
mod traps;

use crate::command_line::{TIMEOUT, User};
use crate::support::broker::Broker;
use crate::support::process::{poll, wait_until};
use std::ops::Range;

const SMALL: [(&str, &str); 4] = [
    ("offsets.topic.num.partitions", "2"),
    ("transaction.state.log.num.partitions", "1"),
    ("share.coordinator.state.topic.num.partitions", "1"),
    ("group.initial.rebalance.delay.ms", "0"),
];

fn node() -> (Broker, User) {
    let broker = Broker::start(&SMALL);
    let user = User::of(&broker.address());
    (broker, user)
}

impl User {
    /// Creates the mirror `m`.
    pub fn follow(&self, source: &User) {
        self.drave(&format!("mirror create m --from-bootstrap {} --yes", source.address)).ok();
    }

    /// Produces one batch of numbers to partition 0.
    pub fn write(&self, topic: &str, numbers: Range<usize>) {
        let lines: String = numbers.map(|number| format!("k{}:{number}\n", number % 3)).collect();
        self.run("drave", &["produce", topic, "--partition", "0", "--separator", ":"], &lines).ok();
    }

    /// Everything that a consumer can see of each record. `None` during an election.
    fn records(&self, topic: &str) -> Option<Vec<String>> {
        let read = self.drave(&format!(r"consume {topic} --from start --exit --format %p/%o/%T/%h/%k=%v\n"));
        let mut lines = Vec::from_iter(read.out.lines().map(String::from));
        lines.sort();
        read.status.success().then_some(lines)
    }

    fn values(&self, words: &str) -> String {
        Vec::from_iter(self.drave(&format!("consume {words} --from start --exit")).ok().lines()).join(" ")
    }

    fn await_copy(&self, source: &User, topic: &str) {
        wait_until(topic, TIMEOUT, || {
            self.records(topic).is_some_and(|own| Some(own) == source.records(topic))
        });
    }

    #[track_caller]
    pub fn await_text(&self, command: &str, text: &str) {
        let has_text =
            || Some(self.drave(command)).filter(|it| it.out.contains(text) || it.err.contains(text));
        assert!(poll(TIMEOUT, has_text).is_some(), "expected {text:?}: {}", self.drave(command));
    }

    #[track_caller]
    pub fn refused(&self, command: &str, text: &str) {
        let output = self.drave(command);
        assert!(!output.status.success() && output.err.contains(text), "expected {text:?}: {output}");
    }
}
