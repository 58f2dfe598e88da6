//! The results of a change to several topics, partitions or groups, each of which can fail on its own.

use super::error::ClientError;
use common::types::NamedPartition;
use std::collections::BTreeMap;

/// The number of items that a message names.
const MAX_NAMED: usize = 10;

pub type PartitionOutcomes<T> = BTreeMap<NamedPartition, Result<T, ClientError>>;

#[derive(Debug, Default)]
pub struct ItemOutcomes {
    done: Vec<String>,
    errors: Vec<ClientError>,
}

impl ItemOutcomes {
    pub fn add(&mut self, subject: String, outcome: Result<(), ClientError>) {
        match outcome {
            Ok(()) => self.done.push(subject),
            Err(error) => self.errors.push(error),
        }
    }

    /// Adds the error code and message of a response.
    pub fn check(&mut self, subject: String, code: i16, message: Option<&str>) {
        let outcome = ClientError::check(&subject, code, message);
        self.add(subject, outcome);
    }

    /// Returns the number of items, or else the first error. Its message also names the other errors, and the
    /// successful items after a `verb` such as `deleted`.
    pub fn finish(self, verb: &str) -> Result<usize, ClientError> {
        let mut others: Vec<String> = self.errors.iter().map(ToString::to_string).collect();
        others.dedup();
        let Some(first) = self.errors.into_iter().next() else { return Ok(self.done.len()) };
        // A terminal escapes the line breaks of a message, except those before an indented item.
        let mut rest = String::new();
        if others.len() > 1 {
            rest += &format!("\n  {}", abridged(&others[1..], "\n  "));
        }
        if !self.done.is_empty() {
            rest += &format!("\n  {verb}: {}. Retry the command for the rest", abridged(&self.done, ", "));
        }
        Err(match first {
            ClientError::Refused { subject, code, why } => {
                ClientError::Refused { subject, code, why: why + &rest }
            }
            first if rest.is_empty() => first,
            first => ClientError::Unreachable { address: "a broker".into(), why: format!("{first}{rest}") },
        })
    }
}

fn abridged(items: &[String], separator: &str) -> String {
    match items.split_at(items.len().min(MAX_NAMED)) {
        (named, []) => named.join(separator),
        (named, rest) => format!("{}{separator}and {} more", named.join(separator), rest.len()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::types::ErrorCode;

    #[test]
    fn a_partial_failure_names_every_item() {
        let mut outcomes = ItemOutcomes::default();
        outcomes.check("topic a".into(), ErrorCode::UnknownTopicOrPartition.code(), None);
        outcomes.check("topic b".into(), 0, None);
        outcomes.check("topic c".into(), ErrorCode::PolicyViolation.code(), Some("protected"));
        let error = outcomes.finish("deleted").unwrap_err();
        assert_eq!(error.code(), Some(ErrorCode::UnknownTopicOrPartition));
        let expected = "topic a: does not exist\n  topic c: protected\n  deleted: topic b. Retry the command for the rest";
        assert_eq!(error.to_string(), expected);
    }
}
