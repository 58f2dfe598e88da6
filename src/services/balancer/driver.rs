//! One step of the balancer: follow the running moves, plan if that is due, and start the next moves.

use super::availability::{BalancerHold, NodeAvailability};
use super::load::ClusterLoad;
use super::plan::{MoveQueue, plan};
use super::progress::BalancerProgress;
use super::{BalancerStatus, PlanPremises};
use crate::services::Services;
use common::problems::{Problem, Severity, id_list, named_nodes};
use common::seam;
use common::types::{BrokerId, TopicPartition};
use config::BalancerSettings;
use metadata::MetadataImage;
use metadata::change::BalancerMove;
use metadata::controller::AdvanceBalancer;
use metadata::image::ReplicaPlacement;
use placement::report::{BalancerPhase, BalancerReport, ReportedMove};
use placement::{MoveReason, NodeCondition};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use storage::dirs::LogDirs;
use tokio::time::Instant;

/// The number of intervals for which an uneven load must last, and after which an unfinished plan is renewed.
const PATIENCE: u32 = 10;
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A move without progress gives up its place after this time.
const STALL_TIME: Duration = Duration::from_secs(300);
/// A removed replica keeps its disk space for `file.delete.delay.ms`, one minute by default.
const DELETION_TIME: Duration = Duration::from_secs(75);
const MAX_REPORTED_MOVES: usize = 1000;

pub(super) struct BalancerDriver<'a> {
    services: &'a Services,
    dirs: &'a LogDirs,
    basis: Option<(PlanPremises, BTreeMap<BrokerId, NodeCondition>)>,
    queue: MoveQueue,
    /// `None` if the plan is obsolete.
    planned_at: Option<Instant>,
    /// The time from which the queue is carried out. `None` while plans are empty.
    start_at: Option<Instant>,
    relieved_at: Option<Instant>,
    progress: BalancerProgress,
    /// The last move that was given up.
    failure: Option<(Instant, TopicPartition, Problem)>,
}

