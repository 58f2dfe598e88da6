//! Calls every API with different rights. `tests/data/rights.txt` has the results of Apache Kafka 4.3.1, and after
//! [`UNRECORDED`] those that the source code of Kafka 4.4 prescribes.
//!
//! One user has no rights, and one has all of them. For each right, there is a user with only this one (`+`), and a
//! user with all others (`-`).

mod audit;
mod groups;
mod private_calls;
mod requests;

use crate::fixtures::recordings::recording;
use crate::support::broker::Broker;
use crate::support::port::Port;
use crate::support::process::{coordinated, poll};
use crate::support::wire::{Wire, text};
use drave::api::ROUTES;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::*;
use std::collections::BTreeMap;

pub const UNRECORDED: &str = "# Added in Kafka 4.4. Read in its source code, not recorded.\n";
const ADMIN: &str = "admin";
const NONE: &str = "none";
const ALL: &str = "all";
const ALLOW: i8 = 3;
const LITERAL: i8 = 3;
const CLUSTER: i8 = 4;

/// Operations with their numbers in the protocol.
type Operations = &'static [(&'static str, i8)];

/// The resource types with their operations, by the numbers of the protocol.
const RIGHTS: &[(&str, i8, Operations)] = &[
    (
        "topic",
        2,
        &[
            ("read", 3),
            ("write", 4),
            ("create", 5),
            ("delete", 6),
            ("alter", 7),
            ("describe", 8),
            ("describe-configs", 10),
            ("alter-configs", 11),
        ],
    ),
    (
        "group",
        3,
        &[("read", 3), ("delete", 6), ("describe", 8), ("describe-configs", 10), ("alter-configs", 11)],
    ),
    (
        "cluster",
        CLUSTER,
        &[
            ("create", 5),
            ("alter", 7),
            ("describe", 8),
            ("action", 9),
            ("describe-configs", 10),
            ("alter-configs", 11),
            ("idempotent-write", 12),
        ],
    ),
    ("transactional-id", 5, &[("write", 4), ("describe", 8)]),
    ("delegation-token", 6, &[("describe", 8)]),
    ("user", 7, &[("create-tokens", 13), ("describe-tokens", 14)]),
];

/// A right: its name, resource type and operation.
type Right = (String, i8, i8);

fn rights() -> Vec<Right> {
    let mut rights = vec![];
    for (name, resource, operations) in RIGHTS {
        for (operation, number) in *operations {
            rights.push((format!("{name}:{operation}"), *resource, *number));
        }
    }
    rights
}

/// The users with their rights.
fn users() -> BTreeMap<String, Vec<Right>> {
    let all = rights();
    let mut users = BTreeMap::from([(NONE.to_owned(), vec![]), (ALL.to_owned(), all.clone())]);
    for right in &all {
        users.insert(format!("+{}", right.0), vec![right.clone()]);
        users.insert(format!("-{}", right.0), all.iter().filter(|other| *other != right).cloned().collect());
    }
    users
}

