//! Finds the partitions in which consumers commit no progress, although records wait.

use super::group_lag::{GroupLag, PartitionLag};
use super::slow_groups::OVERDUE;
use common::problems::{Problem, shell_word};
use common::types::{NamedPartition, Offset, Wall, counted};
use config::duration_text;
use std::collections::BTreeMap;
use std::time::Duration;

/// Java's default. Some clients send a shorter rebalance timeout, but allow a poll any time.
const MIN_POLL_INTERVAL: Duration = Duration::from_mins(5);
/// So many consumers that have come and gone without passing a record have failed at it.
const MIN_DEPARTURES: u32 = 3;

/// For how long the committed offset of a partition has stood before an unread record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Standstill {
    pub offset: Offset,
    pub lasted: Duration,
    /// The part of that time in which the group had consumers for the topic. A nightly job is not stuck by day.
    attended: Duration,
    /// The same for the previous offset. Some consumers, such as sinks that write files, commit rarely.
    usual: Duration,
    /// The longest `max.poll.interval.ms` of those consumers.
    poll_interval: Duration,
    /// How often the group's last member has left.
    departures: u32,
    pub is_stuck: bool,
}

pub(crate) type Standstills = BTreeMap<NamedPartition, Standstill>;

/// One measurement of a group, `elapsed` after the last one.
pub(super) struct LagPass<'a> {
    pub lag: &'a GroupLag,
    pub now: Wall,
    pub elapsed: Duration,
}

impl LagPass<'_> {
    pub fn standstills(&self, last: &GroupLag) -> Standstills {
        let has_left = self.lag.left_at.is_some() && self.lag.left_at != last.left_at;
        let (mut found, last) = (Standstills::new(), &last.standstills);
        for partition in &self.lag.partitions {
            if partition.unread_since.is_some() || !last.is_empty() {
                let place = (partition.topic.clone(), partition.partition);
                found.extend(self.standstill(partition, last.get(&place), has_left).map(|it| (place, it)));
            }
        }
        found
    }

    fn standstill(
        &self,
        partition: &PartitionLag,
        last: Option<&Standstill>,
        has_left: bool,
    ) -> Option<Standstill> {
        let Some(same) = last.filter(|last| last.offset == partition.committed) else {
            let usual = last.map_or(Duration::ZERO, |last| last.attended);
            let is_needed = partition.unread_since.is_some() || usual > OVERDUE;
            return is_needed.then(|| Standstill {
                offset: partition.committed,
                usual,
                ..Standstill::default()
            });
        };
        let Some(written) = partition.unread_since.map(Wall::from_unix_ms) else {
            return Some(Standstill { is_stuck: false, ..*same });
        };
        // The subscriptions are looked up only for overdue topics.
        let is_attended = self.lag.overdue.contains(&partition.topic)
            || self.lag.members > 0 && self.now.since(written) < OVERDUE;
        let attended = same.attended + if is_attended { self.elapsed } else { Duration::ZERO };
        let poll_interval = same.poll_interval.max(self.lag.max_poll_interval).max(MIN_POLL_INTERVAL);
        // During a rebalance, members have no subscriptions yet.
        let reads_other_topics = self.lag.state == "Stable" && self.lag.members > 0 && !is_attended;
        let departures = (same.departures + u32::from(has_left)).saturating_sub(reads_other_topics.into());
        // A consumer that hangs leaves its group at the end of the poll interval, and one that crashes is rarely seen.
        let has_given_up =
            departures >= MIN_DEPARTURES || departures > 0 && attended + OVERDUE >= poll_interval;
        let (lasted, limit) = (same.lasted + self.elapsed, poll_interval.max(2 * same.usual) + OVERDUE);
        let is_stuck = is_attended && attended >= limit || has_given_up && lasted >= limit;
        Some(Standstill { lasted, attended, poll_interval, departures, is_stuck, ..*same })
    }
}

