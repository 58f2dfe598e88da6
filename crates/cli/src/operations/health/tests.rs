//! The problems that `drave status` derives from responses.

use super::*;
use crate::terminal::layout::text_width;
use client::scripted_broker::client_of;
use kafka_protocol::messages::DescribeLogDirsResponse;
use regex::{Captures, Regex};
use std::fs;
use std::path::Path;
use storage::disk::Volume;
use tokio::time::Instant;

#[tokio::test(start_paused = true)]
async fn a_node_that_hangs_after_a_response_is_named_in_time() {
    let mut cluster = client_of(|request| {
        request.respond(&DescribeLogDirsResponse::default()).filter(|_| request.number == 0)
    })
    .await;
    let begun = Instant::now();
    assert_eq!(check_node(&mut cluster, 1).await.unwrap().problems, [silent_node(1)]);
    assert_eq!(begun.elapsed(), MAX_RESPONSE_TIME);
}

#[test]
fn reports_of_brokers_are_merged() {
    let reports = "warning\ta\tb\tc\nproblem\td\te\tf\tnewer field\nwarning\ta\tb\tc\nproblem\tg\th\ti\tdisk\nincomplete\n";
    let found = merged(reports.lines().filter_map(StatusRow::parse).collect());
    assert_eq!(table(&found).into_json()["rows"][1][0], "warning: a");
    let found: Vec<_> = found.iter().map(|found| (&*found.problem, found.is_warning())).collect();
    assert_eq!(found, [("d", false), ("a", true)]);
}

#[test]
fn a_problem_names_the_topics_of_users_first_with_their_counts() {
    let topic = |name: &str, count: i32| ClusterTopic {
        name: name.into(),
        id: Default::default(),
        is_internal: name.starts_with("__"),
        partitions: (0..count)
            .map(|index| ClusterPartition { index, leader: None, replicas: vec![1], isr: vec![] })
            .collect(),
    };
    let listed = |topics: &[ClusterTopic]| names(&select(topics, |_, partition| partition.index > 0));
    assert_eq!(listed(&[topic("a", 1)]), None);
    let topics =
        [topic("__consumer_offsets", 50), topic("_schemas", 2), topic("orders", 6), topic("mails", 2)];
    assert_eq!(
        listed(&topics).unwrap(),
        "orders (5 of 6), mails-1, __consumer_offsets (49 of 50), _schemas-1"
    );
    let many = Vec::from_iter((0..NAMED + 2).map(|number| topic(&format!("t{number}"), 3)));
    assert!(listed(&many).unwrap().ends_with(" t9 (2 of 3) and 4 in other topics"));
}

#[test]
fn under_replication_is_blamed_on_stopped_nodes_only_if_one_is_stopped() {
    let topic =
        ClusterTopic { name: "t".into(), id: Default::default(), is_internal: false, partitions: vec![] };
    let partition = ClusterPartition { index: 0, leader: Some(1), replicas: vec![1, 2], isr: vec![1] };
    let remedy =
        |serving: [i32; 2]| out_of_sync(&serving.into(), &[(&topic, &partition)], "").unwrap().remedy;
    assert!(remedy([1, 3]).starts_with("start any stopped nodes"));
    assert!(remedy([1, 2]).starts_with("solve any other problem"));
}

#[test]
fn an_absent_node_is_not_reported_again_as_a_voter_or_as_the_end_of_a_link() {
    for (problem, expected) in [
        ("controller 2 is not responding", true),
        ("node 1 cannot reach node 2 at host:9092: Connection refused", true),
        ("node 2 cannot reach node 21 at host:9092: Connection refused", false),
        ("node 2 is not responding", false),
    ] {
        let row = StatusRow { problem: problem.into(), ..StatusRow::default() };
        assert_eq!(repeats_absence(&row, 2), expected, "{problem}");
    }
}

#[test]
fn a_report_begins_with_its_verdict_and_gives_each_remedy_once() {
    let lines = "problem\tnode 1 fails\tit hurts\trun `drave check` now\nwarning\tit is late\tb\tc\n\
                 problem\tnode 2 fails\tit hurts\trun `drave check` now";
    let rows = merged(lines.lines().filter_map(StatusRow::parse).collect());
    let expected = "\
unhealthy: 2 problems, 1 warning

node 1 fails
node 2 fails
  effect: it hurts
  remedy: run
          `drave check`
          now

warning: it is late
  effect: b
  remedy: c
";
    assert_eq!(report(&rows, 24), expected);
    assert!(report(&rows[2..], 24).starts_with("healthy, with 1 warning\n"));
    assert_eq!(report(&[], 24), "healthy: no problems found\n");
}

/// The texts in the source files below `folder` that build problems or remedies, with a name in each placeholder.
fn problem_texts(folder: &Path, patterns @ [literal, filler]: &[Regex; 2], texts: &mut Vec<String>) {
    for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            problem_texts(&path, patterns, texts);
        } else if path.extension().is_some_and(|it| it == "rs") && !path.ends_with("tests.rs") {
            let source = fs::read_to_string(&path).unwrap();
            let product = source.split("#[cfg(test)]\nmod tests").next().unwrap();
            if ["Problem::new", "StatusRow {", "remedy"].iter().any(|sign| product.contains(sign)) {
                let found = literal.captures_iter(product).filter_map(|found| found.get(1));
                let filled = |found: &Captures<'_>| if found[0].starts_with('{') { "orders" } else { "" };
                texts.extend(found.map(|text| filler.replace_all(text.as_str(), filled).into_owned()));
            }
        }
    }
}

