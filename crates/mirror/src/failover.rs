//! Makes mirrored topics writable without the source. No difference prevents it: the plan lists those that are known.

use super::compare::{Differences, chosen_topics};
use super::logs::{compare_ends, known_here};
use super::requests::UNDONE_RETURN;
use super::supervisor::SyncFindings;
use super::{Mirror, MirrorResult};
use common::mirror::*;
use common::types::TopicPartition;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// A source that hangs must not delay the failover for long.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const MIN_COMPARE_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_COMPARE_TIMEOUT: Duration = Duration::from_secs(20);

impl Mirror {
    pub(super) async fn fail_over(
        &self,
        request: MirrorPromotion,
        report: &mut MirrorReport,
    ) -> MirrorResult<()> {
        let chosen = chosen_topics(&request.topics)?;
        report.topics = self.select(&request.topics).await?;
        if !request.is_confirmed {
            self.plan_failover(&chosen, report).await;
            return Ok(());
        }
        let _switchover = self.switchover.lock().await;
        let outcome = async {
            self.stop_appending(report).await?;
            self.plan_failover(&chosen, report).await;
            self.clamp_for_failover(report).await;
            self.undo_returns(|name| chosen.matches(name)).await?;
            self.make_writable(MirrorState::FailedOver, report).await
        };
        let outcome = outcome.await;
        self.conclude(outcome, &request, report).await
    }

    async fn plan_failover(&self, chosen: &NameMatcher, report: &mut MirrorReport) {
        let (mut fresh, mut found, begun) = (None, vec![], Instant::now());
        if let Ok(Ok(mut source)) = timeout(CONNECT_TIMEOUT, self.connect(None)).await {
            fresh = timeout(compare_timeout(begun.elapsed()), self.compare_explained(&mut source, chosen))
                .await
                .ok()
                .and_then(Result::ok);
            found.push(self.warning(format!(
                "the source still responds: its clients and schedules continue there, so records can be processed in both clusters. For a planned move use drave mirror promote; end a drill with drave mirror rejoin {}",
                self.name
            )));
        }
        match fresh {
            Some(comparison) => {
                comparison.update_source_ends(&mut report.topics);
                found.extend(comparison.differences);
            }
            None => found.extend(self.last_known_differences(report)),
        }
        for topic in
            self.switching_topics(MirrorState::Rejoining).iter().filter(|it| chosen.matches(&it.name))
        {
            let effect = DifferenceEffect::ChangesBehaviour;
            found.push(MirrorDifference::new(effect, DifferenceKind::Topic, &topic.name, UNDONE_RETURN));
        }
        found.sort();
        found.dedup();
        for topic in &mut report.topics {
            let is_replaced = found.iter().any(|it| {
                it.kind == DifferenceKind::Topic && it.subject == topic.name && it.fails_verification()
            });
            for (index, log) in &mut topic.positions {
                // The last seen end offset belongs to another history.
                log.source_end.take_if(|_| is_replaced || topic.link.partition(*index).diverged_at.is_some());
            }
        }
        (report.differences, report.acls_age_ms) = (found, self.acls_age_ms());
    }

    /// The last comparison, with the present state of the partitions in `report`.
    fn last_known_differences(&self, report: &mut MirrorReport) -> Differences {
        let Some(MirrorComparison { at, differences: mut found }) = self.last_comparison() else {
            let unknown = self.warning(
                "no comparison with the source is known, so topics, settings, ACLs and offsets may differ",
            );
            return [known_in_partitions(&report.topics), vec![unknown]].concat();
        };
        report.comparison_age_ms = Some(self.age_ms(at));
        found.retain(|it| !is_known_anew(it));
        [found, known_in_partitions(&report.topics)].concat()
    }

    /// An unavailable coordinator must not prevent a failover.
    async fn clamp_for_failover(&self, report: &mut MirrorReport) {
        let (mut ranges, mut failures) = (BTreeMap::new(), SyncFindings::default());
        for MirroredTopic { id, positions, .. } in &report.topics {
            let at = |index: &i32| TopicPartition { topic: *id, partition: *index };
            ranges.extend(positions.iter().map(|(index, log)| (at(index), log.start..log.end)));
        }
        let outcome = self.clamp_groups(&ranges, false, &mut failures).await;
        failures.failure = outcome.err().map(|error| format!("the offsets of groups are unchecked: {error}"));
        report.notes.extend(failures.errors().iter().map(|why| format!("warning: {why}")));
    }
}

/// Whether the present state of the partitions replaces this difference of an earlier comparison.
fn is_known_anew(difference: &MirrorDifference) -> bool {
    matches!(difference.kind, DifferenceKind::Records | DifferenceKind::Transaction) && difference.is_lag
}

/// A connection takes about three round trips, and a comparison 40 or more.
fn compare_timeout(connect_time: Duration) -> Duration {
    (30 * connect_time).clamp(MIN_COMPARE_TIMEOUT, MAX_COMPARE_TIMEOUT)
}

fn known_in_partitions(topics: &[MirroredTopic]) -> Differences {
    let mut found = vec![];
    for MirroredTopic { name, link, partition_count, positions, .. } in topics {
        for index in 0..*partition_count {
            let (label, log) = (format!("{name}-{index}"), positions.get(&index));
            found.extend(known_here(&label, log, &link.partition(index)));
            // An earlier value of the source's end offset can be below the copy's.
            found.extend(log.and_then(|log| compare_ends(&label, log.source_end?.max(log.end), log)));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failover_replaces_only_the_lag_of_partitions() {
        use DifferenceKind::{Acl, Offset, Records, Transaction};
        for (kind, is_lag, expected) in [
            (Records, true, true),
            (Transaction, true, true),
            (Records, false, false),
            (Offset, true, false),
            (Acl, false, false),
        ] {
            let difference =
                MirrorDifference::new(DifferenceEffect::LosesRecords, kind, "", "").lag_if(is_lag);
            assert_eq!(is_known_anew(&difference), expected, "{difference:?}");
        }
    }

    #[test]
    fn a_distant_source_has_more_time_for_the_comparison() {
        let seconds = [1, 450, 2000].map(|ms| compare_timeout(Duration::from_millis(ms)).as_secs());
        assert_eq!(seconds, [5, 13, 20]);
    }
}
