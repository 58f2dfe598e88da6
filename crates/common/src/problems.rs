//! The problem registry of a node: the states in which records do not flow or are at risk.
//!
//! A component registers a check, which derives problems from its current state. A problem therefore ends with its
//! cause, and request paths pay nothing. `drave status`, the console, the metrics and the log all read this registry.

use crate::types::BrokerId;
use config::HostPort;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use storage::sync::Mutex;

/// Kinds that `drave status` derives from the standard APIs instead, so that it finds them in any Kafka cluster.
pub const AVAILABILITY: &str = "availability";
pub const DISK: &str = "disk";
pub const OVERLOAD: &str = "overload";
/// The kind that commands look for to tell whether deletions are held back.
pub const CLOCK: &str = "clock";
/// A busy disk can take seconds for a sync.
pub const MAX_DISK_SILENCE: Duration = Duration::from_secs(10);
/// A controller that has not responded for longer counts as missing.
pub const MAX_VOTER_SILENCE: Duration = Duration::from_secs(10);
/// Group names and setting values can have 32 KiB.
const MAX_TEXT_CHARS: usize = 1_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Makes `drave status` fail.
    #[default]
    Error,
    Warning,
}

impl Severity {
    pub fn name(self) -> &'static str {
        match self {
            Severity::Error => "error",
            Severity::Warning => "warning",
        }
    }
}

/// The part of a problem that programs act on. Its sentences are only for people.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProblemSubject {
    /// The replica on the reporting node has records that cannot be read.
    DamagedRecords { topic: String, partition: i32 },
    /// It has other damage, or was repaired recently.
    SuspectReplica { topic: String, partition: i32 },
    /// The certificate expires soon, or has expired.
    Certificate { node: i32 },
    /// The voter is silent, or is being replaced.
    Voter { node: i32 },
    /// The advertised address leads to another node.
    Address { node: i32 },
}

/// The observation behind a problem, by which `drave status` tells a cause from its effects.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProblemEvidence {
    /// No majority of the voters responds.
    LostQuorum {
        silent: Vec<i32>,
    },
    /// The active controller has not described the quorum in time.
    SilentController,
    /// The node knows no active controller that a majority follows.
    NoController {
        node: i32,
    },
    /// The node lacks ClusterAction.
    Refused {
        node: i32,
    },
    Overloaded {
        node: i32,
    },
    /// The controller has fenced the broker, or no longer hears it.
    Missing {
        node: i32,
    },
    /// The broker does not answer the command.
    Silent {
        node: i32,
    },
    /// The command cannot connect to brokers that the cluster takes for active.
    Unreachable {
        nodes: Vec<i32>,
    },
    SilentVoter {
        node: i32,
    },
    /// Another node cannot reach this one.
    FailedLink {
        to: i32,
    },
    /// A log directory has failed, hangs or is full.
    UnusableDisk {
        node: i32,
    },
    /// Partitions lack their replicas on these nodes.
    MissingReplicas {
        nodes: Vec<i32>,
    },
}

/// A state that an administrator should change. Warnings sort last.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Problem {
    pub severity: Severity,
    pub summary: String,
    /// Part of the problem's identity in the log, so changing figures belong in the summary.
    pub consequence: String,
    pub remedy: String,
    /// The name under which the check is registered.
    pub kind: &'static str,
    pub topics: Vec<String>,
    pub groups: Vec<String>,
    pub subject: Option<ProblemSubject>,
    observation: Option<ProblemEvidence>,
    key: String,
}

impl Problem {
    pub fn new(summary: impl AsRef<str>, consequence: impl AsRef<str>, remedy: impl AsRef<str>) -> Problem {
        Problem {
            summary: one_line(summary.as_ref()),
            consequence: one_line(consequence.as_ref()),
            remedy: one_line(remedy.as_ref()),
            ..Problem::default()
        }
    }

    /// Hides the problem from users who may not describe this topic.
    pub fn topic(mut self, name: &str) -> Problem {
        self.topics.push(name.to_owned());
        self
    }

    /// Hides the problem from users who may not describe this group.
    pub fn group(mut self, name: &str) -> Problem {
        self.groups.push(name.to_owned());
        self
    }

    pub fn about(self, subject: ProblemSubject) -> Problem {
        Problem { subject: Some(subject), ..self }
    }

    pub fn observing(self, observation: ProblemEvidence) -> Problem {
        Problem { observation: Some(observation), ..self }
    }

    pub fn observation(&self) -> Option<&ProblemEvidence> {
        self.observation.as_ref()
    }

