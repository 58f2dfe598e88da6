//! The configuration and the mode, of the registry and of each subject.

use super::RegistryCode::{
    self, BadRequest, InvalidCompatibility, InvalidMode, NoConfig, NoMode, NotPermitted,
};
use super::contracts::{check_metadata, check_rule_set};
use super::read::unknown_subject;
use super::records::{CONFIG, MODE, RecordKey};
use super::routes::{RegistryCall, checked_subject, reply};
use super::state::SubjectSettings;
use super::{RegistryResult, SubjectPermission};
use serde_json::{Value, json};

pub(super) const IMPORT: &str = "IMPORT";
/// As the global mode, it also applies to subjects with a mode of their own.
const OVERRIDE: &str = "READONLY_OVERRIDE";
/// The first of each list is the default.
const MODES: &[&str] = &["READWRITE", "READONLY", OVERRIDE, IMPORT];
const LEVELS: &[&str] =
    &["BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE", "NONE"];
const POLICIES: &[&str] = &["STRICT", "LENIENT"];
/// PUT calls it `compatibility`.
const LEVEL: &str = "compatibilityLevel";

impl<'a> RegistryCall<'a> {
    pub fn setting(&self, subject: &str, name: &str) -> &'a Value {
        let of = |subject| self.state.settings(CONFIG, subject)?.get(name);
        of(Some(subject)).or_else(|| of(None)).unwrap_or(&Value::Null)
    }

    pub fn level(&self, subject: &str) -> &'a str {
        self.setting(subject, LEVEL).as_str().unwrap_or(LEVELS[0])
    }

    pub fn mode(&self, subject: Option<&str>) -> &'a str {
        let of = |subject| self.state.settings(MODE, subject)?.get("mode")?.as_str();
        of(None).filter(|mode| *mode == OVERRIDE).or(of(subject)).or(of(None)).unwrap_or(MODES[0])
    }

    pub fn check_writable(&self, subject: Option<&str>) -> RegistryResult<()> {
        if self.mode(subject).starts_with("READONLY") {
            let owner = subject.map_or("The registry".into(), |subject| format!("Subject '{subject}'"));
            return Err(
                NotPermitted.because(format!("{owner} is in read-only mode: set the mode to READWRITE"))
            );
        }
        Ok(())
    }

    /// The subject, if it has no record of this type.
    fn unset<'s>(&self, keytype: &str, subject: Option<&'s str>) -> Option<&'s str> {
        subject.filter(|_| self.state.settings(keytype, subject).is_none())
    }

    pub(crate) fn show_config(&self, subject: Option<&str>) -> RegistryResult<String> {
        let inherits = subject.is_none() || self.flag("defaultToGlobal");
        if let Some(subject) = self.unset(CONFIG, subject).filter(|_| !inherits) {
            return Err(
                NoConfig.because(format!("Subject '{subject}' has no compatibility level of its own"))
            );
        }
        let mut config = SubjectSettings::from_iter(inherits.then(|| (LEVEL.into(), LEVELS[0].into())));
        let owners = inherits.then_some(None).into_iter().chain([subject]);
        config.extend(owners.filter_map(|owner| self.state.settings(CONFIG, owner).cloned()).flatten());
        reply(config)
    }

    pub fn set_config(&mut self, subject: Option<&str>) -> RegistryResult<String> {
        let mut config = self.state.settings(CONFIG, subject).cloned().unwrap_or_default();
        let (mut accepted, mut unknown) = (SubjectSettings::new(), None);
        // Some clients send null for each setting that they leave alone.
        let (nulls, values): (Vec<_>, Vec<_>) =
            self.body::<SubjectSettings>()?.into_iter().partition(|(_, value)| value.is_null());
        for (name, value) in values {
            if let Some(value) = checked_setting(&name, value)? {
                config.insert(stored_name(&name).into(), value.clone());
                accepted.insert(name, value);
            } else {
                unknown = Some(name);
            }
        }
        if accepted.is_empty() {
            if let Some(name) = unknown {
                return Err(InvalidCompatibility.because(format!(
                    "Unknown setting '{name:.100}': nothing was changed. The level is set with 'compatibility'"
                )));
            }
            if let Some((name, _)) = nulls.iter().find(|(name, _)| config.contains_key(stored_name(name))) {
                return Err(InvalidCompatibility.because(format!(
                    "A null does not reset '{name}': DELETE the configuration, and set the other settings again"
                )));
            }
            return reply(json!({"compatibility": self.level(subject.unwrap_or_default())}));
        }
        self.check_writable(subject)?;
        // Readers would resolve references to those versions in the other subject.
        if let Some(subject) = subject.filter(|name| self.state.subjects.contains_key(*name))
            && accepted.get("alias").is_some_and(|alias| alias != "")
        {
            return Err(NotPermitted.because(format!("An alias would hide the versions of '{subject}': register the other subject's schemas in it instead")));
        }
        self.store(CONFIG, subject, config);
        reply(accepted)
    }

    pub fn delete_config(&mut self, subject: Option<&str>) -> RegistryResult<String> {
        self.unset(CONFIG, subject).map_or(Ok(()), |subject| Err(unknown_subject(subject)))?;
        self.check_writable(subject)?;
        self.reset(CONFIG, subject);
        self.show_config(subject)
    }

    pub(crate) fn show_mode(&self, subject: Option<&str>) -> RegistryResult<String> {
        match self.unset(MODE, subject).filter(|_| !self.flag("defaultToGlobal")) {
            Some(subject) => Err(NoMode.because(format!("Subject '{subject}' has no mode of its own"))),
            None => reply(json!({"mode": self.mode(subject)})),
        }
    }

    pub fn set_mode(&mut self, subject: Option<&str>) -> RegistryResult<String> {
        let mode = one_of(MODES, &self.body::<Value>()?["mode"], InvalidMode)?;
        if mode == IMPORT {
            // All subjects share the ids.
            self.authorize(SubjectPermission::AlterConfigs, None)?;
            let mut affected =
                self.state.subjects.keys().filter(|name| subject.is_none_or(|own| own == &***name));
            if self.mode(subject) != IMPORT
                && !self.flag("force")
                && affected.any(|it| self.state.live_versions(it).next().is_some())
            {
                return Err(
                    NotPermitted.because("Schemas already exist: to import beside them, add force=true")
                );
            }
        }
        self.store(MODE, subject, SubjectSettings::from_iter([("mode".into(), mode.clone())]));
        reply(json!({"mode": mode}))
    }

    pub(crate) fn delete_mode(&mut self, subject: Option<&str>) -> RegistryResult<String> {
        self.unset(MODE, subject).map_or(Ok(()), |subject| Err(unknown_subject(subject)))?;
        self.reset(MODE, subject);
        self.show_mode(subject)
    }

    fn store(&mut self, keytype: &str, subject: Option<&str>, mut values: SubjectSettings) {
        values.extend(subject.map(|subject| ("subject".into(), subject.into())));
        self.records.push(RecordKey::new(keytype, subject).with(&values));
    }

    pub fn reset(&mut self, keytype: &str, subject: Option<&str>) {
        if self.state.settings(keytype, subject).is_some() {
            self.records.extend(self.state.tombstones(&RecordKey::new(keytype, subject)));
        }
    }
}

