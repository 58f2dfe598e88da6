//! Runs every command and every one of Kafka's tools with an interrupt and with a closed pipe.

use crate::fixtures::schemas::REGISTRY;
use crate::fixtures::user::User;
use crate::support::broker::Broker;
use crate::support::process::{Process, poll, wait_until};
use clap::CommandFactory;
use rustix::process::{Pid, Signal, kill_process};
use std::fs;
use std::io::{pipe, read_to_string};
use std::net::TcpListener;
use std::process::{Child, Command, ExitStatus, Stdio};

/// Commands that talk to a cluster, in the order in which they run, with their exit status after a closed pipe. `@`
/// stands for `--bootstrap-server`. Standard input has one line.
const REMOTE: &[(&str, i32)] = &[
    ("drave ready", 0),
    ("drave topic create orders old dlq.jobs", 0),
    ("drave topic create later --config drave.schedule.target=orders", 0),
    ("drave produce orders", 0),
    ("drave consume orders --from start", 0),
    ("drave consume orders --from start --exit", 1),
    ("drave topic list", 0),
    ("drave topic show orders", 0),
    ("drave topic waiting later", 0),
    ("drave topic set-aside later", 0),
    ("drave topic copy orders copied", 0),
    ("drave topic set copied cleanup.policy=compact,delete", 0),
    ("drave topic empty copied --yes", 0),
    ("drave topic delete old --yes", 0),
    ("drave topic restore old", 0),
    ("drave import stopped --yes", 0),
    ("drave config set topic dlq.jobs errors.deadletterqueue.group.enable=true", 0),
    ("drave config set group workers errors.deadletterqueue.topic.name=dlq.jobs", 0),
    ("drave config show group workers", 0),
    ("drave queue create mails --group mailers", 0),
    ("drave queue list", 0),
    ("drave queue show mails", 0),
    ("drave queue remove-group mails mailers --yes", 1),
    ("drave queue delete mails --yes", 0),
    ("drave group seek readers --topic orders --to end --yes", 0),
    ("drave group seek workers --topic orders --to start --yes", 0),
    ("drave group list", 0),
    ("drave group show readers --watch", 0),
    ("drave group dead-letters workers", 0),
    ("drave group redrive workers", 0),
    ("drave group discard workers --yes", 0),
    ("drave group delete nobody --yes", 3),
    ("drave group prune --unused-for 1d", 0),
    ("drave acl add User:al --operation read --topic orders", 0),
    ("drave acl list", 0),
    ("drave acl delete User:al --operation read --topic orders", 0),
    ("drave user set al", 0),
    ("drave user list", 0),
    ("drave user sqs-secret al", 0),
    ("drave user delete al", 0),
    ("drave quota set --user al producer_byte_rate=1M", 0),
    ("drave quota list", 0),
    ("drave partition balance --yes", 0),
    ("drave partition move orders 0 --to 1", 0),
    ("drave partition elect", 0),
    ("drave partition watch", 0),
    ("drave partition moving", 0),
    ("drave partition accept-loss orders 0 --yes", 1),
    ("drave partition resolve-conflict orders 0 --yes", 1),
    ("drave check", 0),
    ("drave status --delays", 0),
    ("drave disk", 0),
    ("drave backup list", 1),
    ("drave backup create", 1),
    ("drave backup verify", 1),
    ("drave backup delete 1 --yes", 1),
    ("drave backup erase --topic t --yes", 1),
    ("drave backup restore --yes", 1),
    ("drave backup take-over --yes", 1),
    ("drave balancer status", 0),
    ("drave balancer plan", 0),
    ("drave balancer moves", 0),
    ("drave balancer watch", 1),
    ("drave balancer pause", 0),
    ("drave balancer cancel", 0),
    ("drave balancer resume", 0),
    ("drave mirror list", 0),
    ("drave mirror create m --from-bootstrap 127.0.0.1:1 --yes", 1),
    ("drave mirror show m", 3),
    ("drave mirror set m", 3),
    ("drave mirror pause m", 3),
    ("drave mirror resume m", 3),
    ("drave mirror promote m", 3),
    ("drave mirror failover m", 3),
    ("drave mirror rejoin m", 3),
    ("drave mirror verify m", 3),
    ("drave mirror delete m", 3),
    ("drave schema add s int.avsc", 0),
    ("drave schema check s int.avsc", 0),
    ("drave schema list", 0),
    ("drave schema show s", 0),
    ("drave schema diff s s", 0),
    ("drave schema set s --compatibility none", 0),
    ("drave schema export", 1),
    ("drave schema import empty.jsonl", 0),
    ("drave schema delete s --yes", 0),
    ("drave table list", 0),
    ("drave table create orders", 1),
    ("drave table show orders", 3),
    ("drave table sql orders", 3),
    ("drave table drop orders --yes", 3),
    ("drave node undrain 1", 0),
    ("drave node confirm-clock", 0),
    ("drave node confirm-settings --yes", 0),
    ("drave client list", 0),
    ("drave node list", 0),
    ("drave node drain 44 --yes", 3),
    ("drave node remove 44", 3),
    ("drave feature list", 0),
    ("drave feature upgrade --yes", 0),
    ("drave debug bundle", 0),
    ("kafka-topics @ --create --topic with.period", 0),
    ("kafka-console-producer @ --topic old", 0),
    ("kafka-console-consumer @ --topic orders --partition 0 --offset 0 --max-messages 1", 1),
    ("kafka-console-share-consumer @ --topic orders --group workers --max-messages 1", 1),
    ("kafka-consumer-groups @ --delete --group nobody", 1),
    ("kafka-share-groups @ --delete --group nobody", 1),
    ("kafka-streams-groups @ --delete --group nobody", 1),
    ("kafka-configs @ --describe --topic orders", 0),
    ("kafka-cluster cluster-id @", 0),
    ("kafka-get-offsets @", 0),
    ("kafka-acls @ --add --allow-principal User:bo --topic orders", 0),
    ("kafka-delegation-tokens @ --describe --command-config /dev/null", 1),
    ("kafka-delete-records @ --offset-json-file offsets.json", 0),
    ("kafka-leader-election @ --election-type preferred --topic nothing --partition 0", 1),
    ("kafka-log-dirs @ --describe", 0),
    ("kafka-broker-api-versions @", 0),
    ("kafka-metadata-quorum @ describe --status", 0),
    ("kafka-reassign-partitions @ --list", 0),
    ("kafka-features @ upgrade --feature shop=1", 1),
];

