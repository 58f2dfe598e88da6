//! One partition on three brokers, without a network. Brokers stop, crash and lose power, images arrive late, and
//! responses arrive in any order. No record that was acknowledged, or below a high watermark, is lost or changes.

use super::fetch::{Answer, Follower, log_of};
use super::*;
use crate::partition::state::IsrChange;
use crate::partition::state::LagLimits;
use futures_util::future::{BoxFuture, OptionFuture};
use metadata::change::ConfigSet;
use metadata::image::BrokerRegistration;
use std::collections::BTreeMap;
use storage::disk::fault::Rng;

const BROKERS: [BrokerId; 3] = [BrokerId(1), BrokerId(2), BrokerId(3)];
const MIN_ISR: usize = 2;
const LAG: Duration = Duration::from_millis(500);

/// The state of the partition at the controller.
#[derive(Clone)]
pub(crate) struct DecidedPartition {
    pub leader: Option<BrokerId>,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
    pub isr: Vec<BrokerId>,
    pub elr: Vec<BrokerId>,
    /// The epoch of each broker, and whether it is fenced.
    pub brokers: BTreeMap<BrokerId, (BrokerEpoch, bool)>,
    pub caches_writes: bool,
}

/// A fetch response in flight.
struct InFlight {
    to: BrokerId,
    life: u64,
    answer: Answer,
}

struct Waiting {
    offset: Offset,
    value: String,
    outcome: BoxFuture<'static, Result<(), ErrorCode>>,
}

struct Node {
    disk: Arc<FaultDisk>,
    life: Option<BrokerProcess>,
    /// Number of processes started.
    lives: u64,
    /// Index of the last decision that it has applied.
    applied: usize,
    /// Number of power failures.
    mount: u64,
    has_lost_power: bool,
}

struct Trio {
    rng: Rng,
    now: Now,
    nodes: BTreeMap<BrokerId, Node>,
    decisions: Vec<DecidedPartition>,
    answers: Vec<InFlight>,
    proposals: Vec<(BrokerId, u64, IsrChange)>,
    waiting: Vec<Waiting>,
    acknowledged: BTreeMap<Offset, String>,
    /// The longest log that has been below a high watermark.
    shown: Vec<(Offset, String)>,
    /// The restarts after a power failure with a whole log.
    kept_eligible: usize,
    produced: u64,
    next_broker_epoch: i64,
    /// The broker that lost power and has not rejoined the ISR.
    recovering: Option<BrokerId>,
}

impl DecidedPartition {
    /// The three brokers, with these broker epochs.
    pub fn unfenced(epochs: [i64; 3]) -> BTreeMap<BrokerId, (BrokerEpoch, bool)> {
        BROKERS.into_iter().zip(epochs.map(|epoch| (BrokerEpoch(epoch), false))).collect()
    }

    pub fn image(&self, index: usize) -> Arc<MetadataImage> {
        let mut changes: Vec<Change> = vec![];
        for (id, (epoch, fenced)) in &self.brokers {
            changes.push(Change::BrokerRegistered(BrokerRegistration {
                incarnation: Uuid::from_u128(epoch.0 as u128),
                epoch: *epoch,
                directories: vec![Uuid::from_u128(1)],
                fenced: *fenced,
                ..BrokerRegistration::example(id.0)
            }));
        }
        let replica = |broker| image::ReplicaPlacement { broker, directory: Uuid::from_u128(1) };
        let partition = PartitionImage {
            index: 0,
            replicas: BROKERS.map(replica).to_vec(),
            isr: self.isr.clone(),
            elr: self.elr.clone(),
            leader: self.leader,
            last_known_leader: None,
            recovery: Default::default(),
            leader_epoch: self.leader_epoch,
            partition_epoch: self.partition_epoch,
            adding: vec![],
            removing: vec![],
            released: vec![],
            blank: vec![],
        };
        changes.push(Change::TopicCreated(TopicCreated { id: TOPIC, name: "orders".into() }));
        changes.push(Change::PartitionChanged(PartitionChanged { topic: TOPIC, partition }));
        let caching = self.caches_writes.then_some(("drave.write.caching", "true"));
        let configs = [("min.insync.replicas", "2")].into_iter().chain(caching);
        for (key, value) in configs {
            let resource = image::ConfigResource::topic("orders");
            changes.push(Change::ConfigSet(ConfigSet { resource, key: key.into(), value: value.into() }));
        }
        super::image(index as u64 + 1, &changes)
    }

