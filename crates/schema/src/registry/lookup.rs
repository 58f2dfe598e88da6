//! The response to a lookup by id, which every deserializer sends. A schema has a quote every few bytes, and a general
//! serializer takes several times as long to escape them.

use super::state::StoredSchema;

/// The character after the backslash, or 0 for a byte that needs none.
static ESCAPES: [u8; 256] = {
    let mut table = [0; 256];
    (table[b'"' as usize], table[b'\\' as usize], table[b'\n' as usize]) = (b'"', b'\\', b'n');
    table
};

/// `None` for a schema that needs the general serializer.
pub(super) fn plain_response(
    StoredSchema { source, guid, .. }: &StoredSchema,
    with_guid: bool,
) -> Option<String> {
    if !source.references.is_empty() || source.metadata.is_some() || source.rule_set.is_some() {
        return None;
    }
    let guid = if with_guid { format!(r#""guid":"{guid}","#) } else { String::new() };
    let text = source.readable_text();
    let mut body = String::with_capacity(100 + 2 * text.len());
    body.extend(["{", &guid, r#""schemaType":""#, source.kind.name(), r#"","schema":""#]);
    let mut body = body.into_bytes();
    escape(text.as_bytes(), &mut body)?;
    body.extend_from_slice(br#""}"#);
    String::from_utf8(body).ok()
}

fn escape(text: &[u8], out: &mut Vec<u8>) -> Option<()> {
    let mut len = out.len();
    out.resize(len + 2 * text.len(), b'\\');
    let spare = &mut out[..];
    for &byte in text {
        let escaped = ESCAPES[usize::from(byte)];
        let byte = if escaped == 0 { byte } else { escaped };
        if byte < b' ' {
            return None;
        }
        len += 1 + usize::from(escaped != 0);
        spare[len - 1] = byte;
    }
    out.truncate(len);
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{SchemaSource, SchemaType, SubjectVersion};

    #[test]
    fn the_response_equals_that_of_the_general_serializer() {
        for c in '\0'..'\u{200}' {
            let source =
                SchemaSource { kind: SchemaType::Json, text: format!("{c}\"{c}"), ..Default::default() };
            let stored = StoredSchema {
                source: source.clone(),
                guid: source.guid(),
                uses: vec![],
                identity_hashes: Default::default(),
            };
            let general = serde_json::to_string(&SubjectVersion { guid: Some(stored.guid), ..source.into() });
            assert_eq!(plain_response(&stored, true), general.ok().filter(|_| c >= ' ' || c == '\n'));
        }
    }
}
