//! The bytes of failed links between brokers.

use crate::MetadataImage;
use crate::change::{Change, LinksFailed};
use common::types::BrokerId;

pub(super) fn change() -> Change {
    Change::LinksFailed(LinksFailed { broker: BrokerId(1), unreachable: vec![BrokerId(3)] })
}

#[test]
fn failed_links_keep_their_bytes_and_survive_a_snapshot() {
    assert_eq!(Change::decode(&mut &[0, 38, 1, 0, 0, 0, 3, 2, 1, 6][..]), Ok(change()));
    let mut image = MetadataImage::default();
    image.apply_all(&[change()]).unwrap();
    let restored = MetadataImage::read_snapshot(&super::snapshot(&image)).unwrap();
    assert_eq!(restored.brokers.unreachable_from(BrokerId(1)), [BrokerId(3)]);
}
