//! The items of earlier releases that the product no longer uses. Each one forwards to its successor.

use crate::read::ConfigReader;
use crate::{BrokerConfig, Key, Layers, Overrides, Scope};
use std::time::Duration;

/// A time that brokers have no limits for. `None` for -1.
#[deprecated = "use the constant in `GroupSetting`"]
pub fn group_duration(group: Option<&Overrides>, name: &str) -> Option<Duration> {
    let name = crate::keys::find(Scope::Group, name)?.name;
    let (layers, none) = (&Layers::default(), &Overrides::new());
    let read = ConfigReader { layers, own: Some((Scope::Group, group.unwrap_or(none))) };
    read.optional_long(name)?.try_into().ok().map(Duration::from_millis)
}

impl BrokerConfig {
    #[deprecated = "no feature has unstable levels"]
    pub fn unstable_features(&self) -> bool {
        ConfigReader::of(&self.layers).flag("unstable.feature.versions.enable")
    }
}

impl Key {
    #[deprecated = "use `has_effect`"]
    pub fn acted_on(&self) -> bool {
        self.has_effect()
    }
}
