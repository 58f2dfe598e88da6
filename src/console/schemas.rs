//! The registry with which the console decodes records.

use super::decode_group_record;
use cli::{ContentOrigin, RecordDecoder, registry_client};
use client::ClusterClient;
use common::metrics::LogThrottle;
use config::SchemaRegistrySettings;
use metadata::controller::OFFSETS_TOPIC;
use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use storage::batch::Record;
use storage::schema_id::{FramedContent, RecordPart};
use transport::http::{HttpError, HttpLimits};

/// For one schema.
const LIMITS: HttpLimits = HttpLimits { timeout: Duration::from_secs(2), max_response_bytes: 1 << 20 };
/// New schemas for one batch. Other binary values can look like ids.
const MAX_NEW: usize = RecordDecoder::CAPACITY / 2;

static FAILURES: LazyLock<LogThrottle> = LazyLock::new(LogThrottle::default);

pub struct ConsoleSchemas {
    external: Option<Arc<RecordDecoder>>,
    has_built_in: bool,
}

pub enum TopicDecoder {
    None,
    GroupRecords,
    /// With the name of the topic.
    Schemas(Arc<RecordDecoder>, String),
}

impl ConsoleSchemas {
    pub fn new(settings: &SchemaRegistrySettings) -> Result<ConsoleSchemas, HttpError> {
        let has_login = settings.user_info.is_some() || settings.bearer_token.is_some();
        let client = registry_client(settings, LIMITS)?;
        if let (Some(registry), Some(url)) = (&client, &settings.url)
            && has_login
            && !url.0.has_tls
        {
            tracing::warn!(
                "the credentials for {registry} are sent unencrypted; use https in drave.schema.registry.url"
            );
        }
        let external = client.map(|client| Arc::new(RecordDecoder::new(Some(client))));
        Ok(ConsoleSchemas { external, has_built_in: settings.is_built_in() })
    }

    /// The built-in registry applies each user's permissions, so requests do not share its schemas.
    pub fn decoder(&self, topic: &str) -> TopicDecoder {
        if topic == OFFSETS_TOPIC {
            return TopicDecoder::GroupRecords;
        }
        self.external
            .clone()
            .or(self.has_built_in.then(Arc::default))
            .map_or(TopicDecoder::None, |decoder| TopicDecoder::Schemas(decoder, topic.into()))
    }
}

impl TopicDecoder {
    /// Reads the schemas of these records that are not known yet.
    pub async fn load<'a>(&self, cluster: &mut ClusterClient, records: impl Iterator<Item = Record<'a>>) {
        let TopicDecoder::Schemas(decoder, _) = self else { return };
        let ids = BTreeSet::from_iter(
            records.flat_map(|it| RecordPart::BOTH.map(|part| framed(&it, part))).flatten().map(|it| it.id),
        );
        for id in ids.into_iter().filter(|id| decoder.lacks(*id)).take(MAX_NEW) {
            if let Err(error) = decoder.load_with_uses(cluster, id).await {
                return FAILURES.warn(format_args!(
                    "the console cannot read schema {id}: {error}; check drave.schema.registry.*"
                ));
            }
        }
    }

    /// JSON, or the reason why the part cannot be decoded. `None` without a registry or a schema id.
    pub fn decode(&self, record: &Record<'_>, part: RecordPart) -> Option<Result<String, String>> {
        match self {
            TopicDecoder::None => None,
            TopicDecoder::GroupRecords => {
                decode_group_record(record.key?, record.value)?.into_iter().nth(part as usize).map(Ok)
            }
            TopicDecoder::Schemas(decoder, _) => Some(decoder.decode(framed(record, part)?)),
        }
    }

    pub fn origin(&self, record: &Record<'_>, part: RecordPart) -> Option<ContentOrigin> {
        let TopicDecoder::Schemas(decoder, topic) = self else { return None };
        decoder.origin(framed(record, part)?, &part.subject(topic))
    }

    /// The format of the part's schema, by its name in the registry's API.
    pub fn format(&self, record: &Record<'_>, part: RecordPart) -> Option<&'static str> {
        let TopicDecoder::Schemas(decoder, _) = self else { return None };
        Some(decoder.format(framed(record, part)?.id)?.name())
    }
}

fn framed<'a>(record: &Record<'a>, part: RecordPart) -> Option<FramedContent<'a>> {
    part.split([record.key, record.value][part as usize]?, record.headers)
}
