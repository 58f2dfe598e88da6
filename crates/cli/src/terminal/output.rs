//! Results as tables for people, and as lines for programs.

use super::duration::duration_text;
use super::layout::{self, TableCell, UNLIMITED};
use chrono::{DateTime, SecondsFormat};
use clap::ValueEnum;
use serde_json::{Map, Value, json};
use std::io::{self, IsTerminal, Write};
use std::sync::atomic::{AtomicBool, Ordering};

/// The width of help that no terminal shows.
const HELP_WIDTH: usize = 80;

static STDOUT_CLOSED: AtomicBool = AtomicBool::new(false);

/// A standard stream that discards the output once its reader is gone. In `drave group seek … | head`, the command
/// therefore still makes its change, and the exit status is that of the change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StandardStream {
    Out,
    Error,
}

pub fn stdout() -> StandardStream {
    StandardStream::Out
}

/// Other modules use [`tell`], which escapes their text.
pub(super) fn stderr() -> StandardStream {
    StandardStream::Error
}

/// Prints a message that is no result.
pub fn tell(message: &str) -> io::Result<()> {
    tell_lines(&visible_message(message))
}

/// Like [`tell`], after an empty line.
pub(crate) fn tell_apart(message: &str) -> io::Result<()> {
    tell_lines(&format!("\n{}", visible(message)))
}

/// Keeps the line breaks of `text`, so the names in it must be escaped already.
pub(crate) fn tell_lines(text: &str) -> io::Result<()> {
    writeln!(stderr(), "{}", fitted_message(text))
}

/// Escapes the lines of a message, which can contain users' names for things, and wraps them if standard error is a
/// terminal.
pub fn fitted_message(message: &str) -> String {
    layout::message(&Vec::from_iter(message.split('\n').map(visible)).join("\n"), stderr().width())
}

/// The width of help pages. A pager usually shows them in the terminal of standard error.
pub(crate) fn help_width() -> usize {
    let variable = || std::env::var("COLUMNS").ok()?.parse().ok().filter(|columns| *columns > 0);
    stdout().columns().or_else(variable).or_else(|| stderr().columns()).unwrap_or(HELP_WIDTH)
}

/// Prints the help, the version or the usage error with which clap has answered a command line.
pub fn print_parser_answer(answer: &clap::Error) {
    let text = answer.render().ansi().to_string();
    // Nothing can be done if the output is closed.
    let _ = if answer.use_stderr() {
        anstream::stderr().write_all(layout::help(&text, stderr().width()).as_bytes())
    } else {
        anstream::stdout().write_all(layout::help(&text, help_width()).as_bytes())
    };
}

/// Prints a warning. The command continues even if it cannot be printed.
pub fn warn(message: &str) {
    let _ = tell(&format!("drave: {message}"));
}

/// Whether output has been discarded, so that a command that would print for ever can end.
pub(crate) fn is_stdout_closed() -> bool {
    STDOUT_CLOSED.load(Ordering::Relaxed)
}

impl StandardStream {
    pub fn is_terminal(self) -> bool {
        match self {
            StandardStream::Out => io::stdout().is_terminal(),
            StandardStream::Error => io::stderr().is_terminal(),
        }
    }

    /// The columns that a line may fill.
    pub fn width(self) -> usize {
        self.columns().unwrap_or(UNLIMITED)
    }

    fn columns(self) -> Option<usize> {
        layout::terminal_width(match self {
            StandardStream::Out => libc::STDOUT_FILENO,
            StandardStream::Error => libc::STDERR_FILENO,
        })
    }

    fn unless_closed(self, action: impl FnOnce(&mut dyn Write) -> io::Result<()>) -> io::Result<()> {
        let outcome = match self {
            StandardStream::Out => action(&mut io::stdout()),
            StandardStream::Error => action(&mut io::stderr()),
        };
        match outcome {
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {
                STDOUT_CLOSED.fetch_or(self == StandardStream::Out, Ordering::Relaxed);
                Ok(())
            }
            outcome => outcome,
        }
    }
}

