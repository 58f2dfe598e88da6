//! Shows keys and values as JSON, for `drave consume` and the console.

use super::registry::{RegistryClient, SchemaName};
use crate::terminal::error::CommandError;
use crate::terminal::output::{visible, warn};
use crate::terminal::record_format::RecordFormat;
use crate::terminal::record_lines::PartTypes;
use client::{ClusterClient, ConsumedRecord};
use futures_util::future::LocalBoxFuture;
use schema::registry::RegistryCode;
use schema::{ParsedSchema, SchemaType, SubjectVersion, ValueTypes};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use storage::schema_id::{FramedContent, RecordPart, SchemaId};
use storage::sync::Mutex;
use tokio::time::Instant;
use transport::http::HttpClient;

const MAX_WARNINGS: u64 = 20;
/// Subjects that are kept for one schema, and types that one description lists.
const MAX_LISTED: usize = 20;
/// For the texts of the schemas in memory, and the reasons for missing ones. One schema has at most half of it.
const MAX_KNOWN_BYTES: usize = 16 << 20;
/// An id without a schema is looked up again after this time.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// Converts the key and value of a record in `__consumer_offsets` to JSON. Only the server knows their format.
pub type GroupRecordDecoder = fn(&[u8], Option<&[u8]>) -> Option<[String; 2]>;

#[derive(Default)]
pub struct RecordDecoder {
    /// `None` for the cluster's built-in registry.
    http: Option<HttpClient>,
    pub(crate) group_records: Option<GroupRecordDecoder>,
    known: Mutex<BTreeMap<SchemaId, KnownSchema>>,
    /// Of keys, and of values.
    failures: [AtomicU64; 2],
    /// The format in which the records are printed, if that output could be imported.
    pub(crate) export_format: Option<RecordFormat>,
    has_warned_of_types: AtomicBool,
}

/// The type and the schema of a key or value, for people.
pub struct ContentOrigin {
    /// The name of its type, or else of the first branch of a union in it, if the topic's records can have others.
    pub variant: Option<String>,
    pub description: String,
}

struct KnownSchema {
    /// The error is a reason for the user.
    schema: Result<Arc<ParsedSchema>, String>,
    format: Option<SchemaType>,
    /// The subjects and versions. Only the console reads them.
    uses: Vec<(String, i32)>,
    read_at: Instant,
}

impl KnownSchema {
    fn bytes(&self) -> usize {
        self.schema.as_ref().map_or_else(String::len, |schema| schema.text_bytes)
    }
}

impl std::fmt::Debug for RecordDecoder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("RecordDecoder").finish_non_exhaustive()
    }
}

impl RecordDecoder {
    /// Schemas in memory.
    pub const CAPACITY: usize = 200;

    pub fn new(http: Option<HttpClient>) -> RecordDecoder {
        RecordDecoder { http, ..RecordDecoder::default() }
    }

    pub fn lacks(&self, id: SchemaId) -> bool {
        self.known
            .lock()
            .get(&id)
            .is_none_or(|it| it.schema.is_err() && it.read_at.elapsed() > RETRY_INTERVAL)
    }

    pub(crate) fn has_schema(&self, id: SchemaId) -> bool {
        self.known.lock().get(&id).is_some_and(|known| known.schema.is_ok())
    }

    /// `None` unless the record is one of a group coordinator.
    pub(crate) fn group_records_of(&self, record: &ConsumedRecord) -> Option<GroupRecordDecoder> {
        self.group_records.filter(|_| &*record.topic == "__consumer_offsets")
    }

    /// A missing or invalid schema concerns just its own records. Any other error can be corrected, so a group must not
    /// read on.
    pub(crate) async fn load(&self, cluster: &mut ClusterClient, id: SchemaId) -> Result<(), CommandError> {
        let mut registry = RegistryClient::new(self.http.as_ref(), cluster);
        let found = registry.find(&SchemaName::Id(id)).await;
        let format =
            found.as_ref().ok().and_then(|it| it.schema_type.as_deref().unwrap_or("AVRO").parse().ok());
        let parsed = match found {
            Ok(found) => registry.parse(found).await,
            Err(error) => Err(error),
        };
        let (schema, outcome) = match parsed {
            Ok(schema) => (Ok(Arc::new(schema)), Ok(())),
            Err(CommandError::Registry(error))
                if error.error_code / 100 == 404 || error.is(RegistryCode::InvalidSchema) =>
            {
                (Err(error.message), Ok(()))
            }
            Err(CommandError::Registry(error)) if error.status() < 500 => {
                (Err(error.message.clone()), Err(error.into()))
            }
            Err(error) => {
                (Err("the request to the schema registry failed; see the node's log".into()), Err(error))
            }
        };
        // The registry chooses the length of its messages.
        let schema = schema.map_err(|why: String| format!("{why:.1000}"));
        self.remember(id, KnownSchema { schema, format, uses: vec![], read_at: Instant::now() });
        outcome
    }

