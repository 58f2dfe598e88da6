//! The compressed frames that Java consumers can read.

use crate::protocol::compression::frames::{Frame, frames};
use crate::support::kafka::{TOOL_TIMEOUT, kafka_home};
use crate::support::process::run;
use std::path::Path;
use std::process::Command;
use storage::compress::Codec;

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
