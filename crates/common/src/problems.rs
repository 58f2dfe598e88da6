//! The problem registry of a node: the states in which records do not flow or are at risk.
//!
//! A component registers a check, which derives problems from its current state. A problem therefore ends with its
//! cause, and request paths pay nothing. `drave status`, the console, the metrics and the log all read this registry.

use std::collections::BTreeMap;
use storage::sync::Mutex;

/// Group names and setting values can have 32 KiB.
const MAX_TEXT_CHARS: usize = 1_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Makes `drave status` fail.
    #[default]
    Error,
    Warning,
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
        Problem { summary: String::new(), remedy: String::new(), ..self.clone() }
    }
}

/// Users choose parts of the text. They must not be able to add lines to a report, or to control a terminal.
fn one_line(text: &str) -> String {
    text.chars().take(MAX_TEXT_CHARS).map(|c| if c.is_control() { ' ' } else { c }).collect()
}

/// Reads only memory, and takes no lock that is held during disk I/O: it must work while a disk hangs.
pub type ProblemCheck = Box<dyn Fn() -> Vec<Problem> + Send + Sync>;

#[derive(Default)]
pub struct ProblemRegistry {
    checks: Mutex<Vec<(&'static str, ProblemCheck)>>,
    /// The problems at the last call of `changes`, by identity.
    known: Mutex<BTreeMap<Problem, Problem>>,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct ProblemChanges {
    pub appeared: Vec<Problem>,
    pub ended: Vec<Problem>,
}

impl ProblemRegistry {
    /// `kind` becomes a metric label. Several checks may share one.
    pub fn register(&self, kind: &'static str, check: ProblemCheck) {
        self.checks.lock().push((kind, check));
    }

    pub fn kinds(&self) -> Vec<&'static str> {
        let mut kinds: Vec<_> = self.checks.lock().iter().map(|(kind, _)| *kind).collect();
        kinds.sort_unstable();
        kinds.dedup();
        kinds
    }

    /// Runs all checks. The result is sorted and has no duplicates.
    pub fn current(&self) -> Vec<Problem> {
        let mut problems = vec![];
        for (kind, check) in self.checks.lock().iter() {
            problems.extend(check().into_iter().map(|problem| Problem { kind, ..problem }));
        }
        problems.sort();
        problems.dedup();
        problems
    }

    /// The problems that have appeared or ended since the previous call.
    pub fn changes(&self) -> ProblemChanges {
        let mut known = self.known.lock();
        let mut previous = std::mem::take(&mut *known);
        let mut appeared = vec![];
        for problem in self.current() {
            known.entry(problem.identity()).or_insert_with_key(|identity| {
                previous.remove(identity).unwrap_or_else(|| {
                    appeared.push(problem.clone());
                    problem
                })
            });
        }
        ProblemChanges { appeared, ended: previous.into_values().collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    #[test]
    fn a_text_is_one_line_of_limited_length() {
        let problem = Problem::new("a\tb\nc\x1b", "é".repeat(5_000), "d");
        assert_eq!((&*problem.summary, problem.consequence.chars().count()), ("a b c ", MAX_TEXT_CHARS));
    }

    #[test]
    fn a_problem_appears_once_and_ends_once_although_its_figures_change() {
        let (registry, state) = (ProblemRegistry::default(), Arc::new(Mutex::new(vec![])));
        let checked = state.clone();
        registry.register("queue", Box::new(move || checked.lock().clone()));
        let step = |queues: &[(&str, u32)]| {
            let full = |&(topic, n): &(&str, u32)| Problem::new(format!("{topic}{n}"), "", "").topic(topic);
            *state.lock() = queues.iter().map(full).collect();
            let ProblemChanges { appeared, ended } = registry.changes();
            [appeared, ended].map(|list| list.into_iter().map(|problem| problem.summary).collect::<String>())
        };
        assert_eq!(step(&[("a", 1)]), ["a1", ""]);
        assert_eq!(step(&[("a", 2), ("b", 1)]), ["b1", ""]);
        assert_eq!(step(&[("b", 2)]), ["", "a1"]);
        assert_eq!(step(&[("a", 3)]), ["a3", "b1"]);
    }
}
