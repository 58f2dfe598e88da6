//! Compressed batches: a broker accepts exactly the frames that Java consumers can read.

#[path = "../../../storage/tests/batches/frames.rs"]
pub mod frames;

use crate::support::broker::Broker;
use crate::support::kafka::home_or;
use crate::support::tool_server::shared_tool;
use crate::support::wire::{Wire, batch_of};
use frames::frames;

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
