//! Reads the files that users name.

use crate::terminal::error::CommandError;
use crate::terminal::screen::Screen;
use common::types::decode_text;
use schema::{SchemaSource, SchemaType, SubjectVersion};
use serde_json::{Map, Value};
use std::io::{self, Read};
use std::path::Path;

/// An object with one of these members, or with one that begins with `$`, is a schema and no registry's response.
const SCHEMA_KEYWORDS: [&str; 11] =
    ["type", "properties", "required", "items", "enum", "const", "allOf", "anyOf", "oneOf", "not", "if"];
const AVRO_TYPES: [&str; 9] = ["record", "enum", "fixed", "map", "int", "long", "float", "double", "bytes"];

/// `-` stands for standard input, which is all that the console offers.
pub fn read_text(path: &Path, max_bytes: usize, screen: &Screen) -> Result<String, CommandError> {
    let failed = |why: &dyn std::fmt::Display| CommandError::Usage(format!("{}: {why}", path.display()));
    let input: Box<dyn Read> = match screen {
        Screen::Page(page) if path == "-" => Box::new(page.input.as_bytes()),
        _ if path == "-" => Box::new(io::stdin()),
        _ => Box::new(
            screen.need_terminal().and_then(|()| std::fs::File::open(path).map_err(|it| failed(&it)))?,
        ),
    };
    let mut bytes = vec![];
    input.take(max_bytes as u64 + 1).read_to_end(&mut bytes).map_err(|error| failed(&error))?;
    if bytes.len() > max_bytes {
        return Err(failed(&format!("it exceeds {} MiB", max_bytes >> 20)));
    }
    decoded(&bytes).map_err(|why| failed(&why))
}

fn decoded(bytes: &[u8]) -> Result<String, &'static str> {
    let text = decode_text(bytes)?;
    if text.contains('\0') {
        return Err(
            "it contains a NUL character, as UTF-16 without a byte order mark does: save it as UTF-8",
        );
    }
    // A Protobuf comment ends only at a line feed, and would swallow a file with the line ends of old systems.
    Ok(if text.contains('\n') { text } else { text.replace('\r', "\n") })
}

pub(crate) fn format_of_file(path: &Path, text: &str) -> Option<SchemaType> {
    match &*path.extension()?.to_str()?.to_ascii_lowercase() {
        "avsc" => Some(SchemaType::Avro),
        "proto" => Some(SchemaType::Protobuf),
        "json" if is_avro(text) => Some(SchemaType::Avro),
        "json" => Some(SchemaType::Json),
        _ => None,
    }
}

/// Avro schemas are JSON too. No JSON Schema is a list or a string, or has one of these types.
fn is_avro(text: &str) -> bool {
    let Ok(schema) = serde_json::from_str::<Value>(text) else { return false };
    let kind = schema["type"].as_str().unwrap_or_default();
    schema.is_array() || schema.is_string() || AVRO_TYPES.contains(&kind)
}

/// The schema inside a saved response, or inside the output of `drave schema show --output json`. The envelope itself
/// would be a valid JSON Schema that accepts every value, and so would an error or a line of an export.
pub(crate) fn unwrapped(text: &str) -> Result<Option<SchemaSource>, CommandError> {
    let first = serde_json::Deserializer::from_str(text).into_iter::<Map<String, Value>>().next();
    let Some(Ok(object)) = first else { return Ok(None) };
    let refused =
        |what: &str| Err(CommandError::Usage(format!("expected a schema, but the input is {what}")));
    if object.keys().any(|key| key.starts_with('$') || SCHEMA_KEYWORDS.contains(&key.as_str())) {
        Ok(None)
    } else if object.get("schema").is_some_and(Value::is_string) {
        match serde_json::from_str::<SubjectVersion>(text) {
            Ok(envelope) => Ok(Some(envelope.into_source()?)),
            Err(error) => refused(&format!("a registry's response that cannot be read: {error}")),
        }
    } else if object.contains_key("subject") && object.contains_key("versions") {
        refused("the output of drave schema export: use drave schema import")
    } else if object.contains_key("error_code") {
        refused("an error response of a registry")
    } else {
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_envelope_yields_its_schema_and_other_responses_are_refused() {
        let references = r#""references":[{"name":"a","subject":"s","version":1}]"#;
        let envelope =
            format!(r#"{{"id":1,"ts":7,"schemaType":"PROTOBUF",{references},"schema":"message A {{}}"}}"#);
        let source = unwrapped(&envelope).unwrap().unwrap();
        assert_eq!(
            (source.kind, &*source.text, source.references.len()),
            (SchemaType::Protobuf, "message A {}", 1)
        );
        assert_eq!(unwrapped(r#"{"schema":"\"int\""}"#).unwrap().unwrap().kind, SchemaType::Avro);
        for schema in [
            r#"{"type":"object","schema":"x"}"#,
            r#"{"$ref":"a","schema":"x"}"#,
            "{}",
            "true",
            "message A {}",
        ] {
            assert_eq!(unwrapped(schema).unwrap(), None, "{schema}");
        }
        for other in [
            r#"{"error_code":40401,"message":"Subject not found."}"#,
            "{\"subject\":\"s\",\"versions\":[]}\n{\"subject\":null,\"versions\":[]}",
            r#"{"id":"one","schema":"x"}"#,
        ] {
            assert!(matches!(unwrapped(other), Err(CommandError::Usage(_))), "{other}");
        }
    }

    #[test]
    fn a_schema_may_have_the_encodings_of_other_files() {
        for (bytes, expected) in [
            (&b"\xef\xbb\xbf// a\rmessage A {}"[..], "// a\nmessage A {}"),
            (b"a\r\nb", "a\r\nb"),
            (b"\xff\xfe{\0}\0", "{}"),
            (b"\xfe\xff\0{\0}", "{}"),
        ] {
            assert_eq!(decoded(bytes).as_deref(), Ok(expected));
        }
        for other in [&b"{\0}\0"[..], b"\0{\0}", b"\"gr\xfcn\""] {
            assert!(decoded(other).unwrap_err().contains("save it as UTF-8"), "{other:x?}");
        }
    }

    #[test]
    fn a_json_file_is_a_json_schema_unless_only_avro_allows_its_content() {
        for (text, expected) in [
            (r#"{"type":"record","name":"Order","fields":[]}"#, SchemaType::Avro),
            (r#"["null","Order"]"#, SchemaType::Avro),
            (r#"{"type":"object","properties":{"type":{"const":"record"}}}"#, SchemaType::Json),
            (r#"{"type":"string"}"#, SchemaType::Json),
            ("true", SchemaType::Json),
        ] {
            assert_eq!(format_of_file(Path::new("order.json"), text), Some(expected), "{text}");
        }
    }

    #[test]
    fn an_extension_may_be_in_upper_case() {
        let formats =
            ["ORDER.AVSC", "order.Proto", "order.txt"].map(|name| format_of_file(Path::new(name), ""));
        assert_eq!(formats, [Some(SchemaType::Avro), Some(SchemaType::Protobuf), None]);
    }
}
