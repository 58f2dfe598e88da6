//! Patterns that the validator cannot compile, because its matching takes linear time.

use regex::Regex;
use serde_json::{Map, Value, json};
use std::sync::LazyLock;

/// Escapes, classes, and the characters that structure a pattern.
static TOKEN: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"(?s)\\.|\[(?:[^\]\\]|\\.)*\]|\(\?<?[=!]|[()|]").expect("a valid pattern"));

/// Turns each look-ahead at the start of `pattern` into a condition of its own. A part that still looks around, or has
/// a back-reference, is not checked.
pub(super) fn split_look_ahead(keywords: &mut Map<String, Value>) {
    let Some(pattern) = keywords.get("pattern").and_then(Value::as_str).filter(|it| !is_linear(it)) else {
        return;
    };
    let mut conditions = conditions(pattern);
    keywords.remove("pattern");
    if let Some(Value::Array(others)) = keywords.remove("allOf") {
        conditions.splice(..0, others);
    }
    keywords.extend((!conditions.is_empty()).then(|| ("allOf".into(), conditions.into())));
}

fn conditions(pattern: &str) -> Vec<Value> {
    let is_anchored = outermost(pattern).all(|(token, _)| token != "|");
    let Some(mut rest) = pattern.strip_prefix('^').filter(|_| is_anchored) else { return vec![] };
    let mut parts = vec![];
    while (rest.starts_with("(?=") || rest.starts_with("(?!"))
        && let Some((_, end)) = outermost(rest).find(|(token, _)| *token == ")")
    {
        parts.push((rest.starts_with("(?!"), &rest[3..end]));
        rest = &rest[end + 1..];
    }
    if rest.starts_with(['?', '*', '+', '{']) {
        return vec![];
    }
    let linear = parts.into_iter().chain([(false, rest)]).filter(|(_, part)| is_linear(part));
    let condition = |(is_negative, part)| {
        let pattern = format!("^(?:{part})");
        if is_negative {
            json!({"not": {"type": "string", "pattern": pattern}})
        } else {
            json!({"pattern": pattern})
        }
    };
    linear.map(condition).collect()
}

/// The tokens after which no group is open, with their positions.
fn outermost(pattern: &str) -> impl Iterator<Item = (&str, usize)> {
    let mut depth = 0;
    TOKEN.find_iter(pattern).map(|token| (token.as_str(), token.start())).filter(move |(token, _)| {
        depth += i32::from(token.starts_with('(')) - i32::from(*token == ")");
        depth == 0
    })
}

fn is_linear(pattern: &str) -> bool {
    TOKEN
        .find_iter(pattern)
        .all(|token| !matches!(token.as_str().as_bytes(), [b'(', b'?', ..] | [b'\\', b'1'..=b'9' | b'k']))
}
