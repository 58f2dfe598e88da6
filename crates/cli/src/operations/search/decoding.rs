//! Decodes records for a search without `--decode`.
//!
//! Such a search must also work without a registry or the permission to read it, and in binary content that only
//! resembles a schema id. It therefore reads the bytes of a part that it cannot decode, and reports that.

use crate::operations::schemas::decoder::{RecordDecoder, searchable};
use crate::terminal::error::CommandError;
use crate::terminal::output::{visible, warn};
use bytes::Bytes;
use client::{ClusterClient, ConsumedRecord};
use std::collections::BTreeSet;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use storage::schema_id::{FramedContent, RecordPart, SchemaId};
use storage::sync::Mutex;

/// Ids without a schema, in keys and again in values. Hashes resemble ever new ids, and each would cost a request.
const MAX_MISSING_IDS: usize = RecordDecoder::CAPACITY / 4;

/// The text that a search reads, or the reason why there is none.
type PartText = Result<Bytes, String>;

#[derive(Default)]
pub(super) struct SearchDecoder {
    decoder: RecordDecoder,
    /// The reason why the registry will answer no request of this command.
    refusal: OnceLock<String>,
    /// Of keys, and of values.
    missing_ids: [Mutex<BTreeSet<SchemaId>>; 2],
    skipped: AtomicU64,
    has_warned: AtomicBool,
}

impl std::fmt::Debug for SearchDecoder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("SearchDecoder").finish_non_exhaustive()
    }
}

impl SearchDecoder {
    /// Invalid settings of a registry do not stop a search, which may never need it.
    pub fn new(decoder: Result<RecordDecoder, CommandError>) -> SearchDecoder {
        match decoder {
            Ok(decoder) => SearchDecoder { decoder, ..SearchDecoder::default() },
            Err(error) => {
                SearchDecoder { refusal: OnceLock::from(error.to_string()), ..SearchDecoder::default() }
            }
        }
    }

    pub fn is_encoded(&self, record: &ConsumedRecord, part: RecordPart) -> bool {
        self.decoder.group_records_of(record).is_some() || framed(record, part).is_some()
    }

    /// `None` if the part is not encoded. Fails only in an outage, after which the same search can succeed.
    pub async fn text(
        &self,
        cluster: &mut ClusterClient,
        record: &ConsumedRecord,
        part: RecordPart,
    ) -> Result<Option<PartText>, CommandError> {
        if let Some(decode) = self.decoder.group_records_of(record) {
            let texts = record.key.as_deref().and_then(|key| decode(key, record.value.as_deref()));
            let text = texts.map(|texts| Bytes::from(texts[part as usize].clone()));
            return Ok(content(record, part).map(|_| text.ok_or_else(|| "unknown record type".to_owned())));
        }
        let Some(framed) = framed(record, part) else { return Ok(None) };
        // Content of JSON Schema needs no registry.
        if framed.content.starts_with(b"{\"") && framed.content.ends_with(b"}") {
            return Ok(Some(Ok(Bytes::copy_from_slice(framed.content))));
        }
        if self.decoder.lacks(framed.id) && self.obstacle(framed.id, part).is_none() {
            Box::pin(self.load(cluster, framed.id, part)).await?;
        }
        Ok(Some(match self.decoder.decode(framed) {
            Ok(json) => Ok(Bytes::copy_from_slice(&searchable(json.as_bytes()))),
            Err(why) if self.decoder.has_schema(framed.id) => Err(why),
            Err(why) => Err(self.obstacle(framed.id, part).unwrap_or(why)),
        }))
    }

    /// The reason for not asking the registry.
    fn obstacle(&self, id: SchemaId, part: RecordPart) -> Option<String> {
        if let Some(why) = self.refusal.get() {
            return Some(why.clone());
        }
        let missing = self.missing_ids[part as usize].lock();
        let is_exhausted = missing.len() >= MAX_MISSING_IDS && !missing.contains(&id);
        is_exhausted
            .then(|| format!("schema {id} was not looked up, because too many other ids had no schema"))
    }

    async fn load(
        &self,
        cluster: &mut ClusterClient,
        id: SchemaId,
        part: RecordPart,
    ) -> Result<(), CommandError> {
        match self.decoder.load(cluster, id).await {
            Ok(()) => {}
            Err(error) if error.may_be_outage() => return Err(error),
            // The user may be permitted to read other schemas.
            Err(CommandError::Registry(error)) if error.status() == 403 => {}
            Err(error) => _ = self.refusal.get_or_init(|| error.to_string()),
        }
        if !self.decoder.has_schema(id) {
            self.missing_ids[part as usize].lock().insert(id);
        }
        Ok(())
    }

    /// Counts a record that might have matched if this part had been decoded. Names the first one.
    pub fn skip(&self, record: &ConsumedRecord, part: RecordPart, why: &str) {
        self.skipped.fetch_add(1, Ordering::Relaxed);
        if !self.has_warned.swap(true, Ordering::Relaxed) {
            let ConsumedRecord { topic, partition, offset, .. } = record;
            warn(&format!(
                "the {} of {topic}:{partition}:{offset} seems to have a schema, but cannot be decoded: {}",
                part.name(),
                visible(why)
            ));
        }
    }

    /// The number of skipped records since the last call.
    pub fn take_skipped(&self) -> u64 {
        self.skipped.swap(0, Ordering::Relaxed)
    }
}

fn content(record: &ConsumedRecord, part: RecordPart) -> Option<&[u8]> {
    match part {
        RecordPart::Key => record.key.as_deref(),
        RecordPart::Value => record.value.as_deref(),
    }
}

fn framed(record: &ConsumedRecord, part: RecordPart) -> Option<FramedContent<'_>> {
    part.split(content(record, part)?, record.raw_headers())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn binary_keys_do_not_use_up_the_lookups_of_values() {
        let search = SearchDecoder::default();
        let ids = (1..).map(SchemaId::Number).take(MAX_MISSING_IDS);
        search.missing_ids[RecordPart::Key as usize].lock().extend(ids);
        let may_ask = |id, part| search.obstacle(SchemaId::Number(id), part).is_none();
        assert!(!may_ask(1000, RecordPart::Key));
        assert!(may_ask(1, RecordPart::Key) && may_ask(1000, RecordPart::Value));
    }
}
