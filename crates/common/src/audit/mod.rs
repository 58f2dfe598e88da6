//! The audit log: one line of JSON for each login, change, denial and first access, under the log target `audit`.
//!
//! The fields and their values are a stable interface, which docs/operate/audit.md describes. No event may contain a
//! password, a token, a key or a record.

mod repeats;

use crate::USER_ACTION;
use crate::types::ErrorCode;
use repeats::Repeats;
use serde::Serialize;
use serde_json::Value;
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt::{Display, Write};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, LazyLock, OnceLock};
use std::time::Duration;
use storage::sync::Mutex;
use tracing::Level;
use tracing::field::Empty;

pub const AUDIT_TARGET: &str = "audit";
/// The lines of changes have an empty field of this name, by which the log recognizes them.
pub const CHANGE_FIELD: &str = "change";
/// How often [`write_repeats`] is to be called.
pub const REPEAT_PERIOD: Duration = Duration::from_secs(60);
/// Clients choose the length of names. A topic's name always fits.
const MAX_NAME_BYTES: usize = 1024;
const MAX_VALUE_BYTES: usize = 4096;
const MAX_KNOWN_NODES: usize = 10_000;

/// The lines of the audit log that were dropped because stderr did not accept them.
pub static LOST_AUDIT_LINES: AtomicU64 = AtomicU64::new(0);

static NODE: OnceLock<i32> = OnceLock::new();
static REPEATS: LazyLock<Mutex<Repeats>> = LazyLock::new(|| Mutex::new(Repeats::new()));
/// The principal, address and listener of each node whose login was recorded.
static KNOWN_NODES: LazyLock<Mutex<BTreeSet<String>>> = LazyLock::new(Mutex::default);

/// The sender of a request. Work that the broker does later on behalf of a user has no listener and no client id.
#[derive(Clone, Debug, Default)]
pub struct AuditedClient {
    /// After a failed login, it has the name that the client has claimed, if there is one.
    pub principal: Option<String>,
    pub address: String,
    pub listener: Option<String>,
    pub client_id: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuditKind {
    Change,
    /// A change that applications make constantly, so that its repeats are counted.
    RoutineChange,
    Login,
    Denied,
    Access,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuditOutcome {
    Started,
    Success,
    /// A part of the change has failed with this error.
    Partial(Option<String>),
    Failure(Option<String>),
    /// The change may have taken effect, or may still do so.
    Unknown,
}

#[derive(Clone, Debug)]
pub struct AuditEvent {
    pub kind: AuditKind,
    pub client: Arc<AuditedClient>,
    /// The name of the API, or of another interface.
    pub request: Cow<'static, str>,
    /// The type and the name, such as `Topic:orders`.
    pub resource: Option<String>,
    pub details: Value,
}

/// A change whose outcome is still to be recorded. If it is dropped, the outcome is unknown.
#[derive(Debug)]
pub struct PendingChange(Option<AuditEvent>);

/// A successful login, which is recorded when it is dropped.
#[derive(Debug)]
pub struct HeldLogin(Option<Box<AuditEvent>>);

#[derive(Serialize)]
struct Line<'a> {
    node: Option<i32>,
    event: &'static str,
    principal: Option<Cow<'a, str>>,
    address: &'a str,
    listener: Option<&'a str>,
    client_id: Option<Cow<'a, str>>,
    request: Cow<'a, str>,
    resource: Option<Cow<'a, str>>,
    details: &'a Value,
    outcome: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    count: Option<u64>,
}

/// Sets the node id of all events of this process.
pub fn set_node(id: i32) {
    NODE.get_or_init(|| id);
}

/// Whether [`AuditKind::Access`] is recorded. Costs one load of an atomic by default.
#[inline]
pub fn records_access() -> bool {
    tracing::event_enabled!(target: AUDIT_TARGET, Level::DEBUG)
}

/// Writes the number of repeats of each event since the last call.
pub fn write_repeats() {
    let repeats = std::mem::replace(&mut *REPEATS.lock(), Repeats::new());
    for repeat in repeats.into_counted() {
        repeat.event.write(&repeat.outcome, Some(repeat.count));
    }
}

impl AuditOutcome {
    pub fn failure(error: impl Display) -> AuditOutcome {
        AuditOutcome::Failure(Some(error.to_string()))
    }

