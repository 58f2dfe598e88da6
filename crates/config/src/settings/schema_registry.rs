//! Settings of the built-in schema registry, and for reading from another one.

use super::{SettingType, monitoring::HttpListeners, settings};
use crate::key::{Key, list, password, text};
use crate::read::ConfigReader;
use crate::security::{StoreSettings, StoreSource};
use crate::{BrokerConfig, HostEnvironment, HttpAddress, InvalidSetting, Layers, Overrides, Secret};

const BEARER_TOKEN: &str = "drave.schema.registry.bearer.auth.token";

settings! {
    /// The built-in schema registry, and the one that the console uses instead.
    pub struct SchemaRegistrySettings {
        /// The HTTP listeners of the built-in schema registry, as host:port, usually on port 8081. An empty host means
        /// all interfaces; an empty list disables the registry.
        listeners: HttpListeners = list("drave.schema.registry.listeners").default(""),
        /// The http or https URL of an external schema registry with which the console decodes records.
        url: Option<RegistryAddress> = text("drave.schema.registry.url"),
        /// The basic authentication credentials for the schema registry, as user:password.
        user_info: Option<BasicUserInfo> = password("drave.schema.registry.basic.auth.user.info"),
        /// The bearer token for the schema registry, instead of basic authentication.
        bearer_token: Option<Secret> = password(BEARER_TOKEN),
        /// The PEM or PKCS#12 trust store for the schema registry. Defaults to the system trust store.
        trust_store_location: Option<String> = text("drave.schema.registry.ssl.truststore.location"),
        /// The password of the trust store for the schema registry.
        trust_store_password: Option<Secret> = password("drave.schema.registry.ssl.truststore.password"),
    }
}

impl SchemaRegistrySettings {
    pub fn is_built_in(&self) -> bool {
        !self.listeners.0.is_empty()
    }

    /// From `client.properties`, with the keys of Confluent's clients.
    pub fn of_client(properties: &Overrides) -> Result<SchemaRegistrySettings, String> {
        let own = |(key, value): (&String, &String)| {
            let is_login = ["basic.auth.user.info", "bearer.auth.token"].contains(&&**key);
            let key = key.strip_prefix("schema.registry.").or(is_login.then_some(key))?;
            // Clients accept a list of URLs.
            let value = if key == "url" { value.split(',').next()? } else { value };
            Some((format!("drave.schema.registry.{key}"), value.to_owned()))
        };
        let layers = Layers { fixed: properties.iter().filter_map(own).collect(), ..Layers::default() };
        let config = BrokerConfig::new(layers, HostEnvironment::default());
        Ok(config
            .map_err(|error| error.to_string().replace("drave.schema.", "schema."))?
            .monitoring
            .schema_registry)
    }

    pub fn trust_store(&self) -> Option<StoreSettings> {
        let source = StoreSource::File(self.trust_store_location.as_ref()?.into());
        Some(StoreSettings { source, password: self.trust_store_password.clone(), key_password: None })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegistryAddress(pub HttpAddress);

impl SettingType for Option<RegistryAddress> {
    fn read(read: &ConfigReader<'_>, name: &'static str) -> Result<Option<RegistryAddress>, InvalidSetting> {
        Ok(HttpAddress::read(read, name, "/")?.map(RegistryAddress))
    }
}

/// `user:password`
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BasicUserInfo(pub Secret);

impl SettingType for Option<BasicUserInfo> {
    fn read(read: &ConfigReader<'_>, name: &'static str) -> Result<Option<BasicUserInfo>, InvalidSetting> {
        let refused = |why: String| Err(InvalidSetting::Security { name: name.into(), why });
        match read.optional_text(name) {
            Some(text) if !text.contains(':') => refused("expected user:password".into()),
            Some(_) if read.optional_text(BEARER_TOKEN).is_some() => {
                refused(format!("{BEARER_TOKEN} is also set; remove one of the two settings"))
            }
            text => Ok(text.map(|text| BasicUserInfo(Secret::new(&text)))),
        }
    }
}

impl SettingType for Option<Secret> {
    fn read(read: &ConfigReader<'_>, name: &'static str) -> Result<Option<Secret>, InvalidSetting> {
        Ok(read.optional_text(name).map(|text| Secret::new(&text)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_credentials_are_refused_without_being_quoted() {
        for pairs in [
            &[("schema.registry.url", "https://al:secret@localhost")][..],
            &[("basic.auth.user.info", "secret")],
            &[("basic.auth.user.info", "al:secret"), ("bearer.auth.token", "secret")],
        ] {
            let properties = pairs.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect();
            let refusal = SchemaRegistrySettings::of_client(&properties).unwrap_err();
            assert!(refusal.contains(pairs[0].0) && !refusal.contains("secret"), "{refusal}");
        }
    }
}
