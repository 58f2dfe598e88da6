//! Connections with or without TLS, for listeners and for connections to other nodes.
//!
//! ```text
//!   TlsSettings ─► key_store ─► ServerTls, ClientTls ─► handshake ─► Stream ─► StreamInput, Output
//!                                    └ verifier: chains, host names
//! ```
//! `key_store` and `verifier` are in the package `credentials`. `key_source` reads the keys by which OAUTHBEARER
//! verifies tokens. Encryption takes place in user space, so that a stream with TLS does not support sendfile.

mod handshake_config;
mod key_source;
mod partial_frame;
mod server_security;
mod stream;
#[cfg(test)]
mod tests;
mod tls_stream;
mod unverified;

pub use credentials::authority::report_own_certificates;
pub use credentials::certificate::{CertificateExpiry, distinguished_name};
pub use credentials::chain::ChainExpiry;
pub use credentials::key_store::{export_key, export_trusted};
pub use handshake_config::{ClientTls, RenewalRefusal, ServerTls, TlsError};
pub use server_security::{InvalidSecurity, ReloadError, ServerSecurity};
pub use stream::{Output, OwnedInput, OwnedOutput, Stream, StreamInput};
pub use tls_stream::{HandshakeError, is_alert};
pub use unverified::{HEALTH_CHECK, unverified_tls};
