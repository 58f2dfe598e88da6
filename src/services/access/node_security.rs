//! The TLS and SASL state of this node's listeners and of its connections to other nodes. It can change at run time.

use super::trust_stores::TrustStoreFiles;
use config::security::ListenerSecurity;
use config::{BrokerConfig, InvalidSetting, Overrides, SecurityConfig};
use metadata::image::ConfigResource;
use metadata::{Metadata, MetadataImage};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use storage::sync::Mutex;
use transport::dialer::Dialers;
use transport::sasl::KerberosError;
use transport::tls::{InvalidSecurity, ReloadError, ServerSecurity, TlsError, report_own_certificates};

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct NodeSecurity {
    /// By name. Listeners with PLAINTEXT are absent.
    listeners: Arc<BTreeMap<String, Arc<ServerSecurity>>>,
    dialers: Dialers,
    has_rejected_settings: Arc<AtomicBool>,
    /// Locked during each change, so that one cannot undo another.
    trust_stores: Arc<Mutex<TrustStoreFiles>>,
    /// The reason why a changed file was not applied.
    trust_store_error: Arc<Mutex<Option<String>>>,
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
        let trust_stores = Arc::new(Mutex::new(TrustStoreFiles::read(&config.security)));
        let secure = |(name, settings): (&String, &ListenerSecurity)| {
            let failed = |reason| ListenerSecurityError { listener: name.clone(), reason };
            Ok((name.clone(), Arc::new(ServerSecurity::new(settings).map_err(failed)?)))
        };
        let listeners = config.security.listeners.iter().map(secure).collect::<Result<_, _>>()?;
        Ok(NodeSecurity { listeners: Arc::new(listeners), dialers, trust_stores, ..NodeSecurity::default() })
    }

    /// The security of a listener. That of a listener with PLAINTEXT is empty.
    pub fn of(&self, listener: &str) -> Arc<ServerSecurity> {
        self.listeners.get(listener).cloned().unwrap_or_default()
    }

    /// Whether the stored dynamic configuration could not be applied.
    pub fn has_rejected_settings(&self) -> bool {
        self.has_rejected_settings.load(Ordering::Relaxed)
    }

    /// Whether a trust store file has changed, but could not be applied.
    pub fn has_rejected_trust_store(&self) -> bool {
        self.trust_store_error.lock().is_some()
    }

    /// The reason why this node has recently failed to obtain a Kerberos ticket.
    pub fn kerberos_failure(&self) -> Option<KerberosError> {
        self.dialers.kerberos_failure()
    }

    /// Applies changed trust store files. Key stores stay as they are: others may not trust a new certificate yet.
    pub fn refresh_trust_stores(&self) {
        let mut loaded = self.trust_stores.lock();
        let outcome = loaded
            .changed()
            .map_or(Ok(()), |files| self.replace_trust(&files.security).map(|()| *loaded = files));
        if let Some(error) = self.new_trust_store_error(outcome.err().map(|error| error.to_string())) {
            tracing::warn!("a changed trust store was not applied: {error}");
        }
    }

    /// Stores `error`, and returns it if it differs from the previous one.
    fn new_trust_store_error(&self, error: Option<String>) -> Option<String> {
        let previous = std::mem::replace(&mut *self.trust_store_error.lock(), error.clone());
        error.filter(|error| previous.as_ref() != Some(error))
    }

    fn replace_trust(&self, security: &SecurityConfig) -> Result<(), TlsError> {
        let dialers = self.dialers.with_current_trust(security)?;
        let mut changes = vec![];
        for (name, settings) in &security.listeners {
            let present = self.of(name);
            changes.push((present.with_current_trust(settings)?, present));
        }
        changes.iter().for_each(|(new, present)| present.replace(new));
        self.dialers.replace(&dialers);
        tracing::info!("reloaded the changed trust store");
        report_own_certificates(security);
        Ok(())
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
    /// keep theirs. If one listener refuses its settings, no listener changes.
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
        let mut loaded = self.trust_stores.lock();
        let files = TrustStoreFiles::read(&security);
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
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use config::{HostEnvironment, Layers};

    fn settings(pairs: &[(&str, &str)]) -> Overrides {
        pairs.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect()
    }

    #[test]
    fn each_new_reason_to_reject_a_trust_store_is_logged_once() {
        let security = NodeSecurity::default();
        let is_logged = |error: Option<&str>| security.new_trust_store_error(error.map(Into::into)).is_some();
        let errors = [Some("empty"), Some("empty"), Some("wrong CA"), None, Some("wrong CA")];
        assert_eq!(errors.map(is_logged), [true, false, true, false, true]);
    }

    #[test]
    fn a_refused_listener_leaves_the_others_unchanged() {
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
