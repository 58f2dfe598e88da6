//! Properties of the assignor `sticky`.

use super::{TaskOwner, assign};
use crate::group::streams::plan::PlannedSubtopology;
use crate::group::streams::tasks::{TaskId, TaskRole, TaskSet};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The process of each member, and the subtopologies.
#[derive(Clone, Debug)]
struct Case {
    processes: Vec<u8>,
    subtopologies: BTreeMap<Arc<str>, PlannedSubtopology>,
    standby_replicas: usize,
}

fn case() -> impl Strategy<Value = Case> {
    let subtopology = (1..9i32, any::<bool>());
    let subtopology = subtopology.prop_map(|(tasks, is_stateful)| PlannedSubtopology { tasks, is_stateful });
    let subtopologies = prop::collection::vec(subtopology, 1..5);
    let processes = prop::collection::vec(0..5u8, 1..12);
    (processes, subtopologies, 0..3usize).prop_map(|(processes, subtopologies, standby_replicas)| {
        let named = subtopologies.into_iter().enumerate();
        let subtopologies = named.map(|(at, planned)| (at.to_string().into(), planned)).collect();
        Case { processes, subtopologies, standby_replicas }
    })
}

impl Case {
    /// `previous` has the last assignment of the first members.
    fn assign(&self, previous: &[TaskSet]) -> Vec<TaskSet> {
        self.assign_with(previous, &[])
    }

    /// `reports` has the offsets with which the first members have joined.
    fn assign_with(&self, previous: &[TaskSet], reports: &[BTreeMap<TaskId, i64>]) -> Vec<TaskSet> {
        self.assign_at(true, previous, reports)
    }

    fn assign_at(
        &self,
        is_starting: bool,
        previous: &[TaskSet],
        reports: &[BTreeMap<TaskId, i64>],
    ) -> Vec<TaskSet> {
        let names: Vec<String> = self.processes.iter().map(u8::to_string).collect();
        let owner = |(at, process): (usize, _)| TaskOwner {
            process,
            previous: previous.get(at),
            offsets: reports.get(at),
            is_starting,
        };
        let owners: Vec<TaskOwner<'_>> = names.iter().map(String::as_str).enumerate().map(owner).collect();
        assign(&owners, &self.subtopologies, self.standby_replicas)
    }

    /// One thread for each process, and one subtopology with state.
    fn simple(processes: u8, tasks: i32) -> Case {
        let subtopologies = [("0".into(), PlannedSubtopology { tasks, is_stateful: true })].into();
        Case { processes: (0..processes).collect(), subtopologies, standby_replicas: 0 }
    }

    /// Each active task has one owner, and its standby tasks are in other processes.
    fn check(&self, targets: &[TaskSet]) {
        let mut places: BTreeMap<_, Vec<(TaskRole, u8)>> = BTreeMap::new();
        for (target, process) in targets.iter().zip(&self.processes) {
            for task in target {
                places.entry(task.id.clone()).or_default().push((task.role, *process));
            }
        }
        let all: BTreeSet<u8> = self.processes.iter().copied().collect();
        let tasks: i32 = self.subtopologies.values().map(|planned| planned.tasks).sum();
        assert_eq!(places.len(), tasks as usize);
        for (id, places) in places {
            let processes: BTreeSet<u8> = places.iter().map(|(_, process)| *process).collect();
            let active = places.iter().filter(|(role, _)| *role == TaskRole::Active).count();
            let has_standbys = self.subtopologies[&id.subtopology].is_stateful;
            let standbys = if has_standbys { self.standby_replicas.min(all.len() - 1) } else { 0 };
            assert_eq!((active, places.len(), processes.len()), (1, 1 + standbys, 1 + standbys), "{id:?}");
        }
        let active = active_counts(targets);
        assert!(active.iter().max().unwrap() - active.iter().min().unwrap() <= 1, "{active:?}");
    }
}

fn is_active(task: &&crate::group::streams::tasks::Task) -> bool {
    task.role == TaskRole::Active
}

