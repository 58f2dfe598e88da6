//! ApiVersionsResponse. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

response! {
    ApiVersionsResponse,
    key 18, versions 0..=5, flexible since 3
}

structs! {
    ApiVersionsResponse {
        error_code (with_error_code): i16;
        api_keys (with_api_keys): Vec<ApiVersion>;
        throttle_time_ms (with_throttle_time_ms): i32, since(1), ignorable;
        supported_features (with_supported_features): Vec<SupportedFeatureKey>, since(3), tag(0), ignorable;
        finalized_features_epoch (with_finalized_features_epoch): i64 = -1, since(3), tag(1), ignorable;
        finalized_features (with_finalized_features): Vec<FinalizedFeatureKey>, since(3), tag(2), ignorable;
        zk_migration_ready (with_zk_migration_ready): bool, since(3), tag(3), ignorable;
    }

    ApiVersion {
        api_key (with_api_key): i16;
        min_version (with_min_version): i16;
        max_version (with_max_version): i16;
    }

    SupportedFeatureKey {
        name (with_name): StrBytes, since(3);
        min_version (with_min_version): i16, since(3);
        max_version (with_max_version): i16, since(3);
    }

    FinalizedFeatureKey {
        name (with_name): StrBytes, since(3);
        max_version_level (with_max_version_level): i16, since(3);
        min_version_level (with_min_version_level): i16, since(3);
    }
}
