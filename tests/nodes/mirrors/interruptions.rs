//! A node is killed, or its source falls silent, in the middle of a switch.

use super::old_source::{read_frame, write_frame};
use crate::fixtures::mirrors::SMALL;
use crate::fixtures::user::User;
use crate::support::broker::Broker;
use crate::support::process::{Running, wait_until};
use std::io;
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::thread;

const LIST_OFFSETS: [u8; 2] = [0, 2];

/// A proxy that holds up a switch: each one reads the source's offsets once its topics have changed their state.
#[derive(Default)]
struct SwitchBarrier {
    /// The address of the switching cluster.
    watched: Mutex<Option<String>>,
    is_reached: AtomicBool,
}

impl SwitchBarrier {
    fn forward(&self, mut client: TcpStream, address: &str) -> io::Result<()> {
        let mut server = TcpStream::connect(address)?;
        loop {
            let request = read_frame(&mut client)?;
            if request.starts_with(&LIST_OFFSETS) && self.is_switching() {
                self.is_reached.store(true, SeqCst);
                wait_until("the test ends the silence", || self.watched.lock().unwrap().is_none());
                return Ok(());
            }
            write_frame(&mut server, &request)?;
            write_frame(&mut client, &read_frame(&mut server)?)?;
        }
    }

    fn is_switching(&self) -> bool {
        let Some(address) = self.watched.lock().unwrap().clone() else { return false };
        let shown = User::of(&address).drave("mirror show m -o table").out;
        ["promoting", "failing back"].iter().any(|state| shown.contains(state))
    }
}

struct ProxiedNode {
    broker: Broker,
    user: User,
    barrier: Arc<SwitchBarrier>,
}

impl ProxiedNode {
    fn start() -> ProxiedNode {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let user = User::of(&listener.local_addr().unwrap().to_string());
        let advertised = format!("PLAINTEXT://{}", user.address);
        let broker = Broker::start(&[&SMALL[..], &[("advertised.listeners", &advertised)]].concat());
        let (barrier, address) = (Arc::<SwitchBarrier>::default(), broker.address());
        let shared = barrier.clone();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let (barrier, address) = (shared.clone(), address.clone());
                thread::spawn(move || barrier.forward(client, &address));
            }
        });
        ProxiedNode { broker, user, barrier }
    }

    /// Returns once the switch waits for the source of `barrier`.
    fn begin_switch(&self, words: &str, barrier: &SwitchBarrier) -> Running {
        barrier.is_reached.store(false, SeqCst);
        *barrier.watched.lock().unwrap() = Some(self.user.address.clone());
        let mut command = self.user.command("drave", &Vec::from_iter(words.split(' ')));
        let running = Running::start(&mut command, &self.user.home.path().join("log"));
        wait_until(words, || barrier.is_reached.load(SeqCst));
        running
    }

    fn crash_during(&mut self, words: &str, ProxiedNode { barrier, .. }: &ProxiedNode) {
        let running = self.begin_switch(words, barrier);
        self.broker.kill9();
        drop(running);
        *barrier.watched.lock().unwrap() = None;
        self.broker.restart();
        self.user.await_text("status", "was interrupted");
    }
}

/// The source and its standby.
fn mirrored(topics: &[&str]) -> (ProxiedNode, ProxiedNode) {
    let (old, new) = (ProxiedNode::start(), ProxiedNode::start());
    for topic in topics {
        old.user.drave(&format!("topic create {topic} -p 1")).ok();
        old.user.write(topic, 0..2);
    }
    new.user.follow(&old.user);
    topics.iter().for_each(|topic| new.user.await_copy(&old.user, topic));
    (old, new)
}

#[test]
fn a_mirror_fails_over_while_the_promotion_of_another_waits_for_its_source() {
    let (old, new) = mirrored(&["t"]);
    let (lost, other) = super::node();
    other.drave("topic create urgent -p 1").ok();
    other.write("urgent", 0..2);
    new.user.drave(&format!("mirror create second --from-bootstrap {} --yes", other.address)).ok();
    new.user.await_copy(&other, "urgent");
    drop(lost);

    let mut promotion = new.begin_switch("mirror promote m --yes", &old.barrier);
    new.user.drave("mirror failover second --yes").ok();
    assert!(!promotion.ended() && old.barrier.is_switching(), "{}", promotion.said());
    new.user.write("urgent", 2..3);
    assert_eq!(new.user.values("urgent"), "0 1 2");
    *old.barrier.watched.lock().unwrap() = None;
}

#[test]
#[ignore = "slow"]
fn an_interrupted_promotion_says_why_its_lag_remains() {
    let (old, mut new) = mirrored(&["t"]);
    new.crash_during("mirror promote m --yes", &old);
    old.user.write("t", 2..3);
    new.user.refused("mirror promote m --yes", "drave mirror resume m");
    new.user.drave("mirror resume m").ok();
    new.user.await_copy(&old.user, "t");
    new.crash_during("mirror promote m --yes", &old);
    new.user.await_text("mirror promote m --yes", "topics made writable: 1");
    assert_eq!(new.user.values("t"), "0 1 2");
}

#[test]
#[ignore = "slow"]
fn an_interrupted_rejoin_is_undone_only_by_a_switch_that_lists_it() {
    let (old, mut new) = mirrored(&["a", "b"]);
    new.user.drave("mirror failover m --topic a --yes").ok();
    new.user.write("a", 8..9);
    new.crash_during("mirror rejoin m --yes", &old);
    new.user.refused("mirror promote m --yes", "a: a failback or rejoin is unfinished");
    new.user.await_text("mirror promote m --topic b --yes", "topics made writable: 1");
    new.user.await_text("status", "topic a is read-only");
    new.user.refused("mirror failover m", "an interrupted failback or rejoin is undone");
    new.user.drave("mirror failover m --yes").ok();
    new.user.write("a", 9..10);
    assert_eq!(new.user.values("a"), "0 1 8 9");
    new.crash_during("mirror rejoin m --yes", &old);
    new.user.await_success("mirror rejoin m --yes");
    new.user.await_copy(&old.user, "a");
}

#[test]
#[ignore = "slow"]
fn an_interrupted_failback_can_be_undone_or_repeated() {
    let (mut old, new) = mirrored(&["t"]);
    new.user.drave("mirror failover m --yes").ok();
    new.user.write("t", 8..9);
    let failback = format!("mirror create m --from-bootstrap {} --failback --yes", new.user.address);
    old.crash_during(&failback, &new);
    let undone = old.user.drave("mirror resume m");
    assert!(undone.status.success() && undone.err.contains("are not restored"), "{undone}");
    old.user.write("t", 2..4);
    old.crash_during(&failback, &new);
    assert_eq!(old.user.await_success(&failback), "t\t1\t1\t2\n");
    old.user.await_copy(&new.user, "t");
}
