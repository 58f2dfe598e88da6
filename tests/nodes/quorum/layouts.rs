//! Kafka's layouts: combined or dedicated controllers, with each kind of security between brokers. As in Kafka, a
//! dedicated controller has the settings of its own listener only, and the two listeners share no credentials.

use crate::fixtures::admin::place;
use crate::fixtures::balancer::fill;
use crate::fixtures::object_store::{MANUAL_BACKUPS, back_up, settings};
use crate::fixtures::user::User;
use crate::support::certificates::Certificates;
use crate::support::cluster::{BOTH, BROKER, CONTROLLER, Cluster, SHORT_SESSION};
use crate::support::kafka::tool_command;
use crate::support::port::Port;
use crate::support::process::{run, wait_until};
use crate::support::quorum::until;

const COMBINED: &[&str] = &[BOTH; 3];
const DEDICATED: &[&str] = &[CONTROLLER, CONTROLLER, CONTROLLER, BROKER, BROKER];
const CLUSTER_ID: &str = "q1Sh-9_ISia_zwGINzRvyQ";
const SCRAM_USER: &str = "SCRAM-SHA-256=[name=NODES,password=secret]";

#[derive(Clone, Copy, PartialEq)]
enum Security {
    Plaintext,
    MutualTls,
    Plain,
    Scram,
}

/// A listener for other nodes.
struct NodeListener {
    name: &'static str,
    protocol: &'static str,
    settings: Vec<(String, String)>,
    _authority: Certificates,
}

