//! How long a queue retries a job, and how long a worker may take for it.

use crate::terminal::duration::duration_text;
use client::PlannedResource;
use common::types::counted;
use config::{MAX_RECEIVES, ORDER_BY_KEY, RetryPolicy, SHARE_LOCK, SHARE_ORDER, SHARE_RETRY};
use std::time::Duration;

/// Outlasts most outages, and a part of the night.
pub(crate) const RECOMMENDED: Duration = Duration::from_hours(6);

pub(crate) struct QueueRetries {
    group: String,
    policy: RetryPolicy,
    lock_ms: u64,
    /// The group is ordered by key, and nobody has chosen its retries.
    risks_order: bool,
    /// The attempts are those of an SQS redrive policy, and are as far apart as the visibility timeout.
    counts_receives: bool,
}

impl QueueRetries {
    /// The retries of a group after its planned changes.
    pub fn of(group: &PlannedResource) -> QueueRetries {
        let own = group.own_after_change();
        let effective = |key: &str| group.effective.get(key)?.trim().parse::<u64>().ok();
        let attempts = effective(SHARE_RETRY.1).and_then(|count| count.try_into().ok()).unwrap_or(5);
        let policy = RetryPolicy::of(Some(&own), attempts);
        let long_lock = effective(SHARE_LOCK.0).filter(|_| !own.contains_key(SHARE_LOCK.1));
        let is_chosen = [SHARE_RETRY.0, SHARE_RETRY.1, MAX_RECEIVES].iter().any(|key| own.contains_key(*key));
        let is_ordered = own.get(SHARE_ORDER).is_some_and(|order| order.trim() == ORDER_BY_KEY);
        QueueRetries {
            group: group.name.clone(),
            policy,
            lock_ms: long_lock.or(effective(SHARE_LOCK.1)).unwrap_or_default(),
            risks_order: is_ordered && !is_chosen && policy.duration() < Duration::from_hours(1),
            counts_receives: own.contains_key(MAX_RECEIVES),
        }
    }

    pub fn summary(&self) -> String {
        let retries = match self.policy.attempts {
            RetryPolicy::UNLIMITED => "without a limit (see --retry-for)".to_owned(),
            attempts if self.counts_receives => {
                format!("for {} (see its RedrivePolicy)", counted(attempts, "attempt"))
            }
            attempts => {
                format!("for {} ({}; see --retry-for)", self.duration(), counted(attempts, "attempt"))
            }
        };
        format!(
            "Group {} retries a failing job {retries}, and gives a share consumer {} for each poll (see --lock).",
            self.group,
            duration_text(self.lock_ms)
        )
    }

    pub fn brief(&self) -> String {
        match self.policy.attempts {
            RetryPolicy::UNLIMITED => "unlimited attempts".to_owned(),
            attempts if self.counts_receives => counted(attempts, "attempt"),
            attempts => format!("{} in {}", counted(attempts, "attempt"), self.duration()),
        }
    }

    pub fn warning(&self) -> Option<String> {
        self.risks_order.then(|| format!("{}: repeat the command with --retry-for 6h", self.risk()))
    }

    /// A question whose answer yes stands for [`RECOMMENDED`].
    pub fn offer(&self) -> Option<String> {
        self.risks_order.then(|| format!("As it is, {}. Retry for 6h instead?", self.risk()))
    }

    fn risk(&self) -> String {
        format!(
            "an outage of more than {} breaks the order, because a key continues once its job is dead-lettered",
            self.duration()
        )
    }

    fn duration(&self) -> String {
        duration_text(self.policy.duration().as_millis().try_into().unwrap_or(u64::MAX))
    }
}
