//! `drave mirror verify`, and the last comparison, on which a failover relies once the source is lost.

use super::compare::{ClusterComparison, Differences, chosen_topics};
use super::logs::LogState;
use super::problems::late_records;
use super::report::gather;
use super::supervisor::SyncFindings;
use super::{Mirror, MirrorResult};
use client::ClusterClient;
use common::mirror::DifferenceEffect::{LosesRecords, Warning};
use common::mirror::*;
use metadata::controller::MirrorEdit;
use mirror_fetcher::GRACE_TIME;
use std::collections::BTreeSet;

/// An unchanged comparison is stored again after this time, which bounds its apparent age after a restart.
const STORE_INTERVAL_MS: i64 = 600_000;
/// Keeps the entries of the metadata log small.
const MAX_STORED: usize = 100;

impl Mirror {
    pub(super) async fn verify(&self, report: &mut MirrorReport) -> MirrorResult<()> {
        let (mut source, mut findings) = (self.connect(None).await?, self.findings());
        let comparison = self.compare_explained(&mut source, &chosen_topics(&[])?).await?;
        report.missing_records = Some(LogState::missing(&comparison.source.logs, &comparison.local.logs));
        let (mut found, definition) = (comparison.differences, self.definition()?);
        if definition.is_paused && !definition.has_ended {
            found.iter_mut().for_each(|difference| difference.is_lag = false);
        }
        let topics = source.source_topics(None).await?;
        self.find_late_records(&mut source, topics, &mut findings).await?;
        for problem in late_records(&self.image(), &self.name, &findings) {
            let subject = problem.topics.concat();
            found.push(MirrorDifference::new(
                LosesRecords,
                DifferenceKind::Records,
                subject,
                problem.summary,
            ));
        }
        let (writable, copied): (Vec<_>, _) = gather(&self.services, Some(&self.name))
            .await
            .into_iter()
            .partition(|it| it.link.state.is_writable());
        for MirroredTopic { name, link, .. } in writable {
            let detail = format!("it is {}, and no longer compared", link.state.name());
            found.push(MirrorDifference::new(Warning, DifferenceKind::Topic, name, detail));
        }
        found.sort();
        (report.topics, report.differences, report.acls_age_ms) = (copied, found, self.acls_age_ms());
        Ok(())
    }

    /// The comparison, with the reasons why something does not follow.
    pub(super) async fn compare_explained(
        &self,
        source: &mut ClusterClient,
        chosen: &NameMatcher,
    ) -> MirrorResult<ClusterComparison> {
        let (mut comparison, definition) =
            (self.compare_following(source, chosen).await?, self.definition()?);
        explain(&mut comparison.differences, &self.findings());
        if definition.is_paused && !definition.has_ended {
            comparison.differences.push(self.warning("the mirror is paused, so its lag does not shrink"));
        }
        comparison.differences.sort();
        Ok(comparison)
    }

    pub(super) fn warning(&self, detail: impl Into<String>) -> MirrorDifference {
        MirrorDifference::new(Warning, DifferenceKind::Source, &self.name, detail)
    }

    pub(super) fn acls_age_ms(&self) -> Option<u64> {
        self.acls_followed_at().map(|time| self.age_ms(time))
    }

    pub(super) fn age_ms(&self, time: i64) -> u64 {
        (self.now_ms() - time).max(0) as u64
    }

    /// Compares the clusters, and stores the lasting differences.
    pub(super) async fn record_comparison(
        &self,
        source: &mut ClusterClient,
    ) -> MirrorResult<MirrorComparison> {
        let at = self.now_ms();
        let ClusterComparison { differences, local, .. } =
            self.compare_explained(source, &chosen_topics(&[])?).await?;
        let differences = without_elections(differences, &local.logs.leaderless());
        let mut lasting = Vec::from_iter(differences.iter().filter(|it| !it.is_lag).cloned());
        if lasting.len() > MAX_STORED {
            let omitted = lasting.split_off(MAX_STORED).len();
            lasting.push(self.warning(format!("{omitted} further differences were not stored")));
        }
        let is_current = |it: MirrorComparison| it.differences == lasting && at - it.at < STORE_INTERVAL_MS;
        if !self.stored_comparison().is_some_and(is_current) {
            self.edit_all(vec![MirrorEdit::RememberComparison(MirrorComparison {
                at,
                differences: lasting,
            })])
            .await?;
        }
        Ok(MirrorComparison { at, differences })
    }

