//! The built-in schema registry, its commands, and schema validation.

use crate::fixtures::schemas::REGISTRY;
use crate::fixtures::settings::ACLS;
use crate::fixtures::user::{User, follow, shell};
use crate::support::broker::{Broker, this_build};
use crate::support::certificates::Certificates;
use crate::support::cluster::{BOTH, Cluster};
use crate::support::port::Port;
use crate::support::python::python;

const VALIDATED: &str = "--partitions 1 --config confluent.value.schema.validation=true";

/// Gives the first nodes a listener each, and returns their ports.
fn listen<const N: usize>(cluster: &mut Cluster) -> [Port; N] {
    std::array::from_fn(|nth| {
        let port = Port::reserve();
        cluster.node(nth as i32 + 1).set(REGISTRY.0, &format!("127.0.0.1:{}", port.number()));
        port
    })
}

#[test]
fn the_first_commands_print_what_the_page_shows() {
    let (first_section, _) = include_str!("../../../docs/use/schemas.md").split_once("\n## ").unwrap();
    follow(first_section, &Broker::start(&[REGISTRY]).address());
}

#[test]
#[ignore = "slow"]
fn a_log_of_many_chunks_is_replayed_after_a_restart() {
    let mut cluster = Cluster::start(1, &[REGISTRY]);
    let user = User::of(&cluster.bootstrap());
    for nth in 0..12 {
        let schema = serde_json::json!({"title": format!("t{nth}"), "description": "x".repeat(500_000)});
        let args = ["schema", "add", &format!("t{nth}"), "-", "--format", "json"];
        user.run("drave", &args, &schema.to_string()).ok();
    }
    let subjects = user.drave("schema list").ok();
    assert_eq!(subjects.lines().count(), 12);
    cluster.node(1).restart();
    User::of(&cluster.bootstrap()).await_text("schema list", &subjects);
}

#[test]
#[ignore = "needs Python clients"]
fn confluents_serializers_work_with_all_formats() {
    let mut cluster = Cluster::prepared(&[BOTH; 3], &[]);
    let ports = listen::<3>(&mut cluster);
    let urls = ports.each_ref().map(|port| format!("http://127.0.0.1:{}", port.number()));
    cluster.begin();
    let (user, script) = (
        User::of(&cluster.bootstrap()),
        concat!(env!("CARGO_MANIFEST_DIR"), "/tests/clients/serializers.py"),
    );
    user.wait_for("ready --nodes 3");
    let args = ["-B", script, &user.address, this_build().to_str().unwrap(), &urls[0], &urls[1], &urls[2]];
    user.run(python().to_str().unwrap(), &args, "").ok();
}

