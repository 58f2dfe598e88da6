//! The settings of a topic, as far as the user may see them.

use client::{ClientError, ClusterClient, ConfigOwner, DescribedConfig};
use common::types::ErrorCode;
use config::TopicSetting;
use std::collections::BTreeMap;

pub(crate) struct DescribedSettings(pub BTreeMap<String, String>);

impl DescribedSettings {
    /// `None` if the user may not see them.
    pub async fn of(
        cluster: &mut ClusterClient,
        topic: &str,
    ) -> Result<Option<DescribedSettings>, ClientError> {
        let value = |config: DescribedConfig| Some((config.name, config.value?));
        let described = described_configs(cluster, topic).await?;
        Ok(described.map(|configs| DescribedSettings(configs.into_iter().filter_map(value).collect())))
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(|value| value.trim())
    }

    pub fn max_message_bytes(&self) -> Option<i32> {
        self.get(TopicSetting::MAX_MESSAGE_BYTES.name)?.parse().ok()
    }
}

/// `None` if the user may not see them.
pub(crate) async fn described_configs(
    cluster: &mut ClusterClient,
    topic: &str,
) -> Result<Option<Vec<DescribedConfig>>, ClientError> {
    let names = [topic.to_owned()];
    let mut cluster = cluster.optional();
    let described =
        cluster.retry_for_new_topic(async |client| client.configs(ConfigOwner::Topic, &names).await);
    Ok(if_permitted(described.await)?
        .map(|found| found.into_iter().flat_map(|(_, configs)| configs).collect()))
}

pub(crate) fn if_permitted<T>(outcome: Result<T, ClientError>) -> Result<Option<T>, ClientError> {
    match outcome {
        Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => Ok(None),
        outcome => outcome.map(Some),
    }
}