    pub(super) fn last_comparison(&self) -> Option<MirrorComparison> {
        self.findings().comparison.map(|it| (*it).clone()).or_else(|| self.stored_comparison())
    }

    fn stored_comparison(&self) -> Option<MirrorComparison> {
        self.image().mirror_memory(&self.name)?.comparison.clone().map(without_stored_elections)
    }
}

/// A partition that has no leader here during a comparison will have one again. A failover checks that anew.
fn without_elections(mut found: Differences, leaderless: &BTreeSet<String>) -> Differences {
    found.retain(|it| it.kind != DifferenceKind::Records || !leaderless.contains(&it.subject));
    found
}

/// Release 0.5.0 has stored elections too, and nothing but its sentence identifies them.
fn without_stored_elections(mut stored: MirrorComparison) -> MirrorComparison {
    stored
        .differences
        .retain(|it| it.kind != DifferenceKind::Records || it.detail != "it has no leader here");
    stored
}

/// Adds the supervisor's lasting failures. A difference that they keep from following is no longer lag.
fn explain(found: &mut Differences, findings: &SyncFindings) {
    let is_lasting = findings.failing_since.is_some_and(|time| time.elapsed() >= GRACE_TIME);
    let groups = findings.groups.iter().filter(|_| is_lasting).map(|it| (DifferenceKind::Offset, it));
    let failure = findings.failure.as_ref().filter(|_| is_lasting);
    let is_supervised = |it: &&mut MirrorDifference| {
        !matches!(it.kind, DifferenceKind::Records | DifferenceKind::Transaction)
    };
    let mut reasons = vec![];
    for (kind, (why, names)) in findings.topics.iter().map(|it| (DifferenceKind::Topic, it)).chain(groups) {
        found.iter_mut().filter(is_supervised).for_each(|it| it.is_lag &= !names.contains(&it.subject));
        reasons.extend(
            names
                .iter()
                .map(|name| MirrorDifference::new(Warning, kind, name, format!("it does not follow: {why}"))),
        );
    }
    if let Some(why) = failure {
        found.iter_mut().filter(is_supervised).for_each(|it| it.is_lag = false);
        reasons.push(MirrorDifference::new(
            Warning,
            DifferenceKind::Source,
            "topics, settings and offsets",
            format!("they do not follow: {why}"),
        ));
    }
    found.extend(reasons);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::logs::known_here;

    #[test]
    fn a_past_election_is_no_loss_but_missed_tombstones_remain_one() {
        let missed = PartitionMirror { may_lack_tombstones: true, ..Default::default() };
        let [electing, led] = [("t-0", None), ("t-1", Some(&MirrorPosition::default()))]
            .map(|(label, log)| known_here(label, log, &missed));
        assert_eq!(without_elections([electing, led.clone()].concat(), &["t-0".into()].into()), led);
    }

    #[test]
    fn an_election_that_release_0_5_has_stored_is_no_loss() {
        let [election, stop] = ["it has no leader here", "it has stopped: the source is gone"]
            .map(|detail| MirrorDifference::new(LosesRecords, DifferenceKind::Records, "t-0", detail));
        let stored = MirrorComparison { at: 0, differences: vec![election, stop.clone()] };
        assert_eq!(without_stored_elections(stored).differences, [stop]);
    }

    #[test]
    fn a_topic_that_cannot_follow_fails_the_verification() {
        let missing =
            |name| MirrorDifference::new(LosesRecords, DifferenceKind::Topic, name, "").lag_if(true);
        let (mut found, mut findings) = (vec![missing("new"), missing("denied")], SyncFindings::default());
        findings.topic_failed("denied", "a permission is missing".into());
        explain(&mut found, &findings);
        assert_eq!(
            Vec::from_iter(found.iter().map(MirrorDifference::fails_verification)),
            [false, true, false]
        );
    }
}
