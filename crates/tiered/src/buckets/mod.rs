//! The kinds of object stores.

mod cloud;
mod connector;
mod directory;
mod signing;

use crate::error::TierError;
use cloud::{ChecksumFallback, CloudBucket, CloudStore};
use common::seam::bucket::Bucket;
use config::RemoteStorageSettings;
use connector::StoreConnector;
use directory::DirectoryBucket;
use object_store::aws::{AmazonS3Builder, Checksum};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::path::Path;
use object_store::{ClientConfigKey, RetryConfig};
use percent_encoding::percent_decode_str;
use signing::YieldingCrypto;
use std::ffi::OsString;
use std::fmt::Display;
use std::str::FromStr;
use std::sync::Arc;
use url::Url;

const FORMS: &str =
    "expected s3://bucket/prefix, gs://bucket/prefix, az://container/prefix or file:///directory";

/// Azure sets the second one for a managed identity.
const AZURE_VARIABLES: &[&str] = &["AZURE_", "IDENTITY_ENDPOINT"];

/// A directory below `disposable` is never synced.
pub(crate) fn open(
    url: &str,
    settings: &RemoteStorageSettings,
    disposable: Option<&std::path::Path>,
) -> Result<Arc<dyn Bucket>, TierError> {
    let url = Url::parse(url).map_err(|_| invalid("url", FORMS))?;
    if !url.username().is_empty() || url.password().is_some() || url.query().is_some() || url.port().is_some()
    {
        return Err(invalid("url", "the endpoint and credentials belong in drave.remote.storage.options"));
    }
    if url.scheme() != "file" && !url.has_host() {
        return Err(invalid("url", FORMS));
    }
    // The three builders have the same methods, but no common trait.
    macro_rules! build {
        ($builder:expr, $variables:expr) => {{
            let builder = $builder
                .with_url(url.as_str())
                .with_http_connector(StoreConnector { allows_metadata: settings.uses_instance_credentials })
                // `RemoteStore` retries. The library would report the success of a conditional write as a conflict.
                .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() });
            let options = variables($variables, std::env::vars_os()).chain(options(settings)?);
            let builder = options.fold(builder, |builder, (key, value)| builder.with_config(key, value));
            Arc::new(builder.build().map_err(|error| invalid("options", error))?)
        }};
    }
    let s3 = || AmazonS3Builder::new().with_crypto_provider(Arc::new(YieldingCrypto));
    let mut with_checksums = None;
    let store: Arc<dyn CloudStore> = match url.scheme() {
        "s3" => {
            let store = build!(s3().with_checksum_algorithm(Checksum::SHA256), &["AWS_"]);
            with_checksums = Some(Arc::new(ChecksumFallback { store, is_needed: false.into() }));
            build!(s3(), &["AWS_"])
        }
        "gs" => build!(GoogleCloudStorageBuilder::new(), &["GOOGLE_"]),
        "az" => build!(MicrosoftAzureBuilder::new(), AZURE_VARIABLES),
        "file" if settings.options.is_some() => {
            return Err(invalid("options", "a directory takes no options"));
        }
        "file" => {
            let root = url.to_file_path().map_err(|()| invalid("url", FORMS))?;
            if disposable.is_some_and(|dir| root.starts_with(dir)) {
                return Ok(Arc::new(DirectoryBucket::disposable(root)));
            }
            return Ok(Arc::new(DirectoryBucket::new(root)));
        }
        _ => return Err(invalid("url", FORMS)),
    };
    let prefix = Path::from_url_path(url.path()).map_err(|error| invalid("url", error))?;
    Ok(Arc::new(CloudBucket { store, with_checksums, prefix, copies_asynchronously: url.scheme() == "az" }))
}

