//! Small disks that a test can fill, or stop.

use super::process::require;
use rustix::fs::{FallocateFlags, fallocate, statvfs};
use rustix::mount::{MountFlags, UnmountFlags, mount, unmount};
use std::fs::File;
use std::io::{self, BufRead, BufReader, ErrorKind, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

const OPTIONS: &std::ffi::CStr = c"size=128m";
/// The size of a loop device, in a sparse file. XFS needs 300 MiB.
const DEVICE_BYTES: u64 = 512 << 20;
/// Freezes the file system at `$0` until the end of the input.
const FREEZE: &str = r#"
    mountpoint -q "$0" && fsfreeze --freeze "$0" || exit 0
    echo frozen
    read -r end
    fsfreeze --unfreeze "$0""#;
/// Sizes of the writes that fill the disk. The last ones are single pages, the unit of allocation.
const PAGE: usize = 4096;
const CHUNK: usize = 256 * PAGE;

/// A small file system, unmounted when dropped.
pub struct SmallDisk {
    at: PathBuf,
}

#[derive(Clone, Copy, Debug)]
pub enum FileSystem {
    Ext4,
    Xfs,
}

/// A disk that does not respond to writes until this is dropped.
pub struct HangingDisk {
    /// Thaws the file system at the end of its input, also if the test is killed: processes that wait for the disk
    /// could never end.
    keeper: Child,
}

impl SmallDisk {
    /// Mounts a tmpfs. Needs root, and fails in some containers.
    pub fn mount(at: PathBuf) -> io::Result<SmallDisk> {
        std::fs::create_dir_all(&at)?;
        mount("tmpfs", at.as_path(), "tmpfs", MountFlags::empty(), OPTIONS)?;
        Ok(SmallDisk { at })
    }

    /// Mounts a file system on a loop device. Needs root.
    pub fn format(at: PathBuf, kind: FileSystem) -> io::Result<SmallDisk> {
        let (mkfs, force) = match kind {
            FileSystem::Ext4 => ("mkfs.ext4", "-F"),
            FileSystem::Xfs => ("mkfs.xfs", "-f"),
        };
        require(&[mkfs, "mount"]);
        std::fs::create_dir_all(&at)?;
        File::create(device(&at))?.set_len(DEVICE_BYTES)?;
        succeed(Command::new(mkfs).args(["-q", force]).arg(device(&at)))?;
        SmallDisk::mount_device(at)
    }

    fn mount_device(at: PathBuf) -> io::Result<SmallDisk> {
        succeed(Command::new("mount").args(["-o", "loop"]).args([&device(&at), &at]))?;
        Ok(SmallDisk { at })
    }

    /// Mounts a disk that can hang.
    pub fn mount_ext4(at: PathBuf) -> io::Result<SmallDisk> {
        require(&["mountpoint", "fsfreeze"]);
        let disk = SmallDisk::format(at, FileSystem::Ext4)?;
        // A container may be allowed to mount it, but not to freeze it.
        drop(disk.hang()?);
        Ok(disk)
    }

    /// From now on nothing reaches the device, as in a power failure. The command works for ext4 too, but there a
    /// sync that is under way during this call can succeed although its bytes are lost.
    pub fn cut_off(&self) {
        succeed(Command::new("xfs_io").args(["-x", "-c", "shutdown"]).arg(&self.at)).unwrap();
    }

    /// Mounts a copy of the device, which shares no page cache with it.
    pub fn replace_by_copy(self) -> SmallDisk {
        let (at, copy) = (self.at.clone(), self.at.with_extension("copy"));
        succeed(Command::new("cp").args([&device(&at), &copy])).unwrap();
        drop(self);
        std::fs::rename(copy, device(&at)).unwrap();
        SmallDisk::mount_device(at).unwrap()
    }

    /// Stops the disk until the result is dropped.
    pub fn hang(&self) -> io::Result<HangingDisk> {
        let mut command = Command::new("sh");
        command.args(["-c", FREEZE]).arg(&self.at).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut hanging = HangingDisk { keeper: command.process_group(0).spawn()? };
        let mut said = String::new();
        BufReader::new(hanging.keeper.stdout.take().unwrap()).read_line(&mut said)?;
        if said.is_empty() {
            return Err(io::Error::other("the file system cannot be frozen"));
        }
        Ok(hanging)
    }

    /// Fills the disk.
    pub fn fill(&self) {
        let mut ballast = File::create(self.ballast()).unwrap();
        for size in [CHUNK, PAGE] {
            let full = std::iter::repeat_with(|| ballast.write_all(&vec![0; size])).find_map(Result::err);
            assert_eq!(full.map(|error| error.kind()), Some(ErrorKind::StorageFull));
        }
    }

    /// Fills the disk except for this number of bytes.
    pub fn fill_except(&self, left: u64) {
        let found = statvfs(self.at.as_path()).unwrap();
        let bytes = (found.f_bavail * found.f_frsize).saturating_sub(left);
        // In one call: a busy machine would write for so long that nodes use up the rest, and clients give up.
        fallocate(File::create(self.ballast()).unwrap(), FallocateFlags::empty(), 0, bytes).unwrap();
    }

    /// Deletes the file that fills the disk.
    pub fn make_room(&self) {
        std::fs::remove_file(self.ballast()).unwrap();
    }

    fn ballast(&self) -> PathBuf {
        self.at.join("ballast")
    }
}

fn device(at: &Path) -> PathBuf {
    at.with_extension("device")
}

fn succeed(command: &mut Command) -> io::Result<()> {
    let output = command.output()?;
    if output.status.success() {
        return Ok(());
    }
    Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim()))
}

impl Drop for HangingDisk {
    fn drop(&mut self) {
        // This closes its input first.
        let ended = self.keeper.wait();
        if !ended.is_ok_and(|status| status.success()) {
            eprintln!("a file system may still be frozen");
        }
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Processes that still use the disk keep it until they end.
        if let Err(error) = unmount(self.at.as_path(), UnmountFlags::DETACH) {
            eprintln!("{}: not unmounted: {error}", self.at.display());
        }
    }
}