    /// Also loads the subjects and versions that have the schema.
    pub fn load_with_uses<'a>(
        &'a self,
        cluster: &'a mut ClusterClient,
        id: SchemaId,
    ) -> LocalBoxFuture<'a, Result<(), CommandError>> {
        Box::pin(async move {
            self.load(cluster, id).await?;
            self.load_uses(cluster, id).await;
            Ok(())
        })
    }

    /// Another registry may lack this request, and none has it for a GUID. The id then stands alone.
    async fn load_uses(&self, cluster: &mut ClusterClient, id: SchemaId) {
        if matches!(id, SchemaId::Guid(_)) || self.schema(id).is_err() {
            return;
        }
        let mut registry = RegistryClient::new(self.http.as_ref(), cluster);
        let uses =
            registry.get::<Vec<SubjectVersion>>(format!("/schemas/ids/{id}/versions?deleted=true")).await;
        let uses =
            uses.into_iter().flatten().filter_map(|it| Some((format!("{:.300}", it.subject?), it.version?)));
        if let Some(known) = self.known.lock().get_mut(&id) {
            known.uses = uses.take(MAX_LISTED).collect();
        }
    }

    fn remember(&self, id: SchemaId, new: KnownSchema) {
        let mut known = self.known.lock();
        known.remove(&id);
        let mut bytes = new.bytes() + known.values().map(KnownSchema::bytes).sum::<usize>();
        // Other binary data can look like ids, and must not displace real schemas.
        while (known.len() >= RecordDecoder::CAPACITY || bytes > MAX_KNOWN_BYTES)
            && let Some((&oldest, _)) = known.iter().min_by_key(|(_, it)| (it.schema.is_ok(), it.read_at))
        {
            bytes -= known.remove(&oldest).map_or(0, |it| it.bytes());
        }
        known.insert(id, new);
    }

    pub fn format(&self, id: SchemaId) -> Option<SchemaType> {
        self.known.lock().get(&id)?.format
    }

    /// A share group counts a delivery even if the command then fails, so a wrong URL must fail earlier.
    pub(crate) async fn check_registry(&self, cluster: &mut ClusterClient) -> Result<(), CommandError> {
        match RegistryClient::new(self.http.as_ref(), cluster)
            .get::<Vec<String>>("/subjects?limit=1".into())
            .await
        {
            Err(CommandError::Registry(error)) if error.status() == 403 => Ok(()),
            outcome => outcome.map(drop),
        }
    }

    fn schema(&self, id: SchemaId) -> Result<Arc<ParsedSchema>, String> {
        let schema = self.known.lock().get(&id).map(|known| known.schema.clone());
        schema
            .unwrap_or_else(|| Err("it has not been read from the registry yet; search again".into()))
            .map_err(|why| format!("schema {id}: {why}"))
    }

    /// Returns JSON, or the reason why the content cannot be decoded.
    pub fn decode(&self, FramedContent { id, suffix, content }: FramedContent<'_>) -> Result<String, String> {
        self.schema(id)?.decode(suffix, content).map_err(|why| format!("schema {id}: {why}"))
    }

    /// Names only `subject`, which is that of the record's topic. The user may not be allowed to see the others.
    pub fn origin(
        &self,
        FramedContent { id, suffix, content }: FramedContent<'_>,
        subject: &str,
    ) -> Option<ContentOrigin> {
        let schema = self.schema(id).ok()?;
        let ValueTypes { name, mut fields, incomplete, .. } = schema.decode_typed(suffix, content).ok()?.1;
        fields.remove("");
        let version = self.known.lock().get(&id)?.uses.iter().rfind(|it| it.0 == subject).map(|it| it.1);
        let mut parts = Vec::from_iter(name.iter().map(|name| format!("Type {name}")));
        parts.extend(version.map(|number| format!("version {number} of {subject}")));
        parts.push(format!("schema {id}"));
        parts.extend(fields.iter().take(MAX_LISTED).map(|(path, name)| format!("{path:.200} is {name}")));
        parts.extend((fields.len() > MAX_LISTED).then(|| "…".into()));
        parts.extend(incomplete.map(|why| format!("not shown in full, because {why}")));
        let variant = name.filter(|_| version.is_none() || schema.type_names().len() > 1);
        let variant = variant.or_else(|| fields.into_values().find(|name| name != "bytes"));
        let variant = variant.and_then(|name| name.rsplit('.').next().map(Into::into));
        Some(ContentOrigin { variant, description: parts.join(" · ") })
    }

    /// A part that cannot be decoded stays as it is, with a warning.
    pub(crate) async fn decoded(
        &self,
        cluster: &mut ClusterClient,
        record: &ConsumedRecord,
    ) -> Result<(ConsumedRecord, PartTypes), CommandError> {
        let (mut decoded, mut types) = (record.clone(), PartTypes::default());
        let group_records = self.group_records_of(record);
        let texts = group_records.and_then(|decode| decode(record.key.as_ref()?, record.value.as_deref()));
        for (part, bytes) in RecordPart::BOTH.into_iter().zip([&mut decoded.key, &mut decoded.value]) {
            let Some(bytes) = bytes else { continue };
            let text = match part.split(bytes, record.raw_headers()) {
                _ if group_records.is_some() => {
                    texts.as_ref().map(|it| it[part as usize].clone()).ok_or("unknown record type".into())
                }
                Some(framed) => {
                    if self.lacks(framed.id) {
                        Box::pin(self.load(cluster, framed.id)).await?;
                    }
                    self.decode_for_output(record, part, framed, &mut types[part as usize])
                }
                None if part == RecordPart::Key || str::from_utf8(bytes).is_ok() => continue,
                None => Err("it has no schema id".into()),
            };
            match text {
                Ok(text) => {
                    *bytes = text.into();
                    // A copy of the text must not claim to be encoded.
                    decoded.headers.retain(|(name, _)| name.as_bytes() != part.header());
                }
                Err(why) => self.report(record, part, &why),
            }
        }
        Ok((decoded, types))
    }

    /// Sets `exported` for JSON output. Other formats have no place for the types, and get a warning if they need them.
    fn decode_for_output(
        &self,
        ConsumedRecord { topic, partition, offset, .. }: &ConsumedRecord,
        part: RecordPart,
        framed @ FramedContent { id, suffix, content }: FramedContent<'_>,
        exported: &mut Option<Box<ValueTypes>>,
    ) -> Result<String, String> {
        let is_json = self.export_format == Some(RecordFormat::Json);
        let is_printed = self.export_format.as_ref().is_some_and(|format| format.prints(part));
        if !is_printed || self.has_warned_of_types.load(Ordering::Relaxed) {
            return self.decode(framed);
        }
        *exported = is_json.then(|| ValueTypes::undecoded().into());
        let schema = self.schema(id)?;
        let (json, mut types) =
            schema.decode_typed(suffix, content).map_err(|why| format!("schema {id}: {why}"))?;
        if is_json {
            types.id = if let SchemaId::Number(id) = id { id.into() } else { id.to_string().into() };
            *exported = Some(types.into());
        } else if schema.needs_types(&json, &types) {
            self.has_warned_of_types.store(true, Ordering::Relaxed);
            warn(&format!(
                "warning: this format omits types, so `drave produce --encode` cannot restore the {} of \
                 {topic}:{partition}:{offset} from it; to import records, use --output json",
                part.name()
            ));
        }
        Ok(json)
    }

    fn report(
        &self,
        ConsumedRecord { topic, partition, offset, .. }: &ConsumedRecord,
        part: RecordPart,
        why: &str,
    ) {
        match self.failures[part as usize].fetch_add(1, Ordering::Relaxed) {
            ..MAX_WARNINGS => warn(&format!(
                "cannot decode the {} of {topic}:{partition}:{offset}: {}",
                part.name(),
                visible(why)
            )),
            MAX_WARNINGS => warn(&format!("further {}s that cannot be decoded are not listed", part.name())),
            _ => {}
        }
    }

    /// Fails if values were left undecoded since the last call. Keys are often plain numbers that resemble ids.
    pub(crate) fn verdict(&self) -> Result<(), CommandError> {
        match self.failures[RecordPart::Value as usize].swap(0, Ordering::Relaxed) {
            0 => Ok(()),
            count => Err(CommandError::Refused(format!("values that could not be decoded: {count}"))),
        }
    }
}

