//! Java, Python and SQS workers of an ordered queue, while workers and brokers are killed and some jobs fail.

use super::sqs::cluster::Endpoints;
use crate::fixtures::share::{GROUP, TOPIC};
use crate::fixtures::user::User;
use crate::support::cluster::{BOTH, Cluster};
use crate::support::java::java_program;
use crate::support::process::{Running, wait_until};
use crate::support::python::client_command;
use std::collections::{BTreeMap, BTreeSet};

const KEYS: usize = 31;
/// The jobs that wait when a fault begins.
const BACKLOG: usize = 400;
const WORKERS: usize = 4;

/// Jobs are numbered in the order of their production, and the keys take turns.
fn kind(job: usize) -> &'static str {
    if job % 100 == 50 { ["malformed", "hopeless", "flaky"][job / 100 % 3] } else { "good" }
}

fn job_number(key: &str, sequence: &str) -> usize {
    sequence.parse::<usize>().unwrap() * KEYS + key.parse::<usize>().unwrap()
}

#[derive(Debug)]
struct Attempt {
    worker: String,
    job: usize,
    is_accepted: bool,
    /// The worker may have lost its lock before it began, so that another one has overtaken it.
    is_unconfirmed: bool,
}

struct OrderedQueue {
    workers: Vec<(String, Running)>,
    user: User,
    cluster: Cluster,
    /// If present, the Python workers use SQS.
    sqs: Option<Endpoints>,
    produced: usize,
}

impl OrderedQueue {
    fn start(mut cluster: Cluster, sqs: Option<Endpoints>) -> OrderedQueue {
        cluster.begin();
        let user = User::of(&cluster.bootstrap());
        user.drave("config set group workers drave.share.backoff.ms=20").ok();
        user.drave("queue create jobs --group workers --partitions 3 --order key").ok();
        std::fs::write(user.home.path().join("history"), "").unwrap();
        let mut queue = OrderedQueue { workers: vec![], user, cluster, sqs, produced: 0 };
        queue.workers = (0..WORKERS).map(|number| queue.start_worker(number)).collect();
        queue
    }

    fn start_worker(&self, number: usize) -> (String, Running) {
        let (name, mut command, address) = if number.is_multiple_of(2) {
            (format!("java-{number}"), java_program("OrderedWorker", &[]), self.cluster.bootstrap())
        } else if let Some(endpoints) = &self.sqs {
            (format!("sqs-{number}"), client_command("sqs_ordered_worker.py"), endpoints.urls("http"))
        } else {
            (format!("python-{number}"), client_command("ordered_worker.py"), self.cluster.bootstrap())
        };
        let home = self.user.home.path();
        command.args([address.as_str(), TOPIC, GROUP]).arg(home.join("history")).arg(&name);
        let running = Running::start(&mut command, &home.join(&name));
        (name, running)
    }

    /// The attempts of all workers, in the order in which they began.
    fn history(&self) -> Vec<Attempt> {
        let text = std::fs::read_to_string(self.user.home.path().join("history")).unwrap();
        // The last line may be incomplete.
        let lines = text.rsplit_once('\n').map_or("", |(lines, _)| lines).lines();
        let lines: Vec<Vec<&str>> = lines.map(|line| line.split(' ').collect()).collect();
        let failures = lines.iter().filter(|words| words[2] == "unconfirmed");
        let unconfirmed: BTreeSet<(&str, &str)> = failures.map(|words| (words[0], words[1])).collect();
        let attempts = lines.iter().filter(|words| words[2] != "unconfirmed").map(|words| Attempt {
            worker: words[0].to_owned(),
            job: job_number(words[2], words[3]),
            is_accepted: words[4] == "ACCEPT",
            is_unconfirmed: unconfirmed.contains(&(words[0], words[1])),
        });
        attempts.collect()
    }

    fn delivered(&self) -> usize {
        self.history().iter().map(|attempt| attempt.job).collect::<BTreeSet<_>>().len()
    }

    fn refill(&mut self) {
        let end = self.delivered() + BACKLOG;
        let line = |job: usize| format!("{0}:{0} {1} {2}\n", job % KEYS, job / KEYS, kind(job));
        let lines: String = (self.produced..end).map(line).collect();
        self.user.run("drave", &["produce", TOPIC, "--separator", ":"], &lines).ok();
        self.produced = end;
    }

