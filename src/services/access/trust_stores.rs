//! Notices changed trust store files, so that running nodes accept one that restarts with a certificate of a new CA.

use super::node_security::NodeSecurity;
use common::btree::btree_set;
use common::seam::{self, Clock};
use config::SecurityConfig;
use config::security::{ClientAuth, StoreSource};
use std::time::Duration;
use tokio::time::sleep_until;

const INTERVAL: Duration = Duration::from_secs(5);

/// Security settings, and the contents of their trust stores. Modification times would miss a restored file.
#[derive(Debug, Default)]
pub struct TrustStoreFiles {
    pub security: SecurityConfig,
    contents: Vec<Option<Vec<u8>>>,
}

impl TrustStoreFiles {
    /// Must precede the loading of the stores, so that a change in between is noticed.
    pub fn read(security: &SecurityConfig) -> TrustStoreFiles {
        let listeners = security.listeners.values().filter_map(|listener| listener.tls.as_ref());
        let verifying = listeners
            .filter(|tls| tls.client_auth != ClientAuth::None)
            .chain(&security.to_brokers.tls)
            .chain(&security.to_controllers.tls);
        let paths = btree_set(verifying.filter_map(|tls| match &tls.trust_store.as_ref()?.source {
            StoreSource::File(path) => Some(path),
            StoreSource::Text { .. } => None,
        }));
        let contents = paths.into_iter().map(|path| std::fs::read(path).ok()).collect();
        TrustStoreFiles { security: security.clone(), contents }
    }

    pub fn changed(&self) -> Option<TrustStoreFiles> {
        Some(TrustStoreFiles::read(&self.security)).filter(|now| now.contents != self.contents)
    }
}

/// Starts a task that runs as long as the node, if the node uses TLS.
pub fn watch(security: &NodeSecurity, config: &SecurityConfig, clock: Clock) {
    if config.listeners.values().any(|it| it.tls.is_some()) || !config.trust_stores().is_empty() {
        seam::spawn(keep_fresh(security.clone(), clock));
    }
}

async fn keep_fresh(security: NodeSecurity, clock: Clock) {
    loop {
        sleep_until(clock.next_tick(INTERVAL)).await;
        let security = security.clone();
        let _ = seam::blocking(move || security.refresh_trust_stores()).await;
    }
}
