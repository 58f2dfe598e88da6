//! Compares the APIs of this build with the schemas in Kafka's jar.

use crate::support::kafka::kafka_home;
use bytes::Bytes;
use drave::api::ROUTES;
use serde_json::Value;
use std::ops::RangeInclusive;
use std::path::Path;
use storage::compress::{Codec, decompress};

/// APIs of share coordinators. Only brokers use them.
const SHARE_STATE_APIS: RangeInclusive<i64> = 83..=87;
/// Larger than any schema.
const SCHEMA_MAX_BYTES: usize = 1 << 20;

/// The beginnings of the parts of a zip archive, and the lengths of their fixed fields.
const END: &[u8] = b"PK\x05\x06";
const FILE: &[u8] = b"PK\x01\x02";
const FILE_BYTES: usize = 46;
const CONTENT_BYTES: usize = 30;

#[test]
#[ignore = "needs Kafka tools"]
fn every_stable_version_for_clients_is_served() {
    let schemas = request_schemas();
    assert!(schemas.len() > 80, "{} requests", schemas.len());
    let missing: Vec<String> = schemas.iter().filter_map(missing).collect();
    assert!(missing.is_empty(), "\n{}", missing.join("\n"));
}

/// The versions of a request that this build lacks. It may have those of a later release of Kafka too.
fn missing(schema: &Value) -> Option<String> {
    let key = schema["apiKey"].as_i64()?;
    let is_for_brokers = schema["listeners"].as_array()?.contains(&"broker".into());
    let (first, last) = versions(schema["validVersions"].as_str()?)?;
    let last = last - i16::from(schema["latestVersionUnstable"] == true);
    if !is_for_brokers || SHARE_STATE_APIS.contains(&key) {
        return None;
    }
    let route = ROUTES.iter().find(|route| i64::from(route.key) == key);
    let served = route.map(|route| (route.min, route.max));
    let name = &schema["name"];
    let is_served = served.is_some_and(|(min, max)| min == first && max >= last);
    (!is_served).then(|| format!("{name} {first}-{last}, but found {served:?}"))
}

/// `None` for an API that Kafka has removed.
fn versions(text: &str) -> Option<(i16, i16)> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    Some((first.parse().ok()?, last.parse().ok()?))
}

/// The schemas of all requests.
fn request_schemas() -> Vec<Value> {
    let mut jars = kafka_home().join("libs").read_dir().unwrap().map(|entry| entry.unwrap().path());
    let is_of_clients =
        |path: &Path| path.file_name().unwrap().to_string_lossy().starts_with("kafka-clients-");
    let jar = std::fs::read(jars.find(|path| is_of_clients(path)).unwrap()).unwrap();
    let end = jar.windows(END.len()).rposition(|bytes| bytes == END).unwrap();
    let mut at = number(&jar, end + 16, 4);
    let mut schemas = vec![];
    while jar[at..].starts_with(FILE) {
        let name_len = number(&jar, at + 28, 2);
        let name = &jar[at + FILE_BYTES..][..name_len];
        if name.starts_with(b"common/message/") && name.ends_with(b"Request.json") {
            schemas.push(parse(&content(&jar, at)));
        }
        at += FILE_BYTES + name_len + number(&jar, at + 30, 2) + number(&jar, at + 32, 2);
    }
    schemas
}

/// A number with this length in bytes.
fn number(jar: &[u8], at: usize, len: usize) -> usize {
    jar[at..at + len].iter().rev().fold(0, |number, byte| (number << 8) | usize::from(*byte))
}

/// The content of the file with its description at `at`. It is compressed like gzip, without the header and the
/// checksum.
fn content(jar: &[u8], at: usize) -> Bytes {
    let begin = number(jar, at + 42, 4);
    let begin = begin + CONTENT_BYTES + number(jar, begin + 26, 2) + number(jar, begin + 28, 2);
    let compressed = &jar[begin..][..number(jar, at + 20, 4)];
    let [checksum, len] = [16, 24].map(|field| &jar[at + field..][..4]);
    let header = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff];
    let gzip = [&header[..], compressed, checksum, len].concat();
    decompress(Codec::Gzip, gzip.into(), SCHEMA_MAX_BYTES).unwrap()
}

/// Kafka's schemas have comments.
fn parse(schema: &[u8]) -> Value {
    let text = String::from_utf8_lossy(schema);
    let lines: Vec<&str> = text.lines().filter(|line| !line.trim_start().starts_with("//")).collect();
    serde_json::from_str(&lines.join("\n")).unwrap()
}
