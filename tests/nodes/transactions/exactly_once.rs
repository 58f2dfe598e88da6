//! A copier of messages with transactions is killed and continued, while brokers fail. Nothing is lost or doubled.

use crate::support::cluster::{Cluster, DEFAULT_COORDINATORS};
use crate::support::kafka::{tool, tool_command};
use crate::support::process::{Running, poll, wait_until};
use crate::support::wire::{Wire, bytes_of, timestamp};
use std::path::Path;
use storage::batch::BatchBuilder;
use storage::compress::Compression;

const NUMBERS: usize = 20_000;
const KEYS: usize = 7;
const PER_BATCH: usize = 500;
/// `transaction.timeout.ms` of the copiers. One that is killed may leave offsets in an open transaction. Its successor
/// waits for the end of that transaction before anything else, and fails after a minute.
const COPIER_TIMEOUT_MS: &str = "40000";

/// Writes the numbers to the topic `input`, each with one of a few keys.
fn write(cluster: &mut Cluster) {
    for first in (0..NUMBERS).step_by(PER_BATCH) {
        let mut batch = BatchBuilder::new(Compression::NONE);
        for number in first..first + PER_BATCH {
            let key = format!("key-{}", number % KEYS);
            batch.push(timestamp(), Some(key.as_bytes()), Some(number.to_string().as_bytes()), &[]);
        }
        let records = bytes_of(&batch.finish().unwrap());
        wait_until("the leader accepts a batch", || {
            (1..=3).any(|node| {
                let address = cluster.node(node).address();
                Wire::connect(&address).produce("input", 0, records.clone()).is_ok()
            })
        });
    }
}

/// All committed records of the topic `output`, as `key=value`.
fn read(cluster: &Cluster) -> Vec<String> {
    let bootstrap = cluster.bootstrap();
    let format = ["--formatter-property", "print.key=true", "--formatter-property", "key.separator=="];
    let args =
        ["--bootstrap-server", &bootstrap, "--topic", "output", "--from-beginning", "--timeout-ms", "10000"];
    let args = [&args[..], &["--isolation-level", "read_committed"], &format].concat();
    // The tool ends when no record has come for a while.
    tool("kafka-console-consumer", &args, "").out.lines().map(str::to_owned).collect()
}

#[test]
#[ignore = "slow, needs Kafka applications, Kafka tools"]
fn a_copier_copies_every_message_once() {
    let mut cluster = Cluster::start(3, &DEFAULT_COORDINATORS);
    for topic in ["input", "output"] {
        Wire::connect(&cluster.node(1).address()).create_topic(topic, 1);
    }
    write(&mut cluster);
    let bootstrap = cluster.bootstrap();
    let scratch = tempfile::tempdir().unwrap();
    let copied = |copier: &Running| copier.said().lines().count();
    let mut runs = (0..).map(|run| start_copier(&bootstrap, &scratch.path().join(format!("copier-{run}"))));
    for _ in 0..2 {
        let mut copier = runs.next().unwrap();
        wait_until("the copier copies", || copied(&copier) > 20 || copier.ended());
        // Dropping it kills it in the middle of a transaction.
    }
    let mut copier = runs.next().unwrap();
    drop(runs);
    for node in 1..=3 {
        let before = copied(&copier);
        wait_until("the copier continues", || copied(&copier) > before + 5 || copier.ended());
        cluster.node(node).restart();
    }
    wait_until("the copier ends", || copier.ended());
    assert!(copier.said().contains(r#""remaining":0"#), "the copier has failed");
    let mut values: Vec<usize> = vec![];
    // On a busy machine, the tool may end before it gets the next record.
    let _ = poll(|| {
        let lines = read(&cluster);
        values = lines.iter().filter_map(|line| line.split_once('=')?.1.parse().ok()).collect();
        (values.len() >= NUMBERS).then_some(())
    });
    values.sort_unstable();
    assert_eq!(values.len(), NUMBERS);
    assert!(values.into_iter().eq(0..NUMBERS));
}

/// Its output goes to the file `said`.
fn start_copier(bootstrap: &str, said: &Path) -> Running {
    let mut command = tool_command("kafka-transactional-message-copier");
    command.args(["--broker-list", bootstrap, "--transactional-id", "copier"]);
    command.args(["--input-topic", "input", "--input-partition", "0", "--output-topic", "output"]);
    command.args(["--consumer-group", "copiers", "--transaction-size", "100", "--enable-random-aborts"]);
    command.args(["--transaction-timeout", COPIER_TIMEOUT_MS]);
    Running::start(&mut command, said)
}
