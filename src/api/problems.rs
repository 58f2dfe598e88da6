//! The report of the problem registry for `drave status` and the console.

use super::authorizer::Resource;
use super::context::{Context, Node};
use common::problems::{Problem, ProblemSubject, Severity};
use metadata::change::Operation;
use peer::ReportedProblem;
use serde_json::json;
use transport::wire::tagged::{self, MAX_PROBLEMS};

fn resources<'a>(topics: &'a [String], groups: &'a [String]) -> impl Iterator<Item = Resource<'a>> {
    let topics = topics.iter().map(|name| Resource::Topic(name));
    topics.chain(groups.iter().map(|name| Resource::Group(name)))
}

fn line(problem @ Problem { severity, summary, consequence, remedy, kind, subject, .. }: &Problem) -> String {
    let severity = if *severity == Severity::Warning { tagged::WARNING } else { "problem" };
    let (subject, observation) = (json!(subject), json!(problem.observation()));
    format!("{severity}\t{summary}\t{consequence}\t{remedy}\t{kind}\t{subject}\t{observation}\n")
}

pub(super) fn report(cx: &Context<Node>) -> String {
    lines(visible(cx))
}

/// The problems of a node for the brokers, if it is only a controller.
pub(crate) fn for_brokers(mut problems: Vec<Problem>) -> Vec<ReportedProblem> {
    problems.sort();
    let reported = |problem: Problem| ReportedProblem {
        line: line(&problem),
        topics: problem.topics,
        groups: problem.groups,
    };
    problems.into_iter().take(MAX_PROBLEMS).map(reported).collect()
}

pub(super) async fn controller_report(cx: &Context<Node>) -> String {
    let image = cx.node.metadata.image();
    let is_visible = |problem: &ReportedProblem| {
        resources(&problem.topics, &problem.groups)
            .all(|resource| cx.may(&image, Operation::Describe, resource))
    };
    let problems = cx.node.quorum.controller_problems(&image.brokers).await;
    problems.into_iter().filter(is_visible).map(|problem| problem.line).collect()
}

pub(super) fn damage_report(cx: &Context<Node>) -> String {
    damaged_partitions(&visible(cx))
}

/// The problems that the client may see.
fn visible(cx: &Context<Node>) -> Vec<Problem> {
    let image = cx.node.metadata.image();
    let mut problems = cx.node.problems.check();
    problems.retain(|problem| {
        resources(&problem.topics, &problem.groups)
            .all(|resource| cx.may(&image, Operation::Describe, resource))
    });
    problems
}

/// Has no limit, because commands take an unlisted replica for intact.
fn damaged_partitions(problems: &[Problem]) -> String {
    let damaged = problems.iter().filter_map(|problem| match &problem.subject {
        Some(ProblemSubject::DamagedRecords { topic, partition }) => Some((topic, partition)),
        _ => None,
    });
    json!(Vec::from_iter(damaged)).to_string()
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
    fn all_damage_is_reported_whatever_its_sentence() {
        let damaged =
            (0..150).map(|partition| ProblemSubject::DamagedRecords { topic: "t".into(), partition });
        let subjects = damaged.chain([ProblemSubject::SuspectReplica { topic: "u".into(), partition: 0 }]);
        let problems =
            Vec::from_iter(subjects.map(|subject| Problem::new("reworded", "", "").about(subject)));
        let expected = Vec::from_iter((0..150).map(|partition| ("t", partition)));
        assert_eq!(damaged_partitions(&problems), json!(expected).to_string());
    }

    #[test]
    fn warnings_do_not_displace_problems() {
        let warnings = (0..150).map(|number| Problem::new(number.to_string(), "", "").warning());
        let report = lines(warnings.chain([Problem::new("full", "", "")]).collect());
        let lines: Vec<&str> = report.lines().collect();
        assert_eq!((lines.len(), lines[0]), (MAX_PROBLEMS + 1, "problem\tfull\t\t\t\tnull\tnull"));
        assert!(lines[MAX_PROBLEMS].starts_with("warning\ta node reports more problems: 51\t"));
    }
}
