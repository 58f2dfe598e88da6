//! Logins with Kerberos, and stores in the JKS format.

mod between_nodes;
mod logins;
mod migration;

use super::logins::{set_key_store, shown_certificate};
use crate::fixtures::settings::ACLS;
use crate::fixtures::user::User;
use crate::support::broker::{Broker, this_build};
use crate::support::certificates::Certificates;
use crate::support::cluster::{BOTH, Cluster};
use crate::support::kdc::{Kdc, SERVICE};
use crate::support::local_cluster::LocalCluster;
use crate::support::port::Port;
use crate::support::process::{Output, run, wait_until};
use crate::support::sample::blocks;
use std::net::TcpListener;
use std::path::Path;

/// The name `bad` keeps its realm, and is therefore refused.
const RULES: &str =
    "RULE:[2:$1-$2@$0](.*-admin@DRAVE.TEST)s/-admin@.*/_root/U,RULE:[1:$1@$0](bad@.*),DEFAULT";

/// Runs `drave` for a user of this realm.
fn drave(kdc: &Kdc, user: &User, words: &str) -> Output {
    run(user.command("drave", &Vec::from_iter(words.split(' '))).envs(kdc.variables()), b"")
}

fn with_properties(kdc: &Kdc, user: &User, properties: &str, words: &str) -> Output {
    let file = user.home.path().join("client.properties");
    std::fs::write(&file, properties).unwrap();
    drave(kdc, user, &format!("{words} --command-config {}", file.display()))
}

/// Runs a script with one argument in the directory of the KDC.
fn shell(kdc: &Kdc, script: &str, argument: &Path) {
    let mut command = kdc.command("sh");
    command.env("JAVA_TOOL_OPTIONS", "-XX:TieredStopAtLevel=1").current_dir(kdc.file(""));
    run(command.args(["-ec", script, "sh"]).arg(argument), b"").ok();
}

/// Writes `node.jks` with a new key.
fn write_key_store(kdc: &Kdc, certificates: &Certificates) {
    let script = r#"rm -f node.jks
        openssl pkcs12 -export -in "$1" -name node -out node.p12 -passout pass:secret
        keytool -importkeystore -srckeystore node.p12 -srcstorepass secret -srcalias node \
          -destkeystore node.jks -deststoretype JKS -deststorepass of-store -destkeypass of-the-key"#;
    shell(kdc, script, &certificates.create("node"));
}

/// A key store and a trust store that keytool has written.
struct JavaStores {
    certificates: Certificates,
    /// The settings of a node, or of a client with the same certificate.
    properties: String,
}

impl JavaStores {
    fn new(kdc: &Kdc) -> JavaStores {
        let certificates = Certificates::new();
        write_key_store(kdc, &certificates);
        let script = "keytool -importcert -noprompt -file \"$1\" -keystore trust.jks -storetype JKS -storepass of-trust";
        shell(kdc, script, certificates.authority().as_ref());
        let properties = format!(
            "ssl.keystore.location={}\nssl.keystore.password=of-store\nssl.key.password=of-the-key\n\
             ssl.truststore.location={}\nssl.truststore.password=of-trust\n",
            kdc.file("node.jks").display(),
            kdc.file("trust.jks").display()
        );
        JavaStores { certificates, properties }
    }
}

/// A node of Kafka or Drave. Both get the same configuration file, JAAS file and JVM options.
struct Site {
    node: LocalCluster,
    /// Uses a listener without a login, as a super user.
    admin: User,
    /// The listener with SASL_PLAINTEXT.
    plain: String,
    /// The listener with SASL_SSL, which also requires a certificate.
    secure: String,
}

impl Site {
    fn start(program: Option<&'static Path>, kdc: &Kdc, stores: &JavaStores) -> Site {
        let jaas = kdc.file("jaas.conf");
        std::fs::write(&jaas, format!("KafkaServer {{ {} }};", kdc.jaas(SERVICE))).unwrap();
        let options = format!("{} -Djava.security.auth.login.config={}", kdc.java_option(), jaas.display());
        let variables = [
            (if program.is_some() { "KAFKA_OPTS" } else { "JDK_JAVA_OPTIONS" }, options),
            ("KRB5RCACHEDIR", kdc.file("").display().to_string()),
        ];
        let node = LocalCluster::single(program, &variables, |port| {
            let advertised = format!(
                "PLAINTEXT://127.0.0.1:{port},CLIENTS://localhost:{},SECURE://localhost:{}",
                port + 1,
                port + 2
            );
            format!(
                "listeners={advertised},CONTROLLER://127.0.0.1:{}
advertised.listeners={advertised}
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CLIENTS:SASL_PLAINTEXT,SECURE:SASL_SSL
listener.name.secure.ssl.client.auth=required
sasl.kerberos.service.name=kafka
sasl.kerberos.principal.to.local.rules={RULES}
connections.max.reauth.ms=3000
offsets.topic.num.partitions=1
{}{}",
                port + 100,
                stores.properties,
                String::from_iter(ACLS.map(|(key, value)| format!("{key}={value}\n")))
            )
        });
        let [plain, secure] = [1, 2].map(|distance| format!("localhost:{}", node.port(1) + distance));
        Site { admin: User::of(&node.address(1)), node, plain, secure }
    }
}

