//! The files in the metadata directory that identify this node: its lock, its id in the quorum and `meta.properties`.

use super::components::BrokerComponents;
use super::directory_locks::DirectoryLocks;
use super::error::MetadataRuntimeError;
use crate::services::scrub::identity::{MEMBER_ID, check_member_id};
use common::types::{BrokerId, Uuid};
use config::METADATA_DIR;
use metadata::change::ScramUser;
use std::io;
use std::path::{Path, PathBuf};
use storage::checkpoint::MetaProperties;
use storage::dirs::close_to_others;
use storage::dirs::{FormattedUser, LOCK, read_text};
use storage::disk::{Disk, Open, create_dir_durably, replace_file};
use storage::kafka_uuid;
use transport::sasl::{ScramCredential, ScramHash};

/// Marks a node that was created by a release that rejects all contradictory settings.
const STRICT_SETTINGS: &str = "strict-settings";

/// The locks of the metadata directories, until they are dropped.
pub type MetadataLocks = Vec<Box<dyn Send + Sync>>;

/// Waits until no other process uses the metadata directories, creates missing ones, and locks them.
pub async fn lock(components: &BrokerComponents) -> Result<MetadataLocks, MetadataRuntimeError> {
    let disk = &*components.env.disk;
    let dirs = to_lock(components);
    DirectoryLocks { dirs: &dirs, kind: "metadata log", key: "metadata.log.dir" }.wait(disk).await?;
    let locks = dirs.iter().map(|dir| lock_one(disk, dir)).collect::<Result<_, _>>()?;
    let online = components.dirs.all().iter().filter(|dir| dir.is_online()).map(|dir| dir.path());
    // Some file systems have no permissions.
    for dir in online.chain(dirs.iter().map(PathBuf::as_path)) {
        if let Err(error) = close_to_others(disk, dir) {
            tracing::warn!(dir = %dir.display(), %error, "local users may be able to read the data: run chmod o-rwx");
        }
    }
    Ok(locks)
}

/// The directory of the metadata log, and `metadata.log.dir` itself unless it is a log directory, which is locked
/// already. Apache Kafka locks the second one.
fn to_lock(components: &BrokerComponents) -> Vec<PathBuf> {
    let disk = &*components.env.disk;
    let dir = &components.config.metadata_log_dir;
    // Two paths may name the same directory.
    let lock_file = |dir: &Path| disk.identity(&dir.join(LOCK)).ok();
    let own = lock_file(dir);
    let is_locked =
        own.is_some() && components.dirs.all().iter().any(|log_dir| lock_file(log_dir.path()) == own);
    let dirs = [(!is_locked).then(|| dir.clone()), Some(dir.join(METADATA_DIR))];
    dirs.into_iter().flatten().collect()
}

fn lock_one(disk: &dyn Disk, dir: &Path) -> Result<Box<dyn Send + Sync>, MetadataRuntimeError> {
    create_dir_durably(disk, dir)?;
    disk.lock(&dir.join(LOCK)).map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => MetadataRuntimeError::InUse(dir.to_owned()),
        _ => error.into(),
    })
}

/// Fails if the member id is damaged or lost. Must precede the functions that take a missing id for a new node.
pub(crate) fn verify_member_id(components: &BrokerComponents) -> Result<(), MetadataRuntimeError> {
    let dir = components.config.metadata_log_dir.join(METADATA_DIR);
    let Some(found) = check_member_id(&*components.env.disk, &dir)? else { return Ok(()) };
    Err(MetadataRuntimeError::Failed(format!("{}: {}", dir.join(found.file).display(), found.cause)))
}

/// Whether 0.3.0 or an earlier release created this node. Marks a new node, so it must precede [`member_id`].
pub(crate) fn is_from_earlier_release(disk: &dyn Disk, dir: &Path) -> io::Result<bool> {
    let marker = dir.join(STRICT_SETTINGS);
    if read_text(disk, &dir.join(MEMBER_ID))?.is_none() {
        replace_file(disk, &marker, b"true\n")?;
    }
    Ok(read_text(disk, &marker)?.is_none())
}

/// Reads the member id, or creates one.
pub fn member_id(disk: &dyn Disk, dir: &Path) -> Result<u64, MetadataRuntimeError> {
    let path = dir.join(MEMBER_ID);
    let file = match disk.open(&path, Open::Read) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return create_member_id(disk, &path),
        file => file?,
    };
    let mut text = vec![0; file.len()?.min(32) as usize];
    file.read_exact_at(&mut text, 0)?;
    let text = String::from_utf8_lossy(&text);
    let malformed = || MetadataRuntimeError::Failed(format!("{}: {text:?} is not a node id", path.display()));
    text.trim().parse().map_err(|_| malformed())
}

fn create_member_id(disk: &dyn Disk, path: &Path) -> Result<u64, MetadataRuntimeError> {
    let id = (Uuid::new_v4().as_u128() as u64) >> 1;
    replace_file(disk, path, id.to_string().as_bytes())?;
    Ok(id)
}

/// Reads `meta.properties` in `metadata.log.dir`. `None` if there is none yet, or if the directory is also a log
/// directory.
pub fn properties(components: &BrokerComponents) -> Result<Option<MetaProperties>, MetadataRuntimeError> {
    let disk = &*components.env.disk;
    let dir = &*components.config.metadata_log_dir;
    if components.dirs.all().iter().any(|log_dir| log_dir.path() == dir) {
        return Ok(None);
    }
    MetaProperties::read(disk, dir).map_err(|error| MetadataRuntimeError::Failed(error.to_string()))
}

