//! A file system with the limits of a cloud volume.

use super::process::{is_root, on_path};
use anyhow::{Context, Result, ensure};
use rustix::fs::{Access, access};
use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

const SCRIPT: &str = include_str!("../../slow-volume.sh");
const LIMITS: &str = "/sys/fs/cgroup/blkio/blkio.throttle.write_bps_device";
const IOPS: u64 = 3000;

pub struct Volume {
    /// Removes the volume when its input is closed, which also happens if this process is killed.
    script: Child,
    device: String,
}

impl Volume {
    pub const BYTES_PER_SECOND: u64 = 60_000_000;

    /// Reason why this machine has no such volumes.
    pub fn lacks() -> Option<&'static str> {
        let groups = std::fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        if !is_root() || !Path::new("/dev/loop-control").exists() {
            Some("it takes root and loop devices")
        } else if on_path("losetup").and(on_path("mkfs.ext4")).is_none() {
            Some("it takes losetup and mkfs.ext4")
        } else if access(LIMITS, Access::WRITE_OK).is_err() {
            Some("it takes the blkio controller of cgroup v1")
        } else if !groups.lines().any(|line| line.ends_with(":blkio:/")) {
            Some("it must run in the root blkio group, to share one limit with the kernel's write-back")
        } else {
            None
        }
    }

    /// Mounts a volume at `dir`, which must not exist yet.
    pub fn mount(dir: &Path) -> Result<Volume> {
        std::fs::create_dir_all(dir.parent().context("no parent directory")?)?;
        let mut command = Command::new("sh");
        command.args(["-c", SCRIPT, "slow-volume.sh"]).arg(dir);
        command.args([Volume::BYTES_PER_SECOND.to_string(), IOPS.to_string()]);
        // The script must outlive a signal to the group of this process.
        let script = command.process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let mut volume = Volume { script, device: String::new() };
        let output = BufReader::new(volume.script.stdout.take().expect("the output is piped"));
        volume.device = output.lines().next().transpose()?.unwrap_or_default();
        ensure!(!volume.device.is_empty(), "no volume can be mounted at {}", dir.display());
        Ok(volume)
    }

    /// Bytes that have reached the device.
    pub fn written(&self) -> Result<u64> {
        const SECTORS_WRITTEN: usize = 6;
        let counters = std::fs::read_to_string(format!("/sys/block/{}/stat", self.device))?;
        let sectors = counters.split_whitespace().nth(SECTORS_WRITTEN).context("no count of sectors")?;
        Ok(512 * sectors.parse::<u64>()?)
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        // Waiting closes the script's input. The script prints its own errors.
        let _ = self.script.wait();
    }
}
