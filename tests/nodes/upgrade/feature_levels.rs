//! Feature levels: they rise only once every node supports them, and then keep earlier releases out.

use crate::fixtures::admin::set_password;
use crate::fixtures::releases::{has_queues, released, releases};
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

const UNSUPPORTED_VERSION: i16 = 35;
const ROLES: &[&str] = &[CONTROLLER, CONTROLLER, CONTROLLER, BROKER];
const CONTROLLERS: [i32; 3] = [1, 2, 3];
const BROKER_ID: i32 = 4;
/// The node that is upgraded last.
const OLD: i32 = 3;
/// The levels of this release. Level 30 of `metadata.version` comes with level 10 of `drave.version`.
const RAISED: [(&str, i16); 5] = [
    ("metadata.version", 30),
    ("transaction.version", 2),
    ("group.version", 1),
    ("share.version", 1),
    ("streams.version", 1),
];
/// Text before the command that the active controller logs.
const ADVICE: &str = "every node supports higher feature levels";

#[test]
#[ignore = "needs earlier releases"]
fn levels_rise_once_the_last_controller_is_upgraded() {
    upgrade(|cluster, _| assert_eq!(raise(cluster).error_code, 0));
}

#[test]
#[ignore = "slow, needs Kafka tools, earlier releases"]
fn kafkas_tool_raises_the_levels_with_the_logged_command() {
    upgrade(|cluster, command| follow(command, &cluster.controller(OLD)));
}

/// `finalise` raises the levels. It gets the command that the active controller has logged.
fn upgrade(finalise: impl FnOnce(&mut Cluster, &str)) {
    let released = released();
    let mut cluster = Cluster::running(&released, ROLES, &[]);
    for node in [1, 2, BROKER_ID] {
        replace(&mut cluster, node, this_build());
    }
    let refused = poll(|| Some(raise(&mut cluster)).filter(|answer| answer.error_code == 95));
    let mut users = Wire::connect(&cluster.node(BROKER_ID).address());
    assert_eq!(set_password(&mut users, "al", "a"), [UNSUPPORTED_VERSION; 2], "old nodes cannot read users");
    let message = refused.expect("a refusal").error_message.unwrap_or_default();
    assert!(message.contains(&format!("Controller {OLD} ")), "{message:?}");
    assert!(CONTROLLERS.iter().all(|id| !cluster.node(*id).log().contains(ADVICE)));

    replace(&mut cluster, OLD, this_build());
    let command = poll(|| CONTROLLERS.iter().find_map(|id| advice(&cluster.node(*id).log())));
    let command = command.expect("a command in the log of a controller");
    let address = cluster.node(BROKER_ID).address();
    let levels = RAISED.map(|(name, level)| format!(" --feature {name}={level}")).concat();
    let expected = format!("kafka-features.sh --bootstrap-server {address} upgrade{levels}");
    assert_eq!(command, expected);
    finalise(&mut cluster, &command);
    let finalised = finalised(&mut cluster);
    let mut raised = [&RAISED[..], &[("drave.version", 10)]].concat();
    raised.sort_unstable();
    let raised: Vec<_> = raised.into_iter().map(|(name, level)| (name.to_owned(), level)).collect();
    assert_eq!(finalised, raised);

    assert_eq!(set_password(&mut users, "al", "a"), [0, 0]);

    for node in [OLD, BROKER_ID] {
        stop(&mut cluster, node, &released);
        cluster.node(node).begin();
        assert!(!cluster.node(node).await_end().success(), "node {node} runs an earlier release");
        let reason = "change kind 14 version 1 is not known to this release";
        assert!(cluster.node(node).log().contains(reason), "node {node} does not say why it stops");
        cluster.node(node).install(this_build());
        cluster.node(node).restart();
    }
}

/// Earlier brokers would ignore the settings of this release, and their controllers refuse all other changes of a topic
/// with one. So neither an old controller accepts them, nor a new one before the last upgrade.
#[test]
#[ignore = "slow, needs earlier releases"]
fn settings_of_this_release_wait_for_the_last_upgrade() {
    // From 0.4.0 on, releases know all settings of topics.
    for released in releases().into_iter().take(3) {
        let (setting, level) = if has_queues(&released) {
            ("drave.schedule.max.records=10", "drave.version 6")
        } else {
            ("drave.schedule.target=later", "drave.version 5")
        };
        let mut cluster = Cluster::running(&released, ROLES, &[]);
        replace(&mut cluster, BROKER_ID, this_build());
        let user = User::of(&cluster.node(BROKER_ID).address());
        let change = |setting: &str| user.drave(&format!("topic set orders {setting}"));
        let accepts_others = || poll(|| change("retention.ms=1").status.success().then_some(()));
        poll(|| user.drave("topic create orders").status.success().then_some(())).expect("a topic");
        change(setting).failed();
        assert_eq!(accepts_others(), Some(()), "the controller has an earlier release");

        for node in [1, 2] {
            replace(&mut cluster, node, this_build());
        }
        stop(&mut cluster, OLD, &released);
        let refused = poll(|| Some(change(setting).failed()).filter(|why| why.contains(level)));
        assert!(refused.is_some(), "the new controller names the level");
        assert_eq!(accepts_others(), Some(()), "the controller has this release");
        cluster.node(OLD).restart();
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
    assert!(said.contains("metadata.version can be upgraded to 30."), "{said}");
    let said = quick_tool("kafka-features", &words[1..], "").ok();
    assert!(said.contains("metadata.version was upgraded to 30."), "{said}");
    let described =
        quick_tool("kafka-features", &["--bootstrap-controller", controller, "describe"], "").ok();
    assert!(described.contains("Feature: drave.version"), "{described}");
}

fn raise(cluster: &mut Cluster) -> UpdateFeaturesResponse {
    let update =
        |(name, level)| FeatureUpdateKey::default().with_feature(text(name)).with_max_version_level(level);
    let updates = RAISED.map(update);
    let request = UpdateFeaturesRequest::default().with_feature_updates(updates.into());
    Wire::connect(&cluster.node(BROKER_ID).address()).call(2, &request)
}

fn finalised(cluster: &mut Cluster) -> Vec<(String, i16)> {
    let request = ApiVersionsRequest::default()
        .with_client_software_name(text("test"))
        .with_client_software_version(text("1"));
    let answer: ApiVersionsResponse = Wire::connect(&cluster.node(BROKER_ID).address()).call(4, &request);
    answer
        .finalized_features
        .iter()
        .filter(|feature| !metadata::features::BUILT_IN.contains(&feature.name.as_str()))
        .map(|feature| (feature.name.to_string(), feature.max_version_level))
        .collect()
}

/// The command that a controller has logged.
fn advice(log: &str) -> Option<String> {
    let line = log.lines().find(|line| line.contains(ADVICE))?;
    line.split_once("run: ").map(|(_, command)| command.trim().to_owned())
}
