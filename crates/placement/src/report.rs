//! The messages between the commands and the automatic balancer. They travel as JSON.

use crate::model::NodeForecast;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The controller's messages store the positions of the variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BalancerRequest {
    Pause,
    Resume,
    /// Also pauses, or the same moves would start again.
    Cancel,
    Drain(i32),
    Undrain(i32),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BalancerPhase {
    #[default]
    Disabled,
    Paused,
    /// For a condition that usually ends by itself.
    Waiting,
    /// Necessary moves are impossible.
    Blocked,
    Moving,
    Balanced,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct BalancerReport {
    pub phase: BalancerPhase,
    /// The reason for the phase.
    pub detail: Option<String>,
    pub draining: Vec<i32>,
    /// The draining nodes that are empty.
    pub drained: Vec<i32>,
    pub excluded_topics: Vec<String>,
    /// Deleted topics, which do not move, each with the nodes from which one of its partitions can be restored.
    pub restorable: BTreeSet<(String, BTreeSet<i32>)>,
    pub max_disk_percent: u8,
    /// As of the latest plan.
    pub nodes: Vec<NodeForecast>,
    /// The running moves, and the first planned ones.
    pub moves: Vec<ReportedMove>,
    pub running: usize,
    pub planned: usize,
    pub bytes_left: u64,
    pub time_left_ms: Option<u64>,
    /// The most moves, and the most bytes, that were left since the balancer last had no moves.
    pub peak_moves: usize,
    pub peak_bytes: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReportedMove {
    pub topic: String,
    pub partition: i32,
    pub from: Vec<i32>,
    pub to: Vec<i32>,
    /// For a move within a node: its id, and the path of the new log directory.
    pub directory: Option<(i32, String)>,
    pub reason: String,
    pub is_running: bool,
    pub bytes_left: u64,
}

impl BalancerReport {
    /// Carries over the amount of work against which progress is measured.
    pub fn following(self, earlier: &BalancerReport) -> BalancerReport {
        let (peak_moves, peak_bytes) = match self.running + self.planned {
            0 => (0, 0),
            moves => (moves.max(earlier.peak_moves), self.bytes_left.max(earlier.peak_bytes)),
        };
        BalancerReport { peak_moves, peak_bytes, ..self }
    }
}

impl BalancerPhase {
    pub fn name(self) -> &'static str {
        match self {
            BalancerPhase::Disabled => "disabled",
            BalancerPhase::Paused => "paused",
            BalancerPhase::Waiting => "waiting",
            BalancerPhase::Blocked => "blocked",
            BalancerPhase::Moving => "moving",
            BalancerPhase::Balanced => "balanced",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_is_measured_from_the_peak_until_no_moves_are_left() {
        let mut report = BalancerReport::default();
        for (planned, bytes_left, peak) in
            [(4, 40, (4, 40)), (2, 10, (4, 40)), (0, 0, (0, 0)), (1, 5, (1, 5))]
        {
            report = BalancerReport { planned, bytes_left, ..BalancerReport::default() }.following(&report);
            assert_eq!((report.peak_moves, report.peak_bytes), peak);
        }
    }
}
