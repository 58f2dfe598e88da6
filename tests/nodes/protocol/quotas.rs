//! Quotas of clients, set by Kafka's tool or by its requests.

use crate::fixtures::admin::alter;
use crate::fixtures::recordings::assert_recorded;
use crate::support::broker::Broker;
use crate::support::process::poll;
use crate::support::wire::{Wire, batch, batch_of, producing, text};
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
use kafka_protocol::messages::*;
use std::collections::BTreeSet;
use std::time::Instant;

const THROTTLING_QUOTA_EXCEEDED: i16 = 89;

/// The entities that a filter selects, as in `entity`, with the number of their quotas.
fn describe(wire: &mut Wire, filter: &[(&str, i8, Option<&str>)], strict: bool) -> (i16, BTreeSet<String>) {
    let components = filter.iter().map(|(kind, match_type, name)| {
        ComponentData::default()
            .with_entity_type(text(*kind))
            .with_match_type(*match_type)
            .with_match(name.map(text))
    });
    let request =
        DescribeClientQuotasRequest::default().with_components(components.collect()).with_strict(strict);
    let answer = wire.call(1, &request);
    let listed = answer.entries.unwrap_or_default().into_iter().map(|entry| {
        let names: BTreeSet<String> = entry
            .entity
            .iter()
            .map(|part| format!("{}={}", part.entity_type, part.entity_name.as_deref().unwrap_or("*")))
            .collect();
        let rates: BTreeSet<String> =
            entry.values.iter().map(|value| format!("{}={}", value.key, value.value)).collect();
        format!("{names:?} {rates:?}")
    });
    (answer.error_code, listed.collect())
}

/// Error codes and lists of quotas.
pub fn answers(address: &str) -> Vec<String> {
    let mut wire = Wire::connect(address);
    let changes = [
        ("user=alice", "producer_byte_rate", Some(1000.0)),
        ("user=alice", "producer_byte_rate", Some(1000.5)),
        ("user=alice", "request_percentage", Some(12.5)),
        ("user=alice client-id=*", "consumer_byte_rate", Some(5.0)),
        ("user=*", "controller_mutation_rate", Some(0.5)),
        ("client-id=app", "producer_byte_rate", Some(0.0)),
        ("client-id=app", "producer_byte_rate", Some(-1.0)),
        ("client-id=app", "consumer_byte_rate", Some(7.0)),
        ("client-id=app", "consumer_byte_rate", None),
        ("client-id=app", "consumer_byte_rate", None),
        ("client-id=app", "connection_creation_rate", Some(5.0)),
        ("ip=10.0.0.1", "connection_creation_rate", Some(5.0)),
        ("ip=*", "connection_creation_rate", Some(500.0)),
        ("ip=10.0.0.1", "producer_byte_rate", Some(5.0)),
        ("ip=10.0.0.1 user=alice", "connection_creation_rate", Some(5.0)),
        ("user=alice", "retention.ms", Some(5.0)),
        ("topic=a", "producer_byte_rate", Some(5.0)),
        ("user=", "producer_byte_rate", Some(5.0)),
        ("", "producer_byte_rate", Some(5.0)),
    ];
    let change = |(names, key, rate): &(&str, &str, Option<f64>)| {
        format!("{names} {key} {rate:?}: {}", alter(&mut wire, names, key, *rate))
    };
    let mut found: Vec<String> = changes.iter().map(change).collect();
    let filters: [(&[_], bool); 9] = [
        (&[], false),
        (&[("user", 0, Some("alice"))], false),
        (&[("user", 0, Some("alice"))], true),
        (&[("user", 1, None)], true),
        (&[("user", 2, None), ("client-id", 2, None)], true),
        (&[("ip", 2, None)], true),
        (&[("ip", 2, None), ("user", 2, None)], true),
        (&[("user", 0, None)], true),
        (&[("topic", 2, None)], true),
    ];
    // Kafka's broker applies changes after the response.
    let complete = |listed: &(i16, BTreeSet<String>)| listed.1.len() == 5;
    poll(|| Some(describe(&mut wire, &[], false)).filter(complete)).expect("all quotas are listed");
    found.extend(
        filters.iter().map(|(filter, strict)| {
            format!("{filter:?} {strict}: {:?}", describe(&mut wire, filter, *strict))
        }),
    );
    found
}

