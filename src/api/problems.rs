//! The report of the problem registry for `drave status` and the console.

use super::authorizer::Resource;
use super::context::{Context, Node};
use common::problems::{Problem, Severity};
use metadata::change::Operation;
use transport::wire::tagged;

/// The most problems that a report lists. One more line counts the others.
const MAX_PROBLEMS: usize = 100;

fn resources(problem: &Problem) -> impl Iterator<Item = Resource<'_>> {
    let topics = problem.topics.iter().map(|name| Resource::Topic(name));
    topics.chain(problem.groups.iter().map(|name| Resource::Group(name)))
}

fn line(Problem { severity, summary, consequence, remedy, kind, .. }: &Problem) -> String {
    let severity = if *severity == Severity::Warning { tagged::WARNING } else { "problem" };
    format!("{severity}\t{summary}\t{consequence}\t{remedy}\t{kind}\n")
}

/// The report of the problems that the client may see.
pub(super) fn report(cx: &Context<Node>) -> String {
    let image = cx.node.metadata.image();
    let mut problems = cx.node.problems.check();
    problems
        .retain(|problem| resources(problem).all(|resource| cx.may(&image, Operation::Describe, resource)));
    lines(problems)
}

fn lines(mut problems: Vec<Problem>) -> String {
    problems.sort();
    let omitted = problems.split_off(problems.len().min(MAX_PROBLEMS));
    if let Some(worst) = omitted.first() {
        let count = format!("a node reports more problems: {}", omitted.len());
        let mut summary =
            Problem::new(count, "these problems are not listed", "resolve the listed problems first");
        summary.severity = worst.severity;
        problems.push(summary);
    }
    problems.iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_do_not_displace_problems() {
        let warnings = (0..150).map(|number| Problem::new(number.to_string(), "", "").warning());
        let report = lines(warnings.chain([Problem::new("full", "", "")]).collect());
        let lines: Vec<&str> = report.lines().collect();
        assert_eq!((lines.len(), lines[0]), (MAX_PROBLEMS + 1, "problem\tfull\t\t\t"));
        assert!(lines[MAX_PROBLEMS].starts_with("warning\ta node reports more problems: 51\t"));
    }
}