    fn until_all_work(&mut self) {
        let before = self.history().len();
        wait_until("every worker receives jobs", || {
            self.refill();
            assert!(!self.workers.iter_mut().any(|(_, worker)| worker.ended()), "a worker has failed");
            let recent = self.history().split_off(before);
            self.workers.iter().all(|(name, _)| recent.iter().any(|attempt| attempt.worker == *name))
        });
    }

    fn until_progress(&self, what: &str) {
        let wanted = self.produced.min(self.delivered() + BACKLOG / 4);
        wait_until(what, || self.delivered() >= wanted);
    }

    /// Kills the oldest Java worker and the oldest Python worker, and then a node.
    fn survive(&mut self, node: i32) {
        self.until_all_work();
        self.workers.drain(..2);
        self.until_progress("the other workers continue");
        self.cluster.node(node).kill9();
        self.until_progress("the other nodes continue");
        let first = WORKERS + 2 * (node as usize - 1);
        let successors = [first, first + 1].map(|number| self.start_worker(number));
        self.workers.extend(successors);
        self.cluster.node(node).restart();
        self.cluster.until_whole();
    }

    fn dead_letters(&self) -> BTreeSet<usize> {
        let values = self.user.drave("consume dlq.jobs --from start --exit").ok();
        let jobs = values.lines().map(|value| value.split(' ').collect::<Vec<_>>());
        jobs.map(|words| job_number(words[0], words[1])).collect()
    }
}

/// A key can see 1, 1, 2, but neither 1, 2, 1 nor 2 before 1 is complete. Returns the jobs that a worker accepted.
fn check_order(history: &[Attempt], dead_letters: &BTreeSet<usize>) -> BTreeSet<usize> {
    let (mut newest, mut accepted) = (BTreeMap::new(), BTreeSet::new());
    for attempt in history {
        let job = attempt.job;
        let of_key = || Vec::from_iter(history.iter().filter(|other| other.job % KEYS == job % KEYS));
        let is_complete = |job: usize| accepted.contains(&job) || dead_letters.contains(&job);
        assert!(job.checked_sub(KEYS).is_none_or(is_complete), "job {job} came too early: {:?}", of_key());
        let newest = newest.entry(job % KEYS).or_insert(job);
        assert!(job >= *newest || attempt.is_unconfirmed, "job {job} came after {newest}: {:?}", of_key());
        *newest = job.max(*newest);
        if attempt.is_accepted {
            accepted.insert(job);
        }
    }
    accepted
}

#[test]
#[ignore = "slow, needs Kafka tools, Python clients"]
fn each_key_stays_in_order_and_every_job_is_accounted_for() {
    survive_and_check(OrderedQueue::start(Cluster::prepared(&[BOTH; 3], &[]), None));
}

#[test]
#[ignore = "slow, needs Kafka tools, Python clients"]
fn each_key_stays_in_order_with_sqs_workers_beside_share_consumers() {
    let mut cluster = Cluster::prepared(&[BOTH; 3], &[]);
    let endpoints = Endpoints::add(&mut cluster, "drave.sqs.listeners");
    survive_and_check(OrderedQueue::start(cluster, Some(endpoints)));
}

fn survive_and_check(mut queue: OrderedQueue) {
    (1..=3).for_each(|node| queue.survive(node));
    wait_until("the group has completed all jobs", || {
        let shown = queue.user.drave("group show workers").ok();
        // Topic, partition, start, end, lag.
        shown.lines().filter(|row| row.split('\t').nth(4) == Some("0")).count() == 3
    });

    let (history, dead_letters) = (queue.history(), queue.dead_letters());
    let accepted = check_order(&history, &dead_letters);
    for job in 0..queue.produced {
        assert!(accepted.contains(&job) || dead_letters.contains(&job), "job {job} is missing");
    }
    let (jobs, failed) = (queue.produced, dead_letters.len());
    assert!(failed > 0 && failed <= jobs / 100, "of {jobs} jobs, these failed: {dead_letters:?}");
    let account = format!("{} accepted, 0 filtered, {failed} dead-lettered, 0 dropped", jobs - failed);
    queue.user.await_text("group show workers -o table", &account);
    let unconfirmed = history.iter().filter(|attempt| attempt.is_unconfirmed).count();
    assert!(unconfirmed < jobs / 10, "{unconfirmed} attempts for {jobs} jobs were not confirmed");
    println!("{account}; {} attempts, {unconfirmed} unconfirmed", history.len());
}
