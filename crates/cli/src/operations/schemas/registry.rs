//! A client for any schema registry over HTTP, or for the built-in one over the connection to the cluster.

use crate::operations::target::{ClusterArgs, REGISTRY_URL as URL};
use crate::terminal::error::CommandError;
use crate::terminal::screen::Screen;
use clap::Args;
use client::{ClientError, ClusterClient};
use common::retries::RetryBackoff;
use config::{ClientConfig, SchemaRegistrySettings};
use futures_util::{StreamExt, TryStreamExt, stream};
use schema::registry::*;
use schema::{ParsedSchema, SchemaImports, SubjectVersion};
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::Path;
use std::str::FromStr;
use std::time::Duration;
use storage::schema_id::SchemaId;
use tokio::time::Instant;
use transport::http::{HttpClient, HttpError, HttpLimits, HttpLogin};

const LIMITS: HttpLimits = HttpLimits { timeout: Duration::from_secs(30), max_response_bytes: 64 << 20 };
/// Over HTTP, each has a connection.
const PARALLEL_REQUESTS: usize = 8;
/// The subjects, ids or changes that a command has in flight.
pub const PAGE: usize = 500;
const FAILOVER_TIME: Duration = Duration::from_secs(10);
const HEADERS: [(&str, &str); 3] = [
    ("accept", "application/vnd.schemaregistry.v1+json, application/json, */*;q=0.1"),
    ("content-type", REGISTRY_CONTENT_TYPE),
    (NEW_FIELDS_HEADER, "true"),
];

#[derive(Clone, Debug, Default, Args)]
pub(crate) struct RegistryArgs {
    /// The URL of a schema registry. Defaults to schema.registry.url in the client properties, or to the cluster's
    /// built-in registry
    #[arg(long, value_name = "url", global = true)]
    pub registry: Option<String>,
}

