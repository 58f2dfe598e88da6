//! The authorization code flow of OpenID Connect, with PKCE (RFC 7636).

use super::provider::{IssuedTokens, ProviderEndpoints, ProviderError, request_tokens, unusable, wishes};
use crate::sasl::unverified_claims;
use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::hmac;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use config::security::OAuthClient;
use serde_json::Value;
use url::Url;

/// One login of a browser. Its values follow from two secrets, so that strangers who begin logins take no memory.
pub struct CodeLogin {
    state: String,
    nonce: String,
    verifier: String,
    redirect_uri: String,
}

impl CodeLogin {
    /// `key` is the server's secret, and `seed` the random value in the browser's cookie.
    pub fn new(key: &str, seed: &str, redirect_uri: String) -> CodeLogin {
        let key = hmac::Key::new(hmac::HMAC_SHA256, key.as_bytes());
        let derive =
            |name| BASE64_URL_SAFE_NO_PAD.encode(hmac::sign(&key, format!("{name} {seed}").as_bytes()));
        CodeLogin {
            state: derive("state"),
            nonce: derive("nonce"),
            verifier: derive("verifier"),
            redirect_uri,
        }
    }

    /// The page on which the person signs in.
    pub fn url(&self, provider: &ProviderEndpoints, client: &OAuthClient) -> Result<String, ProviderError> {
        let url = provider.authorization_endpoint.as_deref().and_then(|url| Url::parse(url).ok());
        let mut url = url.ok_or_else(|| unusable(&provider.issuer, "publishes no authorization_endpoint"))?;
        let challenge = BASE64_URL_SAFE_NO_PAD.encode(digest(&SHA256, self.verifier.as_bytes()));
        url.query_pairs_mut().extend_pairs(wishes(client)).extend_pairs([
            ("response_type", "code"),
            ("client_id", &client.id),
            ("redirect_uri", &self.redirect_uri),
            ("state", &self.state),
            ("nonce", &self.nonce),
            ("code_challenge", &challenge),
            ("code_challenge_method", "S256"),
        ]);
        Ok(url.into())
    }

    /// Whether the provider's answer belongs to this login.
    pub fn has_state(&self, state: &str) -> bool {
        verify_slices_are_equal(state.as_bytes(), self.state.as_bytes()).is_ok()
    }

    /// The caller verifies the access token.
    pub async fn tokens(
        &self,
        provider: &ProviderEndpoints,
        client: &OAuthClient,
        code: &str,
    ) -> Result<IssuedTokens, ProviderError> {
        let form = [
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", &self.redirect_uri),
            ("code_verifier", &self.verifier),
        ];
        let tokens = request_tokens(&provider.token_endpoint, client, &form).await?;
        let checked = self.check_id_token(tokens.id.as_deref(), &provider.issuer, &client.id);
        checked.map(|()| tokens).map_err(|why| unusable(&provider.issuer, why))
    }

    /// The token has just come from the provider over TLS, which replaces its signature (OpenID Connect Core, 3.1.3.7).
    fn check_id_token(&self, token: Option<&str>, issuer: &str, client: &str) -> Result<(), &'static str> {
        let claims =
            token.and_then(unverified_claims).ok_or("has sent no ID token: add openid to the scope")?;
        let claims = Value::Object(claims);
        let is_for_client = claims["aud"] == client
            || claims["aud"].as_array().is_some_and(|all| all.contains(&client.into()));
        if claims["iss"] != issuer || !is_for_client {
            return Err("has sent an ID token of another issuer, or for another client");
        }
        if claims["nonce"] != self.nonce.as_str() {
            return Err("has sent the ID token of another login (nonce): sign in again");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn an_answer_counts_only_for_the_browser_and_the_login_that_asked() {
        let [login, other, restarted] = [("key", "seed"), ("key", "other"), ("new", "seed")]
            .map(|(key, seed)| CodeLogin::new(key, seed, String::new()));
        assert!(
            login.has_state(&login.state)
                && !login.has_state(&other.state)
                && !login.has_state(&restarted.state)
        );
        for (changed, is_accepted) in [
            (json!({}), true),
            (json!({"aud": ["api", "console"]}), true),
            (json!({"aud": "api"}), false),
            (json!({"iss": "another"}), false),
            (json!({"nonce": other.nonce}), false),
            (json!({"nonce": null}), false),
        ] {
            let mut claims = json!({"iss": "issuer", "aud": "console", "nonce": login.nonce});
            claims.as_object_mut().unwrap().extend(changed.as_object().unwrap().clone());
            let token = format!("e30.{}.x", BASE64_URL_SAFE_NO_PAD.encode(claims.to_string()));
            assert_eq!(
                login.check_id_token(Some(&token), "issuer", "console").is_ok(),
                is_accepted,
                "{changed}"
            );
        }
        assert!(login.check_id_token(None, "issuer", "console").is_err());
    }
}
