//! The interface to systemd: the state of the service (sd_notify), and the levels of log lines for its journal.

use rustix::fs::fstat;
use sd_notify::NotifyState;
use std::fmt;
use std::os::unix::ffi::OsStrExt;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::layer::Context;
use tracing_subscriber::registry::LookupSpan;

static IS_READY: AtomicBool = AtomicBool::new(false);

/// Without systemd, these calls have no effect. A node also serves if systemd does not listen.
pub fn ready(status: &str) {
    IS_READY.store(true, Ordering::Relaxed);
    let _ = sd_notify::notify(&[NotifyState::Ready, NotifyState::Status(status)]);
}

pub fn stopping() {
    let _ = sd_notify::notify(&[NotifyState::Stopping, NotifyState::Status("stopping")]);
}

/// Shows the newest log line as the status of the service until the node is ready: it can wait for other nodes.
pub struct StartStatus;

impl<S: Subscriber> Layer<S> for StartStatus {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        // Every local account can read the status.
        if !IS_READY.load(Ordering::Relaxed) && event.metadata().name() != common::SECRET_EVENT {
            let mut message = Message::default();
            event.record(&mut message);
            let _ = sd_notify::notify(&[NotifyState::Status(&message.0)]);
        }
    }
}

#[derive(Default)]
struct Message(String);

impl Visit for Message {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        if field.name() == "message" {
            self.0 = format!("{value:?}").replace('\n', " ");
        }
    }
}

/// The level for a line on stderr, such as `<4>`. Empty if the journal does not read stderr.
fn journal_level(level: Level) -> &'static str {
    static READS_STDERR: OnceLock<bool> = OnceLock::new();
    if !*READS_STDERR.get_or_init(journal_reads_stderr) {
        return "";
    }
    match level {
        Level::ERROR => "<3>",
        Level::WARN => "<4>",
        Level::INFO => "<6>",
        _ => "<7>",
    }
}

/// Puts the level before each line, because the journal reads them one by one.
pub fn with_level(level: Level, text: &str) -> String {
    let level = journal_level(level);
    text.split_inclusive('\n').flat_map(|line| [level, line]).collect()
}

/// `JOURNAL_STREAM` has device and inode of the stream. A process with another stderr may have inherited it.
fn journal_reads_stderr() -> bool {
    let Some(stream) = std::env::var_os("JOURNAL_STREAM") else { return false };
    let own = fstat(std::io::stderr()).map(|stat| format!("{}:{}", stat.st_dev, stat.st_ino));
    own.is_ok_and(|own| own.as_bytes() == stream.as_bytes())
}

/// Puts the level for the journal before each event.
pub struct WithJournalLevel<F>(pub F);

impl<S, N, F> FormatEvent<S, N> for WithJournalLevel<F>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
    F: FormatEvent<S, N>,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let level = *event.metadata().level();
        if journal_level(level).is_empty() {
            return self.0.format_event(context, writer, event);
        }
        let mut text = String::new();
        self.0.format_event(context, Writer::new(&mut text), event)?;
        writer.write_str(&with_level(level, &text))
    }
}