pub(crate) enum RegistryClient<'a> {
    Http(&'a HttpClient),
    Cluster(&'a mut ClusterClient),
}

/// An id, a GUID, `subject` or `subject@version`.
#[derive(Clone, Debug)]
pub(crate) enum SchemaName {
    Id(SchemaId),
    /// `None` for the latest version.
    Version(String, Option<i32>),
}

/// `None` without a URL.
pub fn registry_client(
    settings: &SchemaRegistrySettings,
    limits: HttpLimits,
) -> Result<Option<HttpClient>, HttpError> {
    let Some(url) = &settings.url else { return Ok(None) };
    let client = HttpClient::new(&url.0.to_string(), settings.trust_store().as_ref(), limits)?;
    let basic = settings.user_info.as_ref().map(|user_info| HttpLogin::Basic(&user_info.0));
    match basic.or(settings.bearer_token.as_ref().map(HttpLogin::Bearer)) {
        Some(login) => client.with_login(login).map(Some),
        None => Ok(Some(client)),
    }
}

impl RegistryArgs {
    /// The line for prompts: the URL, and the context if it comes from one.
    pub fn name(&self, http: &HttpClient, cluster: &ClusterArgs) -> String {
        match cluster
            .target
            .get()
            .and_then(|target| target.context.as_ref())
            .filter(|_| self.registry.is_none())
        {
            Some(context) => format!("schema registry: {http} ({context})"),
            None => format!("schema registry: {http}"),
        }
    }

    /// `None` for the built-in registry. A console user must not make the broker read files or call other servers.
    pub async fn http(
        &self,
        cluster: &ClusterArgs,
        screen: &Screen,
    ) -> Result<Option<HttpClient>, CommandError> {
        if let Err(refusal) = screen.need_terminal() {
            return if self.registry.is_some() { Err(refusal) } else { Ok(None) };
        }
        client_of(cluster.target().await?.properties.clone(), self.registry.as_deref())
    }

    /// The client of [`RegistryArgs::http`], and one for a second registry, whose properties are in `other_file` or
    /// else in the same file. The two never share credentials.
    pub(crate) async fn with_other(
        &self,
        other_url: &str,
        other_file: Option<&Path>,
        cluster: &ClusterArgs,
    ) -> Result<(Option<HttpClient>, HttpClient), CommandError> {
        let mut own = cluster.target().await?.properties.clone();
        let mut other = if other_file.is_some() { properties(other_file)? } else { own.clone() };
        match &self.registry {
            Some(url) if other_file.is_none() => _ = other.entry(URL.into()).or_insert_with(|| url.clone()),
            // Until a migration is complete, the client properties name the old registry.
            None if own.get(URL).is_some_and(|urls| includes(urls, other_url)) => own.clear(),
            _ => {}
        }
        let own = client_of(own, self.registry.as_deref())?;
        match client_of(other, Some(other_url))? {
            Some(other) if own.as_ref().is_none_or(|own| own.to_string() != other.to_string()) => {
                Ok((own, other))
            }
            _ => Err(CommandError::Usage("--against needs the URL of another registry".into())),
        }
    }
}

fn properties(file: Option<&Path>) -> Result<BTreeMap<String, String>, CommandError> {
    Ok(file.map(ClientConfig::properties).transpose().map_err(CommandError::Usage)?.unwrap_or_default())
}

fn includes(urls: &str, url: &str) -> bool {
    urls.split(',').any(|own| own.trim().trim_end_matches('/') == url.trim_end_matches('/'))
}

/// `url` replaces the one in the properties.
fn client_of(
    mut properties: BTreeMap<String, String>,
    url: Option<&str>,
) -> Result<Option<HttpClient>, CommandError> {
    if let Some(url) = url {
        // The credentials belong to the registry that the file names.
        if properties.get(URL).is_some_and(|urls| !includes(urls, url)) {
            properties.retain(|key, _| key.contains(".truststore."));
        }
        properties.insert(URL.into(), url.into());
    }
    let settings = SchemaRegistrySettings::of_client(&properties).map_err(CommandError::Usage)?;
    registry_client(&settings, LIMITS)
        .map_err(|error| CommandError::Usage(format!("schema registry: {error}")))
}

impl<'a> RegistryClient<'a> {
    pub fn new(http: Option<&'a HttpClient>, cluster: &'a mut ClusterClient) -> RegistryClient<'a> {
        http.map_or(RegistryClient::Cluster(cluster), RegistryClient::Http)
    }

    pub async fn get<T: DeserializeOwned>(&mut self, target: String) -> Result<T, CommandError> {
        let found = self.call("GET", target, Value::Null).await?;
        serde_json::from_value(found).map_err(unexpected)
    }

    pub async fn call(&mut self, method: &str, target: String, body: Value) -> Result<Value, CommandError> {
        let request = request_with(method, target, &body);
        let response = match self {
            RegistryClient::Http(client) => over_http(client, request).await?,
            RegistryClient::Cluster(cluster) => Box::pin(over_kafka(cluster, &request)).await?,
        };
        content(response)
    }

    /// Sends changes that can be repeated, all at once. Returns whether each has succeeded. Over HTTP they could
    /// overtake each other, so none is sent.
    pub async fn call_ahead(&mut self, requests: &[RegistryRequest]) -> Vec<bool> {
        let RegistryClient::Cluster(cluster) = self else { return vec![] };
        let responses = cluster.ask_registry(requests).await.into_iter();
        responses.map(|response| response.is_ok_and(|it| it.is_success())).collect()
    }

    /// Has many requests in flight. A failure that is no answer about its target fails them all.
    pub async fn get_each<T: DeserializeOwned>(
        &mut self,
        targets: Vec<String>,
    ) -> Result<Vec<Result<T, CommandError>>, CommandError> {
        let requests = Vec::from_iter(
            targets.into_iter().map(|target| RegistryRequest::new("GET", target, String::new())),
        );
        let mut responses = vec![];
        match self {
            RegistryClient::Http(client) => {
                let calls = stream::iter(requests).map(|request| over_http(client, request));
                responses = calls.buffered(PARALLEL_REQUESTS).try_collect().await?;
            }
            RegistryClient::Cluster(cluster) => {
                for (request, first) in requests.iter().zip(cluster.ask_registry(&requests).await) {
                    responses.push(match first {
                        Ok(response) if response.status < 500 => response,
                        _ => Box::pin(over_kafka(cluster, request)).await?,
                    });
                }
            }
        }
        Ok(responses.into_iter().map(|it| serde_json::from_value(content(it)?).map_err(unexpected)).collect())
    }

    pub async fn find(&mut self, name: &SchemaName) -> Result<SubjectVersion, CommandError> {
        self.get(match name {
            SchemaName::Id(SchemaId::Number(id)) => format!("/schemas/ids/{id}"),
            SchemaName::Id(SchemaId::Guid(guid)) => format!("/schemas/guids/{guid}"),
            SchemaName::Version(subject, None) => format!("{}/latest", versions_of(subject)),
            SchemaName::Version(subject, Some(number)) => {
                format!("{}/{number}?deleted=true", versions_of(subject))
            }
        })
        .await
    }

    /// Also those that are soft-deleted, which are marked.
    pub async fn versions(&mut self, subject: &str) -> Result<Vec<SubjectVersion>, CommandError> {
        self.versions_of_each(&[subject]).await?.remove(0)
    }

    pub async fn versions_of_each(
        &mut self,
        subjects: &[&str],
    ) -> Result<Vec<Result<Vec<SubjectVersion>, CommandError>>, CommandError> {
        let lists =
            subjects.iter().flat_map(|it| [versions_of(it), format!("{}?deleted=true", versions_of(it))]);
        let mut lists = self.get_each::<Vec<i32>>(lists.collect()).await?.into_iter();
        let (mut targets, mut states, mut versions) = (vec![], vec![], vec![]);
        for (index, subject) in subjects.iter().enumerate() {
            let (live, all) = (if_found(lists.next().transpose()), lists.next().transpose());
            versions.push(live.and_then(|live| {
                let live = live.flatten().unwrap_or_default();
                for number in all?.unwrap_or_default() {
                    targets.push(format!("{}/{number}?deleted=true", versions_of(subject)));
                    states.push((index, !live.contains(&number)));
                }
                Ok(vec![])
            }));
        }
        for ((index, is_deleted), found) in states.into_iter().zip(self.get_each(targets).await?) {
            match (&mut versions[index], found) {
                (Ok(own), Ok(found)) => own.push(SubjectVersion { deleted: Some(is_deleted), ..found }),
                (own @ Ok(_), Err(error)) => *own = Err(error),
                (Err(_), _) => {}
            }
        }
        Ok(versions)
    }

    /// The versions of all subjects, in one request. `None` if they are too many, and over HTTP, where registries
    /// differ in what this list has.
    pub async fn all_versions(
        &mut self,
    ) -> Result<Option<BTreeMap<String, Vec<SubjectVersion>>>, CommandError> {
        if let RegistryClient::Http(_) = self {
            return Ok(None);
        }
        let listed: Vec<SubjectVersion> = match self.get("/schemas?deleted=true".into()).await {
            Err(CommandError::Registry(error)) if error.status() == 400 => return Ok(None),
            listed => listed?,
        };
        let mut by_subject = BTreeMap::<_, Vec<_>>::new();
        for version in listed {
            let own = by_subject.entry(version.subject.clone().unwrap_or_default()).or_default();
            own.push(SubjectVersion { deleted: version.deleted.or(Some(false)), ..version });
        }
        Ok(Some(by_subject))
    }

    /// The subject for which this one stands. `None` also if the user may not read its configuration.
    pub(crate) async fn alias_target(&mut self, subject: &str) -> Result<Option<String>, CommandError> {
        match self.get::<Value>(setting_of("config", Some(subject))).await {
            Err(CommandError::Registry(error)) if error.status() < 500 => Ok(None),
            config => Ok(config?["alias"].as_str().filter(|name| !name.is_empty()).map(Into::into)),
        }
    }

    /// `None` if the subject has no mode of its own, or if the registry has no modes.
    pub async fn mode(&mut self, subject: Option<&str>) -> Result<Option<String>, CommandError> {
        mode_in(self.get(setting_of("mode", subject)).await)
    }

    /// Like [`RegistryClient::mode`].
    pub async fn mode_of_each(
        &mut self,
        subjects: &[&str],
    ) -> Result<Vec<Result<Option<String>, CommandError>>, CommandError> {
        Ok(self.setting_of_each("mode", subjects).await?.into_iter().map(mode_in).collect())
    }

    /// `kind` is `config` or `mode`.
    pub async fn setting_of_each<T: DeserializeOwned>(
        &mut self,
        kind: &str,
        subjects: &[&str],
    ) -> Result<Vec<Result<T, CommandError>>, CommandError> {
        self.get_each(subjects.iter().map(|subject| setting_of(kind, Some(subject))).collect()).await
    }

    /// Reads the schema's references too.
    pub async fn parse(&mut self, schema: SubjectVersion) -> Result<ParsedSchema, CommandError> {
        let mut imports = SchemaImports::of(schema.into_source()?)?;
        while let Some(reference) = imports.next_missing() {
            let found = self.find(&SchemaName::Version(reference.subject, Some(reference.version))).await?;
            imports.add(reference.name, found.into_source()?)?;
        }
        Ok(ParsedSchema::new(&imports)?)
    }
}