fn active_counts(targets: &[TaskSet]) -> Vec<usize> {
    targets.iter().map(|target| target.iter().filter(is_active).count()).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn members_share_the_tasks(case in case()) {
        let first = case.assign(&[]);
        case.check(&first);
        let again = case.assign(&first);
        case.check(&again);
        for (before, after) in first.iter().zip(&again) {
            let keeps_its_tasks = before.iter().filter(is_active).eq(after.iter().filter(is_active));
            prop_assert!(keeps_its_tasks);
        }
    }

    #[test]
    fn the_others_keep_their_active_tasks_when_a_member_leaves(mut case in case()) {
        let mut previous = case.assign(&[]);
        case.processes.pop();
        previous.pop();
        if !case.processes.is_empty() {
            let next = case.assign(&previous);
            case.check(&next);
            for (before, after) in previous.iter().zip(&next) {
                prop_assert!(before.iter().filter(is_active).all(|task| after.contains(task)));
            }
        }
    }

    /// The first thread of each process reports its whole directory. Standby tasks have caught up.
    #[test]
    fn after_a_restart_each_active_stateful_task_has_its_state(mut case in case(), turn in 0..12usize) {
        let mut stored: BTreeMap<u8, BTreeMap<TaskId, i64>> = BTreeMap::new();
        for (tasks, process) in case.assign(&[]).iter().zip(&case.processes) {
            stored.entry(*process).or_default().extend(tasks.iter().map(|task| (task.id.clone(), 100)));
        }
        let turn = turn % case.processes.len();
        case.processes.rotate_left(turn);
        let mut unreported = stored.clone();
        let reports = Vec::from_iter(case.processes.iter().map(|it| unreported.remove(it).unwrap_or_default()));
        let next = case.assign_with(&[], &reports);
        case.check(&next);
        for (tasks, process) in next.iter().zip(&case.processes) {
            let mut stateful =
                tasks.iter().filter(is_active).filter(|task| case.subtopologies[&task.id.subtopology].is_stateful);
            prop_assert!(stateful.all(|task| stored[process].contains_key(&task.id)));
        }
    }

    #[test]
    fn no_report_disturbs_the_balance(
        mut case in case(),
        reports in prop::collection::vec(prop::collection::vec((0..6u8, 0..10i32, -3..5i64), 0..20), 0..13),
    ) {
        let offset = |(at, partition, offset): (u8, _, _)| (TaskId { subtopology: at.to_string().into(), partition }, offset);
        let reports = Vec::from_iter(reports.into_iter().map(|report| report.into_iter().map(offset).collect()));
        let first = case.assign_with(&[], &reports);
        case.check(&first);
        case.processes.push(9);
        case.check(&case.assign_with(&first, &reports));
    }

    #[test]
    fn a_new_member_takes_over_only_its_part(mut case in case()) {
        let previous = case.assign(&[]);
        case.processes.push(9);
        let next = case.assign(&previous);
        case.check(&next);
        let moved = previous.iter().zip(&next);
        let moved = moved.map(|(before, after)| before.difference(after).filter(is_active).count());
        prop_assert_eq!(moved.sum::<usize>(), active_counts(&next)[next.len() - 1]);
    }
}

#[test]
fn instances_that_start_one_after_the_other_share_each_subtopology() {
    let shapes: [(&[i32], u8); 6] =
        [(&[4, 4], 2), (&[10, 2], 2), (&[4, 4, 4], 2), (&[6, 6], 3), (&[8, 8], 4), (&[12, 3, 3], 3)];
    for ((sizes, instances), threads) in shapes.into_iter().flat_map(|shape| [(shape, 1), (shape, 2)]) {
        let planned = |(at, tasks): (usize, &i32)| {
            (at.to_string().into(), PlannedSubtopology { tasks: *tasks, is_stateful: at > 0 })
        };
        let subtopologies = sizes.iter().enumerate().map(planned).collect();
        let mut case = Case { processes: vec![], subtopologies, standby_replicas: 1 };
        let mut targets = vec![];
        for member in 0..instances * threads {
            case.processes.push(member / threads);
            targets = case.assign(&targets);
        }
        for instance in targets.chunks(threads.into()) {
            for (id, planned) in &case.subtopologies {
                let own =
                    instance.iter().flatten().filter(is_active).filter(|task| task.id.subtopology == *id);
                assert_eq!(own.count() as i32, planned.tasks / i32::from(instances), "{case:?}");
            }
        }
    }
}

