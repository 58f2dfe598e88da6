//! Feature levels of a cluster (KIP-584).

use super::cluster::{ClusterClient, Destination};
use super::error::ClientError;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{ApiVersionsRequest, UpdateFeaturesRequest};
use std::str::FromStr;
use transport::wire::text;

/// Versions before 4 leave features with the lowest level 0 out.
const API_VERSIONS: i16 = 4;
const UPDATE_FEATURES: i16 = 2;
const TIMEOUT_MS: i32 = 60_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterFeatures {
    /// The features that the broker supports, by name.
    pub features: Vec<ClusterFeature>,
    /// Grows with the metadata. `None` if the broker does not know the finalised levels yet.
    pub epoch: Option<i64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterFeature {
    pub name: String,
    pub min: i16,
    pub max: i16,
    /// The finalised level; 0 if there is none.
    pub level: i16,
}

impl ClusterFeatures {
    pub fn is_drave(&self) -> bool {
        self.features.iter().any(|feature| feature.name == "drave.version")
    }
}

/// A feature with a level that it should get. Its text is `feature=level`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WantedLevel {
    pub name: String,
    pub level: i16,
}

impl FromStr for WantedLevel {
    type Err = String;

    fn from_str(text: &str) -> Result<WantedLevel, String> {
        let (name, level) = text.split_once('=').ok_or("expected feature=level")?;
        let level = level.trim().parse().map_err(|_| format!("{level} is not a valid feature level"))?;
        Ok(WantedLevel { name: name.trim().to_owned(), level })
    }
}

/// The numbers are those of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LevelChange {
    Upgrade = 1,
    SafeDowngrade = 2,
    UnsafeDowngrade = 3,
}

impl ClusterClient {
    pub async fn features(&mut self, from: Destination) -> Result<ClusterFeatures, ClientError> {
        let request = ApiVersionsRequest::default()
            .with_client_software_name(text("drave"))
            .with_client_software_version(text(env!("CARGO_PKG_VERSION")));
        let response = self.call(from, API_VERSIONS, &request).await?;
        ClientError::check("the features", response.error_code, None)?;
        let level = |name: &str| {
            let finalised = response.finalized_features.iter().find(|feature| *feature.name == *name);
            finalised.map_or(0, |feature| feature.max_version_level)
        };
        let supported = response.supported_features.iter().map(|feature| ClusterFeature {
            name: feature.name.to_string(),
            min: feature.min_version,
            max: feature.max_version,
            level: level(&feature.name),
        });
        let mut features: Vec<_> = supported.collect();
        features.sort_by(|a, b| a.name.cmp(&b.name));
        let epoch = Some(response.finalized_features_epoch).filter(|epoch| *epoch >= 0);
        Ok(ClusterFeatures { features, epoch })
    }

    /// Changes all of these levels or none.
    pub async fn change_features(
        &mut self,
        levels: &[WantedLevel],
        change: LevelChange,
        is_dry_run: bool,
    ) -> Result<(), ClientError> {
        let updates = levels.iter().map(|wanted| {
            FeatureUpdateKey::default()
                .with_feature(text(&wanted.name))
                .with_max_version_level(wanted.level)
                .with_upgrade_type(change as i8)
        });
        let request = UpdateFeaturesRequest::default()
            .with_timeout_ms(TIMEOUT_MS)
            .with_feature_updates(updates.collect())
            .with_validate_only(is_dry_run);
        let response = self.call(Destination::Any, UPDATE_FEATURES, &request).await?;
        ClientError::check("the features", response.error_code, response.error_message.as_deref())?;
        // Version 1 has a result for each feature.
        response.results.iter().try_for_each(|result| {
            ClientError::check(&result.feature, result.error_code, result.error_message.as_deref())
        })
    }
}