impl Write for StandardStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.unless_closed(|stream| stream.write_all(bytes)).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.unless_closed(|stream| stream.flush())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum OutputFormat {
    /// Aligned columns with a header
    Table,
    /// Columns separated by tabs, without a header
    Tabs,
    /// One JSON object per line
    Json,
}

impl OutputFormat {
    /// By default, a terminal gets a table, and another reader gets tabs.
    pub fn or_default(format: Option<OutputFormat>) -> OutputFormat {
        format.unwrap_or(if stdout().is_terminal() { OutputFormat::Table } else { OutputFormat::Tabs })
    }
}

/// Rows with named columns. The unit of a column can stand at the end of its name, `_bytes` or `_ms`: people see
/// `1.5 GB` or `7d`, and programs the number.
#[derive(Clone, Debug)]
pub struct Table {
    /// Lines above the columns, which only people see.
    heading: Vec<String>,
    /// Values for the pages of the console, so that they need not read them from sentences.
    facts: Map<String, Value>,
    columns: &'static [&'static str],
    rows: Vec<Vec<Value>>,
    /// The number of columns at the end that are remarks.
    remarks: usize,
}

impl Table {
    pub fn new(columns: &'static [&'static str]) -> Table {
        Table { heading: vec![], facts: Map::new(), columns, rows: vec![], remarks: 0 }
    }

    /// The last column is a remark. People see it if any row has one. Tabs omit it, because scripts rely on their last
    /// field.
    pub(crate) fn with_remark(columns: &'static [&'static str]) -> Table {
        Table::with_remarks(columns, 1)
    }

    /// Like [`Table::with_remark`], for several columns.
    pub(crate) fn with_remarks(columns: &'static [&'static str], remarks: usize) -> Table {
        Table { remarks, ..Table::new(columns) }
    }

    /// The table without its last remark, if `format` omits it.
    fn without_remark(&self, format: OutputFormat) -> Option<Table> {
        let (_, columns) = self.columns.split_last().filter(|_| self.remarks > 0)?;
        let is_omitted = match format {
            OutputFormat::Table => self.rows.iter().all(|row| row[columns.len()].is_null()),
            OutputFormat::Tabs => true,
            OutputFormat::Json => false,
        };
        let rows = self.rows.iter().map(|row| row[..columns.len()].to_vec());
        is_omitted.then(|| Table {
            heading: self.heading.clone(),
            facts: self.facts.clone(),
            rows: rows.collect(),
            ..Table::with_remarks(columns, self.remarks - 1)
        })
    }

    /// Removes the remarks from a table whose heading sums them up.
    pub(crate) fn clear_remarks(&mut self) {
        let first = self.columns.len() - self.remarks;
        self.rows.iter_mut().for_each(|row| row[first..].fill(Value::Null));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    pub(crate) fn add_heading(&mut self, line: String) {
        self.heading.push(line);
    }

    pub(crate) fn add_fact(&mut self, name: &str, value: Value) {
        self.facts.insert(name.to_owned(), value);
    }

    pub fn push(&mut self, row: impl IntoIterator<Item = Value>) {
        let row = Vec::from_iter(row);
        debug_assert_eq!(row.len(), self.columns.len());
        self.rows.push(row);
    }

    pub fn print(&self, format: Option<OutputFormat>) -> io::Result<()> {
        let mut out = stdout();
        self.write(OutputFormat::or_default(format), out.width(), &mut out)?;
        out.flush()
    }

    /// The table for the console. Numbers are texts, because browsers would round them.
    pub(crate) fn into_json(self) -> Value {
        if let Some(table) = self.without_remark(OutputFormat::Table) {
            return table.into_json();
        }
        let rows: Vec<Vec<Value>> =
            self.rows.into_iter().map(|row| row.into_iter().map(exact).collect()).collect();
        json!({ "heading": self.heading, "facts": self.facts, "columns": self.columns, "rows": rows })
    }

    /// The table for people.
    pub(crate) fn to_text(&self) -> io::Result<String> {
        let mut out = vec![];
        self.write(OutputFormat::Table, UNLIMITED, &mut out)?;
        Ok(String::from_utf8_lossy(&out).into_owned())
    }

    /// Only the format for people keeps to `width`.
    pub(super) fn write(&self, format: OutputFormat, width: usize, out: &mut dyn Write) -> io::Result<()> {
        if let Some(table) = self.without_remark(format) {
            return table.write(format, width, out);
        }
        let rows = || self.rows.iter().map(|row| row.iter().map(text).collect::<Vec<_>>());
        match format {
            OutputFormat::Tabs => rows().try_for_each(|row| writeln!(out, "{}", row.join("\t"))),
            OutputFormat::Json => {
                self.rows.iter().try_for_each(|row| writeln!(out, "{}", object(self.columns, row)))
            }
            OutputFormat::Table => {
                for line in &self.heading {
                    writeln!(out, "{}", layout::message(&visible(line), width))?;
                }
                let names =
                    Vec::from_iter(self.columns.iter().map(|name| without_unit(name).replace('_', " ")));
                let rows = self.rows.iter().map(|row| {
                    let cells = self.columns.iter().zip(row);
                    cells.map(|(column, value)| with_unit(column, value)).collect()
                });
                out.write_all(layout::table(&names, &Vec::from_iter(rows), width).as_bytes())
            }
        }
    }
}

