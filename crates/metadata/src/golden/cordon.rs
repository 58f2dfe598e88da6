//! The bytes of cordoned log directories.

use crate::MetadataImage;
use crate::change::{Change, DirectoriesCordoned};
use common::types::{BrokerId, Uuid};

pub(super) fn change() -> Change {
    Change::DirectoriesCordoned(DirectoriesCordoned { broker: BrokerId(1), directories: vec![Uuid::max()] })
}

#[test]
fn cordoned_directories_keep_their_bytes_and_survive_a_snapshot() {
    let pinned = [&[0, 37, 1, 0, 0, 0, 19, 2, 1, 16][..], &[0xff; 16]].concat();
    assert_eq!(Change::decode(&mut &pinned[..]), Ok(change()));
    let mut image = MetadataImage::default();
    image.apply_all(&[change()]).unwrap();
    let restored = MetadataImage::read_snapshot(&super::snapshot(&image)).unwrap();
    assert_eq!(restored.brokers.cordoned_dirs(BrokerId(1)), [Uuid::max()]);
}
