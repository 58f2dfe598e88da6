//! Warnings about this node's system clock.

use crate::api::ControllerContext;
use common::problems::Problem;
use common::seam::ClockDoubt;
use common::types::BrokerId;

pub(super) fn untrusted(node: &ControllerContext) -> Vec<Problem> {
    let (id, clock) = (node.config.node_id, node.quorum.clock());
    let uncompared = clock.reading().trusted.is_none().then(|| {
        Problem::new(
            format!("node {id} has not yet compared its clock with the other nodes"),
            "nothing expires by time on this node; retention by size continues",
            "check that the node can reach a majority of the controllers",
        )
    });
    Vec::from_iter(uncompared.or(clock.doubt().map(|doubt| doubted(id, doubt))).map(Problem::warning))
}

fn doubted(id: BrokerId, ClockDoubt { ahead_ms, is_outvoted }: ClockDoubt) -> Problem {
    let hours = (ahead_ms.unsigned_abs() / 60_000 + 30) / 60;
    let direction = if ahead_ms > 0 { "ahead of" } else { "behind" };
    let (reference, end, remedy) = if is_outvoted {
        ("the other nodes", "until the clocks agree", "synchronise the clocks, for example with chrony")
    } else {
        (
            "its last trusted time",
            "until the node has run with this clock for an hour",
            "if the clock is wrong, correct it now; if it is right, run `drave node confirm-clock`",
        )
    };
    Problem::new(
        format!("the clock of node {id} is {hours}h {direction} {reference}"),
        format!(
            "the node deletes data by elapsed time instead of its clock, {end}; retention by size continues"
        ),
        remedy,
    )
}
