//! The assignor `sticky`: all members have about the same number of tasks, and tasks stay where their state is.
//!
//! An active task goes to its last owner, else to a member with a standby task for it, else to a process that reports
//! state for it, else to the member with the fewest tasks. Members with too few then take over tasks, so that members
//! and processes share each subtopology: one of them may do most of the work. If that separates a task from its state,
//! members exchange tasks. A standby task goes to a process that does not have the task yet.

mod local_state;
#[cfg(test)]
mod tests;

use super::plan::PlannedSubtopology;
use super::tasks::{Task, TaskId, TaskRole, TaskSet};
use local_state::LocalState;
use std::cmp::Reverse;
use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::Arc;

/// Limit of the alternatives that are compared for all active tasks together, so that large groups take little time.
const COMPARISONS_MAX: usize = 250_000;

/// A member as the assignor sees it.
pub struct TaskOwner<'a> {
    pub process: &'a str,
    /// Its previous target assignment.
    pub previous: Option<&'a TaskSet>,
    /// The state that it has reported.
    pub offsets: Option<&'a BTreeMap<TaskId, i64>>,
    /// It has not reported since its join. Later reports omit the tasks that run.
    pub is_starting: bool,
}

/// The target assignment of each member. There are fewer standby tasks than `standby_replicas` if there are too few
/// processes.
pub fn assign(
    owners: &[TaskOwner<'_>],
    subtopologies: &BTreeMap<Arc<str>, PlannedSubtopology>,
    standby_replicas: usize,
) -> Vec<TaskSet> {
    let tasks_of = |(id, planned): (&Arc<str>, &PlannedSubtopology)| {
        let subtopology = id.clone();
        (0..planned.tasks).map(move |partition| TaskId { subtopology: subtopology.clone(), partition })
    };
    let active: Vec<TaskId> = subtopologies.iter().flat_map(tasks_of).collect();
    let mut stateful: Vec<TaskId> =
        subtopologies.iter().filter(|(_, planned)| planned.is_stateful).flat_map(tasks_of).collect();
    let total = active.len();
    let mut placement = Placement::new(owners, COMPARISONS_MAX.div_ceil(total.max(1)));
    let rest = placement.keep(TaskRole::Active, active, &[TaskRole::Active]);
    placement.limit(total);
    let rest = placement.keep(TaskRole::Active, rest, &[TaskRole::Standby, TaskRole::Warmup]);
    let rest = placement.return_to_state(TaskRole::Active, rest);
    placement.fill(TaskRole::Active, rest);
    while let Some((from, to, id)) = placement.next_move(owners) {
        placement.remove_active(from, &id);
        placement.add(to, TaskRole::Active, id);
    }
    if placement.state.is_reported() {
        placement.limit(total);
        placement.exchange(&stateful);
    }
    // A member that cannot keep all its standby tasks keeps some of each subtopology.
    stateful.sort_by_key(|id| id.partition);
    let replicas = standby_replicas.min(placement.process_members.len().saturating_sub(1));
    placement.limit(total + replicas * stateful.len());
    for _ in 0..replicas {
        let rest = placement.keep(TaskRole::Standby, stateful.clone(), &TaskRole::ALL);
        let rest = placement.return_to_state(TaskRole::Standby, rest);
        placement.fill(TaskRole::Standby, rest);
    }
    placement.targets
}

struct Placement<'a> {
    /// The members that had each task.
    previous: HashMap<&'a Task, Vec<usize>>,
    /// The process of each member, as a number.
    processes: Vec<usize>,
    process_members: Vec<Vec<usize>>,
    state: LocalState<'a>,
    /// The member that has each active task.
    owners: HashMap<TaskId, usize>,
    /// The partitions of each member's active tasks, by subtopology.
    active: Vec<BTreeMap<Arc<str>, BTreeSet<i32>>>,
    /// The number of each process's active tasks, by subtopology.
    process_loads: Vec<BTreeMap<Arc<str>, usize>>,
    /// The most alternatives that are compared for one task.
    choices: usize,
    targets: Vec<TaskSet>,
    /// The number of tasks of each member, and its rank in its process: first the members with the fewest tasks, and
    /// the first members of all processes before the second ones.
    order: BTreeSet<(usize, usize, usize)>,
    ranks: Vec<usize>,
    /// The processes that have a task, in any role.
    places: HashMap<TaskId, Vec<usize>>,
    /// The number of tasks that every member may keep.
    each: usize,
    /// The number of members that may keep one more.
    extra: usize,
}

