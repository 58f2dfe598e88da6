//! Finds the handler of a request, and checks the user's permission.

use super::RegistryCode::{BadRequest, InvalidSubject, NotPermitted, Timeout, UnknownPath, WrongMethod};
use super::SubjectPermission::{self, AlterConfigs, Delete, Read, Write};
use super::records::{is_in_context, retirement};
use super::{
    RegistryContext, RegistryRequest, RegistryResponse, RegistryResult, RegistryState, SchemaRecord,
};
use crate::SchemaType;
use percent_encoding::percent_decode_str;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use std::borrow::Cow;
use std::cell::Cell;

const MAX_SUBJECT_BYTES: usize = 1000;
/// Retirements that one write makes up for, the highest ids first.
const MAX_LATE_RETIREMENTS: usize = 100;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Pace {
    Any,
    Quick,
    /// A quick call has met slow work, so its outcome is void.
    Abandoned,
}

/// One request. Its handler returns the body of the response.
pub(super) struct RegistryCall<'a> {
    pub state: &'a RegistryState,
    pub context: &'a RegistryContext<'a>,
    pub request: &'a RegistryRequest,
    pub records: Vec<SchemaRecord>,
    pub parsed_bytes: Cell<usize>,
    pace: Cell<Pace>,
    query: Vec<(Cow<'a, str>, Cow<'a, str>)>,
}

impl RegistryState {
    pub fn respond(
        &self,
        request: &RegistryRequest,
        context: &RegistryContext<'_>,
    ) -> (RegistryResponse, Vec<SchemaRecord>) {
        self.respond_at(Pace::Any, request, context).0
    }

    /// `None` if the request needs a compatibility check, or much parsing.
    pub fn respond_quickly(
        &self,
        request: &RegistryRequest,
        context: &RegistryContext<'_>,
    ) -> Option<(RegistryResponse, Vec<SchemaRecord>)> {
        let (outcome, pace) = self.respond_at(Pace::Quick, request, context);
        (pace != Pace::Abandoned).then_some(outcome)
    }

    fn respond_at(
        &self,
        pace: Pace,
        request: &RegistryRequest,
        context: &RegistryContext<'_>,
    ) -> ((RegistryResponse, Vec<SchemaRecord>), Pace) {
        let (path, query) = request.target.split_once('?').unwrap_or((&request.target, ""));
        let query = url::form_urlencoded::parse(query.as_bytes()).collect();
        let segments = Vec::from_iter(
            path.trim_matches('/').split('/').map(|it| percent_decode_str(it).decode_utf8_lossy()),
        );
        let mut call = RegistryCall {
            state: self,
            context,
            request,
            records: vec![],
            parsed_bytes: Cell::new(0),
            pace: Cell::new(pace),
            query,
        };
        let outcome = match call.route(&Vec::from_iter(segments.iter().map(|segment| &**segment))) {
            Ok(body) => {
                let late = self.unrecorded.iter().rev().take(if call.records.is_empty() {
                    0
                } else {
                    MAX_LATE_RETIREMENTS
                });
                call.records.extend(late.map(|&id| retirement(id, self.retired[&id], None)));
                (RegistryResponse { status: 200, body }, call.records)
            }
            Err(error) => (error.into(), vec![]),
        };
        (outcome, call.pace.get())
    }
}

