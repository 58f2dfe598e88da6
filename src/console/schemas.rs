//! The schemas of a registry, by which Avro values become JSON.

use super::avro::AvroSchema;
use common::config::SchemaRegistrySettings;
use hyper::StatusCode;
use serde::Deserialize;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use storage::sync::Mutex;
use tokio::time::Instant;
use transport::http::{HttpClient, HttpError, HttpLimits, HttpLogin};

/// For one schema.
const LIMITS: HttpLimits = HttpLimits { timeout: Duration::from_secs(2), max_response_bytes: 1 << 20 };
const SCHEMA_TYPES: &str = "application/vnd.schemaregistry.v1+json, application/json, */*;q=0.1";
/// Schemas in memory.
const MAX_KNOWN: usize = 200;
/// New schemas for one batch. Other binary values can look like ids.
const MAX_NEW: usize = MAX_KNOWN / 2;
/// An id without a schema is looked up again after this time.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// The schemas that were read, by id.
#[derive(Default)]
pub struct SchemaCache {
    registry: Option<HttpClient>,
    known: Mutex<HashMap<u32, KnownSchema>>,
    /// Only the first of consecutive failures is logged.
    has_failed: AtomicBool,
}

#[derive(Debug, thiserror::Error)]
enum RegistryError {
    #[error(transparent)]
    Http(#[from] HttpError),
    #[error("status {0}")]
    Status(StatusCode),
    #[error("the response is not a schema: {0}")]
    Malformed(#[from] serde_json::Error),
}

struct KnownSchema {
    /// The error is a reason for the user.
    schema: Result<Arc<AvroSchema>, &'static str>,
    read_at: Instant,
}

/// The response of a registry.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct RegisteredSchema {
    schema: String,
    /// Absent for Avro.
    schema_type: Option<String>,
}

/// The schema id of a value in the format of a registry's serializers: a zero, the id in four bytes, and the content.
fn split_id(value: &[u8]) -> Option<(u32, &[u8])> {
    let (id, content) = value.strip_prefix(&[0])?.split_first_chunk()?;
    Some((u32::from_be_bytes(*id), content))
}

impl SchemaCache {
    pub fn new(settings: &SchemaRegistrySettings) -> Result<SchemaCache, HttpError> {
        let Some(url) = settings.url.as_ref().map(|url| &url.0) else { return Ok(SchemaCache::default()) };
        let mut registry = HttpClient::new(&url.to_string(), settings.trust_store().as_ref(), LIMITS)?;
        let basic = settings.user_info.as_ref().map(|user_info| HttpLogin::Basic(&user_info.0));
        if let Some(login) = basic.or(settings.bearer_token.as_ref().map(HttpLogin::Bearer)) {
            registry = registry.with_login(login)?;
            if !url.has_tls {
                tracing::warn!(
                    "the credentials for {registry} are sent unencrypted; use https in drave.schema.registry.url"
                );
            }
        }
        Ok(SchemaCache { registry: Some(registry), ..SchemaCache::default() })
    }

    pub fn has_registry(&self) -> bool {
        self.registry.is_some()
    }

    /// Reads the schemas of these values that are not known yet.
    pub async fn learn<'a>(&self, values: impl Iterator<Item = &'a [u8]>) {
        let Some(registry) = &self.registry else { return };
        let is_unknown = |id: &u32| match self.known.lock().get(id) {
            Some(known) => known.schema.is_err() && known.read_at.elapsed() > RETRY_INTERVAL,
            None => true,
        };
        let ids: BTreeSet<u32> = values.filter_map(split_id).map(|(id, _)| id).collect();
        for id in ids.into_iter().filter(is_unknown).take(MAX_NEW).collect::<Vec<_>>() {
            let schema = read(registry, id).await;
            let had_failed = self.has_failed.swap(schema.is_err(), Ordering::Relaxed);
            if !had_failed && let Err(error) = &schema {
                tracing::warn!(
                    "the console cannot read schema {id} from {registry}: {error}; check drave.schema.registry.*"
                );
            }
            let has_failed = schema.is_err();
            let schema = match schema {
                Ok(found) => {
                    found.map(Arc::new).ok_or("the registry has no supported Avro schema with this id")
                }
                Err(_) => Err("the request to the schema registry failed; see the node's log"),
            };
            let mut known = self.known.lock();
            if known.len() >= MAX_KNOWN
                && let Some((&oldest, _)) = known.iter().min_by_key(|(_, known)| known.read_at)
            {
                known.remove(&oldest);
            }
            known.insert(id, KnownSchema { schema, read_at: Instant::now() });
            if has_failed {
                return;
            }
        }
    }

