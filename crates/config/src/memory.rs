//! The memory that this process may use, from which the budgets follow. Its control groups may limit it (`MemoryMax=`
//! of a service, `--memory` of a container).

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use super::check::InvalidSetting;
use super::read::ConfigReader;
use super::settings::{CleanerSettings, RemoteStorageSettings};

pub(super) const CLEANER_BUFFER: &str = "log.cleaner.dedupe.buffer.size";
pub(super) const REMOTE_BUFFER: &str = "drave.remote.storage.buffer.bytes";
/// The offset map needs half as much again while it grows.
const CLEANER_DIVISOR: usize = 8;
const REMOTE_STORAGE_DIVISOR: usize = 4;
/// The least value of `drave.remote.storage.buffer.bytes`.
pub(super) const MIN_REMOTE_BUFFER_BYTES: usize = 48 << 20;

/// The bytes that the machine and the control groups leave to this process at its start.
pub fn available_memory() -> usize {
    const UNKNOWN: usize = 4 << 30;
    static AVAILABLE: LazyLock<usize> =
        LazyLock::new(|| mem_available().unwrap_or(UNKNOWN).min(limit(Path::new("/")).unwrap_or(usize::MAX)));
    *AVAILABLE
}

/// Reads the settings, and fits the default of their buffer into `memory` bytes.
pub(super) fn cleaner(read: &ConfigReader<'_>, memory: usize) -> Result<CleanerSettings, InvalidSetting> {
    let mut settings = CleanerSettings::read(read)?;
    if !read.is_set(CLEANER_BUFFER) {
        settings.dedupe_buffer_bytes = settings.dedupe_buffer_bytes.min(memory / CLEANER_DIVISOR);
    }
    Ok(settings)
}

/// Like [`cleaner`].
pub(super) fn remote_storage(
    read: &ConfigReader<'_>,
    memory: usize,
) -> Result<RemoteStorageSettings, InvalidSetting> {
    let mut settings = RemoteStorageSettings::read(read)?;
    if !read.is_set(REMOTE_BUFFER) {
        let share = (memory / REMOTE_STORAGE_DIVISOR).max(MIN_REMOTE_BUFFER_BYTES);
        settings.buffer_bytes = settings.buffer_bytes.min(share);
    }
    Ok(settings)
}

fn mem_available() -> Option<usize> {
    let info = fs::read_to_string("/proc/meminfo").ok()?;
    let line = info.lines().find_map(|line| line.strip_prefix("MemAvailable:"))?;
    Some(line.trim().strip_suffix(" kB")?.trim().parse::<usize>().ok()? * 1024)
}

/// The lowest limit of the process's control group and its ancestors, in bytes. `root` is `/`, except in tests.
fn limit(root: &Path) -> Option<usize> {
    let read = |file| fs::read_to_string(root.join(file)).ok();
    let groups = read("proc/self/cgroup")?;
    let mounts = read("proc/self/mountinfo")?;
    let files = mounts.lines().filter_map(|mount| limit_files(mount, &groups)).flatten();
    let limits = files.filter_map(|file| {
        let file = root.join(file.strip_prefix("/").ok()?);
        // Without a limit, version 2 has "max", and version 1 a number above the memory of any machine.
        fs::read_to_string(file).ok()?.trim().parse().ok()
    });
    limits.min()
}

