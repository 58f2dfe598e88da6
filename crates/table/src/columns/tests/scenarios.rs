//! Runs the files in `scenarios`, whose paragraphs each describe one table. `DRAVE_BLESS=1` rewrites their results.
//! Tables store the mapping, so a changed result is a changed format.
//!
//! | line | meaning |
//! |---|---|
//! | `AVRO`, `PROTOBUF` or `JSON`, and a schema | adds the schema, which the next values use |
//! | `value JSON`, `message NAME JSON` | a value that the schema's encoder writes |
//! | `text TEXT`, `hex BYTES` | a value with this content |
//! | `stored` | also shows the stored JSON, and the Iceberg and Parquet schemas |
//! | an indented line | continues the one before |
//! | `>` | a result: a column, or a row without its nulls |

use super::*;
use std::path::Path;

pub(super) const FILES: [(&str, &str); 5] = [
    ("avro", include_str!("scenarios/avro.txt")),
    ("protobuf", include_str!("scenarios/protobuf.txt")),
    ("json", include_str!("scenarios/json.txt")),
    ("evolution", include_str!("scenarios/evolution.txt")),
    ("stored", include_str!("scenarios/stored.txt")),
];

/// The table and the values of a paragraph.
pub(super) fn load(paragraph: &str) -> (Topic, Vec<Vec<u8>>) {
    let (mut topic, mut values) = (Topic::default(), vec![]);
    for line in paragraph.replace("\n ", " ").lines() {
        match line.split_once(' ').unwrap_or((line, "")) {
            ("#" | ">" | "stored", _) => {}
            ("value", json) => values.push(topic.encode(None, json)),
            ("message", rest) => {
                values.extend(rest.split_once(' ').map(|(name, json)| topic.encode(Some(name), json)))
            }
            ("text", text) => values.push(topic.frame(text.as_bytes())),
            ("hex", digits) => values.push(topic.frame(&hex::decode(digits.replace(' ', "")).unwrap())),
            (kind, text) => topic.add(kind.parse().unwrap(), text),
        }
    }
    (topic, values)
}

fn run(paragraph: &str) -> String {
    let (topic, values) = load(paragraph);
    let (stored, fields) = (serde_json::to_string(&topic.columns).unwrap(), topic.columns.iceberg_fields());
    assert_eq!(serde_json::from_str::<TableColumns>(&stored).unwrap(), topic.columns);
    let mut results = Vec::from_iter(fields.as_array().unwrap()[7..].iter().map(describe_field));
    results.extend(topic.convert(&values).iter().map(Value::to_string));
    if paragraph.lines().any(|line| line == "stored") {
        results.push(stored);
        results.extend(fields.as_array().unwrap().iter().map(Value::to_string));
        let reader =
            SerializedFileReader::new(topic.write(ValueKind::Schema, &with_values(&values)).unwrap().0)
                .unwrap();
        let mut schema = vec![];
        parquet::schema::printer::print_schema(&mut schema, reader.metadata().file_metadata().schema());
        results.extend(String::from_utf8(schema).unwrap().lines().map(String::from));
    }
    let steps = paragraph.lines().filter(|line| !line.starts_with('>')).map(|line| format!("{line}\n"));
    steps.chain(results.iter().map(|line| format!("> {line}\n"))).collect()
}

fn describe_field(field: &Value) -> String {
    format!("{} {}: {}", field["id"], field["name"].as_str().unwrap(), describe(&field["type"]))
}

fn describe(kind: &Value) -> String {
    match kind["type"].as_str() {
        Some("struct") => {
            format!(
                "{{{}}}",
                Vec::from_iter(kind["fields"].as_array().unwrap().iter().map(describe_field)).join(", ")
            )
        }
        Some("list") => format!("list<{}>", describe(&kind["element"])),
        Some(_) => format!("map<{}, {}>", describe(&kind["key"]), describe(&kind["value"])),
        None => kind.as_str().unwrap().into(),
    }
}

#[test]
fn scenarios_have_their_recorded_results() {
    for (name, expected) in FILES {
        let found = Vec::from_iter(expected.split("\n\n").map(run)).join("\n");
        if std::env::var_os("DRAVE_BLESS").is_some() {
            let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/columns/tests/scenarios");
            std::fs::write(folder.join(format!("{name}.txt")), found).unwrap();
        } else {
            found
                .split("\n\n")
                .zip(expected.split("\n\n"))
                .for_each(|(found, expected)| assert_eq!(found, expected));
        }
    }
}

/// The encoder passes the strings of a column on in batches.
#[test]
fn many_rows_equal_few() {
    let (topic, values) = load(FILES[0].1.split("\n\n").find(|it| it.starts_with("# Unions")).unwrap());
    let many = Vec::from_iter(values.iter().cycle().take(3000).cloned());
    assert!(topic.convert(&many).iter().eq(topic.convert(&values).iter().cycle().take(3000)));
}
