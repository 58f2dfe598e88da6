//! The problems that a broker reports to `drave status` and the console.
//!
//! Nothing is stored: each request derives them from the state of the components, so a problem ends with its cause.

use super::authorizer::Resource;
use super::context::{BrokerContext, Context, Node};
use metadata::change::Operation;
use transport::wire::tagged;

/// The most problems that a report lists. One more line counts the others.
const MAX_PROBLEMS: usize = 100;
/// Names of groups and values of settings can have 32 KiB.
const MAX_TEXT_CHARS: usize = 1_000;

/// A state that somebody should change. Warnings sort last.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Problem {
    is_warning: bool,
    problem: String,
    consequence: String,
    remedy: String,
    topics: Vec<String>,
    groups: Vec<String>,
}

impl Problem {
    pub fn new(
        problem: impl Into<String>,
        consequence: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Problem {
        Problem {
            problem: problem.into(),
            consequence: consequence.into(),
            remedy: remedy.into(),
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
        Problem { is_warning: true, ..self }
    }

    fn resources(&self) -> impl Iterator<Item = Resource<'_>> {
        let topics = self.topics.iter().map(|name| Resource::Topic(name));
        topics.chain(self.groups.iter().map(|name| Resource::Group(name)))
    }

    fn line(&self) -> String {
        let severity = if self.is_warning { tagged::WARNING } else { "problem" };
        [severity, &self.problem, &self.consequence, &self.remedy].map(field).join("\t") + "\n"
    }
}

/// Users choose parts of the text. They must not be able to add lines to the report, or to control a terminal.
fn field(text: &str) -> String {
    text.chars().take(MAX_TEXT_CHARS).map(|c| if c.is_control() { ' ' } else { c }).collect()
}

fn of_broker(node: &BrokerContext) -> Vec<Problem> {
    let mut problems = node.scheduler.problems();
    problems.extend(node.setting_problems());
    problems.extend(node.queues.problems());
    problems.extend(super::share_figures::problems(node));
    problems
}

/// The report of the problems that the client may see.
pub(super) fn report(cx: &Context<Node>) -> String {
    let Node::Broker(node) = &cx.node else { return String::new() };
    let image = node.metadata.image();
    let mut problems = of_broker(node);
    problems
        .retain(|problem| problem.resources().all(|resource| cx.may(&image, Operation::Describe, resource)));
    lines(problems)
}

fn lines(mut problems: Vec<Problem>) -> String {
    problems.sort();
    problems.dedup();
    let omitted = problems.split_off(problems.len().min(MAX_PROBLEMS));
    if let Some(worst) = omitted.first() {
        let count = format!("a node reports {} more", omitted.len());
        let summary = Problem::new(count, "they are not listed", "resolve the listed ones first");
        problems.push(Problem { is_warning: worst.is_warning, ..summary });
    }
    problems.iter().map(Problem::line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_is_one_line_of_limited_length() {
        let problem = Problem::new("a\tb\nc\x1b", "é".repeat(5_000), "d");
        let expected = format!("problem\ta b c \t{}\td\n", "é".repeat(MAX_TEXT_CHARS));
        assert_eq!(lines(vec![problem.clone(), problem]), expected);
    }

    #[test]
    fn warnings_do_not_displace_problems() {
        let warnings = (0..150).map(|number| Problem::new(number.to_string(), "", "").warning());
        let report = lines(warnings.chain([Problem::new("full", "", "")]).collect());
        let lines: Vec<&str> = report.lines().collect();
        assert_eq!((lines.len(), lines[0]), (MAX_PROBLEMS + 1, "problem\tfull\t\t"));
        assert!(lines[MAX_PROBLEMS].starts_with("warning\ta node reports 51 more\t"));
    }
}
