//! Records in lines of text, for `drave produce` and Kafka's console producer.

use super::error::CommandError;
use common::timing::max_encoded_size;
use config::{has_utf16_mark, without_utf8_mark};
use memchr::{memchr, memchr_iter};
use regex::bytes::Regex;
use std::io::{self, BufRead, Read};

/// Name and value.
pub(crate) type RecordHeader = (Vec<u8>, Option<Vec<u8>>);
/// The types of the key and of the value, in an export that has decoded them.
pub(crate) type PartTypes = [Option<Box<schema::ValueTypes>>; 2];

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct InputRecord {
    pub key: Option<Vec<u8>>,
    /// A record without a value is a tombstone.
    pub value: Option<Vec<u8>>,
    pub headers: Vec<RecordHeader>,
    /// Only exported records have a timestamp and a partition.
    pub timestamp: Option<i64>,
    pub partition: Option<usize>,
    pub types: PartTypes,
}

impl InputRecord {
    pub fn headers(&self) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> + Clone {
        self.headers.iter().map(|(name, value)| (&**name, value.as_deref()))
    }

    pub fn max_encoded_size(&self) -> usize {
        max_encoded_size(self.key.as_deref(), self.value.as_deref(), self.headers())
    }
}

/// The last byte of each line. Windows has a carriage return before the line feed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum LineEnd {
    #[default]
    LineFeed = b'\n' as isize,
    /// As old systems write it.
    CarriageReturn = b'\r' as isize,
}

/// The parts of an input line.
#[derive(Clone, Debug, Default)]
pub(crate) struct LineFormat {
    pub line_end: LineEnd,
    /// The key of all records.
    pub key: Option<String>,
    /// Stands between the key and the value.
    pub separator: Option<String>,
    /// The headers of all records.
    pub headers: Vec<RecordHeader>,
    /// Lines begin with headers.
    pub header_format: Option<HeaderFormat>,
    /// This text stands for an absent key or value.
    pub null: Option<String>,
    /// A part whose separator is missing is absent. Otherwise, this is an error.
    pub is_lenient: bool,
}

/// The separators of headers in a line.
#[derive(Clone, Debug)]
pub(crate) struct HeaderFormat {
    pub after_headers: String,
    pub between_headers: Regex,
    /// Stands between the name and the value of a header.
    pub after_name: String,
}

impl LineFormat {
    /// The next record. `None` at the end of the input, which can have empty lines.
    pub fn read(
        &self,
        input: &mut impl BufRead,
        max_bytes: usize,
    ) -> Result<Option<InputRecord>, CommandError> {
        let parsed = with_line(input, self.line_end, max_bytes, |line| (line.is_empty(), self.parse(line)))?;
        let Some((is_empty, record)) = parsed else { return Ok(None) };
        let has_parts = self.separator.is_some() || self.header_format.is_some();
        if is_empty && has_parts && !self.is_lenient && only_empty_lines_follow(input)? {
            return Ok(None);
        }
        record.map(Some)
    }

    /// Whether a record can be read from the buffer, without a wait for more input.
    pub fn has_next(&self, buffer: &[u8]) -> bool {
        memchr(self.line_end as u8, buffer.trim_ascii_start()).is_some()
    }

    pub fn parse(&self, line: &[u8]) -> Result<InputRecord, CommandError> {
        let mut headers = self.headers.clone();
        let mut rest = line;
        if let Some(format) = &self.header_format {
            let (text, after) = self.split(line, &format.after_headers)?;
            if let Some(text) = text.filter(|text| !self.is_null(text)) {
                headers.extend(self.parse_headers(text, format)?);
            }
            rest = after;
        }
        let (key, value) = match &self.separator {
            Some(separator) => self.split(rest, separator)?,
            None => (self.key.as_deref().map(str::as_bytes), rest),
        };
        Ok(InputRecord {
            key: key.and_then(|key| self.present(key)),
            value: self.present(value),
            headers,
            ..InputRecord::default()
        })
    }

    fn parse_headers(&self, text: &[u8], format: &HeaderFormat) -> Result<Vec<RecordHeader>, CommandError> {
        let mut headers: Vec<&[u8]> = format.between_headers.split(text).collect();
        // As Java splits a text.
        while headers.len() > 1 && headers.pop_if(|last| last.is_empty()).is_some() {}
        headers.into_iter().map(|header| self.parse_header(header, &format.after_name)).collect()
    }

