//! HTTPS uses the TLS configuration of Kafka listeners.

use super::authorization::login_listeners;
use super::login::{certified_listener, client_auth};
use crate::api::Node;
use config::security::ClientAuth;
use std::sync::Arc;
use transport::tls::ServerTls;

/// Also returns the listener for which a client certificate is then valid.
pub type HttpsSelector = fn(&Node) -> Option<(Arc<ServerTls>, &str)>;

/// Asks for a certificate only if the login needs one, or if only a listener with mutual TLS has a key store: browsers
/// prompt for it.
pub fn tls_for_browsers(node: &Node) -> Option<(Arc<ServerTls>, &str)> {
    usual_tls(node).or_else(|| tls_for_programs(node))
}

fn usual_tls(node: &Node) -> Option<(Arc<ServerTls>, &str)> {
    let listener = certified_listener(&node.config)?;
    Some((node.security().of(listener).tls()?, listener))
}

/// Beside passwords and tokens, also admits the clients of the first listener with mutual TLS and without SASL.
pub(crate) fn tls_for_programs(node: &Node) -> Option<(Arc<ServerTls>, &str)> {
    let (config, usual) = (&node.config, usual_tls(node));
    let listeners = &config.security.listeners;
    let is_mutual = |name: &str| listeners.get(name).and_then(client_auth) == Some(ClientAuth::Required);
    let for_clients = login_listeners(config);
    let mutual = listeners
        .iter()
        .find(|&(name, it)| for_clients.contains(&name) && it.mechanisms.is_empty() && is_mutual(name));
    match mutual {
        Some((name, _)) if usual.as_ref().is_none_or(|(_, name)| !is_mutual(name)) => {
            let tls = node.security().of(name).tls()?;
            Some((tls.shared_with(usual.as_ref().map_or(&tls, |(usual, _)| usual))?.into(), name))
        }
        _ => usual,
    }
}
