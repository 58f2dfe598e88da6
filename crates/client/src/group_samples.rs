//! The progress of a group over the last hour. Only coordinators of Drave record it.

use super::cluster::{ClusterClient, Destination};
use super::error::ClientError;
use super::groups::{OFFSET_FETCH, id, subject};
use bytes::Bytes;
use kafka_protocol::messages::OffsetFetchRequest;
use serde_json::{Value, json};
use transport::wire::tagged;

/// How far a group has read all its partitions at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProgressSample {
    /// Milliseconds since the epoch.
    pub at: i64,
    /// The sum of the committed offsets, or of the finished records of a share group.
    pub consumed: i64,
    /// The sum of the ends of the partitions.
    pub end: i64,
}

impl ClusterClient {
    /// The growth of a group's lag in records per minute, as the console shows it. `None` if it is unknown.
    pub async fn lag_growth(&mut self, group: &str) -> Option<f64> {
        let Destination::Broker(coordinator) = self.coordinator(group).await.ok()? else { return None };
        let report =
            self.activity_report(coordinator, &json!({ "part": "groups", "group": group })).await.ok()?;
        let topics = report["groups"][group]["topics"].as_object()?;
        topics.values().filter_map(|topic| topic["trend"].as_f64()).reduce(|sum, growth| sum + growth)
    }

    /// A broker's report for the console. Null if it has none.
    pub async fn activity_report(&mut self, broker: i32, query: &Value) -> Result<Value, ClientError> {
        let report = self.activity(broker, query.to_string().into()).await?;
        Ok(report.and_then(|report| serde_json::from_slice(&report).ok()).unwrap_or_default())
    }

    /// The samples of a group, the oldest first.
    pub async fn group_progress(&mut self, group: &str) -> Result<Vec<ProgressSample>, ClientError> {
        let request = OffsetFetchRequest::default()
            .with_group_id(id(group))
            .with_topics(Some(vec![]))
            .with_unknown_tagged_field(tagged::REBALANCES, Bytes::new());
        self.retry(async |client| {
            let coordinator = client.coordinator(group).await?;
            let response = client.call(coordinator, OFFSET_FETCH, &request).await?;
            ClientError::check(&subject(group), response.error_code, None)?;
            let samples = response.unknown_tagged_fields.get(&tagged::PROGRESS);
            Ok(samples.map_or(vec![], |samples| decode(samples)))
        })
        .await
    }
}

fn decode(samples: &[u8]) -> Vec<ProgressSample> {
    let numbers: Vec<i64> = tagged::decode_numbers(samples).collect();
    let sample = |[at, consumed, end]: &[i64; 3]| ProgressSample { at: *at, consumed: *consumed, end: *end };
    numbers.as_chunks().0.iter().map(sample).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sample_has_three_numbers() {
        let expected = ProgressSample { at: 60_000, consumed: 7, end: 9 };
        assert_eq!(decode(&tagged::encode_numbers([60_000, 7, 9, 120_000])), [expected]);
    }
}