    fn parse_header(&self, text: &[u8], separator: &str) -> Result<RecordHeader, CommandError> {
        Ok(match self.split(text, separator)? {
            (Some(name), value) => (name.to_vec(), self.present(value)),
            (None, name) => (name.to_vec(), None),
        })
    }

    /// The text before a separator, and the text after it.
    fn split<'a>(
        &self,
        text: &'a [u8],
        separator: &str,
    ) -> Result<(Option<&'a [u8]>, &'a [u8]), CommandError> {
        match split_once(text, separator) {
            Some((before, after)) => Ok((Some(before), after)),
            None if self.is_lenient => Ok((None, text)),
            None => {
                let text = String::from_utf8_lossy(&text[..text.len().min(80)]);
                Err(CommandError::Refused(format!("the separator is missing from this line: {text:?}")))
            }
        }
    }

    fn is_null(&self, text: &[u8]) -> bool {
        self.null.as_ref().is_some_and(|null| null.as_bytes() == text)
    }

    fn present(&self, text: &[u8]) -> Option<Vec<u8>> {
        (!self.is_null(text)).then(|| text.to_vec())
    }
}

/// Skips a byte order mark, which is no part of the first record. Records can be binary, so they are never converted.
pub(crate) fn skip_mark(input: &mut impl BufRead) -> Result<(), CommandError> {
    let start = input.fill_buf()?;
    // Records in other formats can begin with the same bytes, but text in UTF-16 also has zeros.
    if has_utf16_mark(start) && start.contains(&0) {
        let why = "the input is in UTF-16: convert it, for example with iconv -f UTF-16 -t UTF-8";
        return Err(CommandError::Usage(why.into()));
    }
    let mark_length = start.len() - without_utf8_mark(start).len();
    input.consume(mark_length);
    Ok(())
}

/// The end of the lines in an input. A single carriage return within a line belongs to a record.
pub(crate) fn line_end(input: &mut impl BufRead) -> io::Result<LineEnd> {
    let start = input.fill_buf()?;
    let has_old_ends = start.ends_with(b"\r") && !start.contains(&b'\n');
    Ok(if has_old_ends { LineEnd::CarriageReturn } else { LineEnd::LineFeed })
}

/// Calls `parse` with the next line, without its end. `None` at the end of the input. Only a line that the buffer does
/// not hold whole is copied.
pub(crate) fn with_line<T>(
    input: &mut impl BufRead,
    end: LineEnd,
    max_bytes: usize,
    parse: impl FnOnce(&[u8]) -> T,
) -> io::Result<Option<T>> {
    let buffer = input.fill_buf()?;
    if buffer.is_empty() {
        return Ok(None);
    }
    if let Some(at) = memchr(end as u8, buffer) {
        let parsed = without_end(&buffer[..=at], max_bytes).map(parse);
        input.consume(at + 1);
        return parsed.map(Some);
    }
    let mut line = vec![];
    input.take(max_bytes as u64 + 2).read_until(end as u8, &mut line)?;
    without_end(&line, max_bytes).map(parse).map(Some)
}

fn without_end(mut line: &[u8], max_bytes: usize) -> io::Result<&[u8]> {
    // Windows ends lines with both.
    for end in *b"\n\r" {
        if line.last() == Some(&end) {
            line = &line[..line.len() - 1];
        }
    }
    if line.len() > max_bytes {
        return Err(io::Error::other(format!(
            "too long: it exceeds {max_bytes} bytes; check the line endings and the topic's max.message.bytes"
        )));
    }
    Ok(line)
}

fn only_empty_lines_follow(input: &mut impl BufRead) -> io::Result<bool> {
    for byte in input.bytes() {
        if !matches!(byte?, b'\r' | b'\n') {
            return Ok(false);
        }
    }
    Ok(true)
}

