//! The search for records, in `drave consume` and `drave topic copy`.

mod json;

use super::position::{POSITIONS, Position};
use super::schemas::decoder::{RecordDecoder, searchable};
use super::schemas::registry::RegistryArgs;
use super::target::ClusterArgs;
use crate::terminal::arguments::assignment;
use crate::terminal::error::CommandError;
use crate::terminal::screen::Screen;
use clap::{Args, Parser};
use client::ConsumedRecord;
use common::types::counted;
use regex::bytes::Regex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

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
    /// Decodes Avro, Protobuf and JSON Schema records to JSON, for searching and printing. Implied by --registry
    #[arg(long)]
    decode: bool,
    #[command(flatten)]
    registry: RegistryArgs,
    #[command(flatten)]
    pub filter: RecordFilter,
}

impl SearchArgs {
    pub async fn decoder(&self, cluster: &ClusterArgs) -> Result<Option<RecordDecoder>, CommandError> {
        if !self.decode && self.registry.registry.is_none() {
            return Ok(None);
        }
        Ok(Some(RecordDecoder::new(self.registry.http(cluster, &Screen::Terminal(None)).await?)))
    }
}

// The records that a search finds. They meet all conditions.
#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Search")]
pub struct RecordFilter {
    /// Only records with this key
    #[arg(short, long, value_name = "text")]
    key: Option<String>,
    /// Only records whose key or value matches this pattern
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

    pub fn finds(&self, record: &ConsumedRecord) -> bool {
        self.matches(record.key.as_deref(), record.value.as_deref(), record.raw_headers())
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
        let has_header = |(name, value): &(String, String)| {
            let wanted = (name.as_bytes(), Some(value.as_bytes()));
            headers.clone().any(|header| header == wanted)
        };
        let has_match = |regex: &Regex| {
            [key, value].iter().flatten().any(|text| {
                regex.is_match(text) || json::decoded(text).is_some_and(|text| regex.is_match(&text))
            })
        };
        self.key.as_ref().is_none_or(|wanted| key == Some(wanted.as_bytes()))
            && self.grep.as_ref().is_none_or(has_match)
            && self.headers.iter().all(has_header)
            && (self.fields.is_empty() || value.is_some_and(|value| self.has_fields(value)))
    }

    fn has_fields(&self, value: &[u8]) -> bool {
        let is_found = self.fields.iter().all(|(path, wanted)| {
            json::has_field(value, path, wanted).unwrap_or_else(|| {
                self.not_json.fetch_add(1, Ordering::Relaxed);
                false
            })
        });
        self.has_found_fields.fetch_or(is_found, Ordering::Relaxed);
        is_found
    }

    /// The number of values that a field search could not read since the last call.
    pub fn take_unreadable(&self) -> u64 {
        self.not_json.swap(0, Ordering::Relaxed)
    }

    pub(crate) fn warn_of_misses(&self) {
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
                "--field skipped {} not JSON; --grep searches any format, and --decode reads \
                 Avro and Protobuf",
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
