//! Writes log lines to stderr. One thread does it, so that a full disk or a hanging reader delays no other thread.
//!
//! ```text
//!  tracing, panics, start errors ─► queue (bounded, the oldest lines are dropped) ─► the thread ─► stderr
//! ```

use common::USER_ACTION;
use rustix::event::{PollFd, PollFlags, poll};
use std::collections::VecDeque;
use std::fmt;
use std::io::{self, ErrorKind, Write};
use std::os::fd::AsFd;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;
use tracing::{Level, Metadata};
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::fmt::{FormatFields, MakeWriter, format};

/// Bytes of the lines that wait for stderr.
const QUEUE_BYTES: usize = 1 << 20;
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
    LOG.push(line, false);
}

/// The newest lines, also those that stderr has not accepted.
pub fn recent() -> String {
    LOG.recent(|_| true)
}

/// Like [`recent`], without the events that are named [`USER_ACTION`].
pub fn recent_without_user_actions() -> String {
    LOG.recent(|line| !line.is_user_action)
}

/// Waits until stderr has accepted or refused all lines, for at most `LAST_LINES_TIMEOUT`. Must be called before the
/// process ends.
pub fn finish() {
    LOG.finish(LAST_LINES_TIMEOUT);
}

/// The writer for `tracing`, which writes each event in one call.
#[derive(Default)]
pub struct Events {
    is_user_action: bool,
}

impl MakeWriter<'_> for Events {
    type Writer = Events;

    fn make_writer(&self) -> Events {
        Events::default()
    }

    fn make_writer_for(&self, event: &Metadata<'_>) -> Events {
        Events { is_user_action: event.name() == USER_ACTION }
    }
}

impl Write for Events {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        LOG.push(event, self.is_user_action);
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
    lines: VecDeque<Arc<[u8]>>,
    /// Total length of `lines`.
    bytes: usize,
    recent: VecDeque<RecentLine>,
    /// Total length of `recent`.
    recent_bytes: usize,
    /// Lines dropped since the last write. They preceded `lines`.
    dropped: u64,
    is_writing: bool,
    /// The process is ending: a line that stderr refuses is not tried again.
    is_ending: bool,
}

struct RecentLine {
    text: Arc<[u8]>,
    is_user_action: bool,
}

impl Log {
    const fn new() -> Log {
        let queue = Queue {
            lines: VecDeque::new(),
            bytes: 0,
            recent: VecDeque::new(),
            recent_bytes: 0,
            dropped: 0,
            is_writing: false,
            is_ending: false,
        };
        Log { queue: Mutex::new(queue), changed: Condvar::new() }
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn recent(&self, is_wanted: fn(&&RecentLine) -> bool) -> String {
        self.queue().recent.iter().filter(is_wanted).map(|line| String::from_utf8_lossy(&line.text)).collect()
    }

    fn push(&self, line: &[u8], is_user_action: bool) {
        let line = line.into();
        self.queue().push(line, is_user_action);
        self.changed.notify_all();
    }

    fn finish(&self, limit: Duration) {
        let mut queue = self.queue();
        queue.is_ending = true;
        self.changed.notify_all();
        let unwritten = |queue: &mut Queue| queue.is_writing || !queue.lines.is_empty();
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
        let waited = self.changed.wait_while(queue, |queue| queue.lines.is_empty());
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
            queue.lines.clear();
            queue.bytes = 0;
            return false;
        }
        drop(self.changed.wait_timeout_while(queue, RETRY_INTERVAL, |queue| !queue.is_ending));
        true
    }
}

impl Queue {
    /// Drops the oldest lines if the queue is full. The newest ones show the present state, or the reason for the end.
    fn push(&mut self, line: Arc<[u8]>, is_user_action: bool) {
        self.recent_bytes += line.len();
        self.recent.push_back(RecentLine { text: line.clone(), is_user_action });
        while self.recent_bytes > RECENT_BYTES {
            self.recent_bytes -= self.recent.pop_front().map_or(0, |line| line.text.len());
        }
        self.bytes += line.len();
        self.lines.push_back(line);
        while self.bytes > QUEUE_BYTES && self.lines.len() > 1 {
            self.bytes -= self.lines.pop_front().map_or(0, |line| line.len());
            self.dropped += 1;
        }
    }

    /// The next line to write, or the number of lines that were dropped before it.
    fn pop(&mut self) -> Arc<[u8]> {
        self.is_writing = true;
        match std::mem::take(&mut self.dropped) {
            0 => {
                let line = self.lines.pop_front().unwrap_or_default();
                self.bytes -= line.len();
                line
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
        log.push(b"first\n", false);
        allow.send(Ok(1)).unwrap();
        assert_eq!(lines.recv().unwrap(), b"f", "the thread is writing the line");
        let long = vec![b'x'; QUEUE_BYTES / 4];
        (0..10).for_each(|_| log.push(&long, false));
        log.push(b"last\n", false);
        (0..6).for_each(|_| allow.send(ALL).unwrap());
        assert_eq!(lines.recv().unwrap(), b"irst\n");
        let count = String::from_utf8(lines.recv().unwrap()).unwrap();
        assert!(count.contains("  WARN ") && count.contains(" 7 log lines were dropped"), "{count}");
        assert!((0..3).all(|_| lines.recv().unwrap() == long));
        assert_eq!(lines.recv().unwrap(), b"last\n");
    }

    #[test]
    fn a_line_is_continued_after_an_error() {
        let (log, allow, lines) = log();
        log.push(b"one line\n", false);
        for allowed in [Ok(4), Err(ErrorKind::StorageFull), ALL] {
            allow.send(allowed).unwrap();
        }
        assert_eq!([lines.recv().unwrap(), lines.recv().unwrap()].concat(), b"one line\n");
    }

    #[test]
    fn finish_waits_for_the_last_line_unless_stderr_fails_or_hangs() {
        const NO_TIMEOUT: Duration = Duration::from_secs(3600);
        let (working, allow, lines) = log();
        working.push(b"the reason\n", false);
        allow.send(ALL).unwrap();
        working.finish(NO_TIMEOUT);
        assert_eq!(lines.try_recv().unwrap(), b"the reason\n");

        let (failing, allow, _lines) = log();
        drop(allow);
        (0..100).for_each(|_| failing.push(b"the reason\n", false));
        failing.finish(NO_TIMEOUT);

        let (hanging, _allow, _lines) = log();
        hanging.push(b"the reason\n", false);
        hanging.finish(Duration::from_millis(1));
    }
}
