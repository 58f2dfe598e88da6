//! Settings from properties files, environment variables and configuration providers; directories formatted
//! by Kafka's tools.

use crate::support::broker::Broker;
use crate::support::kafka::tool_command;
use crate::support::port::Port;
use crate::support::process::run;
use crate::support::wire::Wire;
use kafka_protocol::messages::DescribeUserScramCredentialsRequest;
use std::fs;

const CLUSTER: &str = "5L6g3nShT-eMCtK--X86sw";

#[test]
#[ignore = "slow, needs Kafka broker, Kafka tools"]
fn a_directory_formatted_by_kafka_storage_is_taken_over() {
    let port = Port::reserve();
    let quorum = Port::reserve();
    let controller = format!("127.0.0.1:{}", quorum.number());
    let keys = vec![
        "process.roles=broker,controller".to_owned(),
        "node.id=1".to_owned(),
        format!("listeners=PLAINTEXT://127.0.0.1:{},CONTROLLER://{controller}", port.number()),
        format!("controller.quorum.bootstrap.servers={controller}"),
        "controller.listener.names=CONTROLLER".to_owned(),
        "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT".to_owned(),
    ];
    let mut broker = Broker::prepare(port, keys);
    let file = broker.scratch().join("server.properties");
    fs::write(&file, broker.keys().join("\n")).unwrap();
    let user = "SCRAM-SHA-256=[name=al,password=secret]";
    let format = ["format", "--standalone", "--cluster-id", CLUSTER, "--add-scram", user, "--config"];
    run(tool_command("kafka-storage").args(format).arg(&file), b"").ok();

    for _ in 0..2 {
        broker.restart();
        let known = Wire::connect(&broker.address()).call(0, &DescribeUserScramCredentialsRequest::default());
        let names: Vec<_> = known.results.iter().map(|user| user.user.to_string()).collect();
        assert_eq!(names, ["al"], "the user from the formatted directory");
        assert!(broker.terminate().success());
    }
    let meta = fs::read_to_string(broker.data().join("meta.properties")).unwrap();
    assert!(meta.contains(&format!("cluster.id={CLUSTER}")), "{meta}");

    let kafka = run(tool_command("kafka-server-start").arg(&file), b"").failed();
    assert!(kafka.contains("FileAlreadyExistsException"), "{kafka}");
    broker.restart();
}
