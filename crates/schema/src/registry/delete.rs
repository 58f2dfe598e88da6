//! A soft delete hides versions, whose ids still resolve. A permanent delete can follow it.

use super::RegistryCode::{
    NotPermitted, Referenced, SubjectNotSoftDeleted, SubjectSoftDeleted, VersionNotSoftDeleted,
    VersionSoftDeleted,
};
use super::RegistryResult;
use super::SubjectPermission::AlterConfigs;
use super::access::topic_of;
use super::read::unknown_subject;
use super::records::{CONFIG, DELETE_SUBJECT, MODE, RecordKey, retirement, version_record};
use super::routes::{RegistryCall, reply};
use super::state::StoredVersion;
use serde_json::json;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;

impl RegistryCall<'_> {
    pub(crate) fn delete_subject(&mut self, subject: &str) -> RegistryResult<String> {
        let state = self.state;
        let last = state.versions(subject).next_back().ok_or_else(|| unknown_subject(subject))?.number;
        self.check_unprotected(subject)?;
        let is_permanent = self.flag("permanent");
        match (is_permanent, state.live_versions(subject).next()) {
            (true, Some(_)) => {
                return Err(SubjectNotSoftDeleted
                    .because(format!("Soft-delete subject '{subject}' before deleting it permanently")));
            }
            (false, None) => {
                return Err(
                    SubjectSoftDeleted.because(format!("Subject '{subject}' is already soft-deleted"))
                );
            }
            _ => self.check_deletable(subject, i32::MIN..=last)?,
        }
        let versions = Vec::from_iter(state.versions(subject).filter(|it| is_permanent || !it.is_deleted));
        if is_permanent {
            self.purge(subject, &versions);
        } else {
            self.records.push(
                RecordKey::new(DELETE_SUBJECT, Some(subject))
                    .with(&json!({"subject": subject, "version": last})),
            );
        }
        reply(Vec::from_iter(versions.iter().map(|version| version.number)))
    }

    pub fn delete_version(&mut self, subject: &str, wanted: &str) -> RegistryResult<String> {
        let (state, version) = (self.state, self.find_version(subject, wanted, |_| true)?);
        let number = version.number;
        // A soft-deleted version still decodes records, and a subject may need the deletion in order to evolve.
        if self.flag("permanent") {
            self.check_unprotected(subject)?;
        }
        match (self.flag("permanent"), version.is_deleted) {
            (true, false) => {
                return Err(VersionNotSoftDeleted
                    .because(format!("Soft-delete version {number} before deleting it permanently")));
            }
            (false, true) => {
                return Err(VersionSoftDeleted.because(format!("Version {number} is already soft-deleted")));
            }
            _ => self.check_deletable(subject, number..=number)?,
        }
        if version.is_deleted {
            self.purge(subject, &[version]);
        } else {
            let deleted = StoredVersion { is_deleted: true, ..version };
            let schema = &state.schemas[&version.id];
            self.records.push(version_record(subject, deleted, schema.guid, schema.source.clone()));
        }
        reply(number)
    }

    /// The records of a topic use its own subjects, and those for which they are aliases.
    fn check_unprotected(&self, subject: &str) -> RegistryResult<()> {
        let aliases = self.state.configured_subjects().filter(|name| self.state.unaliased(name) == subject);
        for name in aliases.chain([subject]) {
            // `TopicRecordNameStrategy` appends the name of a type, which has no hyphen.
            let before_type = name.rsplit_once('-').map_or(name, |(topic, _)| topic);
            for topic in [topic_of(name), before_type] {
                if (self.context.is_protected)(topic) {
                    return Err(NotPermitted.because(format!(
                        "Topic '{topic}' is protected, and its records may use subject '{subject}': set \
                         drave.deletion.protection=false on the topic first"
                    )));
                }
            }
        }
        Ok(())
    }

    /// A soft-deleted schema still decodes records, so its references must not be deleted permanently.
    fn check_deletable(&self, subject: &str, numbers: RangeInclusive<i32>) -> RegistryResult<()> {
        self.check_writable(Some(subject))?;
        let mut others = self
            .state
            .referrers(subject, numbers.clone())
            .filter(|(name, it)| *name != subject || !numbers.contains(&it.number));
        let Some((name, StoredVersion { id, number, .. })) =
            others.find(|it| !it.1.is_deleted || self.flag("permanent"))
        else {
            return Ok(());
        };
        let referrer = if self.may_read(name) {
            format!("version {number} of '{name}'")
        } else {
            format!("schema {id}")
        };
        Err(Referenced.because(format!("Subject '{subject}' is referenced by {referrer}: delete that first")))
    }

    fn purge(&mut self, subject: &str, versions: &[StoredVersion]) {
        let numbers = BTreeSet::from_iter(versions.iter().map(|version| version.number));
        for id in BTreeSet::from_iter(versions.iter().map(|version| version.id)) {
            let schema = &self.state.schemas[&id];
            if schema.uses.iter().all(|(name, number)| &**name == subject && numbers.contains(number)) {
                self.records.push(retirement(id, schema.guid, Some(self.state.context_of(&schema.source))));
            }
        }
        for number in numbers {
            self.records.extend(self.state.tombstones(&RecordKey::of_version(subject, number)));
        }
        if versions.len() == self.state.versions(subject).count() {
            self.reset(DELETE_SUBJECT, Some(subject));
            if self.authorize(AlterConfigs, Some(subject)).is_ok() {
                [CONFIG, MODE].into_iter().for_each(|keytype| self.reset(keytype, Some(subject)));
            }
        }
    }
}