    /// A warning is shown, but does not make `drave status` fail.
    pub fn warning(self) -> Problem {
        Problem { severity: Severity::Warning, ..self }
    }

    /// Logs this problem separately from others with the same kind, topics, groups and consequence.
    pub fn key(self, key: impl Into<String>) -> Problem {
        Problem { key: key.into(), ..self }
    }

    /// The parts that stay the same while the problem lasts.
    fn identity(&self) -> Problem {
        Problem { summary: String::new(), remedy: String::new(), subject: None, ..self.clone() }
    }
}

/// Users choose parts of the text. They must not be able to add lines to a report, or to control a terminal.
fn one_line(text: &str) -> String {
    text.chars().take(MAX_TEXT_CHARS).map(|c| if c.is_control() { ' ' } else { c }).collect()
}

/// Quotes a name for a command in a remedy. Clients choose group names, and an administrator pastes them into a shell.
pub fn shell_word(name: &str) -> String {
    let is_plain = !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
    if is_plain { name.to_owned() } else { format!("'{}'", name.replace('\'', r"'\''")) }
}

/// `a, b, c and 7 more`
pub fn abridged(names: &[String]) -> String {
    const SHOWN: usize = 10;
    match names.split_at_checked(SHOWN) {
        Some((shown, rest @ [_, ..])) => format!("{} and {} more", shown.join(", "), rest.len()),
        _ => names.join(", "),
    }
}

/// The warning that accompanies a backup of only the tiered topics, which lacks the records of these.
fn coverage_warning(topics: &[String]) -> Option<String> {
    (!topics.is_empty()).then(|| {
        format!(
            "backups lack the records of {}: to include all topics from now on, run `drave config set node default \
             drave.backup.all.topics.enable=true`",
            abridged(topics)
        )
    })
}

/// Names the topics whose records a backup lacks. If it covers `all_topics`, these have opted out.
pub fn coverage_note(topics: &[String], all_topics: bool) -> Option<String> {
    if !all_topics || topics.is_empty() {
        return coverage_warning(topics);
    }
    Some(format!(
        "backups lack the records of {}: these topics set drave.backup.enable=false or remote.log.copy.disable=true",
        abridged(topics)
    ))
}

/// Puts "node" or "nodes" before ids that are separated by commas.
pub fn named_nodes(ids: &str) -> String {
    format!("{} {ids}", if ids.contains(',') { "nodes" } else { "node" })
}

/// Node ids as commands take them.
pub fn id_list(ids: &[BrokerId]) -> String {
    ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

/// The effect of lost records in the topic of a coordinator. `None` for other topics.
pub fn coordinator_loss(topic: &str) -> Option<&'static str> {
    Some(match topic {
        "__consumer_offsets" => {
            "groups can revert to older committed offsets, or lose them: check them afterwards"
        }
        "__share_group_state" => "share groups can receive settled records again, or lose their position",
        "__transaction_state" => {
            "transactions whose state is lost are aborted in the partitions where they are still open"
        }
        _ => return None,
    })
}

/// No observation rules out a stopped process or a network fault, so the remedy proposes no replacement.
pub fn missing_node(id: BrokerId) -> Problem {
    let remedy = "start the node; if it is running or stops again, check its log, and that the controllers can reach its \
                  advertised.listeners";
    Problem::new(format!("node {id} is not serving clients"), "its partitions are under-replicated", remedy)
        .observing(ProblemEvidence::Missing { node: id.0 })
        .key(id.to_string())
}

pub fn lost_quorum() -> Problem {
    Problem::new(
        "the metadata quorum is unavailable: no active controller reaches a majority of the voters",
        "leaders, ISRs and topics cannot change, so writes stop on partitions with a failed in-sync replica",
        "start the stopped controllers with their data or backups, and check the network between them; empty \
         nodes cannot restore the quorum",
    )
}

/// One problem for each address that several brokers advertise. The listeners must be sorted by broker.
pub fn duplicate_addresses(listeners: Vec<(BrokerId, HostPort)>) -> Vec<Problem> {
    let mut brokers: BTreeMap<String, Vec<BrokerId>> = BTreeMap::new();
    for (id, address) in listeners {
        brokers.entry(address.to_string().to_lowercase()).or_default().push(id);
    }
    brokers.values_mut().for_each(Vec::dedup);
    let duplicates = brokers.into_iter().filter(|(_, ids)| ids.len() > 1).map(|(address, ids)| {
        let problem = Problem::new(
            format!("nodes {} have the same address in advertised.listeners: {address}", id_list(&ids)),
            "clients and followers can reach only one of these nodes",
            "give each node a unique address in advertised.listeners, and restart the nodes that you \
             changed",
        );
        problem.key(address)
    });
    duplicates.collect()
}

