//! The console as its pages use it: the rules that keep others out, and the data and changes of users.

use super::metrics::commit;
use crate::fixtures::admin::set_password;
use crate::fixtures::settings::PLAIN;
use crate::fixtures::share::{GROUP, Member, REJECT, TOPIC as JOBS, begin_at_start, leader};
use crate::support::broker::Broker;
use crate::support::certificates::Certificates;
use crate::support::cluster::{BOTH, BROKER, Cluster};
use crate::support::port::Port;
use crate::support::process::{hang_limit, poll, wait_until};
use crate::support::wire::{Wire, batch, batch_of, timestamp};
use config::{ClientConfig, HostPort};
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use transport::dialer::Dialer;

const TOPIC: &str = "orders";
const RECORDS: &str = "POST /api/v1/records";
const COMMAND: &str = "POST /api/v1/command";
const ACTIVITY: &str = "POST /api/v1/activity";
pub const AUTHORIZER: [(&str, &str); 2] = [
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:ANONYMOUS;User:node"),
];

/// A page of the console in a browser.
#[derive(Clone)]
pub struct Visitor {
    pub port: Port,
    headers: String,
    /// For TLS: a configuration file of a Kafka client, which can name a certificate.
    tls: Option<PathBuf>,
}

impl Visitor {
    /// The link in the log of a node.
    pub fn link(&self, node: &Broker) -> String {
        format!("http://localhost:{}/console/#key={}", self.port.number(), key(node))
    }

    fn new(port: Port) -> Visitor {
        let host = format!("localhost:{}", port.number());
        let headers =
            format!("Host: {host}\r\nContent-Type: application/json\r\nSec-Fetch-Site: same-origin\r\n");
        Visitor { port, headers, tls: None }
    }

    /// The same page with another text in its headers.
    fn with(&self, old: &str, new: &str) -> Visitor {
        Visitor { headers: self.headers.replace(old, new), ..self.clone() }
    }

    /// The head of the response, and its body. `None` if the node does not respond.
    fn try_ask(&self, request: &str, body: &str) -> Option<(String, String)> {
        let len = body.len();
        let request = format!(
            "{request} HTTP/1.1\r\n{}Connection: close\r\nContent-Length: {len}\r\n\r\n{body}",
            self.headers
        );
        let response = match &self.tls {
            None => exchange(self.port.number(), &request).ok()?,
            Some(settings) => exchange_with_tls(settings, self.port.number(), &request).ok()?,
        };
        let (head, body) = response.split_once("\r\n\r\n")?;
        Some((head.to_owned(), body.to_owned()))
    }

    fn ask(&self, request: &str, body: &str) -> (String, String) {
        self.try_ask(request, body).expect("a response")
    }

    fn status(&self, request: &str, body: &str) -> u16 {
        self.ask(request, body).0.split(' ').nth(1).unwrap().parse().unwrap()
    }

    fn answer(&self, request: &str, body: &Value) -> Value {
        let (head, body) = self.ask(request, &body.to_string());
        assert!(head.starts_with("HTTP/1.1 200 "), "{request}: {head}\n{body}");
        serde_json::from_str(&body).unwrap()
    }

    fn data(&self, path: &str) -> Value {
        self.answer(&format!("GET /api/v1/{path}"), &Value::Null)
    }

    /// Runs a `drave` command. A change only returns its plan, unless it is confirmed.
    pub fn drave(&self, line: &str, input: &str, is_confirmed: bool) -> Value {
        let words: Vec<&str> = line.split(' ').collect();
        self.answer(COMMAND, &json!({ "words": words, "input": input, "isConfirmed": is_confirmed }))
    }

    /// Waits until the node serves the console.
    pub fn wait(&self) {
        wait_until("the console is open", || {
            let found = self.try_ask("GET /api/v1/session", "");
            found.is_some_and(|(head, _)| head.starts_with("HTTP/1.1 200 "))
        });
    }

    pub fn log_in(&self, credentials: &Value) -> Visitor {
        let (head, body) = self.ask("POST /api/v1/session", &credentials.to_string());
        let cookie = head.lines().find_map(|line| line.strip_prefix("set-cookie: "));
        let cookie = cookie.unwrap_or_else(|| panic!("{head}\n{body}"));
        let secure = if self.tls.is_some() { "; Secure" } else { "" };
        let protected = format!("; Path=/; HttpOnly{secure}; SameSite=Strict");
        assert!(cookie.ends_with(&protected), "{cookie}");
        let headers = format!("{}Cookie: {}\r\n", self.headers, cookie.split(';').next().unwrap());
        Visitor { headers, ..self.clone() }
    }