impl<'a> Placement<'a> {
    fn new(owners: &[TaskOwner<'a>], choices: usize) -> Self {
        let mut numbers: HashMap<&str, usize> = HashMap::new();
        let mut members: Vec<Vec<usize>> = vec![];
        let mut previous: HashMap<&Task, Vec<usize>> = HashMap::new();
        let (mut processes, mut ranks) = (vec![], vec![]);
        for (member, owner) in owners.iter().enumerate() {
            let next = numbers.len();
            let process = *numbers.entry(owner.process).or_insert(next);
            members.resize(numbers.len(), vec![]);
            processes.push(process);
            ranks.push(members[process].len());
            members[process].push(member);
            for task in owner.previous.into_iter().flatten() {
                previous.entry(task).or_default().push(member);
            }
        }
        Placement {
            previous,
            state: LocalState::of(owners, &processes, members.len()),
            owners: HashMap::new(),
            processes,
            active: vec![BTreeMap::new(); owners.len()],
            process_loads: vec![BTreeMap::new(); members.len()],
            process_members: members,
            choices,
            targets: vec![TaskSet::new(); owners.len()],
            order: ranks.iter().enumerate().map(|(member, rank)| (0, *rank, member)).collect(),
            ranks,
            places: HashMap::new(),
            each: usize::MAX,
            extra: 0,
        }
    }

    /// Members may keep tasks until all have their part of `total`.
    fn limit(&mut self, total: usize) {
        let members = self.targets.len().max(1);
        self.each = total / members;
        let above = self.targets.iter().filter(|target| target.len() > self.each).count();
        self.extra = (total % members).saturating_sub(above);
    }

    fn has_room(&self, member: usize) -> bool {
        let count = self.targets[member].len();
        count < self.each || count == self.each && self.extra > 0
    }

    fn can_have(&self, member: usize, id: &TaskId) -> bool {
        self.places.get(id).is_none_or(|places| !places.contains(&self.processes[member]))
    }

    /// Gives each task to a member that had it in one of the roles `from`, as far as there is room. Returns the others.
    fn keep(&mut self, role: TaskRole, tasks: Vec<TaskId>, from: &[TaskRole]) -> Vec<TaskId> {
        let mut rest = vec![];
        for id in tasks {
            let before =
                from.iter().filter_map(|role| self.previous.get(&Task { role: *role, id: id.clone() }));
            let candidates = before.flatten().copied();
            let candidates =
                candidates.filter(|member| self.has_room(*member) && self.can_have(*member, &id));
            let chosen = candidates.min_by_key(|member| self.targets[*member].len());
            match chosen {
                Some(member) => self.add(member, role, id),
                None => rest.push(id),
            }
        }
        rest
    }

    /// Gives each task to the process with the most state for it, as far as there is room. Returns the others.
    fn return_to_state(&mut self, role: TaskRole, tasks: Vec<TaskId>) -> Vec<TaskId> {
        let (mut rest, mut returned) = (vec![], vec![BTreeSet::new(); self.process_members.len()]);
        for id in tasks {
            // With standby tasks, two processes have the same state, and an earlier choice may have been wrong.
            let direct = self.member_with_state(&id).map(|member| vec![(id.clone(), member)]);
            let moves =
                direct.or_else(|| (role == TaskRole::Active).then(|| self.make_room(&id, &returned))?);
            if moves.is_none() {
                rest.push(id);
            }
            self.apply(role, moves.unwrap_or_default(), &mut returned);
        }
        rest
    }

    /// Takes each active task that the balance has separated from its state back to it, if other tasks can make room
    /// by moving to their own state.
    fn exchange(&mut self, stateful: &[TaskId]) {
        let mut movable = vec![BTreeSet::new(); self.process_members.len()];
        for (id, owner) in stateful.iter().filter_map(|id| Some((id, self.owners.get(id)?))) {
            movable[self.processes[*owner]].insert(id.clone());
        }
        for id in stateful {
            let Some(&owner) = self.owners.get(id) else { continue };
            if self.holders(id).any(|(_, process)| process == self.processes[owner]) {
                continue;
            }
            movable[self.processes[owner]].remove(id);
            self.remove_active(owner, id);
            let moves = self.make_room(id, &movable).unwrap_or_else(|| vec![(id.clone(), owner)]);
            self.apply(TaskRole::Active, moves, &mut movable);
        }
    }

    /// Gives tasks to members, and keeps the `movable` tasks of each process up to date.
    fn apply(&mut self, role: TaskRole, moves: Vec<(TaskId, usize)>, movable: &mut [BTreeSet<TaskId>]) {
        for (id, member) in moves {
            if let Some(&from) = self.owners.get(&id).filter(|_| role == TaskRole::Active) {
                movable[self.processes[from]].remove(&id);
                self.remove_active(from, &id);
            }
            movable[self.processes[member]].insert(id.clone());
            self.add(member, role, id);
        }
    }

    /// The offset and the process of each copy of a task's state, the best first. A process that had the task is taken
    /// to be up to date, unless it has just started without that state.
    fn holders(&self, id: &TaskId) -> impl Iterator<Item = (i64, usize)> {
        let had =
            TaskRole::ALL.iter().filter_map(|role| self.previous.get(&Task { role: *role, id: id.clone() }));
        let had = had.flatten().map(|member| (i64::MAX, self.processes[*member]));
        had.filter(|(_, process)| !self.state.lacks(id, *process))
            .chain(self.state.holders(id).iter().copied())
    }

    /// A member with room, in the process with the most state for a task that it does not have yet.
    fn member_with_state(&self, id: &TaskId) -> Option<usize> {
        let members = self.holders(id).take(self.choices).flat_map(|(offset, process)| {
            self.process_members[process].iter().map(move |member| (Reverse(offset), *member))
        });
        let free = members.filter(|(_, member)| self.has_room(*member) && self.can_have(*member, id));
        let best = free
            .min_by_key(|(offset, it)| (*offset, self.load(*it, &id.subtopology), self.targets[*it].len()));
        best.map(|(_, member)| member)
    }

    /// The shortest chain of moves that ends with an active task in a process with its state. All other tasks in the
    /// chain are among the `movable` ones of a process, and move to another one with their state.
    fn make_room(&self, id: &TaskId, movable: &[BTreeSet<TaskId>]) -> Option<Vec<(TaskId, usize)>> {
        // For each visited process: the task that would enter it.
        let mut entering: HashMap<usize, &TaskId> = HashMap::new();
        let mut queue = VecDeque::from([id]);
        for _ in 0..self.choices {
            let next = queue.pop_front()?;
            if let Some(member) = self.member_with_state(next) {
                let follower = |(left, _): &(&TaskId, usize)| {
                    let owner = *self.owners.get(*left)?;
                    Some((entering[&self.processes[owner]], owner))
                };
                let chain = std::iter::successors(Some((next, member)), follower);
                return Some(chain.map(|(id, member)| (id.clone(), member)).collect());
            }
            for (_, process) in self.holders(next).take(self.choices) {
                if let Entry::Vacant(entry) = entering.entry(process) {
                    entry.insert(next);
                    queue.extend(movable[process].iter().take(self.choices.saturating_sub(queue.len())));
                }
            }
        }
        None
    }

    /// Gives each task to the member with the fewest tasks whose process does not have it. Skips a task without one.
    fn fill(&mut self, role: TaskRole, tasks: Vec<TaskId>) {
        for id in tasks {
            let mut members =
                self.order.iter().filter(|(_, _, member)| self.can_have(*member, &id)).peekable();
            let fewest = members.peek().map(|(count, _, _)| *count);
            let members =
                members.take_while(|(count, _, _)| Some(*count) == fewest).map(|(_, _, member)| *member);
            let chosen = members.take(self.choices).min_by_key(|member| self.load(*member, &id.subtopology));
            if let Some(member) = chosen {
                self.add(member, role, id);
            }
        }
    }

    /// A member's active tasks of a subtopology plus the average in its process, in thousandths.
    fn load(&self, member: usize, subtopology: &str) -> i64 {
        let process = self.processes[member];
        let own = self.active[member].get(subtopology).map_or(0, BTreeSet::len);
        let of_process = self.process_loads[process].get(subtopology).copied().unwrap_or_default();
        (1000 * own + 1000 * of_process / self.process_members[process].len()) as i64
    }

    /// A member with the most tasks, one with the fewest, and a task of the subtopology in which they differ most.
    /// `None` if the numbers are even.
    fn next_move(&mut self, owners: &[TaskOwner<'_>]) -> Option<(usize, usize, TaskId)> {
        let (&(fewest, _, to), &(most, _, _)) = (self.order.first()?, self.order.last()?);
        if most <= fewest + 1 {
            return None;
        }
        let process = self.processes[to];
        self.state
            .skip_wanted(process, |id| self.owners.get(id).is_none_or(|it| self.processes[*it] == process));
        let gap = |from: usize, subtopology: &str| self.load(from, subtopology) - self.load(to, subtopology);
        let busiest = self.order.range((most, 0, 0)..);
        let offers =
            busiest.flat_map(|(_, _, from)| self.active[*from].iter().map(move |tasks| (*from, tasks)));
        let (from, (subtopology, partitions)) =
            offers.take(self.choices).max_by_key(|(from, (id, _))| gap(*from, id))?;
        let tasks = partitions.iter().rev().take(self.choices);
        let tasks = tasks.map(|partition| TaskId { subtopology: subtopology.clone(), partition: *partition });
        let is_on_standby = |id: &TaskId| {
            let standby = Task { role: TaskRole::Standby, id: id.clone() };
            owners[to].previous.is_some_and(|tasks| tasks.contains(&standby))
        };
        // A task of any member will do if its move is as good for the balance.
        let with_state = self.state.wanted(process).take(self.choices).filter_map(|id| {
            let owner = *self.owners.get(id)?;
            let is_equal =
                self.targets[owner].len() == most && gap(owner, &id.subtopology) >= gap(from, subtopology);
            is_equal.then(|| (owner, id.clone()))
        });
        let on_standby = tasks.clone().filter(is_on_standby).map(|id| (from, id));
        let cheapest = || Some((from, tasks.min_by_key(|id| self.state.offset(id, self.processes[from]))?));
        let (from, id) = on_standby.chain(with_state).next().or_else(cheapest)?;
        Some((from, to, id))
    }

    /// Only before there are standby tasks.
    fn remove_active(&mut self, member: usize, id: &TaskId) {
        let count = self.targets[member].len();
        self.order.remove(&(count, self.ranks[member], member));
        self.order.insert((count - 1, self.ranks[member], member));
        self.extra += usize::from(count - 1 == self.each);
        self.places.remove(id);
        self.owners.remove(id);
        self.targets[member].remove(&Task { role: TaskRole::Active, id: id.clone() });
        self.process_loads[self.processes[member]]
            .entry(id.subtopology.clone())
            .and_modify(|load| *load -= 1);
        let partitions = self.active[member].entry(id.subtopology.clone()).or_default();
        partitions.remove(&id.partition);
        if partitions.is_empty() {
            self.active[member].remove(&id.subtopology);
        }
    }

    fn add(&mut self, member: usize, role: TaskRole, id: TaskId) {
        let count = self.targets[member].len();
        if count == self.each {
            self.extra = self.extra.saturating_sub(1);
        }
        self.order.remove(&(count, self.ranks[member], member));
        self.order.insert((count + 1, self.ranks[member], member));
        self.places.entry(id.clone()).or_default().push(self.processes[member]);
        if role == TaskRole::Active {
            self.owners.insert(id.clone(), member);
            self.active[member].entry(id.subtopology.clone()).or_default().insert(id.partition);
            *self.process_loads[self.processes[member]].entry(id.subtopology.clone()).or_default() += 1;
        }
        self.targets[member].insert(Task { role, id });
    }
}
