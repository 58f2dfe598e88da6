//! The warnings about a disk that limits throughput. They have a kind of their own, because commands omit a node's
//! problems of the kind `disk`.

use crate::api::BrokerContext;
use common::problems::Problem;
use common::types::{BrokerId, Mono};
use replication::partition::committer::CommitReport;
use std::path::Path;
use std::time::Duration;
use storage::disk::WriteBackReport;

/// How long a lasting saturation remains a warning. Recurring overload is therefore logged once.
const NOTICE: Duration = Duration::from_secs(5 * 60);
/// Spans two of the periods in which commits are judged.
const SLOW_NOTICE: Duration = Duration::from_secs(70);

pub(super) fn saturated_disks(node: &BrokerContext) -> Vec<Problem> {
    let (mut found, now) = (vec![], node.clock.mono());
    for dir in node.dirs.all().iter().filter(|dir| dir.is_online()) {
        let mut report = dir.space().write_back().report();
        // A round that does not end measures nothing.
        report.bandwidth = report.bandwidth.filter(|_| dir.space().unresponsive().is_zero());
        found.extend(warning(node.id, dir.path(), report, now));
    }
    for committer in node.replicas.committers().iter().filter(|committer| committer.dir().is_online()) {
        found.extend(slow_commits(node.id, committer.dir().path(), committer.report()));
    }
    found
}

fn slow_commits(node: BrokerId, dir: &Path, report: CommitReport) -> Option<Problem> {
    report.slow_ago.filter(|age| *age < SLOW_NOTICE)?;
    let path = dir.display();
    let problem = Problem::new(
        format!(
            "producers mostly wait for the disk of {path} on node {node}, whose syncs take more than 100 ms"
        ),
        "records are acknowledged and shown to consumers only once they are on disk",
        "use a faster volume, or set drave.write.caching=true for topics that may lose their last records in a power \
         failure",
    );
    Some(problem.warning().key(format!("commits in {path}")))
}

fn warning(node: BrokerId, dir: &Path, report: WriteBackReport, now: Mono) -> Option<Problem> {
    let age = report.saturated_at.map(|at| now.since(at)).filter(|age| *age < NOTICE)?;
    let path = dir.display().to_string();
    let state = if report.is_saturated {
        "is saturated".to_owned()
    } else {
        format!("was saturated {}s ago", age.as_secs())
    };
    // A volume that is not kept busy passes short rounds faster than its limit.
    let rate = report.bandwidth.filter(|_| report.is_saturated);
    let rate = rate.map(|rate| format!(" (it writes about {} MB/s)", rate.div_ceil(1_000_000)));
    let problem = Problem::new(
        format!("the disk of {path} on node {node} {state}{}", rate.unwrap_or_default()),
        "it limits throughput: the heaviest producers wait",
        "use a faster volume, add disks or nodes, or compress the records or set a quota for their producers",
    );
    Some(problem.warning().key(path))
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::problems::Severity;

    fn after(seconds: u64, report: WriteBackReport) -> Option<Problem> {
        warning(BrokerId(2), Path::new("/data"), report, Mono::FIRST.plus(Duration::from_secs(seconds)))
    }

    #[test]
    fn a_saturated_disk_is_a_warning_that_expires() {
        let calm = WriteBackReport {
            saturated_at: Some(Mono::FIRST),
            bandwidth: Some(59_700_000),
            ..WriteBackReport::default()
        };
        let saturated = WriteBackReport { is_saturated: true, ..calm };
        let current = after(0, saturated).unwrap();
        assert_eq!(current.severity, Severity::Warning);
        assert_eq!(current.summary, "the disk of /data on node 2 is saturated (it writes about 60 MB/s)");
        assert_eq!(after(299, calm).unwrap().summary, "the disk of /data on node 2 was saturated 299s ago");
        assert_eq!(after(300, calm), None);
    }

    #[test]
    fn slow_commits_are_a_warning_with_both_remedies_that_expires() {
        let after = |seconds: Option<u64>| {
            let report =
                CommitReport { slow_ago: seconds.map(Duration::from_secs), ..CommitReport::default() };
            slow_commits(BrokerId(2), Path::new("/data"), report)
        };
        let remedy = after(Some(5)).unwrap().remedy;
        assert!(remedy.contains("faster volume") && remedy.contains("drave.write.caching=true"), "{remedy}");
        assert_eq!([after(None), after(Some(70))], [None, None]);
    }

    #[test]
    fn waits_of_background_work_are_no_warning() {
        assert_eq!(after(0, WriteBackReport { waits: [0, 0, 9], ..WriteBackReport::default() }), None);
    }
}
