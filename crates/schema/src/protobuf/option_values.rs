//! The values of options, in Protobuf's text format.

use super::options::quoted;
use regex::{Captures, Regex};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::iter::Peekable;
use std::sync::LazyLock;

/// The decoder allows 100 levels, which include the messages around an option.
pub(super) const MAX_OPTION_DEPTH: usize = 30;

/// First what [`readable`] must skip, then what it changes.
static UNREADABLE: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r#"(?s)"(?:[^"\\]|\\.)*"?|'(?:[^'\\]|\\.)*'?|//[^\n]*|/\*.*?(?:\*/|$)|map\s*<\s*[[:word:]]+\s*,[^<>]*>?|- | [./] |[<>]"#)
        .expect("a valid pattern")
});
/// The parser puts a space after each token.
static TOKEN: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r#""(?:[^"\\]|\\.)*"|[^ ]+"#).expect("a valid pattern"));

/// The fields of a message, each with all its values. The key of an extension is in square brackets.
pub(super) type OptionFields = BTreeMap<String, Vec<OptionValue>>;

pub(super) enum OptionValue {
    Scalar(String),
    Message(OptionFields),
}

/// Joins the tokens of a number or a name, and undoes the escapes of UTF-8 and the angle brackets of messages. Java
/// clients would refuse or misread them.
pub(super) fn readable(text: &str) -> Cow<'_, str> {
    let repaired = UNREADABLE.replace_all(text, |found: &Captures<'_>| match &found[0] {
        "<" => "{".into(),
        ">" => "}".into(),
        token if token.starts_with('"') && token.contains("\\x") => {
            let text = unescaped(token).and_then(|bytes| String::from_utf8(bytes).ok());
            text.filter(|text| !text.is_ascii()).map_or_else(|| token.to_owned(), quoted)
        }
        token @ ("- " | " . " | " / ") => token.trim().into(),
        token => token.into(),
    });
    if repaired == text { text.into() } else { repaired }
}

/// `None` if the string literal has an escape that the parser does not print.
fn unescaped(literal: &str) -> Option<Vec<u8>> {
    let mut rest = literal.strip_prefix('"')?.strip_suffix('"')?.as_bytes();
    let mut bytes = vec![];
    while let Some(&first) = rest.first() {
        let (byte, len) = match rest {
            [b'\\', b'x', ..] => (u8::from_str_radix(str::from_utf8(rest.get(2..4)?).ok()?, 16).ok()?, 4),
            [b'\\', name, ..] => (b"\n\r\t\\'\""[b"nrt\\'\"".iter().position(|it| it == name)?], 2),
            _ => (first, 1),
        };
        bytes.push(byte);
        rest = &rest[len..];
    }
    Some(bytes)
}

/// A list yields several values. `qualify` returns the key of an extension.
pub(super) fn parse(text: &str, depth: usize, qualify: &dyn Fn(&str) -> String) -> Option<Vec<OptionValue>> {
    let mut parser = Parser { tokens: TOKEN.find_iter(text).map(|token| token.as_str()).peekable(), qualify };
    parser.values(depth).filter(|_| parser.tokens.peek().is_none())
}

/// The key is printed again for each value of a list, so both cannot be large.
pub(super) fn add(fields: &mut OptionFields, key: String, values: Vec<OptionValue>) -> Option<()> {
    (key.len() <= 100 || values.len() <= 20).then(|| fields.entry(key).or_default().extend(values))
}

struct Parser<'a, T: Iterator> {
    tokens: Peekable<T>,
    qualify: &'a dyn Fn(&str) -> String,
}

impl<'a, T: Iterator<Item = &'a str>> Parser<'_, T> {
    fn skip(&mut self, token: &str) -> bool {
        self.tokens.next_if(|next| *next == token).is_some()
    }

    fn values(&mut self, depth: usize) -> Option<Vec<OptionValue>> {
        if !self.skip("[") {
            return Some(vec![self.value(depth)?]);
        }
        let mut values = vec![];
        while !self.skip("]") {
            values.push(self.value(depth)?);
            self.skip(",");
        }
        Some(values)
    }

    fn value(&mut self, depth: usize) -> Option<OptionValue> {
        if self.skip("{") {
            return self.fields(depth.checked_sub(1)?).map(OptionValue::Message);
        }
        let mut text = self.word()?.to_owned();
        while text.starts_with('"')
            && let Some(next) = self.tokens.next_if(|next| next.starts_with('"'))
        {
            text.pop();
            text += &next[1..];
        }
        Some(OptionValue::Scalar(match text.parse::<f64>() {
            Ok(number) if text.contains('.') => float(number),
            _ if text.starts_with('"') => unescaped(&text).map_or(text, quoted),
            _ => text,
        }))
    }

    fn fields(&mut self, depth: usize) -> Option<OptionFields> {
        let mut fields = OptionFields::new();
        while !self.skip("}") {
            let key = if self.skip("[") {
                (self.qualify)(self.word().filter(|_| self.skip("]"))?)
            } else {
                self.word()?.to_owned()
            };
            self.skip(":");
            add(&mut fields, key, self.values(depth)?)?;
            self.tokens.next_if(|next| matches!(*next, "," | ";"));
        }
        Some(fields)
    }

    fn word(&mut self) -> Option<&'a str> {
        self.tokens.next().filter(|token| !token.starts_with(['{', '}', '[', ']', '<', '>', ':', ',', ';']))
    }
}

impl OptionValue {
    pub fn text(&self) -> String {
        match self {
            OptionValue::Scalar(text) => text.clone(),
            OptionValue::Message(fields) => {
                let all = fields.iter().flat_map(|(key, all)| all.iter().map(move |it| it.field_text(key)));
                format!("{{ {}}}", String::from_iter(all))
            }
        }
    }

    pub(crate) fn field_text(&self, key: &str) -> String {
        format!("{} : {} ", key.replace('[', "[ ").replace(']', " ]"), self.text())
    }
}

/// Without a fraction, a large number would be read as an integer out of range, and zero would lose its sign.
pub(super) fn float<T: Into<f64> + Copy + std::fmt::Debug + std::fmt::Display>(number: T) -> String {
    let is_plain = number.into().abs() < 1e15 && number.into().to_bits() != (-0.0_f64).to_bits();
    if is_plain { number.to_string() } else { format!("{number:?}").to_lowercase() }
}