fn stored_name(name: &str) -> &str {
    if name == "compatibility" { LEVEL } else { name }
}

/// `None` for an unknown setting, which a newer client may send.
fn checked_setting(name: &str, value: Value) -> RegistryResult<Option<Value>> {
    let is_valid = match name {
        "compatibility" | LEVEL => return one_of(LEVELS, &value, InvalidCompatibility).map(Some),
        "compatibilityPolicy" => return one_of(POLICIES, &value, InvalidCompatibility).map(Some),
        "alias" => value.as_str().is_some_and(|alias| alias.is_empty() || checked_subject(alias).is_ok()),
        "compatibilityGroup" => value.is_string(),
        "normalize" | "validateFields" => value.is_boolean(),
        "defaultMetadata" | "overrideMetadata" => return check_metadata(&value).map(|()| Some(value)),
        "defaultRuleSet" | "overrideRuleSet" => return check_rule_set(&value).map(|()| Some(value)),
        _ => return Ok(None),
    };
    if is_valid { Ok(Some(value)) } else { Err(BadRequest.because(format!("Invalid value for {name}"))) }
}

fn one_of(names: &[&str], value: &Value, code: RegistryCode) -> RegistryResult<Value> {
    let found = names.iter().find(|name| value.as_str().is_some_and(|text| text.eq_ignore_ascii_case(name)));
    found
        .map(|name| json!(name))
        .ok_or_else(|| code.because(format!("Invalid value {value}: expected one of {}", names.join(", "))))
}
