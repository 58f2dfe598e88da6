//! Plans, confirms and reports the changes of direction: create, promote, failover, failback and rejoin.

use super::{MirrorCommand, TransitionArgs, check_errors, differences, tables};
use crate::terminal::duration::duration_text;
use crate::terminal::error::CommandError;
use crate::terminal::output::StandardStream;
use crate::terminal::screen::Screen;
use common::mirror::*;
use common::types::counted;
use std::collections::BTreeSet;

impl MirrorCommand<'_> {
    pub(super) async fn create(&mut self, creation: MirrorCreation, yes: bool) -> Result<(), CommandError> {
        let request =
            |confirmed| MirrorChangeRequest::Create(MirrorCreation { confirmed, ..creation.clone() });
        let question = |discarded| match discarded {
            0 => "Mirror these topics, read-only?".into(),
            _ => format!(
                "Discard {} of this cluster for good, and mirror these topics?",
                counted(discarded, "record")
            ),
        };
        self.follow(request, question, "the mirror may exist already: see drave mirror list", yes).await
    }

    pub(super) async fn rejoin(&mut self, args: TransitionArgs) -> Result<(), CommandError> {
        let request =
            |confirmed| MirrorChangeRequest::Rejoin(MirrorRejoin { topics: args.topic.clone(), confirmed });
        let question = |discarded| {
            format!(
                "Discard {} of this cluster for good, replace its groups' offsets with the source's, and mirror these topics again, read-only?",
                counted(discarded, "record")
            )
        };
        let advice = format!("the topics may be read-only already: see drave mirror show {}", self.name);
        self.follow(request, question, &advice, args.yes).await
    }

    /// Makes topics follow the source. `request` and `question` receive the number of records to discard.
    async fn follow(
        &mut self,
        request: impl Fn(Option<i64>) -> MirrorChangeRequest,
        question: impl Fn(i64) -> String,
        interruption_advice: &str,
        yes: bool,
    ) -> Result<(), CommandError> {
        let plan = self.send(request(None)).await?;
        if plan.errors.is_empty() {
            self.screen.show(tables::plan(&plan))?;
        }
        self.show_findings(&plan, &MirrorReport::default())?;
        check_errors(&plan)?;
        let discarded = plan.plan.iter().map(|planned| planned.to_discard).sum();
        self.screen.bind_consent(consequences(&plan))?;
        self.screen.confirm(&question(discarded), yes)?;
        self.screen.on_interrupt(interruption_advice);
        let result = self.send(request(Some(discarded))).await?;
        self.show_findings(&result, &plan)?;
        check_errors(&result)?;
        Ok(self
            .screen
            .tell(format!("the mirror is running: follow it with drave mirror show {}", self.name))?)
    }

    pub(super) async fn promote(
        &mut self,
        args: TransitionArgs,
        is_failover: bool,
    ) -> Result<(), CommandError> {
        let request = |is_confirmed| {
            MirrorChangeRequest::Promote(MirrorPromotion {
                topics: args.topic.clone(),
                is_failover,
                is_confirmed,
            })
        };
        let mut shown = MirrorReport::default();
        if self.screen.is_confirmed() {
            let plan = self.send(request(false)).await?;
            check_errors(&plan)?;
            self.screen.bind_consent(consequences(&plan))?;
        } else if !args.yes || matches!(self.screen, Screen::Page(_)) {
            let plan = self.send(request(false)).await?;
            if plan.errors.is_empty() {
                self.show_ends(&plan, &shown, is_failover)?;
            }
            self.show_findings(&plan, &shown)?;
            check_errors(&plan)?;
            self.screen.bind_consent(consequences(&plan))?;
            let risk = risk(&plan, is_failover);
            self.screen
                .confirm(&format!("{risk} Stop mirroring these topics, and make them writable?"), false)?;
            shown = plan;
        } else {
            self.screen.end_plan()?;
        }
        let name = self.name.clone();
        self.screen
            .on_interrupt(&format!("the topics may be writable already: see drave mirror show {name}"));
        let mut result = self.send(request(true)).await?;
        result.topics.retain(|topic| topic.link.state.is_writable());
        if result.topics.is_empty() && !result.errors.is_empty() {
            self.show_findings(&result, &shown)?;
            return check_errors(&result);
        }
        self.show_ends(&result, &shown, is_failover)?;
        self.show_findings(&result, &shown)?;
        self.screen.tell(format!("topics made writable: {}", result.topics.len()))?;
        if is_failover && !result.topics.is_empty() {
            let copies_acls = result.mirrors.iter().any(|it| it.name == name && it.options.copies_acls);
            let acls = if copies_acls { " --acls" } else { "" };
            self.tell_all(&[
                format!("to discard this cluster's new records and resume mirroring, as after a drill: run `drave mirror rejoin {name}` on this cluster"),
                format!("to keep them and replicate them to the source cluster: run `drave mirror create NAME --failback{acls} --from-bootstrap HOST:PORT` on the source cluster, with --from-config for a login"),
            ])?;
        }
        check_errors(&result)
    }

    /// Omits the table if the plan on the screen has the same ends.
    fn show_ends(
        &mut self,
        report: &MirrorReport,
        shown: &MirrorReport,
        is_failover: bool,
    ) -> Result<(), CommandError> {
        if shown.topics.is_empty() || ends(report) != ends(shown) {
            self.screen.show(tables::ends(report))?;
        }
        let ages = report.topics.iter().flat_map(|topic| topic.positions.values()).filter_map(|it| it.lag_ms);
        if is_failover {
            // A copy counts as complete until its source has been silent for some seconds.
            let age = ages.max().filter(|ms| *ms > 0).map_or("few seconds".into(), duration_text);
            self.screen.tell(format!("warning: any number of records from the last {age} can be missing"))?;
        }
        Ok(())
    }

    /// Shows the differences, ages and notes of a report, except those of a plan that is on the screen already.
    fn show_findings(&mut self, report: &MirrorReport, shown: &MirrorReport) -> Result<(), CommandError> {
        let known = BTreeSet::from_iter(&shown.differences);
        let new = Vec::from_iter(report.differences.iter().filter(|it| !known.contains(it)).cloned());
        if !new.is_empty() {
            let (mut table, rest) = differences::table(&new, self.screen.may_abridge(StandardStream::Error));
            table.add_heading(format!("differences from the source ({}):", differences::counts(&new)));
            self.screen.show_aside(table)?;
            self.tell_all(rest.as_slice())?;
        }
        let notes = report.notes.iter().filter(|note| !shown.notes.contains(note)).cloned();
        self.tell_all(&Vec::from_iter(differences::ages(report).into_iter().chain(notes)))
    }
}

