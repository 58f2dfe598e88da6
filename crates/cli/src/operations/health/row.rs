//! A problem as a node reports it, and as commands show it.

use crate::terminal::layout::{hanging, labelled};
use crate::terminal::output::{Table, visible};
use common::problems::{self, Problem, ProblemEvidence, ProblemSubject, Severity};
use common::types::counted;
use serde_json::json;
use transport::wire::tagged;

/// A state of the cluster that somebody should change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StatusRow {
    pub severity: Severity,
    pub problem: String,
    pub consequence: String,
    pub remedy: String,
    pub subject: Option<ProblemSubject>,
    pub observation: Option<ProblemEvidence>,
    /// Further consequences, which only people get. Scripts have rows for them.
    pub effects: Vec<String>,
}

impl From<Problem> for StatusRow {
    fn from(problem: Problem) -> StatusRow {
        let observation = problem.observation().cloned();
        let Problem { severity, summary, consequence, remedy, subject, .. } = problem;
        StatusRow { severity, problem: summary, consequence, remedy, subject, observation, effects: vec![] }
    }
}

impl StatusRow {
    /// Reads a line of a broker's report, unless the commands find its kind themselves. Later releases may add fields
    /// and subjects.
    pub(super) fn parse(line: &str) -> Option<StatusRow> {
        let mut fields = line.split('\t');
        let severity = if fields.next()? == tagged::WARNING { Severity::Warning } else { Severity::Error };
        let [problem, consequence, remedy] =
            [fields.next()?, fields.next()?, fields.next()?].map(String::from);
        if matches!(fields.next(), Some(problems::AVAILABILITY | problems::DISK)) {
            return None;
        }
        let subject = fields.next().and_then(|json| serde_json::from_str(json).ok());
        let observation = fields.next().and_then(|json| serde_json::from_str(json).ok());
        Some(StatusRow { severity, problem, consequence, remedy, subject, observation, effects: vec![] })
    }

    /// A warning does not make a command fail.
    pub fn is_warning(&self) -> bool {
        self.severity == Severity::Warning
    }

    fn damaged_topic(&self) -> Option<&str> {
        match self.subject.as_ref()? {
            ProblemSubject::DamagedRecords { topic, .. } | ProblemSubject::SuspectReplica { topic, .. } => {
                Some(topic)
            }
            _ => None,
        }
    }
}

pub fn table(problems: &[StatusRow]) -> Table {
    let mut table = Table::new(&["problem", "consequence", "remedy"]);
    for row @ StatusRow { problem, consequence, remedy, .. } in problems {
        let label = if row.is_warning() { "warning: " } else { "" };
        table.push([format!("{label}{problem}").into(), consequence.as_str().into(), remedy.as_str().into()]);
    }
    let facts = |row: &StatusRow| json!({ "isWarning": row.is_warning(), "damagedTopic": row.damaged_topic(), "effects": row.effects });
    table.add_fact("problems", problems.iter().map(facts).collect());
    table
}

/// The verdict, and a block for each problem. Problems with the same consequence and remedy share their block.
pub fn report(problems: &[StatusRow], width: usize) -> String {
    let warnings = problems.iter().filter(|row| row.is_warning()).count();
    let mut text = match (problems.len() - warnings, counted(warnings, "warning")) {
        (0, _) if warnings == 0 => "healthy: no problems found\n".to_owned(),
        (0, warnings) => format!("healthy, with {warnings}\n"),
        (errors, _) if warnings == 0 => format!("unhealthy: {}\n", counted(errors, "problem")),
        (errors, warnings) => format!("unhealthy: {}, {warnings}\n", counted(errors, "problem")),
    };
    for (index, first) in problems.iter().enumerate() {
        let is_alike = |row: &StatusRow| {
            (row.severity, &row.remedy) == (first.severity, &first.remedy)
                && (row.consequence == first.consequence
                    || row.consequence.is_empty()
                    || first.consequence.is_empty())
        };
        if problems[..index].iter().any(is_alike) {
            continue;
        }
        let label = if first.is_warning() { "warning: " } else { "" };
        let mut effects = vec![];
        for row in problems[index..].iter().filter(|row| is_alike(row)) {
            text += &format!("\n{}", hanging(label, &visible(&row.problem), 4, width));
            effects.extend([&row.consequence].into_iter().chain(&row.effects).filter(|it| !it.is_empty()));
        }
        effects.dedup();
        let effects = effects.into_iter().map(|effect| ("  effect: ", effect));
        for (label, sentence) in effects.chain([("  remedy: ", &first.remedy)]) {
            text += &format!("\n{}", labelled(label, &visible(sentence), width));
        }
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_subject_or_observation_is_ignored() {
        let parsed = |fields: &str| {
            let row = StatusRow::parse(&format!("problem\ta\tb\tc\tkind\t{fields}")).unwrap();
            (row.subject, row.observation)
        };
        let (subject, observation) = parsed("{\"certificate\":{\"node\":2}}\t{\"failed_link\":{\"to\":3}}");
        assert_eq!(subject, Some(ProblemSubject::Certificate { node: 2 }));
        assert_eq!(observation, Some(ProblemEvidence::FailedLink { to: 3 }));
        assert_eq!(parsed("null\tnull"), (None, None));
        assert_eq!(parsed("{\"later\":{}}\t{\"later\":{}}"), (None, None));
    }
}