    /// The outcome of a change whose parts have these error codes. Without any, the response does not tell.
    pub fn of_codes(codes: impl IntoIterator<Item = i16>) -> AuditOutcome {
        let (mut has_success, mut failure) = (false, None);
        for code in codes {
            match ErrorCode::from_code(code) {
                None => has_success = true,
                // Coordinators report a timeout of their log as their unavailability.
                Some(ErrorCode::RequestTimedOut | ErrorCode::CoordinatorNotAvailable) => {
                    return AuditOutcome::Unknown;
                }
                Some(code) => _ = failure.get_or_insert(code),
            }
        }
        match (has_success, failure) {
            (true, None) => AuditOutcome::Success,
            (true, Some(code)) => AuditOutcome::Partial(Some(code.to_string())),
            (false, Some(code)) => AuditOutcome::failure(code),
            (false, None) => AuditOutcome::Unknown,
        }
    }

    pub fn of_result<T>(result: &Result<T, ErrorCode>) -> AuditOutcome {
        AuditOutcome::of_codes([result.as_ref().err().map_or(0, |code| code.code())])
    }

    fn name_and_error(&self) -> (&'static str, Option<&str>) {
        match self {
            AuditOutcome::Started => ("started", None),
            AuditOutcome::Success => ("success", None),
            AuditOutcome::Partial(error) => ("partial", error.as_deref()),
            AuditOutcome::Failure(error) => ("failure", error.as_deref()),
            AuditOutcome::Unknown => ("unknown", None),
        }
    }
}

impl AuditEvent {
    pub fn login(client: AuditedClient, request: &'static str, details: Value) -> AuditEvent {
        let (client, request) = (client.into(), request.into());
        AuditEvent { kind: AuditKind::Login, client, request, resource: None, details }
    }

    /// A login with a client certificate during a TLS handshake.
    pub fn certificate_login(client: AuditedClient) -> AuditEvent {
        AuditEvent::login(client, "TlsHandshake", serde_json::json!({ "mechanism": "certificate" }))
    }

    /// Records the event, or counts it if it is a repeat. Does not wait for stderr.
    pub fn record(&mut self, outcome: &AuditOutcome) {
        shorten(&mut self.details);
        if self.kind == AuditKind::Change || REPEATS.lock().admit(self, outcome) {
            self.write(outcome, None);
        }
    }

    /// Holds a successful login back until it is known whether the client is a node.
    pub fn hold(self) -> HeldLogin {
        HeldLogin(Some(Box::new(self)))
    }

    /// Records that a change begins, so that a crash during the change does not hide it.
    pub fn begin(mut self) -> PendingChange {
        self.record(&AuditOutcome::Started);
        PendingChange(Some(self))
    }

    fn line<'a>(&'a self, outcome: &'a AuditOutcome, count: Option<u64>) -> Line<'a> {
        let name = |text: &'a str| shortened(text, MAX_NAME_BYTES);
        let (outcome, error) = outcome.name_and_error();
        Line {
            node: NODE.get().copied(),
            event: match self.kind {
                AuditKind::Change | AuditKind::RoutineChange => "change",
                AuditKind::Login => "login",
                AuditKind::Denied => "denied",
                AuditKind::Access => "access",
            },
            principal: self.client.principal.as_deref().map(name),
            address: &self.client.address,
            listener: self.client.listener.as_deref(),
            client_id: self.client.client_id.as_deref().map(name),
            request: name(&self.request),
            resource: self.resource.as_deref().map(name),
            details: &self.details,
            outcome,
            error: error.map(name),
            count,
        }
    }

    /// The empty fields add no text. They let the filters of `RUST_LOG` select kinds of events.
    fn write(&self, outcome: &AuditOutcome, count: Option<u64>) {
        macro_rules! write_line {
            ($level:ident $(, $field:ident)*) => {
                tracing::event!(
                    name: USER_ACTION, target: AUDIT_TARGET, Level::$level, { $($field = Empty),* },
                    "{}", self.line(outcome, count).text()
                )
            };
        }
        let is_of_topic = self.resource.as_ref().is_some_and(|resource| resource.starts_with("Topic:"));
        match self.kind {
            AuditKind::Change | AuditKind::RoutineChange if is_of_topic => write_line!(INFO, change, topic),
            AuditKind::Change | AuditKind::RoutineChange => write_line!(INFO, change),
            AuditKind::Login => write_line!(INFO, login),
            AuditKind::Denied => write_line!(INFO, denied),
            AuditKind::Access => write_line!(DEBUG, access),
        }
    }
}

impl PendingChange {
    /// Adds a detail that only the result shows.
    pub fn add_detail(&mut self, name: &str, value: impl Into<Value>) {
        if let Some(Value::Object(details)) = self.0.as_mut().map(|event| &mut event.details) {
            details.insert(name.into(), value.into());
        }
    }

