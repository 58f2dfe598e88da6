//! Nodes that lose the ClusterAction permission. No node is a super user. Clients use a plaintext listener, and are.

use super::renewal::{Load, Stop, TOPIC};
use crate::fixtures::admin::set_password;
use crate::fixtures::user::User;
use crate::support::certificates::Certificates;
use crate::support::cluster::{BOTH, BROKER, CONTROLLER, Cluster, SHORT_SESSION};
use crate::support::process::wait_until;
use crate::support::quorum;
use crate::support::wire::{Wire, batch, text};
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::{DeleteAclsRequest, ListGroupsRequest};
use std::path::Path;

const COMBINED: &[&str] = &[BOTH, BOTH, BOTH, BROKER];
const DEDICATED: &[&str] = &[BROKER, BROKER, BROKER, CONTROLLER];

#[derive(Clone, Copy, PartialEq)]
enum Login {
    MutualTls,
    Scram,
}

struct Secured {
    cluster: Cluster,
    roles: &'static [&'static str],
    login: Login,
    certificates: Certificates,
}

impl Secured {
    /// The cluster first runs without security, to store the users and their ACLs.
    fn start(roles: &'static [&'static str], login: Login, has_acls: bool) -> Secured {
        let open = ("allow.everyone.if.no.acl.found", if has_acls { "false" } else { "true" });
        let authorizer = ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
        let cluster = Cluster::of(roles, &[authorizer, open, ("super.users", SUPER_USERS), SHORT_SESSION]);
        let mut secured = Secured { cluster, roles, login, certificates: Certificates::new() };
        let mut wire = Wire::connect(&secured.cluster.node(1).address());
        for id in secured.nodes() {
            set_password(&mut wire, &format!("node{id}"), "secret");
            if has_acls {
                secured.through(1).drave(&acl("add", id)).ok();
            }
        }
        set_password(&mut wire, "admin", "secret");
        wire.create_topic(TOPIC, 1);
        secured.nodes().for_each(|id| secured.await_user(id, "admin"));
        secured.cluster.until_whole();
        secured.nodes().for_each(|id| secured.cluster.node(id).kill9());
        secured.nodes().for_each(|id| secured.secure(id));
        secured.nodes().for_each(|id| secured.cluster.node(id).begin());
        secured.await_health();
        secured
    }

    fn nodes(&self) -> impl Iterator<Item = i32> + use<> {
        1..=self.roles.len() as i32
    }

    fn brokers(&self) -> Vec<i32> {
        self.nodes().filter(|id| self.roles[*id as usize - 1] != CONTROLLER).collect()
    }

    fn protocol(&self) -> &'static str {
        if self.login == Login::Scram { "SASL_PLAINTEXT" } else { "SSL" }
    }

    /// The settings with which a node or a command logs in.
    fn credentials(&self, name: &str, prefix: &str) -> Vec<(String, String)> {
        if self.login == Login::MutualTls {
            let settings = self.certificates.settings(&self.certificates.create(name));
            return settings.map(|(key, value)| (key.to_owned(), value)).into();
        }
        let module = "org.apache.kafka.common.security.scram.ScramLoginModule";
        let jaas = format!("{module} required username=\"{name}\" password=\"secret\";");
        vec![(format!("{prefix}sasl.jaas.config"), jaas)]
    }

    fn secure(&mut self, id: i32) {
        let (protocol, name) = (self.protocol(), format!("node{id}"));
        let prefix = |listener| format!("listener.name.{listener}.scram-sha-256.");
        let settings = ["nodes", "controller"].map(|listener| self.credentials(&name, &prefix(listener)));
        if self.brokers().contains(&id) {
            self.cluster.add_listener(id, "NODES", protocol);
            self.cluster.node(id).set("inter.broker.listener.name", "NODES");
        }
        let node = self.cluster.node(id);
        let protocols = node.value("listener.security.protocol.map").unwrap_or_default();
        let protocols = protocols.replace("CONTROLLER:PLAINTEXT", &format!("CONTROLLER:{protocol}"));
        node.set("listener.security.protocol.map", &protocols);
        settings.iter().flatten().for_each(|(key, value)| node.set(key, value));
        node.set("ssl.client.auth", "required");
        node.set("ssl.principal.mapping.rules", "RULE:^CN=(.*)$/$1/");
        for key in ["enabled.mechanisms", "mechanism.inter.broker.protocol", "mechanism.controller.protocol"]
        {
            node.set(&format!("sasl.{key}"), "SCRAM-SHA-256");
        }
    }

    fn through(&mut self, broker: i32) -> User {
        User::of(&self.cluster.node(broker).address())
    }

    /// Repeats a command at a controller listener until it succeeds.
    fn through_controller(&self, id: i32, command: &str) {
        let settings =
            self.credentials("admin", "").into_iter().map(|(key, value)| format!("{key}={value}\n"));
        let protocol = format!("security.protocol={}\nsasl.mechanism=SCRAM-SHA-256", self.protocol());
        let (user, properties) =
            (User::of(&self.cluster.controller(id)), settings.collect::<String>() + &protocol);
        wait_until(command, || user.with_properties(&properties, command).status.success());
    }

    fn has_user(&mut self, id: i32, name: &str) -> bool {
        contains(&self.cluster.node(id).data(), name.as_bytes())
    }

    fn await_user(&mut self, id: i32, name: &str) {
        wait_until("the node stores the user", || self.has_user(id, name));
    }

    fn serves_clients(&mut self, id: i32) -> bool {
        let wire = Wire::reach(&self.cluster.node(id).address());
        wire.and_then(|mut wire| wire.try_call(0, &ListGroupsRequest::default())).is_ok()
    }

    fn await_health(&mut self) {
        for id in self.brokers() {
            wait_until("the broker serves clients", || self.serves_clients(id));
        }
        self.cluster.until_whole();
        self.through(1).await_success("status");
    }

    /// Revokes the permission of a broker, and restores it.
    fn revoke_and_restore(&mut self, id: i32, load: &Load) {
        let (witness, user) = (id % 3 + 1, format!("created-without-{id}"));
        let admin = self.through(witness);
        let mut own = Wire::connect(&self.cluster.node(id).address());
        assert_eq!(
            own.call(2, &deletion(id)).filter_results[0].matching_acls.len(),
            1,
            "through the broker itself"
        );
        set_password(&mut Wire::connect(&self.cluster.node(witness).address()), &user, "secret");
        wait_until("the broker is fenced", || self.cluster.is_fenced(witness, id));
        load.await_progress();
        admin.await_text("status", &format!("drave acl add 'User:node{id}' --operation cluster-action"));
        self.cluster.node(id).await_log("lacks the ClusterAction permission on the cluster");
        let denial = format!("User:node{id} is denied ClusterAction");
        wait_until("a denial", || self.nodes().any(|other| self.cluster.node(other).log().contains(&denial)));
        if self.roles[id as usize - 1] == BROKER {
            wait_until("the broker turns clients away", || !self.serves_clients(id));
            assert!(!self.has_user(id, &user), "node {id} still receives credentials");
        } else {
            self.await_user(id, &user);
        }
        admin.drave(&acl("add", id)).ok();
        self.await_user(id, &user);
        self.await_health();
        load.await_progress();
    }

    fn await_writes(&mut self) {
        self.await_health();
        let addresses = Vec::from_iter(self.brokers().into_iter().map(|id| self.cluster.node(id).address()));
        let accepts = |address: &String| Wire::connect(address).produce(TOPIC, 0, batch()).is_ok();
        wait_until("the leader acknowledges a record", || addresses.iter().any(accepts));
    }
}

