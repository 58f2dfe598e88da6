//! Reads the value of a SCHEMA record. A schema has an escaped quote every few bytes, on which a general parser spends
//! a third of a replay. So the text is cut out and unescaped here, and that parser reads only the other fields.

use crate::SubjectVersion;

const FIELD: &[u8; 11] = br#","schema":""#;
const WORD: usize = size_of::<u64>();

pub(super) fn parse_record(json: &[u8]) -> Option<SubjectVersion> {
    parse_plain(json).or_else(|| serde_json::from_slice(json).ok())
}

/// `None` for a record that needs the general parser.
fn parse_plain(json: &[u8]) -> Option<SubjectVersion> {
    // After a second brace, the field could belong to a nested object.
    let mut top_level = (1..json.len()).take_while(|at| json[*at] != b'{');
    let start = top_level.find(|at| json[*at..].first_chunk() == Some(FIELD))? + FIELD.len();
    let (text, len) = unescape(&json[start..])?;
    let others = serde_json::from_slice(&[&json[..start], &json[start + len..]].concat()).ok()?;
    Some(SubjectVersion { schema: Some(text), ..others })
}

/// Returns the text before the closing quote, and its escaped length. `None` at a rare or invalid escape sequence.
fn unescape(json: &[u8]) -> Option<(String, usize)> {
    let padded = [json, &[0; WORD]].concat();
    let (mut text, mut read, mut written) = (vec![0; padded.len()], 0, 0);
    loop {
        let word = *padded[read..].first_chunk()?;
        *text[written..].first_chunk_mut()? = word;
        let plain = plain_prefix(word);
        (read, written) = (read + plain, written + plain);
        if plain == WORD {
            continue;
        }
        text[written] = match padded[read..].first_chunk()? {
            br#"\""# => b'"',
            br"\\" => b'\\',
            br"\n" => b'\n',
            [b'"', _] => return Some((str::from_utf8(&text[..written]).ok()?.into(), read)),
            _ => return None,
        };
        (read, written) = (read + 2, written + 1);
    }
}

/// The number of bytes before the first quote, backslash or control character.
fn plain_prefix(word: [u8; WORD]) -> usize {
    let (word, repeated) = (u64::from_le_bytes(word), |byte| u64::from_le_bytes([byte; WORD]));
    // Sets the top bit of the first byte below the limit. A borrow can only affect later bytes.
    let below = |word: u64, limit| word.wrapping_sub(repeated(limit)) & !word & repeated(0x80);
    let found = below(word ^ repeated(b'"'), 1) | below(word ^ repeated(b'\\'), 1) | below(word, b' ');
    found.trailing_zeros() as usize / 8
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::sample::Index;
    use proptest::test_runner::RngSeed;
    use serde_json::json;

    fn assert_same_result(record: &[u8]) {
        let general = serde_json::from_slice::<SubjectVersion>(record).ok();
        assert_eq!(json!(parse_record(record)), json!(general), "{}", record.escape_ascii());
    }

    #[test]
    fn only_the_top_level_field_is_the_schema() {
        for record in [
            r#"{"metadata":{"a":1,"schema":"nested"},"schema":"own"}"#,
            r#"{"metadata":{"a":1,"schema":"nested"}}"#,
            r#"{"a,\"schema":"other","schema":"own"}"#,
            r#"{"id":1,"schema":"first","schema":"second"}"#,
            r#"{"subject":"a,"schema":"own"}"#,
            r#"["a","schema":"own"]"#,
        ] {
            assert_same_result(record.as_bytes());
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 2000, rng_seed: RngSeed::Fixed(1), ..Default::default() })]

        #[test]
        fn whole_and_damaged_records_are_read_as_by_the_general_parser(
            text in r#"(["\\\n]|[ -~é€]{1,10}){0,8}"#,
            place: Index,
            byte: u8,
        ) {
            let mut record = json!({"id": 1, "schema": text}).to_string().into_bytes();
            assert_eq!(parse_plain(&record).unwrap().schema, Some(text));
            assert_same_result(&record);
            assert_same_result(&record[..place.index(record.len())]);
            *place.get_mut(&mut record) = byte;
            assert_same_result(&record);
        }
    }
}
