use crate::testing::Dice;
use crate::*;
use std::collections::BTreeSet;

const GB: u64 = 1_000_000_000;

fn seeds() -> std::ops::Range<u64> {
    0..std::env::var("PROPTEST_CASES").map_or(60, |cases| cases.parse().unwrap())
}

/// Each partition has a topic, replicas, and a size in GB.
fn cluster(nodes: usize, racks: usize, partitions: &[(usize, &[i32], u64)]) -> ClusterModel {
    let model = |&(topic, replicas, size): &(usize, &[i32], u64)| PartitionModel {
        topic,
        replicas: replicas.into(),
        bytes: size * GB,
        ..PartitionModel::default()
    };
    ClusterModel {
        partitions: partitions.iter().map(model).collect(),
        ..ClusterModel::of_nodes(nodes, racks)
    }
}

fn disk(total: u64, free: u64) -> DirectoryModel {
    DirectoryModel { space: DiskSpace { total: total * GB, free: free * GB }, ..DirectoryModel::default() }
}

fn moves(cluster: &ClusterModel) -> Vec<String> {
    let text =
        |m: &PlannedMove| format!("{} to {:?}, {} GB: {}", m.partition, m.replicas, m.bytes / GB, m.reason);
    cluster.plan(PlanScope::All).moves.iter().map(text).collect()
}

#[test]
fn a_new_node_receives_its_share_of_each_topic() {
    let mut cluster =
        cluster(4, 0, &[vec![(0, &[0, 1, 2][..], 0); 50], vec![(1, &[0, 1, 2], 0); 6]].concat());
    cluster.apply(&cluster.plan(PlanScope::All).moves);
    let small = || cluster.partitions[50..].iter().map(|model| &model.replicas);
    assert_eq!(small().filter(|replicas| replicas.contains(&3)).count(), 4);
    assert_eq!(BTreeSet::from_iter(small().map(|replicas| replicas[0])).len(), 4);
}

#[test]
fn empty_topics_with_one_partition_are_distributed() {
    assert_eq!(moves(&cluster(2, 0, &[(0, &[0], 0), (1, &[0], 0)])), ["0 to [1], 0 GB: replica count"]);
}

#[test]
fn traffic_is_evened_out_by_a_leader_change_before_any_move() {
    let mut cluster = cluster(2, 0, &[(0, &[0, 1], 5), (1, &[0, 1], 5), (2, &[1, 0], 5)]);
    cluster.partitions[..2].iter_mut().for_each(|model| model.consume_rate = 50_000_000);
    assert_eq!(moves(&cluster), ["0 to [1, 0], 0 GB: traffic"]);
}

#[test]
fn the_large_partitions_of_a_skewed_topic_are_swapped_apart() {
    let cluster = cluster(2, 0, &[(0, &[0], 9), (0, &[0], 9), (0, &[1], 1), (0, &[1], 1)]);
    assert_eq!(moves(&cluster), ["0 to [1], 9 GB: stored bytes", "2 to [0], 1 GB: stored bytes"]);
}

#[test]
fn racks_come_before_disk_space_but_never_fill_a_disk() {
    let mut cluster = cluster(3, 2, &[(0, &[0, 2], 10)]);
    cluster.nodes[1].directories = vec![disk(100, 20)];
    assert_eq!(moves(&cluster), ["0 to [0, 1], 10 GB: rack awareness"]);
    cluster.nodes[1].directories = vec![disk(100, 12)];
    assert!(moves(&cluster).is_empty());
    cluster.nodes[2].condition = NodeCondition::Lost;
    assert_eq!(cluster.plan(PlanScope::All).unplaced, [(0, PlacementObstacle::NoSpace)]);
}

#[test]
fn a_small_disk_is_relieved_and_not_filled_again() {
    let mut cluster = cluster(2, 0, &[(0, &[0], 75), (0, &[0], 10), (0, &[1], 75), (0, &[1], 10)]);
    cluster.nodes[0].directories = vec![disk(100, 15)];
    assert_eq!(moves(&cluster), ["1 to [1], 10 GB: disk space"]);
}

#[test]
fn nodes_that_share_a_nearly_full_disk_are_still_balanced() {
    let mut cluster = cluster(2, 0, &[(0, &[0], 1), (0, &[0], 1)]);
    cluster.nodes.iter_mut().for_each(|node| node.directories = vec![disk(1000, 100)]);
    assert_eq!(moves(&cluster), ["0 to [1], 1 GB: topic spread"]);
}

#[test]
fn log_directories_are_filled_in_proportion_to_their_size() {
    let mut cluster = cluster(1, 0, &[(0, &[0][..], 10); 8]);
    let replicas = (0..8).map(|partition| (partition, 10 * GB)).collect();
    cluster.nodes[0].directories = vec![DirectoryModel { replicas, ..disk(100, 20) }, disk(300, 300)];
    let targets = Vec::from_iter(cluster.plan(PlanScope::All).moves.iter().map(|planned| planned.directory));
    assert_eq!(targets, [Some((0, 1)); 6]);
}

#[test]
fn a_cordoned_node_receives_nothing_but_is_relieved() {
    let cordoned = |free| vec![DirectoryModel { is_cordoned: true, ..disk(100, free) }];
    let mut cluster = cluster(2, 0, &[(0, &[0], 75), (0, &[0], 10)]);
    cluster.nodes[0].directories = cordoned(15);
    assert_eq!(moves(&cluster), ["1 to [1], 10 GB: disk space"]);
    cluster.nodes[1].directories = cordoned(100);
    assert!(moves(&cluster).is_empty());
    cluster.nodes[0].condition = NodeCondition::Draining;
    let obstacle = PlacementObstacle::TooFewNodes { factor: 1, nodes: 0 };
    assert_eq!(cluster.plan(PlanScope::All).unplaced, [(0, obstacle), (1, obstacle)]);
}