/// Puts the next output at the top of a terminal.
pub(crate) fn clear_terminal() -> io::Result<()> {
    let mut out = io::stdout();
    if out.is_terminal() { write!(out, "\x1b[H\x1b[2J") } else { Ok(()) }
}

/// A JSON object with the columns in their order.
pub fn object(names: &[&str], values: &[Value]) -> String {
    let fields = names.iter().zip(values).map(|(name, value)| format!("\"{name}\":{value}"));
    format!("{{{}}}", fields.collect::<Vec<_>>().join(","))
}

fn without_unit(column: &str) -> &str {
    column.strip_suffix("_bytes").or_else(|| column.strip_suffix("_ms")).unwrap_or(column)
}

/// A value for people.
fn with_unit(column: &str, value: &Value) -> TableCell {
    Some(match value.as_u64() {
        None if value.is_null() => return None,
        Some(count) if column.ends_with("_bytes") => bytes(count),
        Some(ms) if column.ends_with("_ms") => duration_text(ms),
        Some(_) if column == "due" => value.as_i64().and_then(time_text).unwrap_or_else(|| text(value)),
        None if column.ends_with("_ms") && value.is_f64() => format!("{value}ms"),
        _ => text(value),
    })
}

/// A timestamp in UTC, to the second.
pub(crate) fn time_text(ms: i64) -> Option<String> {
    Some(DateTime::from_timestamp_millis(ms)?.to_rfc3339_opts(SecondsFormat::Secs, true))
}

fn exact(value: Value) -> Value {
    match value {
        Value::Number(number) => number.to_string().into(),
        Value::Array(items) => items.into_iter().map(exact).collect(),
        other => other,
    }
}

fn text(value: &Value) -> String {
    match value {
        Value::Null => "-".into(),
        Value::String(text) => visible(text),
        Value::Array(items) => items.iter().map(text).collect::<Vec<_>>().join(","),
        other => other.to_string(),
    }
}

/// The text without characters that would end a column or control the terminal.
pub fn visible(text: &str) -> String {
    let escape = |c: char| if c.is_control() { c.escape_default().collect() } else { c.to_string() };
    text.chars().map(escape).collect()
}

/// Like [`visible`], but keeps the indented items of a list, which cannot pass for messages of their own.
pub(crate) fn visible_message(text: &str) -> String {
    Vec::from_iter(text.split("\n  ").map(visible)).join("\n  ")
}