/// The files that may contain a limit, if this line of `mountinfo` mounts a hierarchy with the memory controller. A
/// hybrid system has one of each version.
fn limit_files(mount: &str, groups: &str) -> Option<Vec<PathBuf>> {
    let (place, kind) = mount.split_once(" - ")?;
    let mut place = place.split(' ').skip(3);
    let mounted_group = place.next()?;
    let mount_point = Path::new(place.next()?);
    let has_memory = |list: &str| list.split(',').any(|name| name == "memory");
    let mut groups = groups.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'));
    let (files, group): (&[&str], _) = match kind.split(' ').next()? {
        // Beyond `memory.high`, the kernel slows the process down to a crawl.
        "cgroup2" => {
            (&["memory.max", "memory.high"], groups.find(|(controllers, _)| controllers.is_empty())?.1)
        }
        "cgroup" if has_memory(kind.rsplit(' ').next()?) => {
            (&["memory.limit_in_bytes"], groups.find(|(controllers, _)| has_memory(controllers))?.1)
        }
        _ => return None,
    };
    // A container sees its own group as the root, or by its path on the host.
    let below = Path::new(group).strip_prefix(mounted_group).unwrap_or(Path::new(""));
    Some(
        below
            .ancestors()
            .flat_map(|group| files.iter().map(move |file| mount_point.join(group).join(file)))
            .collect(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Layers;

    const V2: &str = "30 23 0:26 / /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate\n";
    const V1: &str = "\
        31 23 0:27 / /sys/fs/cgroup/cpu rw shared:5 - cgroup cgroup rw,cpu,cpuacct\n\
        32 23 0:28 / /sys/fs/cgroup/memory rw shared:6 - cgroup cgroup rw,memory\n";
    const HYBRID: &str = "33 23 0:29 / /sys/fs/cgroup/unified rw shared:7 - cgroup2 cgroup2 rw\n";
    const SERVICE: &str = "0::/system.slice/drave.service\n";
    const V1_SERVICE: &str =
        "5:memory:/system.slice/drave.service\n4:cpu,cpuacct:/\n0::/system.slice/drave.service\n";

    fn limit_of(mounts: &str, groups: &str, files: &[(&str, &str)]) -> Option<usize> {
        let root = tempfile::tempdir().unwrap();
        let system = [("proc/self/mountinfo", mounts), ("proc/self/cgroup", groups)];
        for (path, text) in system.iter().chain(files) {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        limit(root.path())
    }

    #[test]
    fn only_default_buffers_shrink_with_the_memory() {
        let buffers = |layers: &Layers, mib: usize| {
            let (read, memory) = (ConfigReader::of(layers), mib << 20);
            let map = cleaner(&read, memory).unwrap().dedupe_buffer_bytes;
            [map, remote_storage(&read, memory).unwrap().buffer_bytes].map(|bytes| bytes >> 20)
        };
        let mut layers = Layers::default();
        assert_eq!([128, 256, 2560].map(|mib| buffers(&layers, mib)), [[16, 48], [32, 64], [128, 512]]);
        for key in ["log.cleaner.dedupe.buffer.size", "drave.remote.storage.buffer.bytes"] {
            layers.fixed.insert(key.into(), "134217728".into());
        }
        assert_eq!(buffers(&layers, 256), [128, 128]);
    }

    #[test]
    fn the_lowest_limit_up_to_the_root_applies() {
        let slice = "sys/fs/cgroup/system.slice/memory.max";
        let service = "sys/fs/cgroup/system.slice/drave.service/memory.max";
        assert_eq!(limit_of(V2, SERVICE, &[(slice, "max\n"), (service, "1000\n")]), Some(1000));
        assert_eq!(limit_of(V2, SERVICE, &[(slice, "500\n"), (service, "1000\n")]), Some(500));
        assert_eq!(limit_of(V2, SERVICE, &[(slice, "max\n"), (service, "max\n")]), None);
        assert_eq!(limit_of("", "", &[]), None);
        let high = "sys/fs/cgroup/system.slice/drave.service/memory.high";
        assert_eq!(limit_of(V2, SERVICE, &[(service, "max\n"), (high, "800\n")]), Some(800));
        assert_eq!(limit_of(V2, SERVICE, &[(service, "700\n"), (high, "800\n")]), Some(700));
    }

    #[test]
    fn version_1_and_hybrid_systems_have_other_files() {
        let service = "sys/fs/cgroup/memory/system.slice/drave.service/memory.limit_in_bytes";
        let root = ("sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n");
        for mounts in [V1.to_owned(), [HYBRID, V1].concat()] {
            assert_eq!(limit_of(&mounts, V1_SERVICE, &[root, (service, "1000\n")]), Some(1000));
        }
    }

    #[test]
    fn a_container_finds_its_group_at_the_mount_point() {
        let own = [("sys/fs/cgroup/memory.max", "1000\n")];
        assert_eq!(limit_of(V2, "0::/\n", &own), Some(1000), "cgroup namespace of the container");
        let mounted = V2.replace(" / /sys", " /docker/1f /sys");
        assert_eq!(limit_of(&mounted, "0::/docker/1f\n", &own), Some(1000), "cgroup namespace of the host");
        assert_eq!(limit_of(&mounted, "0::/../2e\n", &own), Some(1000), "group outside the mount");
    }
}
