//! ApiVersions: the APIs and versions that a node serves.

use super::context::{Context, ControllerContext, Envelope, Node};
use super::{Api, ApiReply, Handled, ROUTES, reply};
use common::types::ErrorCode;
use host::private_call::to_json;
use kafka_protocol::protocol::{Request, StrBytes};
use metadata::change::SupportedFeature;
use metadata::features;
use transport::messages::api_versions_response::{ApiVersion, FinalizedFeatureKey, SupportedFeatureKey};
use transport::messages::{
    AlterShareGroupOffsetsRequest, ApiVersionsRequest, ApiVersionsResponse, DeleteShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsRequest, GetTelemetrySubscriptionsRequest, PushTelemetryRequest,
    ShareAcknowledgeRequest, ShareFetchRequest, ShareGroupDescribeRequest, ShareGroupHeartbeatRequest,
    StreamsGroupDescribeRequest, StreamsGroupHeartbeatRequest, StreamsGroupTopologyDescriptionUpdateRequest,
    UnregisterControllerRequest,
};
use transport::wire::response::Outgoing;
use transport::wire::tagged;

/// The version of the response to an unsupported version of the request; every client can read it (KIP-511).
const FALLBACK: i16 = 0;
/// Clients send their metrics only if these APIs are advertised.
const TELEMETRY: [i16; 2] = [GetTelemetrySubscriptionsRequest::KEY, PushTelemetryRequest::KEY];
/// Advertised once `share.version` enables share groups.
const SHARE: [i16; 7] = [
    ShareGroupHeartbeatRequest::KEY,
    ShareGroupDescribeRequest::KEY,
    ShareFetchRequest::KEY,
    ShareAcknowledgeRequest::KEY,
    DescribeShareGroupOffsetsRequest::KEY,
    AlterShareGroupOffsetsRequest::KEY,
    DeleteShareGroupOffsetsRequest::KEY,
];
/// Advertised once `streams.version` enables streams groups.
const STREAMS: [i16; 3] = [
    StreamsGroupHeartbeatRequest::KEY,
    StreamsGroupDescribeRequest::KEY,
    StreamsGroupTopologyDescriptionUpdateRequest::KEY,
];
/// The APIs that Kafka 4.4 added.
const SINCE_KAFKA_4_4: [i16; 2] =
    [StreamsGroupTopologyDescriptionUpdateRequest::KEY, UnregisterControllerRequest::KEY];
/// First version with the name and version of the client's software.
const SOFTWARE_SINCE: i16 = 3;
/// First version whose clients can read a feature with the lowest level 0 (KIP-1022).
const LEVEL_0_SINCE: i16 = 4;

impl Api<Node> for ApiVersionsRequest {
    async fn handle(mut self, cx: Context<Node>) -> Handled<ApiVersionsResponse> {
        if !is_valid(&self, cx.version()) {
            return Err(ErrorCode::InvalidRequest);
        }
        if is_misrouted(&self, &cx.node) {
            return Err(ErrorCode::RebootstrapRequired);
        }
        if cx.version() >= SOFTWARE_SINCE {
            cx.peer.count_software(&self.client_software_name, &self.client_software_version);
        }
        let mut served = served_apis(&cx.node);
        served.api_keys.retain(|api| can_list(&self, api.api_key));
        if cx.node.config.security.authorizer.is_none() {
            served
                .unknown_tagged_fields
                .extend(self.unknown_tagged_fields.remove_entry(&tagged::PERMITS_ALL));
        }
        if self.unknown_tagged_fields.contains_key(&tagged::OWN_USER) {
            let (principal, groups) = cx.peer.user();
            served.unknown_tagged_fields.insert(tagged::OWN_USER, to_json((&*principal, groups)));
        }
        Ok(ApiReply::Now(with_features(served, &cx.node, cx.version())))
    }

    fn refuse(code: ErrorCode) -> ApiVersionsResponse {
        ApiVersionsResponse::default().with_error_code(code.code())
    }
}

/// Whether the client expects another cluster or broker at this address (KIP-1242). As in Kafka, controller listeners
/// do not check.
fn is_misrouted(request: &ApiVersionsRequest, node: &Node) -> bool {
    let (Some(cluster), Node::Broker(broker)) = (request.cluster_id.as_deref(), node) else { return false };
    request.node_id != broker.id.0 || broker.metadata.image().cluster_id.as_deref() != Some(cluster)
}

/// The response to an unsupported version of ApiVersions: all served versions, so that the client can choose one.
pub(super) fn unsupported_version(node: &Node, correlation_id: i32) -> Outgoing {
    let envelope = Envelope { correlation_id, version: FALLBACK };
    reply::encode(envelope, &served_apis(node).with_error_code(ErrorCode::UnsupportedVersion.code()))
}

