//! ApiVersionsResponse. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

response! {
    ApiVersionsResponse,
    key 18, versions 0..=5, flexible since 3
}

structs! {
    ApiVersionsResponse {
        /// The top-level error code.
        error_code (with_error_code): i16;
        /// The APIs supported by the broker.
        api_keys (with_api_keys): Vec<ApiVersion>;
        /// The duration in milliseconds for which the request was throttled due to a quota violation, or zero if the
        /// request did not violate any quota.
        throttle_time_ms (with_throttle_time_ms): i32, since(1), ignorable;
        /// Features supported by the broker. Note: in v0-v3, features with MinSupportedVersion = 0 are omitted.
        supported_features (with_supported_features): Vec<SupportedFeatureKey>, since(3), tag(0), ignorable;
        /// The monotonically increasing epoch for the finalized features information. Valid values are >= 0. A value of
        /// -1 is special and represents unknown epoch.
        finalized_features_epoch (with_finalized_features_epoch): i64 = -1, since(3), tag(1), ignorable;
        /// List of cluster-wide finalized features. The information is valid only if FinalizedFeaturesEpoch >= 0.
        finalized_features (with_finalized_features): Vec<FinalizedFeatureKey>, since(3), tag(2), ignorable;
        /// Set by a KRaft controller if the required configurations for ZK migration are present.
        zk_migration_ready (with_zk_migration_ready): bool, since(3), tag(3), ignorable;
    }

    ApiVersion {
        /// The API index.
        api_key (with_api_key): i16;
        /// The minimum supported version, inclusive.
        min_version (with_min_version): i16;
        /// The maximum supported version, inclusive.
        max_version (with_max_version): i16;
    }

    SupportedFeatureKey {
        /// The name of the feature.
        name (with_name): StrBytes, since(3);
        /// The minimum supported version for the feature.
        min_version (with_min_version): i16, since(3);
        /// The maximum supported version for the feature.
        max_version (with_max_version): i16, since(3);
    }

    FinalizedFeatureKey {
        /// The name of the feature.
        name (with_name): StrBytes, since(3);
        /// The cluster-wide finalized max version level for the feature.
        max_version_level (with_max_version_level): i16, since(3);
        /// The cluster-wide finalized min version level for the feature.
        min_version_level (with_min_version_level): i16, since(3);
    }
}
