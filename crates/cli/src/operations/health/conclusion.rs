//! Tells causes from their effects, so that people get one problem for each cause.

use super::StatusRow;
use common::problems::ProblemEvidence::{self, *};

/// The rows that no other row explains. What follows from them is omitted, or is among their effects.
pub(crate) fn conclusions(rows: &[StatusRow]) -> Vec<StatusRow> {
    let mut causes = Vec::from_iter(rows.iter().filter(|row| !is_repetition(row, rows)).cloned());
    let mut at = 0;
    while at < causes.len() {
        let Some(cause) = cause_of(&causes[at], &causes) else {
            at += 1;
            continue;
        };
        let effect = format!("{}; {}", causes[at].problem, causes[at].consequence);
        match causes[cause].observation {
            // It names the partitions on which writes fail.
            Some(LostQuorum { .. }) if !causes[cause].effects.is_empty() => {}
            Some(Missing { .. }) => {
                causes[cause].consequence.clear();
                causes[cause].effects.push(effect);
            }
            _ => causes[cause].effects.push(effect),
        }
        causes.remove(at);
    }
    causes
}

/// The nodes whose absence an observation shows, and its distance from the cause of that absence.
fn absence(observation: &ProblemEvidence) -> Option<(&[i32], u8)> {
    let one = std::slice::from_ref;
    Some(match observation {
        LostQuorum { silent } => (silent, 0),
        Refused { node } | Overloaded { node } => (one(node), 1),
        Missing { node } => (one(node), 2),
        Silent { node } => (one(node), 3),
        Unreachable { nodes } => (nodes, 4),
        SilentVoter { node } | FailedLink { to: node } => (one(node), 4),
        SilentController | NoController { .. } | UnusableDisk { .. } | MissingReplicas { .. } => return None,
    })
}

/// Whether another row reports the same outage, and is closer to its cause.
fn is_repetition(row: &StatusRow, rows: &[StatusRow]) -> bool {
    let Some(own) = &row.observation else { return false };
    rows.iter().filter_map(|other| other.observation.as_ref()).any(|other| {
        match (absence(own), absence(other)) {
            (Some((nodes, distance)), Some((explained, closer))) => {
                closer < distance && nodes.iter().all(|node| explained.contains(node))
            }
            _ => matches!((own, other), (NoController { .. }, LostQuorum { .. } | SilentController)),
        }
    })
}

/// The position of the row below which this one belongs.
fn cause_of(row: &StatusRow, rows: &[StatusRow]) -> Option<usize> {
    let find = |is_cause: &dyn Fn(&ProblemEvidence) -> bool| {
        rows.iter().position(|other| other.observation.as_ref().is_some_and(is_cause))
    };
    let stops_replicas = |cause: &ProblemEvidence, node: &i32| match cause {
        UnusableDisk { node: own } => own == node,
        SilentVoter { .. } | Unreachable { .. } | FailedLink { .. } => false,
        cause => absence(cause).is_some_and(|(nodes, _)| nodes.contains(node)),
    };
    match row.observation.as_ref()? {
        FailedLink { to } => find(&|cause| matches!(cause, Unreachable { nodes } if nodes.contains(to))),
        MissingReplicas { nodes } => {
            // A partition with a failed leader can elect no other one.
            let lost = find(
                &|cause| matches!(cause, LostQuorum { silent } if nodes.iter().any(|it| silent.contains(it))),
            );
            let causes: Option<Vec<usize>> =
                nodes.iter().map(|node| find(&|cause| stops_replicas(cause, node))).collect();
            causes.and_then(|causes| causes.into_iter().max()).or(lost)
        }
        _ => None,
    }
}