/// The end of each partition, here and at the source.
fn ends(report: &MirrorReport) -> Vec<impl PartialEq> {
    let partitions = report.topics.iter().flat_map(tables::each);
    let ends = partitions
        .map(|(topic, index, position)| (&topic.name, index, position.map(|it| (it.end, it.source_end))));
    ends.collect()
}

/// The first sentence of the question before a promotion or failover.
fn risk(plan: &MirrorReport, is_failover: bool) -> &'static str {
    let is_copied = plan.topics.iter().flat_map(tables::each).all(|(topic, index, position)| {
        position.and_then(MirrorPosition::lag) == Some(0) && topic.link.partition(index).losses().is_empty()
    });
    let is_doubtful = |it: &MirrorDifference| {
        it.kind == DifferenceKind::Records || it.effect == DifferenceEffect::LosesRecords
    };
    if is_failover {
        "Records that have not arrived stay missing."
    } else if is_copied && !plan.differences.iter().any(is_doubtful) {
        "All records have arrived."
    } else {
        "The records may differ from the source's, as listed above."
    }
}

/// The parts of a plan to which the user consents. They exclude everything that changes while the source is in use:
/// ages, lag, open transactions, the records to copy, and the offsets in the details.
fn consequences(plan: &MirrorReport) -> BTreeSet<String> {
    let topics = plan.topics.iter().map(|topic| format!("topic {}", topic.name));
    let discards =
        plan.plan.iter().map(|it| format!("{} to discard in {}", counted(it.to_discard, "record"), it.topic));
    let mismatches = plan
        .differences
        .iter()
        .filter(|it| it.fails_verification() && it.kind != DifferenceKind::Transaction)
        .map(|it| format!("a mismatch in {} {}", it.kind.name(), it.subject));
    topics.chain(discards).chain(mismatches).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(to_copy: i64, to_discard: i64, differences: &[MirrorDifference]) -> MirrorReport {
        MirrorReport {
            plan: vec![PlannedCopy { topic: "orders".into(), partitions: 1, to_copy, to_discard }],
            differences: differences.into(),
            comparison_age_ms: Some(to_copy as u64),
            ..MirrorReport::default()
        }
    }

    fn loss(kind: DifferenceKind, detail: &str) -> MirrorDifference {
        MirrorDifference::new(DifferenceEffect::LosesRecords, kind, "orders-0", detail)
    }

    #[test]
    fn consent_survives_a_busy_source_but_no_further_loss() {
        let agreed = consequences(&plan(5, 2, &[loss(DifferenceKind::Offset, "5 at the source")]));
        let busy = [
            loss(DifferenceKind::Offset, "9 at the source"),
            loss(DifferenceKind::Records, "4 have yet to arrive").lag_if(true),
            loss(DifferenceKind::Transaction, "it is open"),
        ];
        assert_eq!(consequences(&plan(9, 2, &busy)), agreed);
        for worse in [plan(5, 3, &[]), plan(5, 2, &[loss(DifferenceKind::Records, "it starts later")])] {
            assert!(!consequences(&worse).is_subset(&agreed), "{worse:?}");
        }
    }

    #[test]
    fn a_doubt_about_records_withholds_the_assurance() {
        let doubt =
            MirrorDifference::new(DifferenceEffect::Warning, DifferenceKind::Records, "t-0", "unknown");
        let user = MirrorDifference { kind: DifferenceKind::User, ..doubt.clone() };
        assert_eq!(risk(&plan(0, 0, &[user]), false), "All records have arrived.");
        assert!(risk(&plan(0, 0, &[doubt]), false).contains("may differ"));
    }
}
