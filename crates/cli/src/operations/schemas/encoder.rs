//! Encodes the JSON input of `drave produce` with registered schemas.

use super::registry::{RegistryArgs, RegistryClient, SchemaName, versions_of};
use crate::operations::record_warning::{RecordWarning, is_tombstone};
use crate::operations::target::ClusterArgs;
use crate::terminal::error::CommandError;
use crate::terminal::output::{visible, warn};
use crate::terminal::record_lines::InputRecord;
use crate::terminal::screen::Screen;
use clap::Args;
use client::ClusterClient;
use schema::{EncodedValue, SchemaType, TypedEncoder};
use serde_json::Value;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use storage::schema_id::{RecordPart, SchemaId};
use tokio::time::timeout;

/// The longest delay that a warning is worth. Producing must not depend on the registry.
const WARNING_TIME: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Schemas")]
pub(crate) struct EncodeArgs {
    /// Encodes each value from JSON, with the latest schema of the subject TOPIC-value
    #[arg(long)]
    encode: bool,
    /// Encodes each key from JSON, with the latest schema of the subject TOPIC-key
    #[arg(long)]
    encode_key: bool,
    /// Encodes values with this schema: a subject, subject@version or an id
    #[arg(long, value_name = "schema")]
    value_schema: Option<SchemaName>,
    /// Encodes keys with this schema
    #[arg(long, value_name = "schema")]
    key_schema: Option<SchemaName>,
    /// The Protobuf message or Avro union branch of the values. Defaults to the type in an export, or to the first one
    #[arg(long, value_name = "name")]
    message: Option<String>,
    /// The Protobuf message or Avro union branch of the keys
    #[arg(long, value_name = "name")]
    key_message: Option<String>,
    /// Puts the schema's GUID into a header, instead of its id in front of the key or value
    #[arg(long)]
    id_in_header: bool,
    #[command(flatten)]
    registry: RegistryArgs,
}

pub(crate) struct PartEncoder {
    part: RecordPart,
    id: Vec<u8>,
    is_id_in_header: bool,
    encode: TypedEncoder,
    /// Scripts rely on conversions, and on the first type that fits, so they get a warning. A page refuses the record.
    accepts_doubts: bool,
    has_warned: [AtomicBool; 3],
}

/// The reasons for a warning, each of which is given once.
enum Doubt {
    Ambiguity,
    Change,
    OtherPart,
}

impl EncodeArgs {
    pub async fn encoders(
        &self,
        topic: &str,
        cluster: &mut ClusterClient,
        target: &ClusterArgs,
        screen: &Screen,
    ) -> Result<Vec<PartEncoder>, CommandError> {
        let mut encoders = vec![];
        for part in [RecordPart::Key, RecordPart::Value] {
            if let Some(name) = self.schema(part, topic) {
                let http = self.registry.http(target, screen).await?;
                encoders.push(
                    self.encoder(&mut RegistryClient::new(http.as_ref(), cluster), part, &name, screen)
                        .await?,
                );
            }
        }
        if self.key_message.is_some() && self.schema(RecordPart::Key, topic).is_none() {
            return Err(CommandError::Usage("--key-message needs --encode-key or --key-schema".into()));
        }
        if encoders.is_empty()
            && (self.message.is_some() || self.id_in_header || self.registry.registry.is_some())
        {
            return Err(CommandError::Usage("nothing would be encoded: add --encode or --encode-key".into()));
        }
        Ok(encoders)
    }

    /// The warnings for keys and values whose encoding may differ from that of the topic's records.
    pub async fn warnings(
        &self,
        topic: &str,
        cluster: &mut ClusterClient,
        target: &ClusterArgs,
        screen: &Screen,
    ) -> Vec<RecordWarning> {
        let Ok(http) = self.registry.http(target, screen).await else { return vec![] };
        let mut registry = RegistryClient::new(http.as_ref(), cluster);
        let parts = [RecordPart::Value, RecordPart::Key];
        let lists = Box::pin(
            registry.get_each::<Vec<i32>>(parts.map(|part| versions_of(&part.subject(topic))).into()),
        );
        let Ok(Ok(lists)) = timeout(WARNING_TIME, lists).await else { return vec![] };
        let mut warnings = vec![];
        for (part, versions) in parts.into_iter().zip(lists) {
            let (subject, Ok(versions)) = (part.subject(topic), versions) else { continue };
            if self.schema(part, topic).is_none() {
                warnings.push(plain_warning(part, &subject, screen));
            } else if part == RecordPart::Key && self.key_schema.is_none() && versions.len() > 1 {
                let text = format!(
                    "warning: subject {subject} has several versions, and a tombstone does not delete a key that was \
                     encoded with an earlier one; name a record of the key with --again and --tombstone"
                );
                warnings.push(RecordWarning { applies: is_tombstone, text });
            }
        }
        warnings
    }

    /// The schema with which a part is to be encoded.
    fn schema(&self, part: RecordPart, topic: &str) -> Option<SchemaName> {
        let (name, is_wanted) = match part {
            RecordPart::Key => (&self.key_schema, self.encode_key),
            RecordPart::Value => (&self.value_schema, self.encode),
        };
        name.clone().or(is_wanted.then(|| SchemaName::Version(part.subject(topic), None)))
    }

