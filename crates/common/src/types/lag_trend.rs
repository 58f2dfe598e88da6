//! Whether a group keeps up with its producers, for the commands and the console.

use serde::Serialize;

/// A shorter delay is that of periodic commits, between which the lag rises and falls. By default, Kafka
/// Streams commits every 30 s, and Kafka Connect every 60 s.
const COMMIT_DELAY_MS: i64 = 75_000;
/// Consumers that assign their partitions themselves commit without being members.
const DELAY_WITHOUT_MEMBERS_MS: i64 = 15_000;
/// In records per minute.
const MIN_CHANGE: f64 = 0.5;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum LagTrend {
    KeepingUp,
    Growing,
    Shrinking,
    Steady,
    Unknown,
}

impl LagTrend {
    /// `age_ms` is that of the oldest unread record, and `per_minute` the growth of the lag.
    pub fn of(has_members: bool, lag: Option<i64>, age_ms: Option<i64>, per_minute: Option<f64>) -> LagTrend {
        let delay_ms = if has_members { COMMIT_DELAY_MS } else { DELAY_WITHOUT_MEMBERS_MS };
        match per_minute {
            _ if lag == Some(0) || age_ms.is_some_and(|age| (1..delay_ms).contains(&age)) => {
                LagTrend::KeepingUp
            }
            None => LagTrend::Unknown,
            Some(change) if change.abs() < MIN_CHANGE => LagTrend::Steady,
            Some(change) if change > 0.0 => LagTrend::Growing,
            Some(_) => LagTrend::Shrinking,
        }
    }
}