    fn is_active(&self, broker: BrokerId) -> bool {
        !self.brokers[&broker].1
    }

    /// Replaces the ISR. The ELR has the former members of both while the ISR is below the minimum.
    fn set_isr(&mut self, isr: Vec<BrokerId>) {
        self.elr.extend(std::mem::replace(&mut self.isr, isr));
        self.elr.retain(|member| !self.isr.contains(member));
        if self.isr.len() >= MIN_ISR {
            self.elr.clear();
        }
        self.partition_epoch = self.partition_epoch.next();
    }

    /// Elects another ISR member if there is one: the nth of several. Without any, a member of the ELR.
    fn elect(&mut self, nth: usize) {
        if !self.isr.iter().any(|member| self.is_active(*member))
            && let Some(eligible) = self.elr.iter().copied().find(|member| self.is_active(*member))
        {
            self.set_isr(vec![eligible]);
        }
        let able: Vec<_> = self.isr.iter().copied().filter(|member| self.is_active(*member)).collect();
        let others: Vec<_> = able.iter().copied().filter(|member| Some(*member) != self.leader).collect();
        self.leader = others.get(nth % others.len().max(1)).or(able.first()).copied();
        self.leader_epoch = self.leader_epoch.next();
        self.partition_epoch = self.partition_epoch.next();
    }

    fn fence(&mut self, broker: BrokerId, nth: usize) {
        self.brokers.entry(broker).and_modify(|(_, fenced)| *fenced = true);
        if self.isr != [broker] && self.isr.contains(&broker) {
            self.set_isr(self.isr.iter().copied().filter(|member| *member != broker).collect());
        }
        if self.leader == Some(broker) {
            self.elect(nth);
        }
    }

    fn decide(&mut self, change: &IsrChange) -> Result<PartitionEpoch, ErrorCode> {
        if change.leader_epoch != self.leader_epoch {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        if change.partition_epoch != self.partition_epoch {
            return Err(ErrorCode::InvalidUpdateVersion);
        }
        if change.isr.iter().any(|(member, epoch)| self.brokers[member] != (*epoch, false)) {
            return Err(ErrorCode::IneligibleReplica);
        }
        self.set_isr(change.isr.iter().map(|(member, _)| *member).collect());
        Ok(self.partition_epoch)
    }
}

impl Trio {
    fn begin(seed: u64, caches_writes: bool) -> Trio {
        let truth = DecidedPartition {
            leader: Some(BrokerId(1)),
            leader_epoch: LeaderEpoch(0),
            partition_epoch: PartitionEpoch(0),
            isr: BROKERS.to_vec(),
            elr: vec![],
            brokers: DecidedPartition::unfenced([1, 2, 3]),
            caches_writes,
        };
        let node = |id: BrokerId| {
            let disk = Arc::new(FaultDisk::new(seed * 3 + id.0 as u64));
            (id, Node { disk, life: None, lives: 0, applied: 0, mount: 0, has_lost_power: false })
        };
        let mut trio = Trio {
            rng: Rng::new(seed + 1),
            now: NOW,
            nodes: BROKERS.map(node).into(),
            decisions: vec![truth],
            answers: vec![],
            proposals: vec![],
            waiting: vec![],
            acknowledged: BTreeMap::new(),
            shown: vec![],
            kept_eligible: 0,
            produced: 0,
            next_broker_epoch: 10,
            recovering: None,
        };
        BROKERS.iter().for_each(|id| _ = trio.start(*id));
        trio
    }

    fn truth(&self) -> &DecidedPartition {
        self.decisions.last().unwrap()
    }

    fn decide<T>(&mut self, decision: impl FnOnce(&mut DecidedPartition) -> T) -> T {
        let mut truth = self.truth().clone();
        let answer = decision(&mut truth);
        self.recovering = self.recovering.filter(|broker| !truth.isr.contains(broker));
        self.decisions.push(truth);
        answer
    }

    fn replica(&self, id: BrokerId) -> Option<Arc<Replica>> {
        Some(self.nodes[&id].life.as_ref()?.replica(TOPIC))
    }