/// Decoded content as a search sees it: users type a string without its quotes.
pub fn searchable(json: &[u8]) -> Cow<'_, [u8]> {
    serde_json::from_slice::<String>(json).map_or(json.into(), |text| text.into_bytes().into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use schema::{SchemaImports, SchemaSource};

    #[test]
    fn the_schemas_in_memory_never_exceed_their_limit() {
        let text = format!(r#"{{"type":"fixed","name":"A","size":1,"doc":"{}"}}"#, "x".repeat(3 << 20));
        let mut imports = SchemaImports::of(SchemaSource { text, ..SchemaSource::default() }).unwrap();
        assert_eq!(imports.next_missing(), None);
        let (decoder, large) = (RecordDecoder::default(), Arc::new(ParsedSchema::new(&imports).unwrap()));
        for id in (1..10).map(SchemaId::Number) {
            decoder.remember(
                id,
                KnownSchema {
                    schema: Ok(large.clone()),
                    format: None,
                    uses: vec![],
                    read_at: Instant::now(),
                },
            );
            assert!(!decoder.lacks(id));
            assert!(decoder.known.lock().values().map(KnownSchema::bytes).sum::<usize>() <= MAX_KNOWN_BYTES);
        }
        assert_eq!(decoder.known.lock().len(), 5);
    }
}
