//! SASL: how clients log in at a listener, and this node at others. Only `kerberos` performs I/O.
//!
//! ```text
//!   SaslHandshake     the client chooses a mechanism        ─► Login::begin
//!   SaslAuthenticate  tokens, until the exchange is over    ─► Login::continue_with ─► plain, scram, oauth, kerberos
//! ```
//! [`Login`] enforces the order of these requests for one connection, and the lifetime of the login (KIP-368).

mod client;
mod kerberos;
mod login;
mod oauth;
mod plain;
pub mod scram;
mod token;

pub use client::{ClientExchange, nonce};
pub use kerberos::{KerberosClient, KerberosError, read_keytab};
pub use login::{
    Login, LoginAttempt, LoginSecret, LoginStep, MechanismChoice, SaslServer, ScramAccount, ScramLogin,
    TokenOwner,
};
pub use oauth::{
    EXPIRED_LIFETIME, KeySetError, MIN_REFRESH, TokenError, TokenKeys, bearer_message, unverified_claims,
};
pub use scram::{ScramCredential, ScramHash};
pub use token::DelegationTokenKey;

/// The principal of clients that have not identified themselves.
pub const ANONYMOUS: &str = "User:ANONYMOUS";