    /// The last decision that `id` has applied.
    fn applied(&self, id: BrokerId) -> &DecidedPartition {
        &self.decisions[self.nodes[&id].applied]
    }

    /// Starts a process. Returns whether it shows that its log has every committed record.
    fn start(&mut self, id: BrokerId) -> bool {
        let (newest, epoch) = (self.decisions.len() - 1, self.truth().brokers[&id].0);
        let node = self.nodes.get_mut(&id).unwrap();
        let mut life = BrokerProcess::unregistered(id.0, &node.disk, &["/data"], JOURNAL_FILE_BYTES, || {});
        life.pace(CommitPace::Held);
        let intact = life.register(&node.mount.to_string(), epoch.0);
        node.life = Some(life);
        node.lives += 1;
        self.apply(id, newest);
        let crashed = self.nodes[&id].life.as_ref().unwrap().vouch();
        !intact.is_empty() && crashed.is_empty()
    }

    fn apply(&mut self, id: BrokerId, applied: usize) {
        let image = self.decisions[applied].image(applied);
        let node = self.nodes.get_mut(&id).unwrap();
        node.applied = applied;
        node.life.as_mut().unwrap().reconciler.reconcile(image, self.now);
    }

    fn crash(&mut self, id: BrokerId, loses_power: bool) {
        self.check();
        self.settle_waits();
        let node = self.nodes.get_mut(&id).unwrap();
        node.life = None;
        if loses_power {
            node.disk.crash();
            node.mount += 1;
            node.has_lost_power = true;
        }
        let nth = self.rng.below(2);
        self.decide(|truth| truth.fence(id, nth));
        if loses_power && self.truth().caches_writes {
            self.recovering = Some(id);
        }
    }

    /// Restarts a broker with a new epoch. It stays eligible if its log is whole. Without a leader, one is elected.
    fn restart(&mut self, id: BrokerId) {
        self.next_broker_epoch += 1;
        let epoch = BrokerEpoch(self.next_broker_epoch);
        self.decide(|truth| truth.brokers.insert(id, (epoch, true)));
        let is_whole = self.start(id);
        self.decide(|truth| {
            truth.elr.retain(|member| *member != id || is_whole);
            truth.brokers.insert(id, (epoch, false));
            if truth.leader.is_none() {
                truth.elect(0);
            }
        });
        let has_lost_power = std::mem::take(&mut self.nodes.get_mut(&id).unwrap().has_lost_power);
        self.kept_eligible += usize::from(has_lost_power && is_whole);
        self.apply(id, self.decisions.len() - 1);
    }

    /// With write caching, one broker at a time may lose power, and another in the ISR must be running.
    fn may_lose_power(&self, id: BrokerId) -> bool {
        let others =
            self.truth().isr.iter().filter(|member| **member != id && self.nodes[member].life.is_some());
        !self.truth().caches_writes || (self.recovering.is_none() && others.count() > 0)
    }

    fn produce(&mut self) {
        let replicas: Vec<_> = BROKERS.into_iter().filter_map(|id| self.replica(id)).collect();
        let Some(leader) = replicas.iter().find(|replica| replica.published_offsets().leads) else { return };
        let value = format!("v{}", self.produced);
        self.produced += 1;
        let Ok(appended) = leader.append(LeaderAppend { records: record(&value), acks: Acks::All }, self.now)
        else {
            return;
        };
        let outcome = Box::pin(async { OptionFuture::from(appended.pending).await.unwrap_or(Ok(())) });
        self.waiting.push(Waiting { offset: appended.base_offset, value, outcome });
        self.settle_waits();
    }

    fn settle_waits(&mut self) {
        for mut wait in std::mem::take(&mut self.waiting) {
            match wait.outcome.as_mut().now_or_never() {
                Some(Ok(())) => {
                    let before = self.acknowledged.insert(wait.offset, wait.value.clone());
                    assert_eq!(
                        before, None,
                        "{} was acknowledged at the offset of another record",
                        wait.value
                    );
                }
                Some(Err(_)) => {}
                None => self.waiting.push(wait),
            }
        }
    }

