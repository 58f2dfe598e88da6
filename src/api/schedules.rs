//! Delayed and scheduled delivery: this broker delivers the records of the schedule topics whose partitions it leads.

mod led_schedule;
mod problems;

use super::internal_producer::InternalProducer;
use super::problems::Problem;
use super::producer_ids::ProducerIdBlock;
use common::config::schedule_target;
use common::seam::SteadyClock;
use common::types::{LeaderEpoch, TopicPartition};
use led_schedule::LedSchedule;
pub use led_schedule::ObservedSchedule;
use metadata::MetadataImage;
use metadata::image::ConfigResource;
use schedule::ReadAheadBudget;
use std::collections::HashMap;
use std::sync::Arc;
use storage::sync::Mutex;
use tokio::task::JoinHandle;

/// The memory in which the schedules of this broker hold records that are due soon.
const READ_AHEAD_BYTES: usize = 256 << 20;

pub struct Scheduler {
    context: Arc<ScheduleContext>,
    running: Mutex<HashMap<TopicPartition, RunningSchedule>>,
}

/// The parts that all schedules share.
struct ScheduleContext {
    producer: InternalProducer,
    producer_ids: ProducerIdBlock,
    clock: SteadyClock,
    read_ahead: ReadAheadBudget,
}

/// The deliveries of a partition. If they are stopped, the next ones continue wherever that was.
struct RunningSchedule {
    epoch: LeaderEpoch,
    /// `None` once the deliveries are ending.
    target: Option<String>,
    schedule: Arc<LedSchedule>,
    task: JoinHandle<()>,
}

impl Scheduler {
    pub fn new(producer: InternalProducer) -> Scheduler {
        let clock = SteadyClock::new(producer.clock);
        let context = ScheduleContext {
            producer,
            producer_ids: ProducerIdBlock::default(),
            clock,
            read_ahead: ReadAheadBudget::new(READ_AHEAD_BYTES),
        };
        Scheduler { context: Arc::new(context), running: Mutex::default() }
    }

    /// The role of this broker in a partition has changed, or its leader epoch.
    pub fn role_changed(&self, at: TopicPartition, image: &MetadataImage) {
        let target = image.topics.by_id(at.topic).and_then(|topic| target_of(image, &topic.name));
        let replica = self.context.producer.replicas.get(at).ok();
        let led = replica.filter(|replica| replica.published_offsets().leads);
        let mut running = self.running.lock();
        let epoch = led.as_ref().map(|replica| replica.published_offsets().leader_epoch);
        match running.get_mut(&at) {
            Some(known) if Some(known.epoch) != epoch => known.task.abort(),
            Some(known) if target.is_some() && known.target.as_deref() == target => {
                return known.schedule.configure(image);
            }
            Some(known) => {
                known.target = None;
                known.schedule.end();
                if target.is_none() && !known.task.is_finished() {
                    // The deliveries to the next target must wait for this task.
                    return;
                }
            }
            None => {}
        }
        let previous = running.remove(&at).map(|previous| previous.task);
        if let (Some(target), Some(replica), Some(epoch)) = (target, led, epoch) {
            let schedule = Arc::new(LedSchedule::new(self.context.clone(), replica, epoch, target));
            schedule.configure(image);
            let deliveries = schedule.clone().run();
            let task = tokio::spawn(async move {
                // In the same epoch, the log would take progress of both.
                if let Some(previous) = previous {
                    _ = previous.await;
                }
                deliveries.await;
            });
            running.insert(at, RunningSchedule { epoch, target: Some(target.to_owned()), schedule, task });
        }
    }

    /// The settings of some resources have changed.
    pub fn settings_changed(&self, image: &MetadataImage) {
        let mut partitions: Vec<_> = image.partitions_with(|own| schedule_target(own).is_some()).collect();
        partitions.extend(self.running.lock().keys());
        partitions.into_iter().for_each(|at| self.role_changed(at, image));
    }

    /// The partitions whose records this broker delivers.
    pub fn observe(&self) -> Vec<ObservedSchedule> {
        let running = self.running.lock();
        let active = running.values().filter(|running| running.target.is_some());
        let schedules: Vec<_> = active.map(|running| running.schedule.clone()).collect();
        drop(running);
        schedules.iter().map(|schedule| schedule.observe()).collect()
    }

    pub fn problems(&self) -> Vec<Problem> {
        self.observe().iter().flat_map(ObservedSchedule::problems).collect()
    }
}

pub(super) fn target_of<'a>(image: &'a MetadataImage, topic: &str) -> Option<&'a str> {
    schedule_target(image.configs.of(&ConfigResource::topic(topic))?)
}
