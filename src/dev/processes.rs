//! Other processes, as `/proc` describes them.

use rustix::process::{Pid, Signal, getpid, getppid, kill_process};
use std::fs;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Between SIGTERM and SIGKILL.
const GRACE: Duration = Duration::from_secs(5);
const EXIT_INTERVAL: Duration = Duration::from_millis(10);

#[derive(Clone, Copy)]
struct ProcessStat {
    id: i64,
    parent: i64,
    group: i64,
    session: i64,
    /// The foreground process group of its terminal.
    foreground: i64,
    /// Distinguishes processes that have had the same id.
    start_time: i64,
}

impl ProcessStat {
    /// `None` if the process has exited, or is hidden from this user.
    fn of(id: i64) -> Option<ProcessStat> {
        let stat = fs::read(format!("/proc/{id}/stat")).ok()?;
        let stat = String::from_utf8_lossy(&stat);
        // The fields after the program's name, which may contain anything. See proc_pid_stat(5).
        let fields: Vec<&str> = stat.rsplit(')').next()?.split_whitespace().collect();
        let field = |index: usize| fields.get(index)?.parse::<i64>().ok();
        (fields.first() != Some(&"Z")).then_some(ProcessStat {
            id,
            parent: field(1)?,
            group: field(2)?,
            session: field(3)?,
            foreground: field(5)?,
            start_time: field(19)?,
        })
    }

    /// `None` if `/proc` is missing, or has the ids of another namespace.
    fn own() -> Option<ProcessStat> {
        let id: i64 = fs::read_link("/proc/self").ok()?.to_str()?.parse().ok()?;
        ProcessStat::of(id).filter(|_| id == i64::from(getpid().as_raw_pid()))
    }

    fn is_alive(&self) -> bool {
        ProcessStat::of(self.id).is_some_and(|now| now.start_time == self.start_time)
    }
}

/// Whether the keys of a terminal signal this process group.
pub fn is_in_foreground() -> bool {
    ProcessStat::own().is_some_and(|own| own.group == own.foreground)
}

/// Whether the parent exited before this process could note its id. A process is in the session of the process that
/// started it, unless it leads its own, so a parent in another session has adopted it.
pub fn is_adopted() -> bool {
    let parent = getppid().and_then(|id| ProcessStat::of(id.as_raw_pid().into()));
    ProcessStat::own()
        .zip(parent)
        .is_some_and(|(own, parent)| own.session != own.id && own.session != parent.session)
}

/// A command and its descendants. A process group would be simpler, but would take the terminal from the command.
#[derive(Default)]
pub struct ProcessTree(Vec<ProcessStat>);

impl ProcessTree {
    /// Must precede a signal to `root`: once that exits, its children have another parent.
    pub fn add(&mut self, root: u32) {
        let own = ProcessStat::own().map(|own| own.id);
        self.0.extend(ProcessStat::of(root.into()).filter(|root| Some(root.parent) == own));
        self.add_descendants();
    }

    fn add_descendants(&mut self) {
        self.0.retain(ProcessStat::is_alive);
        if self.0.is_empty() {
            return;
        }
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        let mut others: Vec<ProcessStat> =
            entries.filter_map(|it| ProcessStat::of(it.file_name().to_str()?.parse().ok()?)).collect();
        self.0.sort_by_key(|known| known.id);
        self.0.dedup_by_key(|known| known.id);
        others.retain(|other| self.0.iter().all(|known| known.id != other.id));
        let mut next = 0;
        while let Some(parent) = self.0.get(next).map(|known| known.id) {
            self.0.extend(others.extract_if(.., |other| other.parent == parent));
            next += 1;
        }
    }

    /// Sends SIGTERM, and later SIGKILL to the processes that remain.
    pub async fn end(&mut self) {
        self.signal(Signal::TERM);
        let exits = async {
            while self.0.iter().any(ProcessStat::is_alive) {
                sleep(EXIT_INTERVAL).await;
            }
        };
        let _ = timeout(GRACE, exits).await;
        self.signal(Signal::KILL);
    }

    fn signal(&mut self, signal: Signal) {
        self.add_descendants();
        for id in self.0.iter().filter_map(|process| Pid::from_raw(process.id.try_into().ok()?)) {
            let _ = kill_process(id, signal);
        }
    }
}
