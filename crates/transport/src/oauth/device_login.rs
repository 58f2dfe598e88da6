//! The device flow (RFC 8628): a person confirms a login in any browser, while the command waits.

use super::provider::{
    IssuedTokens, ProviderEndpoints, ProviderError, post, request_tokens, seconds, unusable, wishes,
};
use config::security::OAuthClient;
use serde::Deserialize;
use serde_json::Value;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Both the default interval between polls, and the step by which `slow_down` raises it.
const INTERVAL: Duration = Duration::from_secs(5);
const ASSUMED_EXPIRY: Duration = Duration::from_secs(600);

#[derive(Deserialize)]
pub struct DeviceLogin {
    device_code: String,
    pub user_code: String,
    /// The second name is Google's.
    #[serde(alias = "verification_url")]
    pub verification_uri: String,
    /// With the code filled in.
    pub verification_uri_complete: Option<String>,
    #[serde(default)]
    expires_in: Value,
    #[serde(default)]
    interval: Value,
}

impl DeviceLogin {
    pub async fn begin(
        provider: &ProviderEndpoints,
        client: &OAuthClient,
    ) -> Result<DeviceLogin, ProviderError> {
        let why =
            "offers no device flow (RFC 8628): enable it there, or use client credentials or a token file";
        let url =
            provider.device_authorization_endpoint.as_ref().ok_or_else(|| unusable(&provider.issuer, why))?;
        post(url, client, &wishes(client)).await
    }

    /// Waits until the person has decided, or the code has expired.
    pub async fn tokens(
        &self,
        provider: &ProviderEndpoints,
        client: &OAuthClient,
    ) -> Result<IssuedTokens, ProviderError> {
        let deadline = Instant::now() + seconds(&self.expires_in).unwrap_or(ASSUMED_EXPIRY);
        let mut interval = seconds(&self.interval).unwrap_or(INTERVAL).max(Duration::from_secs(1));
        let form = [
            ("grant_type", "urn:ietf:params:oauth:grant-type:device_code"),
            ("device_code", &self.device_code),
        ];
        while Instant::now() < deadline {
            sleep(interval).await;
            match request_tokens(&provider.token_endpoint, client, &form).await {
                Err(ProviderError::Refused { code, .. }) if code == "authorization_pending" => {}
                Err(ProviderError::Refused { code, .. }) if code == "slow_down" => interval += INTERVAL,
                Err(ProviderError::Unavailable { .. }) if Instant::now() < deadline => {}
                outcome => return outcome,
            }
        }
        Err(ProviderError::Refused { code: "expired_token".into(), description: String::new() })
    }
}