fn served_apis(node: &Node) -> ApiVersionsResponse {
    let is_controller = matches!(node, Node::Controller(_));
    let has_receiver = node.config.telemetry.receiver.is_some();
    let image = node.metadata.image();
    let has_share_groups = features::has_share_groups(&image);
    let has_streams_groups = features::has_streams_groups(&image);
    let served = ROUTES.iter().filter(|route| !is_controller || route.is_on_controllers());
    let served = served.filter(|route| has_receiver || !TELEMETRY.contains(&route.key));
    let served = served.filter(|route| has_share_groups || !SHARE.contains(&route.key));
    let served = served.filter(|route| has_streams_groups || !STREAMS.contains(&route.key));
    let apis = served.map(|route| {
        ApiVersion::default()
            .with_api_key(route.key)
            .with_min_version(route.advertised_min)
            .with_max_version(route.max)
    });
    ApiVersionsResponse::default().with_api_keys(apis.collect())
}

/// `KafkaAdminClient.api_versions()` of kafka-python 3.0 raises an error if any key is unknown to it.
fn can_list(request: &ApiVersionsRequest, key: i16) -> bool {
    let rejects_unknown_keys = &*request.client_software_name == "kafka-python"
        && request.client_software_version.starts_with("3.0.");
    !(rejects_unknown_keys && SINCE_KAFKA_4_4.contains(&key))
}

fn is_valid(request: &ApiVersionsRequest, version: i16) -> bool {
    let names_software =
        is_software_text(&request.client_software_name) && is_software_text(&request.client_software_version);
    let names_both_or_neither = request.cluster_id.is_some() == (request.node_id != -1);
    names_both_or_neither && (version < SOFTWARE_SINCE || names_software)
}

fn with_features(
    response: ApiVersionsResponse,
    node: &ControllerContext,
    version: i16,
) -> ApiVersionsResponse {
    let image = node.metadata.image();
    let (names, level) = (features::BUILT_IN.map(String::from), features::BUILT_IN_LEVEL);
    let built_in = names.clone().map(|name| SupportedFeature { name, min: level, max: level });
    let levels = image.features.iter().chain(names.iter().map(|name| (name, &level)));
    let finalised = levels.map(|(feature, level)| {
        FinalizedFeatureKey::default()
            .with_name(StrBytes::from_string(feature.clone()))
            .with_min_version_level(*level)
            .with_max_version_level(*level)
    });
    let supported = node.quorum.supported_features().iter().chain(&built_in);
    let supported = supported.filter(|feature| is_readable(feature, version)).map(|feature| {
        SupportedFeatureKey::default()
            .with_name(StrBytes::from_string(feature.name.clone()))
            .with_min_version(feature.min)
            .with_max_version(feature.max)
    });
    response
        .with_finalized_features(finalised.collect())
        .with_finalized_features_epoch(image.applied.index as i64)
        .with_supported_features(supported.collect())
}

/// Java clients 3.3 to 3.7 cannot connect if a response of an earlier version lists a feature with the lowest level 0.
fn is_readable(feature: &SupportedFeature, version: i16) -> bool {
    feature.min > 0 || version >= LEVEL_0_SINCE
}

/// Letters and digits, with dots and dashes between them (KIP-511).
fn is_software_text(text: &str) -> bool {
    let edge = |c: Option<char>| c.is_some_and(|c| c.is_ascii_alphanumeric());
    edge(text.chars().next())
        && edge(text.chars().last())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '.' || c == '-')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_before_version_4_see_no_feature_with_the_lowest_level_0() {
        let feature = |min| SupportedFeature { name: "group.version".to_owned(), min, max: 1 };
        let readable =
            |min| (0..=4).filter(|version| is_readable(&feature(min), *version)).collect::<Vec<_>>();
        assert_eq!(readable(0), [4]);
        assert_eq!(readable(1), [0, 1, 2, 3, 4]);
    }

    #[test]
    fn only_kafka_python_3_0_is_not_shown_the_apis_that_it_cannot_name() {
        const LAST_KEY_OF_KAFKA_PYTHON: i16 = 92;
        let newer_keys = |name: &'static str, version: &'static str| {
            let request = ApiVersionsRequest::default()
                .with_client_software_name(name.into())
                .with_client_software_version(version.into());
            let keys = ROUTES.iter().map(|route| route.key).filter(|key| can_list(&request, *key));
            keys.filter(|key| *key > LAST_KEY_OF_KAFKA_PYTHON).count()
        };
        assert_eq!(newer_keys("kafka-python", "3.0.13"), 0);
        for (name, version) in [("kafka-python", "3.1.0"), ("apache-kafka-java", "3.0.2"), ("", "")] {
            assert_eq!(newer_keys(name, version), 2, "{name} {version}");
        }
    }

    #[test]
    fn software_names_have_letters_digits_dots_and_dashes() {
        for valid in ["librdkafka", "2.5.0", "apache-kafka-java", "a"] {
            assert!(is_software_text(valid), "{valid}");
        }
        for invalid in ["", "-a", "a.", "a b", "ä"] {
            assert!(!is_software_text(invalid), "{invalid}");
        }
    }
}