#[test]
#[ignore = "slow"]
fn invalid_scheduled_records_and_dead_letters_are_reported_and_block_nothing() {
    let broker = Broker::start(&[REGISTRY]);
    let user = User::of(&broker.address());
    user.register("t-value", "int");
    user.register("other", "long");
    let script = format!(
        "drave topic create t {VALIDATED}
        drave topic create dlq.t {VALIDATED} --config errors.deadletterqueue.group.enable=true
        drave topic create later --partitions 1 --config drave.schedule.target=t
        echo 1 | drave produce later --value-schema other
        echo 2 | drave produce later --value-schema t-value
        drave consume t --from start --count 1 --decode --group readers
        echo none | drave produce t --key tombstone --null none
        drave config set group g drave.share.ttl.ms=1 share.auto.offset.reset=earliest \
            errors.deadletterqueue.topic.name=dlq.t errors.deadletterqueue.copy.record.enable=true
        drave consume t --share g --exit
        drave consume dlq.t --from start --count 1 --decode"
    );
    assert_eq!(shell(&user, &script), "2\n2\n");
    user.await_text("status", "has set aside 1 ");
    user.await_text("status", "dead letters in topic dlq.t have failed schema validation");
    assert!(
        user.drave("consume __consumer_offsets --from start --exit --decode --grep readers")
            .ok()
            .contains(r#""offset":1"#)
    );
    shell(
        &user,
        "drave topic create jobs; drave config set group w share.auto.offset.reset=earliest; drave topic copy t jobs",
    );
    user.refused("consume jobs --share w --exit --registry http://127.0.0.1:1", "schema registry");
    assert_eq!(user.drave("consume jobs --share w --count 1 --decode --format %v/%c").ok(), "2/1");
    user.drave("topic copy t copy --decode --grep 2").ok();
    user.drave("schema delete t-value --permanent --yes").ok();
    user.refused("produce t --again t:0:0", "requires an active schema of subject t-value");
    user.refused("consume t --from start --exit --decode", "t:0:0: schema 1: Schema not found");
    assert_eq!(user.register("t-value", "int"), 1);
    user.drave("consume t --from start --exit --decode").ok();
}

#[test]
fn backups_mirrors_and_exports_keep_the_ids() {
    let dir = tempfile::tempdir().unwrap();
    let url = format!("file://{}", dir.path().display());
    let with_store = [REGISTRY, ("drave.remote.storage.url", &url)];
    let brokers = [&with_store[..], &with_store, &[REGISTRY], &[REGISTRY]].map(Broker::start);
    let [original, restored, standby, imported] =
        brokers.each_ref().map(|broker| User::of(&broker.address()));
    assert_eq!(["int", "long", "double"].map(|name| original.register("t-value", name)), [1, 2, 3]);
    shell(&original, "drave schema delete t-value@3 --yes; drave schema delete t-value@3 --permanent --yes");
    shell(
        &original,
        "drave topic create t; drave schema delete t-value@1 --yes; drave schema set t-value --compatibility full",
    );
    original.drave("schema set other-value --alias t-value").ok();
    original.refused("schema set other-value --compatibility none", "is an alias");
    assert!(imported.drave("schema export").err.contains("may be assigned again"));
    let export = original.drave("schema export").ok();
    assert!(export.contains("other-value"));
    original.drave("backup create").ok();
    restored.drave("backup restore --yes").ok();
    standby.drave(&format!("mirror create m --from-bootstrap {} --topic t --yes", original.address)).ok();
    standby.await_text("schema export", &export);
    standby.refused("schema delete t-value --yes", "read-only mirror");
    standby.drave("mirror failover m --yes").ok();
    imported.run("drave", &["schema", "import", "-"], export.lines().next().unwrap()).failed();
    for _ in 0..2 {
        imported.run("drave", &["schema", "import", "-"], &export).ok();
    }
    for (user, next_id) in [(restored, 1004), (standby, 1004), (imported, 1004)] {
        assert_eq!(user.drave("schema export").ok(), export);
        assert_eq!(user.register("new", "string"), next_id);
    }
}

#[test]
#[ignore = "slow"]
fn the_users_certificates_and_acls_of_the_broker_apply() {
    let (certificates, mut cluster) = (Certificates::new(), Cluster::prepared(&[BOTH], &ACLS));
    cluster.add_listener(1, "OUTSIDE", "SASL_SSL");
    certificates
        .settings(&certificates.create("node"))
        .iter()
        .for_each(|(key, value)| cluster.node(1).set(key, value));
    cluster.node(1).set("sasl.enabled.mechanisms", "SCRAM-SHA-256,SCRAM-SHA-512");
    let [port] = listen(&mut cluster);
    cluster.begin();
    let user = User::of(&cluster.bootstrap());
    assert_eq!([user.register("t-value", "int"), user.register("secret-value", "long")], [1, 2]);
    shell(&user, "echo right | drave user set al; drave acl add User:al -a read -t t");
    let as_user = |login: &str, words: &str| {
        let (port, authority) = (port.number(), certificates.authority());
        let properties = format!(
            "schema.registry.url=https://localhost:{port}\nschema.registry.ssl.truststore.location={authority}\n{login}"
        );
        let output = user.with_properties(&properties, &format!("schema {words}"));
        (output.status.code().unwrap(), output.out)
    };
    let right = "basic.auth.user.info=al:right";
    assert_eq!(as_user(right, "list"), (0, "t-value\t1\t1\tAVRO\n".into()));
    for (login, words) in [
        ("", "list"),
        ("basic.auth.user.info=al:wrong", "list"),
        ("bearer.auth.token=x", "list"),
        (right, "show 2"),
        (right, "delete t-value --yes"),
    ] {
        assert_eq!(as_user(login, words).0, 5, "{login} {words}");
    }
    shell(&user, "echo changed | drave user set al");
    assert_eq!(as_user(right, "list").0, 5);
}

#[test]
#[ignore = "slow, needs Python clients"]
fn a_client_certificate_is_a_login() {
    log_in_by_certificate(&[("OUTSIDE", "SSL")], "http", "a client certificate is required");
}

#[test]
#[ignore = "slow, needs Python clients"]
fn a_client_certificate_is_a_login_beside_passwords() {
    log_in_by_certificate(
        &[("OUTSIDE", "SSL"), ("USERS", "SASL_SSL")],
        "https",
        "valid credentials are required",
    );
}

/// A client without a certificate uses `scheme`, and receives `refusal`.
fn log_in_by_certificate(listeners: &[(&str, &str)], scheme: &str, refusal: &str) {
    let (certificates, mut cluster) = (Certificates::new(), Cluster::prepared(&[BOTH], &[]));
    for (name, protocol) in listeners {
        cluster.add_listener(1, name, protocol);
    }
    cluster.node(1).set("sasl.enabled.mechanisms", "SCRAM-SHA-256");
    certificates
        .settings(&certificates.create("node"))
        .iter()
        .for_each(|(key, value)| cluster.node(1).set(key, value));
    cluster.node(1).set("ssl.client.auth", "required");
    let [port] = listen(&mut cluster);
    cluster.begin();
    let (user, port, key) = (User::of(""), port.number(), certificates.create("client"));
    let trust = format!("schema.registry.ssl.truststore.location={}", certificates.authority());
    let refused =
        user.with_properties(&trust, &format!("schema list --registry {scheme}://localhost:{port}"));
    assert_eq!(refused.status.code(), Some(5), "{refused}");
    assert!(refused.err.contains(refusal), "{}", refused.err);
    let conf = serde_json::json!({"url": format!("https://localhost:{port}"), "ssl.ca.location": certificates.authority(), "ssl.certificate.location": key});
    let script = format!(
        "import confluent_kafka.schema_registry as it; print(it.SchemaRegistryClient({conf}).get_subjects())"
    );
    assert_eq!(user.run(python().to_str().unwrap(), &["-c", &script], "").ok(), "[]\n");
}
