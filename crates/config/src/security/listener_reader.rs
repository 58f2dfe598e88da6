//! The settings of one listener.

use super::jaas::{JaasFile, LoginModule, parse_modules};
use super::{Secret, refused};
use crate::check::{InvalidSetting, check, split_list};
use crate::key::Scope;
use crate::keys;
use crate::layers::Layers;

pub(super) struct ListenerReader<'a> {
    layers: &'a Layers,
    file: &'a JaasFile,
    /// In lower case.
    listener: String,
}

impl<'a> ListenerReader<'a> {
    pub fn new(layers: &'a Layers, file: &'a JaasFile, listener: &str) -> ListenerReader<'a> {
        ListenerReader { layers, file, listener: listener.to_lowercase() }
    }

    /// The full name of a key that belongs only to this listener.
    pub(crate) fn own_name(&self, key: &str) -> String {
        format!("listener.name.{}.{key}", self.listener)
    }

    /// The value of the key with the listener's prefix.
    pub fn own(&self, key: &str) -> Option<&'a str> {
        self.stored(&self.own_name(key))
    }

    fn stored(&self, name: &str) -> Option<&'a str> {
        let layers = self.layers.weakest_first();
        layers.into_iter().rev().find_map(|(layer, _)| layer.get(name)).map(|value| value.trim())
    }

    /// The value that applies to this listener, and the name of its key.
    fn setting(&self, key: &'static str) -> (String, Option<String>) {
        match self.own(key) {
            Some(value) => (self.own_name(key), Some(value.to_owned())),
            None => (key.to_owned(), self.layers.own_value(key).map(|value| value.to_string())),
        }
    }

    /// `None` if unset or empty.
    pub fn text(&self, key: &'static str) -> Option<String> {
        self.setting(key).1.filter(|value| !value.is_empty())
    }

    pub fn secret(&self, key: &'static str) -> Option<Secret> {
        self.text(key).map(|text| Secret::new(&text))
    }

    pub fn list(&self, key: &'static str) -> Vec<String> {
        self.text(key).map_or(vec![], |text| split_list(&text))
    }

    /// The value that applies to a mechanism of this listener, and the name of its key. `None` if unset or empty.
    pub(crate) fn text_for(&self, mechanism: &str, key: &'static str) -> (String, Option<String>) {
        let qualified = format!("{mechanism}.{key}");
        let (name, value) = match self.own(&qualified) {
            Some(value) => (self.own_name(&qualified), Some(value.to_owned())),
            None => self.setting(key),
        };
        (name, value.filter(|value| !value.is_empty()))
    }

    /// The number that applies to a mechanism of this listener.
    pub(crate) fn number_for(&self, mechanism: &str, key: &'static str) -> Result<i64, InvalidSetting> {
        let (name, value) = self.text_for(mechanism, key);
        let value = value.unwrap_or_default();
        value.parse().map_err(|_| refused(name, "expected an integer"))
    }

    /// Refuses the first of these keys that is set: it would have no effect.
    pub fn refuse(&self, unsupported: &[&'static str]) -> Result<(), InvalidSetting> {
        match unsupported.iter().find(|key| self.is_changed(key)) {
            Some(key) => Err(refused(
                self.setting(key).0,
                "not supported on a listener with TLS or SASL: remove the setting or the listener",
            )),
            None => Ok(()),
        }
    }

    /// Whether the key has a value other than its default.
    fn is_changed(&self, key: &'static str) -> bool {
        let default = keys::find(Scope::Broker, key).and_then(|known| check(known, known.default?).ok());
        let (_, value) = self.setting(key);
        value.is_some_and(|value| !value.is_empty() && Some(value) != default.map(|value| value.to_string()))
    }

    /// The login modules for a mechanism, from the listener's key or else from the JAAS file.
    pub(crate) fn login_module(
        &self,
        mechanism: &str,
        class: &str,
    ) -> Result<Option<LoginModule>, InvalidSetting> {
        let key = format!("{}.sasl.jaas.config", mechanism.to_lowercase());
        let Some(text) = self.own(&key) else { return Ok(self.file.module(&self.listener, class)) };
        let name = self.own_name(&key);
        let modules = parse_modules(text).map_err(|error| refused(&name, error.to_string()))?;
        match <[LoginModule; 1]>::try_from(modules) {
            Ok([module]) if module.class == class => Ok(Some(module)),
            // The text may come from a provider's secret.
            Ok([_]) => Err(refused(name, format!("the login module must be {class}"))),
            Err(modules) => Err(refused(name, format!("expected 1 login module, found {}", modules.len()))),
        }
    }
}