#[test]
fn a_cordoned_directory_receives_nothing() {
    let mut cluster = cluster(1, 0, &[(0, &[0][..], 10); 8]);
    let replicas = (0..8).map(|partition| (partition, 10 * GB)).collect();
    let cordoned = DirectoryModel { is_cordoned: true, ..disk(300, 300) };
    cluster.nodes[0].directories =
        vec![DirectoryModel { replicas, ..disk(100, 20) }, cordoned, disk(100, 100)];
    let targets = Vec::from_iter(cluster.plan(PlanScope::All).moves.iter().map(|planned| planned.directory));
    assert_eq!(targets, [Some((0, 2)); 4]);
}

#[test]
fn a_new_replication_factor_keeps_the_leader_and_the_racks() {
    for (old, new) in [(&[0][..], &[0, 1][..]), (&[0, 2, 1], &[0, 1]), (&[2, 0, 1], &[2])] {
        let mut cluster = cluster(3, 2, &[(0, old, 1)]);
        cluster.partitions[0].new_factor = Some(new.len());
        assert_eq!(cluster.plan(PlanScope::Required).moves[0].replicas, new);
    }
}

/// Arbitrary assignments, disks and conditions of nodes.
fn disorderly(seed: u64) -> ClusterModel {
    use NodeCondition::*;
    let dice = &mut Dice(seed, 0);
    let (nodes, partitions) = (1 + dice.below(9), dice.below(120));
    let mut cluster = ClusterModel::of_nodes(nodes, dice.below(4));
    cluster.fill(dice, partitions, 20);
    for model in &mut cluster.partitions {
        let ids = BTreeSet::from_iter((0..3).map(|_| dice.below(nodes).min(dice.below(nodes)) as i32));
        (model.replicas, model.is_pinned) = (ids.into_iter().collect(), dice.below(10) == 0);
        model.bytes *= u64::from(dice.below(5) > 0);
        model.consume_rate *= dice.below(20) as u64;
    }
    for forecast in cluster.plan(PlanScope::Required).nodes {
        let (node, free) = (&mut cluster.nodes[forecast.id as usize], 1 << dice.below(12));
        node.condition = [Away, Draining, Lost].get(dice.below(15)).copied().unwrap_or(Active);
        node.directories = vec![disk(forecast.before.bytes / GB + 1 + free, free)];
    }
    cluster
}

#[test]
fn plans_are_safe() {
    for seed in seeds() {
        let mut cluster = disorderly(seed);
        let (plan, nodes) = (cluster.plan(PlanScope::All), cluster.nodes.clone());
        let condition = |id: &i32| nodes[*id as usize].condition;
        for PlannedMove { partition, replicas, .. } in &plan.moves {
            let model = &cluster.partitions[*partition];
            let [old, new] = [&model.replicas, replicas].map(BTreeSet::from_iter);
            assert!(!model.is_pinned && old.len() == new.len(), "seed {seed}");
            assert!(
                (&new - &old).into_iter().all(|id| condition(id) == NodeCondition::Active),
                "seed {seed}"
            );
            assert!((&old - &new).into_iter().all(|id| condition(id) != NodeCondition::Away), "seed {seed}");
            let racks = |ids: BTreeSet<&i32>| {
                let staying = ids.into_iter().filter(|id| !condition(id).is_leaving());
                BTreeSet::from_iter(staying.map(|id| &nodes[*id as usize].rack)).len()
            };
            assert!(racks(new) >= racks(old), "seed {seed}");
        }
        cluster.apply(&plan.moves);
        for (at, model) in cluster.partitions.iter().enumerate() {
            let is_reported = plan.unplaced.iter().any(|(partition, _)| *partition == at);
            assert_eq!(
                model.replicas.iter().any(|id| condition(id).is_leaving()),
                is_reported,
                "seed {seed}"
            );
        }
        for (node, NodeForecast { before, after, .. }) in cluster.nodes.iter().zip(plan.nodes) {
            let usage = node.directories[0].space.usage_with(0.0);
            assert!(after.bytes <= before.bytes || (0.0..0.95).contains(&usage), "seed {seed}");
        }
    }
}

#[test]
fn balancing_ends_even_if_every_plan_is_abandoned_halfway() {
    for seed in seeds() {
        let mut cluster = disorderly(seed);
        let has_ended = (0..40).any(|_| {
            let moves = cluster.plan(PlanScope::All).moves;
            cluster.apply(&moves[..moves.len().min(4.max(moves.len() / 2))]);
            moves.is_empty()
        });
        assert!(has_ended, "seed {seed}: {:?}", moves(&cluster));
    }
}

#[test]
fn a_new_node_fills_with_few_bytes_and_then_the_cluster_stays_still() {
    for seed in seeds() {
        let dice = &mut Dice(seed, 0);
        let (nodes, per_topic) = (3 + dice.below(10), [1, 6, 30, 200][dice.below(4)]);
        let mut cluster = ClusterModel::of_nodes(nodes, 0);
        cluster.fill(dice, 50 * nodes, per_topic);
        cluster.apply(&cluster.plan(PlanScope::All).moves);
        cluster.add_node(0);
        let plan = cluster.plan(PlanScope::All);
        cluster.apply(&plan.moves);
        let found @ (deviation, overhead, later) = (plan.deviation(), plan.overhead(), moves(&cluster).len());
        assert!(deviation <= 0.1 && overhead <= 1.2 && later == 0, "seed {seed}: {found:?}");
    }
}
