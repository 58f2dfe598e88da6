//! The checks that `drave check` starts and polls. They read without a rate limit, but yield to producers.

use super::walk::{LogWalk, WalkedLog};
use super::{check_checkpoints, identity};
use common::problems::id_list;
use common::types::{Offset, TopicPartition, Uuid};
use config::{BrokerConfig, METADATA_DIR};
use futures_util::future::BoxFuture;
use futures_util::future::join_all;
use host::LocalBroker;
use peer::QuorumAdmin;
use replication::partition::repair::{DamagedReplica, RepairState};
use replication::partition::replica::Replica;
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use storage::dirs::{LogDirs, PartitionName};
use storage::log::Finding;
use storage::sync::Mutex;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};
use transport::wire::integrity::{
    CheckReport, CheckRow, CheckState, UnrepairedDamage, ranges_cover, ranges_overlap,
};

pub(crate) const MAX_CHECKS: usize = 4;
/// A check that is not polled for this long stops.
pub const ABANDONED_AFTER: Duration = Duration::from_secs(30);
const MAX_ROWS: usize = 1_000;
const BURST_COST: u64 = 16 << 20;
const REPAIR_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A check stops waiting for repairs if they make no progress for this long.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(300);

#[derive(Default)]
pub struct RequestedChecks {
    by_id: Mutex<BTreeMap<Uuid, Arc<Status>>>,
    queued: Mutex<Vec<BoxFuture<'static, ()>>>,
    has_queued: Notify,
}

struct Status {
    report: Mutex<CheckReport>,
    /// Each poll postpones it.
    deadline: Mutex<Instant>,
}

pub struct CheckJob {
    pub broker: LocalBroker,
    pub dirs: Arc<LogDirs>,
    pub quorum: QuorumAdmin,
    /// `None` for all topics, the checkpoints and the metadata log.
    pub topic: Option<Uuid>,
}

impl RequestedChecks {
    /// `None` if [`MAX_CHECKS`] are running.
    pub fn start(&self, job: CheckJob) -> Option<CheckReport> {
        let report = CheckReport { id: Uuid::new_v4(), node: job.broker.id.0, ..CheckReport::default() };
        let status = self.admit(report.clone())?;
        self.queued.lock().push(Box::pin(async move {
            tokio::select! {
                biased;
                () = status.abandoned() => {}
                rows = job.run(&status) => status.finish(rows),
            }
        }));
        self.has_queued.notify_one();
        Some(report)
    }

    /// `None` if the check is unknown or was abandoned. The final report is returned once.
    pub fn poll(&self, id: Uuid) -> Option<CheckReport> {
        let status = self.by_id.lock().get(&id).cloned().filter(|status| !status.is_abandoned())?;
        *status.deadline.lock() = Instant::now() + ABANDONED_AFTER;
        let report = status.report.lock().clone();
        if report.is_done {
            self.by_id.lock().remove(&id);
        }
        Some(report)
    }

    fn admit(&self, report: CheckReport) -> Option<Arc<Status>> {
        let mut by_id = self.by_id.lock();
        by_id.retain(|_, status| !status.is_abandoned());
        if by_id.len() >= MAX_CHECKS {
            return None;
        }
        let (id, deadline) = (report.id, Mutex::new(Instant::now() + ABANDONED_AFTER));
        let status = Arc::new(Status { report: Mutex::new(report), deadline });
        by_id.insert(id, status.clone());
        Some(status)
    }

    /// Owns the tasks of the checks, so that they stop with the broker.
    pub(super) async fn run(&self) {
        let mut tasks = JoinSet::new();
        loop {
            self.has_queued.notified().await;
            while tasks.try_join_next().is_some() {}
            let queued = std::mem::take(&mut *self.queued.lock());
            for task in queued {
                tasks.spawn(task);
            }
        }
    }
}

impl Status {
    fn is_abandoned(&self) -> bool {
        *self.deadline.lock() <= Instant::now()
    }

    async fn abandoned(&self) {
        while !self.is_abandoned() {
            let deadline = *self.deadline.lock();
            sleep_until(deadline).await;
        }
    }

    fn finish(&self, mut rows: Vec<CheckRow>) {
        rows.sort_by_key(|row| row.state == CheckState::Repaired);
        let mut report = self.report.lock();
        report.omitted_rows = rows.len().saturating_sub(MAX_ROWS) as u64;
        report.rows = rows.into_iter().take(MAX_ROWS).collect();
        report.is_done = true;
    }
}

