//! The problems that `drave status` derives from responses.

use super::*;
use client::scripted_broker::client_of;
use kafka_protocol::messages::DescribeLogDirsResponse;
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
fn a_problem_names_a_few_partitions() {
    let partition = ClusterPartition { index: 3, leader: None, replicas: vec![1], isr: vec![] };
    let listed = |count: usize| names(&vec![("orders", &partition); count]);
    assert_eq!(listed(0), None);
    assert_eq!(listed(2).as_deref(), Some("orders-3, orders-3"));
    assert_eq!(listed(5).as_deref(), Some("orders-3, orders-3, orders-3 and 2 others"));
}

#[test]
fn clocks_may_differ_by_a_second() {
    assert_eq!(different_clocks(&[]), None);
    assert_eq!(different_clocks(&[(-500, 1), (400, 2)]), None);
    let problem = different_clocks(&[(10, 1), (5_020, 2), (0, 3)]).map(|problem| problem.problem);
    assert_eq!(problem.as_deref(), Some("clock skew: node 2 is 5s ahead of node 3"));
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
