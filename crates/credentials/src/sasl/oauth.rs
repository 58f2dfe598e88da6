//! OAUTHBEARER (RFC 7628): the client sends a JSON Web Token (RFC 7519).

use super::login::LoginFailure;
use super::scram::unescaped;
use arc_swap::ArcSwap;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use common::types::{UserGroups, Wall, decode_text};
use config::security::{SignedTokens, TokenSettings};
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::jwk::{AlgorithmParameters, EllipticCurve, Jwk, PublicKeyUse};
use jsonwebtoken::{DecodingKey, Validation, decode, decode_header};
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

/// The shortest time between two reads that unknown keys cause.
pub const MIN_REFRESH: Duration = Duration::from_secs(2);
/// A read shows for this long that the issuer lacks a key. It may have come from a cache.
const KNOWN_ABSENCE: Duration = Duration::from_secs(60);

/// The lifetime of a login with a token that has expired within the tolerated clock skew. Kafka's clients then connect
/// again, whereas they would give up after a refusal.
pub const EXPIRED_LIFETIME: Duration = Duration::from_millis(1);

type Claims = Map<String, Value>;

/// The public keys of an issuer. Empty until they have been read.
#[derive(Debug, Default)]
pub struct TokenKeys {
    known: ArcSwap<KnownKeys>,
    last_read_failed: AtomicBool,
    /// Notified when a token names an unknown key.
    pub wanted: Arc<Notify>,
}

#[derive(Debug, Default)]
struct KnownKeys {
    keys: Vec<Jwk>,
    /// `None` before the first read.
    read_at: Option<Instant>,
}

/// A text that is no set of keys.
#[derive(Debug, thiserror::Error)]
pub enum KeySetError {
    #[error("expected a JSON object with a list named keys: {0}")]
    Json(#[from] serde_json::Error),
    #[error("{0}")]
    Text(&'static str),
    #[error("the JWKS contains no public key that can verify tokens")]
    Empty,
    #[error("the algorithms of these JWKS keys are not supported: {}", .0.join(", "))]
    Unsupported(Vec<String>),
}

/// The reason why a token is refused. It never contains the token: whoever reads the log could use it elsewhere.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    #[error("the token is not a JSON Web Token")]
    Malformed,
    #[error("the token is not signed")]
    Unsigned,
    #[error("the token is signed, but this listener accepts only unsigned tokens")]
    Signed,
    #[error(
        "the token's algorithm is not supported: use RS, PS or ES with 256 or 384 bits, RS512, PS512 or \
         EdDSA"
    )]
    Algorithm,
    #[error("the token's key id is not in the issuer's JWKS: check sasl.oauthbearer.jwks.endpoint.url")]
    UnknownKey,
    #[error("the token's signature does not match any of the issuer's keys")]
    Signature,
    #[error("the token's {0} claim is missing or has the wrong type")]
    Claim(String),
    #[error(
        "the token has no name in its {0} claim: add it at the provider, or change sasl.oauthbearer.sub.claim.name"
    )]
    Name(String),
    #[error("the token's aud claim does not match sasl.oauthbearer.expected.audience: it is {0:.200}")]
    Audience(String),
    #[error("the token's iss claim does not match sasl.oauthbearer.expected.issuer: it is {0:.200}")]
    Issuer(String),
    #[error("the token expired {0} s ago according to this node's clock (exp claim)")]
    Expired(u64),
    #[error("the token is not valid for another {0} s according to this node's clock ({1} claim)")]
    TooEarly(u64, &'static str),
    #[error(
        "the token's {0} claim is neither a string nor an array of strings: correct it at the provider, or \
         correct drave.oauthbearer.groups.claim"
    )]
    MalformedGroups(String),
    #[error(
        "the provider has left the {0} claim out of the token, because the user has too many groups: make it \
         send only the groups that are assigned to the application, or use app roles"
    )]
    OmittedGroups(String),
}

/// Verifies the tokens of one listener.
#[derive(Debug)]
pub struct TokenVerifier {
    settings: TokenSettings,
    keys: Arc<TokenKeys>,
}

/// The user of a token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenUser {
    pub name: String,
    pub groups: UserGroups,
    /// The time until the token expires.
    pub lifetime: Duration,
}

