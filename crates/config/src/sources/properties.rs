//! Java properties files, in the format of `java.util.Properties.load`.

use crate::{decode_text, without_utf8_mark};
use encoding_rs::mem::decode_latin1;
use std::str::Chars;

/// White space within a line. Java recognises fewer characters than Rust.
const BLANK: [char; 3] = [' ', '\t', '\u{c}'];

/// A key with its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Property {
    pub key: String,
    pub value: String,
    /// Starts at 1. A value may continue on later lines.
    pub line: usize,
}

/// A syntax error with its line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Malformed {
    pub line: usize,
    pub why: String,
}

/// Returns the properties of a file in order. A key may occur several times.
pub(super) fn parse(bytes: &[u8]) -> Result<Vec<Property>, Malformed> {
    let (text, encoding) = decode(bytes)?;
    let mut lines = natural_lines(&text).zip(1..);
    let mut properties = Vec::new();
    while let Some((first, line)) = lines.next() {
        let first = first.trim_start_matches(BLANK);
        if first.is_empty() || first.starts_with(['#', '!']) {
            continue;
        }
        let mut whole = first.to_owned();
        while continues(&whole) {
            whole.pop();
            // In Java, a line with nothing but a backslash does not continue.
            let next = if whole.is_empty() { None } else { lines.next() };
            let Some((next, _)) = next else { break };
            whole += next.trim_start_matches(BLANK);
        }
        if whole.is_empty() {
            continue;
        }
        encoding.check(&whole, line)?;
        let (key, value) = split(&whole);
        properties.push(Property { key: unescape(key, line)?, value: unescape(value, line)?, line });
    }
    Ok(properties)
}

/// A line that [`parse`] reads as this property.
pub(super) fn line(key: &str, value: &str) -> String {
    format!("{}={}\n", escape(key, " =:#!"), escape(value, ""))
}

/// White space at the start would be lost, and control characters would end the line.
fn escape(text: &str, special: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for (at, c) in text.char_indices() {
        match c {
            '\n' => escaped += "\\n",
            '\r' => escaped += "\\r",
            '\t' => escaped += "\\t",
            '\u{c}' => escaped += "\\f",
            _ => {
                if c == '\\' || special.contains(c) || (c == ' ' && at == 0) {
                    escaped.push('\\');
                }
                escaped.push(c);
            }
        }
    }
    escaped
}

/// The detected encoding of a file.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Encoding {
    Unicode,
    Latin1,
}

impl Encoding {
    /// Refuses U+0080 to U+009F: they are control characters in ISO-8859-1, so the file has a Windows code page.
    fn check(self, text: &str, line: usize) -> Result<(), Malformed> {
        match text.chars().find(|c| ('\u{80}'..='\u{9f}').contains(c)) {
            Some(c) if self == Encoding::Latin1 => {
                let why = format!(
                    "the byte 0x{:x} is neither UTF-8 nor ISO-8859-1: save the file as UTF-8",
                    c as u32
                );
                Err(Malformed { line, why })
            }
            _ => Ok(()),
        }
    }
}

/// Java reads every file as ISO-8859-1, and silently misreads the UTF-8 or UTF-16 of editors. So only a file that is
/// neither is read in Java's way. Text in ISO-8859-1 that is also valid UTF-8 does not occur in practice.
fn decode(bytes: &[u8]) -> Result<(String, Encoding), Malformed> {
    let (text, encoding) = match decode_text(bytes) {
        Ok(text) => (text, Encoding::Unicode),
        Err(_) => (decode_latin1(without_utf8_mark(bytes)).into_owned(), Encoding::Latin1),
    };
    // UTF-16 that is malformed, or lacks its mark, ends here.
    match text.find('\0') {
        Some(at) => {
            let why = "the text contains a NUL character: save the file as UTF-8".to_owned();
            Err(Malformed { line: natural_lines(&text[..at]).count().max(1), why })
        }
        None => Ok((text, encoding)),
    }
}

/// Lines end with a line feed, a carriage return, or both.
fn natural_lines(text: &str) -> impl Iterator<Item = &str> {
    text.split('\n').flat_map(|line| line.strip_suffix('\r').unwrap_or(line).split('\r'))
}

/// Whether the line ends with an unescaped backslash.
fn continues(line: &str) -> bool {
    (line.len() - line.trim_end_matches('\\').len()) % 2 == 1
}

/// The key ends at the first unescaped `=`, `:` or blank.
fn split(line: &str) -> (&str, &str) {
    let mut escaped = false;
    let ends_key = |c: char| {
        let end = !escaped && (BLANK.contains(&c) || c == '=' || c == ':');
        escaped = c == '\\' && !escaped;
        end
    };
    let (key, rest) = line.split_at(line.find(ends_key).unwrap_or(line.len()));
    let rest = rest.trim_start_matches(BLANK);
    (key, rest.strip_prefix(['=', ':']).map_or(rest, |value| value.trim_start_matches(BLANK)))
}

/// Replaces the escapes of properties files in the value of a variable. A backslash before any other character stays:
/// it belongs to a regular expression or a path.
pub(super) fn unescape_variable(text: &str) -> String {
    let mut units = Vec::with_capacity(text.len());
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        let rest = chars.clone();
        let escaped = if c == '\\' { chars.next() } else { None };
        let plain = match escaped {
            Some('u') => code_unit(&mut chars).map(|unit| vec![unit]),
            Some(control @ ('t' | 'r' | 'n' | 'f')) => Some(vec![control_character(control) as u16]),
            Some(mark @ ('\\' | '"' | '\'' | ' ' | ':' | '=' | '#' | '!')) => Some(vec![mark as u16]),
            _ => None,
        };
        units.extend(plain.unwrap_or_else(|| {
            chars = rest;
            c.encode_utf16(&mut [0; 2]).to_vec()
        }));
    }
    String::from_utf16(&units).unwrap_or_else(|_| text.to_owned())
}

fn unescape(text: &str, line: usize) -> Result<String, Malformed> {
    // Characters beyond U+FFFF are written as two escapes.
    let mut units = Vec::with_capacity(text.len());
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        let escaped = if c == '\\' { chars.next() } else { None };
        let plain = match escaped {
            Some('u') => {
                units.push(code_unit(&mut chars).ok_or_else(|| malformed_escape(line))?);
                continue;
            }
            Some(control @ ('t' | 'r' | 'n' | 'f')) => control_character(control),
            other => other.unwrap_or(c),
        };
        units.extend_from_slice(plain.encode_utf16(&mut [0; 2]));
    }
    String::from_utf16(&units).map_err(|_| malformed_escape(line))
}

fn control_character(escape: char) -> char {
    match escape {
        't' => '\t',
        'r' => '\r',
        'n' => '\n',
        _ => '\u{c}',
    }
}

/// The four hexadecimal digits of an escape.
fn code_unit(chars: &mut Chars<'_>) -> Option<u16> {
    let digits: String = chars.take(4).filter(char::is_ascii_hexdigit).collect();
    u16::from_str_radix(&digits, 16).ok().filter(|_| digits.len() == 4)
}

fn malformed_escape(line: usize) -> Malformed {
    Malformed { line, why: r"malformed \uxxxx escape; a backslash is written \\".into() }
}