    async fn encoder(
        &self,
        registry: &mut RegistryClient<'_>,
        part: RecordPart,
        name: &SchemaName,
        screen: &Screen,
    ) -> Result<PartEncoder, CommandError> {
        let found = registry.find(name).await?;
        // The time and the stack that its validation takes have no limit, so it must not run in a broker.
        if found.schema_type.as_deref() == Some(SchemaType::Json.name()) {
            screen
                .need_terminal()
                .map_err(|it| it.with_advice("for JSON Schema, use drave produce --encode".into()))?;
        }
        let id = match name {
            _ if self.id_in_header => found.guid.map(SchemaId::Guid),
            SchemaName::Id(id) => Some(*id),
            SchemaName::Version(..) => found.id.map(SchemaId::Number),
        };
        let id = id
            .ok_or_else(|| CommandError::Refused("this registry has no GUIDs: omit --id-in-header".into()))?;
        let message = [&self.key_message, &self.message][part as usize].as_deref();
        let encode = registry.parse(found).await?.into_typed_encoder(message);
        let encode = encode.map_err(|error| CommandError::Refused(visible(&error.to_string())))?;
        Ok(PartEncoder {
            part,
            id: id.encode(),
            is_id_in_header: self.id_in_header,
            encode,
            accepts_doubts: matches!(screen, Screen::Terminal(_)),
            has_warned: Default::default(),
        })
    }
}

fn encode_option(part: RecordPart) -> &'static str {
    ["--encode-key", "--encode"][part as usize]
}

fn plain_warning(part: RecordPart, subject: &str, screen: &Screen) -> RecordWarning {
    let applies: fn(&InputRecord) -> bool = match part {
        RecordPart::Key => |record| is_plain(record, RecordPart::Key),
        RecordPart::Value => |record| is_plain(record, RecordPart::Value),
    };
    let option = encode_option(part);
    let remedy = match screen {
        Screen::Terminal(_) => format!("add {option}"),
        Screen::Page(_) => format!("choose \"Encode\", or use `drave produce {option}`"),
    };
    let name = part.name();
    let text = format!(
        "warning: subject {subject} has a schema, but a {name} has no schema id, so deserializers will fail on it; to \
         encode JSON {name}s, {remedy}"
    );
    RecordWarning { applies, text }
}

/// Whether the record has a key or a value that no deserializer of a registry can read.
fn is_plain(record: &InputRecord, part: RecordPart) -> bool {
    let bytes = if part == RecordPart::Key { &record.key } else { &record.value };
    bytes.as_ref().is_some_and(|bytes| part.split(bytes, record.headers()).is_none())
}

/// Warns if only one of the parts that an export has decoded is encoded, because the other remains JSON.
pub(crate) fn encode_record(encoders: &[PartEncoder], record: &mut InputRecord) -> Result<(), CommandError> {
    encoders.iter().try_for_each(|encoder| encoder.apply(record))?;
    let [encoder] = encoders else { return Ok(()) };
    for (part, types) in RecordPart::BOTH.into_iter().zip(&record.types) {
        if part != encoder.part && types.as_ref().is_some_and(|it| !it.id.is_null()) {
            let (name, option) = (part.name(), encode_option(part));
            let text =
                format!("a {name} had a schema too, but is stored as JSON; to encode it, add {option}");
            encoder.warn_once(Doubt::OtherPart, &text);
        }
    }
    Ok(())
}

impl PartEncoder {
    fn warn_once(&self, doubt: Doubt, text: &str) {
        if !self.has_warned[doubt as usize].swap(true, Ordering::Relaxed) {
            warn(&format!("warning: {}", visible(text)));
        }
    }

    /// A null key or value stays null.
    fn apply(&self, record: &mut InputRecord) -> Result<(), CommandError> {
        let (name, types) = (self.part.name(), record.types[self.part as usize].take());
        let is_plain = is_plain(record, self.part);
        let Some(bytes) = (if self.part == RecordPart::Key { &mut record.key } else { &mut record.value })
        else {
            return Ok(());
        };
        let refused = |why: String| {
            let refusal =
                CommandError::Refused(format!("the {name} does not match its schema: {}", visible(&why)));
            if types.as_ref().is_none_or(|it| it.id.is_null()) {
                return refusal;
            }
            refusal.with_advice(format!(
                "name another schema with --{name}-schema, or another type with {}, or remove {name}_schema from the \
                 line to allow a change",
                ["--key-message", "--message"][self.part as usize]
            ))
        };
        let text = str::from_utf8(bytes).map_err(|error| refused(error.to_string()))?;
        let encode = |json: &str| (self.encode)(json, types.as_deref());
        // A string needs no quotes, unless it could be a mistyped object, or is encoded already or was decoded.
        let as_string = || {
            let is_text = is_plain && !text.trim_start().starts_with(['{', '[', '"']);
            let is_edited = || serde_json::from_str::<Value>(text).is_err();
            (is_text && (types.is_none() || is_edited()))
                .then(|| encode(&Value::from(text).to_string()).ok())?
        };
        let EncodedValue { index, content, ambiguity, change } =
            encode(text).or_else(|error| as_string().ok_or_else(|| refused(error.to_string())))?;
        // An export without types may well hold the other type.
        if let Some(why) = ambiguity.clone().filter(|_| record.timestamp.is_some()) {
            return Err(refused(why));
        }
        for (doubt, effect, why) in [
            (Doubt::Ambiguity, "gets the first type that fits, although", ambiguity),
            (Doubt::Change, "is converted, and differs from its export:", change),
        ] {
            match why {
                Some(why) if self.accepts_doubts => {
                    self.warn_once(doubt, &format!("a {name} {effect} {why}"))
                }
                Some(why) => return Err(refused(why)),
                None => {}
            }
        }
        let id = [&self.id[..], &index].concat();
        record.headers.retain(|(name, _)| name != self.part.header());
        if self.is_id_in_header {
            *bytes = content;
            record.headers.push((self.part.header().into(), Some(id)));
        } else {
            *bytes = [id, content].concat();
        }
        Ok(())
    }
}