const SUPER_USERS: &str = "User:ANONYMOUS;User:admin";

fn acl(action: &str, node: i32) -> String {
    format!("acl {action} User:node{node} --operation cluster-action --on-cluster")
}

fn deletion(node: i32) -> DeleteAclsRequest {
    const ANY: i8 = 1;
    let filter = DeleteAclsFilter::default().with_resource_type_filter(ANY).with_pattern_type_filter(ANY);
    let filter = filter.with_resource_name_filter(None).with_host_filter(None).with_operation(ANY);
    let filter = filter.with_principal_filter(Some(text(format!("User:node{node}"))));
    DeleteAclsRequest::default().with_filters(vec![filter.with_permission_type(ANY)])
}

fn contains(path: &Path, text: &[u8]) -> bool {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|entry| contains(&entry.path(), text)),
        Err(_) => std::fs::read(path).is_ok_and(|bytes| bytes.windows(text.len()).any(|it| it == text)),
    }
}

/// Every broker takes its turn, and so do the leader of the partition and the active controller.
fn each_broker_loses_and_regains_its_permission(roles: &'static [&'static str], login: Login) {
    let mut secured = Secured::start(roles, login, true);
    let addresses =
        Vec::from_iter(secured.brokers().into_iter().map(|id| secured.cluster.node(id).address()));
    let load = Load::default();
    std::thread::scope(|scope| {
        scope.spawn(|| load.run(&addresses));
        let _stop = Stop(&load);
        secured.brokers().into_iter().for_each(|id| secured.revoke_and_restore(id, &load));
    });
}

