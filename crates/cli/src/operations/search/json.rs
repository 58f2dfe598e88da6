//! Compares JSON by value.
//!
//! A strict parser would round numbers, limit the nesting depth, and reject the `NaN` that Python writes.

use config::without_utf8_mark;
use memchr::{memchr, memchr2};
use serde_json::{Deserializer, Value};
use std::borrow::Cow;

/// An open object or array.
struct Container<'a> {
    /// The rest of the wanted path, if the container lies on it.
    path: Option<&'a [u8]>,
    is_array: bool,
    members: usize,
}

/// Whether the field at `path` has the value `wanted`. `None` if `json` is not JSON.
pub fn has_field(json: &[u8], path: &str, wanted: &str) -> Option<bool> {
    let mut input = Scanner(payload(json));
    let mut open: Vec<Container<'_>> = vec![];
    let (mut path, mut is_wanted, mut is_found) = (Some(path.as_bytes()), false, false);
    loop {
        let value = input.0;
        let is_array = input.skip(b'[');
        if is_array || input.skip(b'{') {
            is_found |= is_wanted && is_same_container(value, wanted);
            open.push(Container { path, is_array, members: 0 });
        } else if input.skip(b'"') {
            let text = input.rest_of_string()?;
            is_found |= is_wanted && (text == wanted.as_bytes() || unescape(text) == wanted.as_bytes());
        } else {
            let word = input.word()?;
            is_found |= is_wanted && (word == wanted || is_same_number(word, wanted));
        }
        while open.pop_if(|last| input.skip(if last.is_array { b']' } else { b'}' })).is_some() {}
        let Some(parent) = open.last_mut() else {
            return input.0.trim_ascii().is_empty().then_some(is_found);
        };
        let name = input.member_name(parent)?;
        // The path is not split at its dots, because names can contain dots.
        let rest = parent.path.and_then(|path| path.strip_prefix(&*name));
        is_wanted = rest.is_some_and(<[u8]>::is_empty);
        path = rest.and_then(|rest| rest.strip_prefix(b"."));
    }
}

/// The content with its escape sequences decoded, if it looks like JSON and has any.
pub fn decoded(content: &[u8]) -> Option<Cow<'_, [u8]>> {
    let json = payload(content).trim_ascii_start();
    (matches!(json, [b'{' | b'[' | b'"', ..]) && memchr(b'\\', json).is_some()).then(|| unescape(json))
}

/// Strips the magic byte and schema id of a schema registry, or a byte order mark.
fn payload(content: &[u8]) -> &[u8] {
    match content {
        [0, _, _, _, _, rest @ ..] => rest,
        _ => without_utf8_mark(content),
    }
}

struct Scanner<'a>(&'a [u8]);

impl<'a> Scanner<'a> {
    fn skip(&mut self, byte: u8) -> bool {
        if self.0.first().is_some_and(|first| *first <= b' ') {
            self.0 = self.0.trim_ascii_start();
        }
        let is_next = self.0.first() == Some(&byte);
        self.0 = &self.0[usize::from(is_next)..];
        is_next
    }

    fn require(&mut self, byte: u8) -> Option<()> {
        self.skip(byte).then_some(())
    }

    fn rest_of_string(&mut self) -> Option<&'a [u8]> {
        let mut end = 0;
        loop {
            end += memchr2(b'"', b'\\', self.0.get(end..)?)?;
            if self.0[end] == b'"' {
                break;
            }
            end += 2;
        }
        let text = &self.0[..end];
        self.0 = &self.0[end + 1..];
        Some(text)
    }

    /// A number or a literal.
    fn word(&mut self) -> Option<&'a str> {
        let len = self
            .0
            .iter()
            .take_while(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'-' | b'.'));
        let word = str::from_utf8(self.0.split_off(..len.count())?).ok()?;
        let is_integer = !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_digit());
        (is_integer || matches!(word, "true" | "false" | "null") || word.parse::<f64>().is_ok())
            .then_some(word)
    }

    /// Advances to the next value of a container, and returns its name or index.
    fn member_name(&mut self, parent: &mut Container<'_>) -> Option<Cow<'a, [u8]>> {
        let index = parent.members;
        parent.members += 1;
        if index > 0 {
            self.require(b',')?;
        }
        if parent.is_array {
            return Some(parent.path.map(|_| index.to_string().into_bytes()).unwrap_or_default().into());
        }
        self.require(b'"')?;
        let name = self.rest_of_string()?;
        self.require(b':')?;
        Some(if parent.path.is_some() { unescape(name) } else { name.into() })
    }
}

