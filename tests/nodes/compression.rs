//! Compressed batches: a broker accepts exactly the frames that Java consumers can read.

#[path = "../../storage/tests/batches/frames.rs"]
mod frames;

use crate::support::broker::Broker;
use crate::support::kafka::{TOOL_TIMEOUT, home_or, kafka_home};
use crate::support::process::run;
use crate::support::tool_server::shared_tool;
use crate::support::wire::{Wire, batch_of};
use frames::{Frame, frames};
use std::path::Path;
use std::process::Command;
use storage::compress::Codec;

const TOPIC: &str = "frames";
const INVALID_RECORD: &str = "error code 87";

/// All frames go to one partition, so that an accepted frame that Java cannot read would block the following
/// ones.
#[test]
#[ignore = "slow"]
fn accepted_batches_do_not_stop_java_consumers() {
    let broker = Broker::start(&[]);
    let mut wire = Wire::connect(&broker.address());
    wire.create_topic(TOPIC, 1);
    let mut accepted = 0;
    for frame in frames() {
        let produced = wire.produce(TOPIC, 0, frame.batch()).map_err(|error| error.to_string());
        let expected = if frame.is_readable { Ok(accepted) } else { Err(INVALID_RECORD.to_owned()) };
        assert_eq!(produced, expected, "{:?}: {}", frame.codec, frame.name);
        accepted += i64::from(frame.is_readable);
    }
    assert_eq!(wire.produce(TOPIC, 0, batch_of(b"the last one")).unwrap(), accepted);
    if home_or("its Java consumer, since DRAVE_KAFKA_HOME names no Apache Kafka").is_none() {
        return;
    }
    let count = (accepted + 1).to_string();
    let address = broker.address();
    let args =
        ["--bootstrap-server", &address, "--topic", TOPIC, "--from-beginning", "--max-messages", &count];
    let read = shared_tool("kafka-console-consumer", &args, "").ok();
    assert!(read.ends_with("the last one\n"), "{read}");
}

/// Checks the expectations against Kafka's own decoders.
#[test]
#[ignore = "slow"]
fn java_consumers_agree_on_each_frame() {
    let Some(home) = kafka_home() else { return };
    let all = frames();
    let readable = read_by_java(&home, &all, &[]);
    let (lz4, others): (Vec<_>, Vec<_>) =
        all.into_iter().zip(readable).partition(|(frame, _)| frame.codec == Codec::Lz4);
    // Without a directory for its native library, the client decodes LZ4 in Java. Both decoders must accept a frame.
    let frames: Vec<Frame> = lz4.iter().map(|(frame, _)| frame.clone()).collect();
    let in_java = read_by_java(&home, &frames, &["-Djava.io.tmpdir=/dev/null"]);
    let lz4 = lz4.into_iter().zip(in_java).map(|((frame, native), java)| (frame, native && java));
    let wrong: Vec<_> =
        lz4.chain(others).filter(|(frame, readable)| frame.is_readable != *readable).collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// Whether a consumer can read each frame, in a JVM with these options.
fn read_by_java(home: &Path, frames: &[Frame], options: &[&str]) -> Vec<bool> {
    let hex =
        |frame: &Frame| frame.batch().iter().map(|byte| format!("{byte:02x}")).collect::<String>() + "\n";
    let lines: String = frames.iter().map(hex).collect();
    let program = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/java/BatchReader.java");
    let mut java = Command::new("java");
    java.args(["-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]).args(options);
    java.arg("-Dorg.apache.logging.log4j.level=OFF").arg("-cp").arg(home.join("libs/*")).arg(program);
    let verdicts: Vec<bool> =
        run(&mut java, lines.as_bytes(), TOOL_TIMEOUT).ok().lines().map(|line| line == "true").collect();
    assert_eq!(verdicts.len(), frames.len());
    verdicts
}
