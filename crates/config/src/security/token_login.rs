//! How a command, a mirror or the console gets tokens for OAUTHBEARER.

use super::jaas::parse_modules;
use super::tokens::{file_path, without_secrets};
use super::{Mechanism, Secret, StoreSettings, StoreSource};
use crate::{Overrides, is_loopback};
use hyper::Uri;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// `offline_access` asks for a refresh token.
pub(crate) const PERSON_SCOPE: &str = "openid offline_access";
const JAAS: &str = "sasl.jaas.config";
const ISSUER: &str = "drave.login.issuer";
/// Settings that choose how a client gets tokens, with the values that Drave implements. For classes, the name
/// without its package.
const METHODS: &[(&str, &[&str])] = &[
    ("sasl.login.callback.handler.class", &["OAuthBearerLoginCallbackHandler"]),
    (
        "sasl.oauthbearer.jwt.retriever.class",
        &["DefaultJwtRetriever", "ClientCredentialsJwtRetriever", "FileJwtRetriever"],
    ),
    ("sasl.oauthbearer.method", &["oidc", "OIDC"]),
    ("sasl.oauthbearer.grant.type", &["client_credentials"]),
    ("sasl.oauthbearer.metadata.authentication.type", &["none"]),
    ("sasl.oauthbearer.assertion.file", &[]),
    ("sasl.oauthbearer.assertion.private.key.file", &[]),
];

/// The OAUTHBEARER login of a client.
#[derive(Clone, Debug, PartialEq)]
pub struct TokenLogin {
    pub source: TokenSource,
    /// SASL extensions (KIP-342), such as the `logicalCluster` of Confluent Cloud.
    pub extensions: BTreeMap<String, String>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum TokenSource {
    /// Another program keeps a valid token in it.
    File(PathBuf),
    ClientCredentials {
        endpoint: String,
        client: OAuthClient,
    },
    /// `drave login` has signed a person in.
    Person(PersonLogin),
}

#[derive(Clone, Debug, PartialEq)]
pub struct PersonLogin {
    pub issuer: String,
    pub client: OAuthClient,
    /// `None` outside a context.
    pub store: Option<TokenFileLocation>,
}

/// The place of a person's tokens.
#[derive(Clone, Debug, PartialEq)]
pub struct TokenFileLocation {
    pub path: PathBuf,
    pub context: String,
    /// The context's protocol and servers. Tokens that were stored for others are not used.
    pub cluster: String,
}

/// An application that is registered with an identity provider.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct OAuthClient {
    pub id: String,
    /// `None` for a public client.
    pub secret: Option<Secret>,
    /// Kafka's clients send the id and the secret without the URL encoding of RFC 6749, 2.3.1.
    pub sends_raw_secret: bool,
    pub scope: Option<String>,
    /// The parameter by which Auth0 chooses the audience of a token.
    pub audience: Option<String>,
    /// `None` for the authorities of the system.
    pub trust_store: Option<StoreSettings>,
}

/// Client properties, with the options of their login module.
struct TokenProperties<'a> {
    properties: &'a Overrides,
    options: BTreeMap<String, String>,
}

impl TokenLogin {
    pub const ENDPOINT: &str = "sasl.oauthbearer.token.endpoint.url";
    /// The keys of librdkafka for the authorities that certify the provider: as PEM text, and as a file.
    pub const TRUSTED: &str = "https.ca.pem";
    pub const TRUSTED_FILE: &str = "https.ca.location";

    /// From the keys of Kafka's Java client or of librdkafka. The error is a message.
    pub(crate) fn read(properties: &Overrides) -> Result<TokenLogin, String> {
        let given = TokenProperties::new(properties)?;
        given.check_method()?;
        let source = match (given.text(Self::ENDPOINT), given.text(ISSUER)) {
            (Some(url), None) => given.source_at(url)?,
            (None, Some(issuer)) => TokenSource::Person(given.person(issuer)?),
            _ => {
                return Err(format!(
                    "OAUTHBEARER requires one of two settings: {} for client credentials or a token file, or \
                     {ISSUER} for drave login",
                    Self::ENDPOINT
                ));
            }
        };
        Ok(TokenLogin { source, extensions: given.extensions()? })
    }

