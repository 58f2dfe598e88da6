//! Registrations in import mode, which keep the id, the text and the GUID that another registry has accepted.

use super::RegistryCode::NotPermitted;
use super::RegistryResult;
use super::SubjectPermission::AlterConfigs;
use super::identity::{SubmittedSchema, is_descriptor};
use super::records::{HIGHEST_IMPORTED, ImportedId, MODE, NOOP, RecordKey, may_be_altered, served};
use super::routes::RegistryCall;
use super::state::StoredVersion;
use crate::parsed::TextForm;
use crate::{SchemaSource, SubjectVersion};
use uuid::Uuid;

impl RegistryCall<'_> {
    /// Returns the schema to store. Its text stays as it is, because the GUID depends on it.
    pub(crate) fn admit_import(
        &mut self,
        subject: &str,
        StoredVersion { number, id, .. }: StoredVersion,
        schema: SubmittedSchema,
    ) -> RegistryResult<(Uuid, SchemaSource)> {
        let state = self.state;
        // The highest id is shared by all subjects, and the global mode does not say whose import this is.
        if id > state.max_id && state.settings(MODE, Some(subject)).is_none() {
            self.authorize(AlterConfigs, None)?;
        }
        if let Some(other) = state.version(subject, number).filter(|version| version.id != id) {
            return Err(NotPermitted
                .because(format!("Version {number} of '{subject}' already exists, with id {}", other.id)));
        }
        let given = (schema.form == TextForm::Canonical && !is_descriptor(&schema.given.text))
            .then_some(schema.given);
        let mut forms = given.into_iter().chain([schema.source]);
        let found = match state.schemas.get(&id) {
            Some(known) => forms
                .any(|form| form == known.source || form == served(&known.source))
                .then(|| (known.guid, known.source.clone())),
            None => {
                let claimed = self.body::<SubjectVersion>()?.guid;
                let earlier = state.retired.get(&id).or(state.aborted.get(&id));
                // An export that was edited still has the GUID of the deleted schema.
                let fits = |(guid, form): &(Uuid, SchemaSource)| {
                    earlier.is_none_or(|it| it == guid && (*guid == form.guid() || may_be_altered(form)))
                };
                let found = forms.map(|form| (claimed.unwrap_or_else(|| form.guid()), form)).find(fits);
                found.iter().try_for_each(|(guid, source)| self.check_guid(*guid, source))?;
                found
            }
        };
        if !state.has_used(id) && Some(id) > state.highest_imported_id {
            self.records.push(RecordKey::new(NOOP, Some(HIGHEST_IMPORTED)).with(&ImportedId { id }));
        }
        found.ok_or_else(|| {
            NotPermitted.because(format!("Id {id} belongs to another schema, and ids are never reassigned"))
        })
    }

    /// A GUID differs from the hash of an exported schema if the source does not serve it as it was registered.
    fn check_guid(&self, guid: Uuid, source: &SchemaSource) -> RegistryResult<()> {
        if guid == source.guid() {
            return Ok(());
        }
        self.authorize(AlterConfigs, None)?;
        if self.state.ids_by_guid(guid).any(|id| served(&self.state.schemas[&id].source) != served(source)) {
            return Err(NotPermitted.because(format!("GUID {guid} belongs to another schema")));
        }
        Ok(())
    }
}
