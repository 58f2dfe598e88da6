//! Command lines as a user types them, and what they cost.

use crate::system::ending_with_us;
use anyhow::{Context, Result, ensure};
use std::io::Seek;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use tempfile::TempDir;

const TIMEOUT: Duration = Duration::from_secs(300);

/// Runs lines of bash in a directory of its own. `$DRAVE` is the binary, and `$DRAVE_BOOTSTRAP` the cluster.
pub struct Shell {
    dir: TempDir,
    drave: PathBuf,
    pub bootstrap: String,
}

#[derive(Clone, Debug)]
pub struct LineCost {
    pub elapsed: Duration,
    /// Of all processes of the line.
    pub cpu: Duration,
    /// The highest resident memory of the shell, or of the program by which `exec` has replaced it.
    pub peak_mib: f64,
    /// Standard output and standard error.
    pub output: String,
}

impl Shell {
    pub fn new(scratch: &Path, drave: &Path, bootstrap: &str) -> Result<Shell> {
        Ok(Shell {
            dir: tempfile::tempdir_in(scratch)?,
            drave: drave.canonicalize()?,
            bootstrap: bootstrap.into(),
        })
    }

    pub fn write(&self, file: &str, text: &str) -> Result<()> {
        Ok(std::fs::write(self.dir.path().join(file), text)?)
    }

    /// The line must succeed.
    pub fn run(&self, line: &str) -> Result<LineCost> {
        let (mut output, mut command) = (tempfile::tempfile()?, Command::new("bash"));
        command.args(["-eo", "pipefail", "-c", line]).current_dir(self.dir.path());
        command.env("DRAVE", &self.drave).env("DRAVE_BOOTSTRAP", &self.bootstrap);
        command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output.try_clone()?);
        let (cpu, begun, mut peak_mib) = (children_cpu(), Instant::now(), 0.0);
        let mut child = ending_with_us(&mut command).spawn().context("bash cannot be run")?;
        let status = loop {
            if let Some(status) = child.try_wait()? {
                break status;
            }
            if begun.elapsed() > TIMEOUT {
                child.kill()?;
            }
            peak_mib = peak(child.id()).unwrap_or(peak_mib);
            std::thread::sleep(Duration::from_millis(1));
        };
        let (elapsed, cpu) = (begun.elapsed(), children_cpu() - cpu);
        output.rewind()?;
        let output = std::io::read_to_string(output)?;
        ensure!(status.success(), "`{line}` ended with {status}: {output}");
        Ok(LineCost { elapsed, cpu, peak_mib, output })
    }
}

/// The CPU time of all processes that this one has waited for.
fn children_cpu() -> Duration {
    // SAFETY: the call writes one value of the right type to a variable of this function.
    let usage = unsafe {
        let mut usage = std::mem::zeroed();
        libc::getrusage(libc::RUSAGE_CHILDREN, &mut usage);
        usage
    };
    let time = |time: libc::timeval| Duration::new(time.tv_sec as u64, time.tv_usec as u32 * 1000);
    time(usage.ru_utime) + time(usage.ru_stime)
}

fn peak(pid: u32) -> Option<f64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
    Some(line.split_whitespace().next()?.parse::<f64>().ok()? / 1024.0)
}
