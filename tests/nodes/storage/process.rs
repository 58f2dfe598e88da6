//! The process: start, clean shutdown, and recovery after a kill.

use crate::support::broker::Broker;
use crate::support::port::Port;

#[test]
fn a_broker_stops_cleanly_and_recovers_after_a_kill() {
    let mut broker = Broker::start(&[]);
    assert!(broker.terminate().success());
    assert!(broker.log().contains("stopped"), "the log must end with the shutdown");
    broker.restart();
    broker.kill9();
    broker.restart();
    assert!(broker.terminate().success());
}

#[test]
fn a_configuration_file_for_both_roles_starts_a_node() {
    let controller = Port::reserve();
    let file = "process.roles=broker,controller
node.id=1
controller.quorum.voters=1@127.0.0.1:{controller}
listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}
advertised.listeners=PLAINTEXT://127.0.0.1:{port}
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT
log.dirs={dir}/data
offsets.topic.replication.factor=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
default.replication.factor=1
min.insync.replicas=1
group.initial.rebalance.delay.ms=0
";
    let mut broker = Broker::start_with_file(&file.replace("{controller}", &controller.number().to_string()));
    assert!(broker.data().join("meta.properties").exists(), "the configured log directory must be formatted");
    assert!(broker.terminate().success());
}
