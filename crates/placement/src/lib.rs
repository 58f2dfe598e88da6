//! Decides where replicas belong. Pure: no I/O, no clock, no randomness.
//!
//! The planner pursues the goals of [`MoveReason`] in their order, on a copy of the assignment. A step for one goal
//! never sets back an earlier one, so planning ends, and a cluster that has carried out a plan needs no other. The plan
//! is the difference between the copy and the original: no replica moves twice.

#![cfg_attr(not(test), warn(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

mod directories;
mod even;
mod layout;
mod model;
mod racks;
pub mod report;
mod required;
mod spread;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;

pub use model::*;
pub use racks::RackRing;

use layout::{DraftLayout, Measure};

/// A step can make room for an earlier goal, so the goals are repeated. Two or three rounds are usual.
const MAX_ROUNDS: usize = 10;

impl ClusterModel {
    fn spread(&self) -> Vec<PlannedMove> {
        let mut layout = DraftLayout::new(self);
        layout.spread_topics();
        layout.spread_leaders();
        layout.moves()
    }

    pub fn plan(&self, scope: PlanScope) -> BalancePlan {
        let mut layout = DraftLayout::new(self);
        let before = layout.totals();
        let unplaced = layout.place_required();
        for _ in 0..MAX_ROUNDS {
            let steps = layout.steps;
            match scope {
                PlanScope::Required => {}
                PlanScope::Urgent => layout.relieve_disks(),
                PlanScope::All => layout.pursue_all_goals(),
            }
            if layout.steps == steps {
                break;
            }
        }
        let mut moves = layout.moves();
        if scope != PlanScope::Required {
            moves.extend(directories::plan(self, &moves));
        }
        let totals = self.nodes.iter().zip(before).zip(layout.totals());
        let nodes = totals.map(|((node, before), after)| NodeForecast { id: node.id, before, after });
        BalancePlan { moves, unplaced, nodes: nodes.collect(), full_nodes: layout.full_nodes() }
    }
}

impl DraftLayout<'_> {
    fn pursue_all_goals(&mut self) {
        self.spread_over_racks();
        self.relieve_disks();
        self.spread_topics();
        for measure in [Measure::Bytes, Measure::Traffic, Measure::Replicas] {
            self.even_out(measure);
        }
        self.spread_leaders();
        self.even_out(Measure::Leaders);
    }
}
