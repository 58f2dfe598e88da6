//! Detects that a topic was deleted and recreated while a command addressed it by name.

use crate::terminal::error::CommandError;
use client::{ClientError, ClusterClient, ClusterTopic};
use common::types::ErrorCode;
use std::collections::BTreeMap;
use uuid::Uuid;

/// The default watches no topic.
#[derive(Default)]
pub(crate) struct TopicIdentity {
    names: Vec<String>,
    ids: Vec<Uuid>,
    /// Offsets and line numbers from before are no place to resume from.
    pub is_recreated: bool,
}

impl TopicIdentity {
    pub fn of(topics: &[ClusterTopic]) -> TopicIdentity {
        let (names, ids) = topics.iter().map(|topic| (topic.name.clone(), topic.id)).unzip();
        TopicIdentity { names, ids, is_recreated: false }
    }

    /// By name. Empty unless all topics have one.
    pub fn ids(&self) -> BTreeMap<String, Uuid> {
        let has_all = !self.ids.iter().any(Uuid::is_nil);
        self.names.iter().cloned().zip(self.ids.iter().copied()).filter(|_| has_all).collect()
    }

    pub async fn verify(&mut self, cluster: &mut ClusterClient) -> Result<(), CommandError> {
        // Kafka before 2.8 has no topic ids.
        if self.ids.iter().all(Uuid::is_nil) {
            return Ok(());
        }
        match cluster.retry_for_new_topic(async |client| client.topics(&self.names).await).await {
            // The transfer itself survives the restart of a broker.
            Err(error) if error.is_outage() => Ok(()),
            current => self.compare(&current?),
        }
    }

    /// For a writer with these ids. `is_checked`: the leaders of its last batches have just compared them.
    pub async fn verify_writes(
        &mut self,
        cluster: &mut ClusterClient,
        is_checked: bool,
        failure: Option<&ClientError>,
    ) -> Result<(), CommandError> {
        match failure.map(ClientError::code) {
            None if !is_checked => self.verify(cluster).await,
            // A recreated topic can be the cause of these.
            Some(Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::OutOfOrderSequenceNumber)) => {
                cluster.topics(&self.names).await.map_or(Ok(()), |current| self.compare(&current))
            }
            _ => Ok(()),
        }
    }

    /// `current` has the same topics in the same order.
    pub fn compare(&mut self, current: &[ClusterTopic]) -> Result<(), CommandError> {
        let changed = self
            .ids
            .iter()
            .zip(current)
            .position(|(old, new)| *old != new.id && !old.is_nil() && !new.id.is_nil());
        let Some(at) = changed else { return Ok(()) };
        self.is_recreated = true;
        Err(CommandError::Refused(format!(
            "topic {} was deleted and recreated while the command ran, so records may be missing: start \
             again from the beginning",
            self.names[at]
        )))
    }
}
