//! The settings of a mirror's source, with their stored principals.

use super::cluster::{ClusterClient, Destination};
use super::{AclOperation, ClientError, ConfigOwner, DescribedConfig};
use bytes::Bytes;
use config::Overrides;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::{DescribeClusterRequest, DescribeConfigsRequest, ListConfigResourcesRequest};
use kafka_protocol::protocol::Request;
use std::collections::BTreeMap;
use transport::wire::{tagged, text};

const RESOURCES_PER_REQUEST: usize = 500;
/// Earlier versions of ListConfigResources list only client metrics.
const LISTS_GROUPS_SINCE: i16 = 1;
/// Keeps a faulty source from filling the metadata log.
const MAX_PRINCIPAL_BYTES: usize = 16 << 10;

#[derive(Debug)]
pub struct SourceConfigs {
    pub configs: Vec<DescribedConfig>,
    /// `None` from Kafka.
    pub principals: Option<Overrides>,
}

impl ClusterClient {
    /// A result for each of the topics or groups that the source answers for.
    pub async fn source_configs(
        &mut self,
        owner: ConfigOwner,
        names: &[String],
    ) -> Result<BTreeMap<String, Result<SourceConfigs, ClientError>>, ClientError> {
        let resource = |name: &String| {
            DescribeConfigsResource::default()
                .with_resource_type(owner as i8)
                .with_resource_name(text(name))
                .with_configuration_keys(None)
                .with_unknown_tagged_field(tagged::PRINCIPALS, Bytes::new())
        };
        let mut described = BTreeMap::new();
        for some in names.chunks(RESOURCES_PER_REQUEST) {
            let request =
                DescribeConfigsRequest::default().with_resources(some.iter().map(resource).collect());
            for found in self.call(Destination::Any, i16::MAX, &request).await?.results {
                let Some(name) = some.iter().find(|name| *name == found.resource_name.as_str()) else {
                    continue;
                };
                let field = found.unknown_tagged_fields.get(&tagged::PRINCIPALS);
                let field = field.filter(|field| field.len() <= MAX_PRINCIPAL_BYTES);
                let configs = SourceConfigs {
                    configs: found.configs.iter().map(DescribedConfig::of).collect(),
                    principals: field.and_then(|field| serde_json::from_slice(field).ok()),
                };
                let checked = ClientError::check(
                    &owner.subject(name),
                    found.error_code,
                    found.error_message.as_deref(),
                );
                described.insert(name.clone(), checked.map(|()| configs));
            }
        }
        Ok(described)
    }

    /// The groups that have settings, or `None` if the user may not list them. Empty before Kafka 4.1.
    pub async fn configured_groups(&mut self) -> Result<Option<Vec<String>>, ClientError> {
        if self.newest_version(Destination::Any, ListConfigResourcesRequest::KEY).await? < LISTS_GROUPS_SINCE
        {
            Ok(Some(vec![]))
        } else if self.may_on_cluster(AclOperation::DescribeConfigs).await? {
            self.configured(ConfigOwner::Group).await.map(Some)
        } else {
            Ok(None)
        }
    }

    /// Unlike an attempt, the question adds no denial to the cluster's log. True if the cluster does not tell.
    pub async fn may_on_cluster(&mut self, operation: AclOperation) -> Result<bool, ClientError> {
        if self.newest_version(Destination::Any, DescribeClusterRequest::KEY).await? < 0 {
            return Ok(true);
        }
        let request = DescribeClusterRequest::default().with_include_cluster_authorized_operations(true);
        let operations = self.call(Destination::Any, i16::MAX, &request).await?.cluster_authorized_operations;
        Ok(operations < 0 || operations & 1 << operation as i32 != 0)
    }
}
