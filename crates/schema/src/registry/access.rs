//! The permissions of a request's user.

use super::RegistryCode::Forbidden;
use super::RegistryResult;
use super::SubjectPermission::{self, AlterConfigs, Delete, Read, Write};
use super::routes::RegistryCall;
use super::settings::IMPORT;
use std::collections::BTreeMap;

impl RegistryCall<'_> {
    fn permits(&self, permission: SubjectPermission, topic: Option<&str>) -> bool {
        self.context.permits.is_none_or(|permits| permits(permission, topic))
    }

    /// Serializers look up schemas, so producers may read too.
    pub fn may_read(&self, subject: &str) -> bool {
        [Read, Write].into_iter().any(|permission| self.permits(permission, Some(topic_of(subject))))
    }

    /// An import repeats the deletions of its source, and deletes the placeholders with which it reserves ids.
    fn is_importing(&self, subject: &str) -> bool {
        self.mode(Some(subject)) == IMPORT
            && self.permits(AlterConfigs, None)
            && self.permits(Write, Some(topic_of(subject)))
    }

    pub fn authorize(&self, permission: SubjectPermission, subject: Option<&str>) -> RegistryResult<()> {
        let topic = subject.map(topic_of);
        if self.permits(permission, topic)
            || permission == Read && subject.is_some_and(|it| self.may_read(it))
            || permission == Delete && subject.is_some_and(|it| self.is_importing(it))
        {
            return Ok(());
        }
        let resource = topic.map_or("the cluster".into(), |topic| format!("topic {topic}"));
        Err(Forbidden.because(format!("This request requires the {permission:?} permission on {resource}")))
    }

    /// The permission to read a schema covers the versions that it references, directly or not.
    pub(crate) fn authorize_version(&self, subject: &str, number: i32) -> RegistryResult<()> {
        self.authorize(Read, Some(subject))
            .or_else(|denial| if self.has_readable_referrer(subject, number) { Ok(()) } else { Err(denial) })
    }

    fn has_readable_referrer(&self, subject: &str, number: i32) -> bool {
        let mut referrers = BTreeMap::<_, Vec<_>>::new();
        for schema in self.state.schemas.values() {
            for reference in &schema.source.references {
                referrers.entry((&*reference.subject, reference.version)).or_default().push(schema);
            }
        }
        let mut waiting = vec![(subject, number)];
        while let Some(version) = waiting.pop() {
            for (name, number) in referrers.remove(&version).into_iter().flatten().flat_map(|it| &it.uses) {
                if self.may_read(name) {
                    return true;
                }
                waiting.push((name, *number));
            }
        }
        false
    }
}

/// The topic whose ACLs apply.
pub fn topic_of(subject: &str) -> &str {
    subject.strip_suffix("-value").or(subject.strip_suffix("-key")).unwrap_or(subject)
}