    /// Logs in by the link in the log of the node.
    pub fn with_link(&self, node: &Broker) -> Visitor {
        self.log_in(&json!({ "key": key(node) }))
    }
}

fn exchange(port: u16, request: &str) -> std::io::Result<String> {
    let mut stream = TcpStream::connect(("127.0.0.1", port))?;
    stream.set_read_timeout(Some(hang_limit()))?;
    stream.write_all(request.as_bytes())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    Ok(response)
}

fn exchange_with_tls(settings: &Path, port: u16, request: &str) -> std::io::Result<String> {
    let config = ClientConfig::from_file(settings).unwrap();
    let dialer = Dialer::new(&config.security).unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let mut stream = dialer.dial(&HostPort { host: "127.0.0.1".into(), port }).await?.stream;
        stream.write_all(request.as_bytes()).await?;
        stream.flush().await?;
        let mut response = String::new();
        stream.read_to_string(&mut response).await?;
        Ok(response)
    })
}

/// The key at the end of the link in the log of a node.
fn key(node: &Broker) -> String {
    let found = poll(|| {
        let log = node.log();
        Some(log.split_once("/console/#key=")?.1.split_whitespace().next()?.to_owned())
    });
    found.expect("a link in the log")
}

/// A cluster whose first node has a console.
pub fn with_console(nodes: usize, own: &[(&str, &str)]) -> (Cluster, Visitor) {
    with_roles(&vec![BOTH; nodes], own)
}

fn with_roles(roles: &[&str], own: &[(&str, &str)]) -> (Cluster, Visitor) {
    let port = Port::reserve();
    let mut cluster = Cluster::prepared(roles, own);
    cluster.node(1).set("drave.http.listeners", &format!("127.0.0.1:{}", port.number()));
    (cluster, Visitor::new(port))
}

pub fn add_password_listener(cluster: &mut Cluster, id: i32) {
    cluster.add_listener(id, "USERS", "SASL_PLAINTEXT");
    cluster.node(id).set("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256");
    cluster.node(id).set("listener.name.users.plain.sasl.jaas.config", PLAIN);
}

