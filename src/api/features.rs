//! UpdateFeatures: raises and lowers the finalised feature levels (KIP-584).

use super::authorizer::Resource;
use super::context::{Context, Node};
use super::reply::message;
use super::request_merge::first_of_each;
use super::{Api, ApiReply, Handled};
use crate::services::share_groups::kept_defaults;
use common::types::ErrorCode;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::update_features_response::UpdatableFeatureResult;
use kafka_protocol::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};
use kafka_protocol::protocol::StrBytes;
use metadata::change::Operation;
use metadata::controller::{ApiError, FeatureUpdate, ItemResult, SHARE_STATE_TOPIC, UpdateDirection};
use metadata::features::share_defaults;

/// Last version with a result for each feature.
const RESULTS_UNTIL: i16 = 1;
/// Kafka's text before the reason. Either all updates take effect or none.
const ALL_FAILED: &str = "The update failed for all features since the following feature had an error: ";

impl Api<Node> for UpdateFeaturesRequest {
    async fn handle(self, cx: Context<Node>) -> Handled<UpdateFeaturesResponse> {
        cx.authorize(Operation::Alter, Resource::Cluster)?;
        let updated = update(&cx.node, updates(&self.feature_updates), self.validate_only);
        let done = UpdateFeaturesResponse::default().with_error_message(None);
        Ok(ApiReply::Now(match updated.await {
            Ok(()) if cx.version() > RESULTS_UNTIL => done,
            Ok(()) => {
                let results = self.feature_updates.into_iter().map(|update| {
                    let none = Some(StrBytes::from_static_str("NONE"));
                    UpdatableFeatureResult::default().with_feature(update.feature).with_error_message(none)
                });
                done.with_results(results.collect())
            }
            Err(refusal) if refusal.code == ErrorCode::InvalidUpdateVersion => Self::refuse(refusal.code)
                .with_error_message(message(format!("{ALL_FAILED}{}", refusal.message))),
            Err(refusal) => Self::refuse(refusal.code).with_error_message(message(refusal.message)),
        }))
    }

    fn refuse(code: ErrorCode) -> UpdateFeaturesResponse {
        UpdateFeaturesResponse::default().with_error_code(code.code())
    }
}

async fn update(node: &Node, updates: Vec<FeatureUpdate>, validate_only: bool) -> ItemResult<()> {
    let image = node.metadata.image();
    let level =
        updates.iter().filter_map(FeatureUpdate::raised_drave_version).fold(image.drave_version(), i16::max);
    if share_defaults(level) != image.share_defaults() && image.topics.by_name(SHARE_STATE_TOPIC).is_some() {
        node.quorum.update_features(&node.metadata, updates.clone(), true).await?;
        let Node::Broker(broker) = node else {
            let message =
                "Send this request to a broker, which first stores the defaults of existing share groups.";
            return Err(ApiError::new(ErrorCode::UnsupportedEndpointType, message));
        };
        if !validate_only {
            kept_defaults::store(&broker.services).await?;
        }
    }
    node.quorum.update_features(&node.metadata, updates, validate_only).await
}

/// If a feature is repeated, its last update counts. Version 0 has no directions and only raises levels, as in Kafka.
fn updates(requested: &[FeatureUpdateKey]) -> Vec<FeatureUpdate> {
    let mut updates = first_of_each(requested.iter().rev().collect(), |update| &update.feature);
    updates.reverse();
    updates.into_iter().map(feature_update).collect()
}

fn feature_update(requested: &FeatureUpdateKey) -> FeatureUpdate {
    let direction = match requested.upgrade_type {
        1 => UpdateDirection::Upgrade,
        2 => UpdateDirection::SafeDowngrade,
        3 => UpdateDirection::UnsafeDowngrade,
        _ => UpdateDirection::Unknown,
    };
    FeatureUpdate { name: requested.feature.to_string(), level: requested.max_version_level, direction }
}