/// A null body is none.
pub fn request_with(method: &str, target: String, body: &Value) -> RegistryRequest {
    RegistryRequest::new(method, target, if body.is_null() { String::new() } else { body.to_string() })
}

async fn over_http(client: &HttpClient, request: RegistryRequest) -> Result<RegistryResponse, RegistryError> {
    let response = client.call(&request.method, &request.target, &HEADERS, request.body.into()).await;
    let response = response
        .map_err(|error| RegistryCode::Forwarding.because(format!("schema registry {client}: {error}")))?;
    Ok(RegistryResponse {
        status: response.status().into(),
        body: String::from_utf8_lossy(response.body()).into(),
    })
}

/// Retries during a failover. A repeated DELETE would report an error.
async fn over_kafka(
    cluster: &mut ClusterClient,
    request: &RegistryRequest,
) -> Result<RegistryResponse, CommandError> {
    let deadline = Instant::now() + if request.method == "DELETE" { Duration::ZERO } else { FAILOVER_TIME };
    let backoff = RetryBackoff::between(Duration::from_millis(200), Duration::from_millis(500));
    // A change may follow a prompt, during which brokers can stop.
    let mut knows_brokers = request.method == "GET";
    loop {
        let asked = async {
            if !std::mem::take(&mut knows_brokers) {
                cluster.topics(&[]).await?;
            }
            cluster.ask_registry(std::slice::from_ref(request)).await.remove(0)
        };
        match asked.await {
            Err(ClientError::Unsupported { .. }) => {
                return Err(CommandError::Usage(
                    "this cluster has no built-in schema registry: add --registry URL".into(),
                ));
            }
            Ok(RegistryResponse { status: 500.., .. }) if Instant::now() < deadline => {}
            Err(error) if error.is_outage() && Instant::now() < deadline => {}
            response => return Ok(response?),
        }
        backoff.wait().await;
    }
}

