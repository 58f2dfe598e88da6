//! A device of fixed bandwidth and its writers, in virtual time. Times are in microseconds.

use super::super::*;
use super::mock::paced_file;
use crate::disk::WriteBackStep;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::task::Wake;
use std::time::Duration;

pub const MS: u64 = 1000;
pub const SECOND: u64 = 1000 * MS;
pub const MB: u64 = 1_000_000;
pub const BANDWIDTH: u64 = 60 * MB;
pub const MEMORY: u64 = 500 * MB;
/// The rate of a writer that only the network limits.
pub const HEAVY: u64 = u64::MAX;
const NETWORK: u64 = 400 * MB;
const FILES: usize = 8;

/// Equal writers. One that had to wait does not catch up.
#[derive(Clone, Copy, Debug)]
pub struct Writers {
    pub priority: WritePriority,
    pub count: u64,
    /// Bytes per second, of each.
    pub rate: u64,
    pub request: u64,
}

/// The measurements of one [`Model::run`].
#[derive(Debug, Default)]
pub struct Outcome {
    pub busy_percent: u64,
    pub max_backlog: u64,
    pub longest_round: u64,
    pub was_saturated: bool,
    pub groups: Vec<GroupOutcome>,
}

/// Rates are in bytes per second.
#[derive(Debug)]
pub struct GroupOutcome {
    pub rate: u64,
    pub slowest: u64,
    pub fastest: u64,
    pub longest_wait: u64,
}

struct Writer {
    group: usize,
    share: DiskShare,
    waker: Waker,
    waiting_since: Option<u64>,
    bytes: u64,
    longest_wait: u64,
}

/// Sends its number when it is woken.
pub struct Turn(pub usize, pub Sender<usize>);

impl Wake for Turn {
    fn wake(self: Arc<Self>) {
        self.1.send(self.0).unwrap();
    }
}

#[derive(Default)]
struct World {
    disk: Arc<WriteBack>,
    now: u64,
    bandwidth: u64,
    network_free_at: u64,
    /// With their lengths.
    files: Vec<(Arc<PacedFile>, u64)>,
    groups: Vec<Writers>,
    writers: Vec<Writer>,
    /// The time of each writer's next request.
    requests: BTreeSet<(u64, usize)>,
    max_backlog: u64,
}

impl World {
    fn advance(&mut self, time: u64) {
        let end = self.now + time;
        while let Some(&(at, index)) = self.requests.first().filter(|next| next.0 <= end) {
            self.requests.pop_first();
            self.now = at;
            self.write(index);
        }
        self.now = end;
    }

    fn write(&mut self, index: usize) {
        let (writer, (file, len)) = (&mut self.writers[index], &mut self.files[index % FILES]);
        let Writers { priority, request, rate, .. } = self.groups[writer.group];
        if rate == 0 {
            return;
        }
        file.written(*len, request);
        *len += request;
        writer.bytes += request;
        self.max_backlog = self.max_backlog.max(self.disk.backlog());
        writer.share.charge(&self.disk, priority, request as usize);
        match writer.share.poll_turn(&Context::from_waker(&writer.waker)) {
            Poll::Ready(()) => self.send(index, self.now),
            Poll::Pending => writer.waiting_since = Some(self.now),
        }
    }

    fn send(&mut self, index: usize, last_write: u64) {
        let Writers { priority, request, rate, .. } = self.groups[self.writers[index].group];
        let mut at = self.now.max(last_write + request * SECOND / rate.max(1));
        if rate == HEAVY {
            self.network_free_at = self.network_free_at.max(at) + request * SECOND / NETWORK;
            at = self.network_free_at;
        }
        // Followers poll for their turn.
        if priority != WritePriority::Producer && last_write < self.now {
            at += 10 * MS;
        }
        self.requests.insert((at, index));
    }

    fn resume(&mut self, index: usize) {
        let writer = &mut self.writers[index];
        assert!(!writer.share.is_waiting());
        let since = writer.waiting_since.take().unwrap();
        writer.longest_wait = writer.longest_wait.max(self.now - since);
        self.send(index, since);
    }

