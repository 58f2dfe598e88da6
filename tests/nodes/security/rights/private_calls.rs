//! Sends every private call as users with different rights. The expectations do not come from the broker's table.

use super::{ADMIN, ALL, NONE, grant, start_broker};
use crate::support::wire::Wire;
use bytes::Bytes;
use drave::api::PRIVATE_CALLS;
use kafka_protocol::messages::DescribeClusterRequest;
use transport::wire::integrity::IntegrityRequest;
use transport::wire::tagged::*;

const DENIED: i16 = 31;
const MESSAGE_TOO_LARGE: i16 = 10;
const INVALID_REQUEST: i16 = 42;

/// Alter implies Describe.
const USERS: [&str; 5] = [NONE, "+cluster:describe", "+cluster:alter", "+cluster:action", "-cluster:action"];
const EVERYBODY: &[&str] = &USERS;
const READERS: &[&str] = &["+cluster:describe", "+cluster:alter", "-cluster:action"];
const ADMINISTRATORS: &[&str] = &["+cluster:alter", "-cluster:action"];
const BROKERS: &[&str] = &["+cluster:action"];

/// Valid requests, and the users who may send them.
fn calls() -> Vec<(i32, Bytes, &'static [&'static str])> {
    let json = |text: &str| Bytes::from(text.replace("NIL", "00000000-0000-0000-0000-000000000000"));
    let list_subjects = r#"{"method":"GET","target":"/subjects","body":"","accepts_new_fields":false}"#;
    vec![
        (CLIENTS, encode_numbers([1]), READERS),
        (REPORT, PROBLEMS.into(), READERS),
        (NODE_ID, Bytes::new(), EVERYBODY),
        (INTEGRITY, IntegrityRequest::ConfirmClock.encode(), ADMINISTRATORS),
        (ACTIVITY, json(r#"{"part":"topics"}"#), EVERYBODY),
        (BACKUP, json(r#""overview""#), EVERYBODY),
        (BACKUP, json(r#"{"poll":{"job":"NIL"}}"#), EVERYBODY),
        (BACKUP, json(r#""find_broker""#), ADMINISTRATORS),
        (BACKUP, json(r#"{"start":"create"}"#), ADMINISTRATORS),
        (BACKUP_STEP, json(r#"{"upload":[]}"#), BROKERS),
        (BACKUP_INSTANT, json(r#"{"action":{"hold":1},"partitions":[]}"#), BROKERS),
        (BALANCER, json("null"), READERS),
        (BALANCER, json(r#""pause""#), ADMINISTRATORS),
        (BROKER_LOAD, json("null"), BROKERS),
        (MIRROR, json(r#""describe""#), READERS),
        (MIRROR, json(r#"{"show":null}"#), READERS),
        (MIRROR, json(r#"{"verify":"m"}"#), ADMINISTRATORS),
        (MIRROR_POSITIONS, json(r#"["NIL"]"#), BROKERS),
        (SCHEMA_REQUEST, json(list_subjects), EVERYBODY),
        (SCHEMA_CHANGE, json(&format!(r#"[{list_subjects},{{"principal":"User:all","host":""}}]"#)), BROKERS),
        (SCHEMA_LOG, json(r#"{"topic":"NIL","offset":0,"epoch":0}"#), BROKERS),
        (MIRROR_RECORDS, json(r#"[{"topic":"NIL","partition":0},0]"#), BROKERS),
        (
            RESTORE_RECORDS,
            json("{\"at\":{\"topic\":\"NIL\",\"partition\":0},\"action\":\"confirm\"}\n"),
            BROKERS,
        ),
        (LEASES, json(r#"{"group":"g","topic":"NIL","partitions":[],"action":"Count"}"#), EVERYBODY),
        (SQS_SECRET, json(r#""nobody""#), ADMINISTRATORS),
        (TRANSACTION, json(r#"{"Sync":[{"topic":"NIL","partition":0},0]}"#), BROKERS),
        (QUEUE, json(r#"{"save":{"queue":"q","group":null,"parts":[]}}"#), EVERYBODY),
        (PERMISSIONS, json(r#"[3,2,["orders"]]"#), EVERYBODY),
        (TABLE, json(r#"{"list":{"name":null,"with_progress":true}}"#), EVERYBODY),
        (TABLE_STEP, json(r#"{"positions":[]}"#), BROKERS),
    ]
}

fn request(tag: i32, field: Bytes) -> DescribeClusterRequest {
    DescribeClusterRequest::default().with_unknown_tagged_field(tag, field)
}

#[test]
fn each_private_call_needs_its_permission_and_has_its_size_limit() {
    let (broker, _ports) = start_broker();
    let log_in = |user| Wire::log_in(&broker.address(), user, user);
    grant(&mut log_in(ADMIN));
    let mut users = USERS.map(|user| (user, log_in(user)));
    for (tag, field, permitted) in calls() {
        for (user, wire) in &mut users {
            let response = wire.call(0, &request(tag, field.clone()));
            let context = format!("{tag} {field:?} as {user}: {response:?}");
            assert_eq!(response.error_code != DENIED, permitted.contains(user), "{context}");
            assert_ne!(response.error_code, INVALID_REQUEST, "{context}");
            assert_eq!(
                response.unknown_tagged_fields.contains_key(&tag),
                response.error_code == 0,
                "{context}"
            );
        }
    }
    let mut wire = log_in(ALL);
    for row in PRIVATE_CALLS {
        assert!(calls().iter().any(|call| call.0 == row.tag), "{} is not tested", row.name);
        if let Some(len) = row.max_bytes.checked_add(1) {
            let response = wire.call(0, &request(row.tag, vec![b' '; len].into()));
            assert_eq!(response.error_code, MESSAGE_TOO_LARGE, "{}", row.name);
        }
    }
}

#[test]
fn only_administrators_get_the_log_lines_about_other_users() {
    let (broker, _ports) = start_broker();
    let log_in = |user| Wire::log_in(&broker.address(), user, user);
    let mut admin = log_in(ADMIN);
    grant(&mut admin);
    admin.create_topic("salaries", 1);
    log_in(NONE).call(0, &request(REPORT, LOG.into()));
    let shows_actions = |user| {
        let log = log_in(user).call(0, &request(REPORT, LOG.into())).unknown_tagged_fields[&REPORT].clone();
        let log = String::from_utf8_lossy(&log).into_owned();
        ["Topic:salaries", "User:none is denied", "INFO"].map(|text| log.contains(text))
    };
    assert_eq!(shows_actions("+cluster:alter"), [true; 3]);
    assert_eq!(shows_actions("+cluster:describe"), [false, false, true]);
}

#[test]
fn only_administrators_get_the_fingerprint_of_the_token_key() {
    let (broker, _ports) = start_broker();
    let log_in = |user| Wire::log_in(&broker.address(), user, user);
    grant(&mut log_in(ADMIN));
    let fingerprint =
        |user| log_in(user).call(0, &request(REPORT, TOKEN_KEY.into())).unknown_tagged_fields.remove(&REPORT);
    // The first four bytes of HMAC-SHA512 with the key `secret`. `drave status` compares them across releases.
    assert_eq!(fingerprint("+cluster:alter"), Some("289b4f79".into()));
    assert_eq!(fingerprint("+cluster:describe"), None);
}