impl TokenKeys {
    /// Keys that are known until the first read.
    pub fn starting_with(known: &TokenKeys) -> TokenKeys {
        let known = ArcSwap::new(known.known.load_full());
        TokenKeys { known, last_read_failed: AtomicBool::new(false), wanted: Arc::default() }
    }

    pub fn is_empty(&self) -> bool {
        self.known.load().keys.is_empty()
    }

    pub fn last_read_failed(&self) -> bool {
        self.last_read_failed.load(Ordering::Relaxed)
    }

    pub fn set_last_read_failed(&self, failed: bool) {
        self.last_read_failed.store(failed, Ordering::Relaxed);
    }

    /// Replaces the keys by those of a JWKS text. Keys for other purposes are ignored. Returns the ids of keys whose
    /// algorithm is not supported.
    pub fn replace(&self, text: &[u8]) -> Result<Vec<String>, KeySetError> {
        #[derive(serde::Deserialize)]
        struct KeySet {
            keys: Vec<Value>,
        }
        let set: KeySet = serde_json::from_str(&decode_text(text).map_err(KeySetError::Text)?)?;
        let keys = set.keys.into_iter().map(with_exact_numbers);
        let keys = keys.filter_map(|key| serde_json::from_value::<Jwk>(key).ok());
        // A symmetric key in a public place proves nothing.
        let is_for_signatures = |key: &Jwk| {
            !matches!(key.algorithm, AlgorithmParameters::OctetKey(_))
                && key.common.public_key_use != Some(PublicKeyUse::Encryption)
        };
        let (keys, unsupported): (Vec<Jwk>, Vec<Jwk>) =
            keys.filter(is_for_signatures).partition(is_supported);
        let unsupported: Vec<String> =
            unsupported.into_iter().map(|key| key.common.key_id.unwrap_or_default()).collect();
        match (keys.is_empty(), unsupported.is_empty()) {
            (true, true) => return Err(KeySetError::Empty),
            (true, false) => return Err(KeySetError::Unsupported(unsupported)),
            (false, _) => {}
        }
        self.known.store(Arc::new(KnownKeys { keys, read_at: Some(Instant::now()) }));
        Ok(unsupported)
    }

    /// The keys that may have signed a token with this key id. Only a read after the token's issue shows that there is
    /// none, because the issuer may have rotated its keys since an earlier one.
    fn find(&self, id: Option<&str>, token_age: impl FnOnce() -> Duration) -> Result<Vec<Jwk>, LoginFailure> {
        let known = self.known.load();
        let fits = |key: &&Jwk| id.is_none() || key.common.key_id.as_deref() == id;
        let found: Vec<Jwk> = known.keys.iter().filter(fits).cloned().collect();
        if !found.is_empty() {
            return Ok(found);
        }
        if known.read_at.is_some_and(|read_at| read_at.elapsed() < KNOWN_ABSENCE.min(token_age())) {
            return Err(TokenError::UnknownKey.into());
        }
        // The issuer may have a new key. The client connects again, rather than to take its token for invalid.
        self.wanted.notify_one();
        Err(LoginFailure::Unavailable)
    }
}

/// A key with its numbers in the form of RFC 7518: base64url without padding, and as long as the curve requires or, for
/// RSA, without leading zeros. Some providers write them as Java's `BigInteger` does.
fn with_exact_numbers(mut key: Value) -> Value {
    let curve_bytes = match key.get("crv").and_then(Value::as_str) {
        Some("P-256") => 32,
        Some("P-384") => 48,
        Some("P-521") => 66,
        _ => 0,
    };
    let fields: &[&str] = match key.get("kty").and_then(Value::as_str) {
        Some("RSA") => &["n", "e"],
        Some("EC") => &["x", "y"],
        _ => &[],
    };
    for field in fields {
        let Some(text) = key.get(*field).and_then(Value::as_str) else { continue };
        let text = text.trim_end_matches('=').replace('+', "-").replace('/', "_");
        let Ok(number) = URL_SAFE_NO_PAD.decode(text) else { continue };
        let digits = number.iter().position(|byte| *byte != 0).map_or(&[][..], |first| &number[first..]);
        let exact = [&vec![0; curve_bytes.max(digits.len()) - digits.len()], digits].concat();
        key[*field] = URL_SAFE_NO_PAD.encode(exact).into();
    }
    key
}

impl Drop for TokenKeys {
    /// Ends the task that reads the keys.
    fn drop(&mut self) {
        self.wanted.notify_one();
    }
}

