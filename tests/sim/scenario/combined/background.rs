//! The topics, share groups and workers of `combined` in the cluster of another scenario, which causes the faults.

use super::actions::{MAX_BATCH, draw_jobs};
use super::plan::{DefaultPolicy, Plan, TopicPlan};
use super::{MAX_PAUSE, Run};
use crate::client::job_producer::JobProducer;
use crate::client::{Client, Phase};
use crate::invariants::jobs::{Conduct, TopicKind};
use crate::scenario::Cluster;
use crate::world::World;
use common::seam::Clock;
use storage::disk::fault::Rng;

const MAX_WORKERS: usize = 3;
const TRANSACTION_ONE_IN: u32 = 6;

/// A run that has returned the world to its scenario.
pub struct BackgroundJobs(Run<()>);

impl BackgroundJobs {
    pub(in crate::scenario) fn start(
        seed: u64,
        mut cluster: Cluster,
        client: &Client,
        has_right_clocks: bool,
    ) -> (Cluster, BackgroundJobs) {
        let plan = draw_plan(&mut cluster.world.rng, has_right_clocks);
        eprintln!("{:?} {:?}", plan.topics, plan.groups);
        let mut run = Run::within(seed, cluster.world, client.clone(), plan);
        run.configure();
        run.ledger.lock().has_stale_leaders = true;
        run.set_all(Conduct::Mixed);
        let (world, run) = run.replace_world(());
        cluster.world = world;
        cluster.add_client(produce(run.producer.clone(), run.plan.topics, run.rng.clone()));
        (cluster, BackgroundJobs(run))
    }

    /// Accounts for every job, once the cluster has healed.
    pub fn check(self, world: World) -> World {
        let ((), mut run) = self.0.replace_world(world);
        // Workers may still hold jobs from a replaced leader.
        run.set_all(Conduct::Stopped);
        run.ledger.lock().has_stale_leaders = false;
        run.check_logs();
        run.check_end();
        run.world
    }
}

impl<W> Run<W> {
    fn replace_world<V>(self, world: V) -> (W, Run<V>) {
        let Run { world: old, plan, rng, client, ledger, producer, transaction, workers } = self;
        (old, Run { world, plan, rng, client, ledger, producer, transaction, workers })
    }
}

/// The ledger cannot tell when a job expires by a wrong clock, or which job a delayed request replaces in compaction.
fn draw_plan(rng: &mut Rng, has_right_clocks: bool) -> Plan {
    let mut plan =
        Plan { allows_unclean_elections: false, default_policy: DefaultPolicy::Delete, ..Plan::draw(rng) };
    for topic in &mut plan.topics {
        topic.has_record_ttl &= has_right_clocks;
        if topic.kind == TopicKind::Compacted {
            topic.kind = TopicKind::Plain;
        }
    }
    plan.groups.retain(|group| group.rules.is_share_group);
    // The other share group of the scenario has the usual name.
    plan.groups[0].rules.name = "packers";
    for group in &mut plan.groups {
        group.workers = group.workers.min(MAX_WORKERS);
        group.rules.has_ttl &= has_right_clocks;
        group.settings.retain(|setting| has_right_clocks || !setting.starts_with("drave.share.ttl.ms"));
    }
    plan
}

async fn produce(producer: JobProducer, topics: [TopicPlan; 2], mut rng: Rng) {
    while producer.client.phase() == Phase::Work {
        let topic = rng.below(topics.len());
        let partition = rng.below(topics[topic].partitions as usize) as i32;
        let (count, now) = (1 + rng.below(MAX_BATCH), Clock::wall().unix_ms());
        let jobs = draw_jobs(&mut rng, &topics, (topic, partition), count, now);
        if rng.one_in(TRANSACTION_ONE_IN) {
            producer.end(producer.begin(&[jobs]).await, rng.one_in(2)).await;
        } else {
            // The ledger has the outcome.
            let _ = producer.send(&jobs).await;
        }
        producer.client.pause(2 * MAX_PAUSE).await;
    }
    producer.client.history.finished();
}
