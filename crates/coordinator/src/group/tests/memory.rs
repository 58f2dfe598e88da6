//! The limits for members, in groups of every protocol.

use super::runner::Runner;

const CLASSIC: &str = "join m v=3";
const CONSUMER: &str = "beat m";
const SHARE: &str = "share-beat m";
const STREAMS: &str = "streams-beat m process=p";

fn runner() -> Runner {
    let mut runner = Runner::default();
    runner.run("config memory-max=60000");
    runner
}

/// The number of members that are admitted, out of 100.
fn fill(runner: &mut Runner, join: &str, arguments: impl Fn(usize) -> String) -> usize {
    let is_admitted = |number: &usize| {
        let member = if join == CLASSIC { String::new() } else { format!("m{number}") };
        let outcome = runner.run(&format!("{join} member={member} {}", arguments(*number)));
        !outcome.concat().contains("GroupMaxSizeReached")
    };
    (0..100).take_while(is_admitted).count()
}

#[test]
fn a_full_group_is_reported_and_leaves_room_for_others() {
    for join in [CLASSIC, CONSUMER, SHARE, STREAMS] {
        let mut runner = runner();
        let sizes = ["a", "b", "c"].map(|group| fill(&mut runner, join, |_| format!("group={group}")));
        assert!(sizes.iter().all(|size| (10..60).contains(size)), "{join}: {sizes:?}");
        assert_eq!(runner.driver.machine.refusals.problems(runner.driver.now.mono).len(), 3, "{join}");
    }
}

#[test]
fn equal_subscriptions_take_memory_once() {
    let names = Vec::from_iter((0..100).map(|topic| format!("t{topic}"))).join(",");
    for join in [CONSUMER, SHARE] {
        assert_eq!(fill(&mut runner(), join, |member| format!("topics={names},own{member}")), 5);
        let mut runner = runner();
        let members = fill(&mut runner, join, |_| format!("topics={names}"));
        assert!(members > 40, "{join}: {members}");
        runner.run("restart");
        let machine = &runner.driver.machine;
        let copy_of = |id: &str| match machine.consumer("g") {
            Some(group) => group.members[id].topics.identity(),
            None => machine.share("g").unwrap().members[id].topics.identity(),
        };
        assert_eq!(copy_of("m0"), copy_of("m1"));
        for member in 0..members {
            assert_eq!(runner.driver.machine.subscribers("t0"), ["g"]);
            runner.run(&format!("{join} member=m{member} epoch=-1"));
        }
        assert_eq!(runner.driver.machine.member_memory, 0);
    }
}

#[test]
fn too_many_unused_member_ids_only_delay_a_join() {
    let mut runner = Runner::default();
    (0..10_000).for_each(|_| drop(runner.run("join m")));
    assert_eq!(runner.run("join m"), ["m: CoordinatorLoadInProgress"]);
    runner.run("advance 10000");
    assert_eq!(runner.run("join m"), ["m: MemberIdRequired c-10002"]);
}

fn with_state(member: &str, tasks: usize) -> String {
    let state = Vec::from_iter((0..tasks).map(|partition| format!("0/{partition}@1")));
    format!("{STREAMS} member={member} state={}", state.join(","))
}

#[test]
fn reported_offsets_count_until_their_member_leaves() {
    let mut runner = runner();
    runner.run(&with_state("m0", 100));
    assert!(runner.driver.machine.member_memory > 9_600);
    runner.run("streams-beat m member=m0 epoch=-1");
    assert!(runner.driver.machine.member_memory < 2_000);
}

#[test]
fn a_member_runs_without_a_report_that_exceeds_the_limit() {
    let mut runner = runner();
    let outcome = runner.run(&with_state("m0", 1_000)).concat();
    assert!(!outcome.contains("GroupMaxSizeReached"), "{outcome}");
    assert!((1..5_000).contains(&runner.driver.machine.member_memory));
    let problems = runner.driver.machine.refusals.problems(runner.driver.now.mono);
    assert!(problems.len() == 1 && format!("{problems:?}").contains("task offsets"), "{problems:?}");
}
