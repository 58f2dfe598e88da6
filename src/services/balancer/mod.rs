//! Automatic balancing, on the running broker with the lowest id.
//!
//! ```text
//!   loads of all brokers ─► planner ─► queue ─► controller: a few moves at a time ─► metadata ─► throttled copies
//! ```
//! Only the running moves are durable. A broker that takes over follows them, and plans the rest again.

mod availability;
mod directories;
mod driver;
mod load;
mod plan;
mod progress;

pub use directories::move_between_directories;
pub use load::{BrokerLoad, LOAD_CALL, LoadRequest};

use super::Services;
use availability::Absences;
use common::problems::{Problem, id_list};
use common::types::BrokerId;
use config::BalancerSettings;
use driver::BalancerDriver;
use host::configs;
use host::lowest_broker;
use metadata::MetadataImage;
use metadata::image::ConfigResource;
use placement::report::{BalancerPhase, BalancerReport};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use storage::dirs::LogDirs;
use tokio::time::{sleep, timeout};

/// Between two steps. It also spaces out leader changes.
const MIN_PAUSE: Duration = Duration::from_millis(200);

/// The result of the last step on this broker.
#[derive(Default)]
pub struct BalancerStatus {
    /// `None` unless this broker runs the balancer.
    premises: Option<PlanPremises>,
    report: BalancerReport,
    problems: Vec<Problem>,
}

/// The facts whose change makes a plan obsolete.
#[derive(Clone, PartialEq)]
struct PlanPremises {
    settings: BalancerSettings,
    is_paused: bool,
    active: Vec<BrokerId>,
    draining: Vec<i32>,
    excluded_topics: Vec<String>,
    offline_partitions: usize,
}

impl BalancerStatus {
    /// The running moves, the planned ones, and their bytes to copy.
    pub(crate) fn work_left(&self) -> (usize, usize, u64) {
        (self.report.running, self.report.planned, self.report.bytes_left)
    }
}

impl PlanPremises {
    fn of(image: &MetadataImage, settings: &BalancerSettings) -> PlanPremises {
        PlanPremises {
            offline_partitions: image.topics.offline_count(),
            settings: settings.clone(),
            is_paused: image.balancer.is_paused,
            active: image
                .brokers
                .iter()
                .filter(|broker| broker.is_active())
                .map(|broker| broker.id)
                .collect(),
            draining: image.balancer.draining.iter().map(|id| id.0).collect(),
            excluded_topics: image.configs.excluded_from_balancing().cloned().collect(),
        }
    }
}

/// While the balancer is disabled, it wakes only for new metadata.
pub async fn run(services: Arc<Services>, dirs: Arc<LogDirs>) {
    let (broker, mut absences, mut driver) = (&services.broker, Absences::default(), None);
    let (mut images, mut layers, mut settings) =
        (broker.metadata.watch(), [None, None], broker.config.balancer.clone());
    loop {
        let image = images.borrow_and_update().clone();
        let current = [ConfigResource::all_brokers(), ConfigResource::broker(broker.id)];
        let current = current.map(|layer| image.configs.of(&layer).cloned());
        if current != layers {
            (layers, settings) = (current, configs::effective(&broker.config, &image).balancer.clone());
        }
        absences.update(&image);
        let is_needed = settings.is_enabled || !image.balancer.moves.is_empty();
        let changed = if is_needed && lowest_broker(&image) == Some(broker.id) {
            let driver = driver.get_or_insert_with(|| BalancerDriver::new(&services, &dirs));
            let availability = absences.assess(&image, settings.node_timeout);
            let mut status = driver.step(image, &settings, &availability).await;
            status.report = status.report.following(&services.balancer.lock().report);
            *services.balancer.lock() = status;
            sleep(MIN_PAUSE).await;
            timeout(driver.idle_time(&settings), images.changed()).await.unwrap_or(Ok(()))
        } else {
            (driver, *services.balancer.lock()) = Default::default();
            images.changed().await
        };
        if changed.is_err() {
            return;
        }
    }
}

/// Never presents a verdict from before the latest request or change of nodes.
pub fn report(services: &Services) -> BalancerReport {
    let image = services.broker.metadata.image();
    let premises = PlanPremises::of(&image, &configs::effective(&services.broker.config, &image).balancer);
    let is_empty = |id: &i32| image.topics.hosted_by(BrokerId(*id)).next().is_none();
    let drained = premises.draining.iter().copied().filter(is_empty).collect();
    let status = services.balancer.lock();
    let (phase, detail) = if !premises.settings.is_enabled {
        (
            BalancerPhase::Disabled,
            Some("to enable it: drave config set node default drave.balancer.enable=true".into()),
        )
    } else if premises.is_paused {
        (BalancerPhase::Paused, Some("to continue: drave balancer resume".into()))
    } else if status.premises.as_ref() == Some(&premises) {
        (status.report.phase, status.report.detail.clone())
    } else {
        (BalancerPhase::Waiting, Some("planning".into()))
    };
    BalancerReport {
        phase,
        detail,
        drained,
        draining: premises.draining,
        excluded_topics: premises.excluded_topics,
        restorable: restorable(&image),
        max_disk_percent: premises.settings.max_disk_percent as u8,
        running: image.balancer.moves.len(),
        ..status.report.clone()
    }
}

fn restorable(image: &MetadataImage) -> BTreeSet<(String, BTreeSet<i32>)> {
    let mut found = BTreeSet::new();
    for deleted in image.topics.restorable() {
        for partition in deleted.topic.partitions() {
            let nodes =
                partition.isr.iter().chain(&partition.elr).filter(|id| image.brokers.get(**id).is_some());
            found.insert((deleted.topic.name.clone(), nodes.map(|id| id.0).collect()));
        }
    }
    found
}

pub fn problems(services: &Services) -> Vec<Problem> {
    let (image, mut found) = (services.broker.metadata.image(), services.balancer.lock().problems.clone());
    let draining = Vec::from_iter(image.balancer.draining.iter().copied());
    if let Some(first) = draining.first().filter(|_| lowest_broker(&image) == Some(services.broker.id)) {
        let problem = Problem::new(
            format!("nodes are marked as draining: {}", id_list(&draining)),
            "they receive no new replicas",
            format!(
                "once `drave node drain {first}` has finished, stop the node and run `drave node remove {first}`; \
                 or return it to service: `drave node undrain {first}`"
            ),
        );
        found.push(problem.warning());
    }
    found
}