fn split_once<'a>(text: &'a [u8], separator: &str) -> Option<(&'a [u8], &'a [u8])> {
    let separator = separator.as_bytes();
    let at = memchr_iter(*separator.first()?, text).find(|at| text[*at..].starts_with(separator))?;
    Some((&text[..at], &text[at + separator.len()..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The records of a text as `headers|key|value`, where `-` is absent, and the error.
    fn read(format: &LineFormat, mut input: &[u8]) -> (Vec<String>, Option<String>) {
        skip_mark(&mut input).unwrap();
        let show = |part: &Option<Vec<u8>>| {
            part.as_ref().map_or("-".into(), |part| String::from_utf8_lossy(part).into_owned())
        };
        let mut records = vec![];
        loop {
            match format.read(&mut input, 100) {
                Ok(Some(InputRecord { key, value, headers, .. })) => {
                    let header = |(name, value): &RecordHeader| {
                        format!("{}={}", show(&Some(name.clone())), show(value))
                    };
                    let headers: Vec<String> = headers.iter().map(header).collect();
                    records.push(format!("{}|{}|{}", headers.join(","), show(&key), show(&value)));
                }
                end => return (records, end.err().map(|error| error.to_string())),
            }
        }
    }

    fn with_keys() -> LineFormat {
        LineFormat { separator: Some(":".into()), ..LineFormat::default() }
    }

    #[test]
    fn lines_from_windows_have_no_mark_and_no_carriage_return() {
        let (records, error) = read(&with_keys(), b"\xef\xbb\xbfa:1\r\nb:2\r\nc:\r");
        assert_eq!((records, error), (vec!["|a|1".into(), "|b|2".into(), "|c|".into()], None));
        assert!(skip_mark(&mut &b"\xff\xfea\0"[..]).is_err());
    }

    #[test]
    fn lines_of_old_systems_end_with_a_carriage_return() {
        assert_eq!(line_end(&mut &b"a\rb\r"[..]).unwrap(), LineEnd::CarriageReturn);
        let format = LineFormat { line_end: LineEnd::CarriageReturn, ..with_keys() };
        assert_eq!(read(&format, b"a:1\rb:2\r").0, ["|a|1", "|b|2"]);
        for other in [&b"a\rb"[..], b"a\rb\n", b"a\r\n"] {
            assert_eq!(line_end(&mut &*other).unwrap(), LineEnd::LineFeed);
        }
    }

    /// Records before an empty line must be sent while the command waits for more input.
    #[test]
    fn only_a_whole_line_with_text_can_be_read_without_a_wait() {
        let format = with_keys();
        assert!(format.has_next(b"b:2\n") && format.has_next(b"\r\nb:2\n"));
        assert!(!format.has_next(b"") && !format.has_next(b"\n\r\n") && !format.has_next(b"\nb:2"));
    }

    #[test]
    fn empty_lines_are_values_or_end_the_input() {
        assert_eq!(read(&LineFormat::default(), b"a\n\n").0, ["|-|a", "|-|"]);
        assert_eq!(read(&with_keys(), b"a:1\n\r\n\n"), (vec!["|a|1".into()], None));
        let (records, error) = read(&with_keys(), b"a:1\n\nb:2\n");
        assert_eq!(records, ["|a|1"]);
        assert!(error.unwrap().contains("separator"));
    }

    #[test]
    fn an_endless_line_is_refused() {
        assert!(with_keys().read(&mut io::BufReader::new(io::repeat(0)), 3).is_err());
        assert!(with_keys().read(&mut &b"a:1\r\n"[..], 3).is_ok());
    }

    #[test]
    fn a_text_stands_for_absent_parts() {
        let format = LineFormat { null: Some("NULL".into()), ..with_keys() };
        assert_eq!(read(&format, b"a:NULL\nNULL:1\na:NULLS\n").0, ["|a|-", "|-|1", "|a|NULLS"]);
    }

    #[test]
    fn lines_can_begin_with_headers() {
        let header_format = Some(HeaderFormat {
            after_headers: "\t".into(),
            between_headers: Regex::new(",").unwrap(),
            after_name: ":".into(),
        });
        let format = LineFormat { header_format, null: Some("NULL".into()), ..with_keys() };
        let lines = b"x:1,y:NULL\ta:1\nNULL\tb:2\n";
        assert_eq!(read(&format, lines).0, ["x=1,y=-|a|1", "|b|2"]);
        assert_eq!(read(&format, b"x:1,\ta:1\n").0, ["x=1|a|1"]);
        assert!(read(&format, b"x\ta:1\n").1.is_some());
        let lenient = LineFormat { is_lenient: true, ..format };
        assert_eq!(read(&lenient, b"x\ta:1\na\n").0, ["x=-|a|1", "|-|a"]);
    }
}