impl<'a> BalancerDriver<'a> {
    pub fn new(services: &'a Services, dirs: &'a LogDirs) -> BalancerDriver<'a> {
        let (basis, queue, planned_at, relieved_at, progress, failure) = Default::default();
        // A newly enabled balancer, or one that takes over, does not wait.
        let start_at = Some(Instant::now());
        BalancerDriver { services, dirs, basis, queue, planned_at, start_at, relieved_at, progress, failure }
    }

    pub fn idle_time(&self, settings: &BalancerSettings) -> Duration {
        let is_busy = self.planned_at.is_none() || self.is_moving(&self.services.broker.metadata.image());
        if is_busy { POLL_INTERVAL.min(settings.interval) } else { settings.interval }
    }

    fn is_due(&self) -> bool {
        !self.queue.moves.is_empty() && self.start_at <= self.planned_at
    }

    fn is_moving(&self, image: &MetadataImage) -> bool {
        self.is_due() || image.balancer.moves.keys().any(|at| !is_offline(image, *at))
    }

    pub async fn step(
        &mut self,
        image: Arc<MetadataImage>,
        settings: &BalancerSettings,
        nodes: &NodeAvailability,
    ) -> BalancerStatus {
        let basis = Some((PlanPremises::of(&image, settings), nodes.conditions.clone()));
        let may_plan = settings.is_enabled && nodes.hold.is_none();
        if self.basis != basis || !may_plan {
            (self.basis, self.queue, self.planned_at) = (basis, MoveQueue::default(), None);
        }
        if may_plan && self.needs_plan(&image, settings) {
            self.plan(image.clone(), settings, nodes).await;
        }
        let mut load = ClusterLoad::default();
        if !image.balancer.moves.is_empty() || !self.queue.moves.is_empty() {
            let running = Some(image.balancer.moves.keys().copied().collect());
            load = ClusterLoad::gather(self.services, self.dirs, &running).await;
            self.progress.update(&image, &load);
            self.advance(&image, settings, nodes, &load).await;
        }
        self.status(settings, nodes, &load)
    }

    fn needs_plan(&self, image: &MetadataImage, settings: &BalancerSettings) -> bool {
        let Some(planned_at) = self.planned_at else { return true };
        planned_at.elapsed() >= settings.interval * if self.is_moving(image) { PATIENCE } else { 1 }
            && !self.awaits_deletion()
    }

    fn awaits_deletion(&self) -> bool {
        self.relieved_at.is_some_and(|time| time.elapsed() < DELETION_TIME)
    }

    async fn plan(
        &mut self,
        image: Arc<MetadataImage>,
        settings: &BalancerSettings,
        nodes: &NodeAvailability,
    ) {
        let load = ClusterLoad::gather(self.services, self.dirs, &None).await;
        let (conditions, percent) = (nodes.conditions.clone(), settings.max_disk_percent as u8);
        self.queue = seam::run_blocking(move || plan(&image, &conditions, &load, percent)).await;
        let now = Instant::now();
        let start_at = if self.queue.is_urgent {
            now
        } else {
            self.start_at.unwrap_or(now + settings.interval * PATIENCE)
        };
        (self.planned_at, self.start_at) = (Some(now), (!self.queue.moves.is_empty()).then_some(start_at));
        self.progress.forget_rate();
    }

    async fn advance(
        &mut self,
        image: &MetadataImage,
        settings: &BalancerSettings,
        nodes: &NodeAvailability,
        load: &ClusterLoad,
    ) {
        let (mut cancel, mut start, mut running, was_moving) = (vec![], vec![], 0, self.is_moving(image));
        let mut max_moves = settings.max_moves;
        for (&at, known) in &image.balancer.moves {
            if image.topics.partition(at).is_none_or(|partition| known.is_complete(partition)) {
                if matches!(known.reason, MoveReason::DiskSpace | MoveReason::Directories) {
                    self.relieved_at = Some(Instant::now());
                }
                self.failure.take_if(|(_, failed, _)| *failed == at);
            } else if is_offline(image, at) {
                // It can neither continue nor be cancelled, so it gives up its place.
                running += 1;
                max_moves += 1;
            } else if !settings.is_enabled
                || is_obsolete(image, at, known, nodes)
                || self.has_failed(image, at, known, load)
            {
                tracing::info!(partition = name(image, at), "the balancer cancels a move");
                cancel.push(at);
            } else {
                running += 1;
            }
        }
        while !image.balancer.is_paused && running + start.len() < max_moves && self.is_due() {
            let Some((at, next, bytes)) = self.queue.moves.pop_front() else { break };
            let fits = |copy: &ReplicaPlacement| {
                load.directory(*copy)
                    .is_some_and(|it| it.space.has_room_for(bytes / next.copies.len() as u64))
            };
            if next.copies.iter().all(fits) {
                let (partition, from, to) = (name(image, at), id_list(&next.from), id_list(&next.to));
                tracing::info!(partition, from, to, bytes, reason = %next.reason, "the balancer requests a move");
                self.progress.started(at, bytes);
                start.push((at, next));
            }
        }
        let metadata = &self.services.broker.metadata;
        if running < image.balancer.moves.len() || !start.is_empty() {
            // Moves that are dropped here return with the next plan.
            if let Err(code) = metadata.submit(AdvanceBalancer { cancel, start, max_moves }).await {
                tracing::warn!(%code, "the controller has not accepted the balancer's moves; retrying");
            }
        }
        if was_moving && !self.is_moving(&metadata.image()) {
            // Only another plan can confirm the balance.
            let waits = self.awaits_deletion();
            let detail =
                if waits { "the old replicas are deleted in about a minute" } else { "checking the result" };
            (self.start_at, self.queue.limitation) = (None, Some(detail.into()));
            self.planned_at.take_if(|_| !waits && metadata.image().last_entry != image.last_entry);
        }
    }

    fn has_failed(
        &mut self,
        image: &MetadataImage,
        at: TopicPartition,
        running: &BalancerMove,
        load: &ClusterLoad,
    ) -> bool {
        let mut directories = running.copies.iter().filter_map(|copy| load.directory(*copy));
        let left = self.progress.bytes_left(at) / running.copies.len().max(1) as u64;
        let why = if directories.any(|directory| !directory.space.has_room_for(left)) {
            "its destination is running out of disk space"
        } else if self.progress.stalled_for(at) >= STALL_TIME {
            "it has made no progress for five minutes"
        } else {
            return false;
        };
        let problem = Problem::new(
            format!(
                "the balancer has cancelled the move of {} to {}: {why}",
                name(image, at),
                named_nodes(&id_list(&running.to))
            ),
            "it will plan the move again",
            "check the other problems and the logs of these nodes",
        );
        self.failure = Some((Instant::now(), at, problem.topic(topic_name(image, at)).warning()));
        true
    }

    fn phase(&self, image: &MetadataImage, nodes: &NodeAvailability) -> (BalancerPhase, Option<String>) {
        let obstacle = self.queue.obstacles.first();
        let detail = obstacle.map(|problem| format!("{}; {}", problem.summary, problem.remedy));
        if let Some(hold) = &nodes.hold {
            (BalancerPhase::Waiting, Some(hold.to_string()))
        } else if self.is_moving(image) {
            (BalancerPhase::Moving, detail)
        } else if obstacle.is_some_and(|problem| problem.severity == Severity::Error) {
            (BalancerPhase::Blocked, detail)
        } else if let Some(time) = self.start_at.filter(|_| !self.queue.moves.is_empty()) {
            let minutes = time.saturating_duration_since(Instant::now()).as_secs() / 60 + 1;
            (
                BalancerPhase::Waiting,
                Some(format!("the load is uneven; if it stays so, moves start in about {minutes} min")),
            )
        } else if self.queue.limitation.is_some() {
            (BalancerPhase::Waiting, self.queue.limitation.clone())
        } else {
            (BalancerPhase::Balanced, detail)
        }
    }

    fn status(
        &mut self,
        settings: &BalancerSettings,
        nodes: &NodeAvailability,
        load: &ClusterLoad,
    ) -> BalancerStatus {
        let image = self.services.broker.metadata.image();
        let ((phase, detail), state) = (self.phase(&image, nodes), &image.balancer);
        let running = state.moves.iter().map(|(at, running)| (*at, running, self.progress.bytes_left(*at)));
        let all = running.chain(self.queue.moves.iter().map(|(at, planned, bytes)| (*at, planned, *bytes)));
        let bytes_left = all.clone().map(|(.., bytes)| bytes).sum();
        let moves = all.take(MAX_REPORTED_MOVES).map(|(at, known, bytes_left)| ReportedMove {
            topic: topic_name(&image, at).into(),
            partition: at.partition,
            from: known.from.iter().map(|id| id.0).collect(),
            to: known.to.iter().map(|id| id.0).collect(),
            directory: known
                .within_broker()
                .and_then(|to| Some((to.broker.0, load.directory(to)?.path.clone()))),
            reason: known.reason.to_string(),
            is_running: state.moves.contains_key(&at),
            bytes_left,
        });
        let moves = moves.collect();
        let time_left = self.progress.time_left(bytes_left, settings.max_bytes_per_second);
        let time_left = time_left.filter(|_| phase == BalancerPhase::Moving && !state.is_paused);
        let report = BalancerReport {
            phase,
            detail,
            nodes: self.queue.nodes.clone(),
            moves,
            running: state.moves.len(),
            planned: self.queue.moves.len(),
            bytes_left,
            time_left_ms: time_left.map(|time| time.as_millis() as u64),
            ..BalancerReport::default()
        };
        let hold = nodes
            .hold
            .as_ref()
            .map(|hold| (format!("the balancer is waiting: {hold}"), BalancerHold::REMEDY));
        let pause = state.is_paused.then(|| ("the balancer is paused".into(), "`drave balancer resume`"));
        let stop = pause.or(hold).map(|(summary, remedy)| {
            Problem::new(summary, "lost replicas are not rebuilt, and full disks are not relieved", remedy)
                .warning()
        });
        self.failure.take_if(|(time, ..)| time.elapsed() > 2 * STALL_TIME);
        let failure = self.failure.as_ref().map(|(.., problem)| problem);
        let problems = self.queue.obstacles.iter().chain(&stop).chain(failure).cloned().collect();
        BalancerStatus {
            premises: self.basis.as_ref().map(|(premises, _)| premises.clone()),
            report,
            problems,
        }
    }
}