    fn commit(&mut self, id: BrokerId) {
        self.nodes[&id].life.iter().for_each(BrokerProcess::commit);
        self.settle_waits();
    }

    /// The periodic sync, or else the checkpoints.
    fn maintain(&mut self, id: BrokerId) {
        let Some(life) = &self.nodes[&id].life else { return };
        if self.rng.one_in(2) {
            life.replica(TOPIC).sync().unwrap();
        } else {
            checkpoint::write(&life.table, &life.dirs.all()[0], checkpoint::ALL).unwrap();
        }
    }

    /// A follower sends a fetch to the leader that it knows. The response stays in flight.
    fn send_fetch(&mut self, id: BrokerId) {
        let (Some(replica), known) = (self.replica(id), self.applied(id).clone()) else { return };
        let Some(leader) = known.leader.and_then(|leader| self.replica(leader)) else { return };
        let broker_epoch = self.truth().brokers[&id].0;
        let epoch = known.leader_epoch;
        let table = self.nodes[&id].life.as_ref().unwrap().table.clone();
        let follower = Follower { id, broker_epoch, table: &table, replica: &replica };
        let asked = fetch::ask(follower, &leader, epoch, self.now.mono);
        let Some((answer, isr_change)) = asked else { return };
        let asked = (known.leader.unwrap(), self.nodes[&known.leader.unwrap()].lives);
        self.proposals.extend(isr_change.map(|change| (asked.0, asked.1, change)));
        self.answers.push(InFlight { to: id, life: self.nodes[&id].lives, answer });
        self.settle_waits();
    }

    fn deliver(&mut self, nth: usize) {
        let InFlight { to, life, answer } = self.answers.remove(nth);
        let Some(replica) = self.replica(to).filter(|_| self.nodes[&to].lives == life) else { return };
        let table = self.nodes[&to].life.as_ref().unwrap().table.clone();
        let Some(acted) = fetch::act(&table, &replica, answer, self.now) else { return };
        // Only an obsolete response may fail: after a later one, or from an earlier leader epoch.
        let obsolete =
            [ErrorCode::FencedLeaderEpoch, ErrorCode::OffsetOutOfRange, ErrorCode::PolicyViolation];
        assert!(acted.is_ok() || acted.is_err_and(|code| obsolete.contains(&code)), "{acted:?}");
    }

    fn propose(&mut self, arrives: bool, is_answered: bool) {
        let Some((leader, life, change)) = self.proposals.pop() else { return };
        let decided = if arrives {
            self.decide(|truth| truth.decide(&change))
        } else {
            Err(ErrorCode::RequestTimedOut)
        };
        let Some(replica) = self.replica(leader).filter(|_| self.nodes[&leader].lives == life) else {
            return;
        };
        let answer = if is_answered { decided } else { Err(ErrorCode::RequestTimedOut) };
        let again = replica.isr_answered(&change, answer);
        self.proposals.extend(again.map(|change| (leader, life, change)));
        self.settle_waits();
    }

    fn tick(&mut self, ms: u64) {
        self.now.mono = self.now.mono.plus(Duration::from_millis(ms));
        for id in BROKERS {
            let Some(replica) = self.replica(id) else { continue };
            let life = self.nodes[&id].lives;
            self.proposals.extend(
                replica.isr_tick(self.now.mono, LagLimits::both(LAG)).map(|change| (id, life, change)),
            );
        }
        self.settle_waits();
    }

    fn step(&mut self) {
        let id = BROKERS[self.rng.below(3)];
        match self.rng.below(60) {
            0..7 => self.produce(),
            10..26 => self.send_fetch(id),
            26..40 if !self.answers.is_empty() => {
                let nth = self.rng.below(self.answers.len());
                self.deliver(nth);
            }
            7..10 | 40..43 => self.commit(id),
            43 if self.rng.one_in(3) => self.maintain(id),
            43 => self.tick(300),
            44..47 => {
                let arrives = !self.rng.one_in(4);
                let is_answered = !self.rng.one_in(4);
                self.propose(arrives, is_answered);
            }
            47..56 if self.nodes[&id].life.is_some() => {
                let newest = self.decisions.len() - 1;
                let applied = self.nodes[&id].applied;
                let next = applied + self.rng.below(newest - applied + 1);
                let applied = if self.rng.one_in(2) { next } else { newest };
                self.apply(id, applied);
            }
            56 | 58 | 59 if self.nodes[&id].life.is_none() => self.restart(id),
            56 => {
                let loses_power = self.rng.one_in(2) && self.may_lose_power(id);
                self.crash(id, loses_power);
            }
            58 => {
                close(self.nodes[&id].life.as_ref().unwrap());
                self.crash(id, false);
            }
            57 if !self.truth().caches_writes && self.rng.one_in(8) => {
                BROKERS.iter().for_each(|id| self.crash(*id, true));
                BROKERS.iter().for_each(|id| self.restart(*id));
            }
            57 => {
                let nth = self.rng.below(2);
                self.decide(|truth| truth.elect(nth));
            }
            _ => {}
        }
    }

