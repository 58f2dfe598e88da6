//! Prints records from a separate thread, so that a full pipe does not block signals.

use super::RecordSink;
use crate::terminal::error::CommandError;
use crate::terminal::record_format::RecordFormat;
use crate::terminal::record_lines::PartTypes;
use client::ConsumedRecord;
use std::collections::VecDeque;
use std::io::{self, ErrorKind, IsTerminal, Write, stdout};
use std::sync::mpsc;
use tokio::sync::oneshot;

/// The buffer returns, to be filled again.
type Printed = io::Result<Vec<u8>>;

pub struct Printer {
    format: RecordFormat,
    /// Continues after a record that does not have the expected type.
    skips_unreadable: bool,
    is_terminal: bool,
    /// The types of the next records, if they are decoded.
    types: VecDeque<PartTypes>,
    buffer: Vec<u8>,
    writer: mpsc::Sender<(Vec<u8>, oneshot::Sender<Printed>)>,
}

impl Printer {
    #[expect(clippy::disallowed_methods, reason = "standard output is not simulated")]
    pub fn start(format: RecordFormat, skips_unreadable: bool) -> io::Result<Printer> {
        let (writer, queue) = mpsc::channel::<(Vec<u8>, oneshot::Sender<_>)>();
        std::thread::Builder::new().spawn(move || {
            for (bytes, reply) in queue {
                let written = stdout().write_all(&bytes).and_then(|()| stdout().flush());
                let _ = reply.send(written.map(|()| bytes));
            }
        })?;
        Ok(Printer {
            format,
            skips_unreadable,
            is_terminal: stdout().is_terminal(),
            types: VecDeque::new(),
            buffer: vec![],
            writer,
        })
    }

    /// Buffers a record. Returns false if it is skipped.
    pub fn push(&mut self, record: &ConsumedRecord) -> io::Result<bool> {
        let (len, types) = (self.buffer.len(), self.types.pop_front().unwrap_or_default());
        let Err(error) = self.format.write(record, &types, self.is_terminal, &mut self.buffer) else {
            return Ok(true);
        };
        self.buffer.truncate(len);
        let why = format!("record {}:{}:{}: {error}", record.topic, record.partition, record.offset);
        if !self.skips_unreadable {
            return Err(io::Error::new(error.kind(), why));
        }
        crate::terminal::output::warn(&format!("skipped {why}"));
        Ok(false)
    }

    pub async fn print(&mut self) -> io::Result<()> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let (reply, written) = oneshot::channel();
        self.writer.send((std::mem::take(&mut self.buffer), reply)).map_err(|_| ErrorKind::BrokenPipe)?;
        self.buffer = written.await.map_err(|_| ErrorKind::BrokenPipe)??;
        self.buffer.clear();
        Ok(())
    }
}

impl RecordSink for Printer {
    const TAKES_DECODED: bool = true;

    fn expect_types(&mut self, types: PartTypes) {
        self.types.push_back(types);
    }

    async fn write(&mut self, records: &[&ConsumedRecord]) -> Result<(), CommandError> {
        let formatted = records.iter().try_for_each(|record| self.push(record).map(drop));
        self.print().await?;
        Ok(formatted?)
    }
}
