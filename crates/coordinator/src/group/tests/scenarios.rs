//! Runs `tests/scenarios/group/*.txt`.

use super::runner::Runner;
use common::testing::{come_out_as_written, replay_lines};

#[test]
fn scenarios() {
    come_out_as_written("group", |text| {
        let mut runner = Runner::default();
        replay_lines(text, |line| runner.run(line))
    });
}
