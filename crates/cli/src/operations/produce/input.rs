//! Reads the input in a separate thread, so that waiting for a line does not block signals.

use super::exported;
use crate::operations::schemas::encoder::{PartEncoder, encode_record};
use crate::terminal::error::CommandError;
use crate::terminal::output::warn;
use crate::terminal::record_lines::{InputRecord, LineFormat, line_end, skip_mark, with_line};
use clap::ValueEnum;
use std::cell::Cell;
use std::io::{self, BufRead, BufReader, Read};
use tokio::sync::mpsc;

/// Records are passed on at this size, or when no more input is ready.
const CHUNK_BYTES: usize = 256 << 10;
/// Encoders call themselves for each level of a value, and for each link of its schema.
const ENCODER_STACK_BYTES: usize = 64 << 20;
/// The limit for lines that shrink when they are decoded or compressed.
pub const MAX_LINE_BYTES: usize = 256 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum InputFormat {
    /// Each line is a value, or a key and a value
    Lines,
    /// Each line is a record in the format of drave consume --output json
    Json,
}

/// Records with their line numbers.
pub(crate) type NumberedRecords = Vec<(u64, InputRecord)>;

pub(crate) struct InputReader {
    pub lines: LineFormat,
    /// `None` if the first line decides.
    pub format: Option<InputFormat>,
    pub max_line_bytes: usize,
    pub encoders: Vec<PartEncoder>,
}

impl InputReader {
    /// An error is the last item, and follows the records of all lines before it.
    #[expect(clippy::disallowed_methods, reason = "standard input is not simulated")]
    pub fn start(
        self,
        input: Box<dyn Read + Send>,
    ) -> io::Result<mpsc::Receiver<Result<NumberedRecords, CommandError>>> {
        let (sender, receiver) = mpsc::channel(1);
        let stack = if self.encoders.is_empty() { 2 << 20 } else { ENCODER_STACK_BYTES };
        std::thread::Builder::new().stack_size(stack).spawn(move || {
            if let Err(error) = self.read_all(input, &|chunk| sender.blocking_send(Ok(chunk)).is_ok()) {
                let _ = sender.blocking_send(Err(error));
            }
        })?;
        Ok(receiver)
    }

    /// Reads up to the first record that `is_wanted`, or to the first invalid line.
    pub fn finds(self, input: Box<dyn Read + Send>, is_wanted: impl Fn(&InputRecord) -> bool) -> bool {
        let is_found = Cell::new(false);
        let _ = self.read_all(input, &|chunk| {
            is_found.set(chunk.iter().any(|(_, record)| is_wanted(record)));
            !is_found.get()
        });
        is_found.get()
    }

    fn read_all(
        mut self,
        input: Box<dyn Read + Send>,
        send: &dyn Fn(NumberedRecords) -> bool,
    ) -> Result<(), CommandError> {
        let mut input = BufReader::with_capacity(CHUNK_BYTES, input);
        skip_mark(&mut input)?;
        self.lines.line_end = line_end(&mut input)?;
        let start = input.fill_buf()?;
        if !start.starts_with(exported::PREFIX) {
            self.format.get_or_insert_with(|| plain_lines(start));
        }
        let (mut chunk, mut bytes, mut number) = (vec![], 0, 0);
        let outcome = loop {
            match self.read(&mut input, &mut number) {
                Ok(Some(mut record)) => {
                    let blanks = self.blank_length(&record);
                    match encode_record(&self.encoders, &mut record) {
                        // A blank line is no JSON value, but spaces can be a string without its quotes.
                        outcome if blanks.is_some_and(|length| length == 0 || outcome.is_err()) => {}
                        Err(error) => break Err(error),
                        Ok(()) => {
                            bytes += record.max_encoded_size();
                            chunk.push((number, record));
                        }
                    }
                }
                end => break end.map(drop),
            }
            if bytes >= CHUNK_BYTES || !self.lines.has_next(input.buffer()) {
                bytes = 0;
                let next = Vec::with_capacity(chunk.len());
                if !send(std::mem::replace(&mut chunk, next)) {
                    return Ok(());
                }
            }
        };
        send(chunk);
        outcome.map_err(|error| CommandError::Refused(format!("line {number}: {error}")))
    }

    /// The length of a line that is to be encoded, if it contains only white space.
    fn blank_length(&self, record: &InputRecord) -> Option<usize> {
        let is_encoded_line = !self.encoders.is_empty() && self.format == Some(InputFormat::Lines);
        let value = record.value.as_ref().filter(|_| is_encoded_line && record.key.is_none())?;
        value.trim_ascii().is_empty().then_some(value.len())
    }

    fn read(
        &mut self,
        input: &mut impl BufRead,
        number: &mut u64,
    ) -> Result<Option<InputRecord>, CommandError> {
        *number += 1;
        if self.format == Some(InputFormat::Lines) {
            return self.lines.read(input, self.max_line_bytes);
        }
        while let Some(parsed) =
            with_line(input, self.lines.line_end, MAX_LINE_BYTES, |line| self.parse(line))?
        {
            if let Some(record) = parsed? {
                return Ok(Some(record));
            }
            *number += 1;
        }
        Ok(None)
    }

    /// `None` for a blank line of an export.
    fn parse(&mut self, line: &[u8]) -> Result<Option<InputRecord>, CommandError> {
        if *self.format.get_or_insert_with(|| detect(line)) == InputFormat::Lines {
            return self.lines.parse(line).map(Some);
        }
        if line.trim_ascii().is_empty() {
            return Ok(None);
        }
        let mut record = exported::parse(line).map_err(CommandError::Refused)?;
        record.headers.extend_from_slice(&self.lines.headers);
        Ok(Some(record))
    }
}

fn detect(first_line: &[u8]) -> InputFormat {
    if !exported::is_exported(first_line) {
        return plain_lines(first_line);
    }
    warn(
        "importing the output of drave consume --output json; --input lines would store each line as a value",
    );
    InputFormat::Json
}

/// The format of input that is no unchanged export. Scripts rely on it, so a resemblance is only a warning.
fn plain_lines(start: &[u8]) -> InputFormat {
    if exported::resembles_export(start) {
        warn(
            "warning: the input resembles an edited export, but each line becomes a value without a key; to import \
             records, pass --input json and one record per line (jq -c); --input lines omits this warning",
        );
    }
    InputFormat::Lines
}
