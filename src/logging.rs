//! Writes log lines to stderr. One thread does it, so that a full disk or a hanging reader delays no other thread.
//!
//! ```text
//!  tracing, panics, start errors ─► queue (bounded, the oldest lines are dropped) ─► the thread ─► stderr
//! ```

use common::audit::{AUDIT_TARGET, CHANGE_FIELD, LOST_AUDIT_LINES};
use common::{SECRET_EVENT, USER_ACTION};
use rustix::event::{PollFd, PollFlags, poll};
use std::collections::VecDeque;
use std::fmt;
use std::io::{self, ErrorKind, Write};
use std::os::fd::AsFd;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;
use tracing::{Level, Metadata};
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::fmt::{FormatFields, MakeWriter, format};

/// Bytes of the lines that wait for stderr.
const QUEUE_BYTES: usize = 1 << 20;
/// The same for the audit log's changes, which no other line displaces.
const CHANGE_BYTES: usize = 16 << 20;
/// Bytes of the newest lines that stay in memory, for bug reports.
const RECENT_BYTES: usize = 256 << 10;
/// Between two attempts while stderr fails. A full disk may get space, a named pipe another reader.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Timeout for the last lines of the process.
const LAST_LINES_TIMEOUT: Duration = Duration::from_secs(1);

static LOG: Log = Log::new();

/// Starts the writer thread.
#[expect(clippy::disallowed_methods, reason = "the log starts before any runtime")]
pub fn start() -> io::Result<()> {
    thread::Builder::new().name("drave-log".into()).spawn(|| LOG.write_to(&mut Stderr)).map(drop)
}

/// Queues one event, or one message with its line feed. Does not wait for stderr.
pub fn write(line: &[u8]) {
    LOG.push(line, LineKind::Plain);
}

/// The newest lines, also those that stderr has not accepted, without the events that are named [`SECRET_EVENT`].
pub fn recent() -> String {
    LOG.recent(|_| true)
}

/// Like [`recent`], without the events that are named [`USER_ACTION`].
pub fn recent_without_user_actions() -> String {
    LOG.recent(|line| line.kind == LineKind::Plain)
}

/// Waits until stderr has accepted or refused all lines, for at most `LAST_LINES_TIMEOUT`. Must be called before the
/// process ends.
pub fn finish() {
    LOG.finish(LAST_LINES_TIMEOUT);
}

/// The writer for `tracing`, which writes each event in one call.
#[derive(Default)]
pub struct Events(LineKind);

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum LineKind {
    #[default]
    Plain,
    UserAction,
    /// It is never among the recent lines, which other machines can read.
    Secret,
    /// An event of the audit log, other than a change.
    Audit,
    Change,
}

impl MakeWriter<'_> for Events {
    type Writer = Events;

    fn make_writer(&self) -> Events {
        Events::default()
    }

    fn make_writer_for(&self, event: &Metadata<'_>) -> Events {
        Events(match event.target() {
            AUDIT_TARGET if event.fields().field(CHANGE_FIELD).is_some() => LineKind::Change,
            AUDIT_TARGET => LineKind::Audit,
            _ if event.name() == USER_ACTION => LineKind::UserAction,
            _ if event.name() == SECRET_EVENT => LineKind::Secret,
            _ => LineKind::Plain,
        })
    }
}

impl Write for Events {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        LOG.push(event, self.0);
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Escapes the control characters in an event's message and fields, so that names which clients choose add no lines.
pub struct EscapedFields;

impl<'writer> FormatFields<'writer> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, writer: format::Writer<'writer>, fields: R) -> fmt::Result {
        format::DefaultFields::new().format_fields(format::Writer::new(&mut Escaping(writer)), fields)
    }
}

struct Escaping<'writer>(format::Writer<'writer>);

impl fmt::Write for Escaping<'_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        text.chars().try_for_each(|c| {
            // Some viewers also break lines at Unicode's line and paragraph separators.
            if c.is_control() || matches!(c, '\u{2028}' | '\u{2029}') {
                write!(self.0, "{}", c.escape_default())
            } else {
                self.0.write_char(c)
            }
        })
    }
}

/// Writes to the file descriptor. `std::io::stderr()` has a lock, which a hanging write would keep.
struct Stderr;

impl Write for Stderr {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let stderr = io::stderr();
        let written = rustix::io::write(stderr.as_fd(), bytes);
        if written == Err(rustix::io::Errno::AGAIN) {
            // Another process has made the shared pipe or terminal non-blocking.
            poll(&mut [PollFd::new(&stderr, PollFlags::OUT)], None)?;
            return Err(ErrorKind::Interrupted.into());
        }
        Ok(written?)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct Log {
    queue: Mutex<Queue>,
    changed: Condvar,
}

struct Queue {
    /// The lines that wait, except changes.
    others: Lines,
    changes: Lines,
    /// The newest lines. User actions have their own room, so that they displace no line about a fault.
    recent: Lines,
    recent_actions: Lines,
    /// The number of all lines so far.
    count: u64,
    /// Lines dropped since the last write.
    dropped: u64,
    is_writing: bool,
    /// The process is ending: a line that stderr refuses is not tried again.
    is_ending: bool,
}

#[derive(Clone)]
struct Line {
    text: Arc<[u8]>,
    kind: LineKind,
    number: u64,
}

struct Lines {
    lines: VecDeque<Line>,
    /// Total length of `lines`.
    bytes: usize,
}

impl Lines {
    const fn new() -> Lines {
        Lines { lines: VecDeque::new(), bytes: 0 }
    }

