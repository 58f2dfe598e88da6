//! The TLS and SASL state of this node's listeners and of its connections to other nodes. It can change at run time.

use super::tls_files::TlsFiles;
use config::security::ListenerSecurity;
use config::{BrokerConfig, InvalidSetting, Overrides, SecurityConfig};
use metadata::image::ConfigResource;
use metadata::{Metadata, MetadataImage};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use storage::sync::Mutex;
use tokio::sync::watch;
use transport::dialer::Dialers;
use transport::sasl::KerberosError;
use transport::tls::{
    ChainExpiry, InvalidSecurity, ReloadError, RenewalRefusal, ServerSecurity, TlsError,
    report_own_certificates,
};

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct NodeSecurity {
    /// By name. Listeners with PLAINTEXT are absent.
    listeners: Arc<BTreeMap<String, Arc<ServerSecurity>>>,
    dialers: Dialers,
    has_rejected_settings: Arc<AtomicBool>,
    /// Locked during each change, so that one cannot undo another.
    files: Arc<Mutex<TlsFiles>>,
    file_refusal: Arc<Mutex<Option<FileRefusal>>>,
    reloads: watch::Sender<()>,
}

/// A changed file that is not in effect. Each check tries it again, because a certificate can become valid later.
#[derive(Debug, thiserror::Error)]
enum FileRefusal {
    #[error("a changed trust store was not applied: {0}")]
    TrustStore(TlsError),
    #[error("a changed key store was not applied: {0}")]
    KeyStore(RenewalRefusal),
}

/// A listener that cannot be secured as configured.
#[derive(Debug, thiserror::Error)]
#[error("listener {listener}: {reason}")]
pub struct ListenerSecurityError {
    listener: String,
    reason: InvalidSecurity,
}