impl<'a> RegistryCall<'a> {
    fn route(&mut self, path: &[&'a str]) -> RegistryResult<String> {
        match (&*self.request.method, path) {
            ("GET", ["schemas", "ids", id, rest @ ..]) => self.by_id(id.parse().ok(), rest),
            ("GET", ["schemas", "guids", guid]) => self.by_guid(guid),
            ("GET", ["schemas", "types"]) => reply(SchemaType::ALL.map(SchemaType::name)),
            ("GET", ["schemas", "retired"]) => self.list_retired(),
            ("GET", ["schemas"]) => self.list_schemas(),
            ("GET", ["subjects"]) => self.list_subjects(),
            ("GET", ["subjects", name, "versions"]) => self.list_versions(self.subject(name, Read)?),
            ("GET", ["subjects", name, "versions", version, rest @ ..]) => {
                self.by_version(self.subject_of_version(name, version, rest)?, version, rest)
            }
            ("GET", ["subjects", name, "metadata"]) => self.by_metadata(self.subject(name, Read)?),
            ("POST", ["subjects", name]) => self.look_up(self.subject(name, Read)?),
            ("POST", ["subjects", name, "versions"]) => self.register(self.subject(name, Write)?),
            ("POST", ["compatibility", "subjects", name, "versions", version @ ..]) if version.len() <= 1 => {
                self.test_compatibility(self.subject(name, Read)?, version.first().copied())
            }
            ("DELETE", ["subjects", name]) => self.delete_subject(self.subject(name, Delete)?),
            ("DELETE", ["subjects", name, "versions", version]) => {
                self.delete_version(self.subject(name, Delete)?, version)
            }
            (_, [kind @ ("config" | "mode"), name @ ..]) if name.len() <= 1 => {
                self.route_setting(kind, name.first().map(|name| checked_subject(name)).transpose()?)
            }
            ("GET" | "HEAD" | "POST", [""]) => reply(json!({})),
            ("GET", ["contexts"]) => reply(["."]),
            ("GET", ["v1", "metadata", "id"]) => {
                let clusters = json!({"kafka-cluster": self.context.cluster_id, "schema-registry-cluster": "schema-registry"});
                reply(json!({"id": "", "scope": {"path": [], "clusters": clusters}}))
            }
            ("GET", ["v1", "metadata", "version"]) => {
                reply(json!({"version": env!("CARGO_PKG_VERSION"), "commitId": ""}))
            }
            (_, ["subjects" | "schemas"] | ["subjects", _] | ["subjects", _, "versions", ..]) => {
                wrong_method()
            }
            _ => unknown_path(),
        }
    }

    fn route_setting(&mut self, kind: &str, subject: Option<&str>) -> RegistryResult<String> {
        let method = &*self.request.method;
        if method != "GET" || subject.is_some() {
            self.authorize(if method == "GET" { Read } else { AlterConfigs }, subject)?;
        }
        match (method, kind) {
            ("GET", "config") => self.show_config(subject),
            ("PUT", "config") => self.set_config(subject),
            ("DELETE", "config") => self.delete_config(subject),
            ("GET", _) => self.show_mode(subject),
            ("PUT", _) => self.set_mode(subject),
            ("DELETE", _) => self.delete_mode(subject),
            _ => wrong_method(),
        }
    }

    fn subject(&self, name: &'a str, permission: SubjectPermission) -> RegistryResult<&'a str> {
        let subject = self.state.unaliased(checked_subject(name)?);
        if self.request.method == "DELETE" && subject != checked_subject(name)? {
            return Err(NotPermitted.because(format!(
                "Subject '{name}' is an alias: reset its configuration, or delete '{subject}' by its own name"
            )));
        }
        self.authorize(permission, Some(subject)).map(|()| subject)
    }

    /// Clients fetch the references of a schema by subject and version.
    fn subject_of_version(&self, name: &'a str, version: &str, rest: &[&str]) -> RegistryResult<&'a str> {
        let subject = self.state.unaliased(checked_subject(name)?);
        match (version.parse(), rest) {
            (Ok(number), [] | ["schema"]) => self.authorize_version(subject, number),
            _ => self.authorize(Read, Some(subject)),
        }
        .map(|()| subject)
    }

    /// Fails in a quick call.
    pub(crate) fn begin_slow_work(&self) -> RegistryResult<()> {
        if self.pace.get() == Pace::Any {
            return Ok(());
        }
        self.pace.set(Pace::Abandoned);
        Err(Timeout.because("The request takes too long"))
    }

    /// Java clients have tolerated unknown fields since 6.2, and sent `normalize` since 7.0.1. Those of 8.0.0 need the
    /// new fields, but do not send the header yet.
    pub fn accepts_new_fields(&self) -> bool {
        self.request.accepts_new_fields || self.parameters("normalize").next().is_some()
    }

    pub fn parameters(&self, name: &'static str) -> impl Iterator<Item = &str> {
        self.query.iter().filter(move |(key, _)| key == name).map(|(_, value)| &**value)
    }

    pub fn flag(&self, name: &'static str) -> bool {
        self.parameters(name).any(|value| value.eq_ignore_ascii_case("true"))
    }

    /// A limit below 1 means all.
    pub fn page<T>(&self, items: impl IntoIterator<Item = T>) -> Vec<T> {
        let number = |name| self.parameters(name).next()?.parse().ok().filter(|number| *number > 0);
        items
            .into_iter()
            .skip(number("offset").unwrap_or(0))
            .take(number("limit").unwrap_or(usize::MAX))
            .collect()
    }

    pub fn body<T: DeserializeOwned>(&self) -> RegistryResult<T> {
        let body = Some(self.request.body.trim()).filter(|body| !body.is_empty()).unwrap_or("{}");
        serde_json::from_str(body)
            .map_err(|error| BadRequest.because(format!("Malformed request body: {error}")))
    }
}

pub(super) fn checked_subject(name: &str) -> RegistryResult<&str> {
    let name = name.strip_prefix(":.:").unwrap_or(name);
    check_context(name)?;
    let is_odd = |c: char| c.is_control() || c == char::REPLACEMENT_CHARACTER;
    if name.len() > MAX_SUBJECT_BYTES
        || name.starts_with(":.:")
        || name.contains(is_odd)
        || ["", "__GLOBAL", "__EMPTY"].contains(&name)
    {
        Err(InvalidSubject
            .because(format!("A subject consists of 1 to {MAX_SUBJECT_BYTES} bytes of printable text")))
    } else {
        Ok(name)
    }
}

pub(super) fn check_context(subject: &str) -> RegistryResult<()> {
    if is_in_context(subject) {
        return Err(InvalidSubject
            .because("Schema contexts are not supported: use a subject that does not begin with :."));
    }
    Ok(())
}

pub(super) fn reply(body: impl Serialize) -> RegistryResult<String> {
    Ok(serde_json::to_string(&body).unwrap_or_default())
}

/// Serializers probe `/associations`, and continue only after exactly this error code.
pub(super) fn unknown_path() -> RegistryResult<String> {
    Err(UnknownPath.because("HTTP 404 Not Found"))
}

fn wrong_method() -> RegistryResult<String> {
    Err(WrongMethod.because("HTTP 405 Method Not Allowed"))
}
