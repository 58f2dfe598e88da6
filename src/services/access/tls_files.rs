//! Notices changed key stores and trust stores, which tools such as cert-manager replace unattended.

use super::node_security::NodeSecurity;
use aws_lc_rs::digest::{SHA256, digest};
use common::seam::{self, Clock};
use config::SecurityConfig;
use config::security::{StoreSettings, StoreSource};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::sleep_until;

const INTERVAL: Duration = Duration::from_secs(5);

/// The hash of each file, or `None` if it is unreadable. Modification times would miss a restored file.
type Fingerprints = Vec<Option<Vec<u8>>>;

/// Security settings, and the state of their files.
#[derive(Debug, Default)]
pub(super) struct TlsFiles {
    pub security: SecurityConfig,
    pub key_stores: Fingerprints,
    pub trust_stores: Fingerprints,
}

impl TlsFiles {
    /// Must precede the loading of the stores, so that a change in between is noticed.
    pub fn read(security: &SecurityConfig) -> TlsFiles {
        let listeners = security.listeners.values().filter_map(|listener| listener.tls.as_ref());
        let all = listeners.chain(&security.to_brokers.tls).chain(&security.to_controllers.tls);
        TlsFiles {
            security: security.clone(),
            key_stores: fingerprints(all.clone().filter_map(|tls| tls.key_store.as_ref())),
            trust_stores: fingerprints(all.filter_map(|tls| tls.trust_store.as_ref())),
        }
    }
}

fn fingerprints<'a>(stores: impl Iterator<Item = &'a StoreSettings>) -> Fingerprints {
    let paths = BTreeSet::from_iter(stores.flat_map(|store| match &store.source {
        StoreSource::File(path) => vec![path],
        StoreSource::FileAndKey { store, key } => vec![store, key],
        StoreSource::Text { .. } => vec![],
    }));
    paths
        .into_iter()
        .map(|path| Some(digest(&SHA256, &std::fs::read(path).ok()?).as_ref().to_vec()))
        .collect()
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
        let _ = seam::blocking(move || security.refresh_files()).await;
    }
}
