//! The size of a member's polls in a queue. A new leader delivers a whole poll again, because clients then fail its
//! acknowledgements without sending them.
//!
//! The first poll has one record. Later ones have as many as the member finishes in a second, or more while that raises
//! its rate, as with a thread pool or a bulk write. Two measures show that: the speed-up over a single job, which is
//! quick, and the gain over recent smaller polls, which also holds if the durations of jobs vary widely.

use std::collections::VecDeque;
use tokio::time::Instant;

/// A member that asks for at most so many records has chosen small polls itself.
const SMALL_POLL: i32 = 10;
/// The time that a poll may take without raising the rate.
const TARGET_SECONDS: f64 = 1.0;
/// The most that a poll exceeds the previous one by, and its duration that of a single record.
const MAX_FACTOR: f64 = 8.0;
/// The same for growth by the gain over smaller polls, which can be noise.
const MAX_GAIN_FACTOR: f64 = 3.0;
const RECENT_POLLS: usize = 32;

#[derive(Default)]
pub(super) struct PollSize {
    limit: i32,
    /// The estimated duration of a poll with one record, in seconds.
    single: Option<f64>,
    running: Option<RunningPoll>,
    /// The records and the seconds of the last polls, the newest first.
    recent: VecDeque<(f64, f64)>,
}

/// Acknowledgements count towards the oldest poll. Later polls are not measured until it ends.
struct RunningPoll {
    begun: Instant,
    records: i64,
    left: i64,
}

impl PollSize {
    pub fn limit(&self, max_records: i32) -> i32 {
        if max_records <= SMALL_POLL { max_records } else { self.limit.clamp(1, max_records) }
    }

    pub(crate) fn is_measuring(&self) -> bool {
        self.running.is_some()
    }

    /// The member has lost the records of its poll.
    pub fn abandon(&mut self) {
        self.running = None;
    }

    pub fn delivered(&mut self, records: i64, now: Instant) {
        if records > 0 {
            self.running.get_or_insert(RunningPoll { begun: now, records, left: records });
        }
    }

    pub fn acknowledged(&mut self, records: i64, now: Instant) {
        self.running.iter_mut().for_each(|poll| poll.left = poll.left.saturating_sub(records));
        if let Some(poll) = self.running.take_if(|poll| poll.left <= 0) {
            self.finished(poll.records as f64, (now - poll.begun).as_secs_f64().max(0.001));
        }
    }

    fn finished(&mut self, records: f64, seconds: f64) {
        let known = self.single.unwrap_or(seconds);
        let single = if records > 1.0 { known.min(seconds) } else { known + (seconds - known) / 4.0 };
        self.single = Some(single);
        // The speed-up is 1 for a worker that runs one job after the other. The cube keeps the noise of varying jobs
        // from justifying large polls.
        let speed_up = records * single / seconds;
        let gainful = if records > 1.0 { speed_up.powi(3).min(MAX_FACTOR * speed_up) } else { 2.0 };
        let timely = records * TARGET_SECONDS / seconds;
        self.recent.truncate(RECENT_POLLS - 1);
        self.recent.push_front((records, seconds));
        self.limit = timely.max(gainful).max(self.size_by_gain(records)).min(MAX_FACTOR * records) as i32;
    }

    /// Compares polls of about this size with the next smaller ones. The size halves if their rates are equal, and
    /// grows from a gain of about a quarter on.
    fn size_by_gain(&mut self, records: f64) -> f64 {
        let sizes = self.recent.iter().map(|(size, _)| *size);
        let Some(smaller) = sizes.filter(|size| *size <= records / 2.0).reduce(f64::max) else { return 0.0 };
        let gain = self.rate_between(records / 2.0, f64::MAX) / self.rate_between(smaller / 2.0, smaller);
        if gain > 2.0 * records / smaller {
            // No size explains that much. The jobs have become faster, as after an outage of their database.
            self.recent.truncate(1);
            return 0.0;
        }
        (records * (gain.powi(3) / 2.0).min(MAX_GAIN_FACTOR)).round()
    }

