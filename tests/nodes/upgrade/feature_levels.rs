//! Feature levels: they rise only once every node supports them, and then keep the previous release out.

use crate::fixtures::releases::previous_release;
use crate::fixtures::user::User;
use crate::support::broker::this_build;
use crate::support::cluster::{BROKER, CONTROLLER, Cluster};
use crate::support::process::poll;
use crate::support::tool_server::quick_tool;
use crate::support::wire::{Wire, text};
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, UpdateFeaturesRequest, UpdateFeaturesResponse,
};
use std::path::Path;

const ROLES: &[&str] = &[CONTROLLER, CONTROLLER, CONTROLLER, BROKER];
const CONTROLLERS: [i32; 3] = [1, 2, 3];
const BROKER_ID: i32 = 4;
/// The node that is upgraded last.
const OLD: i32 = 3;
/// Text before the command that the active controller logs.
const ADVICE: &str = "every node supports higher feature levels";

#[test]
#[ignore = "needs previous release"]
fn levels_rise_once_the_last_controller_is_upgraded() {
    upgrade(|cluster, _| assert_eq!(raise(cluster).error_code, 0));
}

#[test]
#[ignore = "slow, needs Kafka tools, previous release"]
fn kafkas_tool_raises_the_levels_with_the_logged_command() {
    upgrade(|cluster, command| follow(command, &cluster.controller(OLD)));
}

/// `finalise` raises the levels. It gets the command that the active controller has logged.
fn upgrade(finalise: impl FnOnce(&mut Cluster, &str)) {
    let released = previous_release();
    let mut cluster = Cluster::running(&released, ROLES, &[]);
    for node in [1, 2, BROKER_ID] {
        replace(&mut cluster, node, this_build());
    }
    let refused = poll(|| Some(raise(&mut cluster)).filter(|answer| answer.error_code == 95));
    let message = refused.expect("a refusal").error_message.unwrap_or_default();
    assert!(message.to_lowercase().contains(&format!("controller {OLD} ")), "{message:?}");
    assert!(CONTROLLERS.iter().all(|id| !cluster.node(*id).log().contains(ADVICE)));

    replace(&mut cluster, OLD, this_build());
    let command = poll(|| CONTROLLERS.iter().find_map(|id| advice(&cluster.node(*id).log())));
    let command = command.expect("a command in the log of a controller");
    let address = cluster.node(BROKER_ID).address();
    let expected =
        format!("kafka-features.sh --bootstrap-server {address} upgrade --feature drave.version=11");
    assert_eq!(command, expected);
    let (user, create) = (User::of(&address), "topic create clicks --config drave.write.caching=true");
    user.refused(create, "drave.version");
    finalise(&mut cluster, &command);
    assert_eq!(level(&mut cluster, BROKER_ID, "drave.version"), 11);
    user.await_success(create);

    for node in [OLD, BROKER_ID] {
        stop(&mut cluster, node, &released);
        cluster.node(node).begin();
        assert!(!cluster.node(node).await_end().success(), "node {node} runs the previous release");
        let reason = "the cluster uses drave.version 11, which this release does not support";
        assert!(cluster.node(node).log().contains(reason), "node {node} does not say why it stops");
        cluster.node(node).install(this_build());
        cluster.node(node).restart();
    }
}

/// Restarts a node with `program`.
pub(super) fn replace(cluster: &mut Cluster, node: i32, program: &Path) {
    stop(cluster, node, program);
    cluster.node(node).restart();
}

fn stop(cluster: &mut Cluster, node: i32, program: &Path) {
    assert!(cluster.node(node).terminate().success(), "node {node} does not stop cleanly");
    cluster.node(node).install(program);
}

/// Runs the command with Kafka's tool, after a dry run through a controller.
fn follow(command: &str, controller: &str) {
    let words: Vec<&str> = command.split(' ').collect();
    let ["kafka-features.sh", "--bootstrap-server", _, rest @ ..] = &words[..] else { panic!("{command}") };
    let through_controller = [&["--bootstrap-controller", controller], rest].concat();
    let said = quick_tool("kafka-features", &[&through_controller, &["--dry-run"][..]].concat(), "").ok();
    assert!(said.contains("drave.version can be upgraded to 11."), "{said}");
    let said = quick_tool("kafka-features", &words[1..], "").ok();
    assert!(said.contains("drave.version was upgraded to 11."), "{said}");
    let described =
        quick_tool("kafka-features", &["--bootstrap-controller", controller, "describe"], "").ok();
    assert!(described.contains("Feature: drave.version"), "{described}");
}

fn raise(cluster: &mut Cluster) -> UpdateFeaturesResponse {
    let update = FeatureUpdateKey::default().with_feature(text("drave.version")).with_max_version_level(11);
    let request = UpdateFeaturesRequest::default().with_feature_updates(vec![update]);
    Wire::connect(&cluster.node(BROKER_ID).address()).call(2, &request)
}

/// The finalised level of a feature, as `node` reports it.
pub(super) fn level(cluster: &mut Cluster, node: i32, feature: &str) -> i16 {
    let request = ApiVersionsRequest::default()
        .with_client_software_name(text("test"))
        .with_client_software_version(text("1"));
    let answer: ApiVersionsResponse = Wire::connect(&cluster.node(node).address()).call(4, &request);
    let found = answer.finalized_features.iter().find(|found| found.name.as_str() == feature);
    found.map_or(0, |found| found.max_version_level)
}

/// The command that a controller has logged.
fn advice(log: &str) -> Option<String> {
    let line = log.lines().find(|line| line.contains(ADVICE))?;
    line.split_once("run: ").map(|(_, command)| command.trim().to_owned())
}