    /// Starts all brokers, delivers everything, and lets replication catch up.
    fn heal(&mut self) {
        self.answers.clear();
        for id in BROKERS {
            if self.nodes[&id].life.is_none() {
                self.restart(id);
            }
        }
        for _ in 0..200 {
            let newest = self.decisions.len() - 1;
            for id in BROKERS {
                if self.nodes[&id].applied < newest {
                    self.apply(id, newest);
                }
            }
            BROKERS.iter().for_each(|id| self.commit(*id));
            BROKERS.iter().for_each(|id| self.send_fetch(*id));
            while !self.answers.is_empty() {
                self.deliver(0);
            }
            while !self.proposals.is_empty() {
                self.propose(true, true);
            }
            self.tick(20);
        }
    }

    fn check(&mut self) {
        for replica in Vec::from_iter(BROKERS.into_iter().filter_map(|id| self.replica(id))) {
            let log = log_of(&replica, replica.published_offsets().high_watermark);
            let shared = log.len().min(self.shown.len());
            assert_eq!(log[..shared], self.shown[..shared], "logs differ below their high watermarks");
            self.shown.extend_from_slice(&log[shared..]);
        }
    }

    fn check_healed(&self) {
        assert_eq!(self.truth().isr.len(), 3, "all replicas are in sync again");
        let end = self.replica(BrokerId(1)).unwrap().published_offsets().log_end;
        for id in BROKERS {
            let replica = self.replica(id).unwrap();
            assert_eq!(
                (replica.published_offsets().log_end, replica.published_offsets().high_watermark),
                (end, end)
            );
            assert_eq!(replica.conflict(), None);
            assert_eq!(self.nodes[&id].life.as_ref().unwrap().table.data_losses().all(), []);
            let log = log_of(&replica, end);
            assert_eq!(log, self.shown, "on broker {id}");
            for (offset, value) in &self.acknowledged {
                let found = log.iter().find(|(at, _)| at == offset).map(|(_, value)| value);
                assert_eq!(found, Some(value), "acknowledged at {offset}, on broker {id}");
            }
        }
    }
}

/// Returns the number of acknowledged records, and of the logs that were whole after a power failure.
fn run(seed: u64, caches_writes: bool) -> (usize, usize) {
    let mut trio = Trio::begin(seed, caches_writes);
    for _ in 0..60 {
        (0..10).for_each(|_| trio.step());
        trio.check();
    }
    trio.heal();
    trio.check();
    trio.check_healed();
    (trio.acknowledged.len(), trio.kept_eligible)
}

fn run_seeds(seeds: std::ops::Range<u64>, caches_writes: bool) {
    let (mut acknowledged, mut kept_eligible) = (0, 0);
    for seed in seeds {
        let ran = std::panic::catch_unwind(|| run(seed, caches_writes));
        let ran = ran.unwrap_or_else(|_| panic!("seed {seed}, write caching {caches_writes}"));
        (acknowledged, kept_eligible) = (acknowledged + ran.0, kept_eligible + ran.1);
    }
    assert!(acknowledged > 0, "the test needs acknowledged records");
    assert_eq!(kept_eligible == 0, caches_writes, "only synced logs stay eligible after a power failure");
}

#[test]
fn with_write_caching_acknowledged_records_survive_the_power_loss_of_one_broker() {
    run_seeds(0..25, true);
}

#[test]
fn acknowledged_records_survive_any_power_loss() {
    run_seeds(0..25, false);
}
