//! A mirror that an earlier release has created follows a node of that release, while its own cluster is upgraded.

use crate::fixtures::mirrors::SMALL;
use crate::fixtures::releases::releases;
use crate::fixtures::settings::ACLS;
use crate::fixtures::user::{User, sum};
use crate::support::broker::this_build;
use crate::support::cluster::{BOTH, Cluster};
use crate::support::process::{Running, wait_until};
use crate::support::python::client_command;
use std::path::Path;

/// The broker with the lowest id copies all but the records. It has the old release beside a new node, and then the
/// new release beside an old node.
const UPGRADE_ORDER: [i32; 3] = [2, 1, 3];
/// The first release with mirrors, in the list of all.
const FIRST_RELEASE: usize = 3;
const JOBS_PER_PHASE: usize = 5;
const SOURCE: [&str; 3] = [
    "topic create orders -p 3 -c segment.ms=987654321",
    "config set group workers share.auto.offset.reset=earliest share.delivery.count.limit=7",
    "topic create jobs -p 1 -c drave.queue.groups=workers",
];

struct Story {
    source: User,
    standby: User,
    /// The number of checked phases.
    phases: usize,
}

impl Story {
    fn client(&self, args: &[&str]) -> Running {
        let log = self.source.home.path().join(args[0]);
        Running::start(client_command("migrate.py").arg(&self.source.address).args(args), &log)
    }

    /// Changes each kind of state at the source, and waits until the standby has it.
    fn check_phase(&mut self) {
        let (source, standby, phase) = (&self.source, &self.standby, self.phases);
        let (retention, backoff) = (1_000_000_000 + phase, 50 + phase);
        source.drave(&format!("topic set orders retention.ms={retention}")).ok();
        source.drave(&format!("config set group workers drave.share.backoff.ms={backoff}")).ok();
        source.drave(&format!("acl add {}", permission(phase))).ok();
        source.write("jobs", phase * JOBS_PER_PHASE..(phase + 1) * JOBS_PER_PHASE);
        let ends = |user: &User| sum(&user.address, "topic show orders", 6);
        let committed = |user: &User, group| sum(&user.address, &format!("group show {group}"), 2);
        let produced = ends(source);
        wait_until("new records follow", || ends(standby) > produced);
        wait_until("the offsets of their readers follow", || committed(standby, "readers") > produced);
        standby.await_text("config show topic orders", &format!("retention.ms\t{retention}"));
        standby.await_text("config show group workers", &format!("drave.share.backoff.ms\t{backoff}"));
        standby.await_text("acl list", &format!("User:phase-{phase}\t"));
        source.drave("consume jobs --share workers --exit").ok();
        self.phases += 1;
        let finished = (self.phases * JOBS_PER_PHASE) as u64;
        wait_until("the progress of the workers follows", || committed(standby, "workers") == finished);
    }

    /// Removes state that either release has copied.
    fn check_removals(&self) {
        let (source, standby) = (&self.source, &self.standby);
        let lists = [
            ("config show topic orders", "segment.ms"),
            ("config show group workers", "share.delivery.count.limit"),
            ("config show group workers", "drave.share.backoff.ms"),
            ("acl list", "User:phase-"),
        ];
        let is_listed = |(list, name): &(&str, &str)| standby.drave(list).ok().contains(name);
        assert!(lists.iter().all(is_listed));
        source.drave("topic set orders --reset segment.ms").ok();
        source.drave("config set group workers --reset share.delivery.count.limit").ok();
        source.drave("config set group workers --reset drave.share.backoff.ms").ok();
        (0..self.phases)
            .for_each(|phase| _ = source.drave(&format!("acl delete {}", permission(phase))).ok());
        lists.iter().for_each(|list| wait_until(&format!("{} is removed", list.1), || !is_listed(list)));
    }

    /// The standby's own records and progress end with the drill.
    fn drill(&self) {
        let (source, standby) = (&self.source, &self.standby);
        source.write("jobs", 100..103);
        standby.await_text("consume jobs --from start --exit", "102");
        standby.drave("mirror failover m --yes").ok();
        standby.write("orders", 200..205);
        assert_eq!(standby.values("orders --group readers"), "200 201 202 203 204");
        assert_eq!(standby.drave("consume jobs --share workers --exit").ok(), "100\n101\n102\n");
        source.write("orders", 300..302);
        standby.refused("mirror rejoin m", "--yes");
        standby.drave("mirror rejoin m --yes").ok();
        standby.await_copy(source, "orders");
    }
}

fn permission(phase: usize) -> String {
    format!("User:phase-{phase} -a read -t orders -g readers")
}

#[test]
#[ignore = "slow, needs Python clients, earlier releases"]
fn a_mirror_of_the_first_release_with_mirrors_follows_after_a_full_stop() {
    follow_through_upgrade(&releases()[FIRST_RELEASE], &[&UPGRADE_ORDER]);
}

#[test]
#[ignore = "slow, needs Python clients, earlier releases"]
fn a_mirror_of_the_previous_release_follows_through_a_rolling_upgrade() {
    follow_through_upgrade(releases().last().unwrap(), &Vec::from_iter(UPGRADE_ORDER.chunks(1)));
}

/// Stops all these nodes, and then starts them with this build.
fn upgrade(cluster: &mut Cluster, nodes: &[i32]) {
    for id in nodes {
        assert!(cluster.node(*id).terminate().success(), "node {id} does not stop cleanly");
        cluster.node(*id).install(this_build());
    }
    nodes.iter().for_each(|id| cluster.node(*id).begin());
    nodes.iter().for_each(|id| cluster.node(*id).await_ready());
    cluster.until_whole();
}

/// Each of the `steps` has the nodes that are upgraded together.
fn follow_through_upgrade(released: &Path, steps: &[&[i32]]) {
    let settings = [&ACLS[..], &SMALL].concat();
    let source = Cluster::running(released, &[BOTH], &settings);
    let mut cluster = Cluster::running(released, &[BOTH; 3], &settings);
    let mut story =
        Story { source: User::of(&source.bootstrap()), standby: User::of(&cluster.bootstrap()), phases: 0 };
    SOURCE.iter().for_each(|words| _ = story.source.drave(words).ok());
    let create = ["mirror", "create", "m", "--from-bootstrap", &story.source.address, "--acls", "--yes"];
    story.standby.run(released.to_str().unwrap(), &create, "").ok();
    let mut producer = story.client(&["produce", "orders", "1000"]);
    let mut consumer = story.client(&["consume", "orders", "readers"]);
    story.check_phase();
    for nodes in steps {
        upgrade(&mut cluster, nodes);
        story.check_phase();
    }
    story.check_removals();

    let Story { source, standby, .. } = &story;
    producer.terminate();
    let produced = sum(&source.address, "topic show orders", 6);
    wait_until("the readers finish", || sum(&standby.address, "group show readers", 2) == produced);
    consumer.terminate();
    standby.await_copy(source, "orders");
    standby.await_success("mirror verify m --deep");
    story.drill();
    standby.await_success("mirror verify m --deep");
    standby.await_success("mirror promote m --yes");
    assert_eq!(standby.values("orders --group readers"), "300 301");
    assert_eq!(standby.drave("consume jobs --share workers --exit").ok(), "100\n101\n102\n");
}
