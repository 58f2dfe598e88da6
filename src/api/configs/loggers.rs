//! The resource type BROKER_LOGGER (KIP-412): the log levels of the node that receives the request.

use super::Refused;
use crate::api::authorizer::Resource;
use crate::api::context::{Context, Node};
use crate::log_filter::levels::{LogLevelError, ProcessLog};
use common::types::ErrorCode;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use kafka_protocol::protocol::StrBytes;
use metadata::change::Operation;
use metadata::controller::{ConfigOperation, KeyChange};

/// The source of a value in DescribeConfigs.
const DYNAMIC_BROKER_LOGGER_CONFIG: i8 = 6;

/// The log of this process, if the request names this node and the client has the permission.
pub(super) fn permitted(
    cx: &Context<Node>,
    operation: Operation,
    name: &str,
) -> Result<&'static ProcessLog, Refused> {
    cx.authorize(operation, Resource::Cluster).map_err(|code| (code, code.to_string()))?;
    let id = cx.node.config.node_id;
    if name != id.to_string() {
        let why = format!("this is node {id}; name the node by its id, and send the request to that node");
        return Err((ErrorCode::InvalidRequest, why));
    }
    ProcessLog::get()
        .ok_or((ErrorCode::InvalidRequest, "this node does not control the log of its process".into()))
}

pub(super) fn describe(log: &ProcessLog) -> Vec<DescribeConfigsResourceResult> {
    let entry = |(logger, level)| {
        DescribeConfigsResourceResult::default()
            .with_name(StrBytes::from_string(logger))
            .with_value(Some(StrBytes::from_static_str(level)))
            .with_config_source(DYNAMIC_BROKER_LOGGER_CONFIG)
    };
    log.describe().into_iter().map(entry).collect()
}

pub(super) fn alter(log: &ProcessLog, changes: &[KeyChange], validate_only: bool) -> Result<(), Refused> {
    let levels = changes.iter().map(new_level).collect::<Result<Vec<_>, _>>()?;
    log.change(&levels, validate_only).map_err(|error| {
        let code = match error {
            LogLevelError::UnknownLogger(_) | LogLevelError::UnknownLevel(_) => ErrorCode::InvalidConfig,
            LogLevelError::Install(_) => ErrorCode::UnknownServerError,
        };
        (code, error.to_string())
    })
}

fn new_level(change: &KeyChange) -> Result<(&str, Option<&str>), Refused> {
    match change.operation {
        ConfigOperation::Set => Ok((&change.key, Some(change.value.as_deref().unwrap_or_default()))),
        ConfigOperation::Delete => Ok((&change.key, None)),
        ConfigOperation::Append | ConfigOperation::Subtract => {
            Err((ErrorCode::InvalidRequest, "a log level can only be set or deleted".into()))
        }
    }
}