impl TokenVerifier {
    /// Without signatures, `keys` is not used.
    pub fn new(settings: TokenSettings, keys: Arc<TokenKeys>) -> TokenVerifier {
        TokenVerifier { settings, keys }
    }

    /// The subject of the token in a message, which is not verified.
    pub(super) fn claimed_name(&self, message: &[u8]) -> Option<String> {
        let claims = unverified_claims(message_parts(message).ok()?.1)?;
        claims.get(&self.settings.subject_claim)?.as_str().map(str::to_owned)
    }

    /// Verifies the message of a client.
    pub fn authenticate(&self, message: &[u8], now: Wall) -> Result<TokenUser, LoginFailure> {
        let (authorization_id, token) = message_parts(message)?;
        let user = self.verify(token, now)?;
        match authorization_id.strip_prefix("a=") {
            None if authorization_id.is_empty() => Ok(user),
            Some(id) if unescaped(id).is_some_and(|id| id == user.name) => Ok(user),
            Some(_) => Err(LoginFailure::OtherAuthorizationId),
            None => Err(LoginFailure::Malformed),
        }
    }

    fn verify(&self, token: &str, now: Wall) -> Result<TokenUser, LoginFailure> {
        let claims = match &self.settings.signed {
            None => unsigned_claims(token)?,
            Some(signed) => {
                let claims = self.signed_claims(token, now).map_err(|failure| {
                    // No new key would help a token of another issuer.
                    let claims = unverified_claims(token).filter(|_| failure == LoginFailure::Unavailable);
                    let refusal = claims.and_then(|claims| check_issuer(&claims, signed).err());
                    refusal.map_or(failure, LoginFailure::from)
                })?;
                check_issuer(&claims, signed)?;
                check_audience(&claims, signed)?;
                claims
            }
        };
        Ok(self.user(&claims, now.unix_ms() as f64 / 1000.0)?)
    }

    fn signed_claims(&self, token: &str, now: Wall) -> Result<Claims, LoginFailure> {
        let header = decode_header(token).map_err(|error| match (error.kind(), unsigned_claims(token)) {
            (_, Ok(_)) => TokenError::Unsigned,
            (ErrorKind::Json(_), Err(TokenError::Signed)) => TokenError::Algorithm,
            _ => TokenError::Malformed,
        })?;
        let mut validation = Validation::new(header.alg);
        // These claims are checked below, with the clock of this node.
        (validation.validate_exp, validation.validate_aud) = (false, false);
        validation.required_spec_claims.clear();
        // The time of issue is rounded down to seconds.
        let issued_by =
            || Some(unverified_claims(token)?.get("iat")?.as_f64()?.clamp(0.0, 1e12) as i64 * 1000 + 1000);
        let age = || issued_by().map_or(Duration::MAX, |time| now.since(Wall::from_unix_ms(time)));
        let keys = self.keys.find(header.kid.as_deref(), age)?;
        let verified = keys.iter().find_map(|key| {
            let key = DecodingKey::from_jwk(key).ok()?;
            decode::<Claims>(token, &key, &validation).ok()
        });
        Ok(verified.map(|token| token.claims).ok_or(TokenError::Signature)?)
    }

    /// `now` is in seconds, as the times in tokens are.
    fn user(&self, claims: &Claims, now: f64) -> Result<TokenUser, TokenError> {
        let skew = self.settings.clock_skew.as_secs_f64();
        let wrong = |name: &str| TokenError::Claim(name.to_owned());
        let time = |name: &'static str| match claims.get(name).map(Value::as_f64) {
            Some(None) => Err(wrong(name)),
            time => Ok(time.flatten()),
        };
        let expires_at = time("exp")?.ok_or_else(|| wrong("exp"))?;
        if expires_at + skew <= now {
            return Err(TokenError::Expired((now - expires_at) as u64));
        }
        // As in Kafka, a signed token must have the time of issue, but the provider's clock may be ahead (RFC 7519).
        let issued_at = time("iat")?;
        let is_signed = self.settings.signed.is_some();
        if is_signed && issued_at.is_none() {
            return Err(wrong("iat"));
        }
        let begins = [("nbf", time("nbf")?), ("iat", issued_at.filter(|_| !is_signed))];
        for (name, begins_at) in begins {
            if let Some(begins_at) = begins_at.filter(|begins_at| *begins_at > now + skew) {
                return Err(TokenError::TooEarly((begins_at - now) as u64, name));
            }
        }
        let subject = &self.settings.subject_claim;
        let name = claims.get(subject).and_then(Value::as_str).filter(|name| !name.trim().is_empty());
        // A billion seconds are thirty years.
        let lifetime = Duration::from_secs_f64((expires_at - now).clamp(0.0, 1e9)).max(EXPIRED_LIFETIME);
        let name = name.ok_or_else(|| TokenError::Name(subject.clone()))?.to_owned();
        let groups = self.settings.groups_claim.as_ref().map(|claim| groups_in(claims, claim));
        Ok(TokenUser { name, groups: groups.transpose()?.unwrap_or_default(), lifetime })
    }
}

