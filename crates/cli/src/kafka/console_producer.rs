//! `kafka-console-producer.sh`

use super::ToolOptions;
use super::console::{ConsoleOptions, Properties, properties};
use crate::operations::produce::produce;
use crate::terminal::error::CommandError;
use crate::terminal::record_lines::{HeaderFormat, LineFormat};
use clap::Parser;
use regex::bytes::Regex;
use std::path::PathBuf;
use storage::compress::Codec;

/// The properties of Kafka's `LineMessageReader`.
const LINE_PROPERTIES: &[&str] = &[
    "parse.key",
    "key.separator",
    "parse.headers",
    "headers.delimiter",
    "headers.separator",
    "headers.key.separator",
    "ignore.error",
    "null.marker",
];

#[derive(Clone, Debug, Parser)]
#[command(name = "kafka-console-producer.sh", about = "Produces one record for each line of standard input")]
pub(crate) struct ProducerOptions {
    #[command(flatten)]
    console: ConsoleOptions,
    #[arg(long)]
    topic: String,
    /// parse.key, key.separator, parse.headers, headers.delimiter, headers.separator, headers.key.separator,
    /// null.marker or ignore.error; may be repeated
    #[arg(long = "reader-property", alias = "property", value_name = "prop")]
    properties: Vec<String>,
    /// A file of reader properties
    #[arg(long, value_name = "config file")]
    reader_config: Option<PathBuf>,
    /// none, gzip, snappy, lz4 or zstd
    #[arg(long, value_name = "compression-codec", num_args = 0..=1, default_missing_value = "gzip")]
    compression_codec: Option<String>,
    /// Ignored: records are always acknowledged by all in-sync replicas (acks=all)
    #[arg(long = "request-required-acks", value_name = "acks", allow_hyphen_values = true)]
    _acks: Option<String>,
}

impl ToolOptions for ProducerOptions {
    const FAILURE: &'static str = "";
    const MISSING: &'static [(&'static str, &'static str)] =
        &[("--line-reader", "use --reader-property, or drave produce --separator")];
    // All lines that are ready are sent at once, and again after a change of leaders.
    const WITHOUT_EFFECT: &'static [&'static str] = &[
        "batch-size",
        "max-block-ms",
        "max-memory-bytes",
        "max-partition-memory-bytes",
        "message-send-max-retries",
        "metadata-expiry-ms",
        "request-timeout-ms",
        "retry-backoff-ms",
        "socket-buffer-size",
        "sync",
        "timeout",
    ];

    async fn run(self) -> Result<(), CommandError> {
        let format = line_format(&properties(self.reader_config.as_deref(), &self.properties)?)?;
        let codec = self.compression_codec.as_deref().unwrap_or("none");
        let codec =
            Codec::from_name(codec).ok_or_else(|| CommandError::Usage(format!("unknown codec {codec}")))?;
        let mut cluster = self.console.connect(&self.console.properties()?).await?;
        produce(&mut cluster, &self.topic, codec, format).await
    }
}

fn line_format(properties: &Properties) -> Result<LineFormat, CommandError> {
    if let Some(key) = properties.keys().find(|key| !LINE_PROPERTIES.contains(&key.as_str())) {
        return Err(CommandError::Usage(format!("{key} is not supported: see drave produce --help")));
    }
    let is_true =
        |key: &str| properties.get(key).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
    let text = |key: &str, default: &str| properties.get(key).map_or(default, String::as_str).to_owned();
    let header_format = is_true("parse.headers").then(|| header_format(properties)).transpose()?;
    check_different(properties)?;
    Ok(LineFormat {
        separator: is_true("parse.key").then(|| text("key.separator", "\t")),
        header_format,
        null: properties.get("null.marker").cloned(),
        is_lenient: is_true("ignore.error"),
        ..LineFormat::default()
    })
}

fn header_format(properties: &Properties) -> Result<HeaderFormat, CommandError> {
    let text = |key: &str, default: &str| properties.get(key).map_or(default, String::as_str).to_owned();
    let between_headers = Regex::new(&text("headers.separator", ","));
    Ok(HeaderFormat {
        after_headers: text("headers.delimiter", "\t"),
        between_headers: between_headers
            .map_err(|error| CommandError::Usage(format!("headers.separator: {error}")))?,
        after_name: text("headers.key.separator", ":"),
    })
}

/// A line could be read in several ways if two of these texts were equal.
fn check_different(properties: &Properties) -> Result<(), CommandError> {
    let headers = [("headers.delimiter", "\t"), ("headers.separator", ","), ("headers.key.separator", ":")];
    let text = |(key, default): (&str, &str)| properties.get(key).map_or(default, String::as_str).to_owned();
    let null = properties.get("null.marker").cloned();
    let mut known: Vec<(&str, String)> = null.into_iter().map(|null| ("null.marker", null)).collect();
    // The separator of the key may be that of the headers.
    let separator = text(("key.separator", "\t"));
    if known.iter().any(|(_, null)| *null == separator) {
        return Err(CommandError::Usage("null.marker and key.separator may not be equal".into()));
    }
    for part in headers {
        if let Some((other, _)) = known.iter().find(|(_, other)| *other == text(part)) {
            return Err(CommandError::Usage(format!("{other} and {} may not be equal", part.0)));
        }
        known.push((part.0, text(part)));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_have_the_parts_that_the_properties_name() {
        let format = |line: &str| {
            let options: Vec<String> = line.split(' ').map(str::to_owned).collect();
            line_format(&properties(None, &options)?)
        };
        let read =
            |line: &str, mut input: &[u8]| format(line).unwrap().read(&mut input, 100).unwrap().unwrap();
        let record =
            read("parse.key=true key.separator=| null.marker=- parse.headers=TRUE", b"trace:7\tapples|-\n");
        assert_eq!((record.key, record.value), (Some(b"apples".to_vec()), None));
        assert_eq!(record.headers, [(b"trace".to_vec(), Some(b"7".to_vec()))]);
        let record = read("parse.key=true ignore.error=true", b"apples\n");
        assert_eq!((record.key, record.value), (None, Some(b"apples".to_vec())));
        let record = read("parse.headers=true headers.separator=\\|", b"a:1|b:2\tapples\n");
        assert_eq!(record.headers.len(), 2);
        for line in [
            "wrong=1",
            "parse.key",
            "headers.delimiter=,",
            "headers.separator=:",
            "null.marker=: key.separator=:",
            "parse.headers=true headers.separator=(",
        ] {
            assert!(format(line).is_err(), "{line}");
        }
    }
}
