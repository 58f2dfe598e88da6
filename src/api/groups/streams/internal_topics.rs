//! Creates the topics that a streams application needs, in the name of the user who runs it.

use crate::api::audit::begin_changes;
use crate::api::context::Context;
use crate::api::limits::MutationQuota;
use crate::api::metadata::topic_name;
use crate::api::topics::create_topics;
use common::audit::AuditKind;
use common::types::ErrorCode;
use coordinator::group::streams::command::{StreamsHeartbeatAccepted, StreamsStatusCode};
use coordinator::group::streams::topology::InternalTopic;
use std::time::Duration;
use transport::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use transport::messages::create_topics_response::CreatableTopicResult;
use transport::messages::{CreateTopicsRequest, CreateTopicsResponse};
use transport::wire::text;

/// The heartbeat interval of a member after its topics were created: the next response has its tasks.
const READY_INTERVAL: Duration = Duration::from_millis(500);
/// The most failures in the text of a status.
const NAMED_FAILURES: usize = 3;

/// Creates the topics that a group lacks. If this fails, the status that names them also has the reasons, and the next
/// heartbeat tries again.
pub(super) async fn create(cx: &Context, accepted: &mut StreamsHeartbeatAccepted) {
    if accepted.missing_topics.is_empty() {
        return;
    }
    let topics = accepted.missing_topics.iter().map(topic).collect();
    let request = CreateTopicsRequest::default().with_topics(topics);
    let changes = begin_changes(cx, &request, AuditKind::RoutineChange);
    let results = create_topics(cx, request.topics, &MutationQuota::new(cx, 0), false).await;
    let response = CreateTopicsResponse::default().with_topics(results);
    changes.conclude::<CreateTopicsRequest>(&response);
    let failures: Vec<String> = response.topics.iter().filter_map(failure).take(NAMED_FAILURES).collect();
    if failures.is_empty() {
        accepted.interval = accepted.interval.min(READY_INTERVAL);
        return;
    }
    let mut statuses = accepted.statuses.iter_mut();
    if let Some(status) = statuses.find(|status| status.code == StreamsStatusCode::MissingInternalTopics) {
        status.detail += &format!(". They could not be created. {}", failures.join(" "));
    }
}

fn topic(missing: &InternalTopic) -> CreatableTopic {
    let configs = missing.configs.iter().map(|(name, value)| {
        CreatableTopicConfig::default().with_name(text(name.clone())).with_value(Some(text(value.clone())))
    });
    // CreateTopics has another number for the default.
    let replication_factor = if missing.replication_factor == 0 { -1 } else { missing.replication_factor };
    CreatableTopic::default()
        .with_name(topic_name(&missing.name))
        .with_num_partitions(missing.partitions)
        .with_replication_factor(replication_factor)
        .with_configs(configs.collect())
}

/// The reason why a topic was not created. `None` if it exists now, even if another member has just created it.
fn failure(result: &CreatableTopicResult) -> Option<String> {
    let is_there = [0, ErrorCode::TopicAlreadyExists.code()].contains(&result.error_code);
    let why = result.error_message.as_deref().unwrap_or_default();
    (!is_there).then(|| format!("{}: {why}", result.name.as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_that_exists_is_no_failure() {
        let result = |code: ErrorCode| {
            let named =
                CreatableTopicResult::default().with_name(topic_name("t")).with_error_code(code.code());
            failure(&named.with_error_message(Some(text("why"))))
        };
        assert_eq!(result(ErrorCode::TopicAlreadyExists), None);
        assert_eq!(result(ErrorCode::TopicAuthorizationFailed).as_deref(), Some("t: why"));
        assert_eq!(failure(&CreatableTopicResult::default()), None);
    }

    #[test]
    fn the_default_replication_factor_has_another_number() {
        let factor = |replication_factor| {
            let missing = InternalTopic { replication_factor, ..InternalTopic::default() };
            topic(&missing).replication_factor
        };
        assert_eq!([0, -1, 3].map(factor), [-1, -1, 3]);
    }
}
