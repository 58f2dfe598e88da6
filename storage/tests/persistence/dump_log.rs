//! Kafka's own kafka-dump-log.sh reads the files of a log without complaints, and reports corrupt ones.

use std::collections::BTreeSet;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use storage::epochs::LeaderEpoch;

use storage::batch::{BatchBuilder, EndTxn, Outcome, ProducerFields};
use storage::compress::{Codec, Compression};
use storage::disk::RealDisk;
use storage::files::FileCache;
use storage::log::{LogCheckpoint, LogConfig, LogEnv, LogWriter};
use storage::producers::AppendOrigin;
use storage::time::{Mono, Now, Wall};
use storage::validate::{ValidationRules, validate};

const NOW: Now = Now { mono: Mono::MIN, wall: Wall::from_unix_ms(1_700_000_000_000) };
/// Output of the tool for invalid files.
const COMPLAINTS: [&str; 6] = ["isvalid: false", "ismatch", "xception", "orrupt", "out of order", "is empty"];

/// Runs the tool once for all files of these kinds.
fn dump(dir: &Path, kinds: &[&str], options: &[&str]) -> String {
    let files: Vec<String> =
        kinds.iter().flat_map(|kind| files(dir, kind)).map(|f| f.display().to_string()).collect();
    let home = std::env::var_os("DRAVE_KAFKA_HOME");
    let home = home.expect("this test needs Apache Kafka: set DRAVE_KAFKA_HOME to an unpacked release");
    let output = Command::new(Path::new(&home).join("bin/kafka-dump-log.sh"))
        .args(options)
        .args(["--files", &files.join(",")])
        .output()
        .expect("kafka-dump-log.sh runs");
    let text = [output.stdout, output.stderr].concat();
    let text = String::from_utf8_lossy(&text).into_owned();
    assert!(output.status.success() || complaints(&text) > 0, "{text}");
    text
}

fn complaints(text: &str) -> usize {
    text.lines().filter(|line| COMPLAINTS.iter().any(|complaint| line.contains(complaint))).count()
}

fn files(dir: &Path, kind: &str) -> Vec<PathBuf> {
    let names = fs::read_dir(dir).expect("a directory").map(|entry| entry.expect("an entry").path());
    let sorted: BTreeSet<PathBuf> =
        names.filter(|path| path.extension().is_some_and(|ext| ext == kind)).collect();
    sorted.into_iter().collect()
}

fn open(dir: &Path) -> LogWriter {
    let disk = Arc::new(RealDisk);
    let env = LogEnv { disk: disk.clone(), files: Arc::new(FileCache::new(disk, 100)) };
    let config = LogConfig { segment_bytes: 6 << 10, index_interval_bytes: 500, ..LogConfig::default() };
    LogWriter::open(env, dir.to_path_buf(), config, LogCheckpoint::default(), NOW).expect("a log")
}

/// A producer whose batches are validated and appended as by a leader.
struct Producer<'a> {
    log: &'a mut LogWriter,
    id: i64,
    sequence: i32,
    transactional: bool,
}

impl Producer<'_> {
    fn send(&mut self, codec: Codec, count: i32, wanted: Option<Compression>) {
        let fields = ProducerFields { id: self.id, epoch: 0, base_sequence: self.sequence };
        let mut builder = BatchBuilder::new(codec.into()).producer(fields);
        if self.transactional {
            builder = builder.transactional();
        }
        for nth in 0..count {
            let value = format!("{} {nth}", codec.name()).repeat(10);
            let key = (nth % 3 > 0).then_some(&b"key"[..]);
            let value = (nth % 4 > 0).then_some(value.as_bytes());
            builder.push(
                NOW.wall.unix_ms() + i64::from(nth) * 7 % 5,
                key,
                value,
                &[(b"h", Some(b"v")), (b"n", None)],
            );
        }
        let bytes = builder.finish().expect("a batch").to_bytes();
        let rules = ValidationRules { compression: wanted, ..ValidationRules::default() };
        let mut batch = validate(&bytes, &rules, NOW.wall).expect("valid");
        self.log.append(&mut batch, AppendOrigin::Client, LeaderEpoch(3), NOW).expect("appended");
        self.sequence += count;
    }
}

