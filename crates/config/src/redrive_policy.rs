//! The group settings behind SQS's attribute `RedrivePolicy`.

use crate::{GroupSetting, Overrides};

/// The group key for `maxReceiveCount`. A group with it has a redrive policy.
pub const MAX_RECEIVES: &str = GroupSetting::SQS_MAX_RECEIVE_COUNT.name;

/// A group's limit of deliveries, and the queue that takes its dead letters. As a dead-letter topic, that queue needs
/// neither the prefix of such topics nor `errors.deadletterqueue.group.enable`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RedrivePolicy {
    pub queue: String,
    pub max_receives: i16,
}

impl RedrivePolicy {
    /// The policy of a group with its own values `group`.
    pub fn of(group: &Overrides) -> Option<RedrivePolicy> {
        let max_receives = max_receives(group)?;
        Some(RedrivePolicy { queue: GroupSetting::DEAD_LETTER_TOPIC_NAME.own(group)??, max_receives })
    }
}

pub(crate) fn max_receives(group: &Overrides) -> Option<i16> {
    GroupSetting::SQS_MAX_RECEIVE_COUNT.own(group)??.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::BrokerConfig;

    #[test]
    fn a_redrive_policy_overrides_the_other_limits_of_attempts() {
        for other in [("drave.share.retry.ms", "-1"), ("share.delivery.count.limit", "5")] {
            for count in [1, 1_000] {
                let own =
                    [other, (MAX_RECEIVES, &count.to_string())].map(|(key, it)| (key.into(), it.into()));
                let settings = BrokerConfig::default()
                    .share_groups
                    .of(Some(&Overrides::from(own)), crate::ShareDefaults::Safe);
                assert_eq!(settings.delivery_count_limit, count);
            }
        }
    }
}
