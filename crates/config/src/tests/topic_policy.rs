//! The retention that applies, and the tables of `docs/reference/topic-combinations.md`.

use super::page::check_page;
use crate::TopicFeature::*;
use crate::{Compatibility, FeaturePair, TopicFeature, TopicPolicy};

fn policy(settings: &str) -> TopicPolicy {
    let pairs = settings.split_whitespace().filter_map(|pair| pair.split_once('='));
    TopicPolicy::of_values(&pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect())
}

#[test]
fn the_features_decide_which_retention_applies() {
    for (settings, total, local) in [
        ("", Some(100), Some(100)),
        ("local.retention.ms=5", Some(100), Some(100)),
        ("retention.ms=-1", None, None),
        ("cleanup.policy=compact", None, None),
        ("cleanup.policy=compact,delete", Some(100), Some(100)),
        ("drave.queue.groups=a", None, None),
        ("drave.schedule.target=t", None, None),
        ("remote.storage.enable=true", Some(100), Some(100)),
        ("remote.storage.enable=true local.retention.ms=5", Some(100), Some(5)),
        ("remote.storage.enable=true local.retention.ms=500", Some(100), Some(100)),
        ("remote.storage.enable=true drave.queue.groups=a", None, None),
        ("remote.storage.enable=true drave.queue.groups=a local.retention.ms=5", None, Some(5)),
        ("remote.storage.enable=true cleanup.policy=compact segment.ms=700", None, Some(700)),
        ("remote.storage.enable=true cleanup.policy=compact max.compaction.lag.ms=9", None, Some(9)),
    ] {
        let policy = policy(&format!("cleanup.policy=delete retention.ms=100 {settings}"));
        assert_eq!((policy.retention.ms, policy.local_retention.ms), (total, local), "{settings}");
    }
}

#[test]
fn a_queue_explains_that_it_ignores_retention() {
    assert!(policy("drave.queue.groups=a").why_ignored("retention.ms").is_some());
    assert_eq!(policy("drave.queue.groups=a").why_ignored("local.retention.ms"), None);
    assert_eq!(policy("cleanup.policy=delete").why_ignored("retention.ms"), None);
}

#[test]
fn unknown_values_set_no_limit() {
    for settings in
        ["", "retention.ms=5", "cleanup.policy=delete", "cleanup.policy=delete retention.ms=-60000"]
    {
        assert_eq!(policy(settings), TopicPolicy::default(), "{settings}");
    }
}

#[test]
fn each_pair_has_one_row() {
    for pair in FeaturePair::all() {
        assert_eq!(FeaturePair::find(pair.features[1], pair.features[0]), Some(pair));
    }
}

/// The name of a feature in the manual, and the condition under which a topic has it.
fn describe(feature: TopicFeature) -> [&'static str; 2] {
    match feature {
        Compaction => ["compaction", "`cleanup.policy` contains `compact`"],
        Queue => ["queue", "`drave.queue.groups` is set"],
        Schedule => ["schedule", "`drave.schedule.target` is set"],
        ScheduleTarget => ["schedule target", "a schedule topic delivers to it"],
        DeadLetters => ["dead letters", "a group names it in `errors.deadletterqueue.topic.name`"],
        Tiering => ["tiering", "`remote.storage.enable=true`"],
        SuspendedUploads => ["suspended uploads", "it is tiered, and `remote.log.copy.disable=true`"],
        DeletionProtection => ["deletion protection", "`drave.deletion.protection=true`"],
        Table => ["table", "`drave.table.value` is not `none`"],
        SchemaValidation => [
            "schema validation",
            "`confluent.key.schema.validation` or `confluent.value.schema.validation` is true",
        ],
        Mirror => ["mirror", "it replicates a source cluster and has not been promoted"],
        InternalName => ["internal name", "its name begins with `__`"],
    }
}

fn verdict(pair: &FeaturePair) -> &'static str {
    match pair.compatibility {
        Compatibility::Refused => "**no**",
        Compatibility::Ordered | Compatibility::Limited => "limited",
    }
}

fn section<'a>(title: &str, header: &[&str], rows: impl IntoIterator<Item = Vec<&'a str>>) -> String {
    let line = |cells: &[&str]| format!("| {} |\n", cells.join(" | "));
    let rows: String = rows.into_iter().map(|row| line(&row)).collect();
    format!("\n## {title}\n\n{}|{}\n{rows}", line(header), "---|".repeat(header.len()))
}

#[test]
fn the_topic_features_page_is_up_to_date() {
    let all = TopicFeature::ALL;
    let name = |feature| describe(feature)[0];
    let pairs: Vec<&FeaturePair> = FeaturePair::all().collect();
    let groups = pairs.chunk_by(|a, b| (a.features[1], a.reason) == (b.features[1], b.reason));
    let names = |group: &[&FeaturePair]| group.iter().map(|pair| name(pair.features[0])).collect::<Vec<_>>();
    let groups: Vec<_> = groups.map(|group| (names(group).join(", "), group[0])).collect();
    let reasons = groups
        .iter()
        .map(|(names, pair)| vec![names.as_str(), name(pair.features[1]), verdict(pair), pair.reason]);
    let sections = [
        section("Features", &["feature", "a topic has it if"], all.map(|feature| describe(feature).to_vec())),
        section("Combinations", &["feature", "with", "combines", "explanation"], reasons),
    ];
    check_page("reference/topic-combinations.md", &sections.concat());
}