impl GroupLag {
    pub(crate) fn stuck(&self) -> impl Iterator<Item = (&NamedPartition, &Standstill)> {
        self.standstills.iter().filter(|(_, standstill)| standstill.is_stuck)
    }
}

/// Names the partition that has stood longest.
pub(super) fn warning(lag: &GroupLag) -> Option<Problem> {
    let ((topic, partition), Standstill { offset, lasted, .. }) =
        lag.stuck().max_by_key(|(_, it)| it.lasted)?;
    let (group, lasted) = (&lag.group, duration_text(lasted.as_millis() as u64));
    let others = match lag.stuck().count() - 1 {
        0 => String::new(),
        count => format!(", and {} stuck too", counted(count, "other partition is|other partitions are")),
    };
    let problem = Problem::new(
        format!(
            "group {group} is stuck: partition {partition} of {topic} has stood at offset {offset} for {lasted}{others}"
        ),
        "the later records of that partition are not processed, and retention can delete them",
        format!(
            "check the consumer's log, and the record with `drave consume {topic} --partition {partition} --from \
             {offset} --count 1`; `drave group show {}` names the consumer",
            shell_word(group)
        ),
    );
    Some(problem.group(group).topic(topic).warning())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each minute is a letter. `+`: the group commits progress; `-`: it has members; `.`: it has none; `i`: it has
    /// members, but no unread record; `x`: its last member has just left; `r`: it rebalances;
    /// `o`: it reads other topics.
    fn summary(minutes: &str, max_poll_minutes: u64) -> Option<String> {
        let (mut lag, mut committed) = (GroupLag::default(), 500);
        for (minute, letter) in (10..).zip(minutes.chars()) {
            committed += i64::from(letter == '+');
            let (records, unread_since) = (Some(u64::from(letter != 'i')), (letter != 'i').then_some(0));
            let partition =
                PartitionLag { topic: "orders".into(), partition: 2, committed, records, unread_since };
            let last = std::mem::replace(&mut lag, GroupLag::new("shop".into(), "Stable", vec![partition]));
            (lag.members, lag.max_poll_interval) =
                (usize::from(!".x".contains(letter)), Duration::from_mins(max_poll_minutes));
            lag.state = if letter == 'r' { "PreparingRebalance" } else { "Stable" };
            lag.left_at = if letter == 'x' { Some(Wall::from_unix_ms(minute)) } else { last.left_at };
            lag.overdue.extend("+-".contains(letter).then(|| "orders".to_owned()));
            let pass = LagPass {
                lag: &lag,
                now: Wall::from_unix_ms(minute * 60_000),
                elapsed: Duration::from_mins(1),
            };
            lag.standstills = pass.standstills(&last);
        }
        warning(&lag).map(|problem| problem.summary)
    }

    #[test]
    fn a_consumer_that_stands_longer_than_a_poll_may_take_is_stuck() {
        let expected = "group shop is stuck: partition 2 of orders has stood at offset 500 for 8m";
        assert_eq!(summary("---------", 5).as_deref(), Some(expected));
        assert!(summary("-.-.-.-.-.-.-", 5).is_some(), "it crashes at the record, and starts again");
        assert!(summary("--------+-+------", 0).is_some(), "it was stuck before");
        assert!(summary("-----x...", 5).is_some(), "it hangs, and has left its group");
        assert!(summary("-xrxrxrx", 5).is_some(), "it crashes within seconds");
    }

    #[test]
    fn an_idle_partition_a_long_job_and_a_nightly_job_are_not() {
        for (minutes, max_poll_minutes) in [
            ("iiiiiiiiiiii--", 5),
            ("------", 0),
            ("-------------------------", 30),
            ("................--", 5),
            ("--x.........", 5),
            ("----------x.........", 30),
            ("-xxx", 5),
            ("-xoxoxoxoxox", 5),
            ("--------+", 5),
            ("----------+----------+----------", 5),
        ] {
            assert_eq!(summary(minutes, max_poll_minutes), None, "{minutes}");
        }
    }
}