/// The settings of a broker of either kind with these users. Their passwords are their names.
pub fn settings(port: u16) -> Vec<(&'static str, String)> {
    let names = users().into_keys().chain([ADMIN.to_owned()]);
    let users: String = names.map(|name| format!(r#" "user_{name}"="{name}""#)).collect();
    vec![
        ("listeners", format!("USERS://127.0.0.1:{port},CONTROLLER://127.0.0.1:{}", port + 1)),
        ("advertised.listeners", format!("USERS://127.0.0.1:{port}")),
        ("inter.broker.listener.name", "USERS".into()),
        ("listener.security.protocol.map", "USERS:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT".into()),
        ("controller.listener.names", "CONTROLLER".into()),
        ("controller.quorum.voters", format!("1@127.0.0.1:{}", port + 1)),
        ("process.roles", "broker,controller".into()),
        ("sasl.enabled.mechanisms", "PLAIN".into()),
        ("sasl.mechanism.inter.broker.protocol", "PLAIN".into()),
        (
            "listener.name.users.plain.sasl.jaas.config",
            format!(
                "org.apache.kafka.common.security.plain.PlainLoginModule required username={ADMIN} password={ADMIN}{users};"
            ),
        ),
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer".into()),
        ("super.users", format!("User:{ADMIN};User:ANONYMOUS")),
        ("delegation.token.secret.key", "secret".into()),
        ("group.initial.rebalance.delay.ms", "0".into()),
        ("auto.create.topics.enable", "false".into()),
    ]
}

fn grant(admin: &mut Wire) {
    create_acls(admin, own_acls());
}

fn own_acls() -> Vec<AclCreation> {
    users().iter().flat_map(|(user, rights)| rights.iter().map(|right| acl(user, right))).collect()
}

/// Returns once they apply.
fn create_acls(admin: &mut Wire, acls: Vec<AclCreation>) {
    let count = acls.len();
    let answer = admin.call(3, &CreateAclsRequest::default().with_creations(acls));
    assert!(answer.results.iter().all(|result| result.error_code == 0), "{answer:?}");
    let all = DescribeAclsRequest::default()
        .with_resource_type_filter(1)
        .with_pattern_type_filter(1)
        .with_resource_name_filter(None)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(1)
        .with_permission_type(1);
    let known = poll(|| {
        let found = admin.call(3, &all).resources;
        (found.iter().map(|resource| resource.acls.len()).sum::<usize>() == count).then_some(())
    });
    known.expect("all ACLs apply");
}

fn acl(user: &str, right: &Right) -> AclCreation {
    let (_, resource, operation) = *right;
    AclCreation::default()
        .with_resource_type(resource)
        .with_resource_name(text(if resource == CLUSTER { "kafka-cluster" } else { "*" }))
        .with_resource_pattern_type(LITERAL)
        .with_principal(text(format!("User:{user}")))
        .with_host(text("*"))
        .with_operation(operation)
        .with_permission_type(ALLOW)
}

/// Waits until the broker lists all tokens so far. Kafka's broker learns of them after the response, and in any order
/// within one metadata update, so only the second new token is proof.
fn await_tokens(admin: &mut Wire) {
    let all = DescribeDelegationTokenRequest::default().with_owners(None);
    for _ in 0..2 {
        let id = admin.call(3, &CreateDelegationTokenRequest::default()).token_id;
        let listed = poll(|| admin.call(3, &all).tokens.into_iter().find(|token| token.token_id == id));
        listed.expect("the new token is listed");
    }
}

/// The results of all requests at this broker. Of users with one right, and of those that lack one, only results are
/// listed that the right has changed.
pub fn results(address: &str, has_kafka_4_4: bool) -> String {
    results_with(address, has_kafka_4_4, own_acls(), |user| Wire::log_in(address, user, user))
}

fn results_with(
    address: &str,
    has_kafka_4_4: bool,
    acls: Vec<AclCreation>,
    log_in: impl Fn(&str) -> Wire,
) -> String {
    let mut admin = Wire::log_in(address, ADMIN, ADMIN);
    let setup = requests::Setup::create(&mut admin);
    create_acls(&mut admin, acls);
    let users = users();
    let mut text = String::new();
    let mut connections: BTreeMap<_, _> = users.keys().map(|user| (user.as_str(), log_in(user))).collect();
    let recorded = requests::all(&setup);
    let first_later = recorded.len();
    let later = requests::of_kafka_4_4(&setup).into_iter().filter(|_| has_kafka_4_4);
    for (nth, (name, call)) in recorded.into_iter().chain(later).enumerate() {
        if nth == first_later {
            text += UNRECORDED;
        }
        if name == "DescribeDelegationToken" {
            await_tokens(&mut admin);
        }
        let results: BTreeMap<_, _> =
            connections.iter_mut().map(|(user, wire)| (*user, call(wire))).collect();
        let none = &results[NONE];
        let all = &results[ALL];
        text += &format!("{name}: without rights {none}, with all {all}\n");
        for (user, result) in &results {
            let expected = if user.starts_with('+') { none } else { all };
            if ![NONE, ALL].contains(user) && result != expected {
                text += &format!("    {user}: {result}\n");
            }
        }
    }
    text
}

/// A broker with all users, and its ports.
fn start_broker() -> (Broker, Vec<Port>) {
    start_with(&[], "info,openraft=off")
}

fn start_with(further: &[(&str, &str)], log_filter: &str) -> (Broker, Vec<Port>) {
    let ports = Port::reserve_at(&[0, 1]);
    let keys = settings(ports[0].number()).into_iter().map(|(key, value)| format!("{key}={value}"));
    let further = further.iter().map(|(key, value)| format!("{key}={value}"));
    let mut broker = Broker::prepare(ports[0].clone(), keys.chain(further).collect());
    broker.set_variables(&[("RUST_LOG", log_filter.into())]);
    broker.restart();
    (broker, ports)
}

/// Heartbeats without news do not reach the handler that the other requests test.
#[test]
fn the_session_of_a_member_is_renewed_only_after_a_login_with_the_right_to_its_group() {
    const GROUP_AUTHORIZATION_FAILED: i16 = 30;
    let (broker, _ports) = start_broker();
    let mut admin = Wire::log_in(&broker.address(), ADMIN, ADMIN);
    admin.create_topic(requests::TOPIC, 1);
    admin.call(4, &FindCoordinatorRequest::default().with_coordinator_keys(vec![text("stable")]));
    let join = requests::consumer_group_heartbeat("stable", requests::TOPIC);
    let joined = coordinated(|| admin.call(1, &join), |answer| answer.error_code);
    let renewal = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(join.group_id)
        .with_member_id(join.member_id)
        .with_member_epoch(joined.member_epoch);
    // The first one is handled as a whole, the second as a renewal.
    let [handled, renewed] = [(); 2].map(|()| admin.call(1, &renewal));
    assert_eq!((handled.error_code, &handled), (0, &renewed));
    let refused = Wire::log_in(&broker.address(), NONE, NONE).call(1, &renewal);
    assert_eq!(refused.error_code, GROUP_AUTHORIZATION_FAILED);
    assert!(Wire::connect(&broker.address()).try_call(1, &renewal).is_err(), "the connection closes");
}

#[test]
fn a_refused_heartbeat_names_the_type_of_a_group_only_to_those_who_may_describe_it() {
    const DENY: i8 = 2;
    const GROUP_ID_NOT_FOUND: i16 = 69;
    let (broker, _ports) = start_broker();
    let mut admin = Wire::log_in(&broker.address(), ADMIN, ADMIN);
    admin.create_topic(requests::TOPIC, 1);
    let [read, describe] = [3, 8].map(|operation| acl(NONE, &(String::new(), 3, operation)));
    admin.call(
        3,
        &CreateAclsRequest::default().with_creations(vec![describe.with_permission_type(DENY), read]),
    );
    admin.call(4, &FindCoordinatorRequest::default().with_coordinator_keys(vec![text("stable")]));
    let join = requests::consumer_group_heartbeat("stable", requests::TOPIC);
    coordinated(|| admin.call(1, &join), |answer| answer.error_code);
    let wrong = ShareGroupHeartbeatRequest::default()
        .with_group_id(join.group_id)
        .with_member_id(join.member_id)
        .with_member_epoch(1);
    for (user, is_told) in [(ADMIN, true), (NONE, false)] {
        let mut wire = Wire::log_in(&broker.address(), user, user);
        let refused = poll(|| Some(wire.call(1, &wrong)).filter(|it| it.error_code == GROUP_ID_NOT_FOUND));
        let message = refused.expect("the heartbeat is refused").error_message.unwrap_or_default();
        assert_eq!(message.contains("but a consumer group"), is_told, "{user}: {message}");
    }
}

#[test]
fn rights_have_the_effects_that_they_have_in_kafka() {
    let (broker, _ports) = start_broker();
    let found = results(&broker.address(), true);
    let expected = recording("rights.txt");
    let free =
        ["SaslHandshake", "SaslAuthenticate", "ApiVersions", "GetTelemetrySubscriptions", "PushTelemetry"];
    let needs_no_right = |name: &&str| free.contains(name);
    let missing = ROUTES.iter().map(|route| route.name).filter(|name| !expected.contains(name));
    assert_eq!(missing.filter(|name| !needs_no_right(name)).collect::<Vec<_>>(), Vec::<&str>::new());
    assert_same(&found, &expected);
}

#[track_caller]
fn assert_same(found: &str, expected: &str) {
    let by_request = |text: &str| text.split_inclusive("\n").fold(vec![], join_lines);
    let found = by_request(found);
    let expected = by_request(expected);
    let wrong: Vec<_> = found.iter().zip(&expected).filter(|(found, expected)| found != expected).collect();
    let wrong: String =
        wrong.iter().map(|(found, expected)| format!("found {found}expected {expected}")).collect();
    assert!(wrong.is_empty() && found.len() == expected.len(), "tests/data/rights.txt:\n{wrong}");
}

/// Adds an indented line to the request before it.
fn join_lines(mut requests: Vec<String>, line: &str) -> Vec<String> {
    match requests.last_mut() {
        Some(last) if line.starts_with(' ') => last.push_str(line),
        _ => requests.push(line.to_owned()),
    }
    requests
}
