//! Finds all values of a JSON text in one pass. They stay text, so that numbers keep their digits, and a reader that
//! descends into them does not parse each level again.

use crate::{SchemaResult, invalid};
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::iter::from_fn;

pub(crate) struct JsonOutline<'a> {
    text: &'a str,
    inner: Vec<Token<'a>>,
}

/// A value, or the name of a member. Tokens are in the order in which they begin.
struct Token<'a> {
    text: &'a str,
    /// The number of tokens within it, at any depth.
    inner_count: usize,
}

#[derive(Clone, Copy)]
pub(crate) struct OutlinedValue<'a> {
    pub text: &'a str,
    inner: &'a [Token<'a>],
}

impl<'a> JsonOutline<'a> {
    pub fn parse(json: &'a str) -> SchemaResult<JsonOutline<'a>> {
        let checked: &RawValue =
            serde_json::from_str(json).map_err(|error| invalid(format!("malformed JSON: {error}")))?;
        let text = checked.get();
        let inner = if text.starts_with(['{', '[']) { tokens(&text[1..text.len() - 1]) } else { vec![] };
        Ok(JsonOutline { text, inner })
    }

    pub fn root(&self) -> OutlinedValue<'_> {
        OutlinedValue { text: self.text, inner: &self.inner }
    }
}

/// `text` is the content of a valid object or array.
fn tokens(text: &str) -> Vec<Token<'_>> {
    let (bytes, mut tokens, mut open, mut at) = (text.as_bytes(), vec![], vec![], 0);
    while let Some(&first) = bytes.get(at) {
        let start = at;
        at += 1;
        match first {
            b',' | b':' | ..=b' ' => continue,
            b'{' | b'[' => open.push((tokens.len(), start)),
            b'}' | b']' => {
                if let Some((index, start)) = open.pop() {
                    tokens[index] = Token { text: &text[start..at], inner_count: tokens.len() - index - 1 };
                }
                continue;
            }
            b'"' => {
                while bytes[at] != b'"' {
                    at += if bytes[at] == b'\\' { 2 } else { 1 };
                }
                at += 1;
            }
            _ => {
                at += bytes[at..]
                    .iter()
                    .take_while(|byte| !matches!(byte, b',' | b'}' | b']' | ..=b' '))
                    .count()
            }
        }
        tokens.push(Token { text: &text[start..at], inner_count: 0 });
    }
    tokens
}

impl<'a> OutlinedValue<'a> {
    pub fn is_container(self) -> bool {
        self.text.starts_with(['{', '['])
    }

    /// `None` for anything but an array.
    pub fn items(self) -> Option<Vec<OutlinedValue<'a>>> {
        self.text.starts_with('[').then(|| self.children().collect())
    }

    /// `None` for anything but an object. The last one of a repeated name counts.
    pub fn members(self) -> Option<BTreeMap<Cow<'a, str>, OutlinedValue<'a>>> {
        if !self.text.starts_with('{') {
            return None;
        }
        let (mut children, mut members) = (self.children(), BTreeMap::new());
        while let Some(name) = children.next() {
            members.insert(name.string()?, children.next()?);
        }
        Some(members)
    }

    /// `None` for anything but a string of Unicode characters.
    #[inline]
    pub fn string(self) -> Option<Cow<'a, str>> {
        let content = self.text.strip_prefix('"')?.strip_suffix('"')?;
        if content.contains('\\') {
            serde_json::from_str(self.text).ok().map(Cow::Owned)
        } else {
            Some(Cow::Borrowed(content))
        }
    }

    /// The length of its text, without the texts of the containers in it.
    pub fn own_len(self) -> usize {
        self.text.len()
            - self.children().filter(|it| it.is_container()).map(|it| it.text.len()).sum::<usize>()
    }

    /// The items of an array, or the names and values of an object in turn.
    #[inline]
    pub fn children(self) -> impl Iterator<Item = OutlinedValue<'a>> {
        let mut rest = self.inner;
        from_fn(move || {
            let Token { text, inner_count } = rest.split_off_first()?;
            Some(OutlinedValue { text, inner: rest.split_off(..*inner_count)? })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;
    use serde_json::Value;

    /// Also checks that the text of each value is that value.
    fn rebuilt(outlined: OutlinedValue<'_>) -> Value {
        let parsed: Value = serde_json::from_str(outlined.text).unwrap();
        let value = match (outlined.items(), outlined.members(), outlined.string()) {
            (Some(items), ..) => items.into_iter().map(rebuilt).collect(),
            (_, Some(members), _) => members.into_iter().map(|(name, it)| (name, rebuilt(it))).collect(),
            (.., Some(text)) => text.into(),
            _ => parsed.clone(),
        };
        assert_eq!(value, parsed);
        value
    }

    fn values() -> impl Strategy<Value = Value> {
        const TEXT: &str = r#"[]\[{}",: \\aé\n]{0,5}"#;
        let scalar = prop_oneof![
            Just(Value::Null),
            Just(Value::from(-1.5e-20)),
            any::<i16>().prop_map(Value::from),
            TEXT.prop_map(Value::from)
        ];
        scalar.prop_recursive(4, 30, 4, |inner| {
            prop_oneof![
                prop::collection::vec(inner.clone(), 0..4).prop_map(Value::from),
                prop::collection::btree_map(TEXT, inner, 0..4).prop_map(Value::from_iter),
            ]
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Default::default() })]

        #[test]
        fn an_outline_has_the_values_of_its_text_in_any_layout(value in values()) {
            for text in [value.to_string(), format!(" {value:#}\n")] {
                let expected: Value = serde_json::from_str(&text).unwrap();
                prop_assert_eq!(rebuilt(JsonOutline::parse(&text).unwrap().root()), expected);
            }
        }

        #[test]
        fn any_text_is_outlined_or_refused(text in r#"[]\[{}",:1 \\]{0,12}"#) {
            let expected = serde_json::from_str::<Value>(&text).ok();
            prop_assert_eq!(JsonOutline::parse(&text).ok().map(|outline| rebuilt(outline.root())), expected);
        }
    }
}