    /// `None` for a token file.
    pub fn client(&self) -> Option<&OAuthClient> {
        match &self.source {
            TokenSource::File(_) => None,
            TokenSource::ClientCredentials { client, .. }
            | TokenSource::Person(PersonLogin { client, .. }) => Some(client),
        }
    }
}

impl<'a> TokenProperties<'a> {
    fn new(properties: &'a Overrides) -> Result<TokenProperties<'a>, String> {
        let text = properties.get(JAAS).map_or("", String::as_str);
        let module = parse_modules(text).map_err(|error| format!("{JAAS}: {error}"))?.into_iter().next();
        let class = Mechanism::OauthBearer.login_module();
        if module.as_ref().is_some_and(|module| module.class != class) {
            return Err(format!("{JAAS}: the login module must be {class}"));
        }
        Ok(TokenProperties { properties, options: module.map(|module| module.options).unwrap_or_default() })
    }

    fn text(&self, key: &str) -> Option<&str> {
        self.properties.get(key).map(|value| value.trim()).filter(|value| !value.is_empty())
    }

    fn option(&self, name: &str) -> Option<&str> {
        self.options.get(name).map(String::as_str)
    }

    fn check_method(&self) -> Result<(), String> {
        for (key, supported) in METHODS {
            let name = self.text(key).and_then(|value| value.rsplit('.').next());
            if name.is_some_and(|name| !supported.contains(&name)) {
                return Err(format!(
                    "{key}: this way of getting tokens is not supported: use client credentials, or have another \
                     program write the token to a file, and set {}=file:///path",
                    TokenLogin::ENDPOINT
                ));
            }
        }
        Ok(())
    }

    fn source_at(&self, url: &str) -> Result<TokenSource, String> {
        let named = |why| format!("{}: {why}", TokenLogin::ENDPOINT);
        if let Some(path) = file_path(url) {
            return path.map(TokenSource::File).map_err(named);
        }
        check_provider_url(url).map_err(|why| named(format!("{why}; a token file is file:///path")))?;
        let credential = |name: &str, option: &str| {
            let java = format!("sasl.oauthbearer.client.credentials.client.{name}");
            let value = self.text(&java).or(self.text(&format!("sasl.oauthbearer.client.{name}")));
            value.or(self.option(option)).ok_or(format!("{java} is required for a token endpoint"))
        };
        let client = OAuthClient {
            id: credential("id", "clientId")?.into(),
            secret: Some(Secret::new(credential("secret", "clientSecret")?)),
            sends_raw_secret: self
                .text("sasl.oauthbearer.header.urlencode")
                .is_none_or(|it| !it.eq_ignore_ascii_case("true")),
            scope: self.text("sasl.oauthbearer.scope").or(self.option("scope")).map(Into::into),
            audience: None,
            trust_store: self.trust_store(),
        };
        Ok(TokenSource::ClientCredentials { endpoint: url.into(), client })
    }

    fn person(&self, issuer: &str) -> Result<PersonLogin, String> {
        check_provider_url(issuer).map_err(|why| format!("{ISSUER}: {why}"))?;
        let client = OAuthClient {
            id: self
                .text("drave.login.client.id")
                .ok_or("drave.login.client.id is required for drave login")?
                .into(),
            secret: self.text("drave.login.client.secret").map(Secret::new),
            sends_raw_secret: false,
            scope: Some(self.text("drave.login.scope").unwrap_or(PERSON_SCOPE).into()),
            audience: self.text("drave.login.audience").map(Into::into),
            trust_store: self.trust_store(),
        };
        Ok(PersonLogin { issuer: issuer.into(), client, store: None })
    }

    fn trust_store(&self) -> Option<StoreSettings> {
        let file = self.text(TokenLogin::TRUSTED_FILE).filter(|path| *path != "probe");
        let source = match self.text(TokenLogin::TRUSTED) {
            Some(certificates) => StoreSource::Text { key: None, certificates: certificates.into() },
            None => StoreSource::File(file.or(self.option("ssl.truststore.location"))?.into()),
        };
        let password = self.option("ssl.truststore.password").map(Secret::new);
        Some(StoreSettings { source, password, key_password: None })
    }

    /// Their syntax is that of RFC 7628, 3.1.
    fn extensions(&self) -> Result<BTreeMap<String, String>, String> {
        let of_java =
            self.options.iter().filter_map(|(key, value)| Some((key.strip_prefix("extension_")?, &**value)));
        let listed = self.text("sasl.oauthbearer.extensions").into_iter().flat_map(|list| list.split(','));
        let listed = listed.map(|pair| pair.trim().split_once('=').unwrap_or((pair, "")));
        let checked = of_java.chain(listed).map(|(name, value)| {
            let is_name =
                !["", "auth"].contains(&name) && name.bytes().all(|byte| byte.is_ascii_alphabetic());
            if !is_name || value.is_empty() || value.contains(char::is_control) {
                return Err(format!(
                    "the SASL extension {name:?} needs a name of letters, and a printable value"
                ));
            }
            Ok((name.to_owned(), value.to_owned()))
        });
        checked.collect()
    }
}

/// Secrets and tokens leave this machine only with TLS. The error is a message.
pub fn check_provider_url(url: &str) -> Result<(), String> {
    let uri: Uri = url.parse().map_err(|error| format!("malformed URL: {error}"))?;
    match (uri.scheme_str(), uri.host()) {
        (Some("https"), Some(_)) => Ok(()),
        (Some("http"), Some(host)) if is_loopback(host.trim_matches(['[', ']'])) => Ok(()),
        _ => Err(format!(
            "{}: expected an https URL, because secrets and tokens travel there",
            without_secrets(&uri)
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MODULE: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required";

    fn read(lines: &str) -> Result<TokenLogin, String> {
        let lines = lines.replace("URL", TokenLogin::ENDPOINT).replace("MODULE", MODULE);
        let pairs = lines.lines().filter_map(|line| line.trim().split_once('='));
        TokenLogin::read(&pairs.map(|(key, value)| (key.into(), value.into())).collect())
    }

    #[test]
    fn the_keys_of_java_and_of_librdkafka_mean_the_same() {
        let [options, java, librdkafka] = [
            r#"sasl.jaas.config=MODULE clientId=shop clientSecret="s+1" scope=kafka extension_pool=p ssl.truststore.location="/ca";
               sasl.login.callback.handler.class=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler"#,
            r#"sasl.jaas.config=MODULE extension_pool=p ssl.truststore.location="/ca";
               sasl.oauthbearer.client.credentials.client.id=shop
               sasl.oauthbearer.client.credentials.client.secret=s+1
               sasl.oauthbearer.scope=kafka"#,
            "sasl.oauthbearer.method=oidc
             sasl.oauthbearer.client.id=shop
             sasl.oauthbearer.client.secret=s+1
             sasl.oauthbearer.scope=kafka
             sasl.oauthbearer.extensions=pool=p
             https.ca.location=/ca",
        ]
        .map(|lines| read(&format!("URL=https://login/token\n{lines}")).unwrap());
        assert_eq!((&options, &java), (&librdkafka, &librdkafka));
        assert_eq!((&*java.client().unwrap().id, &*java.extensions["pool"]), ("shop", "p"));
        assert_eq!(read("URL=file:/run/token").unwrap().source, TokenSource::File("/run/token".into()));
    }

    #[test]
    fn a_login_that_cannot_work_names_the_key_to_change() {
        for (lines, expected) in [
            ("", "one of two settings"),
            ("URL=file:/token\ndrave.login.issuer=https://login", "one of two settings"),
            ("URL=file:token", "absolute path"),
            ("URL=http://login/token", "expected an https URL"),
            ("URL=http://127.0.0.1.example.com/token", "expected an https URL"),
            ("URL=http://[::1]:80/token", "client.credentials.client.id is required"),
            (
                "URL=https://login\nsasl.oauthbearer.client.id=shop",
                "client.credentials.client.secret is required",
            ),
            (
                "URL=https://login\nsasl.login.callback.handler.class=io.example.Handler",
                "handler.class: this way",
            ),
            ("URL=https://login\nsasl.oauthbearer.assertion.file=/jwt", "assertion.file: this way"),
            ("URL=file:/token\nsasl.oauthbearer.extensions=auth=x", "SASL extension"),
            ("drave.login.issuer=https://login", "drave.login.client.id is required"),
        ] {
            assert!(read(lines).unwrap_err().contains(expected), "{lines}");
        }
    }
}
