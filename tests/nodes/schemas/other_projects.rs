//! The registry with the clients, servers and test suites of other projects. Variables name their installations.

use crate::fixtures::schemas::REGISTRY;
use crate::fixtures::user::{User, shell};
use crate::support::broker::Broker;
use crate::support::java::java_program_with;
use crate::support::port::Port;
use crate::support::process::{Running, run_long};
use crate::support::python::client_command;
use std::path::PathBuf;
use std::process::Command;

/// Each schema is an argument list of `drave schema add`, and a text.
const SCHEMAS: [(&str, &str); 7] = [
    (
        "address - --format avro",
        r#"{"type":"record","name":"Address","fields":[{"name":"city","type":"string"}]}"#,
    ),
    (
        "avro-value - --format avro --reference Address=address@1",
        r#"{"type":"record","name":"Customer","fields":[{"name":"address","type":"Address"}]}"#,
    ),
    (
        "address.proto - --format protobuf",
        r#"syntax = "proto3"; package shop; message Address { string city = 1; }"#,
    ),
    (
        "range.proto - --format protobuf",
        r#"syntax = "proto3"; package shop; import "google/protobuf/descriptor.proto"; message Range { double min = 1; }
        extend google.protobuf.FieldOptions { Range range = 50001; }"#,
    ),
    (
        "protobuf-value - --format protobuf --reference address.proto=address.proto@1 \
         --reference range.proto=range.proto@1",
        r#"syntax = "proto3"; package shop; import "address.proto"; import "range.proto";
        message Customer { Address address = 1 [(range) = { min: -90 }]; }"#,
    ),
    (
        "json-value - --format json",
        r#"{"type":"object","properties":{"name":{"type":"string"},"age":{"type":"integer"}}}"#,
    ),
    (
        "connect-value - --format avro",
        r#"{"type":"record","name":"Row","fields":[{"name":"at","type":{"type":"long","connect.version":1,"connect.name":"at"}}]}"#,
    ),
];

fn installed(variable: &str, what: &str) -> PathBuf {
    let path = std::env::var_os(variable).map(PathBuf::from).filter(|path| path.exists());
    path.unwrap_or_else(|| {
        panic!("this test needs {what}: set {variable} as .github/CONTRIBUTING.md describes")
    })
}

/// A broker, and the URL of its registry.
fn with_registry(port: &Port) -> (Broker, String) {
    let address = format!("127.0.0.1:{}", port.number());
    (Broker::start(&[(REGISTRY.0, &address)]), format!("http://{address}"))
}

/// Returns the ids. `options` end with a space, unless they are empty.
fn register_all(user: &User, options: &str) -> Vec<String> {
    let register = |(words, schema): (&str, &str)| {
        let line = format!("schema add {options}{words}");
        let added = user.run("drave", &Vec::from_iter(line.split(' ')), schema).ok();
        added.split_whitespace().last().unwrap().to_owned()
    };
    SCHEMAS.map(register).into()
}

#[test]
#[ignore = "slow, needs Confluent serializers, Kafka tools"]
fn javas_serializers_and_drave_read_each_others_records_with_references() {
    let jars = installed("DRAVE_CONFLUENT_JARS", "Confluent serializers").join("*");
    let port = Port::reserve();
    let (broker, url) = with_registry(&port);
    let user = User::of(&broker.address());
    register_all(&user, "");
    let customer = |city: &str| format!("{{\"address\":{{\"city\":\"{city}\"}}}}\n");
    user.drave("topic create avro protobuf generated --partitions 1").ok();
    for topic in ["avro", "protobuf"] {
        user.run("drave", &["produce", topic, "--encode"], &customer("Oslo")).ok();
    }
    let mut java = java_program_with("ConfluentSerializers", &[], &[jars]);
    let read = run_long(java.args([&user.address, &url]), b"").ok();
    assert_eq!(read, "avro [Oslo, Rome]\nprotobuf [Oslo, Rome]\ngenerated [Rome]\n");
    for topic in ["avro", "protobuf", "generated"] {
        let decoded = user.drave(&format!("consume {topic} --from start --exit --decode")).ok();
        assert!(decoded.ends_with(&customer("Rome")), "{topic}: {decoded}");
        let versions = user.drave(&format!("schema list {topic}-value")).ok();
        assert!(versions.lines().count() == 1 && versions.contains("@1"), "{topic}: {versions}");
    }
}

#[test]
#[ignore = "slow, needs Karapace"]
fn the_topic_of_karapace_is_taken_over() {
    let mut command = Command::new(installed("DRAVE_KARAPACE", "Karapace"));
    let (mut broker, port) = (Broker::start(&[("offsets.topic.num.partitions", "1")]), Port::reserve());
    let (user, url) = (User::of(&broker.address()), format!("http://127.0.0.1:{}", port.number()));
    command.args(["-m", "karapace"]).current_dir(&user.home).envs([
        ("KARAPACE_BOOTSTRAP_URI", &*user.address),
        ("KARAPACE_PORT", &port.number().to_string()),
        ("KARAPACE_ADVERTISED_HOSTNAME", "127.0.0.1"),
        ("KARAPACE_KARAPACE_REGISTRY", "true"),
        ("KARAPACE_LOG_LEVEL", "WARNING"),
    ]);
    let mut karapace = Running::start(&mut command, &broker.scratch().join("karapace.log"));
    // It refuses changes until it has been elected.
    shell(&user, r#"cd; echo '"int"' > int.avsc; echo '"long"' > long.avsc"#);
    user.await_success(&format!("schema add t {}/int.avsc --registry {url}", user.home.path().display()));
    let ids = register_all(&user, &format!("--registry {url} "));
    let changes = [
        "add t long.avsc",
        "delete t@1 -y",
        "set t --compatibility full",
        "add gone long.avsc",
        "delete gone --permanent -y",
        "set avro-value --compatibility none",
        "set avro-value --reset",
        "set --global --compatibility backward-transitive",
    ];
    shell(&user, &changes.map(|words| format!("cd; drave schema {words} --registry {url}")).join("\n"));
    broker.set(REGISTRY.0, REGISTRY.1);
    broker.restart();
    user.await_success("schema list");
    let verified = user.drave(&format!("schema verify --against {url}"));
    assert!(verified.status.success(), "{verified}\n{}", karapace.said());
    assert!(verified.err.contains("versions: 9"), "{verified}");
    karapace.terminate();
    assert_eq!(register_all(&user, ""), ids);
    assert!(user.register("new", "string") > 9);
    user.drave("status").ok();
}

#[test]
#[ignore = "nightly, needs axonops suite, Python clients"]
fn the_scenarios_for_confluents_registry_pass() {
    let features = installed("DRAVE_AXONOPS_SUITE", "axonops suite");
    let port = Port::reserve();
    let (_broker, url) = with_registry(&port);
    run_long(client_command("registry_scenarios.py").arg(url).arg(features), b"").ok();
}