fn report(offsets: &[(i32, i64)]) -> BTreeMap<TaskId, i64> {
    offsets
        .iter()
        .map(|&(partition, offset)| (TaskId { subtopology: "0".into(), partition }, offset))
        .collect()
}

fn partitions(targets: &[TaskSet]) -> Vec<Vec<i32>> {
    targets.iter().map(|tasks| tasks.iter().map(|task| task.id.partition).collect()).collect()
}

#[test]
fn a_task_goes_to_the_newest_state_unless_it_has_an_owner() {
    let (case, reports) = (Case::simple(2, 2), [report(&[(0, 5), (1, 9)]), report(&[(0, 9), (1, 5)])]);
    assert_eq!(partitions(&case.assign_with(&[], &reports)), [[1], [0]]);
    assert_eq!(partitions(&case.assign_with(&case.assign(&[]), &reports)), [[0], [1]]);
}

#[test]
fn a_late_instance_takes_over_the_tasks_whose_state_it_has() {
    let previous = Case::simple(2, 6).assign(&[]);
    assert_eq!(partitions(&previous), [[0, 2, 4], [1, 3, 5]]);
    let reports = [report(&[]), report(&[]), report(&[(0, 7), (3, 7)])];
    assert_eq!(partitions(&Case::simple(3, 6).assign_with(&previous, &reports)), [[2, 4], [1, 5], [0, 3]]);
}

#[test]
fn an_instance_gives_away_first_the_tasks_whose_state_it_lacks() {
    let (previous, reports) = (Case::simple(1, 4).assign(&[]), [report(&[(2, 7), (3, 7)])]);
    assert_eq!(partitions(&Case::simple(2, 4).assign_with(&previous, &reports)), [[2, 3], [0, 1]]);
}

/// A few tasks stay behind if the threads of an instance cannot have equal numbers of them.
#[test]
fn instances_that_start_one_after_the_other_get_their_state_back() {
    let (mut total, mut without_state) = (0, 0);
    let shapes: [&[i32]; 6] = [&[16], &[12], &[6, 6], &[6, 6, 6], &[8, 8], &[12, 3, 3]];
    for (sizes, instances) in shapes.into_iter().flat_map(|sizes| (2..6).map(move |count| (sizes, count))) {
        for threads in [1, 2, 4] {
            let planned = |(at, tasks): (usize, &i32)| {
                (at.to_string().into(), PlannedSubtopology { tasks: *tasks, is_stateful: true })
            };
            let subtopologies = sizes.iter().enumerate().map(planned).collect();
            let all = Vec::from_iter((0..instances * threads).map(|member| member / threads));
            let mut case = Case { processes: all.clone(), subtopologies, standby_replicas: 0 };
            let mut stored = vec![BTreeMap::new(); instances.into()];
            for (tasks, process) in case.assign(&[]).iter().zip(&all) {
                stored[usize::from(*process)].extend(tasks.iter().map(|task| (task.id.clone(), 100)));
            }
            let reports = Vec::from_iter(all.iter().map(|process| stored[usize::from(*process)].clone()));
            let mut targets = vec![];
            for members in 1..=all.len() {
                case.processes = all[..members].to_vec();
                targets = case.assign_with(&targets, &reports);
                case.check(&targets);
            }
            for (tasks, state) in targets.iter().zip(&reports) {
                total += tasks.len();
                without_state += tasks.iter().filter(|task| !state.contains_key(&task.id)).count();
            }
        }
    }
    assert!(without_state * 100 < total, "{without_state} of {total}");
}

#[test]
fn running_tasks_stay_although_only_their_earlier_owners_report_them() {
    let (case, reports) = (Case::simple(2, 2), [report(&[(1, 9)]), report(&[(0, 9)])]);
    let previous = case.assign(&[]);
    assert_eq!(partitions(&case.assign_at(false, &previous, &reports)), [[0], [1]]);
    assert_eq!(partitions(&case.assign_at(true, &previous, &reports)), [[1], [0]], "they are being restored");
}
