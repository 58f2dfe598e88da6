//! Clusters with an SQS listener on each node.

use crate::fixtures::settings::ACLS;
use crate::fixtures::user::User;
use crate::support::cluster::{BOTH, BROKER, Cluster};
use crate::support::port::Port;
use crate::support::process::run_long;
use crate::support::python::client_command;

/// The roles of [`Cluster::steady`].
pub const STEADY: [&str; 3] = [BOTH, BROKER, BROKER];
pub const TOKEN_KEY: (&str, &str) = ("delegation.token.secret.key", "the-key-of-all-secrets");
pub const SCRAM: (&str, &str) = ("sasl.enabled.mechanisms", "SCRAM-SHA-256");

/// An HTTP listener on each node.
pub struct Endpoints {
    ports: Vec<Port>,
}

impl Endpoints {
    /// Sets `key` on each node of a prepared cluster.
    pub fn add(cluster: &mut Cluster, key: &str) -> Endpoints {
        let ports = Vec::from_iter(cluster.bootstrap().split(',').map(|_| Port::reserve()));
        for (id, port) in (1..).zip(&ports) {
            cluster.node(id).set(key, &format!("127.0.0.1:{}", port.number()));
        }
        Endpoints { ports }
    }

    pub fn urls(&self, scheme: &str) -> String {
        let urls = self.ports.iter().map(|port| format!("{scheme}://127.0.0.1:{}", port.number()));
        Vec::from_iter(urls).join(",")
    }
}

/// Prepares a cluster with ACLs and a listener for SCRAM users. The tests administer it through the other listener.
pub fn with_logins(roles: &[&str], protocol: &str, settings: &[(&str, &str)]) -> Cluster {
    let mut cluster = Cluster::prepared(roles, &[&ACLS, settings].concat());
    for id in 1..=roles.len() as i32 {
        cluster.add_listener(id, "USERS", protocol);
    }
    cluster
}

pub struct SqsCluster {
    pub cluster: Cluster,
    pub endpoints: Endpoints,
    user: User,
    monitoring: Endpoints,
}

impl SqsCluster {
    /// Starts a prepared cluster.
    pub fn start(mut cluster: Cluster) -> SqsCluster {
        let endpoints = Endpoints::add(&mut cluster, "drave.sqs.listeners");
        let monitoring = Endpoints::add(&mut cluster, "drave.http.listeners");
        cluster.begin();
        SqsCluster { user: User::of(&cluster.bootstrap()), cluster, endpoints, monitoring }
    }

    /// The variables of `tests/clients/sqs_support.py`.
    pub fn variables(&self) -> Vec<(&'static str, String)> {
        vec![
            ("DRAVE_TEST_HOME", self.user.home.path().display().to_string()),
            ("DRAVE_BOOTSTRAP", self.cluster.bootstrap()),
            ("DRAVE_MONITORING_URLS", self.monitoring.urls("http")),
        ]
    }

    /// Runs a program of `tests/clients`, which must succeed.
    pub fn run(&self, program: &str) -> String {
        let mut command = client_command(program);
        let out = run_long(command.arg(self.endpoints.urls("http")).envs(self.variables()), b"").ok();
        assert!(out.ends_with("ok\n"), "{out}");
        out
    }
}
