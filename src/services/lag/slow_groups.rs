//! The warning of `drave status` about running consumers that fall behind.

use super::group_lag::{GroupLag, LagInTopic};
use crate::services::Services;
use common::problems::{Problem, abridged, shell_word};
use common::types::{LagTrend, counted};
use std::collections::BTreeMap;
use std::time::Duration;

/// [`LagTrend`] tolerates a little more.
pub(super) const OVERDUE: Duration = Duration::from_secs(60);
/// The search for each topic's subscribers visits all groups.
const MAX_TOPICS: usize = 100;

/// The lag of a group in one topic.
struct TopicTrend<'a> {
    topic: &'a str,
    records: i64,
    age_ms: Option<i64>,
    per_minute: Option<f64>,
}

pub(crate) fn problems(services: &Services) -> Vec<Problem> {
    let (groups, history) = (services.group_lags.borrow().clone(), services.activity.lock());
    let problem = |group: &GroupLag| {
        if let Some(stuck) = super::stuck_groups::warning(group) {
            return Some(stuck);
        }
        let overdue = history.lags.current(&group.group).filter(|(topic, ..)| group.overdue.contains(topic));
        let topics = overdue.map(|(topic, series, sample)| TopicTrend {
            topic,
            records: sample.lag,
            age_ms: series.unread_since.map(|since| sample.at_ms.saturating_sub(since)),
            per_minute: series.trend().filter(|_| !series.has_just_shrunk()),
        });
        warning(&group.group, topics)
    };
    let is_suspect = |group: &&GroupLag| !group.overdue.is_empty() || group.stuck().next().is_some();
    groups.iter().filter(is_suspect).filter_map(problem).collect()
}

/// Fills [`GroupLag::overdue`]. A group keeps the offsets of topics that it has left, and one without members may be a
/// nightly job.
pub(super) async fn find_overdue(services: &Services, lags: &mut [GroupLag]) {
    let limit = services.broker.clock.now().wall.minus(OVERDUE).unix_ms();
    let mut subscribers = BTreeMap::new();
    for lag in lags.iter_mut().filter(|lag| lag.members > 0) {
        for LagInTopic { topic, .. } in
            lag.topics.iter().filter(|it| it.unread_since.is_some_and(|at| at < limit))
        {
            if !subscribers.contains_key(topic) && subscribers.len() < MAX_TOPICS {
                subscribers
                    .insert(topic.clone(), services.groups.subscribers(topic).await.unwrap_or_default());
            }
            if subscribers.get(topic).is_some_and(|groups| groups.contains(&lag.group)) {
                lag.overdue.push(topic.clone());
            }
        }
    }
}

fn warning<'a>(group: &str, topics: impl Iterator<Item = TopicTrend<'a>>) -> Option<Problem> {
    let is_growing = |it: &TopicTrend<'_>| {
        it.age_ms > Some(0)
            && LagTrend::of(true, Some(it.records), it.age_ms, it.per_minute) == LagTrend::Growing
    };
    let growing = Vec::from_iter(topics.filter(is_growing));
    let records = growing.iter().map(|it| it.records).reduce(i64::saturating_add)?;
    let names = Vec::from_iter(growing.iter().map(|it| it.topic.to_owned()));
    let problem = Problem::new(
        format!(
            "group {group} is falling behind: its lag is {} in {}",
            counted(records, "record"),
            abridged(&names)
        ),
        "its committed offsets are further and further behind, and retention can delete records that it has not processed",
        format!(
            "add consumers, up to the number of partitions, or speed up their processing; `drave group show {}` names \
             the partitions and their consumers",
            shell_word(group)
        ),
    );
    Some(names.iter().fold(problem.group(group), |problem, topic| problem.topic(topic)).warning())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_old_and_growing_lag_is_a_warning() {
        let summary = |age_ms, per_minute| {
            let topic = TopicTrend { topic: "orders", records: 900, age_ms, per_minute };
            warning("shop", [topic].into_iter()).map(|problem| problem.summary)
        };
        let expected = "group shop is falling behind: its lag is 900 records in orders";
        assert_eq!(summary(Some(90_000), Some(600.0)).as_deref(), Some(expected));
        // Between two commits, while catching up, and without a trend or the time of the records.
        for (age_ms, per_minute) in [
            (Some(60_000), Some(600.0)),
            (Some(90_000), Some(-600.0)),
            (Some(90_000), None),
            (None, Some(600.0)),
        ] {
            assert_eq!(summary(age_ms, per_minute), None);
        }
    }
}