/// One node with the further listener CLIENTS. Returns its address too.
fn prepared_node(kdc: &Kdc, jaas: &str) -> (Cluster, String) {
    let mut cluster = Cluster::prepared(&[BOTH], &[("listener.name.clients.gssapi.sasl.jaas.config", jaas)]);
    let address = cluster.add_listener(1, "CLIENTS", "SASL_PLAINTEXT");
    cluster.node(1).set_variables(&kdc.variables());
    (cluster, address)
}

#[test]
#[ignore = "slow, needs Kerberos"]
fn a_missing_library_key_or_realm_stops_the_start() {
    let kdc = Kdc::start(&["alice"]);
    let refusal = |jaas: &str, variables: &[(&'static str, String)]| {
        let (mut cluster, _) = prepared_node(&kdc, jaas);
        let node = cluster.node(1);
        node.set_variables(variables);
        node.begin();
        assert!(!node.await_end().success());
        node.log()
    };
    let said = refusal(&kdc.jaas("absent"), &[]);
    assert!(said.contains("absent.keytab' not found; install a keytab"), "{said}");
    let said = refusal(&kdc.jaas(SERVICE).replace("kafka_localhost", "alice"), &[]);
    assert!(said.contains("No key table entry found for kafka/localhost"), "{said}");
    let other = [("KRB5_CONFIG", kdc.file("other.conf").display().to_string())];
    let said = refusal(&kdc.jaas(SERVICE), &other);
    assert!(said.contains("set default_realm"), "{said}");
    std::fs::write(kdc.file("other.conf"), "[libdefaults\n").unwrap();
    let said = refusal(&kdc.jaas(SERVICE), &other);
    assert!(said.contains("correct krb5.conf"), "{said}");
    // The loader gives up at the first file with this name.
    std::fs::write(kdc.file("libgssapi_krb5.so.2"), "").unwrap();
    let hidden = [("LD_LIBRARY_PATH", kdc.file("").display().to_string())];
    let said = refusal(&kdc.jaas(SERVICE), &hidden);
    assert!(said.contains("install libgssapi-krb5-2"), "{said}");
    let mut without_kerberos = Cluster::prepared(&[BOTH], &[]);
    without_kerberos.node(1).set_variables(&hidden);
    without_kerberos.begin();
}

#[test]
#[ignore = "slow, needs Kerberos"]
fn commands_use_the_ticket_cache_or_a_jaas_file_and_explain_failures() {
    let kdc = Kdc::start(&["alice"]);
    let (mut cluster, address) = prepared_node(&kdc, &kdc.jaas(SERVICE));
    cluster.begin();
    let user = User::of(&address);
    let list = |properties: &str| with_properties(&kdc, &user, properties, "topic list");
    let bare = "security.protocol=SASL_PLAINTEXT\nsasl.kerberos.service.name=kafka\n";
    let said = list(bare).failed();
    assert_eq!(said.matches("run kinit").count(), 1, "{said}");

    std::fs::write(kdc.file("jaas.conf"), format!("KafkaClient {{ {} }};", kdc.jaas("alice"))).unwrap();
    let options = format!(
        "{} -Djava.security.auth.login.config={}",
        kdc.java_option(),
        kdc.file("jaas.conf").display()
    );
    let mut tool =
        user.command("kafka-topics.sh", &["--list", "--bootstrap-server", &address, "--command-config"]);
    run(tool.arg(user.home.path().join("client.properties")).env("KAFKA_OPTS", options), b"").ok();

    run(kdc.command("kinit").args(["-kt", &kdc.keytab("alice"), "alice"]), b"").ok();
    list(bare).ok();
    let said = list(&bare.replace("kafka\n", "other\n")).failed();
    assert!(said.contains("other/localhost@DRAVE.TEST not found in Kerberos database"), "{said}");
    kdc.freeze();
    list(bare).ok();
    let said = list(&kdc.client("SASL_PLAINTEXT", "alice")).failed();
    assert!(said.contains("the KDC is not responding"), "{said}");
}

/// A keytab that is made from a password has whichever version its author has chosen.
#[test]
#[ignore = "slow, needs Kerberos"]
fn the_key_version_in_the_keytab_does_not_matter() {
    let kdc = Kdc::start(&["alice"]);
    kdc.administer(&format!("modprinc -kvno 9 {SERVICE}"));
    let (mut cluster, address) = prepared_node(&kdc, &kdc.jaas(SERVICE));
    cluster.begin();
    with_properties(&kdc, &User::of(&address), &kdc.client("SASL_PLAINTEXT", "alice"), "topic list").ok();
}

#[test]
#[ignore = "slow, needs Kerberos"]
fn a_command_waits_for_a_slow_kdc() {
    let kdc = Kdc::start(&["alice"]);
    let (mut cluster, address) = prepared_node(&kdc, &kdc.jaas(SERVICE));
    cluster.begin();
    // The command tries this address once its first login has stopped waiting for the ticket.
    let second = TcpListener::bind("127.0.0.1:0").unwrap();
    second.set_nonblocking(true).unwrap();
    let user = User::of(&format!("{address},{}", second.local_addr().unwrap()));
    let alice = kdc.client("SASL_PLAINTEXT", "alice");
    kdc.freeze();
    std::thread::scope(|scope| {
        scope.spawn(|| with_properties(&kdc, &user, &alice, "topic list").ok());
        wait_until("the first login has timed out", || second.accept().is_ok());
        kdc.thaw();
    });
}

#[test]
#[ignore = "slow, needs Kerberos"]
fn a_mirror_names_a_keytab_without_its_key() {
    let kdc = Kdc::start(&["alice"]);
    let (mut cluster, address) = prepared_node(&kdc, &kdc.jaas(SERVICE));
    cluster.begin();
    let file = kdc.file("mirror.properties");
    std::fs::write(&file, kdc.client("SASL_PLAINTEXT", "alice").replace("alice@", "bob@")).unwrap();
    let words = format!("mirror create m --from-bootstrap {address} --from-config {} --yes", file.display());
    let said = drave(&kdc, &User::of(&cluster.bootstrap()), &words).failed();
    assert!(said.contains("cannot use the keytab of sasl.jaas.config for bob@"), "{said}");
}

#[test]
#[ignore = "slow, needs Kerberos, keytool, openssl, python3"]
fn a_listener_reloads_its_jks_file_unless_it_is_damaged() {
    let kdc = Kdc::start(&["alice"]);
    let stores = JavaStores::new(&kdc);
    let site = Site::start(Some(this_build()), &kdc, &stores);
    let (file, first) = (kdc.file("node.jks"), shown_certificate(&site.secure));
    std::fs::write(&file, &std::fs::read(&file).unwrap()[..200]).unwrap();
    let refusal = set_key_store(&site.admin.address, "1", &file).error_message.unwrap_or_default();
    assert!(refusal.contains("node.jks is a truncated or corrupt JKS file"), "{refusal}");
    assert_eq!(shown_certificate(&site.secure), first);

    write_key_store(&kdc, &stores.certificates);
    assert_eq!(set_key_store(&site.admin.address, "1", &file).error_code, 0);
    wait_until("the listener has the new certificate", || shown_certificate(&site.secure) != first);
    let alice = kdc.client("SASL_SSL", "alice") + &stores.properties;
    with_properties(&kdc, &User::of(&site.secure), &alice, "topic list").ok();
}

#[test]
#[ignore = "slow, needs Kerberos"]
fn the_settings_of_the_page_admit_a_user_with_a_ticket() {
    let (kdc, certificates, port) = (Kdc::start(&["alice"]), Certificates::new(), Port::reserve());
    let address = format!("localhost:{}", port.number());
    let [listener, client] = blocks(include_str!("../../../../docs/operate/kerberos.md"), "properties")[..]
    else {
        panic!("the page has settings for a node and for a client")
    };
    let listener = listener
        .replace("\\\n", "")
        .replace("node1.example.com:9093", &address)
        .replace("node1.example.com@EXAMPLE.COM", "localhost@DRAVE.TEST")
        .replace("/etc/drave/node1.keytab", &kdc.keytab(SERVICE));
    let stores =
        certificates.settings(&certificates.create("node")).map(|(key, value)| format!("{key}={value}"));
    let mut node = Broker::prepare(port, listener.lines().map(str::to_owned).chain(stores).collect());
    node.set_variables(&kdc.variables());
    node.begin();
    node.await_log("ready on");

    run(kdc.command("kinit").args(["-kt", &kdc.keytab("alice"), "alice"]), b"").ok();
    let client =
        format!("{client}ssl.truststore.type=PEM\nssl.truststore.location={}", certificates.authority());
    with_properties(&kdc, &User::of(&address), &client, "topic list").ok();
    node.await_log("User:alice");
}
