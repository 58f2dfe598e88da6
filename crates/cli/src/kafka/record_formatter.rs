//! The form in which both console consumers print records.

use super::console::{Properties, properties};
use crate::terminal::error::CommandError;
use crate::terminal::java_type::JavaType;
use crate::terminal::record_format::{JavaFormat, Part, RecordFormat};
use clap::Args;
use std::path::PathBuf;

/// The properties that print a part of a record, in the order of the parts. The value is printed by default.
const PARTS: &[&str] = &[
    "print.timestamp",
    "print.partition",
    "print.offset",
    "print.delivery",
    "print.epoch",
    "print.headers",
    "print.key",
    "print.value",
];
const OTHER_PROPERTIES: &[&str] = &[
    "key.separator",
    "line.separator",
    "headers.separator",
    "null.literal",
    "key.deserializer",
    "value.deserializer",
    "headers.deserializer",
];

#[derive(Clone, Debug, Args)]
pub(crate) struct FormatterOptions {
    /// print.key, key.separator and so on; may be repeated
    #[arg(long = "formatter-property", alias = "property", value_name = "prop")]
    properties: Vec<String>,
    /// A file of formatter properties
    #[arg(long, value_name = "config file")]
    formatter_config: Option<PathBuf>,
    /// The key deserializer class, such as org.apache.kafka.common.serialization.LongDeserializer
    #[arg(long, value_name = "class")]
    key_deserializer: Option<String>,
    /// The value deserializer class
    #[arg(long, value_name = "class")]
    value_deserializer: Option<String>,
}

impl FormatterOptions {
    pub fn format(&self) -> Result<RecordFormat, CommandError> {
        let mut formatting = properties(self.formatter_config.as_deref(), &self.properties)?;
        let classes =
            [("key.deserializer", &self.key_deserializer), ("value.deserializer", &self.value_deserializer)];
        for (key, class) in classes {
            formatting.extend(class.iter().map(|class| (key.to_owned(), class.clone())));
        }
        format(&formatting)
    }
}

fn format(properties: &Properties) -> Result<RecordFormat, CommandError> {
    let is_known = |key: &&String| PARTS.iter().chain(OTHER_PROPERTIES).any(|known| known == key);
    if let Some(key) = properties.keys().find(|key| !is_known(key)) {
        return Err(CommandError::Usage(format!("{key} is not supported: see drave consume --help")));
    }
    let text = |key: &str, default: &str| properties.get(key).map_or(default, String::as_str).to_owned();
    let separator = text("key.separator", "\t");
    let mut parts = vec![];
    for name in PARTS {
        let is_printed = text(name, if *name == "print.value" { "true" } else { "false" });
        if !is_printed.trim().eq_ignore_ascii_case("true") {
            continue;
        }
        let (prefix, part) = match *name {
            "print.timestamp" => ("", Part::JavaTimestamp),
            "print.delivery" => ("Delivery:", Part::Deliveries("NOT_PRESENT")),
            // Kafka's tools never have the leader epoch.
            "print.epoch" => ("Epoch:", Part::Text("NOT_PRESENT".into())),
            "print.partition" => ("Partition:", Part::Partition),
            "print.offset" => ("Offset:", Part::Offset),
            "print.headers" => {
                let separator = text("headers.separator", ",");
                ("", Part::JavaHeaders { separator, value: java_format(properties, "headers.deserializer")? })
            }
            "print.key" => ("", Part::JavaKey(java_format(properties, "key.deserializer")?)),
            _ => ("", Part::JavaValue(java_format(properties, "value.deserializer")?)),
        };
        let before = if parts.is_empty() { "" } else { &separator };
        parts.extend([Part::Text(format!("{before}{prefix}")), part]);
    }
    parts.push(Part::Text(text("line.separator", "\n")));
    Ok(RecordFormat::Parts(parts))
}

/// The form of a key, value or header whose deserializer is the property `key`.
fn java_format(properties: &Properties, key: &str) -> Result<JavaFormat, CommandError> {
    let unsupported = |class| CommandError::Usage(format!("{key}: {class} is not supported"));
    let kind = match properties.get(key) {
        Some(class) => JavaType::of_deserializer(class).ok_or_else(|| unsupported(class))?,
        None => JavaType::default(),
    };
    let null = properties.get("null.literal").map_or("null", String::as_str).to_owned();
    Ok(JavaFormat { kind, null })
}

#[cfg(test)]
mod tests {
    use super::*;
    use client::ConsumedRecord;
    use storage::batch::TimestampType;

    /// A record in the form that the properties choose. They are separated by spaces.
    fn printed(line: &str) -> std::io::Result<String> {
        let record = ConsumedRecord {
            topic: "words".into(),
            partition: 1,
            offset: 2,
            timestamp: 3,
            timestamp_type: TimestampType::LogAppendTime,
            key: Some("apples".into()),
            value: Some(7_i64.to_be_bytes().to_vec().into()),
            headers: vec![("a".into(), Some("b".into())), ("c".into(), None)],
            deliveries: None,
            is_transactional: false,
        };
        let options: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let format = format(&properties(None, &options).unwrap()).unwrap();
        let mut out = vec![];
        format.write(&record, &[None, None], false, &mut out).map(|()| String::from_utf8(out).unwrap())
    }

    #[test]
    fn properties_choose_the_form_of_a_record() {
        let long = "value.deserializer=org.apache.kafka.common.serialization.LongDeserializer";
        assert_eq!(printed(&format!("{long} print.key=true key.separator==")).unwrap(), "apples=7\n");
        assert_eq!(
            printed("print.value=false print.headers=true headers.separator=; null.literal=-").unwrap(),
            "a:b;c:-\n"
        );
        assert_eq!(
            printed("print.value=false print.timestamp=TRUE print.epoch=true print.delivery=true").unwrap(),
            "LogAppendTime:3\tDelivery:NOT_PRESENT\tEpoch:NOT_PRESENT\n"
        );
        let integer = "value.deserializer=org.apache.kafka.common.serialization.IntegerDeserializer";
        assert!(printed(integer).unwrap_err().to_string().contains("Integer"));
    }
}
