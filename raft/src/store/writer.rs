//! Writes the log: in the order of the jobs, with one sync for all that are pending.

use std::io;
use std::sync::mpsc;

use parking_lot::Mutex;
use tokio::spawn;
use tokio::sync::mpsc as tasks;

use super::record::WalRecord;
use super::wal::Wal;
use crate::settings::{DiskExecutor, DiskPace};
use crate::types::LogId;

/// Called once the records are durable, or with an error if they may not be.
pub(crate) type Done = Box<dyn FnOnce(io::Result<()>) + Send>;

/// Work on the files. Its error fails the log.
pub(crate) type Work = Box<dyn FnOnce(&mut Wal) -> io::Result<()> + Send>;

pub(crate) enum WalJob {
    Write(Vec<WalRecord>, Done),
    /// Needs no sync of its own. Written with the next records, or on close.
    Committed(LogId),
    /// Runs once all earlier records are durable. Dropped if the log has failed or is closed.
    Run(Work),
    /// Writes what is pending. No job may follow.
    Close(Done),
}

/// Accepts jobs without blocking the caller, except for [`DiskExecutor::Inline`], which does the work at once.
#[derive(Debug)]
pub(crate) enum WalWriter {
    Thread(mpsc::Sender<WalJob>),
    Inline(Box<Mutex<OpenWal>>),
    Task(tasks::UnboundedSender<WalJob>),
}

impl WalJob {
    fn reject(self) {
        match self {
            WalJob::Write(_, done) | WalJob::Close(done) => {
                done(Err(io::Error::other("the log writer has stopped")));
            }
            WalJob::Committed(_) | WalJob::Run(_) => {}
        }
    }
}

/// Jobs in one frame.
const MAX_BATCH: usize = 4096;

impl WalWriter {
    #[expect(clippy::disallowed_methods, reason = "simulations use another executor")]
    pub fn start(wal: Wal, executor: &DiskExecutor) -> io::Result<WalWriter> {
        let open = OpenWal { wal, committed: None, failed: None, is_closed: false };
        match executor {
            DiskExecutor::Inline => Ok(WalWriter::Inline(Box::new(Mutex::new(open)))),
            DiskExecutor::Threads => {
                let (jobs, queue) = mpsc::channel();
                std::thread::Builder::new().name("raft-log".into()).spawn(move || open.run(&queue))?;
                Ok(WalWriter::Thread(jobs))
            }
            DiskExecutor::Paced(pace) => {
                let (jobs, queue) = tasks::unbounded_channel();
                spawn(open.run_paced(queue, pace.clone()));
                Ok(WalWriter::Task(jobs))
            }
        }
    }

    pub fn submit(&self, job: WalJob) {
        match self {
            WalWriter::Inline(open) => open.lock().write(vec![job]),
            // The thread ends before its senders only after a panic. The task ends with its runtime.
            WalWriter::Thread(jobs) => _ = jobs.send(job).map_err(|mpsc::SendError(job)| job.reject()),
            WalWriter::Task(jobs) => _ = jobs.send(job).map_err(|tasks::error::SendError(job)| job.reject()),
        }
    }
}

/// The log and the pending commit point.
#[derive(Debug)]
pub(crate) struct OpenWal {
    wal: Wal,
    committed: Option<LogId>,
    /// The first error. Records since the last success may be lost, so nothing is written after it.
    failed: Option<(io::ErrorKind, String)>,
    is_closed: bool,
}

impl OpenWal {
    fn run(mut self, queue: &mpsc::Receiver<WalJob>) {
        while let Ok(job) = queue.recv() {
            let mut batch = vec![job];
            batch.extend(queue.try_iter().take(MAX_BATCH - 1));
            self.write(batch);
        }
    }

    async fn run_paced(mut self, mut queue: tasks::UnboundedReceiver<WalJob>, pace: DiskPace) {
        let mut batch = Vec::new();
        while queue.recv_many(&mut batch, MAX_BATCH).await > 0 {
            pace.delay().await;
            self.write(std::mem::take(&mut batch));
        }
    }

    /// Writes a batch as one frame, then calls all callbacks in order.
    fn write(&mut self, batch: Vec<WalJob>) {
        let mut records = Vec::new();
        let mut waiting = Vec::new();
        for job in batch {
            match job {
                WalJob::Committed(upto) => self.committed = Some(upto),
                WalJob::Write(more, done) => {
                    records.extend(more);
                    waiting.push(done);
                }
                WalJob::Run(_) if self.is_closed => {}
                WalJob::Run(work) => {
                    self.flush(std::mem::take(&mut records), std::mem::take(&mut waiting));
                    self.attempt(work);
                }
                WalJob::Close(done) => {
                    self.is_closed = true;
                    waiting.push(done);
                }
            }
        }
        self.flush(records, waiting);
    }

    fn flush(&mut self, mut records: Vec<WalRecord>, waiting: Vec<Done>) {
        if waiting.is_empty() {
            return;
        }
        records.extend(self.committed.take().map(WalRecord::Committed));
        if !records.is_empty() {
            self.attempt(|wal| wal.write(&records));
        }
        if self.is_closed {
            self.attempt(|wal| wal.mark.sync());
        }
        waiting.into_iter().for_each(|done| done(self.outcome()));
    }

    fn attempt(&mut self, work: impl FnOnce(&mut Wal) -> io::Result<()>) {
        if self.failed.is_some() {
            return;
        }
        if let Err(e) = work(&mut self.wal) {
            tracing::error!(error = %e, "failed to write the metadata log");
            self.failed = Some((e.kind(), e.to_string()));
        }
    }

    fn outcome(&self) -> io::Result<()> {
        self.failed.clone().map_or(Ok(()), |(kind, why)| Err(io::Error::new(kind, why)))
    }
}
