//! Delayed and scheduled delivery: this broker delivers the records of the schedule topics whose partitions it leads.

mod led_schedule;
mod problems;
#[cfg(test)]
mod tests;

use super::leaders::internal_producer::InternalProducer;
use super::leaders::leader_tasks::LeaderTasks;
use super::transactions::producer_ids::ProducerIdBlock;
use common::problems::Problem;
use common::seam::SteadyClock;
use common::types::{LeaderEpoch, TopicPartition};
use config::schedule_target;
use led_schedule::LedSchedule;
pub use led_schedule::ObservedSchedule;
use metadata::MetadataImage;
use metadata::image::{ConfigResource, TopicImage};
use schedule::ReadAheadBudget;
use std::collections::HashMap;
use std::sync::Arc;
use storage::sync::Mutex;

/// The memory in which the schedules of this broker hold records that are due soon.
const READ_AHEAD_BYTES: usize = 256 << 20;

pub struct Scheduler {
    context: Arc<ScheduleContext>,
    running: Mutex<HashMap<TopicPartition, RunningSchedule>>,
    tasks: LeaderTasks,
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
    target: String,
    schedule: Arc<LedSchedule>,
}

impl Scheduler {
    pub fn new(producer: InternalProducer) -> Scheduler {
        let clock = SteadyClock::new(producer.broker.clock);
        let context = ScheduleContext {
            producer,
            producer_ids: ProducerIdBlock::default(),
            clock,
            read_ahead: ReadAheadBudget::new(READ_AHEAD_BYTES),
        };
        Scheduler { context: Arc::new(context), running: Mutex::default(), tasks: LeaderTasks::default() }
    }

    pub fn cancel_all(&self) {
        self.tasks.cancel_all();
    }

    /// The role of this broker in a partition has changed, or its leader epoch.
    pub fn role_changed(&self, at: TopicPartition, image: &MetadataImage) {
        // Roles and settings arrive in different tasks. What one of them has read before the lock may be outdated by
        // then, and would end the deliveries that the other has just started.
        let mut running = self.running.lock();
        let newest = self.context.producer.broker.metadata.image();
        let image = if newest.last_entry > image.last_entry { &newest } else { image };
        let target = image.topics.by_id(at.topic).and_then(|topic| target_of(image, &topic.name));
        let replica = self.context.producer.broker.replicas.get(at).ok();
        let led = replica.filter(|replica| {
            replica.published_offsets().leads && (target.is_none() || !replica.is_read_only())
        });
        let epoch = led.as_ref().map(|replica| replica.published_offsets().leader_epoch);
        self.tasks.role_changed(at, epoch);
        if let Some(known) = running.get(&at)
            && Some(known.epoch) == epoch
            && Some(&*known.target) == target
        {
            return known.schedule.configure(image);
        }
        if let Some(previous) = running.remove(&at) {
            previous.schedule.end();
        }
        if let (Some(target), Some(replica), Some(epoch)) = (target, led, epoch) {
            let schedule = Arc::new(LedSchedule::new(self.context.clone(), replica, epoch, target));
            schedule.configure(image);
            self.tasks.spawn(at, epoch, Box::pin(schedule.clone().run()));
            running.insert(at, RunningSchedule { epoch, target: target.to_owned(), schedule });
        }
    }

    pub(crate) fn topic_settings_changed(&self, topic: &TopicImage, image: &MetadataImage) {
        topic.partition_ids().for_each(|at| self.role_changed(at, image));
    }

    /// The settings of any resource may have changed.
    pub(crate) fn settings_changed(&self, image: &MetadataImage) {
        let mut partitions: Vec<_> = image.partitions_with(|own| schedule_target(own).is_some()).collect();
        partitions.extend(self.running.lock().keys());
        partitions.into_iter().for_each(|at| self.role_changed(at, image));
    }

    /// The partitions whose records this broker delivers.
    pub fn observe(&self) -> Vec<ObservedSchedule> {
        let schedules: Vec<_> =
            self.running.lock().values().map(|running| running.schedule.clone()).collect();
        schedules.iter().map(|schedule| schedule.observe()).collect()
    }

    /// `None` unless this broker delivers the records of the partition.
    pub fn stats(&self, at: TopicPartition) -> Option<schedule::ScheduleStats> {
        let schedule = self.running.lock().get(&at)?.schedule.clone();
        Some(schedule.observe().stats)
    }

    pub fn problems(&self) -> Vec<Problem> {
        self.observe().iter().flat_map(ObservedSchedule::problems).collect()
    }
}

pub fn target_of<'a>(image: &'a MetadataImage, topic: &str) -> Option<&'a str> {
    schedule_target(image.configs.of(&ConfigResource::topic(topic))?)
}