macro_rules! table {
    ($($name:ident: $roles:ident, $login:ident;)*) => {$(
        #[test]
        #[ignore = "slow"]
        fn $name() {
            each_broker_loses_and_regains_its_permission($roles, Login::$login);
        }
    )*};
}

table! {
    combined_nodes_with_mutual_tls: COMBINED, MutualTls;
    combined_nodes_with_scram: COMBINED, Scram;
    dedicated_controller_with_mutual_tls: DEDICATED, MutualTls;
    dedicated_controller_with_scram: DEDICATED, Scram;
}

#[test]
#[ignore = "slow"]
fn the_deletion_of_every_acl_can_be_undone_after_a_restart() {
    let mut secured =
        Secured::start(&[BROKER, BROKER, CONTROLLER, CONTROLLER, CONTROLLER], Login::Scram, true);
    secured.nodes().for_each(|id| secured.through_controller(3, &acl("delete", id)));
    wait_until("the brokers turn clients away", || !secured.serves_clients(1) && !secured.serves_clients(2));
    secured.nodes().for_each(|id| secured.cluster.node(id).kill9());
    secured.nodes().for_each(|id| secured.cluster.node(id).begin());
    secured.nodes().for_each(|id| secured.through_controller(3 + id % 3, &acl("add", id)));
    secured.await_writes();
}

#[test]
#[ignore = "slow"]
fn the_first_acl_of_an_open_cluster_can_be_undone_after_a_failover() {
    let mut secured = Secured::start(COMBINED, Login::MutualTls, false);
    let first = |action| format!("acl {action} User:al --operation describe --on-cluster");
    let leader = quorum::until(&mut secured.cluster, 1, "a leader", |quorum| Some(quorum.leader));
    secured.through(leader).drave(&first("add")).ok();
    wait_until("the broker turns clients away", || !secured.serves_clients(4));
    secured.cluster.node(leader).kill9();
    secured.through_controller(leader % 3 + 1, &first("delete"));
    secured.cluster.node(leader).begin();
    secured.await_writes();
}

#[test]
#[ignore = "slow"]
fn the_brokers_report_a_sole_voter_without_the_permission() {
    let mut secured = Secured::start(&[BOTH, BROKER, BROKER], Login::Scram, true);
    let admin = secured.through(2);
    admin.drave("topic create spread --partitions 3").ok();
    admin.drave(&acl("delete", 1)).ok();
    admin.await_text("status", "node 1 lacks the ClusterAction permission");
    secured.cluster.node(2).await_log("User:node1 is denied ClusterAction");
    secured.cluster.node(1).await_log("lacks the ClusterAction permission on the cluster");
    admin.drave(&acl("add", 1)).ok();
    secured.await_writes();
}

/// Sessions would outlast the test.
#[test]
#[ignore = "slow"]
fn the_active_controller_keeps_its_broker_and_fences_all_others_at_once() {
    let mut secured = Secured::start(&[BOTH; 3], Login::MutualTls, false);
    for id in secured.nodes() {
        secured.cluster.node(id).set("broker.session.timeout.ms", "3600000");
        assert!(secured.cluster.node(id).terminate().success());
        secured.cluster.node(id).begin();
        secured.await_health();
    }
    secured.through(1).drave("acl add User:al --operation describe --on-cluster").ok();
    wait_until("only the active controller serves", || {
        let leader = quorum::until(&mut secured.cluster, 1, "a leader", |quorum| Some(quorum.leader));
        secured.nodes().all(|id| secured.cluster.is_fenced(1, id) == (id != leader))
    });
}

#[test]
#[ignore = "slow"]
fn a_removed_voter_without_the_permission_is_shut_out() {
    let mut secured = Secured::start(&[BOTH; 3], Login::MutualTls, true);
    let voters = quorum::until(&mut secured.cluster, 1, "the voters", |quorum| Some(quorum.voters.clone()));
    let directory = storage::kafka_uuid::encode(quorum::directory(&voters, 3).unwrap());
    let (admin, address) = (secured.through(1), secured.cluster.node(1).address());
    admin.drave(&acl("delete", 3)).ok();
    let removal = ["--bootstrap-server", &address, "remove-controller", "-i", "3", "-d", &directory];
    admin.run("kafka-metadata-quorum", &removal, "").ok();
    set_password(&mut Wire::connect(&address), "created-later", "secret");
    secured.await_user(2, "created-later");
    wait_until("the node turns clients away", || !secured.serves_clients(3));
    assert!(!secured.has_user(3, "created-later"));
    admin.drave(&acl("add", 3)).ok();
    secured.await_writes();
}