/// The store's URL as query engines expect it, without a final slash. They take paths literally, and Azure's have a
/// scheme of their own.
pub(crate) fn reader_url(settings: &RemoteStorageSettings) -> String {
    let Some(Ok(url)) = settings.url.as_deref().map(Url::parse) else { return String::new() };
    let path = percent_decode_str(url.path().trim_end_matches('/')).decode_utf8_lossy();
    let host = url.host_str().unwrap_or_default();
    if url.scheme() != "az" {
        return format!("{}://{host}{path}", url.scheme());
    }
    let options =
        variables(AZURE_VARIABLES, std::env::vars_os()).chain(options(settings).unwrap_or_default());
    let azure =
        options.fold(MicrosoftAzureBuilder::new(), |azure, (key, value)| azure.with_config(key, value));
    let account = azure.get_config_value(&AzureConfigKey::AccountName).unwrap_or_default();
    format!("abfss://{host}@{account}.dfs.core.windows.net{path}")
}

/// Opens a store that a user has named. The URL chooses only a bucket at the broker's own endpoint, or a directory that
/// no link leaves.
pub(crate) fn open_for_user(
    url: &str,
    settings: &RemoteStorageSettings,
) -> Result<Arc<dyn Bucket>, TierError> {
    let refusal = || TierError::Setting(format!("{FORMS}, without credentials, port or query"));
    let parsed = Url::parse(url).map_err(|_| refusal())?;
    if parsed.scheme() == "file" {
        let root = parsed.to_file_path().map_err(|()| refusal())?;
        return Ok(Arc::new(DirectoryBucket::confined(root)));
    }
    // The name can become a part of the endpoint's host name.
    let is_name =
        |name: &str| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
    if !parsed.host_str().is_some_and(is_name) {
        return Err(refusal());
    }
    let is_same_cloud =
        settings.url.as_ref().is_none_or(|own| own.starts_with(&format!("{}:", parsed.scheme())));
    let options = settings.options.clone().filter(|_| is_same_cloud);
    open(url, &RemoteStorageSettings { options, ..settings.clone() }, None).map_err(|error| match error {
        TierError::Setting(why) if why.starts_with("drave.remote.storage.url") => refusal(),
        error => error,
    })
}

/// The options in the environment. They are trimmed like the others, because a Secret often ends in a line break.
fn variables<K: FromStr>(
    prefixes: &[&str],
    environment: impl Iterator<Item = (OsString, OsString)>,
) -> impl Iterator<Item = (K, String)> {
    environment.filter_map(move |(name, value)| {
        let name = name.to_str().filter(|name| prefixes.iter().any(|prefix| name.starts_with(prefix)))?;
        Some((name.to_ascii_lowercase().parse().ok()?, value.to_str()?.trim().to_owned()))
    })
}

/// Errors name only the position of an option, because any part of the text may be a secret.
fn options<K: FromStr>(settings: &RemoteStorageSettings) -> Result<Vec<(K, String)>, TierError> {
    let parse = |(pair, number): (&str, usize)| {
        let known = pair.split_once('=').and_then(|(name, value)| {
            let name = name.trim().to_ascii_lowercase();
            // These configure the library's own HTTP client, and would have no effect.
            let plain = ["aws_", "google_", "azure_"].iter().find_map(|cloud| name.strip_prefix(cloud));
            let client_key = plain.unwrap_or(&name).parse::<ClientConfigKey>();
            let is_ignored = client_key.is_ok_and(|key| key != ClientConfigKey::AllowHttp);
            Some((name.parse().ok().filter(|_| !is_ignored)?, value.trim().to_owned()))
        });
        if pair.trim().starts_with("endpoint=") && !pair.contains("://") {
            return Err(invalid("options", "the endpoint must begin with https:// or http://"));
        }
        known.ok_or_else(|| invalid("options", format!("option {number} is not a supported name=value pair")))
    };
    settings.options.iter().flat_map(|options| options.expose().split(',')).zip(1..).map(parse).collect()
}

