//! The bytes of a mirror's memory.

use crate::change::{Change, GroupCopy, MirrorFact, MirrorMemorySet};
use common::mirror::{DifferenceEffect, DifferenceKind, MirrorComparison, MirrorDifference};

pub(super) fn changes() -> [Change; 4] {
    let difference = MirrorDifference::new(DifferenceEffect::Warning, DifferenceKind::Source, "s", "d");
    let copy = GroupCopy { settings: [("k".into(), "v".into())].into(), is_adopted: true };
    let facts = [
        MirrorFact::Brokers(vec!["h:1".into()]),
        MirrorFact::Comparison(Some(MirrorComparison { at: 3, differences: vec![difference.lag_if(true)] })),
        MirrorFact::AclsFollowedAt(Some(4)),
        MirrorFact::Group("g".into(), Some(copy)),
    ];
    facts.map(|fact| Change::MirrorMemorySet(MirrorMemorySet { name: "m".into(), fact }))
}

#[test]
fn the_memory_of_a_mirror_keeps_its_bytes() {
    let facts: [&[u8]; 4] = [
        b"\0\x01\x03h:1",
        b"\x01\x01\x06\x01\x05\x0b\x01s\x01d\x01",
        b"\x02\x01\x08",
        b"\x03\x01g\x01\x01\x01k\x01v\x01",
    ];
    for (fact, change) in facts.into_iter().zip(changes()) {
        let pinned = [&[0, 36, 1, 0, 0, 0, fact.len() as u8 + 2, 1, b'm'], fact].concat();
        assert_eq!(Change::decode(&mut &pinned[..]), Ok(change));
    }
}
