//! Problems of this node's disks, listeners and coordinators.

use crate::api::{BrokerContext, ControllerContext};
use common::problems::{MAX_DISK_SILENCE, Problem, ProblemSubject};
use common::seam::Clock;
use config::{KeyMistake, Scope};
use metadata::controller::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC};
use metadata::image::ConfigResource;
use net::ConnectionUsage;
use std::collections::BTreeSet;
use std::time::Duration;
use storage::dirs::DirHandle;
use transport::tls::ChainExpiry;

/// How long a rejected connection remains a warning.
const REJECTION_NOTICE: Duration = Duration::from_secs(10 * 60);

pub(super) fn disks(node: &BrokerContext) -> Vec<Problem> {
    node.dirs.all().iter().filter_map(|dir| disk(dir)).collect()
}

fn disk(dir: &DirHandle) -> Option<Problem> {
    let (state, consequence, remedy) = if !dir.is_online() {
        ("has failed", "its replicas are offline", "repair the disk, and restart the node")
    } else if dir.space().unresponsive() >= MAX_DISK_SILENCE {
        ("is not responding", "requests for its partitions are blocked", "stop the node, and repair the disk")
    } else if dir.space().is_low() {
        ("is full", "Produce requests are rejected", "free up space; `drave disk` shows the largest topics")
    } else {
        return None;
    };
    let path = dir.path().display().to_string();
    Some(Problem::new(format!("log directory {path} {state}"), consequence, remedy).key(path))
}

pub(super) fn connection_limit(node: &ControllerContext) -> Vec<Problem> {
    let ConnectionUsage { descriptors, connections, max_connections, since_rejection, .. } =
        node.descriptors.usage();
    let is_full = connections == max_connections;
    if !is_full && since_rejection.is_none_or(|time| time > REJECTION_NOTICE) {
        return vec![];
    }
    let busiest = node.descriptors.busiest_address();
    let summary = format!(
        "node {} has {connections} of the {max_connections} connections that its open file limit of \
         {descriptors} allows{}",
        node.config.node_id,
        busiest.map_or(String::new(), |(address, count)| format!("; {count} are from {address}")),
    );
    let remedy = "restart the application that leaks connections; if none does, raise the open file limit \
                  (ulimit -n, LimitNOFILE) and restart the node";
    vec![if is_full {
        Problem::new(summary, "new clients cannot connect", remedy)
    } else {
        Problem::new(summary, "it has recently reached the limit, and rejected new clients", remedy).warning()
    }]
}

pub(super) fn contradictory_settings(node: &ControllerContext) -> Vec<Problem> {
    let (image, id) = (node.metadata.image(), node.config.node_id);
    let layers = [ConfigResource::all_brokers(), ConfigResource::broker(id)];
    let [default, own] = layers.map(|layer| image.configs.of(&layer).cloned().unwrap_or_default());
    let problems = node.config.contradictions_with([&default, &own]).into_iter().map(|why| {
        let problem = Problem::new(
            format!("node {id} has contradictory settings: {why}"),
            "these settings may not take effect, and would be rejected on a new node or in a dynamic update",
            "correct one of the settings; restart the node if you change its configuration file",
        );
        problem.warning().key(why.to_string())
    });
    problems.collect()
}

pub(super) fn ignored_settings(node: &ControllerContext) -> Vec<Problem> {
    let problem = |(key, mistake): (&str, KeyMistake)| {
        let change = match mistake {
            KeyMistake::OfTopic(Some(meant)) | KeyMistake::Resembles(meant) => replacement(key, meant),
            KeyMistake::OfTopic(None) => {
                "remove the key, and set it on each topic with `drave topic set`".into()
            }
            KeyMistake::Unknown => "correct or remove the key".into(),
        };
        let what = if matches!(mistake, KeyMistake::OfTopic(_)) { "a setting of topics" } else { "unknown" };
        let problem = Problem::new(
            format!("node {} ignores the setting {key}, which is {what}", node.config.node_id),
            "the node behaves as if the key were absent",
            format!("{change}; then restart the node"),
        );
        problem.warning().key(key)
    };
    config::mistaken_keys(&node.config).map(problem).collect()
}

fn replacement(key: &str, meant: &str) -> String {
    let [own, other] =
        [key, meant].map(|name| name.rsplit('.').next().unwrap_or_default().trim_end_matches('s'));
    let has_unit =
        config::keys::find(Scope::Broker, meant).is_some_and(|it| it.family.len() > 1) || other == "byte";
    let unit = if has_unit && own != other { " and convert its value" } else { "" };
    if meant.contains("retention") || meant.contains("cleanup.policy") {
        return format!(
            "check the value, because {meant} also applies to existing data, and can delete it; if you want that \
             value, rename the key to {meant}{unit}; otherwise remove the key"
        );
    }
    format!("if you meant {meant}, rename the key{unit}; otherwise remove it")
}