impl NodeListener {
    fn new(name: &'static str, mechanism_key: &str, security: Security) -> NodeListener {
        let authority = Certificates::new();
        let own = |key: &str, value: &str| {
            (format!("listener.name.{}.{key}", name.to_lowercase()), value.to_owned())
        };
        let sasl = |mechanism: &str, module: &str, users: &str| {
            let jaas = format!(r#"{module} required username="{name}" password="secret"{users};"#);
            vec![
                (mechanism_key.to_owned(), mechanism.to_owned()),
                own("sasl.enabled.mechanisms", mechanism),
                own(&format!("{}.sasl.jaas.config", mechanism.to_lowercase()), &jaas),
            ]
        };
        let (protocol, settings) = match security {
            Security::Plaintext => ("PLAINTEXT", vec![]),
            Security::MutualTls => {
                let stores = authority.settings(&authority.create(name)).map(|(key, value)| own(key, &value));
                ("SSL", [&stores[..], &[own("ssl.client.auth", "required")]].concat())
            }
            Security::Plain => {
                let module = "org.apache.kafka.common.security.plain.PlainLoginModule";
                ("SASL_PLAINTEXT", sasl("PLAIN", module, &format!(r#" user_{name}="secret""#)))
            }
            Security::Scram => {
                let module = "org.apache.kafka.common.security.scram.ScramLoginModule";
                ("SASL_PLAINTEXT", sasl("SCRAM-SHA-256", module, ""))
            }
        };
        NodeListener { name, protocol, settings, _authority: authority }
    }

    fn configure(&self, cluster: &mut Cluster, id: i32) {
        self.settings.iter().for_each(|(key, value)| cluster.node(id).set(key, value));
    }
}

struct Layout {
    cluster: Cluster,
    roles: Vec<&'static str>,
    of_controllers: NodeListener,
    of_brokers: NodeListener,
}

impl Layout {
    /// Configures the nodes without starting them.
    fn new(roles: &[&'static str], security: Security, own: &[(&str, &str)]) -> Layout {
        // Kafka's controllers cannot use SCRAM among themselves.
        let of_controllers = if security == Security::Scram { Security::Plain } else { security };
        let mut layout = Layout {
            cluster: Cluster::prepared(roles, own),
            roles: roles.to_vec(),
            of_controllers: NodeListener::new(
                "CONTROLLER",
                "sasl.mechanism.controller.protocol",
                of_controllers,
            ),
            of_brokers: NodeListener::new("NODES", "sasl.mechanism.inter.broker.protocol", security),
        };
        layout.nodes().for_each(|id| layout.configure(id));
        layout
    }

    fn nodes(&self) -> impl Iterator<Item = i32> + use<> {
        1..=self.roles.len() as i32
    }

    fn is_broker(&self, id: i32) -> bool {
        self.roles[id as usize - 1] != CONTROLLER
    }

    fn configure(&mut self, id: i32) {
        let map = format!("CONTROLLER:{},PLAINTEXT:PLAINTEXT", self.of_controllers.protocol);
        self.cluster.node(id).set("listener.security.protocol.map", &map);
        self.of_controllers.configure(&mut self.cluster, id);
        if self.is_broker(id) {
            self.cluster.add_listener(id, self.of_brokers.name, self.of_brokers.protocol);
            self.cluster.node(id).set("inter.broker.listener.name", self.of_brokers.name);
            self.of_brokers.configure(&mut self.cluster, id);
        }
    }

    /// Configures another broker without starting it.
    fn add_broker(&mut self) -> i32 {
        let id = self.cluster.add(BROKER);
        self.roles.push(BROKER);
        self.configure(id);
        id
    }

    /// Only the controllers know the user of the brokers.
    fn format_controllers(&self, storage_tool: impl Fn(&[&str])) {
        for id in self.nodes().filter(|id| self.roles[*id as usize - 1] != BROKER) {
            let file = self.cluster.properties(id);
            storage_tool(&["format", "-t", CLUSTER_ID, "-c", &file, "--add-scram", SCRAM_USER]);
        }
    }

    /// A dedicated controller may have no listener at which it could be asked.
    fn await_ready(&mut self, id: i32) {
        if self.is_broker(id) {
            self.cluster.node(id).await_ready();
        }
    }

    fn start(&mut self) -> User {
        self.nodes().for_each(|id| self.cluster.node(id).begin());
        self.nodes().for_each(|id| self.await_ready(id));
        User::of(&self.cluster.bootstrap())
    }

    /// The controllers decide, and all brokers replicate.
    fn check_service(&mut self, user: &User, topic: &str) {
        let brokers = Vec::from_iter(self.nodes().filter(|id| self.is_broker(*id)));
        let address = self.cluster.node(brokers[0]).address();
        place(&address, topic, &brokers, &[("min.insync.replicas", &brokers.len().to_string())]);
        self.cluster.until_whole();
        user.run("drave", &["produce", topic], "record\n").ok();
    }
}

fn forms_grows_and_restarts(roles: &[&'static str], security: Security) {
    let mut layout = Layout::new(roles, security, &[]);
    layout.format_controllers(|words| _ = User::of("").run("kafka-storage", words, "").ok());
    let user = layout.start();
    layout.check_service(&user, "formed");
    let added = layout.add_broker();
    layout.cluster.node(added).restart();
    layout.check_service(&user, "grown");
    for id in layout.nodes() {
        let node = layout.cluster.node(id);
        assert!(node.value("process.roles") != Some(BROKER) || !node.log().contains("starting an election"));
        assert!(node.terminate().success());
        node.begin();
        layout.await_ready(id);
        layout.check_service(&user, &format!("restarted-{id}"));
    }
    assert_eq!(user.drave("consume formed --from start --exit").ok(), "record\n");
}

macro_rules! layouts {
    ($($(#[$attribute:meta])? $name:ident: $roles:ident, $security:ident;)+) => {
        const LAYOUTS: &[(&[&str], Security)] = &[$(($roles, Security::$security),)+];
        $(#[test]
        $(#[$attribute])?
        fn $name() {
            forms_grows_and_restarts($roles, Security::$security);
        })+
    };
}

layouts! {
    #[ignore = "slow"] combined_with_plaintext: COMBINED, Plaintext;
    #[ignore = "slow"] combined_with_mutual_tls: COMBINED, MutualTls;
    #[ignore = "slow"] combined_with_plain: COMBINED, Plain;
    combined_with_scram: COMBINED, Scram;
    #[ignore = "slow"] dedicated_with_plaintext: DEDICATED, Plaintext;
    dedicated_with_mutual_tls: DEDICATED, MutualTls;
    #[ignore = "slow"] dedicated_with_plain: DEDICATED, Plain;
    dedicated_with_scram: DEDICATED, Scram;
}

/// Kafka's storage tool validates a file as its server does.
#[test]
#[ignore = "slow, needs Kafka tools"]
fn kafka_accepts_the_files_of_all_layouts() {
    for (roles, security) in LAYOUTS {
        let mut layout = Layout::new(roles, *security, &[]);
        for id in [1, layout.add_broker()] {
            let file = layout.cluster.properties(id);
            run(tool_command("kafka-storage").args(["format", "-t", CLUSTER_ID, "-c", &file]), b"").ok();
        }
    }
}

/// Every address of a broker that a controller would choose refuses connections, as behind a firewall.
fn block(cluster: &mut Cluster, id: i32, closed: &Port) {
    if cluster.node(id).value("process.roles") == Some(CONTROLLER) {
        cluster.node(id).set("listener.security.protocol.map", "CONTROLLER:SASL_PLAINTEXT,BLOCKED:PLAINTEXT");
        return cluster.node(id).set("inter.broker.listener.name", "BLOCKED");
    }
    let bound = cluster.add_listener(id, "BLOCKED", "PLAINTEXT");
    let listeners = cluster.node(id).value("listeners").unwrap().to_owned();
    let advertised = listeners.replace(&bound, &format!("127.0.0.1:{}", closed.number()));
    cluster.node(id).set("advertised.listeners", &advertised);
}

#[test]
fn a_cluster_whose_controllers_reach_no_broker_fails_over_balances_and_backs_up() {
    let store = tempfile::tempdir().unwrap();
    let url = format!("file://{}", store.path().display());
    let balancer = [("drave.balancer.enable", "true"), ("drave.balancer.interval.ms", "200")];
    let own = [&settings(&url, "")[..], &balancer, &[MANUAL_BACKUPS, SHORT_SESSION]].concat();
    let mut layout = Layout::new(DEDICATED, Security::Plain, &own);
    let closed = [(); 6].map(|()| Port::reserve());
    layout.nodes().zip(&closed).for_each(|(id, closed)| block(&mut layout.cluster, id, closed));
    let user = layout.start();
    fill(&user, "orders", 2, &[1; 3]);
    let logs = |cluster: &mut Cluster| String::from_iter((1..=3).map(|id| cluster.node(id).log()));

    let leader = until(&mut layout.cluster, 4, "a leader", |quorum| Some(quorum.leader).filter(|id| *id > 0));
    layout.cluster.node(leader).kill9();
    layout.check_service(&user, "without-a-controller");
    layout.cluster.node(leader).begin();

    let added = layout.add_broker();
    block(&mut layout.cluster, added, &closed[5]);
    layout.cluster.node(added).restart();
    wait_until("the new broker gets replicas", || {
        let partitions = layout.cluster.metadata(4, "orders").topics.remove(0).partitions;
        partitions.iter().any(|partition| partition.isr_nodes.contains(&added.into()))
    });
    back_up(&user);
    assert!(!logs(&mut layout.cluster).contains("fencing a broker"));

    layout.cluster.until_whole();
    layout.cluster.node(5).kill9();
    wait_until("the session of the broker expires", || {
        logs(&mut layout.cluster).contains("session has expired")
    });
    assert_eq!(user.await_success("consume orders --from start --exit").lines().count(), 30);
}
