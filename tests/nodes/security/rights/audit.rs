//! The events in the audit log of a broker with users.

use super::{ADMIN, ALL, NONE, grant, requests, start_broker, start_with};
use crate::fixtures::audit::{await_event, events};
use crate::fixtures::user::{User, documented, shell};
use crate::support::broker::Broker;
use crate::support::port::Port;
use crate::support::process::{require, wait_until};
use crate::support::wire::{Wire, batch, text};
use base64::prelude::{BASE64_STANDARD, Engine};
use drave::api::{AuditClass, PRIVATE_CALLS, ROUTES};
use kafka_protocol::messages::*;
use serde_json::json;
use std::io::{Read, Write};
use std::net::TcpStream;
use transport::wire::integrity::IntegrityRequest;
use transport::wire::tables::TableListing;
use transport::wire::tagged::{
    BACKUP, BALANCER, INTEGRITY, MIRROR, QUEUE, SCHEMA_REQUEST, SQS_SECRET, TABLE,
};

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";

/// Runs a command as a user whose password is its name.
fn drave(broker: &Broker, name: &str, words: &str) -> String {
    User::of(&broker.address()).with_properties(&properties(name), words).ok()
}

fn properties(name: &str) -> String {
    let login = format!(r#"sasl.jaas.config={PLAIN} required username="{name}" password="{name}";"#);
    format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n{login}\n")
}

/// The requests of the table of permissions that change nothing, because they only validate or are empty, are
/// repeated here in earnest.
fn make_remaining_changes(broker: &Broker, wire: &mut Wire) {
    for command in [
        "topic create audited",
        "topic set audited retention.ms=1d --yes",
        "topic set audited --partitions 2 --yes",
        "partition elect",
        "acl add User:sam --operation read --topic audited",
        "acl delete User:sam --operation read --topic audited",
        "quota set --user sam producer_byte_rate=1MB",
        "topic delete audited --now --yes",
    ] {
        drave(broker, ALL, command);
    }
    let topic = alter_configs_request::AlterConfigsResource::default().with_resource_type(2);
    wire.call(
        2,
        &AlterConfigsRequest::default().with_resources(vec![topic.with_resource_name(text("absent"))]),
    );
    let removed = leave_group_request::MemberIdentity::default().with_group_instance_id(Some(text("one")));
    wire.call(5, &LeaveGroupRequest::default().with_group_id(GroupId(text("g"))).with_members(vec![removed]));
}

#[test]
fn each_permitted_change_has_an_event_with_its_user_and_resource() {
    let (broker, _ports) = start_broker();
    let mut admin = Wire::log_in(&broker.address(), ADMIN, ADMIN);
    let setup = requests::Setup::create(&mut admin);
    grant(&mut admin);
    let mut wire = Wire::log_in(&broker.address(), ALL, ALL);
    for (_, call) in requests::all(&setup).into_iter().chain(requests::of_kafka_4_4(&setup)) {
        call(&mut wire);
    }
    make_remaining_changes(&broker, &mut wire);
    let token = wire.call(3, &CreateDelegationTokenRequest::default());
    wire.call(2, &RenewDelegationTokenRequest::default().with_hmac(token.hmac.clone()));
    wire.call(2, &ExpireDelegationTokenRequest::default().with_hmac(token.hmac.clone()));
    let on_token = format!("DelegationToken:{}", token.token_id);
    await_event(
        &broker,
        json!({"request": "ExpireDelegationToken", "resource": on_token, "outcome": "success"}),
    );

    let in_handlers = ["RenewDelegationToken", "WriteTxnMarkers"];
    let changes = ROUTES.iter().filter(|route| route.audit == AuditClass::Change).map(|route| route.name);
    let outcomes = |name: &str| {
        let own =
            json!({"event": "change", "principal": "User:all", "address": "127.0.0.1", "request": name});
        let found = events(&broker, &own).into_iter().filter(|event| event["resource"].is_string());
        Vec::from_iter(found.map(|event| event["outcome"].as_str().unwrap().to_owned()))
    };
    let is_complete = |outcomes: &[String]| outcomes.len() >= 2 && !outcomes.iter().any(|it| it == "unknown");
    let all = changes.chain(in_handlers).map(|name| (name, outcomes(name)));
    assert_eq!(Vec::from_iter(all.filter(|(_, outcomes)| !is_complete(outcomes))), []);
    for (request, details) in [
        ("IncrementalAlterConfigs", json!({"set": {"retention.ms": "86400000"}})),
        ("DeleteAcls", json!({"acl": {"principal": "User:sam", "operation": "Read"}})),
        ("DeleteTopics", json!({"permanent": true})),
    ] {
        let event = json!({"request": request, "resource": "Topic:audited", "details": details, "outcome": "success"});
        await_event(&broker, event);
    }
    assert!(!broker.log().contains(&BASE64_STANDARD.encode(&token.hmac)));
}

/// Creates a topic with a table, and returns the id of the table.
fn create_table(wire: &mut Wire, name: &str) -> uuid::Uuid {
    use create_topics_request::{CreatableTopic, CreatableTopicConfig};
    let setting =
        CreatableTopicConfig::default().with_name(text("drave.table.value")).with_value(Some(text("text")));
    let topic = CreatableTopic::default().with_name(TopicName(text(name))).with_configs(vec![setting]);
    wire.create(topic.with_num_partitions(1).with_replication_factor(1));
    let list = json!({"list": {"name": name, "with_progress": false}}).to_string();
    let request = DescribeClusterRequest::default().with_unknown_tagged_field(TABLE, list.into());
    let mut id = None;
    wait_until("the table exists", || {
        let listing: TableListing =
            serde_json::from_slice(&wire.call(0, &request).unknown_tagged_fields[&TABLE]).unwrap();
        id = listing.tables.first().and_then(|table| table.id);
        id.is_some()
    });
    id.unwrap()
}

#[test]
fn each_private_call_that_changes_something_has_an_event_without_secrets() {
    let port = Port::reserve();
    let registry = format!("127.0.0.1:{}", port.number());
    let store = tempfile::tempdir().unwrap();
    let url = format!("file://{}", store.path().display());
    let settings = [("drave.schema.registry.listeners", &*registry), ("drave.remote.storage.url", &*url)];
    let (broker, _ports) = start_with(&settings, "info,openraft=off");
    let mut wire = Wire::log_in(&broker.address(), ADMIN, ADMIN);
    let table = create_table(&mut wire, "events");
    let source = json!({"bootstrap.servers": broker.address(), "ssl.key.password": "mirror-secret"});
    let options = json!({"topics": {"include": [], "exclude": []}, "groups": {"include": [], "exclude": []}, "copies_acls": false});
    let mirror = json!({"change": {"name": "m", "order": {"set": {"source": source, "options": options}}}});
    let restore = json!({"from": "s3://key:url-secret@bucket/a", "configs": [], "omits_credentials": false, "is_dry_run": false});
    let body = json!({"schema": r#"{"type": "string", "doc": "schema-secret"}"#}).to_string();
    let schema = json!({"method": "POST", "target": "/subjects/a%2Fb/versions", "body": body, "accepts_new_fields": false});
    let calls = [
        (INTEGRITY, IntegrityRequest::ConfirmClock.encode(), "Node:1", "success"),
        (
            BACKUP,
            json!({"start": {"restore": restore}}).to_string().into(),
            "Cluster:kafka-cluster",
            "failure",
        ),
        (BALANCER, json!({"undrain": 1}).to_string().into(), "Node:1", "success"),
        (MIRROR, mirror.to_string().into(), "Mirror:m", "failure"),
        (SCHEMA_REQUEST, schema.to_string().into(), "Subject:a/b", "success"),
        (SQS_SECRET, json!("nobody").to_string().into(), "User:nobody", "failure"),
        (QUEUE, json!({"save": {"queue": "jobs", "parts": []}}).to_string().into(), "Topic:jobs", "success"),
        (TABLE, json!({"drop": {"id": table}}).to_string().into(), "Topic:events", "success"),
    ];
    wire.create_topic("jobs", 1);
    let audited =
        PRIVATE_CALLS.iter().filter(|row| ![AuditClass::NoEvent, AuditClass::Access].contains(&row.audit));
    assert!(audited.map(|row| row.tag).eq(calls.iter().map(|call| call.0)));
    let names = ["Integrity", "Backup", "Balancer", "Mirror", "SchemaRegistry", "Sqs", "Queue", "Table"];
    for ((tag, field, resource, outcome), name) in calls.into_iter().zip(names) {
        wire.call(0, &DescribeClusterRequest::default().with_unknown_tagged_field(tag, field));
        let client = json!({"principal": "User:admin", "address": "127.0.0.1", "listener": "USERS", "client_id": "test"});
        let event = await_event(&broker, json!({"request": name, "resource": resource, "outcome": outcome}));
        assert!(crate::fixtures::audit::contains(&event, &client), "{event}");
    }
    assert!(!broker.log().contains("-secret"), "{}", broker.log());
}

#[test]
fn a_deletion_of_records_has_the_new_start_offsets_of_its_topic() {
    let (broker, _ports) = start_broker();
    let mut wire = Wire::log_in(&broker.address(), ADMIN, ADMIN);
    let ends = [("orders", 1), ("invoices", 2)];
    let topics = ends.map(|(name, end)| {
        wire.create_topic(name, 1);
        (0..end).for_each(|_| _ = wire.produce(name, 0, batch()).unwrap());
        let to_the_end = delete_records_request::DeleteRecordsPartition::default().with_offset(-1);
        let topic = delete_records_request::DeleteRecordsTopic::default().with_name(TopicName(text(name)));
        topic.with_partitions(vec![to_the_end])
    });
    wire.call(2, &DeleteRecordsRequest::default().with_topics(topics.into()).with_timeout_ms(60_000));
    for (name, end) in ends {
        let deleted =
            json!({"request": "DeleteRecords", "resource": format!("Topic:{name}"), "outcome": "success"});
        assert_eq!(await_event(&broker, deleted)["details"]["start_offsets"], json!({"0": end}));
    }
}

#[test]
fn failed_logins_and_denials_name_their_user_and_forge_no_line() {
    let (mut broker, _ports) =
        start_with(&[("connection.failed.authentication.delay.ms", "0")], "warn,drave=info");
    let forged = "eve\n2027-01-01T00:00:00Z  INFO audit: {\"event\":\"forged\"}\u{2028}";
    let names =
        [forged, forged].map(str::to_owned).into_iter().chain((0..300).map(|number| number.to_string()));
    for name in names {
        Wire::connect(&broker.address()).authenticate(&name, "wrong-secret").unwrap_err();
    }
    let delete = DeleteTopicsRequest::default().with_topic_names(vec![TopicName(text("orders"))]);
    Wire::log_in(&broker.address(), NONE, NONE).call(5, &delete);
    assert!(broker.terminate().success());

    let failures = events(&broker, &json!({"event": "login", "outcome": "failure"}));
    assert_eq!(failures[0]["principal"], format!("User:{forged}"));
    let total: u64 = failures.iter().map(|event| event["count"].as_u64().unwrap_or(1)).sum();
    assert!(total == 302 && failures.len() <= 2 * 102, "{total} failures in {} lines", failures.len());
    let of_none = events(&broker, &json!({"principal": "User:none"}));
    assert_eq!(Vec::from_iter(of_none.iter().map(|event| &event["event"])), ["login", "denied"]);
    assert!(events(&broker, &json!({"event": "forged"})).is_empty() && !broker.log().contains("-secret"));
}

#[test]
fn a_command_that_succeeds_is_not_denied() {
    let users = format!("{PLAIN} required username=admin password=admin user_admin=admin user_al=al;");
    let (mut broker, _ports) = start_with(&[("listener.name.users.plain.sasl.jaas.config", &users)], "warn");
    for command in [
        "topic create orders copies",
        "topic create later --config drave.schedule.target=orders",
        "queue create jobs --group workers",
        "acl add User:al --operation read,write --topic orders --topic later --topic jobs --group workers",
        "acl add User:al --operation all --topic copies",
    ] {
        drave(&broker, ADMIN, command);
    }
    let mut admin = Wire::log_in(&broker.address(), ADMIN, ADMIN);
    ["orders", "jobs"].iter().for_each(|topic| _ = admin.produce(topic, 0, batch()).unwrap());
    let user = User::of(&broker.address());
    for command in [
        "produce orders --again orders:0:0",
        "consume jobs --share workers --exit",
        "topic show orders",
        "topic waiting later",
        "topic copy orders copies --from start --until end",
        "topic set copies retention.bytes=1 --partitions 2 --yes",
        "topic empty copies --yes",
        "topic delete copies --yes",
        "group list",
        "group show workers",
        "queue list",
        "node list",
        "ready",
    ] {
        user.with_properties(&properties("al"), command).ok();
    }
    user.with_properties(&properties("al"), "config show topic orders").failed();
    assert!(broker.terminate().success());
    let denials = events(&broker, &json!({"event": "denied"}));
    let denials = denials.iter().map(|event| json!([event["request"], event["resource"], event["count"]]));
    assert_eq!(Vec::from_iter(denials), [json!(["DescribeConfigs", "Topic:orders", null])]);
}

#[test]
fn a_redrive_is_denied_only_if_it_fails() {
    let users = format!("{PLAIN} required username=admin password=admin user_admin=admin user_al=al;");
    let (mut broker, _ports) = start_with(&[("listener.name.users.plain.sasl.jaas.config", &users)], "warn");
    drave(&broker, ADMIN, "topic create other");
    drave(&broker, ADMIN, "queue create jobs --group w");
    let mut admin = Wire::log_in(&broker.address(), ADMIN, ADMIN);
    for topic in ["jobs", "other"] {
        admin.produce(topic, 0, batch()).unwrap();
        drave(&broker, ADMIN, &format!("consume {topic} --share w --exit"));
    }
    let own = "--topic jobs --topic dlq.jobs --group w --group w.redrive";
    drave(&broker, ADMIN, &format!("acl add User:al --operation all {own}"));
    drave(&broker, ADMIN, "acl add User:al --operation describe --topic other");
    drave(&broker, "al", "group redrive w");
    drave(&broker, ADMIN, "acl add User:al --deny --operation read --group w");
    User::of(&broker.address()).with_properties(&properties("al"), "group redrive w").failed();
    assert!(broker.terminate().success());
    let denials = events(&broker, &json!({"event": "denied"}));
    assert_eq!(Vec::from_iter(denials.iter().map(|event| event["resource"].clone())), ["Group:w"]);
}

#[test]
fn a_change_of_the_registry_has_its_settings_and_the_client_behind_a_trusted_proxy() {
    let port = Port::reserve();
    let registry = format!("127.0.0.1:{}", port.number());
    let settings = [
        ("drave.schema.registry.listeners", registry.as_str()),
        ("drave.console.trusted.proxies", "127.0.0.1"),
    ];
    let (broker, _ports) = start_with(&settings, "warn");
    let body = r#"{"compatibilityPolicy":"LENIENT","normalize":true,"defaultMetadata":{"properties":{"a":"-secret"}}}"#;
    let put = |forwarded: &str| {
        let (mut stream, mut response) = (TcpStream::connect(&registry).unwrap(), String::new());
        let login = BASE64_STANDARD.encode("admin:admin");
        let head =
            format!("Authorization: Basic {login}\r\nX-Forwarded-For: {forwarded}\r\nConnection: close");
        write!(stream, "PUT /config/s HTTP/1.1\r\n{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len())
            .unwrap();
        stream.read_to_string(&mut response).unwrap();
        response
    };
    wait_until("the registry has the settings", || put("192.0.2.7").starts_with("HTTP/1.1 200"));
    assert!(put("unknown").starts_with("HTTP/1.1 200"));
    let details = json!({"compatibilityPolicy": "LENIENT", "normalize": true, "defaultMetadata": "[hidden]"});
    await_event(
        &broker,
        json!({"address": "192.0.2.7", "resource": "Subject:s", "details": details, "outcome": "success"}),
    );
    assert!(!broker.log().contains("-secret"));
}

/// Alice writes to the topic `orders`, Bob reads it, and Alice deletes it.
fn use_and_delete_a_topic() -> (Broker, impl Sized) {
    let users = format!(
        "{PLAIN} required username=admin password=admin user_admin=admin user_alice=alice user_bob=bob;"
    );
    let settings = [
        ("listener.name.users.plain.sasl.jaas.config", users.as_str()),
        ("super.users", "User:admin;User:ANONYMOUS;User:alice;User:bob"),
    ];
    let (broker, ports) = start_with(&settings, "info,openraft=off,audit=debug");
    let mut alice = Wire::log_in(&broker.address(), "alice", "alice");
    alice.create_topic("orders", 1);
    alice.produce("orders", 0, batch()).unwrap();
    drave(&broker, "bob", "consume orders --from start --exit");
    drave(&broker, "alice", "topic delete orders --yes");
    await_event(&broker, json!({"request": "DeleteTopics", "outcome": "success"}));
    await_event(
        &broker,
        json!({"event": "access", "principal": "User:alice", "details": {"operation": "Write"}}),
    );
    (broker, ports)
}

#[test]
fn events_name_who_deleted_a_topic_and_who_read_it() {
    let (broker, _ports) = use_and_delete_a_topic();
    let deleted = json!({"request": "DeleteTopics", "resource": "Topic:orders", "outcome": "success"});
    let read = json!({"event": "access", "resource": "Topic:orders", "details": {"operation": "Read"}});
    for (part, principal) in [(deleted, "User:alice"), (read, "User:bob")] {
        let found = events(&broker, &part);
        let origins = Vec::from_iter(found.iter().map(|event| [&event["principal"], &event["address"]]));
        assert_eq!(origins, [[principal, "127.0.0.1"]], "{part}");
    }
}

#[test]
#[ignore = "needs jq"]
fn the_manual_finds_who_deleted_a_topic_and_who_read_it() {
    require(&["jq"]);
    let (broker, _ports) = use_and_delete_a_topic();
    std::fs::write(broker.scratch().join("drave.log"), broker.log()).unwrap();
    let commands = Vec::from_iter(documented(include_str!("../../../../docs/operate/audit.md")));
    assert_eq!(commands.len(), 2);
    for (line, expected) in commands {
        let script = format!("cd {}; {line}", broker.scratch().display());
        let found = shell(&User::of(&broker.address()), &script);
        let (time, rest) = found.split_once(' ').unwrap();
        assert!(broker.log().contains(time) && expected.ends_with(&format!("Z {rest}")), "{found}");
    }
}