/// A change that a running listener refuses.
#[derive(Debug, thiserror::Error)]
pub enum ReloadRefusal {
    #[error(transparent)]
    Setting(#[from] InvalidSetting),
    #[error("listener {listener}: {reason}")]
    Listener { listener: String, reason: ReloadError },
    #[error("connections to other nodes: {0}")]
    Dialers(#[from] InvalidSecurity),
}

/// The dynamic values of a resource.
type SharedValues = Option<Arc<Overrides>>;

fn has_listener(values: &Overrides) -> bool {
    values.keys().any(|key| key.starts_with("listener.name."))
}

/// Whether no value was set in between.
fn is_same(new: &SharedValues, present: &SharedValues) -> bool {
    match (new, present) {
        (Some(new), Some(present)) => Arc::ptr_eq(new, present),
        (new, present) => new.is_none() && present.is_none(),
    }
}

impl NodeSecurity {
    /// `dialers` open the connections to other nodes.
    pub fn new(config: &BrokerConfig, dialers: Dialers) -> Result<NodeSecurity, ListenerSecurityError> {
        let files = Arc::new(Mutex::new(TlsFiles::read(&config.security)));
        let secure = |(name, settings): (&String, &ListenerSecurity)| {
            let failed = |reason| ListenerSecurityError { listener: name.clone(), reason };
            Ok((name.clone(), Arc::new(ServerSecurity::new(settings).map_err(failed)?)))
        };
        let listeners = config.security.listeners.iter().map(secure).collect::<Result<_, _>>()?;
        Ok(NodeSecurity { listeners: Arc::new(listeners), dialers, files, ..NodeSecurity::default() })
    }

    /// The security of a listener. That of a listener with PLAINTEXT is empty.
    pub fn of(&self, listener: &str) -> Arc<ServerSecurity> {
        self.listeners.get(listener).cloned().unwrap_or_default()
    }

    /// Changes after dynamic settings were applied, which may contain the passwords of PLAIN.
    pub(crate) fn reloads(&self) -> watch::Receiver<()> {
        self.reloads.subscribe()
    }

    /// Whether the stored dynamic configuration could not be applied.
    pub(crate) fn has_rejected_settings(&self) -> bool {
        self.has_rejected_settings.load(Ordering::Relaxed)
    }

    /// Whether a trust store file has changed, but could not be applied.
    pub(crate) fn has_rejected_trust_store(&self) -> bool {
        matches!(*self.file_refusal.lock(), Some(FileRefusal::TrustStore(_)))
    }

    /// Whether a key store file has changed, but is no renewal of the certificate in use.
    pub(crate) fn has_rejected_key_store(&self) -> bool {
        matches!(*self.file_refusal.lock(), Some(FileRefusal::KeyStore(_)))
    }

    /// Each certificate in the chains of the listeners that the node has or connects to, with those listeners.
    pub(crate) fn certificate_expiries(&self) -> BTreeMap<ChainExpiry, BTreeSet<&str>> {
        let mut certificates = BTreeMap::<_, BTreeSet<_>>::new();
        for dialer in [&self.dialers.to_brokers, &self.dialers.to_controllers] {
            for expiry in dialer.certificate_expiries() {
                certificates.entry(expiry).or_default().insert(dialer.listener());
            }
        }
        for (name, listener) in self.listeners.iter() {
            let Some(tls) = listener.tls() else { continue };
            for expiry in tls.expiries() {
                certificates.entry(expiry.clone()).or_default().insert(name.as_str());
            }
        }
        certificates
    }

    /// The reason why this node has recently failed to obtain a Kerberos ticket.
    pub fn kerberos_failure(&self) -> Option<KerberosError> {
        self.dialers.kerberos_failure()
    }

    /// Applies changed trust stores, and key stores that renew the certificates in use.
    pub(crate) fn refresh_files(&self) {
        let mut loaded = self.files.lock();
        if let Some(refusal) = self.new_refusal(self.apply_changes(&mut loaded).err()) {
            tracing::warn!("{refusal}");
        }
    }

    /// Stores `refusal`, and returns its message if that differs from the previous one.
    fn new_refusal(&self, refusal: Option<FileRefusal>) -> Option<String> {
        let message = refusal.as_ref().map(ToString::to_string);
        let previous = std::mem::replace(&mut *self.file_refusal.lock(), refusal);
        message.filter(|message| previous.is_none_or(|previous| previous.to_string() != *message))
    }

    fn apply_changes(&self, loaded: &mut TlsFiles) -> Result<(), FileRefusal> {
        let TlsFiles { security, key_stores, trust_stores } = TlsFiles::read(&loaded.security);
        if key_stores == loaded.key_stores && trust_stores == loaded.trust_stores {
            return Ok(());
        }
        let mut refusals = self.replace_tls(&security).map_err(FileRefusal::TrustStore)?;
        if trust_stores != loaded.trust_stores {
            loaded.trust_stores = trust_stores;
            tracing::info!("reloaded the changed trust store");
            report_own_certificates(&security);
        }
        if let Some(refusal) = refusals.pop() {
            return Err(FileRefusal::KeyStore(refusal));
        }
        if key_stores != loaded.key_stores {
            loaded.key_stores = key_stores;
            tracing::info!("reloaded the renewed key store");
        }
        Ok(())
    }

    /// A rejected trust store changes nothing. A refused key store affects only the listeners and dialers that use it.
    fn replace_tls(&self, security: &SecurityConfig) -> Result<Vec<RenewalRefusal>, TlsError> {
        let (mut changes, mut refusals) = (vec![], vec![]);
        let dialers = self.dialers.with_current_files(security, &mut refusals)?;
        for (name, settings) in &security.listeners {
            let present = self.of(name);
            changes.push((present.with_current_files(settings, &mut refusals)?, present));
        }
        changes.iter().for_each(|(new, present)| present.replace(new));
        self.dialers.replace(&dialers);
        Ok(refusals)
    }

    /// Applies the dynamic configuration whenever it is set, as long as the node runs. A value that is set again may
    /// name a file that has changed.
    pub async fn follow(self, config: Arc<BrokerConfig>, metadata: Metadata) {
        let resources = [ConfigResource::all_brokers(), ConfigResource::broker(config.node_id)];
        let mut images = metadata.watch();
        let mut present = [const { None }; 2];
        loop {
            let image = images.borrow_and_update().clone();
            let new = [&resources[0], &resources[1]].map(|resource| image.configs.of(resource).cloned());
            let has_listener =
                [&present, &new].into_iter().flatten().flatten().any(|values| has_listener(values));
            let is_changed = !new.iter().zip(&present).all(|(new, present)| is_same(new, present));
            if has_listener && is_changed || self.has_rejected_settings() {
                let own = new[1].as_deref().cloned().unwrap_or_default();
                if let Err(refusal) = self.reload(&config, &own, &image, false) {
                    let was_rejected = self.has_rejected_settings.swap(true, Ordering::Relaxed);
                    if is_changed || !was_rejected {
                        tracing::warn!("a listener's dynamic configuration was not applied: {refusal}");
                    }
                }
            }
            present = new;
            if self.has_rejected_settings() {
                // A key store, or the file of a provider, may appear later.
                tokio::time::sleep(RETRY_INTERVAL).await;
            } else if images.changed().await.is_err() {
                return;
            }
        }
    }

    /// Reads key stores, trust stores and users again, with the dynamic configuration of this node. Open connections
    /// keep their certificates. If one listener refuses its settings, no listener changes.
    pub fn reload(
        &self,
        config: &BrokerConfig,
        own: &Overrides,
        image: &MetadataImage,
        validate_only: bool,
    ) -> Result<(), ReloadRefusal> {
        let default = image
            .configs
            .of(&ConfigResource::all_brokers())
            .map_or_else(Overrides::new, |all| (**all).clone());
        let (security, allowed) = config.dynamic_security(&default, own)?;
        let mut loaded = self.files.lock();
        let files = TlsFiles::read(&security);
        let dialers = Dialers::new(&security)?;
        let mut changes = vec![];
        for (name, present) in &*self.listeners {
            let Some(settings) = security.listeners.get(name) else { continue };
            let refused = |reason| ReloadRefusal::Listener { listener: name.clone(), reason };
            changes.push((present, present.read_again(settings, allowed).map_err(refused)?));
        }
        if !validate_only {
            changes.iter().for_each(|(present, new)| present.replace(new));
            self.dialers.replace(&dialers);
            self.has_rejected_settings.store(false, Ordering::Relaxed);
            report_own_certificates(&security);
            *loaded = files;
            *self.file_refusal.lock() = None;
            self.reloads.send_replace(());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::services::testing::ScriptedMetadata;
    use config::{HostEnvironment, Layers};

    fn settings(pairs: &[(&str, &str)]) -> Overrides {
        pairs.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect()
    }

    #[test]
    fn each_new_reason_to_reject_a_trust_store_is_logged_once() {
        let security = NodeSecurity::default();
        let refusal = |why: &str| FileRefusal::TrustStore(TlsError::Invalid(why.into()));
        let is_logged = |error: Option<&str>| security.new_refusal(error.map(refusal)).is_some();
        let errors = [Some("empty"), Some("empty"), Some("wrong CA"), None, Some("wrong CA")];
        assert_eq!(errors.map(is_logged), [true, false, true, false, true]);
    }

    #[test]
    fn separate_files_for_key_and_chain_are_applied_once_they_renew_the_certificate() {
        use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd};
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name).display().to_string();
        let write = |name: &str, text: String| std::fs::write(path(name), text).unwrap();
        let (mut authority, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
        authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        write("ca.crt", authority.self_signed(&key).unwrap().pem());
        let authority = Issuer::new(authority, key);
        // Writes the certificate, and returns its key.
        let issue = |name: &str, year| {
            let (mut params, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
            params.distinguished_name.push(DnType::CommonName, name);
            params.not_after = date_time_ymd(year, 1, 1);
            write("tls.crt", params.signed_by(&key, &authority).unwrap().pem());
            key.serialize_pem()
        };
        write("tls.key", issue("node", 2020));
        let fixed = settings(&[
            ("listeners", "SSL://localhost:9092"),
            ("inter.broker.listener.name", "SSL"),
            ("ssl.keystore.location", &path("tls.crt")),
            ("drave.ssl.keystore.key.location", &path("tls.key")),
            ("ssl.truststore.location", &path("ca.crt")),
        ]);
        let config =
            BrokerConfig::new(Layers { fixed, ..Layers::default() }, HostEnvironment::default()).unwrap();
        let security = NodeSecurity::new(&config, Dialers::new(&config.security).unwrap()).unwrap();
        let expect = |year, is_rejected| {
            security.refresh_files();
            // The listener and the connections to other nodes have the same certificate.
            let own = security.certificate_expiries().into_keys().filter(|it| !it.is_authority);
            let ends = Vec::from_iter(own.map(|it| it.certificate.at.unix_ms()));
            assert_eq!(ends, [date_time_ymd(year, 1, 1).unix_timestamp() * 1000]);
            assert_eq!(security.has_rejected_key_store(), is_rejected);
        };
        expect(2020, false);
        let key = issue("node", 3000);
        expect(2020, true);
        write("tls.key", key);
        expect(3000, false);
        write("tls.key", issue("other", 3001));
        expect(3000, true);
    }

    /// A node with the TLS listeners FIRST and SECOND. Returns the path of its key store too.
    fn two_listeners() -> (BrokerConfig, NodeSecurity, String) {
        let certificates = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/certificates");
        let [key, authority] = ["plain.pem", "authority.pem"].map(|file| format!("{certificates}/{file}"));
        let fixed = settings(&[
            ("listeners", "FIRST://localhost:9092,SECOND://localhost:9093"),
            ("listener.security.protocol.map", "FIRST:SSL,SECOND:SSL"),
            ("inter.broker.listener.name", "FIRST"),
            ("ssl.keystore.type", "PEM"),
            ("ssl.keystore.location", &key),
            ("ssl.truststore.type", "PEM"),
            ("ssl.truststore.location", &authority),
        ]);
        let layers = Layers { fixed, ..Layers::default() };
        let config = BrokerConfig::new(layers, HostEnvironment::default()).unwrap();
        let security = NodeSecurity::new(&config, Dialers::new(&config.security).unwrap()).unwrap();
        (config, security, key)
    }

    #[tokio::test(start_paused = true)]
    async fn rejected_settings_are_applied_once_their_file_appears() {
        let ((config, security, key), dir) = (two_listeners(), tempfile::tempdir().unwrap());
        let (mut script, late) = (ScriptedMetadata::start().await, dir.path().join("late.pem"));
        let setting = "listener.name.second.ssl.keystore.location";
        script.set(ConfigResource::broker(config.node_id), setting, late.to_str().unwrap());
        tokio::spawn(security.clone().follow(Arc::new(config), script.metadata.clone()));
        let present = security.of("SECOND").tls().unwrap();
        let later = async || {
            tokio::time::sleep(2 * RETRY_INTERVAL).await;
            let is_replaced = !Arc::ptr_eq(&present, &security.of("SECOND").tls().unwrap());
            (security.has_rejected_settings(), is_replaced)
        };
        assert_eq!(later().await, (true, false));
        std::fs::copy(key, late).unwrap();
        assert_eq!(later().await, (false, true));
    }

    #[test]
    fn a_refused_listener_leaves_the_others_unchanged() {
        let (config, security, key) = two_listeners();
        let first = || security.of("FIRST").tls().unwrap();
        let present = first();
        let reload = |of_second: &str| {
            let own = settings(&[
                ("listener.name.first.ssl.keystore.location", &key),
                ("listener.name.second.ssl.keystore.location", of_second),
            ]);
            security.reload(&config, &own, &MetadataImage::default(), false)
        };
        assert!(
            reload("/absent.pem")
                .unwrap_err()
                .to_string()
                .starts_with("listener SECOND: cannot read /absent.pem")
        );
        assert!(Arc::ptr_eq(&present, &first()));
        reload(&key).unwrap();
        assert!(!Arc::ptr_eq(&present, &first()));
    }
}
