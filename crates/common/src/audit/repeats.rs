//! Counts the repeats of events during one period, in bounded memory.
//!
//! Anybody can cause failed logins and denials, so beyond a limit only their number is written. All other events are
//! written one by one when their table is full.

use super::{AuditEvent, AuditKind, AuditOutcome, AuditedClient, Line};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

const MAX_FAILED_LOGINS: usize = 100;
const MAX_DENIALS: usize = 1000;
const COMPARED_REASON_CHARS: usize = 200;
/// Of the text in the table of all other events.
const MAX_BYTES: usize = 4 << 20;
/// The estimated memory of an entry, and of one of its details, besides their text.
const ENTRY_BYTES: usize = 512;
const DETAIL_BYTES: usize = 64;

pub(super) struct Repeat {
    /// The latest one, with the details of the others that it does not replace.
    pub event: AuditEvent,
    pub outcome: AuditOutcome,
    /// Without the first event, which has its own line.
    pub count: u64,
}

pub(super) struct Repeats {
    failed_logins: Table,
    denials: Table,
    others: Table,
}

struct Table {
    /// `None` until the event is repeated.
    seen: BTreeMap<String, Option<Box<Repeat>>>,
    bytes: usize,
    /// The events for which there was no room, and no line.
    omitted: u64,
}

impl Repeats {
    pub const fn new() -> Repeats {
        Repeats { failed_logins: Table::new(), denials: Table::new(), others: Table::new() }
    }

    /// Whether the event is to be written now.
    pub fn admit(&mut self, event: &AuditEvent, outcome: &AuditOutcome) -> bool {
        let key = key(event, outcome);
        let (table, max_entries) = match (event.kind, outcome) {
            (AuditKind::Login, AuditOutcome::Failure(_)) => (&mut self.failed_logins, MAX_FAILED_LOGINS),
            (AuditKind::Denied, _) => (&mut self.denials, MAX_DENIALS),
            _ => return self.others.bytes >= MAX_BYTES || self.others.add(key, event, outcome),
        };
        if table.seen.len() >= max_entries && !table.seen.contains_key(&key) {
            table.omitted += 1;
            return false;
        }
        table.add(key, event, outcome)
    }

    pub(crate) fn into_counted(self) -> impl Iterator<Item = Repeat> {
        let omitted =
            [(AuditKind::Login, self.failed_logins.omitted), (AuditKind::Denied, self.denials.omitted)];
        let omitted = omitted.into_iter().filter(|(_, count)| *count > 0).map(|(kind, count)| {
            let (client, details) = (Arc::<AuditedClient>::default(), json!({ "omitted": true }));
            let event = AuditEvent { kind, client, request: "".into(), resource: None, details };
            Repeat { event, outcome: AuditOutcome::Failure(None), count }
        });
        let tables = [self.others, self.failed_logins, self.denials];
        let repeats = tables.into_iter().flat_map(|table| table.seen.into_values().flatten());
        repeats.map(|repeat| *repeat).chain(omitted)
    }
}

impl Table {
    const fn new() -> Table {
        Table { seen: BTreeMap::new(), bytes: 0, omitted: 0 }
    }

    /// Returns whether the event is the first of its kind.
    fn add(&mut self, key: String, event: &AuditEvent, outcome: &AuditOutcome) -> bool {
        let Some(known) = self.seen.get_mut(&key) else {
            self.bytes += 2 * key.len() + ENTRY_BYTES;
            self.seen.insert(key, None);
            return true;
        };
        // The outcomes are counted.
        if *outcome == AuditOutcome::Started {
            return false;
        }
        let repeat = known.get_or_insert_with(|| {
            let event = AuditEvent { details: Value::Null, ..event.clone() };
            Box::new(Repeat { event, outcome: outcome.clone(), count: 0 })
        });
        repeat.count += 1;
        repeat.outcome.clone_from(outcome);
        self.bytes += merge(&mut repeat.event.details, &event.details);
        false
    }
}

