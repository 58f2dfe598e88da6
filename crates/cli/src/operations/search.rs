//! The search for records, in `drave consume` and `drave topic copy`.

mod decoding;
mod json;

use super::position::{POSITIONS, Position};
use super::schemas::decoder::{GroupRecordDecoder, RecordDecoder, searchable};
use super::schemas::registry::RegistryArgs;
use super::target::ClusterArgs;
use crate::terminal::arguments::assignment;
use crate::terminal::error::CommandError;
use crate::terminal::screen::Screen;
use clap::{Args, Parser};
use client::{ClusterClient, ConsumedRecord};
use common::types::counted;
use decoding::SearchDecoder;
use regex::bytes::Regex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use storage::schema_id::RecordPart;

// The part of a topic to read, besides its beginning. A doc comment would replace the description of the command.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct SearchArgs {
    #[arg(long, value_name = "position", help = format!("Stops before this position: {POSITIONS}"), allow_hyphen_values = true)]
    pub until: Option<Position>,
    /// Stops after this many records
    #[arg(short = 'n', long, value_name = "records")]
    pub count: Option<u64>,
    /// Reads only this partition
    #[arg(short, long)]
    pub partition: Option<i32>,
    /// Prints Avro, Protobuf and JSON Schema records as JSON, and fails on undecodable values. Implied by --registry
    #[arg(long)]
    decode: bool,
    #[command(flatten)]
    registry: RegistryArgs,
    #[command(flatten)]
    pub filter: RecordFilter,
}

impl SearchArgs {
    /// Returns the decoder of `--decode`. Without that option, the filter gets a decoder of its own.
    pub async fn prepare_decoding(
        &mut self,
        cluster: &ClusterArgs,
        group_records: Option<GroupRecordDecoder>,
    ) -> Result<Option<RecordDecoder>, CommandError> {
        if self.decode || self.registry.registry.is_some() {
            return self.decoder(cluster, group_records).await.map(Some);
        }
        if self.filter.searched_parts().next().is_some() {
            let decoder = self.decoder(cluster, group_records).await;
            self.filter.decoder = Some(Arc::new(SearchDecoder::new(decoder)));
        }
        Ok(None)
    }

    async fn decoder(
        &self,
        cluster: &ClusterArgs,
        group_records: Option<GroupRecordDecoder>,
    ) -> Result<RecordDecoder, CommandError> {
        let mut decoder = RecordDecoder::new(self.registry.http(cluster, &Screen::Terminal(None)).await?);
        decoder.group_records = group_records;
        Ok(decoder)
    }
}

// The records that a search finds. They meet all conditions.
#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Search")]
pub struct RecordFilter {
    /// Only records with this key
    #[arg(short, long, value_name = "text")]
    key: Option<String>,
    /// Only records whose key, value or a header value matches this pattern
    #[arg(long, value_name = "regular expression")]
    grep: Option<Regex>,
    /// Only records with this header; may be repeated
    #[arg(short = 'H', long = "header", value_name = "name=value", value_parser = assignment)]
    headers: Vec<(String, String)>,
    /// Only records with this field in their JSON value, such as customer.id=17 or items.0=apple; may be repeated
    #[arg(long = "field", value_name = "path=value", value_parser = assignment)]
    fields: Vec<(String, String)>,
    #[arg(skip)]
    not_json: Arc<AtomicU64>,
    #[arg(skip)]
    has_found_fields: Arc<AtomicBool>,
    #[arg(skip)]
    decoder: Option<Arc<SearchDecoder>>,
}

/// The options of a [`RecordFilter`] alone.
#[derive(Parser)]
#[command(no_binary_name = true)]
struct FilterOptions {
    #[command(flatten)]
    filter: RecordFilter,
}

impl RecordFilter {
    /// Parses options such as `--key k1`.
    pub fn parse(options: &[String]) -> Result<RecordFilter, CommandError> {
        let parsed = FilterOptions::try_parse_from(options);
        parsed.map(|options| options.filter).map_err(CommandError::from_parser)
    }

    pub fn is_empty(&self) -> bool {
        self.key.is_none() && self.grep.is_none() && self.headers.is_empty() && self.fields.is_empty()
    }

    /// The parts whose content a condition reads, the key first.
    fn searched_parts(&self) -> impl Iterator<Item = RecordPart> {
        let reads_key = self.grep.is_some() || self.key.is_some();
        let reads_value = self.grep.is_some() || !self.fields.is_empty();
        [reads_key.then_some(RecordPart::Key), reads_value.then_some(RecordPart::Value)].into_iter().flatten()
    }

    /// Whether a record needs [`RecordFilter::decode_and_find`]. For any other, [`RecordFilter::finds`] is enough.
    pub(crate) fn must_decode(&self, record: &ConsumedRecord) -> bool {
        let Some(decoder) = &self.decoder else { return false };
        self.searched_parts().any(|part| decoder.is_encoded(record, part))
    }

    pub(crate) fn finds(&self, record: &ConsumedRecord) -> bool {
        self.matches(record.key.as_deref(), record.value.as_deref(), record.raw_headers())
    }

    /// Counts the record if it does not match, and a part that could have changed that cannot be decoded.
    pub(crate) async fn decode_and_find(
        &self,
        cluster: &mut ClusterClient,
        record: &ConsumedRecord,
    ) -> Result<bool, CommandError> {
        let Some(decoder) = &self.decoder else { return Ok(self.finds(record)) };
        if !self.has_headers(record.raw_headers()) {
            return Ok(false);
        }
        let (mut texts, mut failure) = ([record.key.clone(), record.value.clone()], None);
        for part in self.searched_parts() {
            match decoder.text(cluster, record, part).await? {
                Some(Ok(text)) => texts[part as usize] = Some(text),
                Some(Err(why)) => failure = Some((part, why)),
                None => {}
            }
            if failure.is_none() && !self.has_key(texts[RecordPart::Key as usize].as_deref()) {
                return Ok(false);
            }
        }
        let [key, value] = texts;
        let is_found = self.matches(key.as_deref(), value.as_deref(), record.raw_headers());
        if !is_found && let Some((part, why)) = failure {
            decoder.skip(record, part, &why);
        }
        Ok(is_found)
    }