/// Reads only memory, and takes no lock that is held during disk I/O: it must work while a disk hangs.
pub type ProblemCheck = Box<dyn FnMut() -> Vec<Problem> + Send>;

#[derive(Default)]
pub struct ProblemRegistry(Mutex<State>);

#[derive(Default)]
struct State {
    checks: Vec<(&'static str, ProblemCheck)>,
    /// The current problems as they were logged, by identity.
    logged: BTreeMap<Problem, Problem>,
}

impl ProblemRegistry {
    /// `kind` becomes a metric label. Several checks may share one.
    pub fn register(&self, kind: &'static str, check: ProblemCheck) {
        self.0.lock().checks.push((kind, check));
    }

    /// Runs all checks, and logs the problems that have appeared or ended. The result is sorted.
    pub fn check(&self) -> Vec<Problem> {
        let mut state = self.0.lock();
        let mut problems = vec![];
        for (kind, check) in &mut state.checks {
            problems.extend(check().into_iter().map(|problem| Problem { kind, ..problem }));
        }
        problems.sort();
        problems.dedup();
        let [appeared, ended] = state.update(&problems);
        for Problem { kind, summary, .. } in ended {
            tracing::info!(kind, "resolved: {summary}");
        }
        for Problem { kind, severity, summary, consequence, remedy, .. } in appeared {
            tracing::warn!(
                kind,
                severity = severity.name(),
                "problem: {summary}; {consequence}. Remedy: {remedy}"
            );
        }
        problems
    }

    /// Runs all checks, and counts the problems of every kind and severity, including those without any.
    pub fn counts(&self) -> BTreeMap<(&'static str, Severity), usize> {
        let mut counts = BTreeMap::new();
        for (kind, _) in &self.0.lock().checks {
            counts.extend([Severity::Error, Severity::Warning].map(|severity| ((*kind, severity), 0)));
        }
        for problem in self.check() {
            *counts.entry((problem.kind, problem.severity)).or_default() += 1;
        }
        counts
    }
}

impl State {
    /// Returns the problems that have appeared, and those that have ended.
    fn update(&mut self, problems: &[Problem]) -> [Vec<Problem>; 2] {
        let mut previous = std::mem::take(&mut self.logged);
        let mut appeared = vec![];
        for problem in problems {
            self.logged.entry(problem.identity()).or_insert_with_key(|identity| {
                previous.remove(identity).unwrap_or_else(|| {
                    appeared.push(problem.clone());
                    problem.clone()
                })
            });
        }
        [appeared, previous.into_values().collect()]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_quoted_for_a_shell() {
        assert_eq!(["a-1", "it's $x"].map(shell_word), ["a-1", r"'it'\''s $x'"]);
    }

    #[test]
    fn only_an_address_of_several_brokers_is_a_duplicate() {
        let listeners = [(1, "a", 1), (2, "A", 1), (3, "a", 2), (3, "a", 2)];
        let listeners =
            listeners.map(|(id, host, port)| (BrokerId(id), HostPort { host: host.into(), port }));
        let found: Vec<_> =
            duplicate_addresses(listeners.into()).into_iter().map(|found| found.summary).collect();
        assert_eq!(found, ["nodes 1,2 have the same address in advertised.listeners: a:1"]);
    }

    #[test]
    fn a_text_is_one_line_of_limited_length() {
        let problem = Problem::new("a\tb\nc\x1b", "é".repeat(5_000), "d");
        assert_eq!((&*problem.summary, problem.consequence.chars().count()), ("a b c ", MAX_TEXT_CHARS));
    }

    #[test]
    fn a_problem_appears_once_and_ends_once_although_its_figures_change() {
        let mut state = State::default();
        let mut step = |queues: &[(&str, u32)]| {
            let full = |&(topic, n): &(&str, u32)| Problem::new(format!("{topic}{n}"), "", "").topic(topic);
            let changes = state.update(&queues.iter().map(full).collect::<Vec<_>>());
            changes.map(|list| list.into_iter().map(|problem| problem.summary).collect::<String>())
        };
        assert_eq!(step(&[("a", 1)]), ["a1", ""]);
        assert_eq!(step(&[("a", 2), ("b", 1)]), ["b1", ""]);
        assert_eq!(step(&[("b", 2)]), ["", "a1"]);
        assert_eq!(step(&[("a", 3)]), ["a3", "b1"]);
    }
}