pub(super) fn mistaken_paths(node: &ControllerContext) -> Vec<Problem> {
    let problem = |(key, dir, syntax): (&str, String, &str)| {
        let problem = Problem::new(
            format!("{key} on node {} looks as if it contained {syntax}: {dir}", node.config.node_id),
            "the node takes the whole text for the name of a directory, and has started empty if that was new",
            format!(
                "stop the node, and write nothing but an absolute path in {key}; to keep the present records, move \
                 the directory there; if that path has the node's earlier data, the node returns to it, and no \
                 longer serves what it has stored since"
            ),
        );
        problem.warning().key(dir)
    };
    config::mistaken_paths(&node.config).into_iter().map(problem).collect()
}

/// Includes the listeners between nodes, which `drave status` does not connect to. Only the remedy names the node, so
/// that a certificate of several nodes is one problem.
pub(super) fn certificates(node: &ControllerContext) -> Vec<Problem> {
    let (id, now) = (node.config.node_id, Clock::wall());
    let expiring = |(expiry, listeners): (ChainExpiry, BTreeSet<&str>)| {
        let state = expiry.certificate.overdue(now)?;
        let consequence = if expiry.certificate.at <= now {
            "new connections of clients and nodes fail"
        } else {
            "clients and nodes will be unable to connect"
        };
        let listeners = Vec::from_iter(listeners).join(", ");
        let place = format!("the keystore of node {id} ({listeners}), and of any other node that has it");
        let problem = if expiry.is_authority {
            let first = "for a root CA, first add the new one to all truststores";
            Problem::new(
                format!("the CA {state}"),
                consequence,
                format!("renew the chain in {place}; {first}"),
            )
        } else {
            Problem::new(
                format!("the {state}"),
                consequence,
                format!("renew it in {place}; no restart is needed"),
            )
        };
        Some(problem.about(ProblemSubject::Certificate { node: id.0 }).key(format!("{expiry:?}")))
    };
    node.security().certificate_expiries().into_iter().filter_map(expiring).collect()
}

/// Only a warning while earlier keys are still in use. The cause is left to the log, because it contains the URL.
pub(super) fn token_keys(node: &ControllerContext) -> Vec<Problem> {
    let failed = |listener: &String| {
        let keys = node.security().of(listener).token_keys().filter(|keys| keys.last_read_failed())?;
        let id = node.config.node_id;
        let summary =
            format!("node {id} cannot load the OAUTHBEARER public keys (JWKS) of listener {listener}");
        let remedy = "see the node's log for the cause; check sasl.oauthbearer.jwks.endpoint.url";
        let problem = if keys.is_empty() {
            Problem::new(summary, "clients cannot authenticate with OAUTHBEARER", remedy)
        } else {
            Problem::new(summary, "tokens signed with a new key are not accepted", remedy).warning()
        };
        Some(problem.key(listener))
    };
    node.config.security.listeners.keys().filter_map(failed).collect()
}

/// The reason can contain setting values, which need the DescribeConfigs permission.
pub(super) fn rejected_listener_settings(node: &ControllerContext) -> Vec<Problem> {
    Vec::from_iter(node.security().has_rejected_settings().then(|| {
        Problem::new(
            format!("node {} cannot apply a listener's dynamic settings", node.config.node_id),
            "its listeners keep their previous certificates and users",
            "see the node's log for the cause; correct the settings and apply them again",
        )
    }))
}

pub(super) fn failed_coordinators(node: &BrokerContext) -> Vec<Problem> {
    let coordinators = [
        (OFFSETS_TOPIC, "groups", node.services.groups.failed_partitions()),
        (TRANSACTIONS_TOPIC, "transactions", node.services.transactions.failed_partitions()),
        (SHARE_STATE_TOPIC, "share groups", node.services.share_coordinator.failed_partitions()),
    ];
    let mut found = vec![];
    for (topic, subject, partitions) in coordinators {
        found.extend(partitions.iter().map(|partition| {
            Problem::new(
                format!("the coordinator on node {} cannot load {topic}-{partition}", node.id),
                format!("the {subject} in this partition are unavailable"),
                "resolve any damage that is reported for this partition; otherwise see the node's log, and \
                 stop the node so that another replica becomes the leader",
            )
        }));
    }
    found
}
