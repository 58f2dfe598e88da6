//! How a listener verifies the tokens of OAUTHBEARER, and the settings of delegation tokens.

use super::jaas::LoginModule;
use super::listener_reader::ListenerReader;
use super::{OAuthClient, Secret, StoreSettings, StoreSource, check_provider_url, refused};
use crate::check::{InvalidSetting, split_list};
use crate::read::ConfigReader;
use hyper::Uri;
use std::path::PathBuf;
use std::time::Duration;

const HANDLER: &str = "sasl.server.callback.handler.class";
/// The class by which Kafka verifies signatures, with its name in older releases.
const SIGNED: [&str; 2] = [
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
    "org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
];
/// The class by which Kafka accepts unsigned tokens.
const UNSIGNED: &str = "org.apache.kafka.common.security.oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler";
const KEYS: &str = "sasl.oauthbearer.jwks.endpoint.url";
const AUDIENCE: &str = "sasl.oauthbearer.expected.audience";
const ISSUER: &str = "sasl.oauthbearer.expected.issuer";
pub const GROUPS_CLAIM: &str = "drave.oauthbearer.groups.claim";
const CONSOLE_CLIENT: &str = "drave.console.oauth.client.id";
const VALIDATOR: &str = "sasl.oauthbearer.jwt.validator.class";
const STANDARD_VALIDATORS: [&str; 2] = [
    "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator",
    "org.apache.kafka.common.security.oauthbearer.BrokerJwtValidator",
];
/// A year, which keeps sums of times in range.
const MAX_MS: u64 = 1000 * 3600 * 24 * 365;
/// JAAS options of Kafka's unsigned mode that would restrict the tokens.
const UNSIGNED_OPTIONS: &str = "unsecuredValidator";

/// The requirements for tokens of OAUTHBEARER.
#[derive(Clone, Debug, PartialEq)]
pub struct TokenSettings {
    /// `None` if unsigned tokens are accepted.
    pub signed: Option<SignedTokens>,
    /// The claim with the name of the user.
    pub subject_claim: String,
    /// The name or the path of the claim with the user's groups.
    pub groups_claim: Option<String>,
    /// How far the clocks of the issuer and of this node may differ.
    pub clock_skew: Duration,
}

/// The requirements for signed tokens.
#[derive(Clone, Debug, PartialEq)]
pub struct SignedTokens {
    pub keys: KeyLocation,
    /// Between two reads of the keys.
    pub refresh: Duration,
    /// The first and the longest wait after a failed read.
    pub retry: (Duration, Duration),
    /// The certificates that the server of the keys must have; `None` for those of the system.
    pub trust_store: Option<StoreSettings>,
    /// A token must be for one of them. `None` if any audience is accepted.
    pub audiences: Option<Vec<String>>,
    /// `None` if any issuer is accepted.
    pub issuer: Option<String>,
    /// The client as which the console signs people in at the issuer, which is then a URL.
    pub console: Option<OAuthClient>,
}

/// The place of the issuer's public keys (JWKS).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyLocation {
    Https(Uri),
    File(PathBuf),
}

/// The settings of delegation tokens.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DelegationTokenSettings {
    /// `None` if there are no delegation tokens.
    pub secret: Option<Secret>,
    /// In milliseconds, for a new or renewed token.
    pub lifetime_ms: i64,
    /// In milliseconds, with all renewals.
    pub max_lifetime_ms: i64,
}

impl DelegationTokenSettings {
    pub(super) fn read(values: &ConfigReader<'_>) -> DelegationTokenSettings {
        let secret = values.optional_text("delegation.token.secret.key");
        DelegationTokenSettings {
            secret: secret.map(|secret| Secret::new(&secret)),
            lifetime_ms: values.long("delegation.token.expiry.time.ms"),
            max_lifetime_ms: values.long("delegation.token.max.lifetime.ms"),
        }
    }
}

impl TokenSettings {
    /// `mechanism` is in lower case.
    pub(super) fn read(
        reader: &ListenerReader<'_>,
        mechanism: &str,
        module: Option<&LoginModule>,
    ) -> Result<TokenSettings, InvalidSetting> {
        let text = |key| reader.text_for(mechanism, key);
        let handler_name = reader.own_name(&format!("{mechanism}.{HANDLER}"));
        let handler = reader.own(&format!("{mechanism}.{HANDLER}")).unwrap_or_default();
        let (name, location) = text(KEYS);
        let signed = match (handler, location) {
            (UNSIGNED, None) => {
                let options = module.iter().flat_map(|module| module.options.keys());
                if let Some(option) = options.into_iter().find(|option| option.starts_with(UNSIGNED_OPTIONS))
                {
                    let name = reader.own_name(&format!("{mechanism}.sasl.jaas.config"));
                    return Err(refused(name, format!("the option {option} is not supported: remove it")));
                }
                None
            }
            (UNSIGNED, Some(_)) => {
                return Err(refused(
                    name,
                    format!(
                        "{UNSIGNED} does not verify signatures: remove either that handler or this setting"
                    ),
                ));
            }
            (class, Some(location)) if class.is_empty() || SIGNED.contains(&class) => {
                let keys = KeyLocation::parse(&location).map_err(|why| refused(name, why))?;
                Some(SignedTokens::read(reader, mechanism, keys, module)?)
            }
            (class, None) if class.is_empty() || SIGNED.contains(&class) => {
                let why = format!(
                    "OAUTHBEARER requires the issuer's public keys (JWKS), as an https URL or a file URL. \
                     To accept unsigned tokens for testing, set {handler_name}={UNSIGNED}"
                );
                return Err(refused(name, why));
            }
            (class, _) => {
                return Err(refused(
                    handler_name,
                    format!("{class} is not supported: expected {}", SIGNED[0]),
                ));
            }
        };
        let (validator_name, validator) = text(VALIDATOR);
        if validator.is_some_and(|class| !STANDARD_VALIDATORS.contains(&&*class)) {
            return Err(refused(
                validator_name,
                "custom Java classes are not supported: remove this setting",
            ));
        }
        if signed.is_none() && text(CONSOLE_CLIENT).1.is_some() {
            return Err(refused(
                text(CONSOLE_CLIENT).0,
                format!("single sign-on requires signed tokens: set {KEYS}"),
            ));
        }
        let skew = reader.number_for(mechanism, "sasl.oauthbearer.clock.skew.seconds")?;
        Ok(TokenSettings {
            signed,
            subject_claim: text("sasl.oauthbearer.sub.claim.name").1.unwrap_or_else(|| "sub".into()),
            groups_claim: text(GROUPS_CLAIM).1,
            clock_skew: Duration::from_secs(skew.max(0) as u64),
        })
    }
}

