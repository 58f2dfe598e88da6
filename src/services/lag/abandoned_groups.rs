//! The warning of `drave status` about groups that clients have left behind.

use crate::services::Services;
use common::problems::Problem;
use common::types::{BrokerId, counted};
use coordinator::group::census::{GroupCounts, GroupTally};

pub(crate) fn problems(services: &Services) -> Vec<Problem> {
    Vec::from_iter(warning(services.broker.id, &services.group_counts.borrow()))
}

fn warning(node: BrokerId, counts: &GroupCounts) -> Option<Problem> {
    let GroupTally { groups, offsets } = Some(counts.unused).filter(|unused| unused.is_many())?;
    let time = if counts.unused_within_a_day.is_many() { "1h" } else { "1d" };
    let problem = Problem::new(
        format!(
            "node {node} keeps {} of {} without consumers",
            counted(offsets, "offset"),
            counted(groups, "abandoned group")
        ),
        "they take memory, the longest unused groups lose their lag metrics, and those that committed for less than 12 \
         hours lose their offsets after offsets.retention.minutes, even if their topics keep the records",
        format!(
            "`drave group prune --unused-for {time}` lists such groups; add --prefix to delete those of one \
             application, and give that application a fixed group.id, or stop it from committing offsets"
        ),
    );
    Some(problem.warning())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_remedy_spares_the_groups_of_the_last_day_if_that_ends_the_warning() {
        let remedy = |all, recent, offsets_each| {
            let tally = |groups| GroupTally { groups, offsets: groups * offsets_each };
            let counts = GroupCounts {
                unused: tally(all),
                unused_within_a_day: tally(recent),
                ..GroupCounts::default()
            };
            warning(BrokerId(1), &counts).map(|problem| problem.remedy.split('`').nth(1).unwrap().to_owned())
        };
        assert_eq!(remedy(999, 999, 50), None);
        assert_eq!(remedy(4_000, 600, 50).unwrap(), "drave group prune --unused-for 1d");
        assert_eq!(remedy(100, 100, 1_000).unwrap(), "drave group prune --unused-for 1h");
    }
}
