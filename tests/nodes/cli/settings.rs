//! Settings: Kafka's checks at startup, and the advertised addresses.

use crate::fixtures::user::drave;
use crate::support::broker::Broker;
use crate::support::port::Port;
use crate::support::wire::Wire;
use kafka_protocol::messages::MetadataRequest;

fn broker(port: Port, keys: &[String]) -> Broker {
    Broker::prepare(port, keys.to_vec())
}

/// Addresses of all brokers in the metadata.
fn advertised(broker: &Broker) -> Vec<(String, i32)> {
    let answer = Wire::connect(&broker.address()).call(9, &MetadataRequest::default());
    answer.brokers.iter().map(|broker| (broker.host.to_string(), broker.port)).collect()
}

#[test]
fn a_broker_with_unusable_settings_does_not_start() {
    let cases = [
        ("authorizer.class.name=com.example.Authorizer", "authorizer.class.name"),
        ("zookeeper.connect=127.0.0.1:2181", "controller.quorum.voters"),
        ("advertised.listeners=", "advertised.listeners"),
        ("log.roll.ms=-1", "log.roll.ms"),
    ];
    for (setting, named) in cases {
        let port = Port::reserve();
        let listener = format!("listeners=PLAINTEXT://127.0.0.1:{}", port.number());
        let mut broker = broker(port, &[listener, setting.to_owned()]);
        broker.begin();
        assert!(!broker.await_end().success(), "{setting}");
        let log = broker.log();
        assert!(log.trim().lines().count() == 1 && log.contains(named), "{setting}: {log}");
    }
}

#[test]
fn an_empty_advertised_host_becomes_the_host_name() {
    let port = Port::reserve();
    let number = port.number();
    let listeners = ["listeners", "advertised.listeners"].map(|key| format!("{key}=PLAINTEXT://:{number}"));
    let mut broker = broker(port, &listeners);
    broker.restart();
    let [(host, reported)] = &*advertised(&broker) else { panic!("one broker") };
    assert_eq!(*reported, i32::from(number));
    let name = rustix::system::uname().nodename().to_string_lossy().into_owned();
    assert!(host.starts_with(&name), "{host}");
}

#[test]
fn a_broker_listens_on_the_ports_that_it_advertises() {
    let port = Port::reserve();
    let address = ("127.0.0.1".to_owned(), i32::from(port.number()));
    let mut broker = broker(
        port.clone(),
        &[
            format!("advertised.listeners=CLIENTS://127.0.0.1:{}", port.number()),
            "listener.security.protocol.map=CLIENTS:PLAINTEXT".to_owned(),
        ],
    );
    broker.restart();
    assert_eq!(advertised(&broker), [address]);
}

#[test]
fn the_file_of_the_configuration_page_starts_a_node() {
    let page = include_str!("../../../docs/reference/configuration.md");
    let file = page.split("```properties\n").nth(1).unwrap().split("```").next().unwrap();
    let file = file.replace("node1", "127.0.0.1").replace("9092", "{port}").replace("/disk", "{dir}/disk");
    let broker = Broker::start_with_file(&file);
    assert_eq!(advertised(&broker), [("127.0.0.1".to_owned(), i32::from(broker.port()))]);
}

#[test]
fn a_secret_that_is_an_unresolved_reference_is_reported_without_its_value() {
    let broker =
        Broker::start(&[("drave.backup.encryption.key", "${file:/etc/drave/backup.properties:key}")]);
    let status = drave(&broker.address(), "status").ok();
    assert!(status.contains("warning: drave.backup.encryption.key on node"), "{status}");
    assert!(status.contains("config.providers") && !status.contains("backup.properties"), "{status}");
}
