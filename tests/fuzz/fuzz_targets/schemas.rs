//! Registers two versions of a subject, and decodes and encodes a value with each. The first byte selects the format
//! and normalisation. The byte 0xff, which is never part of UTF-8, ends each schema. The whole input is also read as
//! a stored record.
#![no_main]

use libfuzzer_sys::fuzz_target;
use schema::registry::{ParsedSchemaRecord, RegistryContext, RegistryRequest, RegistryState};
use schema::{ParsedSchema, SchemaImports, SchemaSource, SchemaType, SubjectVersion};

/// Returns the schema as it is stored.
fn register(state: &mut RegistryState, source: SchemaSource, normalize: bool) -> Option<SchemaSource> {
    let body = serde_json::to_string(&SubjectVersion::from(source)).expect("JSON");
    let request = RegistryRequest::new("POST", format!("/subjects/s/versions?normalize={normalize}"), body);
    let context = RegistryContext { cluster_id: "", copy: None, permits: None, is_protected: &|_| false };
    let (response, records) = state.respond(&request, &context);
    records
        .iter()
        .for_each(|record| state.apply(ParsedSchemaRecord::new(0, &record.key, record.value.as_deref())));
    assert_eq!(state.totals().skipped, 0);
    serde_json::from_str::<SubjectVersion>(&response.body).expect("JSON").into_source().ok()
}

fn convert(stored: SchemaSource, value: &[u8]) {
    let mut imports = SchemaImports::of(stored).expect("a stored schema is within the limits");
    assert_eq!(imports.next_missing(), None);
    let schema = ParsedSchema::new(&imports).expect("a stored schema is valid");
    let json = schema.decode(None, value).unwrap_or_else(|_| String::from_utf8_lossy(value).into());
    if let Ok((_, encode)) = schema.into_encoder(None) {
        let _ = encode(&json, &mut vec![]);
    }
}

fuzz_target!(|input: &[u8]| {
    ParsedSchemaRecord::new(0, br#"{"keytype":"SCHEMA"}"#, Some(input));
    let [selector, rest @ ..] = input else { return };
    let [first, second, value] = Vec::from_iter(rest.splitn(3, |byte| *byte == 0xff))[..] else { return };
    let (kind, mut state) = (SchemaType::ALL[usize::from(selector % 3)], RegistryState::default());
    for text in [first, second] {
        let source = SchemaSource { kind, text: String::from_utf8_lossy(text).into(), ..Default::default() };
        if let Some(stored) = register(&mut state, source, *selector >= 128) {
            convert(stored, value);
        }
    }
});