impl CheckJob {
    async fn run(&self, status: &Status) -> Vec<CheckRow> {
        let table = &self.broker.replicas;
        let hosted = self.hosted();
        let index = self.broker.metadata.image().applied.index;
        table.caught_up(index).await;
        let mut walks = vec![];
        for replicas in self.by_dir(&hosted).into_values() {
            status.report.lock().total_bytes += replicas.iter().map(|replica| replica.size()).sum::<u64>();
            walks.push(walk_to_end(LogWalk::new(table.clone(), &replicas, None), status));
        }
        let walked = join_all(walks).await;
        let mut outcomes: BTreeMap<_, _> =
            walked.into_iter().flatten().map(|log| (log.id, log.outcome)).collect();
        let mut rows = if self.topic.is_none() { self.check_other_files().await } else { vec![] };
        let mut unrepaired = self.await_repairs(&hosted, status).await;
        // Replicas that were created or deleted meanwhile are not part of the check.
        let checked = self.hosted().into_iter().filter(|(id, _)| hosted.contains_key(id));
        for (name, id) in checked.map(|(id, name)| (name, id)).collect::<BTreeMap<_, _>>() {
            let path = self.online(id).map(|replica| replica.dir().path().join(name.to_string()));
            let found = match (path, outcomes.remove(&id), unrepaired.remove(&id)) {
                (Some(path), Some(Ok(findings)), Some(damage)) => damage_rows(&path, &findings, &damage),
                (Some(path), Some(outcome), _) => CheckRow::of_outcome(&path, outcome, CheckState::Repaired),
                _ => vec![CheckRow::new(CheckState::Unchecked, "the replica is offline".into())],
            };
            rows.extend(found.into_iter().map(|row| row.in_partition(&name)));
        }
        rows
    }

    /// The replicas that this broker should have, according to the metadata.
    fn hosted(&self) -> BTreeMap<TopicPartition, PartitionName> {
        let image = self.broker.metadata.image();
        let mut hosted = BTreeMap::new();
        for (topic, partition) in image.topics.hosted_by(self.broker.id) {
            if self.topic.is_none_or(|id| id == topic.id) {
                let name = PartitionName { topic: topic.name.clone(), partition: partition.index };
                hosted.insert(TopicPartition { topic: topic.id, partition: partition.index }, name);
            }
        }
        hosted
    }

    fn online(&self, id: TopicPartition) -> Option<Arc<Replica>> {
        self.broker.replicas.get(id).ok().filter(|replica| replica.dir().is_online())
    }

    fn by_dir(&self, hosted: &BTreeMap<TopicPartition, PartitionName>) -> BTreeMap<Uuid, Vec<Arc<Replica>>> {
        let mut by_dir: BTreeMap<Uuid, Vec<Arc<Replica>>> = BTreeMap::new();
        for replica in hosted.keys().filter_map(|id| self.online(*id)) {
            by_dir.entry(replica.dir().id()).or_default().push(replica);
        }
        by_dir
    }

    async fn check_other_files(&self) -> Vec<CheckRow> {
        let mut rows = check_metadata_log(&self.quorum, &self.broker.config).await;
        let offline = |why: &str| format!("the log directory is offline: {why}");
        for dir in self.dirs.all() {
            let outcome = match dir.failure() {
                Some(why) => Err(offline(why)),
                None => check_checkpoints(self.broker.replicas.clone(), dir.clone()).await,
            };
            rows.extend(CheckRow::of_outcome(dir.path(), outcome, CheckState::Repaired));
            if dir.is_online() && dir.path() != self.broker.config.metadata_log_dir {
                rows.extend(identity::rows(identity::check_properties, dir.path()).await);
            }
        }
        for (path, why) in self.dirs.broken_at_start() {
            rows.push(CheckRow::new(CheckState::Unchecked, offline(why)).at(path));
        }
        rows
    }

    /// Returns the damage that remains, including damage that was known before the check.
    async fn await_repairs(
        &self,
        hosted: &BTreeMap<TopicPartition, PartitionName>,
        status: &Status,
    ) -> BTreeMap<TopicPartition, UnrepairedDamage> {
        let repairs = self.broker.replicas.repairs();
        let (mut progress, mut progressed_at) = ((0, 0), Instant::now());
        loop {
            let known = repairs.damaged();
            let damage = |id: &TopicPartition| Some((*id, unrepaired_damage(&*self.online(*id)?, &known)?));
            let unrepaired: BTreeMap<_, _> = hosted.keys().filter_map(damage).collect();
            let repairing =
                unrepaired.values().filter(|damage| damage.state == CheckState::Repairing).count();
            status.report.lock().repairing = repairing as u64;
            let latest = (repairing, repairs.totals().copied_bytes);
            if latest != progress {
                (progress, progressed_at) = (latest, Instant::now());
            }
            if repairing == 0 || progressed_at.elapsed() > REPAIR_TIMEOUT {
                return unrepaired;
            }
            sleep(REPAIR_POLL_INTERVAL).await;
        }
    }
}

