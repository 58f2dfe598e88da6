//! Closes a log directory to the other users of the machine, who would bypass all ACLs.

use super::{BOOT_FILE, LIFTED_GUARD, LOCK, PartitionName, RESTORE_GUARD};
use crate::checkpoint::MetaProperties;
use crate::disk::{DirEntry, Disk, RESERVE_FILE};
use std::io;
use std::path::Path;

/// The node's files without records or secrets. One that another user has formatted may stay open.
const MARKERS: [&str; 6] = [LOCK, MetaProperties::NAME, BOOT_FILE, RESERVE_FILE, RESTORE_GUARD, LIFTED_GUARD];

/// Earlier releases and Kafka leave the directory open. If it is not this user's own, closes the entries that a node
/// creates instead.
pub fn close_to_others(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    if disk.make_private(dir)? {
        return Ok(());
    }
    let mut outcome = Ok(());
    for DirEntry { name, .. } in disk.list(dir)? {
        let path = dir.join(&name);
        if MARKERS.contains(&name.as_str()) {
            disk.make_private(&path)?;
        } else if holds_data(&name) && !disk.make_private(&path)? {
            outcome = Err(io::Error::other(format!("{} belongs to another user", path.display())));
        }
    }
    outcome
}

fn holds_data(name: &str) -> bool {
    PartitionName::parse(name).is_some() || name.starts_with("drave-") || name.ends_with("checkpoint")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{Open, RealDisk};
    use std::fs::{self, Permissions};
    use std::os::unix::fs::PermissionsExt;

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().permissions().mode() & 0o7777
    }

    fn directory(path: &Path, mode: u32) {
        fs::create_dir_all(path).unwrap();
        fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
    }

    #[test]
    fn new_files_and_directories_are_closed() {
        let root = tempfile::tempdir().unwrap();
        let (dir, file) = (root.path().join("orders-0"), root.path().join("orders-0/0.log"));
        RealDisk.create_dir(&dir).unwrap();
        RealDisk.open(&file, Open::Create).unwrap();
        assert_eq!([mode(&dir) & 0o7, mode(&file) & 0o7], [0, 0]);
    }

    #[test]
    fn a_directory_of_an_earlier_release_stays_open_to_its_group() {
        let root = tempfile::tempdir().unwrap();
        directory(root.path(), 0o2775);
        close_to_others(&RealDisk, root.path()).unwrap();
        assert_eq!(mode(root.path()), 0o2770);
    }

    #[test]
    fn in_a_shared_directory_only_the_entries_of_the_node_are_closed() {
        let root = tempfile::tempdir().unwrap();
        directory(root.path(), 0o1777);
        let entries = ["orders-0", "drave-metadata", LOCK, "photos"].map(|name| root.path().join(name));
        entries.iter().for_each(|entry| directory(entry, 0o755));
        close_to_others(&RealDisk, root.path()).unwrap();
        assert_eq!(mode(root.path()), 0o1777);
        assert_eq!(entries.map(|entry| mode(&entry)), [0o750, 0o750, 0o750, 0o755]);
    }
}
