//! A client of a schedule topic: schedules one record after another, and cancels some of them.

use super::producer::{producer_id, send_until_acknowledged};
use super::{Client, Phase, RETRY_INTERVAL, admin};
use common::seam::Clock;
use storage::batch::{BatchBuilder, Header, ProducerFields};
use storage::compress::Compression;
use tokio::time::sleep;

/// The topic that gets the records when they are due, and the partitions of both topics.
pub const TARGET: &str = "reminders";
pub const PARTITIONS: i32 = 2;
pub const SCHEDULE: &str = "reminders.later";
/// The longest time between two records, and the longest delay of a record, ms.
const MAX_PAUSE: usize = 200;
const MAX_DELAY: usize = 3_000;
const CANCEL_ONE_IN: usize = 4;

struct Scheduler {
    client: Client,
    partition: i32,
    /// The most by which the clock of a leader is off, ms.
    clock_error: i64,
    producer: i64,
    sequence: i32,
    scheduled: i64,
    /// The records that must be delivered.
    wanted: Vec<u64>,
}

/// Schedules records for one partition until the phase ends, and waits for their delivery.
pub async fn run(client: Client, partition: i32, clock_error: i64) {
    admin::create(&client, TARGET, PARTITIONS, -1, &[]).await;
    admin::create(&client, SCHEDULE, PARTITIONS, -1, &[("drave.schedule.target", TARGET)]).await;
    let producer = client.until_done(|| producer_id(&client)).await;
    let mut scheduler =
        Scheduler { client, partition, clock_error, producer, sequence: 0, scheduled: 0, wanted: vec![] };
    while scheduler.client.phase() == Phase::Work {
        scheduler.client.pause(MAX_PAUSE).await;
        scheduler.schedule().await;
    }
    let history = &scheduler.client.history;
    while !history.has_shown(TARGET, partition, &scheduler.wanted) {
        sleep(RETRY_INTERVAL).await;
    }
    history.finished();
}

impl Scheduler {
    async fn schedule(&mut self) {
        let is_cancelled = self.client.below(CANCEL_ONE_IN) == 0;
        // A record that is cancelled is not due before by any clock. Any other one is due soon by all clocks.
        let doubt = if is_cancelled { self.clock_error } else { -self.clock_error };
        let delay = self.client.below(MAX_DELAY) as i64 + doubt;
        let history = self.client.history.clone();
        self.scheduled += 1;
        // The target has no order that its records must keep, so each one counts as a producer's only one.
        let value = history.new_values(TARGET, self.partition, self.scheduled, 1)[0];
        history.scheduled(value, delay - self.clock_error);
        let due = (Clock::wall().unix_ms() + delay).to_string();
        self.send(value, Some(b"content"), &[("drave.deliver.at".as_bytes(), Some(due.as_bytes()))]).await;
        if is_cancelled {
            self.send(value, None, &[]).await;
            history.cancelled(value);
        } else {
            history.acknowledged(TARGET, self.partition, None, &[value]);
            self.wanted.push(value);
        }
    }

    /// Sends a record until it is acknowledged.
    async fn send(&mut self, key: u64, value: Option<&[u8]>, headers: &[Header<'_>]) {
        let fields = ProducerFields { id: self.producer, epoch: 0, base_sequence: self.sequence };
        let mut batch = BatchBuilder::new(Compression::NONE).producer(fields);
        batch.push(Clock::wall().unix_ms(), Some(&key.to_be_bytes()), value, headers);
        let batch = batch.finish().expect("a batch").to_bytes();
        send_until_acknowledged(&self.client, SCHEDULE, self.partition, batch).await;
        self.sequence += 1;
    }
}