async fn walk_to_end(mut walk: LogWalk, status: &Status) -> Vec<WalkedLog> {
    let mut finished = vec![];
    while walk.position().is_some() {
        let Some((rest, burst)) = walk.advance(BURST_COST).await else { break };
        walk = rest;
        let mut report = status.report.lock();
        report.checked_bytes += burst.bytes;
        report.checked_replicas += burst.finished.iter().filter(|log| log.outcome.is_ok()).count() as u64;
        finished.extend(burst.finished);
    }
    finished
}

pub async fn check_metadata_log(quorum: &QuorumAdmin, config: &BrokerConfig) -> Vec<CheckRow> {
    let outcome = quorum.check_files().await.map_err(|error| error.to_string());
    let dir = config.metadata_log_dir.join(METADATA_DIR);
    let mut rows = CheckRow::of_outcome(&dir, outcome, CheckState::Repaired);
    rows.extend(identity::rows(identity::check_member_id, &dir).await);
    rows.extend(identity::rows(identity::check_properties, &config.metadata_log_dir).await);
    rows
}

/// The damage of a replica. The repair task's view of it, in `known`, can lag behind.
pub(crate) fn unrepaired_damage(replica: &Replica, known: &[DamagedReplica]) -> Option<UnrepairedDamage> {
    let ranges = replica.damaged_ranges();
    if !replica.needs_repair() && ranges.is_empty() {
        return None;
    }
    let known = known.iter().find(|known| known.id == replica.id());
    let Some(known) = known.filter(|known| ranges_cover(&known.ranges, &ranges)) else {
        let detail = "the repair has not begun".into();
        return Some(UnrepairedDamage { ranges, state: CheckState::Repairing, detail });
    };
    let (state, outlook): (CheckState, String) = match &known.state {
        RepairState::Repairing => (CheckState::Repairing, "the repair is running".into()),
        RepairState::Waiting(nodes) => {
            (CheckState::Waiting, format!("unreachable nodes may have the records: {}", id_list(nodes)))
        }
        RepairState::Unverified(nodes) => (
            CheckState::Waiting,
            format!("the records on out-of-sync nodes cannot be verified: {}", id_list(nodes)),
        ),
        RepairState::Failed(why) => {
            (CheckState::Damaged, format!("the repair failed and will be retried: {why}"))
        }
        RepairState::Lost => (CheckState::Lost, "no replica has the records".into()),
    };
    Some(UnrepairedDamage { ranges, state, detail: format!("{}; {outlook}", known.cause) })
}

/// One row for each damaged range, with its file if a finding names it.
fn damage_rows(dir: &Path, findings: &[Finding], damage: &UnrepairedDamage) -> Vec<CheckRow> {
    let row = |offsets: Option<Range<Offset>>| {
        let finding = findings.iter().find(|finding| match (&offsets, &finding.offsets) {
            (Some(damaged), Some(found)) => ranges_overlap(damaged, found),
            _ => offsets.is_none(),
        });
        let path = finding.map_or(dir.to_owned(), |finding| dir.join(&finding.file));
        CheckRow { offsets, ..CheckRow::new(damage.state, damage.detail.clone()).at(&path) }
    };
    if damage.ranges.is_empty() {
        vec![row(None)]
    } else {
        damage.ranges.iter().cloned().map(Some).map(row).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn admit(checks: &RequestedChecks, id: u128) -> Option<Arc<Status>> {
        checks.admit(CheckReport { id: Uuid::from_u128(id), ..CheckReport::default() })
    }

    #[tokio::test(start_paused = true)]
    async fn abandoned_checks_make_room_for_others() {
        let checks = RequestedChecks::default();
        let running: Vec<_> = (0..100).map_while(|id| admit(&checks, id)).collect();
        assert_eq!(running.len(), MAX_CHECKS);
        tokio::time::advance(ABANDONED_AFTER / 2).await;
        checks.poll(Uuid::from_u128(0)).unwrap();
        running[1].abandoned().await;
        assert_eq!([0, 1].map(|id| checks.poll(Uuid::from_u128(id)).is_some()), [true, false]);
        assert!(admit(&checks, 100).is_some());
    }

    #[tokio::test]
    async fn repaired_files_do_not_push_a_loss_out_of_the_report() {
        let checks = RequestedChecks::default();
        let mut rows = vec![CheckRow::new(CheckState::Repaired, String::new()); MAX_ROWS];
        rows.push(CheckRow::new(CheckState::Lost, String::new()));
        admit(&checks, 0).unwrap().finish(rows);
        let report = checks.poll(Uuid::nil()).unwrap();
        assert_eq!((report.rows[0].state, report.omitted_rows), (CheckState::Lost, 1));
        assert_eq!(checks.poll(Uuid::nil()), None);
    }
}
