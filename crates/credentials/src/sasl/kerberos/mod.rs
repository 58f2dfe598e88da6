//! GSSAPI (RFC 4752): logins with Kerberos tickets. The system's library obtains and validates them.
//!
//! ```text
//!   client                              listener
//!   ticket and authenticator   ─►       validates them, and maps the principal to a user
//!                              ◄─       proves its identity, if the client has asked for that
//!   empty token                ─►
//!                              ◄─       offers no security layer (signed)
//!   accepts (signed)           ─►
//! ```
//! The library blocks on files, DNS and the KDC, so it runs on a bounded number of other threads.

mod acceptor;
mod initiator;
mod keytab;
mod library;
mod tickets;

pub(super) use acceptor::{KerberosAcceptor, KerberosExchange};
pub use initiator::KerberosClient;
pub use initiator::read_keytab;

use common::seam;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// The security layer "none", and a maximum message size of 0. As in Kafka, only TLS protects the requests.
const NO_SECURITY_LAYER: [u8; 4] = [1, 0, 0, 0];

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KerberosError {
    #[error(
        "GSSAPI requires the MIT Kerberos library: install libgssapi-krb5-2 (Debian, Ubuntu) or krb5-libs \
         (Red Hat, Fedora); {0}"
    )]
    NoLibrary(String),
    #[error(
        "cannot use the keytab {keytab} for {principal}: {why}; install a keytab with this principal's key"
    )]
    Keytab { keytab: String, principal: String, why: String },
    #[error("cannot load the Kerberos configuration: {0}; correct krb5.conf")]
    Configuration(String),
    #[error(
        "the rule DEFAULT of sasl.kerberos.principal.to.local.rules requires a default realm: set default_realm in \
         /etc/krb5.conf, or name another file in KRB5_CONFIG"
    )]
    NoDefaultRealm,
    #[error("cannot obtain a Kerberos ticket for {subject}: {why}")]
    NoTicket { subject: String, why: String },
    #[error("sasl.kerberos.principal.to.local.rules yields no user name for {0:?}")]
    NoUser(String),
    #[error("the token has been used before")]
    Replay,
    #[error("{0}")]
    Other(String),
}

/// Runs `work` on another thread. It keeps its turn until it ends, even if the caller gives up.
async fn in_turn<T: Send + 'static>(turns: &Arc<Semaphore>, work: impl FnOnce() -> T + Send + 'static) -> T {
    // Never closed.
    let turn = turns.clone().acquire_owned().await;
    seam::run_blocking(move || {
        let _turn = turn;
        work()
    })
    .await
}