    fn push(&mut self, line: Line) {
        self.bytes += line.text.len();
        self.lines.push_back(line);
    }

    fn pop(&mut self) -> Option<Line> {
        self.lines.pop_front().inspect(|line| self.bytes -= line.text.len())
    }

    /// Removes the oldest line if there are too many bytes. The newest line stays.
    fn pop_beyond(&mut self, max_bytes: usize) -> Option<Line> {
        (self.bytes > max_bytes && self.lines.len() > 1).then(|| self.pop())?
    }
}

impl Log {
    const fn new() -> Log {
        let queue = Queue {
            others: Lines::new(),
            changes: Lines::new(),
            recent: Lines::new(),
            recent_actions: Lines::new(),
            count: 0,
            dropped: 0,
            is_writing: false,
            is_ending: false,
        };
        Log { queue: Mutex::new(queue), changed: Condvar::new() }
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn recent(&self, is_wanted: fn(&&Line) -> bool) -> String {
        let queue = self.queue();
        let mut lines =
            Vec::from_iter(queue.recent.lines.iter().chain(&queue.recent_actions.lines).filter(is_wanted));
        lines.sort_by_key(|line| line.number);
        lines.iter().map(|line| String::from_utf8_lossy(&line.text)).collect()
    }

    fn push(&self, line: &[u8], kind: LineKind) {
        let line = line.into();
        self.queue().push(line, kind);
        self.changed.notify_all();
    }

    fn finish(&self, limit: Duration) {
        let mut queue = self.queue();
        queue.is_ending = true;
        self.changed.notify_all();
        let unwritten = |queue: &mut Queue| queue.is_writing || !queue.is_empty();
        drop(self.changed.wait_timeout_while(queue, limit, unwritten));
    }

    fn write_to(&self, stderr: &mut impl Write) {
        loop {
            let line = self.next();
            self.write_line(&line, stderr);
        }
    }

    fn next(&self) -> Arc<[u8]> {
        let mut queue = self.queue();
        queue.is_writing = false;
        if queue.is_ending {
            self.changed.notify_all();
        }
        let waited = self.changed.wait_while(queue, |queue| queue.is_empty());
        waited.unwrap_or_else(PoisonError::into_inner).pop()
    }

    /// Continues after a partial write, so that a full disk leaves no torn lines.
    fn write_line(&self, mut line: &[u8], stderr: &mut impl Write) {
        while !line.is_empty() {
            match stderr.write(line) {
                Ok(written) if written > 0 => line = &line[written..],
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                _ if self.may_retry() => {}
                _ => return,
            }
        }
    }

    /// Waits for the next attempt. At the end of the process there is one more attempt, and none afterwards.
    fn may_retry(&self) -> bool {
        let mut queue = self.queue();
        if queue.is_ending {
            (queue.others, queue.changes) = (Lines::new(), Lines::new());
            return false;
        }
        drop(self.changed.wait_timeout_while(queue, RETRY_INTERVAL, |queue| !queue.is_ending));
        true
    }
}

impl Queue {
    fn is_empty(&self) -> bool {
        self.others.lines.is_empty() && self.changes.lines.is_empty()
    }

    /// Drops the oldest lines if the queue is full. The newest ones show the present state, or the reason for the end.
    fn push(&mut self, text: Arc<[u8]>, kind: LineKind) {
        self.count += 1;
        let line = Line { text, kind, number: self.count };
        let recent = if kind == LineKind::Plain { &mut self.recent } else { &mut self.recent_actions };
        if kind != LineKind::Secret {
            recent.push(line.clone());
        }
        while recent.bytes > RECENT_BYTES {
            recent.pop();
        }
        let (lines, max_bytes) = if kind == LineKind::Change {
            (&mut self.changes, CHANGE_BYTES)
        } else {
            (&mut self.others, QUEUE_BYTES)
        };
        lines.push(line);
        while let Some(dropped) = lines.pop_beyond(max_bytes) {
            self.dropped += 1;
            let is_audit = matches!(dropped.kind, LineKind::Audit | LineKind::Change);
            LOST_AUDIT_LINES.fetch_add(is_audit.into(), Ordering::Relaxed);
        }
    }

