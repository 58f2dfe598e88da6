//! The problems that `drave status` derives from responses.

use super::nodes::Absence;
use super::*;
use crate::terminal::layout::text_width;
use client::scripted_broker::client_of;
use client::{DescribedQuorum, QuorumMember};
use config::HostPort;
use kafka_protocol::messages::DescribeLogDirsResponse;
use regex::{Captures, Regex};
use std::fs;
use std::path::Path;
use storage::disk::Volume;

#[tokio::test(start_paused = true)]
async fn a_node_that_hangs_after_a_response_is_named_in_time() {
    let cluster = client_of(|request| {
        request.respond(&DescribeLogDirsResponse::default()).filter(|_| request.number == 0)
    })
    .await;
    let begun = Instant::now();
    let broker = ClusterBroker { id: 1, address: address(1), rack: None };
    let report = check_node(cluster, &broker, begun + VERDICT_TIME).await.unwrap();
    assert_eq!((report.absence, begun.elapsed()), (Some(Absence::Stalled), VERDICT_TIME));
}

fn address(node: i32) -> HostPort {
    HostPort { host: format!("node{node}"), port: 9092 }
}

/// Node 1 leads.
fn quorum_of(last_fetches: &[i64]) -> DescribedQuorum {
    let voters = (1..).zip(last_fetches).map(|(node, &last_fetch)| QuorumMember {
        node,
        directory: Default::default(),
        log_end: 0,
        last_fetch,
        last_caught_up: -1,
        endpoints: vec![],
    });
    DescribedQuorum { leader: 1, epoch: 1, high_watermark: 0, voters: voters.collect(), observers: vec![] }
}

#[test]
fn a_failed_connection_is_an_outage_only_if_the_quorum_misses_the_node_too() {
    let rows = |failed: &[i32], quorum: QuorumHealth| {
        let report = |node| {
            let absence = failed.contains(&node).then(|| Absence::Failed(address(node), "refused".into()));
            NodeReport { node, absence, ..NodeReport::default() }
        };
        absent_nodes(&[1, 2, 3].map(report), &quorum)
    };
    let healthy = || QuorumHealth::Described(quorum_of(&[9_000, 8_900, 8_900]));
    let [all] = &rows(&[1, 2, 3], healthy())[..] else { panic!() };
    assert!(
        all.problem.starts_with("the advertised address of nodes 1,2,3 cannot be reached from this machine")
    );
    assert!(all.remedy.starts_with("if the nodes have another listener"));
    assert!(
        rows(&[3], QuorumHealth::Unanswered { has_majority: true })[0]
            .remedy
            .starts_with("start any node that has just stopped")
    );
    for quorum in [QuorumHealth::Described(quorum_of(&[9_000, 8_900, 7_000])), QuorumHealth::Lost(vec![1, 3])]
    {
        assert_eq!(rows(&[3], quorum)[0].problem, "node 3 is not serving clients");
    }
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
fn one_cause_is_one_problem() {
    use ProblemEvidence::*;
    let replicas = |nodes: &[i32]| MissingReplicas { nodes: nodes.to_vec() };
    let (missing, link) = (|node| Missing { node }, |to| FailedLink { to });
    // The rows are numbered from 0. Each cause is followed by its effects.
    for (observations, expected) in [
        (vec![missing(3), replicas(&[3]), link(3), SilentVoter { node: 3 }], "0(1)"),
        (vec![missing(3), replicas(&[2, 3]), link(2)], "0 1 2"),
        (vec![missing(2), missing(3), replicas(&[2, 3])], "0 1(2)"),
        (vec![missing(3), replicas(&[3]), Refused { node: 3 }], "2(1)"),
        (vec![Silent { node: 2 }, link(2), Overloaded { node: 2 }], "2"),
        (vec![replicas(&[1]), UnusableDisk { node: 1 }], "1(0)"),
        (vec![Unreachable { nodes: vec![2] }, replicas(&[2]), link(2)], "0(2) 1"),
        (vec![SilentController, NoController { node: 2 }, missing(1)], "0 2"),
        (
            vec![
                LostQuorum { silent: vec![1, 3] },
                missing(3),
                Silent { node: 1 },
                NoController { node: 2 },
                missing(4),
            ],
            "0 4",
        ),
    ] {
        let rows = observations.into_iter().zip(0..).map(|(observation, number)| StatusRow {
            problem: format!("{number}"),
            observation: Some(observation),
            ..StatusRow::default()
        });
        let text = |row: StatusRow| {
            row.effects
                .iter()
                .fold(row.problem.clone(), |text, it| format!("{text}({})", it.trim_end_matches("; ")))
        };
        assert_eq!(
            Vec::from_iter(conclusions(&Vec::from_iter(rows)).into_iter().map(text)).join(" "),
            expected
        );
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
fn a_disk_may_be_busy_for_seconds_but_not_longer() {
    let problem = |unresponsive_ms| disk_problem(2, &DescribedLogDir { unresponsive_ms, ..log_dir() });
    assert_eq!(problem(5_000), None);
    let hanging = problem(30_000).map(|problem| problem.problem);
    assert_eq!(hanging.as_deref(), Some("/data on node 2 has not responded for 30s"));
}

#[test]
fn the_quorum_is_lost_if_half_of_the_voters_are_silent() {
    let is_lost = |last_fetches: &[i64]| lost_quorum(&Ok(quorum_of(last_fetches))).is_some();
    assert!(is_lost(&[60_000, 30_000, -1]) && is_lost(&[60_000, 30_000]));
    assert!(!is_lost(&[60_000]) && !is_lost(&[60_000, 59_000, -1]));
    assert!(!is_lost(&[-1, -1, -1]), "older Kafka releases report no timestamps");
}
