//! The differences between a mirror and its source, as `verify` and the plans of transitions show them.

use crate::terminal::duration::duration_text;
use crate::terminal::output::Table;
use common::mirror::{DifferenceEffect, MirrorDifference, MirrorReport};

/// For each status, so that lag cannot push the warnings out of an abridged list.
const ABRIDGED_ROWS: usize = 15;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum DifferenceStatus {
    Mismatch,
    Lag,
    Warning,
}

impl DifferenceStatus {
    const ALL: [(DifferenceStatus, &str); 3] = [
        (DifferenceStatus::Mismatch, "mismatch"),
        (DifferenceStatus::Lag, "lag"),
        (DifferenceStatus::Warning, "warning"),
    ];

    pub(super) fn includes(self, difference: &MirrorDifference) -> bool {
        self == match difference.effect {
            _ if difference.fails_verification() => DifferenceStatus::Mismatch,
            DifferenceEffect::Warning => DifferenceStatus::Warning,
            _ => DifferenceStatus::Lag,
        }
    }
}

/// Returns the table and, if it omits rows, a line that says so.
pub fn table(differences: &[MirrorDifference], is_abridged: bool) -> (Table, Option<String>) {
    let mut table = Table::new(&["status", "effect", "kind", "name", "detail"]);
    let (limit, mut omitted) = (if is_abridged { ABRIDGED_ROWS } else { usize::MAX }, 0);
    for (status, name) in DifferenceStatus::ALL {
        let mut rows = differences.iter().filter(|it| status.includes(it));
        for MirrorDifference { effect, kind, subject, detail, .. } in rows.by_ref().take(limit) {
            table.push([
                name.into(),
                (status != DifferenceStatus::Warning).then(|| effect.name()).into(),
                kind.name().into(),
                subject.as_str().into(),
                detail.as_str().into(),
            ]);
        }
        omitted += rows.count();
    }
    (table, (omitted > 0).then(|| format!("and {omitted} more; -o json lists all")))
}

/// `mismatches: 1, lag: 0, warnings: 2`
pub fn counts(differences: &[MirrorDifference]) -> String {
    let [mismatches, lag, warnings] =
        DifferenceStatus::ALL.map(|(status, _)| differences.iter().filter(|it| status.includes(it)).count());
    format!("mismatches: {mismatches}, lag: {lag}, warnings: {warnings}")
}

/// Warns of the parts of a report that are not current.
pub fn ages(report: &MirrorReport) -> Vec<String> {
    let comparison = report.comparison_age_ms.map(duration_text).map(|age| {
        format!(
            "warning: the source has not responded in time; the last comparison is {age} old, and lacks later changes"
        )
    });
    let acls = report.acls_age_ms.map(duration_text).map(|age| {
        format!(
            "warning: the ACLs last followed {age} ago; permissions that were revoked since still apply at the target"
        )
    });
    comparison.into_iter().chain(acls).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::mirror::DifferenceKind;

    #[test]
    fn much_lag_hides_neither_a_mismatch_nor_a_warning() {
        let found = |effect, name: &str| MirrorDifference::new(effect, DifferenceKind::Records, name, "why");
        let mut all = vec![found(DifferenceEffect::LosesRecords, "busy-0").lag_if(true); ABRIDGED_ROWS + 2];
        all.extend([found(DifferenceEffect::RepeatsRecords, "a-0"), found(DifferenceEffect::Warning, "b-0")]);
        assert_eq!(counts(&all), "mismatches: 1, lag: 17, warnings: 1");
        let (abridged, rest) = table(&all, true);
        let rows = abridged.into_json()["rows"].clone();
        assert_eq!(rows[0], serde_json::json!(["mismatch", "repeats records", "records", "a-0", "why"]));
        assert_eq!(rows[ABRIDGED_ROWS + 1], serde_json::json!(["warning", null, "records", "b-0", "why"]));
        assert_eq!(rest.unwrap(), "and 2 more; -o json lists all");
        assert_eq!(table(&all, false).1, None);
    }
}