#[test]
fn only_the_key_in_the_log_opens_the_console() {
    let (mut cluster, page) = with_console(1, &[]);
    cluster.begin();
    let right = json!({ "key": key(cluster.node(1)) }).to_string();
    for (old, new, credentials, status) in [
        ("", "", r#"{"key":""}"#, 401),
        ("", "", &*right.replace(":\"", ":\"0"), 401),
        ("", "", r#"{"user":"al","password":"a"}"#, 400),
        ("", "", r#"{"certificate":true}"#, 400),
        ("", "", "{", 400),
        ("", "", &format!("{right}{}", " ".repeat(5_000)), 413),
        ("localhost", "evil.example", &right, 403),
        ("same-origin", "cross-site", &right, 403),
        ("application/json", "text/plain", &right, 403),
        ("", "", &right, 200),
    ] {
        let found = page.with(old, new).status("POST /api/v1/session", credentials);
        assert_eq!(found, status, "{new} {}", credentials.trim());
    }
    let user = page.with_link(cluster.node(1));
    let paths =
        ["GET /api/v1/cluster", "GET /api/v1/topics", RECORDS, COMMAND, ACTIVITY, "POST /api/v1/progress"];
    for request in paths {
        assert_eq!(page.status(request, &" ".repeat(5_000)), 401, "{request}");
        assert_eq!(user.with("localhost", "evil.example").status(request, "{}"), 403, "{request}");
    }
    for request in &paths[2..] {
        assert_eq!(user.with("same-origin", "same-site").status(request, "{}"), 403, "{request}");
    }
    assert_eq!(user.data("cluster")["nodes"][0]["state"], "running");
    for (request, body, status) in [
        (RECORDS, r#"{"topic":"nothing"}"#, 404),
        (RECORDS, r#"{"topic":"nothing","filter":["--grep=("]}"#, 400),
        (RECORDS, r#"{"file":"/etc/passwd"}"#, 400),
        (COMMAND, r#"{"words":["import","/etc"]}"#, 400),
        (COMMAND, &" ".repeat(2 << 20), 413),
        ("GET /", "", 308),
        ("GET /api/v1/nothing", "", 404),
        ("GET /console/nothing.js", "", 404),
    ] {
        assert_eq!(user.status(request, body), status, "{request} {body}");
    }
    let (head, body) = page.ask("GET /console/", "");
    assert!(head.contains("content-security-policy: default-src 'none'; script-src 'self'"), "{head}");
    assert!(body.contains("console.js"), "{body}");
    assert_eq!(user.status("DELETE /api/v1/session", ""), 200);
    assert_eq!(user.status("GET /api/v1/cluster", ""), 401, "the session has ended");
}

/// Users see and change in the console what they see and change with a Kafka client.
#[test]
fn users_have_the_rights_of_their_kafka_clients() {
    let (mut cluster, page) = with_console(
        2,
        &[
            ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
            ("super.users", "User:ANONYMOUS;User:node"),
            ("default.replication.factor", "1"),
            ("min.insync.replicas", "1"),
        ],
    );
    for id in [1, 2] {
        add_password_listener(&mut cluster, id);
    }
    cluster.begin();
    let mut admin = Wire::connect(&cluster.node(1).address());
    // Each node leads some of them.
    admin.create_topic(TOPIC, 4);
    assert_eq!(set_password(&mut admin, "sam", "s")[0], 0);
    page.wait();
    assert_eq!(page.data("session")["login"], "password");
    assert_eq!(page.status("POST /api/v1/session", r#"{"user":"al","password":"n"}"#), 401);
    for (name, password, has_rights) in [("node", "n", true), ("al", "a", false), ("sam", "s", false)] {
        let user = page.log_in(&json!({ "user": name, "password": password }));
        assert_eq!(user.data("session")["user"], format!("User:{name}"));
        let topics = user.data("topics");
        let is_listed = topics["topics"].as_array().unwrap().iter().any(|topic| topic["name"] == TOPIC);
        assert_eq!(is_listed, has_rights, "{topics}");
        let status = if has_rights { 200 } else { 403 };
        for (request, body) in [
            (RECORDS, json!({ "topic": TOPIC })),
            (COMMAND, json!({ "words": ["topic", "create", "payments"] })),
            (COMMAND, json!({ "words": ["topic", "delete", TOPIC] })),
            (COMMAND, json!({ "words": ["acl", "list"] })),
        ] {
            assert_eq!(user.status(request, &body.to_string()), status, "{name}: {body}");
        }
        if has_rights {
            // The other node gets the name of the user with the request.
            assert_eq!(user.answer(RECORDS, &json!({ "topic": TOPIC }))["unread"], json!([]));
        }
    }
}

#[test]
fn sessions_end_with_their_password_and_everything_is_logged() {
    let (mut cluster, page) =
        with_console(1, &[("drave.console.enable", "true"), ("drave.console.trusted.proxies", "127.0.0.1")]);
    cluster.add_listener(1, "APPS", "SASL_PLAINTEXT");
    cluster.node(1).set("listener.name.apps.sasl.enabled.mechanisms", "SCRAM-SHA-512");
    add_password_listener(&mut cluster, 1);
    cluster.begin();
    page.wait();
    let admin = page.log_in(&json!({ "user": "node", "password": "n" }));
    admin.drave("user set sam", "first-secret", true);
    let jaas =
        format!("listener.name.users.plain.sasl.jaas.config={}", PLAIN.replace("\"a\"", "\"new-secret\""));
    for (name, password, change) in [
        ("sam", "first-secret", json!(["user", "set", "sam"])),
        ("sam", "next-secret", json!(["user", "delete", "sam"])),
        ("al", "a", json!(["config", "set", "node", "1", jaas])),
    ] {
        let user = page.log_in(&json!({ "user": name, "password": password }));
        assert_eq!(user.status("GET /api/v1/cluster", ""), 200);
        admin.answer(COMMAND, &json!({ "words": change, "input": "next-secret", "isConfirmed": true }));
        wait_until("the session has ended", || user.status("GET /api/v1/cluster", "") == 401);
    }
    assert_eq!(admin.data("session")["user"], "User:node");
    for (scheme, status) in [("http", 403), ("https", 401)] {
        let proxy =
            page.with("Host", &format!("X-Forwarded-For: 192.0.2.7\r\nX-Forwarded-Proto: {scheme}\r\nHost"));
        assert_eq!(proxy.status("POST /api/v1/session", r#"{"user":"al","password":"bad-secret"}"#), status);
    }
    let node = cluster.node(1);
    let deletion = json!({"credentials": {"SCRAM-SHA-512": "delete"}});
    for event in [
        json!({"principal": "User:node", "client_id": "drave", "resource": "User:sam", "details": deletion, "outcome": "success"}),
        json!({"principal": "User:node", "request": "Console", "details": {"action": "user delete"}, "outcome": "success"}),
        json!({"event": "login", "request": "Console", "principal": "User:al", "address": "192.0.2.7", "outcome": "failure"}),
    ] {
        crate::fixtures::audit::await_event(node, event);
    }
    assert!(!node.log().contains("-secret"), "{}", node.log());
}

#[test]
#[ignore = "slow"]
fn lists_and_charts_include_only_what_the_user_may_describe() {
    let (mut cluster, page) = with_console(2, &AUTHORIZER);
    [1, 2].into_iter().for_each(|id| add_password_listener(&mut cluster, id));
    cluster.begin();
    page.wait();
    let [admin, user] = [("node", "n"), ("al", "a")]
        .map(|(name, password)| page.log_in(&json!({ "user": name, "password": password })));
    admin.drave("topic create orders --partitions 2", "", true);
    admin.drave("acl add User:al --operation describe --group readers", "", true);
    for partition in 0..2 {
        admin.drave(&format!("produce orders --partition {partition}"), "a\nb\n", true);
    }
    admin.answer(RECORDS, &json!({ "topic": TOPIC }));
    ["readers", "hidden"].into_iter().for_each(|group| commit(&mut cluster, group, 0));
    let read = |user: &Visitor, part: &str| user.answer(ACTIVITY, &json!({ "part": part }))[part].take();
    let figures =
        ["/lag", "/rates/recordsIn", "/rates/recordsOut", "/rates/bytesOut", "/freeBytes", "/produceMs"];
    let charted = |user: &Visitor| {
        let history = read(user, "history");
        let points = history.as_object().unwrap();
        figures.map(|figure| points.values().any(|point| point.pointer(figure).unwrap().as_f64() > Some(0.0)))
    };
    wait_until("the charts have all figures", || charted(&admin) == [true; 6]);
    assert_eq!((charted(&user), read(&user, "topics")), ([false; 6], json!([])));
    let groups = read(&user, "groups");
    assert_eq!((&groups[0]["topics"], &groups[1]), (&json!({}), &Value::Null), "{groups}");
    assert_eq!(user.answer("POST /api/v1/progress", &json!({ "group": "readers" })), json!([]));
    assert_eq!(user.data("cluster")["traffic"]["recordsIn"], "0");
}

/// The certificate for browsers is that of the listener for clients, and so are its logins.
#[test]
fn logins_and_records_can_cross_the_network_with_tls() {
    let certificates = Certificates::new();
    for (protocol, client_auth, method, credentials, name) in [
        ("SASL_SSL", "none", "password", json!({ "user": "node", "password": "n" }), "User:node"),
        ("SSL", "required", "certificate", json!({ "certificate": true }), "User:CN=al"),
    ] {
        let (mut cluster, page) = with_console(1, &[("ssl.client.auth", client_auth)]);
        cluster.add_listener(1, "SECURE", protocol);
        let node = cluster.node(1);
        for (key, value) in certificates.settings(&certificates.create("node")) {
            node.set(key, &value);
        }
        if protocol == "SASL_SSL" {
            node.set("sasl.enabled.mechanisms", "PLAIN");
            node.set("listener.name.secure.plain.sasl.jaas.config", PLAIN);
        }
        let settings = certificates.settings(&certificates.create("al"));
        let settings = settings.map(|(key, value)| format!("{key}={value}\n")).concat();
        let file = node.scratch().join("client.properties");
        std::fs::write(&file, format!("security.protocol=SSL\n{settings}")).unwrap();
        cluster.begin();
        page.wait();
        assert_eq!(page.data("session")["login"], method);
        assert_eq!(page.status("POST /api/v1/session", r#"{"certificate":true}"#) / 100, 4);
        let user = Visitor { tls: Some(file), ..page }.log_in(&credentials);
        assert_eq!(user.data("session")["user"], name);
        assert_eq!(user.drave("topic list", "", false)["isPlan"], false);
    }
}

#[test]
fn a_plan_warns_of_a_key_without_effect() {
    let (mut cluster, page) = with_console(1, &[]);
    cluster.begin();
    let plan = page.with_link(cluster.node(1)).drave("config set node 1 num.io.threads=9", "", false);
    assert!(plan.to_string().contains("no effect in Drave: num.io.threads"), "{plan}");
}

#[test]
fn the_plan_of_a_tombstone_warns_if_the_topic_is_not_compacted() {
    let (mut cluster, page) = with_console(1, &[]);
    cluster.begin();
    let user = page.with_link(cluster.node(1));
    user.drave("topic create orders", "", true);
    user.drave("produce orders --key k", "v\n", true);
    let plan = user.drave("produce orders --again orders:0:0 --tombstone", "", false);
    assert!(plan["isPlan"] == true && plan.to_string().contains("orders is not compacted"), "{plan}");
}

#[test]
fn changes_happen_once_their_plan_is_confirmed() {
    let (mut cluster, page) = with_console(
        1,
        &[
            ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
            ("super.users", "User:ANONYMOUS"),
        ],
    );
    cluster.begin();
    let user = page.with_link(cluster.node(1));
    for (change, input, list, effect) in [
        ("topic create orders --partitions 3", "", "topic list", r#""orders""#),
        ("topic set orders --partitions 4", "", "topic show orders", r#"["orders","3","#),
        ("config set topic orders retention.ms=3h", "", "config show topic orders", "10800000"),
        ("produce orders --partition 0", "a\nb\n", "topic show orders", r#""0","2"]"#),
        ("produce orders --again orders:0:1 --partition 1", "", "topic show orders", r#""0","1"]"#),
        ("group seek readers --to start --topic orders", "", "group list", r#""readers""#),
        ("acl add User:al --operation read --topic orders", "", "acl list", "User:al"),
        ("user set al", "secret", "user list", r#""al""#),
        ("quota set --user al producer_byte_rate=10MB", "", "quota list", "10000000"),
    ] {
        for is_confirmed in [false, true] {
            let outcome = user.drave(change, input, is_confirmed);
            assert_eq!(outcome["isPlan"], !is_confirmed, "{change}: {outcome}");
            let found = user.drave(list, "", false).to_string();
            assert_eq!(found.contains(effect), is_confirmed, "{change}: {found}");
        }
    }
    for (change, list, effect) in [
        ("quota set --user al --reset producer_byte_rate", "quota list", "10000000"),
        ("user delete al", "user list", r#""al""#),
        ("acl delete User:al --operation read --topic orders", "acl list", "User:al"),
        ("group delete readers", "group list", r#""readers""#),
        ("topic empty orders", "topic show orders", r#""0","2"]"#),
        ("topic delete orders", "topic list", r#""orders""#),
    ] {
        for is_confirmed in [false, true] {
            user.drave(change, "", is_confirmed);
            let found = user.drave(list, "", false).to_string();
            assert_eq!(found.contains(effect), !is_confirmed, "{change}: {found}");
        }
    }
    assert_eq!(user.status(COMMAND, r#"{"words":["topic","delete","orders"]}"#), 404);
    let verify = json!({ "words": ["schema", "verify", "--against", "://"] }).to_string();
    assert!(user.ask(COMMAND, &verify).1.contains("not available in the console"));
}

/// Each node has some of the partitions.
#[test]
fn records_of_all_nodes_are_found_and_exact() {
    const PARTITIONS: usize = 6;
    let (mut cluster, page) =
        with_console(3, &[("default.replication.factor", "1"), ("min.insync.replicas", "1")]);
    cluster.begin();
    Wire::connect(&cluster.node(1).address()).create_topic(TOPIC, PARTITIONS as i32);
    let leaders = cluster.until(1, TOPIC, "leaders", |metadata| {
        let partitions = &metadata.topics.first()?.partitions;
        let led = partitions.iter().filter(|partition| partition.leader_id.0 > 0);
        let leaders: Vec<_> =
            led.map(|partition| (partition.partition_index, partition.leader_id.0)).collect();
        (leaders.len() == PARTITIONS).then_some(leaders)
    });
    let value = |partition: &Value| format!(r#"{{"id":9223372036854775807,"at":{partition}}}"#);
    for (partition, leader) in leaders {
        let address = cluster.node(leader).address();
        let value = value(&partition.into());
        let produced =
            poll(|| Wire::connect(&address).produce(TOPIC, partition, batch_of(value.as_bytes())).ok());
        produced.expect("the leader accepts a record");
    }
    let user = page.with_link(cluster.node(1));
    for (mut query, expected) in [
        (json!({}), PARTITIONS),
        (json!({ "partition": 4 }), 1),
        (json!({ "filter": ["--field=at=4"] }), 1),
        (json!({ "filter": ["--field=id=9223372036854775807"] }), PARTITIONS),
        (json!({ "filter": ["--field=id=9223372036854775808"] }), 0),
        (json!({ "filter": [r"--grep=[12]\}$", "--key=key"] }), 2),
        (json!({ "start": { "before": timestamp() } }), 0),
        (json!({ "start": { "before": timestamp() + 1 } }), PARTITIONS),
        (json!({ "start": { "time": timestamp() } }), PARTITIONS),
        (json!({ "start": { "offset": "1" } }), 0),
        (json!({ "start": { "below": { "0": "1", "1": "0" } } }), 1),
        (json!({ "start": { "from": { "2": "0" } } }), 1),
    ] {
        query["topic"] = TOPIC.into();
        let found = user.answer(RECORDS, &query);
        let records = found["records"].as_array().unwrap();
        assert_eq!((records.len(), &found["hasMore"]), (expected, &Value::Bool(false)), "{query}: {found}");
        assert_eq!(found["unread"], json!([]), "{query}");
        for record in records {
            assert_eq!(record["value"]["text"], value(&record["partition"]));
            assert_eq!(record["offset"], "0");
            assert_eq!(record["key"]["text"], "key");
        }
    }
    let place = json!({ "topic": TOPIC, "partition": 4, "offset": "0", "isKey": true });
    assert_eq!(user.ask("POST /api/v1/content", &place.to_string()).1, "key");
    for group in ["a", "b", "c"] {
        commit(&mut cluster, group, 0);
        let found = user.drave(&format!("group show {group}"), "", false);
        let row = json!([TOPIC, "0", "0", "1", "1", null, null]);
        assert_eq!(found["tables"][0]["rows"], json!([row]), "{group}");
    }
}

#[test]
fn partitions_move_to_another_node() {
    let (mut cluster, page) =
        with_roles(&[BOTH, BROKER], &[("default.replication.factor", "1"), ("min.insync.replicas", "1")]);
    cluster.begin();
    let user = page.with_link(cluster.node(1));
    user.drave("topic create orders --partitions 1", "", true);
    let replicas = || user.drave("topic show orders", "", false)["tables"][0]["rows"][0][3].clone();
    let old = replicas();
    let new = if old == json!(["1"]) { "2" } else { "1" };
    let change = format!("partition move orders 0 --to {new}");
    let plan = user.drave(&change, "", false);
    assert_eq!(plan["tables"][0]["rows"], json!([["orders", "0", old, [new], "0"]]));
    assert_eq!(replicas(), old);
    user.drave(&change, "", true);
    wait_until("the partition has moved", || {
        let moving = user.drave("partition moving", "", false);
        moving["tables"][0]["rows"] == json!([]) && replicas() == json!([new])
    });
    user.drave(&format!("partition move orders 0 --to {},{new}", old[0].as_str().unwrap()), "", true);
    wait_until("the preferred replica leads", || {
        user.drave("topic show orders", "", false)["tables"][0]["rows"][0][2] == old[0]
    });
}

/// The leader of the partition can be the other node.
#[test]
fn a_share_group_shows_records_in_flight_and_returns_dead_letters() {
    let (mut cluster, page) = with_roles(&[BOTH, BROKER], &[]);
    cluster.begin();
    let topic = Wire::connect(&cluster.node(1).address()).create_topic(JOBS, 1);
    let address = cluster.node(leader(&cluster, 1, 0)).address();
    let user = page.with_link(cluster.node(1));
    user.drave("topic create dlq.jobs --config errors.deadletterqueue.group.enable=true", "", true);
    let letters = "errors.deadletterqueue.topic.name=dlq.jobs";
    user.drave(&format!("config set group {GROUP} {letters}"), "", true);
    poll(|| Wire::connect(&address).produce(JOBS, 0, batch()).ok()).expect("a record");
    begin_at_start(&address);
    let mut member = Member::connect(&address, "member", topic);
    let receive = |member: &mut Member| {
        wait_until("the member gets the record", || member.fetch(1) == [0]);
    };
    receive(&mut member);
    let shown = user.drave(&format!("group show {GROUP}"), "", false);
    let line = json!("in flight: 1 record from jobs-0");
    assert!(shown["tables"][0]["heading"].as_array().unwrap().contains(&line), "{shown}");
    member.acknowledge(REJECT, &[0]);
    wait_until("the record is a dead letter", || {
        let found = user.drave(&format!("group dead-letters {GROUP}"), "", false);
        let row = &found["tables"][0]["rows"][0];
        row[2] == "0" && row[8] == "awaits a redrive"
    });
    let redrive = format!("group redrive {GROUP} --record jobs:0:0");
    assert_eq!(user.drave(&redrive, "", false)["isPlan"], true);
    user.drave(&redrive, "", true);
    receive(&mut member);
}

/// Serves a schema for the id 7.
fn schema_registry() -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = stream.unwrap();
            let mut request = [0; 1_000];
            let len = stream.read(&mut request).unwrap();
            assert!(request[..len].starts_with(b"GET /schemas/ids/7"));
            let schema = r#"{"type":"record","name":"Order","fields":[{"name":"id","type":"long"}]}"#;
            let body = if request.starts_with(b"GET /schemas/ids/7/versions") {
                json!([{"subject": "secret", "version": 1}, {"subject": format!("{TOPIC}-value"), "version": 2}])
            } else {
                json!({ "schema": schema })
            };
            let body = body.to_string();
            write!(
                stream,
                "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}",
                body.len()
            )
            .unwrap();
        }
    });
    port
}

#[test]
fn avro_records_are_json() {
    let registry = format!("http://127.0.0.1:{}", schema_registry());
    let (mut cluster, page) = with_console(1, &[("drave.schema.registry.url", &registry)]);
    cluster.begin();
    let mut wire = Wire::connect(&cluster.node(1).address());
    wire.create_topic(TOPIC, 1);
    // Both numbers are 2^63 - 1 and 0 in zigzag form.
    let largest = [0xfe, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01];
    for id in [&largest[..], &[0]] {
        let value = [&[0, 0, 0, 0, 7], id].concat();
        poll(|| wire.produce(TOPIC, 0, batch_of(&value)).ok()).expect("a record");
    }
    let user = page.with_link(cluster.node(1));
    let query = json!({ "topic": TOPIC, "filter": ["--field=id=9223372036854775807"] });
    let found = user.answer(RECORDS, &query);
    assert_eq!(found["records"][0]["value"]["avro"], r#"{"id":9223372036854775807}"#, "{found}");
    assert_eq!(
        found["records"][0]["value"]["origin"],
        format!("Type Order · version 2 of {TOPIC}-value · schema 7")
    );
    assert_eq!(found["records"].as_array().unwrap().len(), 1);
}

/// The coordinator takes a sample each minute.
#[test]
#[ignore = "slow"]
fn a_group_has_a_history() {
    let (mut cluster, page) = with_console(2, &[]);
    cluster.begin();
    let user = page.with_link(cluster.node(1));
    user.drave("topic create orders --partitions 1", "", true);
    user.drave("produce orders", "a\nb\nc\n", true);
    commit(&mut cluster, "readers", 1);
    wait_until("there are two samples", || {
        let samples = user.answer("POST /api/v1/progress", &json!({ "group": "readers" }));
        let samples = samples.as_array().unwrap();
        let is_known = |sample: &Value| sample["consumed"] == "1" && sample["end"] == "3";
        samples.len() > 1 && samples.iter().all(is_known)
    });
}

#[test]
fn the_page_of_another_cluster_is_refused() {
    let (mut cluster, page) = with_console(1, &[]);
    cluster.begin();
    page.wait();
    let user = page.with_link(cluster.node(1));
    let session = user.data("session");
    for (id, status) in [(session["cluster"]["id"].as_str().unwrap(), 200), ("another", 401)] {
        let tab = user.with("Host:", &format!("Drave-Cluster-Id: {id}\r\nHost:"));
        assert_eq!(tab.status("GET /api/v1/cluster", ""), status);
    }
}