/// Decodes escape sequences, and leaves invalid ones unchanged.
fn unescape(mut text: &[u8]) -> Cow<'_, [u8]> {
    if !text.contains(&b'\\') {
        return text.into();
    }
    let mut plain = Vec::with_capacity(text.len());
    while let Some(at) = text.iter().position(|byte| *byte == b'\\') {
        let (character, len) = escape_sequence(&text[at..]).unwrap_or(('\\', 1));
        plain.extend(&text[..at]);
        plain.extend(character.encode_utf8(&mut [0; 4]).as_bytes());
        text = &text[at + len..];
    }
    plain.extend(text);
    plain.into()
}

/// The character that the sequence at the start of `text` stands for, and the length of the sequence.
fn escape_sequence(text: &[u8]) -> Option<(char, usize)> {
    if let Some(at) = br#""\/bfnrt"#.iter().position(|letter| Some(letter) == text.get(1)) {
        return Some((b"\"\\/\x08\x0c\n\r\t"[at].into(), 2));
    }
    let unit =
        |text: &[u8; 6]| u16::from_str_radix(str::from_utf8(text.strip_prefix(b"\\u")?).ok()?, 16).ok();
    let character = char::decode_utf16(text.as_chunks().0.iter().map_while(unit)).next()?.ok()?;
    Some((character, 6 * character.len_utf16()))
}

fn is_same_number(a: &str, b: &str) -> bool {
    decimal(a).is_some_and(|a| Some(a) == decimal(b))
}

/// The sign, the significant digits and the exponent of a number.
fn decimal(text: &str) -> Option<(bool, String, i64)> {
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
    let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = [whole, fraction].concat();
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let scale = whole.len() as i64 - digits.trim_end_matches('0').len() as i64;
    let exponent = exponent.parse::<i64>().ok()?.checked_add(scale)?;
    Some(match digits.trim_matches('0') {
        "" => (false, String::new(), 0),
        digits => (text.starts_with('-'), digits.to_owned(), exponent),
    })
}

/// Compares the object or array at the start of `json`.
fn is_same_container(json: &[u8], wanted: &str) -> bool {
    let found = Deserializer::from_slice(json).into_iter::<Value>().next();
    matches!((found, serde_json::from_str(wanted)), (Some(Ok(found)), Ok(wanted)) if is_same(&found, &wanted))
}

fn is_same(a: &Value, b: &Value) -> bool {
    match (a, b) {
        (Value::Number(a), Value::Number(b)) => is_same_number(&a.to_string(), &b.to_string()),
        (Value::Array(a), Value::Array(b)) => {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| is_same(a, b))
        }
        (Value::Object(a), Value::Object(b)) => {
            a.len() == b.len() && a.iter().all(|(name, a)| b.get(name).is_some_and(|b| is_same(a, b)))
        }
        _ => a == b,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_compared_by_value() {
        let deep = format!(r#"{{"b":{}{},"a":1}}"#, "[".repeat(99_999), "]".repeat(99_999));
        for (json, field, expected) in [
            (r#"{"a":10.50}"#, "a=10.5", true),
            (r#"{"a": 1.7E1 }"#, "a=17", true),
            (r#"{"a":170}"#, "a=17", false),
            (r#"{"a":-0.0}"#, "a=0", true),
            (r#"{"a":-1}"#, "a=1", false),
            (r#"{"a":"007"}"#, "a=7", false),
            (r#"{"a":123456789012345678901234}"#, "a=123456789012345678901234", true),
            (r#"{"a":123456789012345678901234}"#, "a=123456789012345678901235", false),
            (r#"{"a":{},"a.b":[0,{"c.d":1}]}"#, "a.b.1.c.d=1", true),
            (r#"{"a":{"b":1}}"#, "ab=1", false),
            (r#"{"b":{"a":1}}"#, "a=1", false),
            (r#"{"\u00e4":"\ud83d\ude00\/\""}"#, "ä=😀/\"", true),
            (r#"{"b":[NaN,-Infinity,"\ud83d"],"a":1}"#, "a=1", true),
            (r#"{"a": {"y": [1.0], "x": 2}}"#, r#"a={"x":2,"y":[1]}"#, true),
            ("\u{feff}{\"a\":1}", "a=1", true),
            ("\0\0\0\0\x07{\"a\":1}", "a=1", true),
            (&deep, "a=1", true),
        ] {
            let (path, wanted) = field.split_once('=').unwrap();
            assert_eq!(has_field(json.as_bytes(), path, wanted), Some(expected), "{json:.60} {field}");
        }
    }

    #[test]
    fn other_formats_are_unreadable() {
        for text in ["", "apples", r#"{"a":1"#, r#"{"a":1]"#, r#"{"a":1} x"#, "[1 2]", "\"\\"] {
            assert_eq!(has_field(text.as_bytes(), "a", "1"), None, "{text}");
        }
    }

    #[test]
    fn only_json_is_unescaped() {
        assert_eq!(decoded(br#"["\u4e0a\\u4e0a"]"#).unwrap(), r#"["上\u4e0a"]"#.as_bytes());
        assert_eq!(decoded(br"C:\new"), None);
    }
}
