//! Three replicas of one partition, with different segment sizes, that repair each other without a network.

use super::super::RepairState;
use super::super::attempt::Attempt;
use super::super::source::Peers;
use crate::partition::log_maintenance;
use crate::partition::replica::{ConsumerRead, FetchedAt, Isolation, LeaderOffsets, ReadPosition, Replica};
use crate::partition::tests::trio::DecidedPartition;
use crate::partition::tests::{BrokerProcess, NOW, TOPIC};
use bytes::Bytes;
use common::seam::Clock;
use common::types::{BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, Offset, PartitionEpoch};
use futures_util::future::BoxFuture;
use metadata::MetadataImage;
use metadata::change::{Change, ConfigSet};
use metadata::image::ConfigResource;
use peer::{RepairRequest, RepairResponse};
use std::collections::BTreeSet;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use storage::batch::{BatchBuilder, EndTxn, Outcome, Prepared, ProducerFields, RawBatch, batches, records};
use storage::compress::Compression;
use storage::disk::fault::FaultDisk;
use storage::disk::{Disk, FileSlice, Open};
use storage::log::{OffsetMap, stored_segments};
use transport::wire::integrity::LossConsent;

pub const DIR: &str = "/data/orders-0";
pub const EPOCH: LeaderEpoch = LeaderEpoch(1000);
/// The number of offsets in each leader epoch.
const EPOCH_LENGTH: Offset = 7;

pub struct Node {
    id: i32,
    policy: &'static str,
    /// Takes effect at the next start.
    pub is_in_sync: bool,
    pub disk: Arc<FaultDisk>,
    process: Option<BrokerProcess>,
}

pub struct Replicas(pub [Node; 3]);

impl Peers for Vec<Arc<Replica>> {
    fn read(&self, from: BrokerId, request: RepairRequest) -> BoxFuture<'_, RepairResponse> {
        Box::pin(async move { self[from.0 as usize - 1].read_for_repair(request.offsets) })
    }
}

impl Replicas {
    /// Each word is a batch: `key=value`, the tombstone `key=`, `+key=value` in a transaction, `commit` or `abort`.
    /// `a,b=value` has two records.
    pub fn with(policy: &'static str, words: &str) -> Replicas {
        Replicas([1, 2, 3].map(|id| Node::with(id, policy, words)))
    }

    pub async fn attempt(&self, nth: usize) -> RepairState {
        let attempt = Attempt {
            replica: self.0[nth].replica(),
            table: self.0[nth].process().table.clone(),
            peers: Arc::new(self.0.iter().map(Node::replica).collect::<Vec<_>>()),
            clock: Clock::start(),
            others: (1..=3).filter(|id| *id != self.0[nth].id).map(BrokerId).collect(),
        };
        attempt.run(&mut vec![]).await
    }

    /// Checks and repairs all replicas. Returns the states of those that remain damaged.
    pub async fn repair(&self) -> Vec<RepairState> {
        self.0.iter().for_each(|node| _ = node.check());
        let mut states = vec![];
        for _ in 0..8 {
            states.clear();
            for nth in (0..3).filter(|nth| self.0[*nth].replica().needs_repair()) {
                states.push(self.attempt(nth).await);
            }
        }
        states
    }
}

impl Node {
    pub fn with(id: i32, policy: &'static str, words: &str) -> Node {
        let disk = Arc::new(FaultDisk::new(id as u64));
        let mut node = Node { id, policy, is_in_sync: true, disk, process: None };
        node.start();
        node.append(words);
        node
    }

    pub fn process(&self) -> &BrokerProcess {
        self.process.as_ref().unwrap()
    }

    pub fn replica(&self) -> Arc<Replica> {
        self.process().replica(TOPIC)
    }

    /// Starts as a follower.
    pub fn start(&mut self) {
        let decided = DecidedPartition {
            leader: Some(BrokerId(self.id % 3 + 1)),
            leader_epoch: EPOCH,
            partition_epoch: PartitionEpoch(0),
            isr: (1..=3).filter(|id| self.is_in_sync || *id != self.id).map(BrokerId).collect(),
            elr: vec![],
            brokers: DecidedPartition::unfenced([1, 2, 3]),
            caches_writes: false,
        };
        let settings = [
            ("cleanup.policy", self.policy),
            ("internal.segment.bytes", &(225 + 75 * self.id).to_string()),
            ("index.interval.bytes", "0"),
            ("min.cleanable.dirty.ratio", "0"),
            ("delete.retention.ms", "0"),
        ];
        let set = |(key, value): (&str, &str)| {
            Change::ConfigSet(ConfigSet {
                resource: ConfigResource::topic("orders"),
                key: key.into(),
                value: value.into(),
            })
        };
        let mut image = MetadataImage::clone(&decided.image(0));
        image.apply_all(&settings.map(set)).unwrap();
        let process = self.process.insert(BrokerProcess::of(self.id, &self.disk, &["/data"], || {}));
        process.reconciler.reconcile(Arc::new(image), NOW);
    }

    pub fn stop(&mut self) {
        log_maintenance::close(&self.process().table, &self.replica().dir(), BrokerEpoch(1));
        self.process = None;
    }

    pub fn lose_power(&mut self) {
        self.process = None;
        self.disk.crash();
    }

