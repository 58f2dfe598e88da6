//! Constraints that Kafka enforces, but that the files and dynamic settings of earlier releases may violate.
//!
//! A new node and a dynamic change must satisfy them. An existing violation is only a warning.

use super::listeners::conflict;
use super::read::ConfigReader;
use super::{BrokerConfig, InvalidSetting, Layers, Overrides, Value, rules};

/// Kafka's default of `replica.lag.time.max.ms`. The lower default here must not reject a file that Kafka accepts.
const KAFKA_LAG_TIME_MS: i64 = 30_000;

impl BrokerConfig {
    /// The contradictions in the static settings.
    pub fn contradictions(&self) -> Vec<InvalidSetting> {
        self.contradictions_with([&Overrides::new(); 2])
    }

    /// The contradictions with these dynamic values: the cluster-wide defaults, and this broker's own.
    pub fn contradictions_with(&self, [default, own]: [&Overrides; 2]) -> Vec<InvalidSetting> {
        let layers = Layers { fixed: self.layers.fixed.clone(), default: default.clone(), own: own.clone() };
        let read = &ConfigReader::of(&layers);
        let results = [
            rules::ordered(read, "replica.fetch.wait.max.ms", "replica.socket.timeout.ms"),
            fetch_wait(read),
            compaction_lag(read),
            local_retention(read, "log.local.retention.ms", "log.retention.ms"),
            local_retention(read, "log.local.retention.bytes", "log.retention.bytes"),
            rules::cleaner(read),
            rules::connections(read),
            rules::cordoned(read),
            rules::groups(read),
            rules::retention(read),
        ];
        results.into_iter().filter_map(Result::err).collect()
    }

    /// Rejects a change of the dynamic values that adds a contradiction. Existing ones do not block other changes.
    pub fn check_change(
        &self,
        before: [&Overrides; 2],
        after: [&Overrides; 2],
    ) -> Result<(), InvalidSetting> {
        let existing = self.contradictions_with(before);
        self.contradictions_with(after)
            .into_iter()
            .find(|found| !existing.contains(found))
            .map_or(Ok(()), Err)
    }
}

/// The constraints that can be checked without the broker's static settings.
pub fn check_dynamic_values([default, own]: [&Overrides; 2]) -> Result<(), InvalidSetting> {
    let layers = Layers { default: default.clone(), own: own.clone(), ..Layers::default() };
    compaction_lag(&ConfigReader::of(&layers))?;
    rules::retention(&ConfigReader::of(&layers))
}

fn compaction_lag(read: &ConfigReader<'_>) -> Result<(), InvalidSetting> {
    rules::ordered(read, "log.cleaner.min.compaction.lag.ms", "log.cleaner.max.compaction.lag.ms")
}

fn fetch_wait(read: &ConfigReader<'_>) -> Result<(), InvalidSetting> {
    let name = "replica.fetch.wait.max.ms";
    if read.long(name) > KAFKA_LAG_TIME_MS {
        rules::ordered(read, name, "replica.lag.time.max.ms")
    } else {
        Ok(())
    }
}

/// Kafka checks this only for dynamic values. -1 is unlimited, and a `local` of -2 stands for `total`.
fn local_retention(
    read: &ConfigReader<'_>,
    local: &'static str,
    total: &'static str,
) -> Result<(), InvalidSetting> {
    let is_dynamic = |name| read.layers.default.contains_key(name) || read.layers.own.contains_key(name);
    let Some(Value::Number(limit @ 0..)) = read.layers.family_value(total) else { return Ok(()) };
    let value = read.long(local);
    if (is_dynamic(local) || is_dynamic(total)) && (value == -1 || value > limit) {
        return Err(conflict(
            local,
            format!("{local} is {value}, which retains more than {total}, which is {limit}"),
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::HostEnvironment;

    fn values(text: &str) -> Overrides {
        text.split(' ')
            .filter_map(|pair| pair.split_once('='))
            .map(|(key, value)| (key.into(), value.into()))
            .collect()
    }

    #[test]
    fn the_fetch_wait_is_compared_with_the_defaults_of_kafka() {
        let cases = [
            ("30000", 0),
            ("30001", 2),
            ("40000 replica.socket.timeout.ms=40000", 1),
            ("40000 replica.lag.time.max.ms=40000", 1),
            ("40000 replica.lag.time.max.ms=40000 replica.socket.timeout.ms=40000", 0),
        ];
        for (text, count) in cases {
            let layers =
                Layers { fixed: values(&format!("replica.fetch.wait.max.ms={text}")), ..Layers::default() };
            let config = BrokerConfig::new(layers, HostEnvironment::default()).unwrap();
            assert_eq!(config.contradictions().len(), count, "{text}");
        }
    }

    #[test]
    fn a_change_may_keep_a_contradiction_but_not_add_one() {
        let (config, none, other) = (BrokerConfig::default(), values(""), values("message.max.bytes=5"));
        for text in [
            "log.cleaner.threads=200",
            "log.cleaner.min.compaction.lag.ms=9 log.cleaner.max.compaction.lag.ms=8",
            "log.local.retention.ms=-1",
            "log.local.retention.bytes=9 log.retention.bytes=8",
            "group.consumer.assignment.interval.ms=999999",
            "cordoned.log.dirs=/nowhere",
        ] {
            let wrong = values(text);
            assert!(config.check_change([&none, &none], [&none, &wrong]).is_err(), "{text}");
            assert_eq!(config.check_change([&none, &wrong], [&other, &wrong]), Ok(()), "{text}");
        }
    }
}
