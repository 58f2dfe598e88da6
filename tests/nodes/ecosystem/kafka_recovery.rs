//! Apache Kafka recovers partitions written by this build and finds nothing to repair.
//!
//! Kafka checks everything: there is no clean-shutdown marker, and the recovery points are zero. A copy with
//! one flipped bit shows that it would complain.

use crate::support::broker::Broker;
use crate::support::kafka::LocalKafka;
use crate::support::process::wait_until;
use crate::support::tool_server::quick_tool;
use std::fs::File;
use std::io::{Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

/// Topics with one partition each; the second is damaged.
const TOPICS: &[&str] = &["whole", "damaged"];
/// A topic whose log was compacted, and a damaged copy of it.
const COMPACTED: &str = "compacted";
const FLIPPED: &str = "flipped";
/// Lines of the compacted topic, and their keys.
const LINES: usize = 60_000;
const KEYS: usize = 100;
/// Small segments, so that the records fill several.
const SMALL_SEGMENTS: &[&str] = &["--config", "segment.bytes=1048576"];
/// Log messages of a repair.
const REPAIRS: &[&str] = &["] WARN ", "] ERROR ", "corrupt", "truncat", "invalid", "could not find"];
/// Messages of the dump tool for damaged files.
const DAMAGE: &[&str] =
    &["isvalid: false", "mismatch", "out of order", "Exception", "not found", "non consecutive"];

#[test]
#[ignore = "slow, needs Kafka broker, Kafka tools"]
fn kafka_recovers_our_partitions_without_repairs() {
    let mut written = write_partitions();
    let values = contents(&written.address());
    written.kill9();
    let dumped = dump(&written.data().join("whole-0"));
    DAMAGE.iter().for_each(|word| assert!(!dumped.contains(word), "{word}:\n{dumped}"));
    assert!(dumped.matches("isvalid: true").count() > 100, "{dumped}");
    let mut kafka = start_kafka();
    let all = || TOPICS.iter().chain([&COMPACTED]);
    all().chain([&FLIPPED]).for_each(|topic| create(&kafka.address(), topic, &[]));
    kafka.stop();
    all().for_each(|topic| adopt(&written.data(), topic, &kafka.data(), topic));
    adopt(&written.data(), COMPACTED, &kafka.data(), FLIPPED);
    reset_recovery_points(&kafka.data());
    damage(&last_segment(&kafka.data().join("damaged-0")));
    damage(&kafka.data().join(format!("{FLIPPED}-0/00000000000000000000.log")));
    let dumped = dump(&kafka.data().join("damaged-0"));
    assert!(DAMAGE.iter().any(|word| dumped.contains(word)), "the dump does not see the flipped bit");
    kafka.restart();
    for topic in ["damaged", FLIPPED] {
        assert!(!repairs(&kafka, topic).is_empty(), "Kafka does not see the flipped bit");
    }
    assert_eq!(repairs(&kafka, "whole"), [""; 0]);
    assert_eq!(repairs(&kafka, COMPACTED), [""; 0]);
    assert!(values.lines().count() < LINES / 2, "the log was not compacted");
    assert_eq!(contents(&kafka.address()), values);
    let ends = run_tool(&kafka.address(), "kafka-get-offsets", &["--topic", "whole"]);
    assert_eq!(ends.trim(), "whole:0:15010");
    let args = ["--topic", "whole", "--num-records", "15010", "--timeout", "60000"];
    assert!(run_tool(&kafka.address(), "kafka-consumer-perf-test", &args).contains(" 15010, "));
}

#[test]
#[ignore = "slow, needs Kafka broker, Kafka tools"]
fn a_log_that_kafka_compacted_is_served_unchanged() {
    let mut kafka = start_kafka();
    write_compacted(&kafka.address());
    let checkpoint = kafka.data().join("cleaner-offset-checkpoint");
    // Kafka may need several passes, and the log must not change after it has been read.
    let active = last_segment(&kafka.data().join(format!("{COMPACTED}-0")));
    let base_offset: u64 = active.file_stem().unwrap().to_str().unwrap().parse().unwrap();
    let cleaned = format!("{COMPACTED} 0 {base_offset}\n");
    wait_until("the log is compacted up to its active segment", || {
        std::fs::read_to_string(&checkpoint).is_ok_and(|text| text.contains(&cleaned))
    });
    let values = contents(&kafka.address());
    kafka.stop();
    let mut broker = Broker::start(&[("log.cleaner.enable", "false")]);
    create(&broker.address(), COMPACTED, &["--config", "cleanup.policy=compact"]);
    broker.kill9();
    adopt(&kafka.data(), COMPACTED, &broker.data(), COMPACTED);
    broker.restart();
    assert!(values.lines().count() < LINES / 2, "the log was not compacted");
    assert_eq!(contents(&broker.address()), values);
}

/// Records in all codecs and in several segments.
fn write_partitions() -> Broker {
    let broker = Broker::start_logging_compactions(&[("log.cleaner.backoff.ms", "100")]);
    write_compacted(&broker.address());
    broker.await_log("compacted a log");
    for topic in TOPICS {
        create(&broker.address(), topic, &[]);
        for codec in ["gzip", "snappy", "lz4", "zstd", "none"] {
            let codec = format!("compression.type={codec}");
            let load =
                ["--topic", topic, "--num-records", "3000", "--record-size", "300", "--throughput", "-1"];
            let args = [load.as_slice(), &["--command-property", "acks=all", &codec]].concat();
            run_tool(&broker.address(), "kafka-producer-perf-test", &args);
        }
        let ten = (0..10).map(|n| format!("last {n}\n")).collect::<String>();
        let args = ["--bootstrap-server", &broker.address(), "--topic", topic, "--sync"];
        quick_tool("kafka-console-producer", &args, &ten).ok();
    }
    broker
}

/// Writes each key many times.
fn write_compacted(address: &str) {
    let compact = ["--config", "cleanup.policy=compact", "--config", "min.cleanable.dirty.ratio=0.01"];
    create(address, COMPACTED, &compact);
    let line = |nth: usize| format!("key {}\tvalue {nth} of a line that is long enough\n", nth % KEYS);
    let keyed = ["--property", "parse.key=true"];
    let args = [&["--bootstrap-server", address, "--topic", COMPACTED], &keyed[..]].concat();
    let lines: String = (0..LINES).map(line).collect();
    quick_tool("kafka-console-producer", &args, &lines).ok();
}

/// Replaces a topic's partition by one from another log directory. It keeps its topic id.
fn adopt(from: &Path, topic: &str, to: &Path, name: &str) {
    let partition = to.join(format!("{name}-0"));
    let id = std::fs::read(partition.join("partition.metadata")).unwrap();
    std::fs::remove_dir_all(&partition).unwrap();
    std::fs::create_dir(&partition).unwrap();
    for entry in std::fs::read_dir(from.join(format!("{topic}-0"))).unwrap() {
        let entry = entry.unwrap();
        std::fs::copy(entry.path(), partition.join(entry.file_name())).unwrap();
    }
    std::fs::write(partition.join("partition.metadata"), id).unwrap();
}

/// Keys and values of the compacted topic.
fn contents(address: &str) -> String {
    let args =
        ["--topic", COMPACTED, "--from-beginning", "--property", "print.key=true", "--timeout-ms", "10000"];
    run_tool(address, "kafka-console-consumer", &args)
}

fn create(address: &str, topic: &str, configs: &[&str]) {
    run_tool(address, "kafka-topics", &[&["--create", "--topic", topic], SMALL_SEGMENTS, configs].concat());
}

fn run_tool(address: &str, tool: &str, args: &[&str]) -> String {
    quick_tool(tool, &[&["--bootstrap-server", address], args].concat(), "").ok()
}

fn start_kafka() -> LocalKafka {
    LocalKafka::start_with(&[("offsets.topic.num.partitions", "1"), ("log.cleaner.backoff.ms", "100")])
}

/// Resets the recovery points, as after a crash before the first flush.
fn reset_recovery_points(data: &Path) {
    std::fs::remove_file(data.join(".kafka_cleanshutdown")).unwrap();
    for checkpoint in ["recovery-point-offset-checkpoint", "log-start-offset-checkpoint"] {
        std::fs::write(data.join(checkpoint), "0\n0\n").unwrap();
    }
}

/// Output of Kafka's dump tool for all files of a partition, with indexes checked against their logs.
fn dump(partition: &Path) -> String {
    let files = std::fs::read_dir(partition).unwrap().map(|entry| entry.unwrap().path());
    let is_dumped = |path: &PathBuf| {
        let extension = path.extension().and_then(|extension| extension.to_str());
        extension.is_some_and(|extension| ["log", "index", "timeindex", "snapshot"].contains(&extension))
    };
    let mut files: Vec<String> = files.filter(is_dumped).map(|path| path.display().to_string()).collect();
    files.sort();
    let dumped = quick_tool("kafka-dump-log", &["--deep-iteration", "--files", &files.join(",")], "");
    dumped.out + &dumped.err
}

fn last_segment(partition: &Path) -> PathBuf {
    let files = std::fs::read_dir(partition).unwrap().map(|entry| entry.unwrap().path());
    files.filter(|path| path.extension().is_some_and(|extension| extension == "log")).max().unwrap()
}

/// Flips one bit in the middle of a file.
fn damage(path: &Path) {
    let mut file = File::options().read(true).write(true).open(path).unwrap();
    let middle = file.metadata().unwrap().len() / 2;
    let mut byte = [0];
    file.seek(SeekFrom::Start(middle)).unwrap();
    file.read_exact(&mut byte).unwrap();
    file.seek(SeekFrom::Start(middle)).unwrap();
    file.write_all(&[byte[0] ^ 1]).unwrap();
}

/// Log lines about repairs in the partition of this topic.
fn repairs(kafka: &LocalKafka, topic: &str) -> Vec<String> {
    let partition = format!("{topic}-0");
    let repairs = |line: &&str| {
        let said = |word: &&str| line.contains(*word) || line.to_lowercase().contains(*word);
        line.contains(&partition) && REPAIRS.iter().any(said)
    };
    kafka.log().lines().filter(repairs).map(str::to_owned).collect()
}
