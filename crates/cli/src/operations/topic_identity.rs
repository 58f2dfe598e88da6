//! Detects that a topic was deleted and recreated while a command addressed it by name.

use crate::terminal::error::CommandError;
use client::{ClientError, ClusterClient};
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
    pub async fn of(cluster: &mut ClusterClient, names: &[String]) -> Result<TopicIdentity, ClientError> {
        Ok(TopicIdentity { names: names.to_vec(), ids: ids_of(cluster, names).await?, is_recreated: false })
    }

    pub async fn verify(&mut self, cluster: &mut ClusterClient) -> Result<(), CommandError> {
        // Kafka before 2.8 has no topic ids.
        if self.ids.iter().all(Uuid::is_nil) {
            return Ok(());
        }
        let current = match ids_of(cluster, &self.names).await {
            // The transfer itself survives the restart of a broker.
            Err(error) if error.is_outage() => return Ok(()),
            current => current?,
        };
        let changed = self.ids.iter().zip(&current).position(|(old, new)| old != new && !new.is_nil());
        let Some(at) = changed else { return Ok(()) };
        self.is_recreated = true;
        Err(CommandError::Refused(format!(
            "topic {} was deleted and recreated while the command ran, so records may be missing: start \
             again from the beginning",
            self.names[at]
        )))
    }
}

async fn ids_of(cluster: &mut ClusterClient, names: &[String]) -> Result<Vec<Uuid>, ClientError> {
    let topics = cluster.retry_for_new_topic(async |client| client.topics(names).await).await?;
    Ok(topics.iter().map(|topic| topic.id).collect())
}