    fn take_outcome(&mut self, group: usize, time: u64) -> GroupOutcome {
        let mut all = GroupOutcome { rate: 0, slowest: u64::MAX, fastest: 0, longest_wait: 0 };
        for writer in self.writers.iter_mut().filter(|writer| writer.group == group) {
            let rate = std::mem::take(&mut writer.bytes) * SECOND / time;
            let waiting = writer.waiting_since.map_or(0, |since| self.now - since);
            all.rate += rate;
            (all.slowest, all.fastest) = (all.slowest.min(rate), all.fastest.max(rate));
            all.longest_wait = all.longest_wait.max(std::mem::take(&mut writer.longest_wait)).max(waiting);
        }
        all
    }
}

pub struct Model {
    pub disk: Arc<WriteBack>,
    pace: WritePace,
    world: Arc<Mutex<World>>,
    turns: Receiver<usize>,
    has_begun: bool,
}

impl Model {
    pub fn new(groups: &[Writers]) -> Model {
        let world = World { bandwidth: BANDWIDTH, groups: groups.to_vec(), ..World::default() };
        let (disk, shared) = (world.disk.clone(), Arc::new(Mutex::new(world)));
        let mut world = shared.lock();
        for _ in 0..FILES {
            let shared = Arc::downgrade(&shared);
            let file = paced_file(&disk, move |call| {
                if let Some((bytes, WriteBackStep::Finish)) = call {
                    let shared = shared.upgrade().unwrap();
                    let mut world = shared.lock();
                    let time = (bytes.end - bytes.start) * SECOND / world.bandwidth;
                    world.advance(time);
                }
                Ok(())
            });
            world.files.push((file, 0));
        }
        let (sender, turns) = channel();
        for (group, writers) in groups.iter().enumerate() {
            let interval = writers.request * SECOND / (writers.rate.min(NETWORK / writers.count));
            for number in 0..writers.count {
                let (index, share) = (world.writers.len(), DiskShare::default());
                let waker = Arc::new(Turn(index, sender.clone())).into();
                world.writers.push(Writer {
                    group,
                    share,
                    waker,
                    waiting_since: None,
                    bytes: 0,
                    longest_wait: 0,
                });
                world.requests.insert((interval * number / writers.count, index));
            }
        }
        let mut pace = WritePace::new(MEMORY);
        disk.admit(&mut pace, Mono::FIRST);
        Model { disk, pace, world: shared.clone(), turns, has_begun: false }
    }

    pub fn set_bandwidth(&self, bandwidth: u64) {
        self.world.lock().bandwidth = bandwidth;
    }

    /// A rate of 0 stops the group for good.
    pub fn set_rate(&self, group: usize, rate: u64) {
        self.world.lock().groups[group].rate = rate;
    }

    /// Runs rounds as the broker does.
    pub fn run(&mut self, seconds: u64) -> Outcome {
        let (begun, mut busy, mut outcome) = (self.now(), 0, Outcome::default());
        while self.now() < begun + seconds * SECOND {
            self.has_begun |= self.is_awaited() || self.pace.is_due(self.disk.backlog());
            if self.has_begun {
                let time = self.round();
                busy += time;
                outcome.longest_round = outcome.longest_round.max(time);
                outcome.was_saturated |= self.pace.is_saturated();
            }
            // The device is idle while the task and its thread wake each other.
            self.world.lock().advance(MS / 2);
        }
        let mut world = self.world.lock();
        let time = world.now - begun;
        outcome.busy_percent = 100 * busy / time;
        outcome.max_backlog = std::mem::take(&mut world.max_backlog);
        outcome.groups = (0..world.groups.len()).map(|group| world.take_outcome(group, time)).collect();
        outcome
    }

    /// Returns the time for which the device worked.
    fn round(&mut self) -> u64 {
        let is_due = self.disk.backlog_rounds() > 0
            || (0..20).any(|_| {
                self.world.lock().advance(MS);
                self.is_awaited()
            });
        let begun = self.now();
        let bytes = if is_due { self.disk.write_round() } else { 0 };
        let mut world = self.world.lock();
        self.pace.measure(bytes, Duration::from_micros(world.now - begun));
        self.disk.admit(&mut self.pace, Mono::FIRST.plus(Duration::from_micros(world.now)));
        self.turns.try_iter().for_each(|index| world.resume(index));
        world.now - begun
    }

    fn is_awaited(&self) -> bool {
        self.disk.poll_waiting(&Context::from_waker(Waker::noop())).is_ready()
    }

    fn now(&self) -> u64 {
        self.world.lock().now
    }
}
