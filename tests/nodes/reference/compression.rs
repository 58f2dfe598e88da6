//! The compressed frames that Java consumers can read.

use crate::protocol::compression::frames::{Frame, frames};
use crate::support::java::java_program;
use crate::support::process::run;
use storage::compress::Codec;

/// Checks the expectations against Kafka's own decoders.
#[test]
#[ignore = "nightly, needs Kafka tools"]
fn java_consumers_agree_on_each_frame() {
    let all = frames();
    let readable = read_by_java(&all, &[]);
    let (lz4, others): (Vec<_>, Vec<_>) =
        all.into_iter().zip(readable).partition(|(frame, _)| frame.codec == Codec::Lz4);
    // Without a directory for its native library, the client decodes LZ4 in Java. Both decoders must accept a frame.
    let frames: Vec<Frame> = lz4.iter().map(|(frame, _)| frame.clone()).collect();
    let in_java = read_by_java(&frames, &["-Djava.io.tmpdir=/dev/null"]);
    let lz4 = lz4.into_iter().zip(in_java).map(|((frame, native), java)| (frame, native && java));
    let wrong: Vec<_> =
        lz4.chain(others).filter(|(frame, readable)| frame.is_readable != *readable).collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// Whether a consumer can read each frame, in a JVM with these options.
fn read_by_java(frames: &[Frame], options: &[&str]) -> Vec<bool> {
    let hex =
        |frame: &Frame| frame.batch().iter().map(|byte| format!("{byte:02x}")).collect::<String>() + "\n";
    let lines: String = frames.iter().map(hex).collect();
    let mut java = java_program("BatchReader", options);
    let verdicts: Vec<bool> =
        run(&mut java, lines.as_bytes()).ok().lines().map(|line| line == "true").collect();
    assert_eq!(verdicts.len(), frames.len());
    verdicts
}