fn invalid(setting: &str, why: impl Display) -> TierError {
    TierError::Setting(format!("drave.remote.storage.{setting}: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use config::{BrokerConfig, Secret};

    #[test]
    fn mistakes_are_refused_without_showing_secrets() {
        for (url, options, expected) in [
            ("s3://bucket/prefix", "endpoint=http://127.0.0.1:1, access_key_id=a,secret_access_key=hush", ""),
            ("az://container", "account_name=a,access_key=aHVzaA==", ""),
            ("gs://bucket", "skip_signature=true", ""),
            ("s3:/bucket", "", "expected s3://"),
            ("s3://bucket", "endpoint=127.0.0.1:1", "must begin with"),
            ("/var/bucket", "", "expected s3://"),
            ("file://relative/path", "", "expected s3://"),
            ("s3://key:hush@bucket", "", "belong in"),
            ("s3://bucket", "region=a,hush", "option 2"),
            ("s3://bucket", "aws_proxy_url=hush", "option 1"),
            ("s3://bucket", "hush=", "option 1"),
        ] {
            let options = (!options.is_empty()).then(|| Secret::new(options));
            let opened =
                open(url, &RemoteStorageSettings { options, ..BrokerConfig::default().remote_storage }, None);
            let error = opened.err().map(|error| error.to_string()).unwrap_or_default();
            assert!(error.contains(expected) && error.is_empty() == expected.is_empty(), "{url}: {error}");
            assert!(!error.contains("hush"), "{error}");
        }
    }

    #[test]
    fn the_variables_of_a_cloud_are_options_without_their_line_breaks() {
        let environment = [
            ("AZURE_STORAGE_ACCOUNT_KEY", "a2V5\n"),
            ("IDENTITY_ENDPOINT", "http://identity\r\n"),
            ("AZURE_UNKNOWN", "a"),
            ("ACCESS_KEY", "b"),
        ];
        let environment = environment.into_iter().map(|(name, value)| (name.into(), value.into()));
        let expected = [
            (AzureConfigKey::AccessKey, "a2V5".into()),
            (AzureConfigKey::MsiEndpoint, "http://identity".into()),
        ];
        assert_eq!(Vec::from_iter(variables(AZURE_VARIABLES, environment)), expected);
    }

    #[test]
    fn readers_get_the_url_in_their_own_form() {
        for (url, options, expected) in [
            ("s3://bucket/", "", "s3://bucket"),
            ("gs://bucket/a/b/", "", "gs://bucket/a/b"),
            ("file:///my%20store", "", "file:///my store"),
            ("az://box/a", "account_name=shop", "abfss://box@shop.dfs.core.windows.net/a"),
        ] {
            let (url, options) = (Some(url.into()), Some(Secret::new(options)));
            let settings = RemoteStorageSettings { url, options, ..BrokerConfig::default().remote_storage };
            assert_eq!(reader_url(&settings), expected);
        }
    }

    #[test]
    fn a_user_cannot_name_another_endpoint() {
        let settings = BrokerConfig::default().remote_storage;
        for url in [
            "https://bucket.s3.example.com/prefix",
            "s3://bucket:9000",
            "s3://host%2Fbucket",
            "s3://bucket?endpoint=http://127.0.0.1:1",
            "az://container@account.blob.example.com",
            "abfs://container",
            "file://host/directory",
        ] {
            assert!(open_for_user(url, &settings).is_err(), "{url}");
        }
    }

    #[tokio::test]
    async fn a_user_cannot_read_through_a_link() {
        let (store, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        for dir in [&store, &other] {
            std::fs::write(dir.path().join("object"), "text").unwrap();
        }
        std::os::unix::fs::symlink(other.path(), store.path().join("link")).unwrap();
        let url = format!("file://{}", store.path().display());
        let bucket = open_for_user(&url, &BrokerConfig::default().remote_storage).unwrap();
        assert!(bucket.get("object").await.is_ok() && bucket.get("link/object").await.is_err());
        assert_eq!(bucket.list("link", None).await.map(|page| page.objects), Ok(vec![]));
    }
}