impl SignedTokens {
    fn read(
        reader: &ListenerReader<'_>,
        mechanism: &str,
        keys: KeyLocation,
        module: Option<&LoginModule>,
    ) -> Result<SignedTokens, InvalidSetting> {
        // Without it, a token that the issuer made for another service would log in here.
        let expected = |key, waiver| {
            let is_waived =
                reader.text_for(mechanism, waiver).1.is_some_and(|flag| flag.eq_ignore_ascii_case("true"));
            let (name, value) = reader.text_for(mechanism, key);
            let why =
                "this setting is required; without it, tokens issued for other services would be accepted";
            if value.is_some() || is_waived { Ok(value) } else { Err(refused(name, why)) }
        };
        let time = |key| {
            let ms = reader.number_for(mechanism, key)?;
            Ok::<_, InvalidSetting>(Duration::from_millis((ms.max(1) as u64).min(MAX_MS)))
        };
        let option = |name: &str| module.and_then(|module| module.options.get(name));
        let trust_store = option("ssl.truststore.location").map(|path| StoreSettings {
            source: StoreSource::File(path.into()),
            password: option("ssl.truststore.password").map(|password| Secret::new(password)),
            key_password: None,
        });
        Ok(SignedTokens {
            keys,
            console: console_client(reader, mechanism, trust_store.as_ref())?,
            refresh: time("sasl.oauthbearer.jwks.endpoint.refresh.ms")?,
            retry: (
                time("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms")?,
                time("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms")?,
            ),
            trust_store,
            audiences: expected(AUDIENCE, "sasl.oauthbearer.allow.unverified.audience")?
                .map(|all| split_list(&all)),
            issuer: expected(ISSUER, "sasl.oauthbearer.allow.unverified.issuer")?,
        })
    }
}

fn console_client(
    reader: &ListenerReader<'_>,
    mechanism: &str,
    trust_store: Option<&StoreSettings>,
) -> Result<Option<OAuthClient>, InvalidSetting> {
    let text = |key| reader.text_for(mechanism, key).1;
    let Some(id) = text(CONSOLE_CLIENT) else { return Ok(None) };
    let (name, issuer) = reader.text_for(mechanism, ISSUER);
    check_provider_url(&issuer.unwrap_or_default())
        .map_err(|why| refused(name, format!("{CONSOLE_CLIENT} requires the URL of the provider: {why}")))?;
    Ok(Some(OAuthClient {
        id,
        secret: text("drave.console.oauth.client.secret").map(|secret| Secret::new(&secret)),
        sends_raw_secret: false,
        scope: text("drave.console.oauth.scope"),
        audience: text("drave.console.oauth.audience"),
        trust_store: trust_store.cloned(),
    }))
}

/// The path in `file:/path`, `file:///path` or `file://localhost/path`. `None` for another kind of URL.
pub(super) fn file_path(url: &str) -> Option<Result<PathBuf, String>> {
    let path = url.strip_prefix("file:")?;
    let path = path.strip_prefix("//").map_or(path, |rest| rest.trim_start_matches("localhost"));
    Some(if path.starts_with('/') {
        Ok(path.into())
    } else {
        Err("a file URL must have an absolute path: file:///path".into())
    })
}

impl KeyLocation {
    fn parse(url: &str) -> Result<KeyLocation, String> {
        if let Some(path) = file_path(url) {
            return path.map(KeyLocation::File);
        }
        let uri: Uri = url.parse().map_err(|error| format!("malformed URL: {error}"))?;
        match (uri.scheme_str(), uri.host()) {
            (Some("https"), Some(_)) => Ok(KeyLocation::Https(uri)),
            _ => Err(format!(
                "{}: expected an https URL or a file URL; keys fetched without TLS could be tampered with",
                without_secrets(&uri)
            )),
        }
    }
}

/// The host and the port in a URL.
pub(crate) fn host_and_port(url: &Uri) -> &str {
    let authority = url.authority().map_or("", |authority| authority.as_str());
    authority.rsplit_once('@').map_or(authority, |(_user_and_password, host)| host)
}

/// A URL for messages: without user, password and query.
pub(crate) fn without_secrets(url: &Uri) -> String {
    let scheme = url.scheme_str().map_or_else(String::new, |scheme| format!("{scheme}://"));
    format!("{scheme}{}{}", host_and_port(url), url.path())
}
