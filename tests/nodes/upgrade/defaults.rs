//! The defaults that change with `drave.version` 11 apply only to new topics and groups.

use super::feature_levels::replace;
use crate::fixtures::releases::previous_release;
use crate::fixtures::user::User;
use crate::support::broker::this_build;
use crate::support::cluster::{BOTH, Cluster, DEFAULT_DURABILITY};
use crate::support::wire::{Wire, batch_of};
use std::path::Path;

#[test]
#[ignore = "needs previous release"]
fn existing_topics_and_share_groups_keep_their_behaviour() {
    let mut cluster = Cluster::running(&previous_release(), &[BOTH; 3], &DEFAULT_DURABILITY);
    let user = User::of(&cluster.bootstrap());
    user.await_success("topic create jobs --replicas 3");
    user.await_success("topic create before");
    let leader = cluster.metadata(1, "jobs").topics[0].partitions[0].leader_id.0;
    Wire::connect(&cluster.node(leader).address()).produce("jobs", 0, batch_of(b"early")).unwrap();
    user.await_success("group seek old --topic jobs --to end --create share --yes");
    for node in 1..=3 {
        cluster.until_whole();
        replace(&mut cluster, node, this_build());
    }
    cluster.until_whole();
    user.await_success("topic create between");
    user.await_text("config show group new --all", "read_uncommitted");

    let raised = user.drave("feature upgrade --yes");
    assert!(raised.err.contains("New topics get up to three replicas"), "{}", raised.err);
    user.await_text("config show group new --all", "read_committed");
    user.await_text("config show group old", "read_uncommitted");
    user.await_success("topic create after");
    let replicas = |topic| {
        cluster.until(1, topic, "the topic", |found| {
            Some(found.topics[0].partitions.first()?.replica_nodes.len())
        })
    };
    assert_eq!(["before", "between", "after"].map(replicas), [1, 1, 3]);
    assert_eq!(user.drave("consume jobs --share new --count 1").ok(), "early\n");
    user.await_text("status", "2 topics with only one copy: before, between");
}

/// The settings `default.replication.factor` and `min.insync.replicas` of a file, as YAML keys or as variables.
fn replication_in(file: &str) -> [(&'static str, String); 2] {
    let text = std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(file)).unwrap();
    let text = text.to_lowercase().replace('_', ".");
    ["default.replication.factor", "min.insync.replicas"].map(|key| {
        let (_, rest) = text.split_once(&format!("{key}: ")).unwrap_or_else(|| panic!("{file} lacks {key}"));
        (key, rest.lines().next().unwrap().trim_matches('"').to_owned())
    })
}

#[test]
#[ignore = "needs previous release"]
fn the_settings_of_compose_and_kubernetes_replicate_before_level_11_and_after_a_rollback() {
    let own = replication_in("docker-compose.yml");
    assert_eq!(replication_in("packaging/helm/drave/values.yaml"), own);
    assert_eq!(replication_in("packaging/kubernetes/settings.yaml"), own);
    let own = own.each_ref().map(|(key, value)| (*key, value.as_str()));
    let previous = previous_release();
    let mut cluster = Cluster::running(&previous, &[BOTH; 3], &own);
    let user = User::of(&cluster.bootstrap());
    for (topic, program) in [("upgraded", this_build()), ("rolled-back", previous.as_path())] {
        for node in 1..=3 {
            cluster.until_whole();
            replace(&mut cluster, node, program);
        }
        cluster.until_whole();
        user.await_success(&format!("topic create {topic}"));
        let replicas = cluster.until(1, topic, "the topic", |found| {
            Some(found.topics[0].partitions.first()?.replica_nodes.len())
        });
        assert_eq!(replicas, 3, "{topic}");
        let settings = user.drave(&format!("config show topic {topic} --all")).ok();
        let line = settings.lines().find(|line| line.starts_with("min.insync.replicas")).unwrap();
        assert_eq!(line.split_whitespace().nth(1), Some("2"), "{topic}: {line}");
    }
}