/// These commands wait for nothing, so that an interrupt cannot be timed. `start_stop` has the signals of the server.
const LOCAL: &[(&str, i32)] = &[
    ("drave login", 2),
    ("drave logout", 2),
    ("drave context add test @", 0),
    ("drave context use test", 0),
    ("drave context list", 0),
    ("drave context remove test", 0),
    ("drave completion bash", 0),
    ("drave mirror check --from-bootstrap 127.0.0.1:1", 1),
    ("drave schema verify --against ://", 2),
    ("drave node mark restored nowhere", 3),
    ("drave manual pages", 0),
    ("drave links links", 0),
    ("drave dev -- /bin/true", 0),
    ("drave serve missing.properties", 1),
    ("kafka-storage random-uuid", 0),
];

/// The results of commands that print something before they make their change.
const EFFECTS: &[(&str, &str)] = &[
    ("group show readers", "orders\t0\t1\t"),
    ("config show topic copied", "compact,delete"),
    ("topic show copied", "\t1\t1\n"),
    ("topic show old", "\t1\t1\n"),
    ("topic show old -o json", r#""start_reason":"delete_records""#),
    ("topic list", "with.period"),
    ("acl list", "User:bo"),
];

fn user_with_files(address: &str) -> User {
    let user = User::of(address);
    fs::create_dir_all(user.home.path().join("stopped/imported-0")).unwrap();
    for (name, text) in [
        ("input", "line\n"),
        ("int.avsc", r#""int""#),
        ("empty.jsonl", r#"{"versions":[]}"#),
        ("offsets.json", r#"{"partitions":[{"topic":"old","partition":0,"offset":1}]}"#),
        ("stopped/meta.properties", "version=1\nnode.id=1\n"),
        ("stopped/imported-0/00000000000000000000.log", ""),
    ] {
        fs::write(user.home.path().join(name), text).unwrap();
    }
    user
}

fn command(user: &User, line: &str) -> Command {
    let line = line.replace('@', &format!("--bootstrap-server {}", user.address));
    let words: Vec<&str> = line.split(' ').collect();
    let mut command = user.command(words[0], &words[1..]);
    command.current_dir(&user.home).stdin(fs::File::open(user.home.path().join("input")).unwrap());
    command
}

fn end_of(child: &mut Child) -> ExitStatus {
    poll(|| child.try_wait().unwrap()).unwrap_or_else(|| {
        child.kill().unwrap();
        child.wait().unwrap()
    })
}

fn leaves(command: &clap::Command) -> Vec<String> {
    let name = command.get_name();
    if !command.has_subcommands() {
        return vec![name.to_owned()];
    }
    command.get_subcommands().flat_map(leaves).map(|leaf| format!("{name} {leaf}")).collect()
}

#[test]
fn the_tables_have_every_command() {
    let user = User::of("");
    let links = fs::read_dir(&user.home).unwrap().map(|link| link.unwrap().file_name());
    let tools = links.filter_map(|link| Some(link.to_str()?.strip_suffix(".sh")?.to_owned()));
    for name in tools.chain(leaves(&cli::Program::command())) {
        let runs_it = |(line, _): &(&str, i32)| format!("{line} ").starts_with(&format!("{name} "));
        assert!(REMOTE.iter().chain(LOCAL).any(runs_it), "add a row for {name}");
    }
}

#[test]
fn an_interrupt_is_reported() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    silent.set_nonblocking(true).unwrap();
    let user = user_with_files(&silent.local_addr().unwrap().to_string());
    for ((line, _), signal) in REMOTE.iter().zip([Signal::INT, Signal::TERM].into_iter().cycle()) {
        let mut child = Process::spawn(command(&user, line).stdout(Stdio::null()).stderr(Stdio::piped()));
        // The connection stays open, so that the command waits for a response.
        let mut connection = None;
        wait_until(line, || {
            connection = silent.accept().ok();
            connection.is_some() || child.try_wait().unwrap().is_some()
        });
        if connection.is_some() {
            kill_process(Pid::from_child(&child), signal).unwrap();
        }
        let status = end_of(&mut child);
        let said = read_to_string(child.stderr.take().unwrap()).unwrap();
        assert!(!status.success() && said.contains("interrupted"), "{line}: {status}: {said}");
    }
}

#[test]
#[ignore = "slow"]
fn a_closed_pipe_neither_skips_work_nor_hides_a_failure() {
    let broker = Broker::start(&[
        REGISTRY,
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:ANONYMOUS"),
        ("offsets.topic.num.partitions", "1"),
        ("share.coordinator.state.topic.num.partitions", "1"),
        ("delegation.token.secret.key", "for sqs-secret"),
    ]);
    let user = user_with_files(&broker.address());
    let closed = || pipe().unwrap().1;
    let mut wrong = vec![];
    for (line, expected) in REMOTE.iter().chain(LOCAL) {
        let status = end_of(&mut Process::spawn(command(&user, line).stdout(closed()).stderr(closed())));
        if status.code() != Some(*expected) {
            wrong.push(format!("{line}: {status}"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    for (words, effect) in EFFECTS {
        let shown = user.drave(words).ok();
        assert!(shown.contains(effect), "{words}: {shown}");
    }
}
