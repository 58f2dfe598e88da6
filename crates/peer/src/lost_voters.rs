//! Voters that lost their metadata: their nodes answer with new metadata directories, which have no vote.
//!
//! Without a majority these directories cannot get a vote either. All nodes are up then, and only this check finds the
//! cause.

use super::member_address::MemberAddress;
use super::message::NodeDescription;
use common::types::BrokerId;

/// Describes the loss if a majority of the voters is known to have lost its metadata. `voters` are ids and addresses.
pub(super) fn lost_majority<'a>(
    voters: impl Iterator<Item = (u64, &'a str)>,
    answers: &[&NodeDescription],
) -> Option<String> {
    let voters: Vec<(u64, Option<BrokerId>)> =
        voters.map(|(member, at)| (member, MemberAddress::node_of(at))).collect();
    // The node may have become a voter after `voters` were known here.
    let is_voter = |known: &NodeDescription| known.voters.iter().any(|(member, _)| *member == known.member);
    let is_replaced = |(member, node): &(u64, Option<BrokerId>)| {
        let mut there = answers.iter().filter(|known| Some(known.node) == *node).peekable();
        there.peek().is_some() && there.all(|known| known.member != *member && !is_voter(known))
    };
    let mut lost: Vec<BrokerId> =
        voters.iter().filter(|voter| is_replaced(voter)).filter_map(|(_, node)| *node).collect();
    lost.sort();
    let remaining = voters.len() - lost.len();
    let needed = voters.len() / 2 + 1;
    (!lost.is_empty() && remaining < needed).then(|| {
        format!(
            "{} of {} voters have lost their metadata ({}); restore the metadata of at least {} of them",
            lost.len(),
            voters.len(),
            common::problems::named_nodes(&Vec::from_iter(lost.iter().map(BrokerId::to_string)).join(", ")),
            needed - remaining
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::types::Uuid;

    const VOTERS: [(u64, &str); 3] = [(101, "1@h:1"), (102, "2@h:2"), (103, "3@h:3")];

    fn answer(node: i32, member: u64, voters: &[(u64, &str)]) -> NodeDescription {
        NodeDescription {
            node: BrokerId(node),
            member,
            directory: Uuid::nil(),
            is_controller: true,
            cluster_id: None,
            has_log: !voters.is_empty(),
            leader: None,
            voters: voters.iter().map(|(member, at)| (*member, (*at).to_owned())).collect(),
        }
    }

    fn reported(answers: &[NodeDescription]) -> Option<String> {
        lost_majority(VOTERS.into_iter(), &answers.iter().collect::<Vec<_>>())
    }

    #[test]
    fn a_majority_with_new_directories_is_reported() {
        let third = answer(3, 103, &VOTERS);
        let first = answer(1, 201, &[]);
        assert_eq!(
            reported(&[first.clone(), third.clone()]),
            None,
            "node 2 may be down and have its metadata"
        );
        let answers = [first, answer(2, 202, &VOTERS), third];
        let expected =
            "2 of 3 voters have lost their metadata (nodes 1, 2); restore the metadata of at least 1 of them";
        assert_eq!(reported(&answers).as_deref(), Some(expected), "one of them is an observer");
    }

    #[test]
    fn an_unknown_set_of_voters_has_lost_nothing() {
        assert_eq!(lost_majority([].into_iter(), &[&answer(1, 201, &[])]), None);
    }

    #[test]
    fn replaced_voters_have_lost_nothing() {
        let now = [(201, "1@h:1"), (202, "2@h:2"), (103, "3@h:3")];
        assert_eq!(reported(&[answer(1, 201, &now), answer(2, 202, &now), answer(3, 103, &VOTERS)]), None);
        // Two processes answer for node 1, and one of them may be the voter.
        let duplicates = [answer(1, 201, &[]), answer(1, 101, &VOTERS), answer(2, 202, &[])];
        assert_eq!(reported(&duplicates), None);
    }
}