    pub(crate) fn finds_decoded(&self, record: &ConsumedRecord) -> bool {
        let [key, value] = [&record.key, &record.value].map(|json| json.as_deref().map(searchable));
        self.matches(key.as_deref(), value.as_deref(), record.raw_headers())
    }

    /// Whether a record with these parts meets all conditions.
    pub fn matches<'a>(
        &self,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> + Clone,
    ) -> bool {
        let has_match = |regex: &Regex| {
            let is_match = |text: &[u8]| {
                regex.is_match(text) || json::decoded(text).is_some_and(|text| regex.is_match(&text))
            };
            key.is_some_and(is_match)
                || value.is_some_and(is_match)
                || headers.clone().any(|(_, value)| value.is_some_and(is_match))
        };
        self.has_key(key)
            && self.grep.as_ref().is_none_or(has_match)
            && self.has_headers(headers.clone())
            && (self.fields.is_empty() || value.is_some_and(|value| self.has_fields(value)))
    }

    fn has_key(&self, key: Option<&[u8]>) -> bool {
        self.key.as_ref().is_none_or(|wanted| key == Some(wanted.as_bytes()))
    }

    fn has_headers<'a>(&self, headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> + Clone) -> bool {
        self.headers.iter().all(|(name, value)| {
            let wanted = (name.as_bytes(), Some(value.as_bytes()));
            headers.clone().any(|header| header == wanted)
        })
    }

    fn has_fields(&self, value: &[u8]) -> bool {
        let is_found = self.fields.iter().all(|(path, wanted)| {
            json::has_field(value, path, wanted).unwrap_or_else(|| {
                self.not_json.fetch_add(1, Ordering::Relaxed);
                false
            })
        });
        if is_found {
            self.has_found_fields.store(true, Ordering::Relaxed);
        }
        is_found
    }

    /// The number of values that a field search could not read since the last call.
    pub fn take_unreadable(&self) -> u64 {
        self.not_json.swap(0, Ordering::Relaxed)
    }

    /// The number of records that did not match and could not be decoded, since the last call.
    pub(crate) fn take_undecoded(&self) -> u64 {
        self.decoder.as_ref().map_or(0, |decoder| decoder.take_skipped())
    }

    pub(crate) fn warn_of_misses(&self) {
        if let count @ 1.. = self.take_undecoded() {
            crate::terminal::output::warn(&format!(
                "the search skipped {} not be decoded, and did not match as bytes; if the topic uses schemas, \
                 name their registry with --registry URL, or get the permission to read them",
                counted(count, "record that could|records that could")
            ));
        }
        // Operators, quotes and JSONPath are not rejected, because names and values can contain any character.
        if !self.fields.is_empty() && !self.has_found_fields.load(Ordering::Relaxed) {
            let fields = self.fields.iter().map(|(path, value)| format!("field '{path}' equal to '{value}'"));
            crate::terminal::output::warn(&format!(
                "no selected record has {}. --field tests only equality, is case-sensitive, and reads quotes \
                 and spaces literally; examples: items.0.id=5, name=Ann, paid=true",
                fields.collect::<Vec<_>>().join(" and ")
            ));
        }
        if let count @ 1.. = self.take_unreadable() {
            crate::terminal::output::warn(&format!(
                "--field skipped {} not JSON; --grep searches any format",
                counted(count, "record that is|records that are")
            ));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use storage::batch::TimestampType;

    #[derive(Parser)]
    struct Search {
        #[command(flatten)]
        search: SearchArgs,
    }

    #[test]
    fn a_record_has_to_meet_all_conditions() {
        let record = ConsumedRecord {
            topic: "orders".into(),
            partition: 0,
            offset: 0,
            timestamp: 0,
            timestamp_type: TimestampType::CreateTime,
            key: Some(Bytes::from_static(b"k1")),
            value: Some(Bytes::from_static(
                br#"{"id": 9223372036854775807, "customer": {"name": "Ann"}, "items": ["a", null, true]}"#,
            )),
            headers: vec![("source".into(), Some(Bytes::from_static(b"shop"))), ("empty".into(), None)],
            deliveries: None,
            is_transactional: false,
        };
        let finds = |record: &ConsumedRecord, line: &str| {
            let words = ["search"].into_iter().chain(line.split_whitespace());
            Search::try_parse_from(words).unwrap().search.filter.finds(record)
        };
        for (line, expected) in [
            ("", true),
            ("--key k1", true),
            ("--key k", false),
            ("--grep ^k", true),
            ("--grep (?i)ANN", true),
            ("--grep bob", false),
            ("--grep ^sho", true),
            ("--grep source", false),
            ("--header source=shop", true),
            ("--header source=", false),
            ("--header empty=", false),
            ("--field id=9223372036854775807", true),
            ("--field id=9223372036854775806", false),
            ("--field customer.name=Ann --field items.2=true", true),
            ("--field items.1=null", true),
            ("--field items.x=a", false),
            ("--field customer.name=Ann --key other", false),
        ] {
            assert_eq!(finds(&record, line), expected, "{line}");
        }
        let tombstone = ConsumedRecord { value: None, ..record };
        assert!(finds(&tombstone, "--grep k1") && !finds(&tombstone, "--field id=1"));
        assert!(Search::try_parse_from(["search", "--grep", "("]).is_err());
    }
}
