//! Random corruptions of three nodes under load. `DRAVE_SEED` selects other ones.

use super::files::{self, Corruption, StoredBatch};
use super::ledger::{Client, Ledger};
use super::{NODES, REPAIRED};
use crate::fixtures::user::User;
use crate::support::broker::Broker;
use crate::support::cluster::{Cluster, DEFAULT_LAG};
use crate::support::process::wait_until;
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Duration;
use storage::disk::fault::Rng;
use storage::testing::skipped;

const ROUNDS: usize = 10;
const CORRUPTIONS_PER_ROUND: usize = 20;
/// Enough for three sealed segments.
const INITIAL_BATCHES: usize = 450;
/// A node takes the records of its last second to be in the page cache.
const MIN_AGE: Duration = Duration::from_millis(2_000);
/// The time between two requests of the producer, and of the consumer.
const PACE: Duration = Duration::from_millis(10);

#[test]
#[ignore = "slow"]
fn consumers_see_no_wrong_or_missing_record_despite_200_corruptions() {
    const TMPFS_MAGIC: rustix::fs::FsWord = 0x0102_1994;
    let mut cluster = Cluster::start(3, &[DEFAULT_LAG]);
    if rustix::fs::statfs(cluster.node(1).data()).unwrap().f_type == TMPFS_MAGIC {
        return skipped("this file system cannot bypass the page cache");
    }
    let mut rng = Rng::new(std::env::var("DRAVE_SEED").map_or(1, |seed| seed.parse().unwrap()));
    let load = Load::prepare(&mut cluster);
    std::thread::scope(|scope| {
        // The clients end when these senders are dropped, also by a panic.
        let (_producing, producer_end) = channel();
        let (_consuming, consumer_end) = channel();
        let clients =
            [scope.spawn(|| load.produce(producer_end)), scope.spawn(|| load.consume(consumer_end))];
        for number in 0..ROUNDS {
            eprintln!("round {number}");
            damage(&mut cluster, &load, &mut rng, number);
            let user = User::of(&cluster.bootstrap());
            user.wait_for("ready --nodes 3 --in-sync");
            // Lets the restarted node lead again, if it may.
            user.drave("partition elect");
            load.await_progress(|| clients.iter().any(|client| client.is_finished()));
            user.drave("check").ok();
            for id in NODES {
                load.ledgers.iter().for_each(|ledger| ledger.await_stored(cluster.node(id)));
            }
            cluster.until_whole();
        }
    });
    for ledger in &load.ledgers {
        // The last batch may be unacknowledged.
        ledger.append(1);
        NODES.iter().for_each(|id| ledger.read_with(Client::of_replica(cluster.node(*id)), 0..ledger.end()));
    }
    let user = User::of(&cluster.bootstrap());
    for id in NODES {
        cluster.until_whole();
        let node = cluster.node(id);
        assert!(node.terminate().success());
        assert!(node.log().contains(REPAIRED) && !node.log().contains("panicked"));
        user.drave(&format!("check --dir {}", node.data().display())).ok();
        node.restart();
    }
}

/// Damages all nodes at once. In three rounds of four, one of them is stopped or killed for that time.
fn damage(cluster: &mut Cluster, load: &Load, rng: &mut Rng, number: usize) {
    let stopped = (!number.is_multiple_of(4)).then_some(NODES[number % NODES.len()]);
    let mut round = Round { rng, stopped, files: BTreeSet::new(), lost: vec![] };
    if let Some(id) = stopped {
        let missed = |(ledger, end): (usize, i64)| LostCopy { ledger, node: id, offsets: end..i64::MAX };
        round.lost.extend(load.ledgers.iter().map(Ledger::end).enumerate().map(missed));
        match number % 4 {
            2 => cluster.node(id).kill9(),
            _ => assert!(cluster.node(id).terminate().success()),
        }
    }
    // A direct write evicts its page at once, even between a node's look at the page cache and its `sendfile`.
    let no_fetch_in_flight = load.passes.lock();
    for _ in 0..CORRUPTIONS_PER_ROUND {
        wait_until("a file can be damaged", || round.try_corrupt(cluster, &load.ledgers).is_some());
    }
    drop(no_fetch_in_flight);
    if let Some(id) = stopped {
        cluster.node(id).restart();
    }
}

/// Three partitions with different preferred leaders, a producer, and a consumer that rereads them from the start.
struct Load {
    ledgers: [Ledger; 3],
    /// Number of times that the consumer has reached the end of each partition. Locked during each fetch.
    passes: Mutex<[usize; 3]>,
}

impl Load {
    fn prepare(cluster: &mut Cluster) -> Load {
        let create =
            |replicas: [i32; 3]| Ledger::create(cluster, &format!("ledger{}", replicas[0]), &replicas);
        let ledgers = [[1, 2, 3], [2, 3, 1], [3, 1, 2]].map(create);
        for ledger in &ledgers {
            ledger.append(INITIAL_BATCHES);
            ledger.read(0..ledger.end());
        }
        Load { ledgers, passes: Mutex::default() }
    }

    /// Indexes of the partitions in turn, until the sender of `end` is dropped.
    fn turns(&self, end: Receiver<()>) -> impl Iterator<Item = usize> {
        let goes_on = move |_: &usize| end.recv_timeout(PACE) == Err(RecvTimeoutError::Timeout);
        (0..self.ledgers.len()).cycle().take_while(goes_on)
    }

    fn produce(&self, end: Receiver<()>) {
        let mut clients = self.ledgers.each_ref().map(Ledger::client);
        for nth in self.turns(end) {
            self.ledgers[nth].try_append(&mut clients[nth]);
        }
    }