    /// The value as JSON, or the reason why it cannot be decoded. `None` without a registry or a schema id.
    pub fn decode(&self, value: &[u8]) -> Option<Result<String, String>> {
        let (id, content) = split_id(value).filter(|_| self.has_registry())?;
        let schema = self.known.lock().get(&id).map(|known| known.schema.clone());
        let schema = schema.unwrap_or(Err("it has not been read from the registry yet; search again"));
        let text = schema
            .and_then(|schema| schema.decode(content).ok_or("the bytes do not match it, or are too many"));
        Some(text.map_err(|why| format!("schema {id}: {why}")))
    }
}

/// `None` if the registry has no Avro schema with this id.
async fn read(registry: &HttpClient, id: u32) -> Result<Option<AvroSchema>, RegistryError> {
    let response = registry.get(&["schemas", "ids", &id.to_string()], SCHEMA_TYPES).await?;
    let found: RegisteredSchema = match response.status() {
        StatusCode::OK => serde_json::from_slice(response.body())?,
        StatusCode::NOT_FOUND => return Ok(None),
        status => return Err(RegistryError::Status(status)),
    };
    let is_avro = found.schema_type.is_none_or(|kind| kind == "AVRO");
    Ok(AvroSchema::parse(&found.schema).filter(|_| is_avro))
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::config::{BrokerConfig, HostEnvironment, Layers};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    fn settings(pairs: &[(&str, &str)]) -> Result<SchemaRegistrySettings, String> {
        let fixed =
            pairs.iter().map(|(key, value)| (format!("drave.schema.registry.{key}"), value.to_string()));
        let config = BrokerConfig::new(
            Layers { fixed: fixed.collect(), ..Layers::default() },
            HostEnvironment::default(),
        );
        Ok(config.map_err(|error| error.to_string())?.monitoring.schema_registry)
    }

    #[test]
    fn invalid_credentials_are_refused_without_being_quoted() {
        for pairs in [
            &[("url", "https://al:secret@localhost")][..],
            &[("basic.auth.user.info", "secret")],
            &[("basic.auth.user.info", "al:secret"), ("bearer.auth.token", "secret")],
        ] {
            let refusal = settings(pairs).unwrap_err();
            assert!(refusal.contains(pairs[0].0) && !refusal.contains("secret"), "{refusal}");
        }
    }

    #[tokio::test]
    async fn the_schema_of_a_value_is_read_once() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let url = format!("http://127.0.0.1:{port}/registry/");
        let settings = settings(&[("url", &url), ("basic.auth.user.info", "al:pw")]).unwrap();
        let schemas = SchemaCache::new(&settings).unwrap();
        let value = [0, 0, 0, 1, 2, 14];
        let serve = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = [0; 1_000];
            let len = stream.read(&mut request).await.unwrap();
            let body = r#"{"schema": "\"long\""}"#;
            let response = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len());
            stream.write_all(response.as_bytes()).await.unwrap();
            String::from_utf8_lossy(&request[..len]).into_owned()
        };
        let (request, ()) = tokio::join!(serve, schemas.learn([&value[..]].into_iter()));
        assert!(request.starts_with("GET /registry/schemas/ids/258 HTTP/1.1"), "{request}");
        assert!(request.contains("authorization: Basic YWw6cHc="), "{request}");
        drop(listener);
        schemas.learn([&value[..], b"\0", b"text"].into_iter()).await;
        assert_eq!(schemas.decode(&value), Some(Ok("7".into())));
        assert!(schemas.decode(&[0, 0, 0, 1, 3, 14]).unwrap().unwrap_err().starts_with("schema 259: "));
        assert_eq!(schemas.decode(b"text"), None);
    }
}