    /// The next line to write, or the number of lines that were dropped since the last one.
    fn pop(&mut self) -> Arc<[u8]> {
        self.is_writing = true;
        match std::mem::take(&mut self.dropped) {
            0 => {
                let first = |lines: &&mut Lines| lines.lines.front().map_or(u64::MAX, |line| line.number);
                let oldest = [&mut self.others, &mut self.changes].into_iter().min_by_key(first);
                oldest.and_then(Lines::pop).map(|line| line.text).unwrap_or_default()
            }
            dropped => dropped_line(dropped),
        }
    }
}

/// In the format of all log lines.
fn dropped_line(dropped: u64) -> Arc<[u8]> {
    let mut line = String::new();
    // If the clock cannot be formatted, the line has no time.
    let _ = SystemTime.format_time(&mut format::Writer::new(&mut line));
    line +=
        &format!("  WARN drave::log: {dropped} log lines were dropped here: stderr did not accept them\n");
    crate::systemd::with_level(Level::WARN, &line).into_bytes().into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::{Receiver, Sender, channel};

    /// Accepts as many bytes as the test allows, then waits for the next permission. The test can also inject an error.
    struct Reader {
        allowed: Receiver<Result<usize, ErrorKind>>,
        read: Sender<Vec<u8>>,
    }

    impl Write for Reader {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            // Without a test there are no more permissions.
            let allowed = self.allowed.recv().unwrap_or(Err(ErrorKind::BrokenPipe))?;
            let length = allowed.min(bytes.len());
            let _ = self.read.send(bytes[..length].to_vec());
            Ok(length)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    type Permissions = Sender<Result<usize, ErrorKind>>;

    fn log() -> (&'static Log, Permissions, Receiver<Vec<u8>>) {
        let log: &'static Log = Box::leak(Box::new(Log::new()));
        let (allow, allowed) = channel();
        let (read, lines) = channel();
        thread::spawn(move || log.write_to(&mut Reader { allowed, read }));
        (log, allow, lines)
    }

    const ALL: Result<usize, ErrorKind> = Ok(usize::MAX);

    #[test]
    fn a_full_queue_drops_the_oldest_lines_and_reports_their_number() {
        let (log, allow, lines) = log();
        log.push(b"first\n", LineKind::Plain);
        allow.send(Ok(1)).unwrap();
        assert_eq!(lines.recv().unwrap(), b"f", "the thread is writing the line");
        let long = vec![b'x'; QUEUE_BYTES / 4];
        (0..10).for_each(|_| log.push(&long, LineKind::Plain));
        log.push(b"last\n", LineKind::Plain);
        (0..6).for_each(|_| allow.send(ALL).unwrap());
        assert_eq!(lines.recv().unwrap(), b"irst\n");
        let count = String::from_utf8(lines.recv().unwrap()).unwrap();
        assert!(count.contains("  WARN ") && count.contains(" 7 log lines were dropped"), "{count}");
        assert!((0..3).all(|_| lines.recv().unwrap() == long));
        assert_eq!(lines.recv().unwrap(), b"last\n");
    }

    #[test]
    fn other_lines_displace_no_change() {
        let (log, allow, lines) = log();
        log.push(b"first\n", LineKind::Plain);
        allow.send(Ok(1)).unwrap();
        assert_eq!(lines.recv().unwrap(), b"f", "the thread is writing the line");
        log.push(b"a change\n", LineKind::Change);
        let login = vec![b'x'; QUEUE_BYTES];
        (0..20).for_each(|_| log.push(&login, LineKind::Audit));
        log.push(b"another change\n", LineKind::Change);
        (0..5).for_each(|_| allow.send(ALL).unwrap());
        let written = Vec::from_iter(lines.iter().take(5).skip(2));
        assert!(written == [&b"a change\n"[..], &login, b"another change\n"]);
        assert_eq!(LOST_AUDIT_LINES.load(Ordering::Relaxed), 19);
    }

    #[test]
    fn a_line_is_continued_after_an_error() {
        let (log, allow, lines) = log();
        log.push(b"one line\n", LineKind::Plain);
        for allowed in [Ok(4), Err(ErrorKind::StorageFull), ALL] {
            allow.send(allowed).unwrap();
        }
        assert_eq!([lines.recv().unwrap(), lines.recv().unwrap()].concat(), b"one line\n");
    }

    #[test]
    fn finish_waits_for_the_last_line_unless_stderr_fails_or_hangs() {
        const NO_TIMEOUT: Duration = Duration::from_secs(3600);
        let (working, allow, lines) = log();
        working.push(b"the reason\n", LineKind::Plain);
        allow.send(ALL).unwrap();
        working.finish(NO_TIMEOUT);
        assert_eq!(lines.try_recv().unwrap(), b"the reason\n");

        let (failing, allow, _lines) = log();
        drop(allow);
        (0..100).for_each(|_| failing.push(b"the reason\n", LineKind::Plain));
        failing.finish(NO_TIMEOUT);

        let (hanging, _allow, _lines) = log();
        hanging.push(b"the reason\n", LineKind::Plain);
        hanging.finish(Duration::from_millis(1));
    }
}