    fn consume(&self, end: Receiver<()>) {
        let mut clients = self.ledgers.each_ref().map(Ledger::client);
        let mut positions = [0; 3];
        for nth in self.turns(end) {
            let mut passes = self.passes.lock();
            let acknowledged = self.ledgers[nth].end();
            positions[nth] = self.ledgers[nth].try_read(&mut clients[nth], positions[nth]);
            if positions[nth] >= acknowledged {
                positions[nth] = 0;
                passes[nth] += 1;
            }
        }
    }

    /// Waits until each partition has grown, and has been read from its start to its end.
    fn await_progress(&self, has_failed: impl Fn() -> bool) {
        let passes = *self.passes.lock();
        let ends = self.ledgers.each_ref().map(Ledger::end);
        for (nth, ledger) in self.ledgers.iter().enumerate() {
            wait_until(&format!("ledger{} is read completely", nth + 1), || {
                assert!(!has_failed(), "a client has failed");
                // The first of these passes began earlier.
                self.passes.lock()[nth] >= passes[nth] + 2
            });
            wait_until(&format!("ledger{} grows", nth + 1), || ledger.end() > ends[nth]);
        }
    }
}

/// Offsets that a replica does not have intact.
struct LostCopy {
    ledger: usize,
    node: i32,
    offsets: Range<i64>,
}

/// The corruptions between two checks. They leave one intact copy of each record.
struct Round<'a> {
    rng: &'a mut Rng,
    stopped: Option<i32>,
    /// Damaged files. Reading one again would load its damage into the page cache.
    files: BTreeSet<PathBuf>,
    lost: Vec<LostCopy>,
}

impl Round<'_> {
    /// Damages a random file. Returns `None` if the choice was unsuitable, and nothing has changed.
    fn try_corrupt(&mut self, cluster: &mut Cluster, ledgers: &[Ledger]) -> Option<()> {
        let any_node = NODES[self.rng.below(NODES.len())];
        let node = self.stopped.filter(|_| self.rng.one_in(3)).unwrap_or(any_node);
        let is_stopped = self.stopped == Some(node);
        let ledger = self.rng.below(ledgers.len());
        let path = self.choose_file(cluster.node(node), &ledgers[ledger], is_stopped)?;
        let intact = Bytes::from(fs::read(&path).ok().filter(|bytes| !bytes.is_empty())?);
        let is_segment = path.extension().is_some_and(|extension| extension == "log");
        let batches = if is_segment { files::stored_batches(&intact) } else { vec![] };
        let corruption = Corruption::random(self.rng, intact.len(), &batches);
        let damaged = corruption.applied_to(&intact);
        let offsets = changed_offsets(&batches, &intact, &damaged);
        let lost = offsets.clone().map(|offsets| LostCopy { ledger, node, offsets });
        if damaged[..] == intact[..] || lost.as_ref().is_some_and(|lost| self.may_be_last_copy(lost)) {
            return None;
        }
        match corruption.write(&path, &damaged) {
            // A running node deletes old snapshots.
            Err(error) if error.kind() == ErrorKind::NotFound => return None,
            written => written.unwrap(),
        }
        if is_stopped {
            // Loads the damage into the page cache, as a backup would.
            assert!(fs::read(&path).unwrap_or_default() == damaged);
        }
        eprintln!("  node {node}, stopped: {is_stopped}, {path:?}: {corruption:?}, offsets {offsets:?}");
        self.lost.extend(lost);
        self.files.insert(path);
        Some(())
    }

    fn choose_file(&mut self, node: &Broker, ledger: &Ledger, is_stopped: bool) -> Option<PathBuf> {
        let dir = ledger.dir(node);
        let newest = files::ending_in(&dir, ".log").pop()?;
        let is_sealed = |path: &Path| files::base_offset(path) < files::base_offset(&newest) && is_old(path);
        let of_segments = |suffix: &str| {
            let mut paths = files::ending_in(&dir, suffix);
            paths.retain(|path| is_stopped || is_sealed(path));
            paths
        };
        let mut paths = match self.rng.below(12) {
            0 => files::ending_in(&node.data(), "-checkpoint"),
            1 => files::ending_in(&dir, "-checkpoint"),
            2 => files::ending_in(&dir, ".snapshot"),
            3 => of_segments(".index"),
            4 => of_segments(".timeindex"),
            5 if is_stopped => vec![newest.clone()],
            _ => of_segments(".log"),
        };
        paths.retain(|path| !self.files.contains(path));
        paths.get(self.rng.below(paths.len())).cloned()
    }

    /// Whether both other replicas lack some of these offsets, or adjacent ones.
    fn may_be_last_copy(&self, copy: &LostCopy) -> bool {
        let touches = |other: &LostCopy| {
            other.ledger == copy.ledger
                && other.offsets.start <= copy.offsets.end
                && copy.offsets.start <= other.offsets.end
        };
        let lacks = |node: i32| self.lost.iter().any(|other| other.node == node && touches(other));
        NODES.into_iter().filter(|node| *node != copy.node).all(lacks)
    }
}

fn is_old(path: &Path) -> bool {
    let modified = fs::metadata(path).and_then(|file| file.modified());
    modified.is_ok_and(|time| time.elapsed().is_ok_and(|age| age > MIN_AGE))
}

/// The offsets from the first batch that differs to the last one.
fn changed_offsets(batches: &[StoredBatch], intact: &[u8], damaged: &[u8]) -> Option<Range<i64>> {
    let differs = |batch: &&StoredBatch| damaged.get(batch.bytes.clone()) != intact.get(batch.bytes.clone());
    Some(batches.iter().find(differs)?.offsets.start..batches.iter().rfind(differs)?.offsets.end)
}
