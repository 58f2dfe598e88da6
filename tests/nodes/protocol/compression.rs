//! Compressed batches: a broker accepts exactly the frames that Java consumers can read.

#[path = "../../../storage/tests/batches/frames.rs"]
pub mod frames;

use crate::support::broker::Broker;
use crate::support::tool_server::quick_tool;
use crate::support::wire::{Wire, batch_of};
use frames::frames;

const TOPIC: &str = "frames";
const INVALID_RECORD: &str = "error code 87";

/// Produces all frames to one partition, so that an accepted frame that Java cannot read would block the following
/// ones. Returns the number of records too.
fn produce_frames() -> (Broker, i64) {
    // The frames were recorded with their timestamps.
    let broker = Broker::start(&[("log.retention.ms", "-1")]);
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
    (broker, accepted + 1)
}

#[test]
fn only_readable_frames_are_accepted() {
    produce_frames();
}

#[test]
#[ignore = "slow, needs Kafka tools"]
fn accepted_batches_do_not_stop_java_consumers() {
    let (broker, count) = produce_frames();
    let count = count.to_string();
    let address = broker.address();
    let args =
        ["--bootstrap-server", &address, "--topic", TOPIC, "--from-beginning", "--max-messages", &count];
    let read = quick_tool("kafka-console-consumer", &args, "").ok();
    assert!(read.ends_with("the last one\n"), "{read}");
}