/// Fails unless all groups are known: without one of them, the user would escape its Deny ACLs.
fn groups_in(claims: &Claims, claim: &str) -> Result<UserGroups, TokenError> {
    // Entra ID refers to a list elsewhere (OpenID Connect Core, 5.6.2), or only says that there is one.
    let is_elsewhere = claims.get("_claim_names").is_some_and(|names| names.get(claim).is_some());
    if is_elsewhere || claim == "groups" && claims.get("hasgroups").is_some_and(|it| *it != false) {
        return Err(TokenError::OmittedGroups(claim.into()));
    }
    let malformed = || TokenError::MalformedGroups(claim.into());
    let names = match nested_claim(claims, claim).ok_or_else(malformed)? {
        [Value::Array(names)] => names,
        one_or_none => one_or_none,
    };
    let names = names.iter().map(|name| name.as_str().map(str::to_owned)).collect::<Option<Vec<_>>>();
    Ok(names.ok_or_else(malformed)?.into())
}

/// The value at a path, if there is one. `None` if the path leads through something other than an object. A name may
/// itself contain dots, as the URLs in Auth0's tokens do, so the longest one counts.
fn nested_claim<'a>(claims: &'a Claims, path: &str) -> Option<&'a [Value]> {
    if let Some(value) = claims.get(path) {
        return Some(std::slice::from_ref(value));
    }
    let mut dots = path.rmatch_indices('.');
    match dots.find_map(|(at, _)| Some((claims.get(&path[..at])?, &path[at + 1..]))) {
        Some((inner, rest)) => nested_claim(inner.as_object()?, rest),
        None => Some(&[]),
    }
}

/// The claims of a JSON Web Token, which are not verified.
pub fn unverified_claims(token: &str) -> Option<Map<String, Value>> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?).ok()
}

/// The first message of a client.
pub fn bearer_message(token: &str, extensions: &BTreeMap<String, String>) -> Vec<u8> {
    let extensions = String::from_iter(extensions.iter().map(|(name, value)| format!("{name}={value}\u{1}")));
    format!("n,,\u{1}auth=Bearer {token}\u{1}{extensions}\u{1}").into_bytes()
}

/// The authorization id and the token in a message: `n,[a=authorization id],` and fields that end with 0x01 each. The
/// token is in the field `auth`.
fn message_parts(message: &[u8]) -> Result<(&str, &str), LoginFailure> {
    let text = std::str::from_utf8(message).map_err(|_| LoginFailure::Malformed)?;
    let (header, fields) = text.split_once('\u{1}').ok_or(LoginFailure::Malformed)?;
    let authorization_id =
        header.strip_prefix("n,").and_then(|rest| rest.strip_suffix(',')).ok_or(LoginFailure::Malformed)?;
    let fields = fields.strip_suffix("\u{1}\u{1}").ok_or(LoginFailure::Malformed)?;
    let auth = fields.split('\u{1}').find_map(|field| field.strip_prefix("auth="));
    let (scheme, token) = auth.and_then(|auth| auth.split_once(' ')).ok_or(LoginFailure::Malformed)?;
    if !scheme.eq_ignore_ascii_case("bearer") {
        return Err(LoginFailure::Malformed);
    }
    Ok((authorization_id, token.trim()))
}

/// Whether tokens that this key signs can be verified. jsonwebtoken reads keys for ES512, but not their tokens.
fn is_supported(key: &Jwk) -> bool {
    let is_p521 =
        matches!(&key.algorithm, AlgorithmParameters::EllipticCurve(key) if key.curve == EllipticCurve::P521);
    !is_p521 && DecodingKey::from_jwk(key).is_ok()
}

