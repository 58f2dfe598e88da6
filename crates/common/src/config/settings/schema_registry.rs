//! Settings for reading schemas from a schema registry.

use super::{SettingType, settings};
use crate::config::key::{Key, password, text};
use crate::config::read::ConfigReader;
use crate::config::security::{StoreSettings, StoreSource};
use crate::config::{HttpAddress, InvalidSetting, Secret};

const BEARER_TOKEN: &str = "drave.schema.registry.bearer.auth.token";

settings! {
    /// The schema registry of the console.
    pub struct SchemaRegistrySettings {
        /// The http or https URL of the schema registry that the console uses to show Avro records as JSON.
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