/// Reads the directory id of `metadata.log.dir`, or creates one.
pub fn directory_id(components: &BrokerComponents) -> Result<Uuid, MetadataRuntimeError> {
    let disk = &*components.env.disk;
    let dir = &*components.config.metadata_log_dir;
    if let Some(log_dir) = components.dirs.all().iter().find(|log_dir| log_dir.path() == dir) {
        return Ok(log_dir.id());
    }
    let found = properties(components)?;
    let node_id = components.config.node_id.0;
    if let Some(other) = found.as_ref().map(|found| found.node_id).filter(|found| *found != node_id) {
        return Err(MetadataRuntimeError::OtherNode { dir: dir.to_owned(), other: BrokerId(other) });
    }
    if let Some(id) = found.as_ref().and_then(|found| found.directory_id) {
        return Ok(id);
    }
    let id = kafka_uuid::fresh();
    let cluster_id = found.and_then(|found| found.cluster_id);
    MetaProperties { node_id, directory_id: Some(id), cluster_id }.write(disk, dir)?;
    Ok(id)
}

/// Adds the cluster id to `meta.properties`, where Kafka's tools read it.
pub(crate) fn write_cluster_id(
    components: &BrokerComponents,
    cluster_id: &str,
) -> Result<(), MetadataRuntimeError> {
    match properties(components)? {
        Some(known) if known.cluster_id.is_none() => {
            let cluster_id = Some(cluster_id.to_owned());
            let disk = &*components.env.disk;
            let dir = &*components.config.metadata_log_dir;
            Ok(MetaProperties { cluster_id, ..known }.write(disk, dir)?)
        }
        _ => Ok(()),
    }
}

/// Protects each `meta.properties` that Kafka or an earlier release wrote. A full disk must not prevent the start.
pub(crate) fn add_checksums(components: &BrokerComponents) {
    let log_dirs = components.dirs.all().iter().filter(|dir| dir.is_online()).map(|dir| dir.path());
    for dir in log_dirs.chain([&*components.config.metadata_log_dir]) {
        if let Err(error) = MetaProperties::add_checksum(&*components.env.disk, dir) {
            tracing::warn!(%error, "cannot add a checksum to meta.properties; the next start tries again");
        }
    }
}

/// The users with which `kafka-storage format --add-scram` has prepared this node's directories, for a new cluster.
pub fn formatted_users(components: &BrokerComponents) -> Result<Vec<ScramUser>, MetadataRuntimeError> {
    let config = &components.config;
    let mut users: Vec<ScramUser> = vec![];
    for dir in config.log_dirs.iter().chain([&config.metadata_log_dir]) {
        for user in storage::dirs::formatted_users(&*components.env.disk, dir)? {
            let FormattedUser { name, mechanism, salt, stored_key, server_key, iterations } = user;
            let credential = ScramCredential { salt, stored_key, server_key, iterations };
            users.extend(ScramHash::from_number(mechanism).map(|hash| ScramUser { name, hash, credential }));
        }
    }
    Ok(users)
}

#[cfg(test)]
mod tests {
    use super::*;
    use storage::disk::fault::{Errno, Fault, FaultDisk, Op, When};

    const DIR: &str = "/meta/drave-metadata";

    #[test]
    fn the_directory_has_one_lock_and_a_durable_member_id() {
        for seed in 0..20 {
            let disk = FaultDisk::new(seed);
            let held = lock_one(&disk, Path::new(DIR)).unwrap();
            assert!(
                matches!(lock_one(&disk, Path::new(DIR)), Err(MetadataRuntimeError::InUse(dir)) if dir == Path::new(DIR))
            );
            drop(held);
            assert!(lock_one(&disk, Path::new(DIR)).is_ok());
            let id = member_id(&disk, Path::new(DIR)).unwrap();
            disk.crash();
            assert_eq!(member_id(&disk, Path::new(DIR)).ok(), Some(id), "seed {seed}");
        }
    }

    #[test]
    fn the_origin_of_a_node_survives_restarts() {
        for is_earlier in [false, true] {
            let (disk, dir) = (FaultDisk::new(1), Path::new(DIR));
            create_dir_durably(&disk, dir).unwrap();
            if is_earlier {
                member_id(&disk, dir).unwrap();
            }
            for _ in 0..2 {
                assert_eq!(is_from_earlier_release(&disk, dir).unwrap(), is_earlier);
                member_id(&disk, dir).unwrap();
                disk.crash();
            }
        }
    }

    #[test]
    fn the_member_id_outlasts_a_shortage_of_descriptors() {
        let disk = FaultDisk::new(1);
        disk.create_dir(Path::new(DIR)).unwrap();
        let id = member_id(&disk, Path::new(DIR)).unwrap();
        disk.inject(Fault { op: Op::Open, under: DIR.into(), when: When::Nth(1), errno: Errno::MFILE });
        assert!(member_id(&disk, Path::new(DIR)).is_err());
        assert_eq!(member_id(&disk, Path::new(DIR)).unwrap(), id);
    }
}