/// Events with equal keys are repeats. Client ids often contain a random part, and errors a time.
fn key(event: &AuditEvent, outcome: &AuditOutcome) -> String {
    let line = Line { client_id: None, error: None, ..event.line(outcome, None) };
    match (event.kind, outcome) {
        (AuditKind::Denied | AuditKind::Access, _) => line.text(),
        // A failed Kerberos login or TLS handshake has no principal, so only its reason tells it from the others.
        (AuditKind::Login, AuditOutcome::Failure(Some(reason))) => {
            let words = reason.chars().filter(|it| !it.is_ascii_digit()).take(COMPARED_REASON_CHARS);
            Line { details: &Value::Null, ..line }.text() + &String::from_iter(words)
        }
        (AuditKind::Login, _) => Line { details: &event.details["groups"], ..line }.text(),
        _ => Line { details: &event.details["action"], ..line }.text(),
    }
}

/// Keeps the latest value of each field, such as the offset of each partition. Returns the bytes of the new fields.
fn merge(known: &mut Value, latest: &Value) -> usize {
    let Value::Object(latest) = latest else {
        let added = if known.is_null() { latest.to_string().len() } else { 0 };
        known.clone_from(latest);
        return added;
    };
    if !known.is_object() {
        *known = json!({});
    }
    let merge_field = |(name, value): (&String, &Value)| match known.get_mut(name) {
        Some(field) => merge(field, value),
        None => name.len() + DETAIL_BYTES + merge(&mut known[name], value),
    };
    latest.iter().map(merge_field).sum()
}

#[cfg(test)]
mod tests {
    use super::super::tests::event;
    use super::*;

    const FAILURE: &AuditOutcome = &AuditOutcome::Failure(None);
    const SUCCESS: &AuditOutcome = &AuditOutcome::Success;

    #[test]
    fn a_flood_of_failed_logins_takes_a_bounded_number_of_entries_and_hides_no_other_event() {
        let mut repeats = Repeats::new();
        let mut admit = |kind, name: &str, outcome| repeats.admit(&event(kind, name, Value::Null), outcome);
        let written = (0..10_000).filter(|number| admit(AuditKind::Login, &number.to_string(), FAILURE));
        assert_eq!(written.count(), MAX_FAILED_LOGINS);
        assert!(admit(AuditKind::Login, "alice", SUCCESS) && admit(AuditKind::Denied, "bob", FAILURE));
        assert_eq!(repeats.failed_logins.seen.len(), MAX_FAILED_LOGINS);
        let counts =
            Vec::from_iter(repeats.into_counted().map(|repeat| (repeat.event.details, repeat.count)));
        assert_eq!(counts, [(json!({ "omitted": true }), 10_000 - MAX_FAILED_LOGINS as u64)]);
    }

    #[test]
    fn each_reason_of_a_failed_login_is_written() {
        let (mut repeats, login) = (Repeats::new(), event(AuditKind::Login, "", Value::Null));
        let written = ["expired at 10:01", "not found in keytab", "expired at 10:02"]
            .map(|reason| repeats.admit(&login, &AuditOutcome::Failure(Some(reason.into()))));
        assert_eq!(written, [true, true, false]);
    }

    #[test]
    fn each_action_is_written() {
        let mut repeats = Repeats::new();
        let written = ["PurgeQueue", "DeleteQueue", "PurgeQueue"].map(|action| {
            repeats.admit(&event(AuditKind::RoutineChange, "celery", json!({ "action": action })), SUCCESS)
        });
        assert_eq!(written, [true, true, false]);
    }

    #[test]
    fn repeated_commits_keep_the_latest_offset_of_each_partition() {
        let mut repeats = Repeats::new();
        let offsets = [json!({"0": 1}), json!({"0": 2}), json!({"1": 7}), json!({"0": 3})];
        let written = offsets.map(|offsets| {
            let commit = event(AuditKind::RoutineChange, "flink", json!({ "offsets": offsets }));
            [&AuditOutcome::Started, SUCCESS].map(|outcome| repeats.admit(&commit, outcome))
        });
        assert_eq!(written, [[true; 2], [false; 2], [false; 2], [false; 2]]);
        let counts =
            Vec::from_iter(repeats.into_counted().map(|repeat| (repeat.event.details, repeat.count)));
        assert_eq!(counts, [(json!({ "offsets": {"0": 3, "1": 7} }), 3)]);
    }

    #[test]
    fn events_that_find_the_table_full_are_written() {
        let mut repeats = Repeats::new();
        let mut admit = |number: usize| {
            repeats.admit(&event(AuditKind::Login, &number.to_string(), Value::Null), SUCCESS)
        };
        assert!((0..MAX_BYTES / ENTRY_BYTES).all(&mut admit));
        assert!(repeats.others.seen.len() < MAX_BYTES / ENTRY_BYTES);
    }
}