fn content(response: RegistryResponse) -> Result<Value, CommandError> {
    if response.is_success() {
        return serde_json::from_str(&response.body).map_err(unexpected);
    }
    let message = format!("the schema registry responded with status {}", response.status);
    let plain = RegistryError { error_code: response.status.into(), message };
    Err(serde_json::from_str(&response.body).unwrap_or(plain).into())
}

fn mode_in(answer: Result<Value, CommandError>) -> Result<Option<String>, CommandError> {
    Ok(if_found(answer)?.and_then(|it| it["mode"].as_str().map(Into::into)))
}

fn unexpected(error: serde_json::Error) -> CommandError {
    CommandError::Refused(format!("the response is not that of a schema registry: {error}"))
}

pub(crate) fn versions_of(subject: &str) -> String {
    format!("/subjects/{}/versions", path_segment(subject))
}

/// The path of `config` or `mode`, for a subject or for the registry.
pub fn setting_of(kind: &str, subject: Option<&str>) -> String {
    subject.map_or(format!("/{kind}"), |subject| format!("/{kind}/{}", path_segment(subject)))
}

pub fn if_found<T>(outcome: Result<T, CommandError>) -> Result<Option<T>, CommandError> {
    match outcome {
        Err(CommandError::Registry(error)) if error.status() == 404 => Ok(None),
        outcome => outcome.map(Some),
    }
}

impl From<schema::SchemaError> for CommandError {
    fn from(error: schema::SchemaError) -> CommandError {
        CommandError::Registry(error.into())
    }
}

impl FromStr for SchemaName {
    type Err = std::convert::Infallible;

    fn from_str(text: &str) -> Result<SchemaName, Self::Err> {
        let id = text.parse().ok().map(SchemaId::Number).or(text.parse().ok().map(SchemaId::Guid));
        let split = text
            .rsplit_once('@')
            .filter(|(_, version)| *version == "latest" || version.parse::<i32>().is_ok());
        let (subject, version) = split.unwrap_or((text, ""));
        Ok(id.map_or(SchemaName::Version(subject.into(), version.parse().ok()), SchemaName::Id))
    }
}