#[test]
fn quotas_are_accepted_and_described_as_in_kafka() {
    assert_recorded("quotas.txt", &answers(&Broker::start(&[]).address()));
}

fn create(wire: &mut Wire, version: i16, name: &str, partitions: i32) -> (i16, i32) {
    let topic = CreatableTopic::default().with_name(TopicName(text(name)));
    let topic = topic.with_num_partitions(partitions).with_replication_factor(1);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
    let answer = wire.call(version, &request);
    (answer.topics[0].error_code, answer.throttle_time_ms)
}

/// One partition in ten seconds: more pass at once, then no further change does.
pub fn check_topic_changes(address: &str) {
    let mut admin = Wire::connect(address);
    assert_eq!(alter(&mut admin, "client-id=limited", "controller_mutation_rate", Some(0.1)), 0);
    let known = [("client-id", 2, None)];
    poll(|| Some(describe(&mut admin, &known, true)).filter(|found| found.1.len() == 1)).unwrap();
    let mut wire = Wire::named(address, "limited");
    let (first, _) = create(&mut wire, 7, "first", 15);
    let mut found = vec![format!("{first}")];
    // The connection of a client that has to wait is not read.
    let mut wire = Wire::named(address, "limited");
    let (second, wait) = create(&mut wire, 7, "second", 1);
    found.push(format!("{second} {}", (1_000..=150_000).contains(&wait)));
    let mut wire = Wire::named(address, "limited");
    let topic = DeleteTopicState::default().with_name(Some(TopicName(text("first"))));
    let request = DeleteTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
    found.push(format!("{}", wire.call(6, &request).responses[0].error_code));
    found.push(format!("{}", create(&mut admin, 7, "third", 1).0));
    let exceeded = THROTTLING_QUOTA_EXCEEDED;
    assert_eq!(found, ["0".into(), format!("{exceeded} true"), format!("{exceeded}"), "0".into()]);
}

#[test]
fn topic_changes_are_limited_as_in_kafka() {
    check_topic_changes(&Broker::start(&[]).address());
}

#[test]
fn a_client_over_its_quota_is_told_to_wait_and_others_are_not_slowed_down() {
    let broker = Broker::start(&[]);
    let mut admin = Wire::connect(&broker.address());
    admin.create_topic("orders", 1);
    let request = producing("orders", 0, batch_of(&[7; 30_000]));
    let produce = |greedy: &mut Wire| {
        let answer = greedy.call(9, &request);
        assert_eq!(answer.responses[0].partition_responses[0].error_code, 0);
        answer.throttle_time_ms
    };
    let mut exceed_quota = |client, rate| {
        assert_eq!(alter(&mut admin, &format!("client-id={client}"), "producer_byte_rate", Some(rate)), 0);
        let throttled = poll(|| {
            let (mut wire, begun) = (Wire::named(&broker.address(), client), Instant::now());
            let wait = produce(&mut wire);
            (wait >= 1_000).then_some((wire, begun, wait))
        });
        throttled.expect("the quota applies")
    };
    // This wait outlasts the test, so neither its own response nor the next client waits for its end.
    let (_stalled, _, wait) = exceed_quota("stalled", 1.0);
    assert!(wait > 3_600_000, "{wait} ms");
    Wire::connect(&broker.address()).produce("orders", 0, batch()).unwrap();

    let (mut greedy, begun, wait) = exceed_quota("greedy", 10_000.0);
    assert!(wait <= 15_000, "{wait} ms");
    produce(&mut greedy);
    let paused = begun.elapsed();
    assert!(
        paused.as_millis() as i32 >= wait - 100,
        "the connection is read after {paused:?}, not {wait} ms"
    );
}

#[test]
fn connections_beyond_the_quota_of_an_address_are_closed() {
    let broker = Broker::start(&[]);
    let mut admin = Wire::connect(&broker.address());
    assert_eq!(alter(&mut admin, "ip=127.0.0.1", "connection_creation_rate", Some(1.0)), 0);
    let connect = || {
        let mut wire = Wire::reach(&broker.address()).ok()?;
        wire.try_call(3, &ApiVersionsRequest::default()).ok()
    };
    let refused = poll(|| connect().is_none().then_some(()));
    assert!(refused.is_some(), "no connection is refused");
    assert!(poll(connect).is_some(), "a connection is accepted after a while");
    assert_eq!(alter(&mut admin, "ip=127.0.0.1", "connection_creation_rate", None), 0);
}