/// `1.5 GB`
pub fn bytes(count: u64) -> String {
    let units = ["bytes", "KB", "MB", "GB", "TB"];
    let mut value = count as f64;
    let mut unit = 0;
    while value >= 1000.0 && unit + 1 < units.len() {
        (value, unit) = (value / 1000.0, unit + 1);
    }
    let digits = usize::from(unit > 0 && value < 100.0);
    format!("{value:.digits$} {}", units[unit])
}

pub(crate) fn node_list(nodes: &[i32]) -> String {
    nodes.iter().map(i32::to_string).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn people_get_columns_and_programs_get_lines() {
        let mut table = Table::new(&["topic", "in_sync"]);
        table.push(["orders".into(), vec![1, 2].into()]);
        table.push(["o\"\t\u{1b}".into(), Value::Null]);
        for (format, expected) in [
            (OutputFormat::Table, "TOPIC       IN SYNC\norders      1,2\no\"\\t\\u{1b}  -\n"),
            (OutputFormat::Tabs, "orders\t1,2\no\"\\t\\u{1b}\t-\n"),
            (
                OutputFormat::Json,
                "{\"topic\":\"orders\",\"in_sync\":[1,2]}\n{\"topic\":\"o\\\"\\t\\u001b\",\"in_sync\":null}\n",
            ),
        ] {
            assert_eq!(written(&table, format), expected);
        }
    }

    #[test]
    fn a_message_cannot_control_the_terminal() {
        assert_eq!(fitted_message("a\u{1b}]0;b\u{7}\nc"), "a\\u{1b}]0;b\\u{7}\nc");
        assert_eq!(visible_message("group a\ndrave: b:\n  an item"), "group a\\ndrave: b:\n  an item");
    }

    #[test]
    fn wide_and_combining_characters_are_aligned() {
        let mut table = Table::new(&["group", "lag"]);
        table.push(["订单处理".into(), 1.into()]);
        table.push(["cafe\u{301}".into(), 2.into()]);
        assert_eq!(table.to_text().unwrap(), "GROUP     LAG\n订单处理  1\ncafe\u{301}      2\n");
    }

    #[test]
    fn browsers_get_exact_numbers() {
        let mut table = Table::new(&["offset", "in_sync", "key"]);
        table.push([i64::MAX.into(), vec![1, 2].into(), Value::Null]);
        let expected = json!([["9223372036854775807", ["1", "2"], null]]);
        assert_eq!(table.into_json()["rows"], expected);
    }

    fn written(table: &Table, format: OutputFormat) -> String {
        let mut out = vec![];
        table.write(format, UNLIMITED, &mut out).unwrap();
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn a_remark_changes_neither_tabs_nor_a_table_without_one() {
        let mut table = Table::with_remark(&["n", "why"]);
        table.push([1.into(), Value::Null]);
        assert_eq!(written(&table, OutputFormat::Table), "N\n1\n");
        assert_eq!(written(&table, OutputFormat::Json), "{\"n\":1,\"why\":null}\n");
        table.push([2.into(), "old".into()]);
        assert_eq!(written(&table, OutputFormat::Table), "N  WHY\n1  -\n2  old\n");
        assert_eq!(written(&table, OutputFormat::Tabs), "1\n2\n");
    }

    #[test]
    fn people_get_units_and_a_heading() {
        let mut table = Table::new(&["topic", "size_bytes", "age_ms"]);
        table.add_heading("2 topics".into());
        table.push(["a".into(), 1_500_000.into(), 604_800_000.into()]);
        table.push(["b".into(), 0.into(), Value::Null]);
        table.push(["c".into(), 0.into(), 0.25.into()]);
        let expected =
            "2 topics\nTOPIC  SIZE     AGE\na      1.5 MB   7d\nb      0 bytes  -\nc      0 bytes  0.25ms\n";
        assert_eq!(written(&table, OutputFormat::Table), expected);
        assert_eq!(written(&table, OutputFormat::Tabs), "a\t1500000\t604800000\nb\t0\t-\nc\t0\t0.25\n");
    }
}