/// Its topic is excluded, its destination is leaving, the node that it was to replace is back in service, or it only
/// waits for a node that will not return. In the last case, the cancellation keeps the new replica.
fn is_obsolete(
    image: &MetadataImage,
    at: TopicPartition,
    running: &BalancerMove,
    nodes: &NodeAvailability,
) -> bool {
    let condition = |id: &BrokerId| nodes.conditions.get(id).copied().unwrap_or(NodeCondition::Lost);
    let is_replacement = matches!(running.reason, MoveReason::LostNode | MoveReason::Drain);
    let is_in_sync =
        |id: &BrokerId| image.topics.partition(at).is_some_and(|partition| partition.isr.contains(id));
    let waits_in_vain = running.copies.iter().all(|copy| is_in_sync(&copy.broker))
        && running.to.iter().any(|id| condition(id).is_leaving() && !is_in_sync(id))
        && running.within_broker().is_none();
    waits_in_vain
        || image.configs.is_excluded_from_balancing(topic_name(image, at))
        || running.copies.iter().any(|copy| condition(&copy.broker).is_leaving())
        || (is_replacement && running.from.iter().all(|id| condition(id) == NodeCondition::Active))
}

fn is_offline(image: &MetadataImage, at: TopicPartition) -> bool {
    image.topics.partition(at).is_some_and(|partition| partition.leader.is_none())
}

fn topic_name(image: &MetadataImage, at: TopicPartition) -> &str {
    image.topics.by_id(at.topic).map_or("", |topic| &topic.name)
}

fn name(image: &MetadataImage, at: TopicPartition) -> String {
    format!("{}-{}", topic_name(image, at), at.partition)
}