    pub fn append(&self, words: &str) {
        let replica = self.replica();
        for word in words.split_whitespace() {
            let offset = replica.published_offsets().log_end;
            let mut batch = batch(word);
            batch.assign(offset, LeaderEpoch((offset / EPOCH_LENGTH) as i32));
            let leader = LeaderOffsets { high_watermark: batch.header.next_offset(), log_start: 0 };
            replica
                .append_fetched(FetchedAt { epoch: EPOCH, offset }, &batch.to_bytes(), leader, NOW)
                .unwrap();
        }
        replica.sync().unwrap();
        replica.reader().age_records();
    }

    /// Each round covers the whole log. Tombstones are removed in the second one, and markers in the third.
    pub fn compact(&self, rounds: usize) {
        let replica = self.replica();
        for _ in 0..rounds {
            replica.change_for_repair(&mut |log| log.restart_compaction(NOW)).unwrap();
            let segments = replica.compactable(NOW).unwrap().unwrap();
            let rules = replica.compaction_rules(NOW);
            let compacted = segments.compact(&rules, &mut OffsetMap::new(1 << 14, 0), &mut |_| true);
            assert!(replica.install_compacted(compacted.unwrap()).unwrap());
        }
    }

    pub fn accept_loss(&self, force: bool) {
        let replica = self.replica();
        let consent = LossConsent { ranges: replica.damaged_ranges(), force };
        self.process().table.repairs().accept_loss(replica.id(), consent);
    }

    /// The names of the damaged files.
    pub fn check(&self) -> Vec<String> {
        let mut check = self.replica().check(0);
        while check.step().unwrap().is_some() {}
        check.findings().iter().map(|finding| finding.file.clone()).collect()
    }

    /// The file and the bytes of the first batch from `offset` on.
    pub fn find(&self, offset: Offset) -> (PathBuf, Range<usize>) {
        for path in stored_segments(&*self.disk, Path::new(DIR)).unwrap() {
            let file = self.disk.open(&path, Open::Read).unwrap();
            let bytes = FileSlice { len: file.len().unwrap() as usize, file, at: 0 }.read().unwrap();
            let mut at = 0;
            for RawBatch { header, .. } in batches(&bytes.into()).flatten() {
                if header.base_offset >= offset {
                    return (path, at..at + header.size());
                }
                at += header.size();
            }
        }
        panic!("no batch from offset {offset} on")
    }

    pub fn flip(&self, offset: Offset) {
        let (path, bytes) = self.find(offset);
        self.disk.damage(&path, |file| file[bytes.end - 1] ^= 1);
    }

    pub fn remove_segment(&self, offset: Offset) {
        let (path, _) = self.find(offset);
        ["log", "index", "timeindex", "txnindex"]
            .iter()
            .for_each(|kind| _ = self.disk.remove(&path.with_extension(kind)));
    }

    /// The committed records from `offset` on as `offset:key=value`, and the error that ends them.
    pub fn consume(&self, mut offset: Offset) -> (Vec<String>, Option<ErrorCode>) {
        let (replica, mut seen) = (self.replica(), vec![]);
        loop {
            let wanted =
                ReadPosition { offset, current_epoch: LeaderEpoch::NONE, last_epoch: LeaderEpoch::NONE };
            let isolation = Isolation::ReadCommitted;
            let read =
                ConsumerRead { wanted, max_bytes: 200, at_least_one: true, isolation, may_follow: true };
            let found = match replica.read(read) {
                Ok(found) if !found.slices.is_empty() => found,
                end => return (seen, end.err()),
            };
            let (mut listed, mut aborting) = (found.aborted.unwrap(), BTreeSet::new());
            for batch in batches(&Bytes::from(found.slices[0].read().unwrap())).map(Result::unwrap) {
                let header = batch.header;
                batch.check_crc().unwrap();
                assert_eq!(i64::from(header.partition_leader_epoch.0), header.base_offset / EPOCH_LENGTH);
                offset = header.next_offset();
                aborting.extend(listed.extract_if(.., |(_, first)| *first < offset).map(|(id, _)| id));
                if header.attributes.is_control() {
                    aborting.remove(&header.producer_id);
                } else if !aborting.contains(&header.producer_id) {
                    seen.extend(words(&batch));
                }
            }
        }
    }

    pub fn records(&self) -> Vec<String> {
        let (seen, error) = self.consume(0);
        assert_eq!(error, None, "node {} after {seen:?}", self.id);
        seen
    }
}

fn batch(word: &str) -> Prepared {
    let Some((key, value)) = word.split_once('=') else {
        let outcome = if word == "commit" { Outcome::Commit } else { Outcome::Abort };
        return EndTxn { outcome, coordinator_epoch: LeaderEpoch(0) }
            .batch(1, 0, NOW.wall.unix_ms())
            .unwrap();
    };
    let mut builder = BatchBuilder::new(Compression::NONE);
    if key.starts_with('+') {
        builder = builder.producer(ProducerFields { id: 1, epoch: 0, base_sequence: 0 }).transactional();
    }
    let value = Some(value.as_bytes()).filter(|value| !value.is_empty());
    for key in key.trim_start_matches('+').split(',') {
        builder.push(NOW.wall.unix_ms(), Some(key.as_bytes()), value, &[]);
    }
    builder.finish().unwrap()
}

fn words(batch: &RawBatch) -> Vec<String> {
    let text = |bytes: Option<&[u8]>| String::from_utf8_lossy(bytes.unwrap_or_default()).into_owned();
    let found = records(batch, 1000).unwrap();
    found
        .iter()
        .map(Result::unwrap)
        .map(|one| format!("{}:{}={}", one.offset, text(one.key), text(one.value)))
        .collect()
}
