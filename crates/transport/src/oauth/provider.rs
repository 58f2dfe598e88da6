//! The requests to an identity provider. No error contains a token or a secret.

use crate::http::{HttpClient, HttpError, HttpLimits, HttpLogin};
use crate::sasl::unverified_claims;
use crate::tls::HandshakeError;
use bytes::Bytes;
use common::seam::Clock;
use common::types::Wall;
use config::Secret;
use config::security::{OAuthClient, check_provider_url};
use hyper::Response;
use rustls::Error::InvalidCertificate;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::time::Duration;
use url::form_urlencoded;

/// A token is renewed after this part of its lifetime. The rest bridges an outage of the provider.
pub const RENEWAL_POINT: f64 = 2.0 / 3.0;
pub(super) const TIMEOUT: Duration = Duration::from_secs(10);
const LIMITS: HttpLimits = HttpLimits { timeout: TIMEOUT, max_response_bytes: 1 << 20 };
/// For a token that states none.
const ASSUMED_LIFETIME: Duration = Duration::from_secs(60);
/// The remedies, by the error codes of RFC 6749 and RFC 8628.
const ADVICE: &[(&str, &str)] = &[
    ("invalid_client", "check the client id and the client secret"),
    ("unauthorized_client", "allow this grant for the client at the provider"),
    ("unsupported_grant_type", "allow this grant for the client at the provider"),
    ("invalid_scope", "check the scope"),
    ("access_denied", "try again, or ask for access to this application at the provider"),
    ("expired_token", "try again, and enter the code sooner"),
];

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProviderError {
    #[error("the identity provider at {at} is unavailable: {why}")]
    Unavailable { at: String, why: String },
    #[error("the identity provider refused the login: {code:.100}{}", explanation(code, description))]
    Refused { code: String, description: String },
    #[error("the identity provider at {at} {why}")]
    Unusable { at: String, why: String },
}

/// The part of a provider's metadata (OpenID Connect Discovery) that Drave uses.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct ProviderEndpoints {
    pub(super) issuer: String,
    pub(super) token_endpoint: String,
    pub(super) authorization_endpoint: Option<String>,
    pub(super) device_authorization_endpoint: Option<String>,
    pub(super) revocation_endpoint: Option<String>,
}

/// The times are in milliseconds by this machine's clock, so that the provider's may differ.
#[derive(Clone, Deserialize, Serialize)]
pub struct IssuedTokens {
    pub access: String,
    pub refresh: Option<String>,
    #[serde(skip)]
    pub(super) id: Option<String>,
    pub(super) renew_at: i64,
    pub(super) expires_at: i64,
}

#[derive(Deserialize)]
struct TokenResponse {
    access_token: String,
    refresh_token: Option<String>,
    id_token: Option<String>,
    #[serde(default)]
    expires_in: Value,
}

fn explanation(code: &str, description: &str) -> String {
    let description =
        (!description.is_empty()).then(|| format!(" ({:.300})", description.replace(char::is_control, " ")));
    let advice = ADVICE.iter().find(|(known, _)| *known == code).map(|(_, advice)| format!("; {advice}"));
    String::from_iter(description.into_iter().chain(advice))
}

impl ProviderEndpoints {
    pub async fn discover(issuer: &str, client: &OAuthClient) -> Result<ProviderEndpoints, ProviderError> {
        let url = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
        let http = http_client(&url, client)?;
        let found: ProviderEndpoints = parse(&http, http.get("application/json").await)?;
        if found.issuer.trim_end_matches('/') != issuer.trim_end_matches('/') {
            return Err(unusable(issuer, &format!("calls itself {:.300?}: use that issuer", found.issuer)));
        }
        let optional =
            [&found.authorization_endpoint, &found.device_authorization_endpoint, &found.revocation_endpoint];
        for url in optional.into_iter().flatten().chain([&found.token_endpoint]) {
            // A remote provider must not send requests to this machine's own services.
            if check_provider_url(url).is_err() || issuer.starts_with("https:") && !url.starts_with("https:")
            {
                return Err(unusable(issuer, "publishes an endpoint without https: check its public URL"));
            }
        }
        Ok(found)
    }

    /// Keeps the refresh token unless the provider rotates it.
    pub async fn refresh(&self, client: &OAuthClient, token: &str) -> Result<IssuedTokens, ProviderError> {
        let form = [("grant_type", "refresh_token"), ("refresh_token", token)];
        let mut tokens = request_tokens(&self.token_endpoint, client, &form).await?;
        tokens.refresh.get_or_insert_with(|| token.into());
        Ok(tokens)
    }

    /// Ends a refresh token, if the provider offers that (RFC 7009).
    pub async fn revoke(&self, client: &OAuthClient, token: &str) -> Result<(), ProviderError> {
        let Some(url) = &self.revocation_endpoint else { return Ok(()) };
        let (http, response) =
            send(url, client, &[("token", token), ("token_type_hint", "refresh_token")]).await?;
        successful(&http, response).map(drop)
    }
}

impl IssuedTokens {
    pub(super) fn is_due(&self, now: Wall) -> bool {
        now.unix_ms() >= self.renew_at
    }

    /// Zero once the access token has expired.
    pub(super) fn remaining(&self, now: Wall) -> Duration {
        Wall::from_unix_ms(self.expires_at).since(now)
    }
}