/// Fills several segments with all codecs, recompressed batches, idempotent producers, and committed, aborted and open
/// transactions. Returns the number of records.
fn fill(log: &mut LogWriter) -> i64 {
    log.begin_epoch(LeaderEpoch(3));
    for round in 0..8 {
        for (nth, codec) in Codec::ALL.into_iter().enumerate() {
            let wanted = (round % 2 == 1).then(|| Compression::from(Codec::ALL[(nth + round) % 5]));
            let mut producer =
                Producer { log, id: nth as i64, sequence: round as i32 * 20, transactional: false };
            producer.send(codec, 20, wanted);
        }
        for (id, outcome) in [(100, Outcome::Commit), (101, Outcome::Abort), (102, Outcome::Abort)] {
            let mut producer = Producer { log, id, sequence: round as i32 * 5, transactional: true };
            producer.send(Codec::Lz4, 5, None);
            if id < 102 || round < 7 {
                let marker = EndTxn { outcome, coordinator_epoch: LeaderEpoch(4) };
                log.append_marker((id, 0), marker, false, LeaderEpoch(3), NOW).expect("a marker");
            }
        }
    }
    log.log_end_offset()
}

#[test]
#[ignore = "slow, needs Kafka tools"]
fn kafka_dump_log_accepts_all_files() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut log = open(dir.path());
    let records = fill(&mut log);
    log.close().expect("closed");
    assert!(files(dir.path(), "log").len() > 3);

    let deep = dump(dir.path(), &["log", "snapshot", "txnindex"], &["--deep-iteration"]);
    assert_eq!(complaints(&deep), 0, "{deep}");
    let printed = |what: &str| deep.lines().filter(|line| line.starts_with(what)).count();
    assert_eq!(printed("| offset: ") as i64, records);
    assert!(printed("producerId: 102 ") > 0 && printed("version: 0 producerId: 101 ") == 8);

    for options in [&["--index-sanity-check"][..], &["--verify-index-only"], &[]] {
        let output = dump(dir.path(), &["index", "timeindex"], options);
        assert_eq!(complaints(&output), 0, "{options:?}: {output}");
        let read = output.lines().filter(|line| line.starts_with("Dumping")).count();
        assert_eq!(read, 2 * files(dir.path(), "log").len(), "{output}");
    }
}

fn overwrite(path: &Path, at: usize, change: impl FnOnce(u8) -> u8) {
    let mut bytes = fs::read(path).expect("a file");
    bytes[at] = change(bytes[at]);
    fs::File::create(path).and_then(|mut file| file.write_all(&bytes)).expect("written");
}

/// The control for the test above: it must recognise complaints.
#[test]
#[ignore = "slow, needs Kafka tools"]
fn kafka_dump_log_reports_corrupt_files() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut log = open(dir.path());
    fill(&mut log);
    log.close().expect("closed");

    // The last bytes of a record's value; an entry's offset; an entry's timestamp; a producer's state.
    overwrite(&files(dir.path(), "log")[0], 200, |byte| byte ^ 1);
    overwrite(&files(dir.path(), "index")[1], 3, |byte| byte + 1);
    overwrite(&files(dir.path(), "timeindex")[1], 7, |byte| byte + 1);
    overwrite(&files(dir.path(), "snapshot")[0], 20, |byte| byte ^ 1);
    for (kind, complaint) in
        [("log", "isvalid: false"), ("index", "ismatch"), ("timeindex", "ismatch"), ("snapshot", "orrupt")]
    {
        let output = dump(dir.path(), &[kind], &[]);
        assert!(output.contains(complaint), "{kind}: {output}");
    }
}