/// No test can cause every kind of problem, so this one takes their texts from the sources.
#[test]
fn every_kind_of_problem_fits_80_columns_with_its_commands_whole() {
    let patterns =
        [r#"//.*|'"'|"((?:[^"\\]|\\(?s:.))*)""#, r"\{[^}]*\}|\\\n *"].map(|it| Regex::new(it).unwrap());
    let (root, mut texts) = (Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."), vec![]);
    ["src", "crates"].iter().for_each(|folder| problem_texts(&root.join(folder), &patterns, &mut texts));
    assert!(texts.iter().filter(|text| text.contains("`drave ")).count() > 30, "{texts:?}");
    assert!(texts.iter().any(|text| text.starts_with("correct drave.schedule.target")), "{texts:?}");
    let mut too_wide = BTreeSet::new();
    for text in texts.iter().filter(|text| !text.contains('\n')) {
        let [problem, consequence, remedy] = [text; 3].map(String::clone);
        let shown = report(&[StatusRow { problem, consequence, remedy, ..StatusRow::default() }], 80);
        let commands = Vec::from_iter(text.split('`').skip(1).step_by(2));
        assert!(commands.iter().all(|command| shown.matches(command).count() >= 3), "{shown}");
        for line in shown.lines().filter(|line| text_width(line) > 80) {
            let line = line.trim_start().trim_start_matches("effect: ").trim_start_matches("remedy: ");
            let is_command = line.starts_with('`') && line.matches('`').count() == 2;
            if !is_command || line.rsplit('`').next().unwrap().len() > 1 {
                too_wide.insert(line.to_owned());
            }
        }
    }
    assert_eq!(too_wide, BTreeSet::new());
}

#[test]
fn clocks_may_differ_by_a_second() {
    assert_eq!(different_clocks(&[]), None);
    assert_eq!(different_clocks(&[(-500, 1), (400, 2)]), None);
    let problem = different_clocks(&[(10, 1), (5_020, 2), (0, 3)]).map(|problem| problem.problem);
    assert_eq!(problem.as_deref(), Some("clock skew: node 2 is 5s ahead of node 3"));
}

#[test]
fn nodes_with_different_token_keys_are_listed_by_their_key() {
    let problem = |keys: &str| {
        let fingerprints = Vec::from_iter(keys.chars().map(|key| key.to_string().replace('-', "")).zip(1..));
        different_token_keys(&fingerprints).map(|row| row.problem)
    };
    assert_eq!(["", "--", "aaa"].map(problem), [None, None, None]);
    let expected = "delegation.token.secret.key has one value on nodes 1, 3, and another on node 2";
    assert_eq!(problem("bab").as_deref(), Some(expected));
    let expected = "delegation.token.secret.key has one value on node 2, and none on node 1";
    assert_eq!(problem("-a").as_deref(), Some(expected));
}

#[test]
fn a_certificate_is_a_problem_a_month_before_its_end() {
    let now = Wall::from_unix_ms(1_700_000_000_000);
    let day = Duration::from_secs(24 * 3600);
    assert_eq!(old_certificate(1, now.plus(31 * day), now), None);
    let problem = old_certificate(1, now.plus(12 * day), now).map(|problem| problem.problem);
    assert_eq!(problem.as_deref(), Some("the certificate of node 1 expires in 12d"));
}

#[test]
fn a_disk_is_a_problem_before_it_is_full() {
    for (free, min_free, consequence) in [
        (50, Some(5), None),
        (14, Some(5), Some("produce requests will be rejected if the disk fills up")),
        (5, Some(5), Some("produce requests are rejected")),
        (9, None, Some("produce requests will be rejected if the disk fills up")),
    ] {
        let volume = Some(Volume { total: 100, free });
        let dir = DescribedLogDir { volume, min_free, ..log_dir() };
        assert_eq!(
            disk_problem(1, &dir).map(|problem| problem.consequence).as_deref(),
            consequence,
            "{free}"
        );
    }
}

fn log_dir() -> DescribedLogDir {
    let volume = Some(Volume { total: 100, free: 50 });
    let path = "/data".into();
    DescribedLogDir {
        path,
        error: None,
        is_cordoned: false,
        volume,
        min_free: None,
        unresponsive_ms: 0,
        full_in_ms: None,
        replicas: vec![],
    }
}

#[test]
fn the_remedy_for_an_offline_disk_has_a_complete_command() {
    let dir = DescribedLogDir { error: Some(ErrorCode::KafkaStorageError), ..log_dir() };
    assert!(disk_problem(1, &dir).unwrap().remedy.ends_with("`drave node mark remounted '/data'`"));
}

#[test]
fn a_disk_may_be_busy_for_seconds_but_not_longer() {
    let problem = |unresponsive_ms| disk_problem(2, &DescribedLogDir { unresponsive_ms, ..log_dir() });
    assert_eq!(problem(5_000), None);
    let hanging = problem(30_000).map(|problem| problem.problem);
    assert_eq!(hanging.as_deref(), Some("/data on node 2 has not responded for 30s"));
}

#[test]
fn the_quorum_is_lost_if_half_of_the_voters_are_silent() {
    let is_lost = |last_fetches: &[i64]| {
        let voters = (1..).zip(last_fetches).map(|(node, &last_fetch)| QuorumMember {
            node,
            directory: Default::default(),
            log_end: 0,
            last_fetch,
            last_caught_up: -1,
            endpoints: vec![],
        });
        let quorum = DescribedQuorum {
            leader: 1,
            epoch: 1,
            high_watermark: 0,
            voters: voters.collect(),
            observers: vec![],
        };
        lost_quorum(&Ok(quorum)).is_some()
    };
    assert!(is_lost(&[60_000, 30_000, -1]) && is_lost(&[60_000, 30_000]));
    assert!(!is_lost(&[60_000]) && !is_lost(&[60_000, 59_000, -1]));
    assert!(!is_lost(&[-1, -1, -1]), "older Kafka releases report no timestamps");
}