/// The parameters that say what a client asks for.
pub(super) fn wishes(client: &OAuthClient) -> Vec<(&str, &str)> {
    let all = [("scope", &client.scope), ("audience", &client.audience)];
    all.into_iter().filter_map(|(name, value)| Some((name, value.as_deref()?))).collect()
}

pub(super) async fn request_tokens(
    url: &str,
    client: &OAuthClient,
    form: &[(&str, &str)],
) -> Result<IssuedTokens, ProviderError> {
    let asked_at = Clock::wall();
    let response: TokenResponse = post(url, client, form).await?;
    let claims = unverified_claims(&response.access_token).unwrap_or_default();
    let claimed = || Some(seconds(claims.get("exp")?)?.saturating_sub(seconds(claims.get("iat")?)?));
    let lifetime =
        seconds(&response.expires_in).into_iter().chain(claimed()).min().unwrap_or(ASSUMED_LIFETIME);
    Ok(IssuedTokens {
        access: response.access_token,
        refresh: response.refresh_token,
        id: response.id_token,
        renew_at: asked_at.plus(lifetime.mul_f64(RENEWAL_POINT)).unix_ms(),
        // The times in a token are rounded down to seconds.
        expires_at: asked_at.plus(lifetime).minus(Duration::from_secs(1)).unix_ms(),
    })
}

/// Entra ID writes some numbers as strings.
pub(super) fn seconds(value: &Value) -> Option<Duration> {
    let number = value.as_f64().or_else(|| value.as_str()?.parse().ok())?;
    Duration::try_from_secs_f64(number.min(1e12)).ok()
}

pub(super) async fn post<T: DeserializeOwned>(
    url: &str,
    client: &OAuthClient,
    form: &[(&str, &str)],
) -> Result<T, ProviderError> {
    let (http, response) = send(url, client, form).await?;
    parse(&http, response)
}

type HttpOutcome = Result<Response<Bytes>, HttpError>;

async fn send(
    url: &str,
    client: &OAuthClient,
    form: &[(&str, &str)],
) -> Result<(HttpClient, HttpOutcome), ProviderError> {
    let mut http = http_client(url, client)?;
    let mut form = form.to_vec();
    match &client.secret {
        Some(secret) => {
            let encoded = |text: &str| {
                if client.sends_raw_secret {
                    text.to_owned()
                } else {
                    form_urlencoded::byte_serialize(text.as_bytes()).collect()
                }
            };
            let login = Secret::new(&format!("{}:{}", encoded(&client.id), encoded(secret.expose())));
            http = http
                .with_login(HttpLogin::Basic(&login))
                .map_err(|error| unusable(&client.id, &error.to_string()))?;
        }
        None => form.push(("client_id", &client.id)),
    }
    let body = form_urlencoded::Serializer::new(String::new()).extend_pairs(form).finish();
    let response = http.post("application/x-www-form-urlencoded", body.into()).await;
    Ok((http, response))
}

/// Each request has a new client. One that reuses a connection may send a request twice, and a provider ends a session
/// whose refresh token is used twice.
fn http_client(url: &str, client: &OAuthClient) -> Result<HttpClient, ProviderError> {
    HttpClient::new(url, client.trust_store.as_ref(), LIMITS).map_err(|error| {
        unusable(url.split('?').next().unwrap_or_default(), &format!("cannot be called: {error}"))
    })
}

fn parse<T: DeserializeOwned>(http: &HttpClient, response: HttpOutcome) -> Result<T, ProviderError> {
    // The message of the parser could quote a token.
    serde_json::from_slice(&successful(http, response)?)
        .map_err(|_| unusable(&http.to_string(), "has not sent the expected JSON: check that URL"))
}

fn successful(http: &HttpClient, response: HttpOutcome) -> Result<Bytes, ProviderError> {
    let at = http.to_string();
    let response = match response {
        Ok(response) => response,
        Err(HttpError::Handshake(error @ HandshakeError::Tls(InvalidCertificate(_)))) => {
            let advice = "name its certificate authority in SSL_CERT_FILE, in a client's https.ca.location, or in the \
                          ssl.truststore.location option of sasl.jaas.config";
            return Err(unusable(&at, &format!("is not trusted ({error}): {advice}")));
        }
        Err(error) => return Err(ProviderError::Unavailable { at, why: error.to_string() }),
    };
    let status = response.status();
    if status.is_success() {
        return Ok(response.into_body());
    }
    let body: Value = serde_json::from_slice(response.body()).unwrap_or_default();
    let text = |name: &str| body[name].as_str().map(str::to_owned);
    let is_passing = status.is_server_error() || matches!(status.as_u16(), 408 | 429);
    Err(match text("error") {
        Some(code) if !is_passing || code == "slow_down" => {
            ProviderError::Refused { code, description: text("error_description").unwrap_or_default() }
        }
        _ if status == 401 => {
            ProviderError::Refused { code: "invalid_client".into(), description: String::new() }
        }
        _ if is_passing => ProviderError::Unavailable { at, why: format!("status {status}") },
        _ => unusable(&at, &format!("has responded with status {status}: check that URL")),
    })
}

pub(super) fn unusable(at: &str, why: &str) -> ProviderError {
    ProviderError::Unusable { at: at.into(), why: why.into() }
}
