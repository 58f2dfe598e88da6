//! Groups that clients leave behind: their metrics, the warning, and `drave group prune`.

use crate::fixtures::admin::commit_offsets;
use crate::fixtures::http::get;
use crate::fixtures::user::User;
use crate::support::broker::Broker;
use crate::support::port::Port;
use crate::support::process::{poll, wait_until};
use crate::support::wire::{Wire, batch_at, text, timestamp};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::{DeleteGroupsRequest, FindCoordinatorRequest, GroupId, OffsetFetchRequest};
use std::ops::Range;
use transport::wire::tagged;

const TOPIC: &str = "orders";
const NON_EMPTY_GROUP: i16 = 68;
const HOUR_MS: i64 = 3_600_000;

struct Scraped {
    broker: Broker,
    http: Port,
    wire: Wire,
    partitions: i32,
}

impl Scraped {
    /// The topic has a record that is an hour old.
    fn start(limit: &str, partitions: i32) -> Scraped {
        let http = Port::reserve();
        let broker = Broker::start(&[
            ("drave.http.listeners", &format!("127.0.0.1:{}", http.number())),
            ("drave.metrics.max.partitions", limit),
            ("offsets.topic.num.partitions", "1"),
        ]);
        let mut wire = Wire::connect(&broker.address());
        wire.create_topic(TOPIC, partitions);
        wire.produce(TOPIC, 0, batch_at(timestamp() - HOUR_MS, b"v")).unwrap();
        let find = FindCoordinatorRequest::default().with_key(text("any"));
        wait_until("a coordinator", || wire.call(3, &find).error_code == 0);
        Scraped { broker, http, wire, partitions }
    }

    fn commit(&mut self, group: &str) {
        commit_offsets(&mut self.wire, group, (TOPIC, self.partitions), 0);
    }

    fn abandon(&mut self, numbers: Range<usize>) {
        numbers.for_each(|number| self.commit(&format!("web-{number}")));
    }

    /// The page once it counts this many groups.
    fn page(&self, groups: usize) -> String {
        let count = format!("groupmetadatamanager_numgroups {groups}\n");
        let page = || Some(get(self.http.number(), "/metrics")?.1).filter(|page| page.contains(&count));
        poll(page).expect("all groups are counted")
    }
}

fn series<'a>(page: &'a str, start: &str) -> Vec<&'a str> {
    page.lines().filter(|line| line.starts_with(start)).collect()
}

#[test]
fn abandoned_groups_have_limited_metrics_and_a_warning_whose_command_spares_those_in_use() {
    let mut node = Scraped::start("10", 4);
    let lines = [0..100, 100..1_000].map(|numbers| {
        node.abandon(numbers.clone());
        let page = node.page(numbers.end);
        assert!(page.contains(&format!("drave_metrics_groups_omitted {}\n", numbers.end - 10)));
        (series(&page, "kafka_consumergroup_").len(), series(&page, "drave_consumergroup_lag_seconds").len())
    });
    assert_eq!(lines, [(3 * 10 + 2 * 8, 8 + 8); 2]);
    let user = User::of(&node.broker.address());
    user.await_text("status", "drave group prune --unused-for 1h");
    assert!(user.drave("group prune --unused-for 1h --yes").err.contains("no groups to delete"));
    for field in [tagged::encode_numbers([HOUR_MS]), "bad".into()] {
        let request = DeleteGroupsRequest::default().with_groups_names(vec![GroupId(text("web-0"))]);
        let response = node.wire.call(2, &request.with_unknown_tagged_field(tagged::UNUSED, field));
        assert_eq!(response.results[0].error_code, NON_EMPTY_GROUP);
    }
    node.commit("billing");
    user.refused("group prune --unused-for 0s", "--yes");
    assert_eq!(
        user.drave("group prune --unused-for 0s --prefix web- --yes").ok().matches("web-").count(),
        1_000
    );
    assert!(node.page(1).contains("kafka_consumergroup_members{consumergroup=\"billing\"} 0"));
    assert!(!user.drave("status").out.contains("abandoned"));
}

#[test]
fn a_node_with_too_many_partitions_reports_the_lag_in_seconds_by_topic() {
    let mut node = Scraped::start("2", 2);
    node.commit("billing");
    let page = node.page(1);
    let [line] = series(&page, "drave_consumergroup_lag_seconds")[..] else { panic!("{page}") };
    let (labels, seconds) = line.rsplit_once(' ').unwrap();
    assert!(labels.ends_with("{consumergroup=\"billing\",topic=\"orders\"}"), "{line}");
    assert!(seconds.parse::<f64>().unwrap() >= 3_600.0, "{line}");
}

#[test]
fn a_page_of_several_chunks_has_each_series_once() {
    let mut node = Scraped::start("20000", 50);
    node.abandon(0..200);
    let page = node.page(200);
    assert!(page.ends_with("\r\n0\r\n\r\n"), "the page is not chunked");
    for start in ["kafka_consumergroup_current_offset{", "drave_consumergroup_lag_seconds{"] {
        assert_eq!(series(&page, start).len(), 200 * 50);
    }
    assert_eq!(series(&page, "# HELP kafka_consumergroup_lag ").len(), 1);
}

#[test]
fn one_request_fetches_the_offsets_of_many_groups_as_several_requests_do() {
    let mut node = Scraped::start("10", 3);
    node.abandon(0..450);
    let group = |number| {
        OffsetFetchRequestGroup::default()
            .with_group_id(GroupId(text(format!("web-{number}"))))
            .with_topics(None)
    };
    let mut fetch = |version, numbers: Range<usize>| {
        node.wire
            .call(version, &OffsetFetchRequest::default().with_groups(numbers.map(group).collect()))
            .groups
    };
    for version in [8, 9] {
        let all = fetch(version, 0..460);
        assert_eq!(all[449].topics[0].partitions.len(), 3);
        assert!(all == [0..200, 200..400, 400..460].map(|numbers| fetch(version, numbers)).concat());
    }
}