    /// The records per second in the recent polls that had more than `least` records, and up to `most`.
    fn rate_between(&self, least: f64, most: f64) -> f64 {
        let polls = self.recent.iter().filter(|(size, _)| least < *size && *size <= most);
        polls.clone().map(|(size, _)| size).sum::<f64>() / polls.map(|(_, seconds)| seconds).sum::<f64>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    const MAX_RECORDS: i32 = 500;

    /// The sizes of the next polls of a worker that takes `seconds` for a number of jobs.
    fn polls(size: &mut PollSize, count: usize, seconds: impl Fn(f64) -> f64) -> Vec<i32> {
        let poll = |_| {
            let (records, now) = (size.limit(MAX_RECORDS), Instant::now());
            size.delivered(records.into(), now);
            size.acknowledged(records.into(), now + Duration::from_secs_f64(seconds(records.into())));
            records
        };
        (0..count).map(poll).collect()
    }

    /// The rate of the first 50 polls, relative to that of full polls.
    fn relative_rate(seconds: impl Fn(f64) -> f64) -> f64 {
        let sizes = polls(&mut PollSize::default(), 50, &seconds).into_iter().map(f64::from);
        let rate = sizes.clone().sum::<f64>() / sizes.map(&seconds).sum::<f64>();
        rate * seconds(MAX_RECORDS.into()) / f64::from(MAX_RECORDS)
    }

    #[test]
    fn a_fast_worker_soon_gets_full_polls_and_loses_them_when_it_slows_down() {
        let mut size = PollSize::default();
        assert_eq!(polls(&mut size, 5, |jobs| 0.002 + 0.0001 * jobs), [1, 8, 64, 500, 500]);
        assert_eq!(polls(&mut size, 3, |jobs| 0.01 + 0.2 * jobs), [500, 4, 4]);
    }

    #[test]
    fn slow_jobs_come_alone_or_in_pairs() {
        assert_eq!(polls(&mut PollSize::default(), 5, |jobs| 60.0 * jobs), [1, 2, 1, 2, 1]);
        assert_eq!(PollSize::default().limit(SMALL_POLL), SMALL_POLL);
    }

    #[test]
    fn a_thread_pool_keeps_its_rate() {
        for (threads, job) in
            [2.0, 4.0, 32.0, 500.0].into_iter().flat_map(|it| [0.1, 0.9, 30.0].map(|job| (it, job)))
        {
            let rate = relative_rate(|jobs| (jobs / threads).ceil() * job);
            assert!(rate > 0.88, "{rate} with {threads} threads and jobs of {job} s");
        }
    }

    #[test]
    fn a_thread_pool_keeps_its_rate_if_larger_polls_wait_for_slower_jobs() {
        let rate = relative_rate(|jobs| 0.5 * jobs.sqrt());
        assert!(rate > 0.88, "{rate}");
    }

    #[test]
    fn a_bulk_writer_keeps_full_polls_when_its_writes_slow_down() {
        let mut size = PollSize::default();
        polls(&mut size, 5, |_| 0.1);
        assert_eq!(polls(&mut size, 10, |_| 2.0)[5..], [MAX_RECORDS; 5]);
    }

    #[test]
    fn the_end_of_an_outage_is_no_gain_of_larger_polls() {
        let mut size = PollSize::default();
        polls(&mut size, 10, |jobs| 10.0 * jobs);
        assert!(polls(&mut size, 12, |jobs| 0.01 + 0.2 * jobs).into_iter().all(|jobs| jobs <= 32));
    }

    #[test]
    fn a_bulk_writer_keeps_its_rate() {
        for (write, job) in [(0.1, 0.001), (0.25, 0.01), (2.0, 0.0), (2.0, 0.01), (20.0, 0.1)] {
            let rate = relative_rate(|jobs| write + jobs * job);
            assert!(rate > 0.88, "{rate} with writes of {write} s, and {job} s for each job");
        }
    }
}
