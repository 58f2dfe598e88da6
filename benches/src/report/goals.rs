//! Whether a run met the goals of its workloads.

use super::compare::{Rounds, is_met, reached};
use super::table::{Table, factor, number, spread};
use crate::record::Record;
use crate::work::{Bed, Bound, DRAVE, Goal, Work};

/// All goals, with the figures that they are judged by.
pub fn with_figures(record: &Record, beds: &[Bed]) -> Table {
    let mut table = Table::new(["row", "workload", "goal", "measured", "met"]);
    for (work, goal) in all(beds) {
        let rounds = Rounds::of(record, work.id);
        let figure = spread(reached(goal, &rounds));
        table.push([&work.row.to_string(), work.title, &in_words(goal), &figure, &outcome(goal, &rounds)]);
    }
    table
}

/// The goals of the measured workloads, with Drave's own figure where a goal is a ratio to another system.
pub fn with_targets(record: &Record, beds: &[Bed]) -> Table {
    let mut table = Table::new(["workload", "figure", "measured", "target", "met"]);
    for (work, goal) in all(beds) {
        let rounds = Rounds::of(record, work.id);
        if rounds.is_empty() {
            continue;
        }
        let figure = match (goal.of, rounds.figure(DRAVE, goal.figure)) {
            (Some(other), Some(own)) => format!("{} ({}) ÷ {other}", goal.figure, number(own.median)),
            _ => goal.figure.into(),
        };
        let (Bound::AtMost(target) | Bound::AtLeast(target)) = goal.bound;
        table.push([
            work.title,
            &figure,
            &spread(reached(goal, &rounds)),
            &factor(target),
            &outcome(goal, &rounds),
        ]);
    }
    table
}

/// The goals of the measured workloads, without their figures.
pub fn outcomes(record: &Record, beds: &[Bed]) -> Table {
    let mut table = Table::new(["workload", "goal", "met"]);
    for (work, goal) in all(beds) {
        let rounds = Rounds::of(record, work.id);
        if !rounds.is_empty() {
            table.push([work.title, &in_words(goal), &outcome(goal, &rounds)]);
        }
    }
    table
}

fn all(beds: &[Bed]) -> impl Iterator<Item = (&Work, &Goal)> {
    let mut works: Vec<&Work> = beds.iter().flat_map(|bed| bed.works).collect();
    works.sort_by_key(|work| work.row);
    works.into_iter().flat_map(|work| work.goals.iter().map(move |goal| (work, goal)))
}

fn outcome(goal: &Goal, rounds: &Rounds<'_>) -> String {
    // A failed round of Drave fails the goal; the other system may lack some.
    if rounds.failed(DRAVE).is_some() {
        return "**failed**".into();
    }
    let Some(reached) = reached(goal, rounds) else {
        let failed = goal.of.filter(|other| rounds.failed(other).is_some());
        return failed.map_or("not measured".into(), |other| format!("{other} failed"));
    };
    if is_met(goal.bound, reached.median) { "yes" } else { "**no**" }.into()
}

fn in_words(goal: &Goal) -> String {
    let (bound, times) = match goal.bound {
        Bound::AtMost(times) => ("at most", times),
        Bound::AtLeast(times) => ("at least", times),
    };
    match goal.of {
        Some(other) => format!("{} {bound} {} × {other}", goal.figure, factor(times)),
        None => format!("{} {bound} {}", goal.figure, factor(times)),
    }
}