fn check_issuer(claims: &Claims, signed: &SignedTokens) -> Result<(), TokenError> {
    if signed.issuer.is_some() && claims.get("iss").and_then(Value::as_str) != signed.issuer.as_deref() {
        return Err(TokenError::Issuer(shown_claim(claims, "iss")));
    }
    Ok(())
}

fn shown_claim(claims: &Claims, name: &str) -> String {
    claims.get(name).map_or("missing".into(), |value| format!("{:.256}", value.to_string()))
}

/// Refuses tokens that the issuer made for another service.
fn check_audience(claims: &Claims, signed: &SignedTokens) -> Result<(), TokenError> {
    let is_expected = |audience: &Value| {
        audience
            .as_str()
            .is_some_and(|audience| signed.audiences.iter().flatten().any(|expected| expected == audience))
    };
    let is_for_us = match claims.get("aud") {
        Some(Value::Array(all)) => all.iter().any(is_expected),
        Some(audience) => is_expected(audience),
        None => false,
    };
    if is_for_us || signed.audiences.is_none() {
        Ok(())
    } else {
        Err(TokenError::Audience(shown_claim(claims, "aud")))
    }
}

/// The claims of a token with the algorithm `none`.
fn unsigned_claims(token: &str) -> Result<Claims, TokenError> {
    let parts: Vec<&str> = token.split('.').collect();
    let [header, claims, signature] = parts[..] else { return Err(TokenError::Malformed) };
    let object = |part: &str| {
        let decoded = URL_SAFE_NO_PAD.decode(part).map_err(|_| TokenError::Malformed)?;
        serde_json::from_slice::<Claims>(&decoded).map_err(|_| TokenError::Malformed)
    };
    let header = object(header)?;
    match header.get("alg").and_then(Value::as_str) {
        Some("none") if signature.is_empty() => object(claims),
        Some(_) => Err(TokenError::Signed),
        None => Err(TokenError::Malformed),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aws_lc_rs::rand::SystemRandom;
    use aws_lc_rs::signature::{self, EcdsaKeyPair, KeyPair};
    use config::security::KeyLocation;
    use jsonwebtoken::{Algorithm, EncodingKey, Header, encode};
    use proptest::prelude::*;
    use serde_json::json;

    const NOW: i64 = 1_800_000_000;

    fn settings(signed: bool) -> TokenSettings {
        let signed = signed.then(|| SignedTokens {
            keys: KeyLocation::File("/keys".into()),
            refresh: Duration::MAX,
            retry: (Duration::MAX, Duration::MAX),
            trust_store: None,
            audiences: Some(vec!["drave".into()]),
            issuer: Some("https://issuer".into()),
            console: None,
        });
        TokenSettings {
            signed,
            subject_claim: "sub".into(),
            groups_claim: None,
            clock_skew: Duration::from_secs(30),
        }
    }

    #[test]
    fn a_waived_check_leaves_the_other_in_force() {
        let strict = settings(true).signed.unwrap();
        let any_audience = SignedTokens { audiences: None, ..strict.clone() };
        let any_issuer = SignedTokens { issuer: None, ..strict.clone() };
        let accepted = |claims: Value| {
            let claims: Claims = serde_json::from_value(claims).unwrap();
            [&strict, &any_audience, &any_issuer]
                .map(|signed| check_issuer(&claims, signed).and(check_audience(&claims, signed)).is_ok())
        };
        assert_eq!(accepted(json!({"iss": "https://issuer", "aud": "other"})), [false, true, false]);
        assert_eq!(accepted(json!({"aud": "drave"})), [false, false, true]);
    }

    /// A key of the issuer, and its entry in the set of keys.
    fn key(id: &str) -> (EncodingKey, Value) {
        let algorithm = &signature::ECDSA_P256_SHA256_FIXED_SIGNING;
        let private = EcdsaKeyPair::generate_pkcs8(algorithm, &SystemRandom::new()).unwrap();
        let pair = EcdsaKeyPair::from_pkcs8(algorithm, private.as_ref()).unwrap();
        let point = pair.public_key().as_ref();
        let [x, y] = [&point[1..33], &point[33..65]].map(|part| URL_SAFE_NO_PAD.encode(part));
        let public = json!({"kty": "EC", "crv": "P-256", "kid": id, "x": x, "y": y, "use": "sig"});
        (EncodingKey::from_ec_der(private.as_ref()), public)
    }

    fn token(key: &EncodingKey, id: &str, claims: &Value) -> String {
        let header = Header { kid: Some(id.into()), ..Header::new(Algorithm::ES256) };
        encode(&header, claims, key).unwrap()
    }

    fn claims(changed: &Value) -> Value {
        let mut claims = json!({"sub": "al", "aud": ["other", "drave"], "iss": "https://issuer", "iat": NOW, "exp": NOW + 60});
        for (name, value) in changed.as_object().unwrap() {
            claims[name] = value.clone();
        }
        claims
    }

    fn message(token: &str) -> Vec<u8> {
        bearer_message(token, &BTreeMap::new())
    }

    fn log_in(verifier: &TokenVerifier, token: &str) -> Result<TokenUser, LoginFailure> {
        verifier.authenticate(&message(token), Wall::from_unix_ms(NOW * 1000))
    }

    #[tokio::test]
    async fn only_valid_tokens_for_this_service_log_in() {
        let (private, public) = key("1");
        let public_x = public["x"].as_str().unwrap().to_owned();
        let keys = Arc::new(TokenKeys::default());
        keys.replace(json!({"keys": [{"kty": "odd"}, public]}).to_string().as_bytes()).unwrap();
        let verifier = TokenVerifier::new(settings(true), keys);
        let user = log_in(&verifier, &token(&private, "1", &claims(&json!({})))).unwrap();
        assert_eq!((&*user.name, user.lifetime.as_secs()), ("al", 60));
        let accepted =
            [json!({"aud": "drave"}), json!({"exp": NOW - 29}), json!({"iat": NOW + 3600, "nbf": NOW + 30})];
        for changed in accepted {
            assert!(log_in(&verifier, &token(&private, "1", &claims(&changed))).is_ok(), "{changed}");
        }
        let claim = |name: &str| TokenError::Claim(name.into());
        let refused = [
            (json!({"aud": "other"}), TokenError::Audience(r#""other""#.into())),
            (json!({"aud": null}), TokenError::Audience("null".into())),
            (json!({"iss": "https://issuer/"}), TokenError::Issuer(r#""https://issuer/""#.into())),
            (json!({"exp": NOW - 30}), TokenError::Expired(30)),
            (json!({"exp": "never"}), claim("exp")),
            (json!({"iat": null}), claim("iat")),
            (json!({"nbf": NOW + 31}), TokenError::TooEarly(31, "nbf")),
            (json!({"sub": ""}), TokenError::Name("sub".into())),
            (json!({"sub": 7}), TokenError::Name("sub".into())),
        ];
        for (changed, why) in refused {
            let outcome = log_in(&verifier, &token(&private, "1", &claims(&changed)));
            assert_eq!(outcome, Err(why.into()), "{changed}");
        }
        // The public key is no secret with which to sign.
        let header = Header { kid: Some("1".into()), ..Header::new(Algorithm::HS256) };
        let secret = EncodingKey::from_secret(public_x.as_bytes()).unwrap();
        let forged = encode(&header, &claims(&json!({})), &secret).unwrap();
        assert_eq!(log_in(&verifier, &forged), Err(TokenError::Signature.into()));
        let (other, _) = key("1");
        let forged = token(&other, "1", &claims(&json!({})));
        assert_eq!(log_in(&verifier, &forged), Err(TokenError::Signature.into()));
        assert_eq!(log_in(&verifier, "x.y.z"), Err(TokenError::Malformed.into()));
    }

    #[tokio::test]
    async fn the_access_tokens_of_common_providers_log_in_with_their_groups() {
        let (private, public) = key("1");
        let keys = Arc::new(TokenKeys::default());
        keys.replace(json!({"keys": [public]}).to_string().as_bytes()).unwrap();
        let keycloak = json!({"sub": "f6e1", "typ": "Bearer", "azp": "cli", "aud": ["drave", "account"],
            "preferred_username": "al", "realm_access": {"roles": ["hr"]}, "resource_access": {"account": {"roles": []}}});
        let entra = json!({"sub": "AAAk", "ver": "2.0", "aud": "drave", "nbf": NOW, "tid": "72f9", "scp": "use",
            "preferred_username": "al", "groups": ["93e8f556-8661-4955-87b6-890bc043c30f"], "roles": ["hr"]});
        let okta = json!({"ver": 1, "aud": "drave", "cid": "0oa1", "uid": "00u1", "scp": ["openid"], "groups": ["hr"]});
        let auth0 = json!({"sub": "auth0|65a1", "aud": ["drave", "https://issuer/userinfo"], "scope": "openid",
            "https://example.com/name": "al", "https://example.com/groups": ["hr"]});
        for (shape, name, groups) in [
            (keycloak, "preferred_username", "realm_access.roles"),
            (entra, "preferred_username", "roles"),
            (okta, "sub", "groups"),
            (auth0, "https://example.com/name", "https://example.com/groups"),
        ] {
            let own = TokenSettings {
                subject_claim: name.into(),
                groups_claim: Some(groups.into()),
                ..settings(true)
            };
            let user = log_in(&TokenVerifier::new(own, keys.clone()), &token(&private, "1", &claims(&shape)))
                .unwrap();
            assert_eq!((&*user.name, Vec::from(user.groups)), ("al", vec!["hr".to_owned()]), "{shape}");
        }
    }

    #[test]
    fn groups_are_read_whole_or_the_login_fails() {
        let (malformed, omitted) = (Err("neither a string nor"), Err("too many groups"));
        for (claim, claims, expected) in [
            ("groups", json!({"groups": ["Everyone", "hr, shop"]}), Ok(vec!["Everyone", "hr, shop"])),
            ("groups", json!({"groups": "/shop/team a"}), Ok(vec!["/shop/team a"])),
            ("groups", json!({"groups": []}), Ok(vec![])),
            ("groups", json!({"Groups": ["hr"]}), Ok(vec![])),
            ("realm_access.roles", json!({"realm_access": {"roles": ["hr"]}}), Ok(vec!["hr"])),
            ("realm_access.roles", json!({"realm_access": {}}), Ok(vec![])),
            (
                "resource_access.a.b.roles",
                json!({"resource_access": {"a": {}, "a.b": {"roles": "hr"}}}),
                Ok(vec!["hr"]),
            ),
            ("https://example.com/groups", json!({"https://example.com/groups": ["hr"]}), Ok(vec!["hr"])),
            ("roles", json!({"roles": ["hr"], "_claim_names": {"groups": "src1"}}), Ok(vec!["hr"])),
            ("groups", json!({"groups": ["hr", 7]}), malformed.clone()),
            ("groups", json!({"groups": [["hr"]]}), malformed.clone()),
            ("groups", json!({"groups": null}), malformed.clone()),
            ("groups", json!({"groups": {"hr": true}}), malformed.clone()),
            ("realm_access.roles", json!({"realm_access": ["hr"]}), malformed),
            ("groups", json!({"_claim_names": {"groups": "src1"}}), omitted.clone()),
            ("groups", json!({"hasgroups": true}), omitted),
        ] {
            let found = groups_in(claims.as_object().unwrap(), claim).map(Vec::<String>::from);
            match expected {
                Ok(names) => assert_eq!(found.unwrap(), names, "{claims}"),
                Err(why) => assert!(found.unwrap_err().to_string().contains(why), "{claims}"),
            }
        }
    }

    #[test]
    fn keys_for_es512_are_refused_by_their_ids() {
        let (_, usable) = key("1");
        let number = URL_SAFE_NO_PAD.encode([1_u8; 66]);
        let other =
            json!({"kty": "EC", "crv": "P-521", "alg": "ES512", "kid": "2", "x": number, "y": number});
        let keys = TokenKeys::default();
        let both = json!({"keys": [usable, other]}).to_string();
        assert_eq!(keys.replace(both.as_bytes()).unwrap(), ["2"]);
        let only = keys.replace(json!({"keys": [other]}).to_string().as_bytes());
        assert!(only.unwrap_err().to_string().ends_with("not supported: 2"));
        let verifier = TokenVerifier::new(settings(true), Arc::new(keys));
        let signed = format!("{}x", unsigned("ES512", &claims(&json!({}))));
        assert_eq!(log_in(&verifier, &signed), Err(TokenError::Algorithm.into()));
    }

    fn unsigned(algorithm: &str, claims: &Value) -> String {
        let part = |part: &Value| URL_SAFE_NO_PAD.encode(part.to_string());
        format!("{}.{}.", part(&json!({"alg": algorithm})), part(claims))
    }

    #[tokio::test]
    async fn unsigned_tokens_log_in_only_if_that_is_configured() {
        let plain = unsigned("none", &json!({"sub": "al", "exp": NOW + 60}));
        let accepting = TokenVerifier::new(settings(false), Arc::default());
        assert!(log_in(&accepting, &plain).is_ok());
        assert!(log_in(&accepting, &unsigned("ES256", &claims(&json!({})))).is_err());
        let (private, public) = key("1");
        let keys = Arc::new(TokenKeys::default());
        keys.replace(json!({"keys": [public]}).to_string().as_bytes()).unwrap();
        let verifier = TokenVerifier::new(settings(true), keys);
        assert_eq!(log_in(&verifier, &plain), Err(TokenError::Unsigned.into()));
        let signed = token(&private, "1", &claims(&json!({})));
        assert_eq!(log_in(&accepting, &signed), Err(TokenError::Signed.into()));
    }

    #[tokio::test(start_paused = true)]
    async fn a_key_is_unknown_only_if_a_read_after_the_issue_of_its_token_lacks_it() {
        let (_, old) = key("1");
        let (private, new) = key("2");
        let keys = Arc::new(TokenKeys::default());
        let verifier = TokenVerifier::new(settings(true), keys.clone());
        let [token, fresh] = [NOW - 2, NOW].map(|time| token(&private, "2", &claims(&json!({"iat": time}))));
        assert_eq!(log_in(&verifier, &token), Err(LoginFailure::Unavailable), "no key has been read");
        keys.wanted.notified().await;
        keys.replace(json!({"keys": [old]}).to_string().as_bytes()).unwrap();
        assert_eq!(log_in(&verifier, &token), Err(TokenError::UnknownKey.into()));
        assert_eq!(log_in(&verifier, &fresh), Err(LoginFailure::Unavailable));
        tokio::time::advance(KNOWN_ABSENCE).await;
        assert_eq!(log_in(&verifier, &token), Err(LoginFailure::Unavailable));
        keys.wanted.notified().await;
        keys.replace(json!({"keys": [new]}).to_string().as_bytes()).unwrap();
        assert!(log_in(&verifier, &token).is_ok());
    }

    #[test]
    fn a_token_of_another_issuer_does_not_wait_for_a_new_key() {
        let (private, _) = key("1");
        let verifier = TokenVerifier::new(settings(true), Arc::default());
        let foreign = token(&private, "1", &claims(&json!({"iss": "other"})));
        assert_eq!(log_in(&verifier, &foreign), Err(TokenError::Issuer("\"other\"".into()).into()));
    }

    #[test]
    fn messages_are_read_as_in_kafka() {
        let verifier = TokenVerifier::new(settings(false), Arc::default());
        let token = unsigned("none", &json!({"sub": "al", "exp": NOW + 60}));
        let log_in = |text: &str| {
            let message = text.replace("TOKEN", &token).replace('|', "\u{1}");
            verifier.authenticate(message.as_bytes(), Wall::from_unix_ms(NOW * 1000))
        };
        for accepted in ["n,,|auth=Bearer TOKEN||", "n,a=al,|x=y|auth=bearer TOKEN|z=1||"] {
            assert!(log_in(accepted).is_ok(), "{accepted}");
        }
        assert_eq!(log_in("n,a=bo,|auth=Bearer TOKEN||"), Err(LoginFailure::OtherAuthorizationId));
        for refused in [
            "",
            "n,,",
            "n,,|auth=Bearer TOKEN|",
            "y,,|auth=Bearer TOKEN||",
            "n,,|auth=Basic TOKEN||",
            "n,,|x=y||",
        ] {
            assert_eq!(log_in(refused), Err(LoginFailure::Malformed), "{refused}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn any_message_and_any_key_set_is_read_or_refused(text in "(n,,|\u{1}|auth=Bearer |e30|\\.|\"keys\"|[\\[\\]{}:]|\\PC){0,30}") {
            for signed in [false, true] {
                let verifier = TokenVerifier::new(settings(signed), Arc::default());
                prop_assert!(verifier.authenticate(text.as_bytes(), Wall::from_unix_ms(NOW * 1000)).is_err());
            }
            prop_assert!(TokenKeys::default().replace(text.as_bytes()).is_err());
        }
    }
}
