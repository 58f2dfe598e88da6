//! The defaults of share groups that differ from Kafka's.

use crate::settings::{SHARE_RETRY, retries_for_a_time};
use crate::{GroupSetting, Overrides, Scope, keys};

const BACKOFF: &str = GroupSetting::SHARE_BACKOFF_MS.name;
const MAX_BACKOFF: &str = GroupSetting::SHARE_BACKOFF_MAX_MS.name;
const BREAKER: &str = GroupSetting::SHARE_BREAKER_MS.name;

/// The values that give Kafka's behaviour.
const KAFKA: [(&str, &str); 4] = [
    (GroupSetting::SHARE_AUTO_OFFSET_RESET.name, "latest"),
    (GroupSetting::SHARE_ISOLATION_LEVEL.name, "read_uncommitted"),
    (BACKOFF, "0"),
    (BREAKER, "0"),
];

/// The behaviour of a cluster's share groups without settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShareDefaults {
    /// Also that of Drave below `drave.version` 11.
    Kafka,
    Safe,
}

impl ShareDefaults {
    /// The defaults of a cluster that describes a group with these effective values, of which it has set `own`.
    pub fn described_by(effective: &Overrides, own: &Overrides) -> ShareDefaults {
        let is_as_in_kafka = |(key, value)| effective.get(&key).is_none_or(|found| *found == value);
        if ShareDefaults::Kafka.missing_in(own).into_iter().all(is_as_in_kafka) {
            ShareDefaults::Kafka
        } else {
            ShareDefaults::Safe
        }
    }

    /// The values that a group with its own values `own` gets by default. Setting them keeps its behaviour in a cluster
    /// with other defaults.
    pub fn missing_in(self, own: &Overrides) -> Overrides {
        let mut values = match self {
            ShareDefaults::Kafka => KAFKA.to_vec(),
            ShareDefaults::Safe => safe_values(own),
        };
        values.retain(|(key, _)| !own.contains_key(*key));
        values.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    }

    /// The values that a group needs to keep its behaviour in a cluster with the defaults `target`.
    pub fn to_keep(self, own: &Overrides, target: ShareDefaults) -> Overrides {
        if self == target { Overrides::new() } else { self.missing_in(own) }
    }
}

fn safe_values(own: &Overrides) -> Vec<(&'static str, &'static str)> {
    let in_table = |(key, _)| Some((key, keys::find(Scope::Group, key)?.default?));
    let mut values = Vec::from_iter(KAFKA.into_iter().filter_map(in_table));
    if retries_for_a_time(own) {
        // The attempts outlast an outage, so no retry has to wait for another job.
        values.push((BREAKER, "0"));
    }
    // The maximum bounds the time to recover from an outage, but must not cut short the pauses that a user has chosen.
    if [BACKOFF, BREAKER, SHARE_RETRY.0].iter().all(|key| !own.contains_key(*key)) {
        values.push((MAX_BACKOFF, "60000"));
    }
    values
}

#[cfg(test)]
mod tests {
    use super::ShareDefaults::{Kafka, Safe};
    use super::*;
    use crate::{AutoOffsetReset, BrokerConfig, ShareGroupSettings};

    fn values(text: &str) -> Overrides {
        let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
        pairs.map(|(key, value)| (key.into(), value.into())).collect()
    }

    fn settings(defaults: ShareDefaults, own: &Overrides) -> ShareGroupSettings {
        BrokerConfig::default().share_groups.of(Some(own), defaults)
    }

    #[test]
    fn a_group_without_settings_reads_committed_records_from_the_start() {
        let safe = settings(Safe, &Overrides::new());
        assert_eq!((safe.auto_offset_reset, safe.reads_committed), (AutoOffsetReset::Earliest, true));
        let kafka = settings(Kafka, &Overrides::new());
        assert_eq!((kafka.auto_offset_reset, kafka.reads_committed), (AutoOffsetReset::Latest, false));
    }

    #[test]
    fn the_default_pauses_leave_chosen_ones_alone() {
        let seconds = |own| {
            let found = settings(Safe, &values(own));
            [found.backoff, found.max_backoff, found.breaker_pause].map(|pause| pause.as_secs())
        };
        assert_eq!(seconds(""), [1, 60, 1]);
        assert_eq!(seconds("drave.share.backoff.ms=120000"), [120, 3600, 1]);
        assert_eq!(seconds("drave.share.backoff.max.ms=5000"), [1, 5, 1]);
        assert_eq!(seconds("drave.share.retry.ms=86400000"), [1, 3600, 0]);
    }

    #[test]
    fn a_group_keeps_its_behaviour_under_other_defaults() {
        for own in
            ["", "share.auto.offset.reset=earliest", "drave.share.backoff.ms=5", "drave.share.retry.ms=-1"]
        {
            for (source, target) in [(Kafka, Safe), (Safe, Kafka)] {
                let own = values(own);
                let mut moved = source.to_keep(&own, target);
                moved.extend(own.clone());
                assert_eq!(settings(target, &moved), settings(source, &own), "{own:?} from {source:?}");
                assert_eq!(ShareDefaults::described_by(&moved, &own), source);
            }
        }
        assert_eq!(
            ShareDefaults::described_by(&values("share.auto.offset.reset=latest"), &values("")),
            Kafka
        );
    }
}