    pub fn finish(mut self, outcome: &AuditOutcome) {
        if let Some(mut event) = self.0.take() {
            event.record(outcome);
        }
    }
}

impl Drop for PendingChange {
    fn drop(&mut self) {
        if let Some(event) = &mut self.0 {
            event.record(&AuditOutcome::Unknown);
        }
    }
}

impl HeldLogin {
    /// Records the login of another node, unless it has logged in before. Nodes reconnect as part of their work.
    pub fn record_once(mut self) {
        let mut known = KNOWN_NODES.lock();
        if known.len() >= MAX_KNOWN_NODES {
            known.clear();
        }
        self.0.take_if(|event| {
            let AuditedClient { principal, address, listener, .. } = &*event.client;
            !known.insert(format!("{principal:?} {address} {listener:?}"))
        });
    }
}

impl Drop for HeldLogin {
    fn drop(&mut self) {
        if let Some(event) = &mut self.0 {
            event.record(&AuditOutcome::Success);
        }
    }
}

impl Line<'_> {
    /// JSON without any character that a terminal interprets, or at which a viewer breaks the line.
    fn text(&self) -> String {
        let json = serde_json::to_string(self).unwrap_or_default();
        let mut text = String::with_capacity(json.len());
        for c in json.chars() {
            if c.is_control() || matches!(c, '\u{2028}' | '\u{2029}') {
                // A string accepts any text.
                let _ = write!(text, "\\u{:04x}", c as u32);
            } else {
                text.push(c);
            }
        }
        text
    }
}

fn shortened(text: &str, max_bytes: usize) -> Cow<'_, str> {
    if text.len() <= max_bytes {
        return text.into();
    }
    format!("{}… ({} bytes)", &text[..text.floor_char_boundary(max_bytes - 32)], text.len()).into()
}

fn shorten(value: &mut Value) {
    match value {
        Value::String(text) if text.len() > MAX_VALUE_BYTES => {
            *text = shortened(text, MAX_VALUE_BYTES).into()
        }
        Value::Array(values) => values.iter_mut().for_each(shorten),
        Value::Object(fields) => fields.values_mut().for_each(shorten),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde_json::json;

    pub fn event(kind: AuditKind, name: &str, details: Value) -> AuditEvent {
        let client = AuditedClient { principal: Some(name.into()), ..AuditedClient::default() };
        let resource = Some("Topic:orders".into());
        AuditEvent { kind, client: client.into(), request: "Test".into(), resource, details }
    }

    proptest! {
        #[test]
        fn a_name_stays_one_value_on_one_line(name in "[\\x00-\\xff\u{2028}\u{2029}\"\\\\]{0,40}") {
            let event = event(AuditKind::Change, &name, json!({ &name: name }));
            let text = event.line(&AuditOutcome::Success, None).text();
            let breaks_line = |c: char| c.is_control() || matches!(c, '\u{2028}' | '\u{2029}');
            prop_assert!(!text.contains(breaks_line));
            let read: Value = serde_json::from_str(&text).unwrap();
            prop_assert_eq!((&read["principal"], &read["details"]), (&json!(name), &event.details));
        }
    }

    #[test]
    fn a_long_name_is_shortened_and_says_so() {
        let event = event(AuditKind::Login, &"ö".repeat(10_000), Value::Null);
        let principal = event.line(&AuditOutcome::Success, None).principal.unwrap().into_owned();
        assert!(principal.len() <= MAX_NAME_BYTES && principal.ends_with("ö… (20000 bytes)"), "{principal}");
    }

    #[test]
    fn the_codes_of_the_parts_decide_the_outcome() {
        let [unknown_topic, timeout] =
            [ErrorCode::UnknownTopicOrPartition, ErrorCode::RequestTimedOut].map(|code| code.code());
        let error = || Some("UNKNOWN_TOPIC_OR_PARTITION".to_owned());
        for (codes, expected) in [
            (vec![0, 0], AuditOutcome::Success),
            (vec![unknown_topic], AuditOutcome::Failure(error())),
            (vec![0, unknown_topic], AuditOutcome::Partial(error())),
            (vec![unknown_topic, timeout], AuditOutcome::Unknown),
            (vec![], AuditOutcome::Unknown),
        ] {
            assert_eq!(AuditOutcome::of_codes(codes), expected);
        }
    }
}
